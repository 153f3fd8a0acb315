// The top of the page: the verdict, the problems and the owners.
"use strict";

const MOST_OWNERS = 8; // rows per system in the summary of the owners

// Show the verdict in the header and the tab's title.
// `age` is that of the status in seconds, and `silent` whether the node has failed to respond since.
function showVerdict(age, silent) {
  const troubles = status?.troubles ?? [];
  const severity = troubles[0]?.severity ?? "good";
  document.title = `${silent || troubles.length ? "! " : ""}${status ? `${status.id} - ` : ""}flip`;
  document.querySelector("header").className = silent ? "stale" : status ? severity : "";
  document.querySelector("main").classList.toggle("stale", silent);
  if (silent) setText($("headline"), "the node is not responding");
  if (!status) return;
  const verdict = troubles.length ? `${severity.toUpperCase()}: ${quantity(troubles.length, "problem")}` : status.headline;
  if (!silent) setText($("headline"), verdict);
  const ago = `${number.format(Math.round(age))} s ago`;
  setText($("age"), silent ? `last updated ${ago}` : age < 2 ? "now" : ago);
}

function showSummary() {
  setText($("node"), status.id);
  setText($("worst"), status.troubles[0]?.text ?? "");
  setChildren($("troubles"), status.troubles.map(trouble));
  const systems = Object.entries(status.data);
  systems.sort(([, first], [, second]) => isCritical(second) - isCritical(first));
  setChildren($("systems"), systems.map(system));
}

function trouble(one) {
  const made = element("li", one.text, one.severity);
  made.append(element("code", one.code, "dim"));
  if (one.cure) made.append(element("div", one.cure, "dim"));
  return made;
}

function isCritical(data) {
  return [data.unserved, data.twice, data.failing, data.incomplete].some((part) => Object.keys(part).length);
}

function system([name, data]) {
  const made = element("li", `${name}: ${quantity(data.points, "data point")}`);
  if (data.disabled) made.append(", ", element("span", "disabled", "moving"));
  const units = status.systems[name]?.units ?? [];
  if (units.length) made.append(", ", element("span", `units: ${few(units)}`, "dim"));
  if (data.twice.length) made.append(", ", element("span", `split brain: ${few(data.twice)}`, "bad"));
  const device = status.guard?.device;
  if (device && name in device.systems) {
    const state = device.systems[name] ? "unusable" : device.armed ? "armed" : "not armed";
    made.append(", ", element("span", `this node's watchdog device is ${state}`, device.systems[name] ? "bad" : "dim"));
  }
  const owners = ownerRows(name, data);
  const list = element("dl");
  for (const { label, text, style } of owners.slice(0, MOST_OWNERS)) {
    list.append(element("dt", label, style), element("dd", text, style));
  }
  made.append(list);
  if (owners.length > MOST_OWNERS) made.append(element("div", "The other owners are under Nodes.", "dim"));
  made.append(...drainingLines(name).map((line) => element("div", line, "dim")));
  return made;
}

// Describe this node's part in a system's connection draining, as `flip status` does.
function drainingLines(name) {
  const { finishing, forwarding = {} } = status.connection_draining?.[name] ?? {};
  const left = (part) => `at most ${Math.ceil(part.left)} s left`;
  const lines = [];
  if (finishing) {
    const open = finishing.connections === null ? "" : `${number.format(finishing.connections)} open, `;
    lines.push(`connections to ${few(finishing.vips)} are finishing on ${status.id}: ${open}${left(finishing)}`);
  }
  for (const [peer, forward] of Object.entries(forwarding)) {
    lines.push(`earlier connections to ${few(forward.vips)} are forwarded to ${peer}: ${left(forward)}`);
  }
  return lines;
}

// Return who has a system's data points: a row for each node and condition, with outages first.
function ownerRows(name, data) {
  const found = [];
  const ownerless = new Set([...data.unserved, ...data.moving]);
  for (const [id, member] of Object.entries(status.members)) {
    if (!isPresent(member)) continue;
    const groups = new Map();
    for (const [datum, condition] of conditions(id, name)) {
      ownerless.delete(datum);
      if (!groups.has(condition)) groups.set(condition, []);
      groups.get(condition).push(datum);
    }
    for (const [condition, names] of groups) found.push(ownerRow(id, names, condition));
  }
  for (const condition of ["moving", "unserved"]) {
    const names = data[condition].filter((datum) => ownerless.has(datum));
    if (names.length) found.unshift(ownerRow("no owner", names, condition));
  }
  return ["bad", "moving", ""].flatMap((style) => found.filter((row) => row.style === style));
}

function ownerRow(label, names, condition) {
  return { label, text: withCondition(few(names.sort(byName)), condition), style: styleOf(condition) };
}
