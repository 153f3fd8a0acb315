// The dashboard: a node's live view of its cluster. Strings from the API are never parsed as HTML.
"use strict";

const PAUSE = 5000; // milliseconds between polls while no events arrive
const BRIEF = 1000; // minimum milliseconds between polls
const PATIENCE = 8000; // request timeout in milliseconds
const STALE = 12000; // milliseconds without a status before the page is marked stale
const PROBE_TIMEOUT = 2000; // milliseconds in which a live node answers a probe
const LABELS = { probably_down: "probably down", joining: "not ready", unfit: "unhealthy" }; // as in `flip status`
const MOST_SHOWN = 200; // data points per node and system
const MOST_OWNERS = 8; // rows per system in the summary of the owners
const MOST_EVENTS = 200;
const MOST_PAGES = 15; // pages of events to load initially

const $ = (id) => document.getElementById(id);
const number = new Intl.NumberFormat();
const byName = new Intl.Collator(undefined, { numeric: true }).compare;
const members = new Map(); // by node ID: its element, and a key for the rendered state
let status = null;
let answered = performance.now();
let asked = 0;
let silent = false; // whether a probe has failed since the last status
let due = 0; // the timer of the next poll
let lastEvent = 0;
let verdict = "connecting to the node ...";

function element(tag, text, name) {
  const made = document.createElement(tag);
  if (text !== undefined) made.textContent = text;
  if (name) made.className = name;
  return made;
}

function setText(where, text) {
  if (where.textContent !== text) where.textContent = text;
}

function quantity(count, noun) {
  return `${number.format(count)} ${noun}${count === 1 ? "" : "s"}`;
}

function labelOf(value) {
  return LABELS[value] ?? value;
}

// Status polling.

// The status is too expensive to request every second, and a frozen node keeps its event stream open.
async function probe() {
  if (!document.hidden) {
    try {
      const answer = await fetch("v1/ready", { signal: AbortSignal.timeout(PROBE_TIMEOUT), cache: "no-store" });
      // A node that is not ready answers with 503, but so may a proxy in front of a dead one.
      if (!("ready" in (await answer.json()))) throw new Error(answer.statusText);
      if (silent) await poll();
    } catch {
      silent = true;
      tick();
    }
  }
  setTimeout(probe, BRIEF);
}

async function poll() {
  clearTimeout(due);
  asked = performance.now();
  try {
    const options = { signal: AbortSignal.timeout(PATIENCE), cache: "no-store" };
    const answer = await fetch("v1/status", options);
    if (!answer.ok) throw new Error(answer.statusText);
    status = await answer.json();
    answered = performance.now();
    silent = false;
    show(status.troubles);
  } catch (error) {
    console.warn("status request failed:", error); // tick() marks the page stale
  }
  tick();
  schedulePoll(PAUSE);
}

function schedulePoll(pause) {
  clearTimeout(due);
  if (!document.hidden) due = setTimeout(poll, Math.max(pause, asked + BRIEF - performance.now()));
}

function tick() {
  const age = performance.now() - answered;
  const stale = silent || age > STALE;
  if (status) document.title = `${silent || status.troubles.length ? "! " : ""}${status.id} - flip`;
  $("node").parentElement.classList.toggle("stale", stale);
  document.querySelector("main").classList.toggle("stale", stale);
  setText($("headline"), stale ? "the node is not responding" : verdict);
  const seconds = Math.round(age / 1000);
  if (stale) setText($("age"), `last updated ${number.format(seconds)} s ago`);
  else if (status) setText($("age"), seconds < 2 ? "now" : `${seconds} s ago`);
}

// Status rendering.

