// Loads the node's events, follows new ones, and lists them.
"use strict";

const MOST_EVENTS = 200;
const MOST_PAGES = 15; // pages of events to load initially
let lastEvent = 0;

function addEvent(event) {
  if (event.id <= lastEvent) return;
  lastEvent = event.id;
  learn(event);
  const when = new Date(event.time * 1000);
  const today = when.toDateString() === new Date(status.time * 1000).toDateString();
  const time = element("time", today ? when.toLocaleTimeString() : when.toLocaleString());
  time.dateTime = when.toISOString();
  const made = element("li");
  const code = `[${event.code}]`;
  made.append(time, element("span", event.text + (event.code && !event.text.endsWith(code) ? ` ${code}` : "")));
  $("events").prepend(made);
  if ($("events").childElementCount > MOST_EVENTS) $("events").lastChild.remove();
}

// Load the 50 most recent events, and any earlier ones from the last hour.
async function loadHistory() {
  const { events: last } = await request("v1/events?last=50");
  const earlier = [];
  let which = `since=${Math.max(Math.floor(status.time) - 3600, 0)}`;
  let complete = !last.length;
  for (let page = 0; !complete && page < MOST_PAGES; page++) {
    const { events, after } = await request(`v1/events?${which}`);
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

// Call this once the first status has arrived.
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
      schedulePoll(0); // the node may have ended
      // EventSource reconnects automatically, except after an invalid response.
      if (source.readyState === EventSource.CLOSED) setTimeout(follow, PAUSE);
    };
  } catch (error) {
    console.warn("event request failed:", error);
    setTimeout(follow, PAUSE);
  }
}
