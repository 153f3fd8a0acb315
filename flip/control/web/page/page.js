// Starts the dashboard, and keeps the node's status up to date, also while the tab is hidden.
"use strict";

const PAUSE = 5000; // milliseconds between polls while no events arrive
const BRIEF = 1000; // minimum milliseconds between polls
const PATIENCE = 8000; // request timeout in milliseconds
const PROBE_TIMEOUT = 2000; // milliseconds in which a live node answers a probe

let answered = 0; // when the status arrived, as a value of `performance.now()`
let asked = -Infinity; // when it was last requested
let due = Infinity; // when it is requested next
let timer = 0; // of the next poll
let polling = false;
// Whether a request has failed since the last status. The age of the status proves nothing, because
// a browser delays the timers of a hidden tab.
let silent = false;

async function request(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(PATIENCE), cache: "no-store" });
  if (!answer.ok) throw new Error(answer.statusText);
  return answer.json();
}

// The status is too expensive to request every second, and a frozen node keeps its event stream open.
async function probe() {
  try {
    const answer = await fetch("v1/ready", { signal: AbortSignal.timeout(PROBE_TIMEOUT), cache: "no-store" });
    // A node that is not ready answers with 503, but so may a proxy in front of a dead one.
    if (!("ready" in (await answer.json()))) throw new Error(answer.statusText);
    if (silent) schedulePoll(0);
  } catch {
    silent = true;
    tick();
  }
  setTimeout(probe, document.hidden ? PAUSE : BRIEF);
}

async function poll() {
  due = Infinity;
  if (polling) return schedulePoll(BRIEF);
  polling = true;
  asked = performance.now();
  const answer = await request("v1/status").catch((error) => console.warn("status request failed:", error));
  polling = false;
  silent = !answer;
  schedulePoll(PAUSE);
  if (answer) show(answer);
  tick();
}

// Poll after `pause` milliseconds, unless a poll is due earlier.
function schedulePoll(pause) {
  const time = Math.max(performance.now() + pause, asked + BRIEF);
  if (time >= due) return;
  due = time;
  clearTimeout(timer);
  timer = setTimeout(poll, time - performance.now());
}

function show(answer) {
  const isFirst = !status;
  status = answer;
  answered = performance.now();
  if (isFirst) follow();
  showSummary();
  showMembers();
  explain();
  loadNextOwner();
  drawSoon();
}

function tick() {
  showVerdict((performance.now() - answered) / 1000, silent);
}

document.addEventListener("visibilitychange", () => schedulePoll(0));
setInterval(tick, 1000);
poll();
probe();
