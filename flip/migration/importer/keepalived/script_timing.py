"""Reports where flip and keepalived treat a slow or briefly failing check script differently.

`conversion` calls `report` for each finished check, whose times are in milliseconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.trackers import Tracker

SLOW = "slow scripts"
SHORT = "short failures"


def report(ledger: Ledger, check: Mapping[str, Any], trackers: Iterable[Tracker]) -> None:
    """Record the notes on a check at the lines of the scripts that it stands for."""
    for tracker in trackers:
        if tracker.command is not None:
            for topic, text in _notes(check, tracker):
                ledger.difference(topic, text, tracker.command.directive)


def _notes(check: Mapping[str, Any], tracker: Tracker) -> Iterator[tuple[str, str]]:
    if effect := _timeout_effect(check, tracker):
        yield SLOW, f"A run that exceeds the timeout of {check['timeout'] / 1000:g} s {effect}"
    if check["timeout"] > check["interval"]:
        text = (
            "flip never runs a check twice at the same time, whereas keepalived 2.2.7 starts it at"
            " every interval. While it takes longer than that, flip notices a change later."
        )
        yield SLOW, text
    if tracker.stops and check["fall"] > 1:
        text = (
            f"This script stops keepalived in a single run, but flip waits for {check['fall']}"
            ' failures. To react as soon, set "fall" to 1.'
        )
        yield SHORT, text


def _timeout_effect(check: Mapping[str, Any], tracker: Tracker) -> str | None:
    """Describe what a timeout causes, unless it is an ordinary failure in both programs."""
    if check.get("timeout_penalty"):
        return (
            'does not stop keepalived, so it only demotes the node ("timeout_penalty"). flip then'
            " moves the addresses unless the other nodes are demoted too within one run, at most"
            " 3 s."
        )
    if "timeout_penalty" in check:
        return (
            "does not stop keepalived. Where no weight then moved the addresses away, flip only"
            ' warns ("timeout_penalty": 0). To move them, raise that setting.'
        )
    if tracker.stops:
        return (
            "releases the addresses of all instances, whereas keepalived released only those that"
            ' track the script. To keep a system serving, add "timeout_penalty" to its check.'
        )
    if tracker.reverse:
        return (
            "counts against the node in flip, but in its favour in keepalived, because of reverse."
            " Make the script fail before its timeout."
        )
    return None
