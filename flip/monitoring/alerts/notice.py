"""Builds this node's notice, which tells its peers what it has reported and what it cannot."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from flip.base.alarms import AlarmCode, Severity
from flip.cluster.wire.alerts import Notice
from flip.monitoring.alerts.alert_problem import AlertProblem
from flip.monitoring.alerts.channel import AlertChannel
from flip.monitoring.alerts.ledger import AlertLedger
from flip.monitoring.alerts.marks import own_marks

MOST_UNDELIVERED = 2  # codes


def own_notice(channels: Sequence[AlertChannel], basis: Notice, node: str, now: float) -> Notice:
    """Return the notice of `node`, by adding what concerns its destinations to `basis`."""
    failing = 0
    severity = Severity.OK
    undelivered: set[tuple[str, bool]] = set()
    healed: set[str] = set()
    places_by_marks = defaultdict[bytes, int](int)
    for place, channel in enumerate(channels):
        present = {
            key: entry
            for key, entry in channel.ledger.entries.items()
            if entry.is_present and key.code != AlarmCode.ALERT_FAILED  # `failing` says that
        }
        reported = (key.severity for key, entry in present.items() if entry.sent is not None)
        severity = max([severity, *reported])
        if channel.is_failing:
            failing |= 1 << place
            own = (entry for entry in present.values() if _is_about(node, entry.problem))
            due = (entry.problem.key for entry in own if entry.news_at(turn=0.0) <= now)
            undelivered.update((str(key.code), key.is_critical) for key in due)
            healed.update(_healed_codes(channel.ledger, node))
        elif marks := own_marks(channel.ledger, node, now):
            places_by_marks[marks] |= 1 << place
    critical_first = sorted(undelivered, key=lambda named: (not named[1], named[0]))
    return replace(
        basis,
        failing=failing,
        severity=severity,
        undelivered=tuple(critical_first[:MOST_UNDELIVERED]),
        marks=tuple((places, marks) for marks, places in places_by_marks.items()),
        healed=tuple(sorted(healed)[:MOST_UNDELIVERED]),
        deliveries=bytes(map(_last_delivery, channels)),
    )


def _last_delivery(channel: AlertChannel) -> int:
    return channel.deliveries % 255 + 1 if channel.deliveries else 0


def _is_about(node: str, problem: AlertProblem) -> bool:
    """Return whether peers may ascribe a problem to a node, as they do with all in its notice."""
    return problem.node in (None, node)


def _healed_codes(ledger: AlertLedger, node: str) -> Iterator[str]:
    for key, entry in ledger.entries.items():
        is_owed = entry.owed is not None and entry.problem.summed_up_by is None
        if key.is_critical and is_owed and not entry.is_present and _is_about(node, entry.problem):
            yield str(key.code)


def next_change(channels: Sequence[AlertChannel], now: float) -> float:
    """Return when the passing of time alone calls for a new notice."""
    times = []
    for channel in channels:
        times.append(channel.stalls_at)
        for entry in channel.ledger.entries.values():
            times.append(entry.recent_until)
            if channel.is_failing:
                times.append(entry.news_at(turn=0.0))
    return min((time for time in times if time > now), default=math.inf)
