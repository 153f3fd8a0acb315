"""Builds the `check` list of a system from what its keepalived instances track.

A *tracker* is a script, process or interface that one node tracks. Each node of keepalived has its
own file, but all nodes of flip share one list of checks. `conversion` therefore calls two steps:
`tracked` matches the trackers of the nodes to each other, and `checks` turns each match into the
JSON settings of one check. Both record in the ledger what became of each line.

A `Tracked` has the matched trackers that become one check, at most one for each node.

What a tracker's failure does in keepalived decides the check's penalty setting:

- Without a `weight`, it means FAULT: the node releases its addresses. The check has no penalty.
- With a `weight`, it only lowers the node's priority. The check gets `penalty`.
- A script that `stops` keepalived releases the addresses whatever its weight. But if it times out,
  it has stopped nothing, and only the weight applies. Such a tracker `tolerates_timeout`, and the
  check gets `timeout_penalty`.

`reverse` makes success count as the failure, so the check's command is negated. It is dropped for a
script that `stops`, together with the weight, because that script acts on its own result.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from flip.config.sections.check_settings import MAX_CHECKS
from flip.migration.importer.keepalived.election import AFTER_CHECK, Ranking
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.link_delays import LinkDelay
from flip.migration.importer.keepalived.matching import SystemPlan
from flip.migration.importer.keepalived.probes import SHELL
from flip.migration.importer.keepalived.trackers import Tracker, link
from flip.migration.importer.keepalived.units import Service
from flip.migration.importer.model import unique_name

Tracked = dict[str, Tracker]  # a match: what the nodes track for one check, by node ID

MAX_TRACKERS = 2 * MAX_CHECKS  # per system and node, some of which may need no check

_PROBE_SETTINGS = ("run", "tcp", "link")  # what a check tests; its other settings are timing
_UNSUPPORTED_DELAY = (
    "flip delays only a link check that is the same on all nodes and is not reversed. To delay the"
    ' move back, set "failback": {"after": ...}.'
)
# For a link that is tested by a command: react to the first result, as a link check does.
_LINK_TIMING = {"rise": 1, "fall": 1}


def tracked(ledger: Ledger, plan: SystemPlan, service: Service | None = None) -> dict[str, Tracked]:
    """Match the trackers of the nodes to each other, and name the check that each match becomes.

    :param service: the system's units.
    """
    matches: dict[str, Tracked] = {}
    for node in plan.everywhere:
        node_trackers = _node_trackers(ledger, plan, node, service)
        for tracker in node_trackers:
            open_matches = [match for match in matches.values() if node not in match]
            match = _find_match(open_matches, tracker, node_trackers)
            if match is None:
                match = {}
                matches[unique_name(tracker.name, matches)] = match
            match[node] = tracker
    return matches


def _find_match(
    matches: Iterable[Tracked], tracker: Tracker, node_trackers: Iterable[Tracker]
) -> Tracked | None:
    """Return the match that a tracker can join, preferring one that tests exactly the same.

    :param node_trackers: all trackers of the node that has `tracker`.
    """
    candidates = [match for match in matches if _is_compatible(match, tracker)]
    for match in candidates:
        if _first_tracker(match).check == tracker.check:
            return match
    for match in candidates:
        if _is_counterpart(_first_tracker(match), tracker, node_trackers):
            return match
    return None


def _node_trackers(
    ledger: Ledger, plan: SystemPlan, node: str, service: Service | None
) -> list[Tracker]:
    """Return a node's trackers, without repetitions and those that flip makes pointless."""
    watched = plan.watched(node)
    kept: list[Tracker] = []
    stopping = _stopping_scripts(plan.trackers(node))
    for entry in plan.trackers(node):
        tracker = entry
        if entry.stops:  # use the strictest entry of this script, but report on this line
            tracker = replace(stopping[entry.name], directive=entry.directive)
        if tracker.check.get("link") in watched and not tracker.reverse:
            ledger.converted(tracker.directive, "flip watches the interfaces of the addresses")
        elif _only_tests_keepalived(tracker):
            ledger.not_needed(tracker.directive, "it tests only that keepalived runs")
        elif service and service.is_tested_by(tracker):
            for line in (tracker.directive, *tracker.lines):
                ledger.converted(line, '"units", which flip watches on the owner')
        elif any(_is_repetition(tracker, earlier) for earlier in kept):
            ledger.converted(tracker.directive, "the system already has this check")
        elif len(kept) < MAX_TRACKERS:
            kept.append(tracker)
        else:
            ledger.refuse(
                tracker.directive.location,
                f"more than {MAX_TRACKERS} scripts, processes and interfaces are tracked for the"
                f" same addresses, and flip runs at most {MAX_CHECKS} checks; track fewer",
            )
            ledger.stop_if_refused()
    return kept + _delayed_links(ledger, plan, node)


def _only_tests_keepalived(tracker: Tracker) -> bool:
    """Return whether a tracker runs a command such as `pgrep -x keepalived`."""
    match tracker.check.get("run"):
        case [str(program), "keepalived"] | [str(program), _, "keepalived"]:
            return program.endswith(("pgrep", "pidof"))
    return False


