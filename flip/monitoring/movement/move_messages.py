"""The kinds of move events, and their messages."""

from __future__ import annotations

from constantly import NamedConstant
from twisted.logger import LogLevel

from flip.base.abbreviation import NAMED, few
from flip.base.event_kinds import EventKind
from flip.cluster.journal.store import Event, EventDetails
from flip.config import System
from flip.monitoring.movement.handovers import PLANNED, REQUESTED
from flip.monitoring.movement.move_causes import REANNOUNCED, VACANT

TAKEN: EventKind = "taken"
RELEASED: EventKind = "released"
UNSERVED: EventKind = "unserved"
SHORTEST = 0.05  # seconds; a message omits a shorter time without service
ROUTINE = PLANNED | {VACANT.reason, REANNOUNCED.reason}  # the reasons that show no failure


def is_takeover(event: Event) -> bool:
    """Return whether an event reports an acquisition rather than a re-announcement."""
    return event.kind == TAKEN and event.about.reason != REANNOUNCED.reason


def log_level(kind: EventKind, about: EventDetails, *, is_demotion: bool) -> NamedConstant:
    """Return the level of a move event: an outage is critical, and an unplanned move a warning.

    :param is_demotion: whether the cause is a failing check that has a penalty.
    """
    if kind == UNSERVED:
        return LogLevel.critical
    is_repair = about.source == about.target and about.reason in PLANNED - REQUESTED
    if is_demotion or is_repair or about.reason not in ROUTINE:
        return LogLevel.warn
    return LogLevel.info


def message(kind: EventKind, about: EventDetails, cause: str, system: System | None = None) -> str:
    """Describe a move event.

    :param system: has the steps that follow a `taken` event, if it is still configured.
    """
    gap = _gap(about, system) if kind == TAKEN else ""
    return f"{about.system}: {_TEXTS[kind](about)}{gap}: {cause}"


def _gap(about: EventDetails, system: System | None) -> str:
    if about.unserved is None or about.unserved < SHORTEST:
        return ""
    steps = []
    if system and system.confirms_starts:
        steps.append("it passes verification")
    if system and system.cloud:
        steps.append("the cloud has switched")
    rest = f", plus any time until {' and '.join(steps)}" if steps else ""
    return f" after up to {about.unserved:.1f} s without service{rest}"


def _taken(about: EventDetails) -> str:
    data = _named(about)
    if about.source is None:
        return f"{about.target} acquired {data}"
    if about.source == about.target:
        verb = "re-announced" if about.reason == REANNOUNCED.reason else "reacquired"
        return f"{about.target} {verb} {data}"
    return f"{data} moved from {about.source} to {about.target}"


def _released(about: EventDetails) -> str:
    rest = f", which {about.target} keeps" if about.target is not None else ""
    return f"{about.source} released {_named(about)}{rest}"


def _unserved(about: EventDetails) -> str:
    data = _named(about)
    return f"{data} unserved for {about.unserved:.0f} s or more (last owner: {about.source})"


def _named(about: EventDetails) -> str:
    names = few(about.data, NAMED)
    return names if len(about.data) <= NAMED else f"{len(about.data)} data points ({names})"


_TEXTS = {TAKEN: _taken, RELEASED: _released, UNSERVED: _unserved}
