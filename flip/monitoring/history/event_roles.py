"""What each kind of event means for an incident; see `flip.monitoring.history.incidents`."""

from __future__ import annotations

from flip.base.alarms import AlarmCode
from flip.base.event_kinds import EventKind
from flip.cluster.journal.store import EventDetails
from flip.monitoring.history.wording import without_figures
from flip.monitoring.movement.handovers import REQUESTED
from flip.monitoring.movement.move_messages import RELEASED, TAKEN, UNSERVED

Kinds = frozenset[EventKind]

FAILED: EventKind = "failed"
ATTEMPTS: Kinds = frozenset({FAILED, "drift"})  # flip answers these with a further attempt
CHECK = "check"
# The kinds that begin a condition, and those that end one, each with the type of the condition.
_BEGINNINGS: dict[EventKind, str] = {
    "alarm": "alarm",
    "down": "peer",
    "out-of-touch": "quorum",
    "unfit": CHECK,
    "demoted": CHECK,
}
_ENDINGS: dict[EventKind, str] = {
    "alarm-ended": "alarm",
    "alive": "peer",
    "in-touch": "quorum",
    "fit": CHECK,
    "check-passed": CHECK,
}
_FAILURES: Kinds = frozenset({*_BEGINNINGS, *ATTEMPTS, UNSERVED, TAKEN})  # unless they are routine
_OUTAGES: Kinds = frozenset({UNSERVED, "out-of-touch"})
_REQUESTS: Kinds = frozenset(
    {
        "appointed",
        "confirmed-down",
        "disabled",
        "drained",
        "enabled",
        "forsaken",
        "leaving",
        "left",
        "paused",
        "reloaded",
        "restarting",
        "resumed",
        "started",
        "undrained",
    }
)
# The reasons for a move that concern a host, rather than the service. Which of the others a node
# sees for one fault depends on the order of the gossip.
_HOST_REASONS = frozenset({"confirmed-down", "double", "down", "isolated", "lapsed", "restarted"})
# The fields of these kinds say all that matters, and their texts vary with the circumstances.
_DEFINED_BY_FIELDS: Kinds = frozenset({"alarm", "down", "out-of-touch", TAKEN, RELEASED, UNSERVED})


def is_failure(kind: EventKind, about: EventDetails) -> bool:
    """Return whether an event reports something that an operator should hear of."""
    return kind in _FAILURES and not about.routine


def is_requested(kind: EventKind, about: EventDetails) -> bool:
    """Return whether an event reports an operator's action, or a move that it has caused."""
    if kind in (TAKEN, RELEASED):
        return about.reason in REQUESTED or about.reason == "undrained"
    return kind in _REQUESTS


def is_recovery(kind: EventKind) -> bool:
    """Return whether a kind of event is routine unless it ends a condition."""
    return kind in _ENDINGS and kind != "alarm-ended"  # `AlarmRegistry` marks that one


def is_critical(kind: str, about: EventDetails) -> bool:
    """Return whether a failure may mean an outage."""
    return kind in _OUTAGES or about.severity == "critical"


def wording(kind: EventKind, text: str, about: EventDetails) -> str:
    """Return the part of a text that tells events with the same signature apart."""
    if kind in _DEFINED_BY_FIELDS:
        return ""
    if len(about.data) == 1:
        text = text.replace(f" {about.data[0]} ", " ")
    return without_figures(text)


def scope(about: EventDetails) -> EventDetails:
    """Return what an event concerns: a system, a peer, an alarm code, or else this node."""
    if about.system is not None:
        return EventDetails(about.system)
    return EventDetails(source=about.source, code=about.code)


def signature(kind: EventKind, about: EventDetails) -> str:
    """Return what the repetitions of an event have in common within their scope."""
    is_move = kind in (TAKEN, RELEASED, UNSERVED)
    if is_move and about.reason not in _HOST_REASONS:
        return f"{kind} {about.routine} {about.source}"
    return f"{kind} {about.routine} {about.source} {about.reason} {about.code} {about.subject}"


def begun_condition(kind: EventKind, about: EventDetails) -> str | None:
    """Return the name of the condition that a failure begins, if any."""
    if kind in _BEGINNINGS:
        return _condition(_BEGINNINGS[kind], about)
    if kind in ATTEMPTS:
        return FAILED
    return UNSERVED if kind == UNSERVED else None


def ended_conditions(kind: EventKind, about: EventDetails) -> tuple[str, ...]:
    """Return the names of the conditions that an event ends."""
    if kind in _ENDINGS:
        return (_condition(_ENDINGS[kind], about),)
    if kind == "disabled":
        return (UNSERVED,)
    return (FAILED, UNSERVED) if kind == TAKEN else ()


def quarantine_condition(system: str | None) -> str:
    """Return the name of the condition during which this node retries a system's resources."""
    return _condition("alarm", EventDetails(code=AlarmCode.QUARANTINED, subject=system))


def _condition(condition_type: str, about: EventDetails) -> str:
    return f"{condition_type} {about.code} {about.subject}"
