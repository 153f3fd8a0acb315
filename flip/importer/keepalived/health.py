"""The `check` list of a system, from what its instances track on each node."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from flip.config.sections.checks import MAX_CHECKS
from flip.importer.keepalived.election import AFTER_CHECK, Ranking
from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.matching import SystemPlan
from flip.importer.keepalived.probes import SHELL
from flip.importer.keepalived.trackers import Tracker, link
from flip.importer.keepalived.units import Service
from flip.importer.model import unique_name

Tracked = dict[str, Tracker]  # what the nodes track for one check, by node ID

MAX_TRACKERS = 2 * MAX_CHECKS  # per system and node, some of which may need no check

_KINDS = ("run", "tcp", "link")
_UNDELAYED = (
    "flip delays only a link check that is the same on all nodes and is not reversed. To delay the"
    ' move back, set "failback": {"after": ...}.'
)
_LINK_TIMING = {"rise": 1, "fall": 1}


def tracked(ledger: Ledger, plan: SystemPlan, service: Service | None = None) -> dict[str, Tracked]:
    """Match the trackers of the nodes to each other, and name the check that each match becomes.

    :param service: the system's units.
    """
    checks: dict[str, Tracked] = {}
    for node in plan.everywhere:
        own = _own_trackers(ledger, plan, node, service)
        for tracker in own:
            candidates = [
                one for one in checks.values() if node not in one and _is_compatible(one, tracker)
            ]
            same = (one for one in candidates if _first(one).check == tracker.check)
            similar = (one for one in candidates if _is_counterpart(_first(one), tracker, own))
            match = next(same, None) or next(similar, None)
            if match is None:
                match = checks[unique_name(tracker.name, checks)] = {}
            match[node] = tracker
    return checks


def _own_trackers(
    ledger: Ledger, plan: SystemPlan, node: str, service: Service | None
) -> list[Tracker]:
    """Return a node's trackers, without repetitions and those that flip makes pointless."""
    watched = plan.watched(node)
    kept: list[Tracker] = []
    stopping = _stopping_scripts(plan.trackers(node))
    for entry in plan.trackers(node):
        tracker = entry
        if entry.stops:
            tracker = replace(stopping[entry.name], directive=entry.directive)
        run = tracker.check.get("run", ())
        if tracker.check.get("link") in watched and not tracker.reverse:
            ledger.converted(tracker.directive, "flip watches the interfaces of the addresses")
        elif len(run) <= 3 and run[-1:] == ["keepalived"] and run[0].endswith(("pgrep", "pidof")):
            ledger.not_needed(tracker.directive, "it tests only that keepalived runs")
        elif service and service.is_tested_by(tracker):
            for line in (tracker.directive, *tracker.lines):
                ledger.converted(line, '"units", which flip watches on the owner')
        elif any(_without_lines(one) == _without_lines(tracker) for one in kept):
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
    for interface, delay in plan.everywhere[node][0].delays.items():
        if interface in watched and all(interface in plan.watched(it) for it in plan.everywhere):
            kept.append(link(interface, delay.directive))  # its check delays the provider's watch
        elif interface in watched:
            ledger.unsupported(delay.directive, _UNDELAYED)
    return kept


def _stopping_scripts(trackers: Iterable[Tracker]) -> dict[str, Tracker]:
    """Return the strictest entry of each script that stops keepalived, so that it runs once."""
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
    entries.sort(key=lambda entry: (not entry.tolerates_timeout, abs(entry.weight)))
    return {entry.name: entry for entry in entries}


def _without_lines(tracker: Tracker) -> tuple[object, ...]:
    return tracker.name, tracker.check, tracker.weight, tracker.reverse


def _first(trackers: Tracked) -> Tracker:
    return next(iter(trackers.values()))


def _is_compatible(trackers: Tracked, new: Tracker) -> bool:
    """Return whether one check can stand for both, apart from what it probes."""
    known = _first(trackers)
    same_effect = (_penalty_setting(known), known.reverse) == (_penalty_setting(new), new.reverse)
    return same_effect and _timing(known.check) == _timing(new.check)


def _penalty_setting(tracker: Tracker) -> str | None:
    """Return the setting that stands for a tracker's weight; None if any failure means FAULT."""
    if tracker.tolerates_timeout:
        return "timeout_penalty"
    return "penalty" if tracker.weight else None


def _is_counterpart(other: Tracker, new: Tracker, own: Iterable[Tracker]) -> bool:
    """Return whether another node's tracker serves the same purpose with a different probe."""
    if any(tracker.check == other.check for tracker in own):
        return False
    return other.name == new.name or ("link" in other.check and "link" in new.check)


def _timing(check: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in check.items() if name not in _KINDS}


