// The node's latest status document, and what it says about each node and data point.
"use strict";

const LABELS = { probably_down: "probably down", joining: "not ready", unfit: "unhealthy" }; // as in `flip status`
let status = null;

function labelOf(value) {
  return LABELS[value] ?? value;
}

function isPresent(member) {
  return member.state === "alive" || member.state === "probably_down";
}

function reached(member) {
  return member.reachable !== false;
}

// Return a node's state in words. Without quorum, no vote marks a dead peer down.
function stateOf(member) {
  if (!isPresent(member)) return labelOf(member.state);
  if (member.state === "alive" && !reached(member)) return "unreachable";
  return labelOf(reached(member) && member.status && member.status !== "active" ? member.status : member.state);
}

// Return, for each data point that a node claims, why it does not serve it; "" if it does.
function conditions(id, name) {
  const member = status.members[id];
  const data = status.data[name] ?? {};
  const found = new Map();
  for (const [datum, phase] of Object.entries(member.systems[name]?.claims ?? {})) {
    found.set(datum, phase === "held" ? "" : phase);
  }
  for (const [condition, names] of [
    ["route unknown", data.unrouted[id]],
    ["moving", data.moving],
    ["unserved", data.unserved],
    ["missing", data.incomplete?.[id]],
    ["may not work", data.doubtful[id]],
    ["service fails", data.failing?.[id]],
    ["unreachable", reached(member) ? [] : [...found.keys()]],
  ]) {
    for (const datum of names ?? []) if (found.has(datum)) found.set(datum, condition);
  }
  return found;
}

function withCondition(text, condition) {
  return condition ? `${text} (${condition})` : text;
}

function styleOf(condition) {
  if (["unserved", "missing", "may not work", "service fails", "unreachable"].includes(condition)) return "bad";
  return condition ? "moving" : "";
}
