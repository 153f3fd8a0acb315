// Reconstructs node outages and data point ownership over time from the events.
"use strict";

const MOST_KNOWN = 3000; // events
const AWAY = { down: "down", "confirmed-down": "down", left: "stopped" };
const HERE = new Set(["alive", "seen", "restarted"]);
const CUT = new Set(["out-of-touch", "isolated"]);
const MOVES = new Set(["taken", "released", "unserved"]);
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

// Return each node's outages as time spans.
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
  for (const event of known) {
    if (event.kind in AWAY) open(event.from, event, AWAY[event.kind]);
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

// Return each data point's owners as time spans.
function holdings(begin) {
  const found = new Map();
  const spansOf = (system, datum) => {
    const key = JSON.stringify([system, datum]);
    if (!found.has(key)) found.set(key, []);
    return found.get(key);
  };
  for (const event of known) {
    for (const datum of MOVES.has(event.kind) ? event.data : []) {
      const spans = spansOf(event.system, datum);
      const lost = event.time - (event.unserved ?? 0);
      if (event.from && !spans.length) spans.push({ id: event.from, from: begin, to: lost });
      for (const span of spans) if (span.id === event.from) span.to = Math.min(span.to, lost);
      if (event.kind === "taken") spans.push({ id: event.to, from: event.time, to: Infinity });
    }
  }
  for (const [id, member] of Object.entries(status.members)) {
    for (const [system, one] of Object.entries(member.systems)) {
      for (const datum of member.state === "down" ? [] : one.held) {
        const spans = spansOf(system, datum);
        if (!spans.some((span) => span.id === id)) spans.push({ id, from: begin, to: Infinity });
      }
    }
  }
  return found;
}

// Return the number of data points that each node held, as [from, to, count], newest first.
function amounts(begin, now) {
  const turns = new Map(Object.keys(status.members).map((id) => [id, []]));
  for (const event of known) {
    if (event.kind !== "taken") continue;
    turns.get(event.to)?.push([event.time, event.data.length]);
    turns.get(event.from)?.push([event.time - (event.unserved ?? 0), -event.data.length]);
  }
  for (const [id, changes] of turns) {
    let count = held(id);
    let to = now;
    const steps = [];
    for (const [time, change] of changes.sort((one, other) => other[0] - one[0])) {
      steps.push([time, to, count]);
      count = Math.max(count - change, 0);
      to = time;
    }
    turns.set(id, [...steps, [begin, to, count]]);
  }
  return turns;
}

function held(id) {
  const member = status.members[id];
  if (member.state === "down" || member.state === "left") return 0;
  return Object.values(member.systems).reduce((sum, one) => sum + one.held.length, 0);
}

// Return the time spans in which data points were unserved, each with its event.
function gaps() {
  const found = known.filter((event) => event.kind === "taken" && event.unserved >= 0.05);
  const isOpen = (event) => event.data.some((datum) => status.data[event.system]?.unserved.includes(datum));
  const open = known.filter((event) => event.kind === "unserved" && isOpen(event));
  return [
    ...found.map((event) => ({ from: event.time - event.unserved, to: event.time, event })),
    ...open.map((event) => ({ from: event.time - event.unserved, to: Infinity, event })),
  ];
}
