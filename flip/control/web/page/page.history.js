// Reconstructs the absences of nodes and data point ownership over time from the events.
"use strict";

const MOST_KNOWN = 3000; // events
const CATCH_UP = 3; // seconds after regaining quorum in which a node reports the moves that it missed
const REPORTED = 10; // seconds after its cause within which an event reports a data point without an owner
const AWAY = { down: "down", "confirmed-down": "down", left: "stopped" };
const HERE = new Set(["alive", "seen", "restarted"]);
const PRESENCE = new Set([...Object.keys(AWAY), ...HERE, "probably-down"]);
const CUT = new Set(["out-of-touch", "isolated"]);
const MOVES = new Set(["taken", "released", "unserved"]);
const HOLDING = new Set(["held", "releasing"]); // phases of a claim
const known = []; // events, oldest first
let truncated = false; // older events exist, but are not in `known`

const isTakeover = (event) => event.kind === "taken" && event.reason !== "reannounced";

function learn(event) {
  known.push(event);
  if (known.length > MOST_KNOWN) {
    known.shift();
    truncated = true;
  }
}

// Return whether the events have caught up with the status. Until then, the current owners would
// appear to have been the owners all along.
function hasHistory() {
  const newest = status.events.at(-1);
  return !newest || known.some((event) => event.time >= newest.time);
}

// Return the earliest time for which there is history.
function historyStart(now) {
  if (truncated) return known[0].time;
  const began = now - status.uptime;
  return known.length && known[0].time < began - 1 ? known[0].time : began;
}

// Return each node's absences as time spans.
function absences(begin) {
  const found = new Map(Object.keys(status.members).map((id) => [id, []]));
  const open = (id, event, state) => {
    const spans = found.get(id);
    if (spans && spans.at(-1)?.to !== Infinity) spans.push({ from: event.time, to: Infinity, state, event });
  };
  const close = (id, time) => {
    const last = found.get(id)?.at(-1);
    if (last?.to === Infinity) last.to = time;
  };
  // A node that returns without having left was already away when the history began.
  const isFirst = (event) => event === known.find((one) => one.from === event.from && PRESENCE.has(one.kind));
  for (const event of known) {
    if (event.kind in AWAY) open(event.from, event, AWAY[event.kind]);
    else if (event.kind === "alive" && isFirst(event)) found.get(event.from)?.push({ from: begin, to: event.time, state: "unknown" });
    else if (HERE.has(event.kind)) close(event.from, event.time);
    else if (CUT.has(event.kind)) open(status.id, event, "no quorum");
    else if (event.kind === "in-touch" || event.kind === "started") close(status.id, event.time);
  }
  for (const [id, member] of Object.entries(status.members)) {
    const away = member.state === "down" || member.state === "left";
    if (away && !found.get(id).length) found.get(id).push({ from: begin, to: Infinity, state: member.state });
  }
  return found;
}

// Split the events into the runs of this node. No event reports what moved between two runs.
function runs(begin, now) {
  const found = [{ from: begin, to: begin, events: [] }];
  const newest = status.events.at(-1)?.time ?? Infinity;
  for (const event of known.slice(0, known.findLastIndex((one) => one.time <= newest) + 1)) {
    if (event.kind === "started") found.push({ from: event.time, events: [] });
    found.at(-1).events.push(event);
    found.at(-1).to = event.time;
  }
  Object.assign(found.at(-1), { to: now, current: true });
  return found.filter((run) => run.to > begin);
}

// Return the spans of a run without quorum. A frozen node notices the loss only when it resumes, so
// the moves that it then reports may date back to `since`, its last sign of life.
function blindSpans(run) {
  const found = [];
  for (const { kind, time } of run.events) {
    if (kind === "out-of-touch") {
      const since = run.events.findLast((one) => one.time < time - CATCH_UP)?.time ?? run.from;
      found.push({ since, from: time, to: run.to });
    } else if (kind === "started") found.push({ since: time, from: time, to: run.to });
    else if (kind === "in-touch") {
      if (!found.length) found.push({ since: run.from, from: run.from });
      found.at(-1).to = time + (found.at(-1).from > run.from ? CATCH_UP : 0);
    }
  }
  if (run.current && !status.in_touch && !found.length) found.push({ since: run.from, from: run.from, to: run.to });
  return found;
}

// Return the spans in which this node was not running or had no quorum.
function unobserved(begin, now) {
  const watched = runs(begin, now).flatMap((run) => without(run, blindSpans(run)));
  return without({ from: begin, to: now }, watched);
}

