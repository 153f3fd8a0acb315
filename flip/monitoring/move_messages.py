"""The kinds of move events, and their messages."""

from __future__ import annotations

from flip.journal.journal import Event, EventDetails
from flip.log import few
from flip.monitoring.move_causes import REANNOUNCED

TAKEN = "taken"
RELEASED = "released"
UNSERVED = "unserved"
SHORTEST = 0.05  # seconds; a message omits a shorter time without an owner
NAMED = 5  # data points that a message lists


def is_takeover(event: Event) -> bool:
    """Return whether an event reports an acquisition rather than a re-announcement."""
    return event.kind == TAKEN and event.about.reason != REANNOUNCED.reason


def message(kind: str, about: EventDetails, cause: str) -> str:
    """Describe a move event."""
    return f"{about.system}: {_TEXTS[kind](about)}: {cause}"


def _taken(about: EventDetails) -> str:
    data = _named(about)
    gap = ""
    if about.unserved is not None and about.unserved >= SHORTEST:
        gap = f" after up to {about.unserved:.1f} s without an owner"
    if about.source is None:
        return f"{about.target} acquired {data}"
    if about.source == about.target:
        verb = "re-announced" if about.reason == REANNOUNCED.reason else "reacquired"
        return f"{about.target} {verb} {data}{gap}"
    return f"{data} moved from {about.source} to {about.target}{gap}"


def _released(about: EventDetails) -> str:
    rest = f", which {about.target} keeps" if about.target is not None else ""
    return f"{about.source} released {_named(about)}{rest}"


def _unserved(about: EventDetails) -> str:
    return f"{_named(about)} unserved for {about.unserved:.0f} s (last owner: {about.source})"


def _named(about: EventDetails) -> str:
    names = few(about.data, NAMED)
    return names if len(about.data) <= NAMED else f"{len(about.data)} data points ({names})"


_TEXTS = {TAKEN: _taken, RELEASED: _released, UNSERVED: _unserved}