function show(troubles) {
  const count = troubles.length;
  setText($("node"), status.id);
  $("node").parentElement.className = count ? troubles[0].severity : "good";
  const systems = Object.entries(status.data);
  const moving = systems.reduce((sum, [, data]) => sum + data.moving.length, 0);
  const disabled = systems.filter(([, data]) => data.disabled).map(([name]) => name);
  let healthy = moving ? `healthy, ${quantity(moving, "data point")} moving` : "healthy";
  if (disabled.length) healthy += `, ${few(disabled)} disabled`;
  const fails = (id) => Object.values(status.members[id].systems).some((system) => system.check_failing);
  const failing = Object.keys(status.members).filter(fails);
  if (failing.length) healthy += `, but a check fails on ${few(failing)}`;
  verdict = count ? `${troubles[0].severity.toUpperCase()}: ${quantity(count, "problem")}` : healthy;
  setText($("worst"), count ? troubles[0].text : "");
  $("troubles").replaceChildren(...troubles.map(trouble));
  systems.sort(([, first], [, second]) => isCritical(second) - isCritical(first));
  $("systems").replaceChildren(...systems.map(system));
  showMembers();
  explain();
  loadNextOwner();
  drawSoon();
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

// Return, for each data point that a node claims, why it does not serve it; "" if it does.
function conditions(id, name) {
  const member = status.members[id];
  const data = status.data[name] ?? {};
  const found = new Map();
  for (const [datum, phase] of Object.entries(member.systems[name]?.claims ?? {})) {
    found.set(datum, phase === "held" ? "" : phase);
  }
  for (const [condition, names] of [
    ["moving", data.moving],
    ["unserved", data.unserved],
    ["missing", data.incomplete?.[id]],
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
  if (["unserved", "missing", "service fails", "unreachable"].includes(condition)) return "bad";
  return condition ? "moving" : "";
}

function few(names) {
  const shown = names.slice(0, 5).join(", ");
  return names.length > 5 ? `${shown} and ${number.format(names.length - 5)} more` : shown;
}

function showMembers() {
  const find = $("find").value.trim().toLowerCase();
  for (const [id, shown] of members) {
    if (!(id in status.members)) {
      shown.element.remove();
      members.delete(id);
    }
  }
  for (const [id, member] of Object.entries(status.members)) {
    let shown = members.get(id);
    if (!shown) {
      shown = { element: element("li"), key: "" };
      members.set(id, shown);
      $("members").append(shown.element);
    }
    // Render only the nodes that changed; a cluster can have hundreds.
    const { state, votes, paused, systems } = member;
    const claims = Object.keys(systems).map((name) => [...conditions(id, name).values()]);
    const disabled = Object.keys(systems).filter((name) => status.data[name]?.disabled);
    const key = JSON.stringify([find, state, member.status, votes, reached(member), paused, systems, claims, disabled]);
    if (key !== shown.key) {
      shown.key = key;
      showMember(shown.element, id, member, find);
    }
  }
}

function isPresent(member) {
  return member.state === "alive" || member.state === "probably_down";
}

function reached(member) {
  return member.reachable !== false;
}

function showMember(where, id, member, find) {
  const there = isPresent(member);
  const systems = Object.entries(member.systems);
  // Waiting for failback and being a standby are normal for a spare node.
  const enabled = systems.filter(([name]) => !status.data[name]?.disabled);
  const excluded = enabled.some(([, one]) => !one.eligible && !["returned", "standby"].includes(one.standing));
  const drained = systems.length && systems.every(([, one]) => one.standing === "drained");
  const doubtful =
    member.state === "probably_down" || !reached(member) || member.status !== "active" || member.paused || excluded;
  where.className = member.state === "left" ? "left" : !there ? "away" : doubtful ? "doubtful" : "";
  const title = element("h3", id);
  let state = labelOf(there && member.status && member.status !== "active" ? member.status : member.state);
  if (there && drained) state += ", drained";
  title.append(element("span", id === status.id ? `${state}, this node` : state));
  const parts = [title];
  if (member.votes.length) parts.push(element("p", `failure votes: ${few(member.votes.map(voter))}`, "dim"));
  else if (!reached(member)) parts.push(element("p", "unreachable from this node; showing its last known state", "dim"));
  if (there && member.paused) parts.push(element("p", "paused by an operator", "dim"));
  if (there) parts.push(...systems.flatMap(([name, one]) => points(id, name, one, find, member.status)));
  if (!systems.length) parts.push(element("p", "arbiter", "dim"));
  where.replaceChildren(...parts);
  where.hidden = find !== "" && !where.querySelector(".data"); // no data point matches the search
}

function voter(id) {
  return id.startsWith("/") ? `the ${id.slice(1)}` : id;
}

function points(id, name, one, find, lifecycle) {
  const all = Object.keys(one.claims);
  const found = find ? all.filter((datum) => datum.toLowerCase().includes(find)) : all;
  if (find && !found.length) return [];
  const role = one.role === "unknown" ? "" : one.role;
  const unready = one.standing === "failing" && lifecycle === "joining";
  const state = !one.eligible ? labelOf(unready ? lifecycle : one.standing) : one.penalty ? `penalty ${one.penalty}` : "";
  const labels = state === "second" ? ["second primary"] : [...new Set([role, state].filter(Boolean))];
  const standing = labels.length ? ` (${labels.join(", ")})` : "";
  const title = element("p", `${name}${standing}: ${number.format(all.length)}`, "dim");
  const list = element("ul", undefined, "data");
  const byDatum = conditions(id, name);
  const servesAll = ![...byDatum.values()].some(Boolean);
  const whole = !find && servesAll && all.length > 20 && all.length === status.data[name]?.points;
  for (const datum of whole ? [] : found.sort(byName).slice(0, MOST_SHOWN)) {
    const condition = byDatum.get(datum);
    const chip = element("button", withCondition(datum, condition));
    chip.dataset.about = JSON.stringify(["datum", name, datum]);
    const item = element("li", undefined, styleOf(condition));
    item.append(chip);
    list.append(item);
  }
  const left = found.length - list.childElementCount;
  if (left) list.append(element("li", whole ? "all data points" : `and ${number.format(left)} more`, "more"));
  return [title, list];
}

// Events.

function addEvent(event) {
  if (event.id <= lastEvent) return;
  lastEvent = event.id;
  learn(event);
  const when = new Date(event.time * 1000);
  const today = when.toDateString() === new Date().toDateString();
  const time = element("time", today ? when.toLocaleTimeString() : when.toLocaleString());
  time.dateTime = when.toISOString();
  const made = element("li");
  const code = `[${event.code}]`;
  made.append(time, element("span", event.text + (event.code && !event.text.endsWith(code) ? ` ${code}` : "")));
  $("events").prepend(made);
  if ($("events").childElementCount > MOST_EVENTS) $("events").lastChild.remove();
}

async function read(which) {
  const answer = await fetch(`v1/events?${which}`, { signal: AbortSignal.timeout(PATIENCE) });
  if (!answer.ok) throw new Error(answer.statusText);
  return answer.json();
}

// Load the 50 most recent events, and any earlier ones from the last hour.
async function loadHistory() {
  const { events: last } = await read("last=50");
  const earlier = [];
  let which = `since=${Math.floor(Date.now() / 1000) - 3600}`;
  let complete = !last.length;
  for (let page = 0; !complete && page < MOST_PAGES; page++) {
    const { events, after } = await read(which);
    const missing = events.filter((event) => event.id < last[0].id);
    earlier.push(...missing);
    complete = !missing.length || missing.length < events.length;
    which = `after=${after}`;
  }
  // A history with a gap would show wrong owners, so it starts after the gap.
  truncated = !complete;
  (complete ? [...earlier, ...last] : last).forEach(addEvent);
  drawSoon();
}

async function follow() {
  try {
    if (!lastEvent) await loadHistory();
    const source = new EventSource(`v1/events?after=${lastEvent}`);
    source.onmessage = (message) => {
      addEvent(JSON.parse(message.data));
      if (!$("loading").hidden) drawSoon();
      schedulePoll(200);
    };
    source.onerror = () => {
      // EventSource reconnects automatically, except after an invalid response.
      if (source.readyState === EventSource.CLOSED) setTimeout(follow, PAUSE);
    };
  } catch (error) {
    console.warn("event request failed:", error);
    setTimeout(follow, PAUSE);
  }
}

// User input.

let typing = 0;
$("find").addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => status && showMembers(), 100);
});
document.addEventListener("keydown", (event) => {
  if (event.key === "/" && document.activeElement !== $("find")) {
    event.preventDefault();
    $("find").focus();
  } else if (event.key === "Escape" && $("find").value) {
    $("find").value = "";
    if (status) showMembers();
  }
});
document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(due) : poll()));
setInterval(tick, 1000);
// Start only after the other scripts have loaded.
document.addEventListener("DOMContentLoaded", () => {
  poll();
  probe();
  follow();
});