// Return what a run says about each node and data point: whether the node held it `before` and
// `after` a change between the times `from` and `to`. Null stands for unknown.
function evidence(run, blind) {
  const found = new Map(Object.keys(status.members).map((id) => [id, new Map()]));
  const note = (id, system, data, fact) => {
    const systems = found.get(id);
    if (!systems) return;
    if (!systems.has(system)) systems.set(system, new Map());
    const points = systems.get(system);
    for (const datum of data) {
      if (!points.has(datum)) points.set(datum, []);
      points.get(datum).push(fact);
    }
  };
  for (const event of run.events.filter((one) => MOVES.has(one.kind))) {
    const missed = blind.find((span) => span.from <= event.time && event.time <= span.to);
    const change = (id, to, before, after) => {
      const from = missed && id !== status.id ? Math.min(missed.since, to) : to;
      note(id, event.system, event.data ?? [], { from, to, before, after });
    };
    if (event.reason === "reannounced") change(event.to, event.time, true, true);
    // No event says when the second owner of a split brain acquired the data points.
    else if (event.kind === "released" && event.to) change(event.from, event.time, missed ? false : null, false);
    else {
      change(event.from, event.time - (event.unserved ?? 0), true, false);
      change(event.to, event.time, false, true);
    }
  }
  for (const [id, member] of run.current ? Object.entries(status.members) : []) {
    const final = (before) => ({ from: run.to, to: run.to, before });
    for (const [system, { claims }] of Object.entries(member.systems)) {
      const twice = new Set(status.data[system]?.twice);
      const named = found.get(id).get(system) ?? new Map();
      for (const datum of new Set([...Object.keys(claims), ...named.keys()])) {
        if (member.state === "down" && named.has(datum)) continue; // its claims are out of date
        const holds = HOLDING.has(claims[datum]);
        note(id, system, [datum], final(holds && twice.has(datum) && !named.has(datum) ? null : holds));
      }
    }
  }
  return found;
}

// Call `add(from, to, holds)` for the spans around the facts about one node and data point. A span
// is known only if the facts at its two ends agree.
function trace(run, facts, add) {
  let time = run.from;
  let holds = facts[0].before;
  for (const fact of facts) {
    if (holds === false && fact.before && fact.after === false) continue; // a loss reported again
    if (holds && fact.before && fact.after) continue; // only announced again
    add(time, fact.from, holds === fact.before ? holds : null);
    add(Math.max(time, fact.from), fact.to, null);
    time = Math.max(time, fact.to);
    holds = fact.after;
  }
  add(time, run.to, holds);
}

// Return whether a data point has lost its owner, but neither an event nor a claim shows that yet,
// as during its first move. One that has had no owner throughout the run was not lost.
function hasUnreportedLoss(run) {
  const isCalm = run.to - (run.events.at(-1)?.time ?? run.from) > REPORTED;
  return Object.entries(status.data).some(([system, { points, disabled, moving }]) => {
    const wasDisabled = run.events.some((event) => event.kind === "disabled" && event.system === system);
    if (disabled ? !wasDisabled : isCalm && !moving.length) return false;
    const named = new Set(run.events.flatMap((event) => (event.system === system && event.data) || []));
    for (const member of Object.values(status.members)) {
      for (const [datum, phase] of Object.entries(member.systems[system]?.claims ?? {})) {
        if (HOLDING.has(phase)) named.add(datum);
      }
    }
    return named.size < points;
  });
}

function without(span, holes) {
  let parts = [span];
  for (const hole of holes) {
    if (hole.to <= span.from || span.to <= hole.from) continue;
    const split = (one) => [{ ...one, to: Math.min(one.to, hole.from) }, { ...one, from: Math.max(one.from, hole.to) }];
    parts = parts.flatMap(split).filter((one) => one.from < one.to);
  }
  return parts;
}

// Return each node's lane: the spans in which it `held` a data point, and the `vague` spans, in
// which it may have held others too.
function ownership(begin, now) {
  const away = absences(begin);
  const all = runs(begin, now);
  // Only the status names the data points that never moved, and it describes only the current run.
  const complete = !all.length || hasUnreportedLoss(all.at(-1)) ? now : all.at(-1).from;
  const lanes = new Map([...away.keys()].map((id) => [id, { begin, now, held: [], vague: [{ from: begin, to: complete }] }]));
  for (const run of all) {
    const blind = blindSpans(run);
    for (const [id, systems] of evidence(run, blind)) {
      const lane = lanes.get(id);
      const unseen = id === status.id ? [] : [...blind, ...away.get(id)];
      lane.vague.push(...unseen);
      for (const [system, points] of systems) {
        for (const [datum, facts] of points) {
          trace(run, facts, (from, to, holds) => {
            if (to <= Math.max(from, begin)) return;
            if (holds) lane.held.push(...without({ id, system, datum, from, to }, unseen));
            else if (holds === null) lane.vague.push({ from, to });
          });
        }
      }
    }
  }
  return lanes;
}

// Return a lane's counts over time, oldest first. A count that is not `exact` is a lower bound.
function amounts(lane) {
  const turns = new Map();
  const turn = (time, which, change) => {
    const at = Math.min(Math.max(time, lane.begin), lane.now);
    if (!turns.has(at)) turns.set(at, { held: 0, vague: 0 });
    turns.get(at)[which] += change;
  };
  for (const which of ["held", "vague"]) {
    for (const span of lane[which]) {
      turn(span.from, which, 1);
      turn(span.to, which, -1);
    }
  }
  turns.delete(lane.now);
  const steps = [];
  let count = 0;
  let doubts = 0;
  for (const [from, change] of [...turns].sort(([one], [other]) => one - other)) {
    count += change.held;
    doubts += change.vague;
    const last = steps.at(-1);
    if (last?.count === count && last.exact === !doubts) continue;
    if (last) last.to = from;
    steps.push({ from, to: lane.now, count, exact: !doubts });
  }
  return steps;
}

function held(id) {
  const member = status.members[id];
  if (member.state === "down" || member.state === "left") return 0;
  return Object.values(member.systems).reduce((sum, one) => sum + one.held.length, 0);
}
