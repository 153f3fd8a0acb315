// The ownership timeline, drawn in the same style as `flip simulate --picture`.
"use strict";

const MOST_BARS = 60; // with more data points, only counts are drawn
const MOST_LANES = 24; // with more nodes, those without events are collapsed into one row
const STEPS = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1200, 1800]; // seconds between axis ticks
const SHORTEST = 30; // minimum time range in seconds
const COLOURS = 6;
let chosen = null; // the subject of the details panel
let upcoming = {}; // the next owner of the selected data point
let allLanes = false;
let drawing = 0;

function shape(tag, attributes, text) {
  const made = document.createElementNS($("picture").namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  if (text !== undefined) made.textContent = text;
  return made;
}

// Make a shape open the details panel, by mouse or keyboard.
function active(made, what, label) {
  made.dataset.about = JSON.stringify(what);
  made.setAttribute("tabindex", "0");
  made.setAttribute("role", "button");
  made.setAttribute("aria-label", label);
  if (made.tagName !== "text") made.append(shape("title", {}, label));
  return made;
}

function drawSoon() {
  if (!drawing) drawing = requestAnimationFrame(draw);
}

function draw() {
  drawing = 0;
  const picture = $("picture");
  const width = picture.clientWidth;
  if (!status || !width) return;
  $("loading").hidden = hasHistory();
  if (!hasHistory()) return;
  // The browser's clock may be behind the node's.
  const now = Math.max(Date.now() / 1000, known.at(-1)?.time ?? 0);
  const first = historyStart(now);
  const length = Math.min(Number($("range").value), Math.max(now - first, SHORTEST));
  const begin = Math.max(now - length, first);
  const away = absences(begin);
  const ids = Object.keys(status.members).sort(byName);
  const longest = Math.max(...ids.map((id) => id.length), 8);
  const left = Math.min(longest * 7.5 + 12, width * 0.28);
  const x = (time) => left + Math.min(Math.max((time - now) / length + 1, 0), 1) * (width - left - 4);
  const plot = { now, begin, start: now - length, length, left, width, x, shapes: [], breaks: [] };
  const events = known.filter((event) => event.time >= plot.start);
  const busy = new Set(events.flatMap((event) => [event.from, event.to]));
  for (const [id, spans] of away) if (spans.some((span) => span.to > plot.start)) busy.add(id);
  const whole = ids.length <= MOST_LANES || allLanes;
  const drawn = whole ? ids : ids.filter((id) => busy.has(id));
  const top = drawMarks(plot, events);
  let y = drawGaps(plot, top);
  y = drawLanes(plot, drawn, away, events, y);
  if (ids.length > MOST_LANES) y = drawOthers(plot, ids.length - drawn.length, y);
  drawAxis(plot, top, y);
  const focused = picture.contains(document.activeElement) ? document.activeElement.dataset.about : null;
  picture.setAttribute("height", y + 20);
  picture.setAttribute("viewBox", `0 0 ${width} ${y + 20}`);
  picture.replaceChildren(hatching(), ...plot.shapes);
  $("legend").hidden = !picture.querySelector(".vague");
  if (focused) [...picture.querySelectorAll("[data-about]")].find((one) => one.dataset.about === focused)?.focus();
}

function hatching() {
  const made = shape("pattern", { id: "hatching", width: 6, height: 6, patternUnits: "userSpaceOnUse" });
  made.append(shape("path", { d: "M0,6 L6,0" }));
  return made;
}

function bar(plot, span, y, height, name, least = 0) {
  const from = plot.x(span.from);
  const width = Math.max(plot.x(Math.min(span.to, plot.now)) - from, least);
  return shape("rect", { x: Math.min(from, plot.width - 4 - width), y, width, height, class: name });
}

function caption(plot, id, y) {
  const room = Math.floor((plot.left - 10) / 7);
  const text = id.length > room ? `${id.slice(0, room - 1)}…` : id;
  return shape("text", { x: plot.left - 8, y, class: "name" }, text);
}

// Mark node failures and shutdowns, as far as there is room for their labels.
function drawMarks(plot, events) {
  const ends = [];
  for (const event of events.filter((one) => one.kind in AWAY && one.from)) {
    const text = `${event.from} ${event.kind === "left" ? "left" : "is down"}`;
    const x = plot.x(event.time);
    const size = text.length * 6.5 + 20; // including the space before the next mark
    const isLast = x + size > plot.width; // if so, the label goes on the left
    const begin = isLast ? x - size : x;
    let row = ends.findIndex((end) => end <= begin);
    if (row < 0) row = ends.length;
    if (row > 3) continue;
    ends[row] = begin + size;
    const y = row * 16;
    const mark = shape("g", { class: "mark" });
    mark.append(shape("path", { d: `M${x - 5},${y + 3} h10 l-5,9 Z` }));
    mark.append(shape("text", { x: isLast ? x - 8 : x + 8, y: y + 12, class: isLast ? "last" : "" }, text));
    plot.breaks.push(shape("line", { x1: x, x2: x, y1: y + 12, class: "break" }));
    plot.shapes.push(active(mark, ["event", event.id], event.text));
  }
  return ends.length * 16 + 4;
}

function drawGaps(plot, y) {
  const spans = [...gaps(), ...serviceFailures(plot.begin, plot.now)].filter((span) => span.to >= plot.start);
  plot.shapes.push(caption(plot, "outage", y + 11));
  plot.shapes.push(bar(plot, { from: plot.begin, to: plot.now }, y, 14, "calm"));
  for (const span of unobserved(plot.begin, plot.now)) plot.shapes.push(bar(plot, span, y, 14, "vague"));
  for (const span of spans) {
    plot.shapes.push(active(bar(plot, span, y, 14, "gap", 4), ["event", span.event.id], span.event.text));
  }
  return y + 20;
}

function drawLanes(plot, ids, away, events, y) {
  const total = Object.values(status.data).reduce((sum, one) => sum + one.points, 0);
  const owned = ownership(plot.begin, plot.now);
  const bars = total <= MOST_BARS ? rows(owned) : null;
  const counts = new Map(ids.map((id) => [id, amounts(owned.get(id))]));
  const most = [...counts.values()].flat().reduce((high, step) => Math.max(high, step.count), 1);
  const moves = events.filter(isTakeover);
  const height = ids.length <= 6 ? 15 : 11;
  for (const id of ids) {
    const lanes = bars?.get(id) ?? [];
    const inside = bars ? Math.max(lanes.length, 1) * height : 18;
    const label = active(caption(plot, id, y + inside / 2 + 4), ["server", id], `${id}: details`);
    plot.shapes.push(label, bar(plot, { from: plot.begin, to: plot.now }, y, inside + 2, "calm"));
    for (const step of counts.get(id)) if (!step.exact) plot.shapes.push(bar(plot, step, y, inside + 2, "vague"));
    for (const span of away.get(id)) {
      if (span.to < plot.start) continue;
      const made = bar(plot, span, y, inside + 2, span.state === "no quorum" ? "cut" : "away", 3);
      const text = span.event?.text ?? `${id} is ${span.state}`;
      plot.shapes.push(span.event ? active(made, ["event", span.event.id], text) : made);
      if (Number(made.getAttribute("width")) > 60) {
        const middle = Number(made.getAttribute("x")) + made.getAttribute("width") / 2;
        plot.shapes.push(shape("text", { x: middle, y: y + inside / 2 + 5, class: "word" }, span.state));
      }
    }
    lanes.forEach((lane, row) => lane.forEach((one) => drawPoint(plot, one, y + 1 + row * height, height - 1)));
    for (const { from, to, count, exact } of bars ? [] : counts.get(id)) {
      if (!count) continue;
      const size = Math.max((count / most) * inside, 3);
      const made = bar(plot, { from, to }, y + 1 + inside - size, size, exact ? "many" : "many least", 1);
      plot.shapes.push(made);
      if (made.getAttribute("width") > 40) {
        const x = Number(made.getAttribute("x")) + made.getAttribute("width") / 2;
        plot.shapes.push(shape("text", { x, y: y + inside - 3, class: "count" }, `${exact ? "" : "≥"}${number.format(count)}`));
      }
    }
    for (const event of moves.filter((one) => one.to === id)) {
      const x = plot.x(event.time);
      const arrow = shape("path", { d: `M${x - 4},${y - 1} h8 l-4,7 Z`, class: "arrival" });
      plot.shapes.push(active(arrow, ["event", event.id], event.text));
    }
    y += inside + 7;
  }
  return y;
}

function drawPoint(plot, one, y, height) {
  const made = bar(plot, one, y, height, `point c${one.colour % COLOURS}`, 2);
  plot.shapes.push(active(made, ["datum", one.system, one.datum], `${one.id} holds ${one.datum}`));
  if (height >= 10 && made.getAttribute("width") > one.datum.length * 6 + 8) {
    const x = Number(made.getAttribute("x")) + 5;
    plot.shapes.push(shape("text", { x, y: y + height - 3.5, class: "datum" }, one.datum));
  }
}

// Return each node's bars, arranged in rows without overlaps.
function rows(owned) {
  const found = new Map();
  const keyOf = (span) => JSON.stringify([span.system, span.datum]);
  const keys = [...new Set([...owned.values()].flatMap((one) => one.held.map(keyOf)))].sort(byName);
  const colours = new Map(keys.map((key, colour) => [key, colour]));
  for (const [id, { held }] of owned) {
    const lanes = [];
    const spans = held.map((span) => ({ ...span, colour: colours.get(keyOf(span)) }));
    for (const span of spans.sort((one, other) => one.colour - other.colour)) {
      const isFree = (lane) => lane.every((other) => other.to <= span.from || span.to <= other.from);
      const lane = lanes.find((one) => one[0].datum === span.datum && isFree(one)) ?? lanes.find(isFree);
      if (lane) lane.push(span);
      else lanes.push([span]);
    }
    found.set(id, lanes);
  }
  return found;
}

function drawOthers(plot, count, y) {
  const text = allLanes
    ? "show only nodes with events"
    : `show ${quantity(count, "more node")} without events`;
  const made = shape("g", { class: "others" });
  made.append(bar(plot, { from: plot.start, to: plot.now }, y, 20, "calm"));
  made.append(shape("text", { x: plot.left + 8, y: y + 14 }, text));
  plot.shapes.push(active(made, ["lanes"], text));
  return y + 26;
}

function drawAxis(plot, top, bottom) {
  const step = STEPS.find((one) => (one / plot.length) * (plot.width - plot.left) > 75) ?? 3600;
  const form = { hour: "2-digit", minute: "2-digit", ...(step < 60 && { second: "2-digit" }) };
  const lines = [];
  for (let time = Math.ceil(plot.start / step) * step; time < plot.now; time += step) {
    const x = plot.x(time);
    lines.push(shape("line", { x1: x, x2: x, y1: top, y2: bottom, class: "grid" }));
    const text = new Date(time * 1000).toLocaleTimeString([], form);
    if (x < plot.width - 30) plot.shapes.push(shape("text", { x, y: bottom + 13, class: "time" }, text));
  }
  for (const line of plot.breaks) line.setAttribute("y2", bottom);
  plot.shapes.unshift(...lines);
  plot.shapes.push(...plot.breaks);
}

// The details panel.

function explain() {
  $("details").hidden = !chosen;
  if (!chosen || !status) return;
  const [kind, ...which] = chosen;
  const [title, ...lines] = { event: aboutEvent, server: aboutServer, datum: aboutDatum }[kind](...which);
  const made = [element("h3", title), ...lines.filter(Boolean).map((line) => element("p", line))];
  // Leave unchanged text alone, so that screen readers do not repeat it and a selection survives.
  const text = made.map((one) => one.textContent).join("");
  if (text !== $("explained").textContent) $("explained").replaceChildren(...made);
}

function moment(event) {
  return new Date(event.time * 1000).toLocaleString();
}

function aboutEvent(id) {
  const event = known.find((one) => one.id === id);
  if (!event) return ["This event is no longer in the loaded history"];
  const data = event.data ?? [];
  const named = data.slice(0, MOST_SHOWN).join(", ");
  return [moment(event), event.text, data.length > 5 && `${number.format(data.length)} data points: ${named}`];
}

function aboutServer(id) {
  const member = status.members[id];
  if (!member) return [id, "This node is no longer in the cluster."];
  const about = known.filter((event) => event.from === id || event.to === id).slice(-5).reverse();
  const state = `${labelOf(member.state)}, holds ${quantity(held(id), "data point")}`;
  return [id, state, ...about.map((event) => `${moment(event)}: ${event.text}`)];
}

// Fetch the next owner of the selected data point; only the node can compute it.
async function loadNextOwner() {
  if (chosen?.[0] !== "datum") return;
  const [, system, datum] = chosen;
  try {
    const options = { signal: AbortSignal.timeout(PATIENCE) };
    const answer = await fetch(`v1/where?what=${encodeURIComponent(datum)}`, options);
    if (!answer.ok) throw new Error(answer.statusText);
    const { points } = await answer.json();
    const point = points.find((one) => one.system === system && one.datum === datum);
    upcoming = { system, datum, id: point?.next };
    explain();
  } catch (error) {
    console.warn("next owner request failed:", error);
  }
}

function aboutDatum(system, datum) {
  const owners = Object.entries(status.members)
    .filter(([, member]) => member.state !== "down" && member.systems[system]?.held.includes(datum))
    .map(([id]) => id);
  const moves = known.filter((event) => event.system === system && event.data?.includes(datum)).reverse();
  const last = moves.find(isTakeover);
  const isKnown = last && owners.includes(last.to);
  const since = isKnown ? ` since ${moment(last)}` : " since before the loaded history";
  const holders = owners.map((id) => withCondition(id, conditions(id, system).get(datum)));
  const has = `held by ${holders.join(" and ")}${hasHistory() ? since : ""}`;
  const latest = moves.slice(0, 5).map((event) => `${moment(event)}: ${event.text}`);
  const isNext = upcoming.system === system && upcoming.datum === datum && upcoming.id && !owners.includes(upcoming.id);
  const next = isNext && (owners.length ? `next owner: ${upcoming.id}` : `assigned to ${upcoming.id}`);
  const vacant = status.data[system]?.disabled ? "disabled" : "no owner";
  return [`${system}: ${datum}`, owners.length ? has : vacant, next, ...latest];
}

function choose(event) {
  const about = event.target.closest?.("[data-about]")?.dataset.about;
  if (!about || (event.type === "keydown" && event.key !== "Enter" && event.key !== " ")) return;
  event.preventDefault();
  const what = JSON.parse(about);
  if (what[0] === "lanes") allLanes = !allLanes;
  else chosen = what;
  explain();
  loadNextOwner();
  drawSoon();
}

function dismiss() {
  chosen = null;
  explain();
}

$("picture").addEventListener("click", choose);
$("members").addEventListener("click", choose);
$("picture").addEventListener("keydown", choose);
$("range").addEventListener("change", drawSoon);
new ResizeObserver(drawSoon).observe($("picture").parentElement);
$("close").addEventListener("click", dismiss);
document.addEventListener("keydown", (event) => event.key === "Escape" && dismiss());
