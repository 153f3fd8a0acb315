// Derives from the events when data points were not served, and tells outages from planned moves.
"use strict";

const ALARM_DELAY = 2; // seconds by which an alarm can outlast its cause
// The reasons for a planned move, as in `flip.monitoring.movement.handovers`.
const PLANNED = new Set([
  "back", "configuration", "disabled", "division", "drained", "enabled", "fit", "penalty", "restarting", "returned",
  "stopped", "undrained",
]);

// Return the spans of the `outages` and of the `planned` moves, each with its `event` or `trouble`.
// A span whose beginning is unknown has no length, and is not `measured`.
function interruptions(begin, now) {
  const outages = [];
  const planned = [];
  for (const run of runs(begin, now)) {
    const blind = blindSpans(run);
    const open = new Map(); // by system and data point: the outage that an `unserved` event began
    for (const event of run.events) {
      if (event.kind === "unserved") outages.push(beginOutage(event, open));
      else if (event.kind === "disabled") endOutages(event, open);
      else if (isTakeover(event)) {
        const ended = endOutages(event, open);
        const span = spanOf(event);
        // After a time without quorum, an event without a figure does not say when the move was.
        const isUndated = !span.measured && blind.some(({ from, to }) => from <= event.time && event.time <= to);
        if (!event.from || event.reason === "double" || isUndated) continue;
        if (ended === event.data.length) continue; // reported already, even if it began as planned work
        (isPlanned(event) ? planned : outages).push(span);
      }
    }
    for (const { system, datum, span } of open.values()) {
      const lasts = !run.current || status.data[system]?.unserved.includes(datum);
      if (lasts) span.to = run.to;
    }
  }
  outages.unshift(...serviceFailures(begin, now).filter((alarm) => !outages.some((span) => covers(span, alarm))));
  return { outages: [...outages, ...unreportedOutages(outages, now)], planned };
}

// Return whether an alarm only repeats an outage. Whether a node raises one during a failover
// depends on the moment at which it looks.
function covers(span, alarm) {
  const beganDuring = span.from <= alarm.from && alarm.from <= span.to;
  return span.event.system === alarm.event.system && beganDuring && alarm.to <= span.to + ALARM_DELAY;
}

// Return the present outages that have no event, because they are new or older than this run.
function unreportedOutages(reported, now) {
  const isReported = (system) => reported.some((span) => span.to === now && span.event.system === system);
  const troubles = status.troubles.filter((trouble) => trouble.code === "unserved" && !isReported(trouble.subject));
  return troubles.map((trouble) => ({ from: now, to: now, measured: false, trouble }));
}

// A move is not `routine` if it also ends an earlier failure, so its reason counts too.
function isPlanned(event) {
  return event.routine || (PLANNED.has(event.reason) && event.from !== event.to);
}

function spanOf(event) {
  return { from: event.time - (event.unserved ?? 0), to: event.time, measured: "unserved" in event, event };
}

function beginOutage(event, open) {
  const span = spanOf(event);
  for (const datum of event.data) open.set(JSON.stringify([event.system, datum]), { system: event.system, datum, span });
  return span;
}

// End the open outages of an event's data points, or else of its whole system; return their number.
function endOutages(event, open) {
  const data = event.data && new Set(event.data);
  let count = 0;
  for (const [key, { system, datum, span }] of open) {
    if (system !== event.system || (data && !data.has(datum))) continue;
    span.to = event.time;
    if (data) span.event = event; // it tells the whole story
    open.delete(key);
    count++;
  }
  return count;
}

// Return the spans in which this node had the alarm that a service works on no node.
function serviceFailures(begin, now) {
  return runs(begin, now).flatMap((run) => {
    const changes = run.events.filter((event) => event.code === "service-down");
    return changes.flatMap((event, index) => {
      const next = changes.slice(index + 1).find((later) => later.subject === event.subject);
      const isOutage = event.kind === "alarm" && !event.routine;
      return isOutage ? [{ from: event.time, to: next?.time ?? run.to, measured: true, event }] : [];
    });
  });
}
