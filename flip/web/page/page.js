// What a node knows of its cluster, kept up to date. Every text from there is put in as text.
"use strict";

const PAUSE = 5000; // milliseconds from one look to the next, if nothing happens
const BRIEF = 1000; // at least, whatever happens
const PATIENCE = 8000;
const STALE = 12000; // after which what is shown may be wrong
const MOST_SHOWN = 200; // data points of one server and system
const MOST_EVENTS = 200;
const MOST_PAGES = 15; // of events, at the start

const $ = (id) => document.getElementById(id);
const number = new Intl.NumberFormat();
const members = new Map(); // by id: its element, and what that shows
let status = null;
let answered = performance.now();
let asked = 0;
let due = 0; // the timer of the next look
let lastEvent = 0;
let verdict = "asking the node ...";

function element(tag, text, name) {
  const made = document.createElement(tag);
  if (text !== undefined) made.textContent = text;
  if (name) made.className = name;
  return made;
}

function put(where, text) {
  if (where.textContent !== text) where.textContent = text;
}

// The look at the node.

async function look() {
  clearTimeout(due);
  asked = performance.now();
  try {
    const options = { signal: AbortSignal.timeout(PATIENCE), cache: "no-store" };
    const answer = await fetch("v1/status", options);
    if (!answer.ok) throw new Error(answer.statusText);
    status = await answer.json();
    answered = performance.now();
    show(status.troubles);
  } catch (error) {
    console.warn("the node does not answer:", error); // its age shows that
  }
  tick();
  again(PAUSE);
}

function again(pause) {
  clearTimeout(due);
  if (!document.hidden) due = setTimeout(look, Math.max(pause, asked + BRIEF - performance.now()));
}

function tick() {
  const age = performance.now() - answered;
  const stale = age > STALE;
  $("node").parentElement.classList.toggle("stale", stale);
  document.querySelector("main").classList.toggle("stale", stale);
  put($("headline"), stale ? "the node does not answer" : verdict);
  const seconds = Math.round(age / 1000);
  if (stale) put($("age"), `this is how it was ${number.format(seconds)} s ago`);
  else if (status) put($("age"), seconds < 2 ? "now" : `${seconds} s ago`);
}

// What it says.

function show(troubles) {
  const count = troubles.length;
  put($("node"), status.id);
  document.title = `${count ? "! " : ""}${status.id} - flip`;
  $("node").parentElement.className = count ? troubles[0].severity : "good";
  verdict = !count ? "all is well" : count === 1 ? "1 thing is not well" : `${count} things are not well`;
  $("troubles").replaceChildren(...troubles.map(trouble));
  $("systems").replaceChildren(...Object.entries(status.data).map(system));
  showMembers();
  explain();
  lookAhead();
  drawSoon();
}

function trouble(one) {
  const made = element("li", one.text, one.severity);
  made.append(element("code", one.code, "dim"));
  if (one.cure) made.append(element("div", one.cure, "dim"));
  return made;
}

function system([name, data]) {
  const made = element("li", `${name}: ${number.format(data.points)} data points`);
  if (data.unserved.length) made.append(", ", element("span", `nobody has ${few(data.unserved)}`, "bad"));
  if (data.twice.length) made.append(", ", element("span", `two servers have ${few(data.twice)}`, "bad"));
  return made;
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
    // Of hundreds of servers most are as they were: only the others are made anew.
    const key = JSON.stringify([find, member.state, member.status, member.votes, reached(member), member.systems]);
    if (key !== shown.key) {
      shown.key = key;
      showMember(shown.element, id, member, find);
    }
  }
}

function reached(member) {
  return member.reachable !== false;
}

function showMember(where, id, member, find) {
  const there = member.state === "alive" || member.state === "probably_down";
  const doubtful = member.state === "probably_down" || !reached(member) || member.status !== "active";
  where.className = member.state === "left" ? "left" : !there ? "away" : doubtful ? "doubtful" : "";
  const title = element("h3", id);
  const state = there && member.status && member.status !== "active" ? member.status : member.state.replace("_", " ");
  title.append(element("span", id === status.id ? `${state}, asked here` : state));
  const parts = [title];
  if (member.votes.length) parts.push(element("p", `cannot be reached by ${few(member.votes.map(voter))}`, "dim"));
  else if (!reached(member)) parts.push(element("p", "does not answer this node: its data is as it said last", "dim"));
  const systems = Object.entries(member.systems);
  if (there) parts.push(...systems.flatMap(([name, one]) => points(name, one, find)));
  if (!systems.length) parts.push(element("p", "only votes", "dim"));
  where.replaceChildren(...parts);
  where.hidden = find !== "" && !where.querySelector(".data"); // it has nothing of that name
}

function voter(id) {
  return id.startsWith("/") ? `the ${id.slice(1)}` : id;
}

function points(name, one, find) {
  const all = Object.keys(one.claims);
  const found = find ? all.filter((datum) => datum.toLowerCase().includes(find)) : all;
  if (find && !found.length) return [];
  const standing = one.eligible ? "" : ` (${one.standing})`;
  const title = element("p", `${name}${standing}: ${number.format(all.length)}`, "dim");
  const list = element("ul", undefined, "data");
  const whole = !find && all.length > 20 && all.length === status.data[name]?.points;
  for (const datum of whole ? [] : found.slice(0, MOST_SHOWN)) {
    const phase = one.claims[datum];
    const chip = element("button", phase === "held" ? datum : `${datum} (${phase})`);
    chip.dataset.about = JSON.stringify(["datum", name, datum]);
    const item = element("li", undefined, phase === "held" ? "" : "moving");
    item.append(chip);
    list.append(item);
  }
  const left = found.length - list.childElementCount;
  if (left) list.append(element("li", whole ? "all of them" : `and ${number.format(left)} more`, "more"));
  return [title, list];
}

// What happens.

function tell(event) {
  if (event.id <= lastEvent) return;
  lastEvent = event.id;
  learn(event);
  const when = new Date(event.time * 1000);
  const today = when.toDateString() === new Date().toDateString();
  const time = element("time", today ? when.toLocaleTimeString() : when.toLocaleString());
  time.dateTime = when.toISOString();
  const made = element("li");
  made.append(time, element("span", event.code ? `${event.text} [${event.code}]` : event.text));
  $("events").prepend(made);
  if ($("events").childElementCount > MOST_EVENTS) $("events").lastChild.remove();
}

async function read(which) {
  const answer = await fetch(`v1/events?${which}`, { signal: AbortSignal.timeout(PATIENCE) });
  if (!answer.ok) throw new Error(answer.statusText);
  return answer.json();
}

// The last events, and before them all those of the last hour.
async function recall() {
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
  (complete ? [...earlier, ...last] : last).forEach(tell);
  drawSoon();
}

async function follow() {
  try {
    if (!lastEvent) await recall();
    const source = new EventSource(`v1/events?after=${lastEvent}`);
    source.onmessage = (message) => {
      tell(JSON.parse(message.data));
      if (!$("loading").hidden) drawSoon();
      again(200);
    };
    source.onerror = () => {
      // It comes back by itself, but where the answer was none.
      if (source.readyState === EventSource.CLOSED) setTimeout(follow, PAUSE);
    };
  } catch (error) {
    console.warn("no events:", error);
    setTimeout(follow, PAUSE);
  }
}

// Who reads.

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
document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(due) : look()));
setInterval(tick, 1000);
// The other scripts have to be there, too.
document.addEventListener("DOMContentLoaded", () => {
  look();
  follow();
});