def _delayed_links(ledger: Ledger, plan: SystemPlan, node: str) -> list[Tracker]:
    """Return a tracker for each watched interface that has an `interface_up_down_delays` entry.

    flip watches the interfaces of the addresses without a check, but only a link check can delay
    its reaction. That check applies on all nodes, so all of them must watch the interface.
    """
    watched = plan.watched(node)
    trackers = []
    for interface, delay in _link_delays(plan, node).items():
        if interface not in watched:
            continue
        if all(interface in plan.watched(peer) for peer in plan.everywhere):
            trackers.append(link(interface, delay.directive))
        else:
            ledger.unsupported(delay.directive, _UNSUPPORTED_DELAY)
    return trackers


def _link_delays(plan: SystemPlan, node: str) -> Mapping[str, LinkDelay]:
    """Return a node's delays by interface. All of its instances have the same ones."""
    return plan.everywhere[node][0].delays


def _stopping_scripts(trackers: Iterable[Tracker]) -> dict[str, Tracker]:
    """Return one entry for each script that stops keepalived, by name, so that it runs only once.

    Any failure of such a script releases the addresses, so its weight matters only after a timeout.
    Of several entries the strictest counts: one that tolerates no timeout, or else the one with the
    largest weight.
    """
    entries = [
        replace(
            tracker,
            weight=0 if tracker.reverse else tracker.weight,
            reverse=False,
            tolerates_timeout=tracker.tolerates_timeout or bool(tracker.weight),
        )
        for tracker in trackers
        if tracker.stops
    ]
    # The strictest entry sorts last, and so replaces the others of its name.
    entries.sort(key=lambda entry: (not entry.tolerates_timeout, abs(entry.weight)))
    return {entry.name: entry for entry in entries}


def _is_repetition(tracker: Tracker, earlier: Tracker) -> bool:
    """Return whether two trackers have the same name, test and effect."""
    return (
        tracker.name == earlier.name
        and tracker.check == earlier.check
        and tracker.weight == earlier.weight
        and tracker.reverse == earlier.reverse
    )


def _first_tracker(match: Tracked) -> Tracker:
    return next(iter(match.values()))


def _is_compatible(match: Tracked, tracker: Tracker) -> bool:
    """Return whether a tracker has the effect and timing of a match, whatever it tests."""
    matched = _first_tracker(match)
    return (
        _penalty_setting(matched) == _penalty_setting(tracker)
        and matched.reverse == tracker.reverse
        and _timing(matched.check) == _timing(tracker.check)
    )


def _penalty_setting(tracker: Tracker) -> str | None:
    """Return the setting that stands for a tracker's weight; None if any failure means FAULT."""
    if tracker.tolerates_timeout:
        return "timeout_penalty"
    return "penalty" if tracker.weight else None


def _is_counterpart(matched: Tracker, tracker: Tracker, node_trackers: Iterable[Tracker]) -> bool:
    """Return whether `matched`, of a different node, has the purpose of `tracker`.

    It has if they share a name or both track a link, unless one of `node_trackers` tests exactly
    the same as `matched` and so is the better partner.
    """
    if any(sibling.check == matched.check for sibling in node_trackers):
        return False
    both_links = "link" in matched.check and "link" in tracker.check
    return matched.name == tracker.name or both_links


def _timing(check: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in check.items() if name not in _PROBE_SETTINGS}


def checks(
    ledger: Ledger, plan: SystemPlan, found: Mapping[str, Tracked], ranking: Ranking
) -> dict[str, dict[str, Any]]:
    """Return the checks of a system by name, without those that are known to have had no effect.

    :param found: the matches by the name of their check, as `tracked` returns them.
    :param ranking: decides which weights can move the addresses, and their penalties.
    """
    effective = ranking.effective()
    checks_by_name = {}
    for name, match in found.items():
        check = {"name": name, **_probe(ledger, plan, match)}
        check |= _delays(ledger, plan, match, check)
        setting = _penalty_setting(_first_tracker(match))
        weight_moves_addresses = name in effective  # in keepalived
        if setting == "timeout_penalty":
            check[setting] = ranking.penalty(name) if weight_moves_addresses else 0
        elif setting == "penalty":
            check[setting] = ranking.penalty(name)
            if not weight_moves_addresses:
                if all(tracker.only_probes for tracker in match.values()):
                    _report_omitted(ledger, check, match)
                    continue
                _report_kept_without_effect(ledger, match)
        checks_by_name[name] = check
        _report_converted(ledger, check, match, setting)
    return checks_by_name


def _report_omitted(ledger: Ledger, check: Mapping[str, Any], match: Tracked) -> None:
    for tracker in match.values():
        ledger.unsupported(
            tracker.directive,
            "This weight never moves the addresses, because of the difference between the"
            " priorities or nopreempt, so flip does not run the check. If a failure should"
            f' move them, add to "check": {json.dumps(check, ensure_ascii=False)}',
        )


