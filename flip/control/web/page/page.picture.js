// The ownership timeline, drawn in the same style as `flip simulate --picture`.
"use strict";

const MOST_BARS = 60; // with more data points, only counts are drawn
const MOST_LANES = 24; // with more nodes, those without events are collapsed into one row
const STEPS = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1200, 1800]; // seconds between axis ticks
const SHORTEST = 30; // minimum time range in seconds
const COLOURS = 6;
const LETTER = 7.5; // the width of a character in a caption, in pixels
const CAPTION = 15; // the height of a caption that is above its lane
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
  // The browser's clock may differ from the node's, which may have been set back.
  const now = Math.max(status.time, status.events.at(-1)?.time ?? 0);
  const first = historyStart(now);
  const length = Math.min(Number($("range").value), Math.max(now - first, SHORTEST));
  const begin = Math.max(now - length, first);
  const away = absences(begin);
  const ids = Object.keys(status.members).sort(byName);
  const longest = Math.max(...ids.map((id) => id.length), 8);
  // Names that would take too much of the width go above their lanes.
  const stacked = longest * LETTER + 12 > width * 0.28;
  const left = stacked ? 0 : longest * LETTER + 12;
  const x = (time) => left + Math.min(Math.max((time - now) / length + 1, 0), 1) * (width - left - 4);
  const plot = { now, begin, start: now - length, length, left, stacked, width, x, shapes: [], breaks: [] };
  const events = known.filter((event) => plot.start <= event.time && event.time <= now);
  const busy = new Set(events.flatMap((event) => [event.from, event.to]));
  for (const [id, spans] of away) if (spans.some((span) => span.to > plot.start)) busy.add(id);
  const whole = ids.length <= MOST_LANES || allLanes;
  const drawn = whole ? ids : ids.filter((id) => busy.has(id));
  const top = drawMarks(plot, events);
  let y = drawInterruptions(plot, top);
  y = drawLanes(plot, drawn, away, events, y);
  if (ids.length > MOST_LANES) y = drawOthers(plot, ids.length - drawn.length, y);
  drawAxis(plot, top, y);
  picture.setAttribute("height", y + 20);
  picture.setAttribute("viewBox", `0 0 ${width} ${y + 20}`);
  keepingFocus(picture, () => picture.replaceChildren(hatching(), ...plot.shapes));
  $("legend").hidden = !picture.querySelector(".vague");
  $("unmeasured").hidden = !picture.querySelector(".gap.unmeasured");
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

// Return the caption of a lane that begins at `y`.
function caption(plot, name, y, height) {
  if (!plot.stacked) return shape("text", { x: plot.left - 8, y: y + height / 2 + 4, class: "name last" }, name);
  return shape("text", { x: 0, y: y - 3, class: "name" }, shortened(name, Math.floor(plot.width / LETTER)));
}

// Mark node failures and shutdowns, as far as there is room for their labels.
function drawMarks(plot, events) {
  const ends = [];
  for (const event of events.filter((one) => one.kind in AWAY && one.from)) {
    const x = plot.x(event.time);
    const verb = event.kind === "left" ? "left" : "is down";
    const room = Math.floor((Math.max(x, plot.width - x) - 20) / 6.5) - verb.length - 1;
    const text = `${shortened(event.from, room)} ${verb}`;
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

// Draw the row of outages, and below it that of planned moves, if there are any.
function drawInterruptions(plot, y) {
  const { outages, planned } = interruptions(plot.begin, plot.now);
  const visible = (spans) => spans.filter((span) => span.to >= plot.start);
  y = drawRow(plot, "outage", visible(outages), "gap", y);
  return visible(planned).length ? drawRow(plot, "planned", visible(planned), "planned", y) : y;
}

function drawRow(plot, name, spans, style, y) {
  if (plot.stacked) y += CAPTION;
  plot.shapes.push(caption(plot, name, y, 14));
  plot.shapes.push(bar(plot, { from: plot.begin, to: plot.now }, y, 14, "calm"));
  for (const span of unobserved(plot.begin, plot.now)) plot.shapes.push(bar(plot, span, y, 14, "vague"));
  for (const span of spans) {
    const made = bar(plot, span, y, 14, span.measured ? style : `${style} unmeasured`, span.measured ? 4 : 7);
    const about = span.event ? ["event", span.event.id, style] : ["trouble", span.trouble.subject];
    plot.shapes.push(active(made, about, (span.event ?? span.trouble).text));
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
    if (plot.stacked) y += CAPTION;
    const label = active(caption(plot, id, y, inside), ["server", id], `${id}: details`);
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
    if (36 < x && x < plot.width - 36) plot.shapes.push(shape("text", { x, y: bottom + 13, class: "time" }, text));
  }
  for (const line of plot.breaks) line.setAttribute("y2", bottom);
  plot.shapes.unshift(...lines);
  plot.shapes.push(...plot.breaks);
}

$("range").addEventListener("change", drawSoon);
new ResizeObserver(drawSoon).observe($("picture").parentElement);