def checks(
    ledger: Ledger, plan: SystemPlan, found: Mapping[str, Tracked], ranking: Ranking
) -> dict[str, dict[str, Any]]:
    """Return the checks of a system by name, without those that are known to have had no effect."""
    effective = ranking.effective()
    result = {}
    for name, trackers in found.items():
        check = {"name": name, **_probe(ledger, plan, trackers)}
        check |= _delays(ledger, plan, trackers, check)
        setting = _penalty_setting(_first(trackers))
        if setting == "timeout_penalty" and name not in effective:
            check[setting] = 0
        elif setting:
            check[setting] = ranking.penalty(name)
        ineffective = "penalty" in check and name not in effective
        if ineffective and not all(tracker.only_probes for tracker in trackers.values()):
            ledger.difference(
                AFTER_CHECK,
                "This weight alone does not move the addresses in keepalived, because of the"
                " priorities or nopreempt. The script may do more than test, so flip runs it, and"
                " moves the addresses when it fails.",
                *(tracker.directive for tracker in trackers.values()),
            )
        elif ineffective:
            for tracker in trackers.values():
                ledger.unsupported(
                    tracker.directive,
                    "This weight never moves the addresses, because of the difference between the"
                    " priorities or nopreempt, so flip does not run the check. If a failure should"
                    ' move them, add to "check":'
                    f" {json.dumps(check, ensure_ascii=False)}",
                )
            continue
        result[name] = check
        weights = {abs(tracker.weight) for tracker in trackers.values()}
        if setting and check[setting] and len(weights) > 1:
            ledger.difference(
                "weights that differ between the nodes",
                f"All nodes share one penalty, the largest of these weights: {check[setting]}.",
                *(tracker.directive for tracker in trackers.values()),
            )
        for tracker in trackers.values():
            penalty = f" with {setting} {check[setting]}" if setting else ""
            ledger.converted(tracker.directive, f'"check"{penalty}')
            for line in tracker.lines:
                ledger.converted(line, '"check"')
    return result


def _delays(
    ledger: Ledger, plan: SystemPlan, trackers: Tracked, check: Mapping[str, Any]
) -> dict[str, int]:
    """Return the debounce of a check, which is the longest of any node."""
    found = [
        plan.everywhere[node][0].delays.get(tracker.check.get("link", ""))
        for node, tracker in trackers.items()
    ]
    delays = [delay for delay in found if delay]
    for delay in delays:
        if "link" in check:
            ledger.converted(delay.directive, '"fall_after" and "rise_after"')
        else:
            ledger.unsupported(delay.directive, _UNDELAYED)
    if not delays or "link" not in check:
        return {}
    if len({it and (it.down, it.up) for it in found}) > 1:
        text = "All nodes share one check, so each gets the longest delays of any."
        ledger.difference("link delays", text, *(delay.directive for delay in delays))
    longest = {
        "fall_after": max(it.down for it in delays),
        "rise_after": max(it.up for it in delays),
    }
    return {name: round(seconds * 1000) for name, seconds in longest.items() if seconds}


def keep_user(ledger: Ledger, check: dict[str, Any], trackers: Tracked) -> None:
    """Give a check the user of its script."""
    commands = {it.command.account: it.command for it in trackers.values() if it.command}
    if commands and "run" in check:
        one, *others = commands.values()
        check["user"] = one.account
        for other in others:
            ledger.disagree(other.directive, one.directive, "the user of this script")


def _probe(ledger: Ledger, plan: SystemPlan, trackers: Tracked) -> dict[str, Any]:
    """Return the settings of a check. A shell bridges what a check cannot express."""
    trackers = {node: _reversed(it) if it.reverse else it for node, it in trackers.items()}
    check = _first(trackers).check
    complete = trackers.keys() == plan.everywhere.keys()
    if complete and all(tracker.check == check for tracker in trackers.values()):
        return dict(check)
    ledger.action(
        "checks that differ between the nodes",
        "All nodes share one check, so a shell selects each node's command by $FLIP_NODE, and"
        " 'flip check' cannot verify that the programs exist. If the difference is unintended,"
        " make the files agree and import again.",
        *(tracker.directive for tracker in trackers.values()),
        *(plan.instances[node][0].directive for node in plan.instances if node not in trackers),
    )
    cases = "".join(
        f"{shlex.quote(node)}) exec {shlex.join(_argv(tracker.check))};; "
        for node, tracker in trackers.items()
    )
    timing = _timing(check) or _LINK_TIMING
    return {"run": [SHELL, "-c", f'case "$FLIP_NODE" in {cases}esac'], **timing}


def _reversed(tracker: Tracker) -> Tracker:
    timing = _timing(tracker.check) or {**_LINK_TIMING}
    timing.pop("rise_on_start", None)  # reversed, a script that starts as failed counts as healthy
    run = [SHELL, "-c", '! "$@"', "not", *_argv(tracker.check)]
    swapped = {"rise": timing["fall"], "fall": timing["rise"]}
    return replace(tracker, check={"run": run, **timing, **swapped})


def _argv(check: Mapping[str, Any]) -> list[str]:
    """Return a command that tests the same as a check."""
    if "link" in check:
        return ["grep", "-qsx", "1", f"/sys/class/net/{check['link']}/carrier"]
    if "tcp" in check:
        return ["bash", "-c", f"</dev/tcp/{check['tcp'].replace(':', '/')}"]
    return [*check["run"]]