def _report_kept_without_effect(ledger: Ledger, match: Tracked) -> None:
    ledger.difference(
        AFTER_CHECK,
        "This weight alone does not move the addresses in keepalived, because of the"
        " priorities or nopreempt. The script may do more than test, so flip runs it, and"
        " moves the addresses when it fails.",
        *(tracker.directive for tracker in match.values()),
    )


def _report_converted(
    ledger: Ledger, check: Mapping[str, Any], match: Tracked, penalty_setting: str | None
) -> None:
    """Account for the lines that became a check, and report weights that differ between nodes."""
    detail = '"check"'
    if penalty_setting:
        penalty = check[penalty_setting]
        detail += f" with {penalty_setting} {penalty}"
        weights = {abs(tracker.weight) for tracker in match.values()}
        if penalty and len(weights) > 1:
            ledger.difference(
                "weights that differ between the nodes",
                f"All nodes share one penalty, the largest of these weights: {penalty}.",
                *(tracker.directive for tracker in match.values()),
            )
    for tracker in match.values():
        ledger.converted(tracker.directive, detail)
        for line in tracker.lines:
            ledger.converted(line, '"check"')


def _delays(
    ledger: Ledger, plan: SystemPlan, match: Tracked, check: Mapping[str, Any]
) -> dict[str, int]:
    """Return a link check's `fall_after` and `rise_after`: the longest delays of any node."""
    delays = []
    for node, tracker in match.items():
        interface = tracker.check.get("link", "")
        if delay := _link_delays(plan, node).get(interface):
            delays.append(delay)
    if not delays:
        return {}
    if "link" not in check:  # `_probe` has replaced the link with a shell command
        for delay in delays:
            ledger.unsupported(delay.directive, _UNSUPPORTED_DELAY)
        return {}
    for delay in delays:
        ledger.converted(delay.directive, '"fall_after" and "rise_after"')
    some_node_has_none = len(delays) < len(match)
    durations = {(delay.down, delay.up) for delay in delays}
    if some_node_has_none or len(durations) > 1:
        text = "All nodes share one check, so each gets the longest delays of any."
        ledger.difference("link delays", text, *(delay.directive for delay in delays))
    longest = {
        "fall_after": max(delay.down for delay in delays),
        "rise_after": max(delay.up for delay in delays),
    }
    return {name: round(seconds * 1000) for name, seconds in longest.items() if seconds}


def keep_user(ledger: Ledger, check: dict[str, Any], trackers: Tracked) -> None:
    """Give a check the user of its script. Refuse the import if the nodes have different users."""
    commands = [tracker.command for tracker in trackers.values() if tracker.command]
    by_account = {command.account: command for command in commands}
    if by_account and "run" in check:
        first, *conflicting = by_account.values()
        check["user"] = first.account
        for command in conflicting:
            ledger.disagree(command.directive, first.directive, "the user of this script")


def _probe(ledger: Ledger, plan: SystemPlan, match: Tracked) -> dict[str, Any]:
    """Return the settings that say what a check tests, and with which timing.

    If the nodes test different things, or some have no such tracker, the check is a shell command
    that selects the test by node. It passes on a node without a tracker.
    """
    match = {
        node: _reversed(tracker) if tracker.reverse else tracker for node, tracker in match.items()
    }
    check = _first_tracker(match).check
    on_all_nodes = match.keys() == plan.everywhere.keys()
    if on_all_nodes and all(tracker.check == check for tracker in match.values()):
        return dict(check)
    ledger.action(
        "checks that differ between the nodes",
        "All nodes share one check, so a shell selects each node's command by $FLIP_NODE, and"
        " 'flip check' cannot verify that the programs exist. If the difference is unintended,"
        " make the files agree and import again.",
        *(tracker.directive for tracker in match.values()),
        *(plan.instances[node][0].directive for node in plan.instances if node not in match),
    )
    cases = "".join(
        f"{shlex.quote(node)}) exec {shlex.join(_argv(tracker.check))};; "
        for node, tracker in match.items()
    )
    timing = _timing(check) or _LINK_TIMING
    return {"run": [SHELL, "-c", f'case "$FLIP_NODE" in {cases}esac'], **timing}


def _reversed(tracker: Tracker) -> Tracker:
    """Return a tracker whose check passes when that of `tracker` fails, for `reverse`."""
    timing = _timing(tracker.check) or {**_LINK_TIMING}
    timing.pop("rise_on_start", None)  # reversed, a script that starts as failed counts as healthy
    run = [SHELL, "-c", '! "$@"', "not", *_argv(tracker.check)]  # "not" is only the shell's $0
    swapped = {"rise": timing["fall"], "fall": timing["rise"]}
    return replace(tracker, check={"run": run, **timing, **swapped})


def _argv(check: Mapping[str, Any]) -> list[str]:
    """Return a command that tests the same as a check."""
    if "link" in check:
        return ["grep", "-qsx", "1", f"/sys/class/net/{check['link']}/carrier"]
    if "tcp" in check:
        return ["bash", "-c", f"</dev/tcp/{check['tcp'].replace(':', '/')}"]
    return [*check["run"]]
