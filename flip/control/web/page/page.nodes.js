// A card for each node with its data points, and the search among those.
"use strict";

const members = new Map(); // by node ID: its element, and a key for the rendered state
let typing = 0; // the timer of the search

function showMembers() {
  const find = $("find").value.trim();
  keepingFocus($("members"), () => updateCards(find.toLowerCase()));
  const hasMatch = [...members.values()].some((shown) => !shown.element.hidden);
  setText($("unmatched"), hasMatch ? "" : `No node holds a data point that matches "${find}".`);
}

function updateCards(find) {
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
    const checks = Object.keys(systems).map((name) => failingChecks(id, name));
    const key = JSON.stringify([find, state, member.status, votes, reached(member), paused, systems, claims, disabled, checks]);
    if (key !== shown.key) {
      shown.key = key;
      showMember(shown.element, id, member, find);
    }
  }
}

function showMember(where, id, member, find) {
  const there = isPresent(member);
  const systems = Object.entries(member.systems);
  // Waiting for failback and being a standby are normal for a spare node.
  const enabled = systems.filter(([name]) => !status.data[name]?.disabled);
  const excluded = enabled.some(([, one]) => !one.eligible && !["returned", "standby"].includes(one.standing));
  const drained = systems.length && systems.every(([, one]) => one.standing === "drained");
  const failing = systems.some(([, one]) => one.check_failing);
  const doubtful = stateOf(member) !== "alive" || !member.status || member.paused || excluded || failing;
  where.className = member.state === "left" ? "left" : !there ? "away" : doubtful ? "doubtful" : "";
  const title = element("h3", id);
  let state = stateOf(member);
  if (there && drained) state += ", drained";
  title.append(element("span", id === status.id ? `${state}, this node` : state));
  const parts = [title];
  if (member.votes.length) parts.push(element("p", `failure votes: ${few(member.votes.map(voter))}`, "dim"));
  if (there && !reached(member)) parts.push(element("p", "no response to this node; showing its last known state", "dim"));
  if (there && member.paused) parts.push(element("p", "paused by an operator", "dim"));
  if (there) parts.push(...systems.flatMap(([name, one]) => points(id, name, one, find, member.status)));
  if (!systems.length) parts.push(element("p", "arbiter", "dim"));
  const lists = () => [...where.querySelectorAll(".data")];
  const scrolled = new Map(lists().map((list) => [list.dataset.system, list.scrollTop]));
  where.replaceChildren(...parts);
  where.hidden = find !== "" && !where.querySelector(".data"); // no data point matches the search
  for (const list of lists()) if (scrolled.get(list.dataset.system)) list.scrollTop = scrolled.get(list.dataset.system);
}

// Describe the checks of a system that fail on a node. Only that node knows their names and output.
function failingChecks(id, name) {
  if (!status.members[id].systems[name].check_failing) return [];
  if (id !== status.id) return [`a check fails; for its name and output, see the page of ${id}, or 'flip status' there`];
  // A role check that answers but fails only says that this node is a standby.
  const failing = (status.systems[name]?.checks ?? []).filter((check) => check.fit === false && (!check.role || check.silent));
  return failing.map((check) => `the check ${check.name ? `"${check.name}" ` : ""}fails${check.reason ? `: ${check.reason}` : ""}`);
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
  list.dataset.system = name;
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
  return [title, ...failingChecks(id, name).map((text) => element("p", text, "check")), list];
}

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
