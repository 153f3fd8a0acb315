// The details panel, which explains the selected event, outage, node or data point.
"use strict";

let chosen = null; // the subject of the details panel
let upcoming = {}; // the next owner of the selected data point

function explain() {
  $("details").hidden = !chosen;
  if (!chosen || !status) return;
  const [kind, ...which] = chosen;
  const about = { event: aboutEvent, trouble: aboutTrouble, server: aboutServer, datum: aboutDatum }[kind];
  const [title, ...lines] = about(...which);
  setChildren($("explained"), [element("h3", title), ...lines.filter(Boolean).map((line) => element("p", line))]);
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

function aboutTrouble(system) {
  const found = status.troubles.find((one) => one.code === "unserved" && one.subject === system);
  return found ? [system, found.text, found.cure] : [system, "This outage has ended."];
}

function aboutServer(id) {
  const member = status.members[id];
  if (!member) return [id, "This node is no longer in the cluster."];
  const about = known.filter((event) => event.from === id || event.to === id).slice(-5).reverse();
  const state = `${stateOf(member)}, holds ${quantity(held(id), "data point")}`;
  return [id, state, ...about.map((event) => `${moment(event)}: ${event.text}`)];
}

// Fetch the next owner of the selected data point; only the node can compute it.
async function loadNextOwner() {
  if (chosen?.[0] !== "datum") return;
  const [, system, datum] = chosen;
  try {
    const { points } = await request(`v1/where?what=${encodeURIComponent(datum)}`);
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
$("close").addEventListener("click", dismiss);
document.addEventListener("keydown", (event) => event.key === "Escape" && dismiss());
