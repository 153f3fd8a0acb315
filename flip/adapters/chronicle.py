"""The released alarms of the membership logger, and constants of the node's reports.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from flip.alarms import AlarmCode
from flip.event_kinds import EventKind
from flip.log import Logger
from flip.monitoring.history.alarm_registry import AlarmRegistry
from flip.monitoring.history.membership_log import MembershipLogger

FIRST_TIMES = "NO LIVE OWNER"  # the first column of times in a simulation's report
GRAVE = "may be served TWICE"  # in the message of `AlarmCode.LEASE_EXPIRED`
LOOKS = (1.0, 10.0)  # seconds from an event to each evaluation of the alarms
STUBBORN = 3  # consecutive failures of a `down` hook that raised an alarm

_log = Logger()


def alarm(self: MembershipLogger, kind: EventKind, text: str) -> None:
    """Raise an alarm, and record it as an event."""
    _set(self, kind, text)
    self._journal.note_event(kind, text)


def guard_trouble(self: MembershipLogger, trouble: str | None) -> None:
    """Raise an alarm about the guard, or clear it if `trouble` is None."""
    if trouble is None:
        _set(self, "guard", None)
        self._journal.note_event("guard", "the guard has recovered")
    else:
        _set(self, "guard", f"the guard: {trouble}; no alive hook starts until it recovers")
        self._journal.note_event("guard", f"the guard: {trouble}")


def address_trouble(self: MembershipLogger, trouble: str | None) -> None:
    """Raise an alarm about the address provider, or clear it if `trouble` is None."""
    if trouble is not None:
        alarm(self, "addresses", f"addresses: {trouble}")
    elif _set(self, "addresses", None):
        self.note("addresses", "addresses: recovered")


def _set(self: MembershipLogger, kind: str, text: str | None) -> bool:
    """Raise or clear the alarm of a kind; return whether it was active."""
    active = vars(self).setdefault("_alarm_kinds", set())
    was_active = kind in active
    if text is None:
        active.discard(kind)
    else:
        active.add(kind)
    # The logger shares only the journal with its node's registry, which observes that journal.
    owners = (getattr(observer, "__self__", None) for observer in self._journal._writer.observers)
    if registry := next((owner for owner in owners if isinstance(owner, AlarmRegistry)), None):
        registry.set(AlarmCode.UNCLASSIFIED, text, kind)
    elif text is not None:
        _log.critical("{text}", text=text)
    return was_active
