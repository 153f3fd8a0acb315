"""What the state database keeps of each destination, so that no restart loses or repeats a report.

The stored times are Unix times, because the monotonic clock starts again at a reboot. Fields are
only ever added, with a default.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from flip.base.escaping import escape_line
from flip.base.log import Logger
from flip.base.raised_alarm import NO_REMEDY, Alarm, parse_code
from flip.monitoring.alerts.alert_problem import PROMPT, AlertProblem, Key
from flip.monitoring.alerts.ledger import AlertLedger
from flip.monitoring.alerts.problem_history import ProblemHistory

_log = Logger()


class StoredKey(NamedTuple):
    """A `Key`. A newer version may have stored a code that this one does not know."""

    code: str
    subject: str = ""
    is_critical: bool = False
    is_local: bool = False

    @classmethod
    def of(cls, key: Key) -> StoredKey:
        """Describe a key."""
        return cls(str(key.code), key.subject, key.is_critical, key.is_local)

    def parse(self) -> Key:
        """Return the key."""
        return Key(parse_code(self.code), self.subject, self.is_critical, self.is_local)


class StoredProblem(msgspec.Struct, frozen=True, omit_defaults=True):
    """A problem that this node has reported, or owes a report of; see `ProblemHistory`."""

    key: StoredKey
    code: str
    message: str
    remedy: str | None = None
    node: str | None = None
    summed_up_by: StoredKey | None = None
    openings: int = 0
    is_owed: bool = False
    is_told: bool = False
    sent: float | None = None
    seen: float = 0.0
    closed: float | None = None
    is_hearsay: bool = False
    data: tuple[str, ...] = ()


class StoredChannel(msgspec.Struct, frozen=True, omit_defaults=True):
    """The state of one destination.

    :ivar named: see `LastWord`.
    :ivar incident: the key of the open incident, if any.
    """

    problems: tuple[StoredProblem, ...] = ()
    error: str | None = None
    named: tuple[str, ...] = ()
    incident: bytes = b""

    @classmethod
    def of(
        cls, ledger: AlertLedger, error: str | None, wall_offset: float, incident: bytes = b""
    ) -> StoredChannel:
        """Describe a ledger, given the Unix time at which the monotonic clock read zero."""
        entries = filter(_is_kept, ledger.entries.values())
        problems = tuple(_stored(entry, wall_offset) for entry in entries)
        named = tuple(sorted(ledger.last_word.named))
        return cls(problems, error and escape_line(error), named, incident)

    def ledger(self, now: float, wall_offset: float) -> AlertLedger:
        """Return the ledger. What it has told counts as present until a review shows otherwise."""
        entries = (_restored(stored, now, wall_offset) for stored in self.problems)
        return AlertLedger(entries, self.named)


def milestones(ledger: AlertLedger) -> list[object]:
    """Return what differs whenever a ledger has to be stored again."""
    problems = [
        (key, entry.owed, entry.sent, entry.is_told, entry.openings, entry.closed)
        for key, entry in ledger.entries.items()
        if _is_kept(entry)
    ]
    return [problems, ledger.last_word.named]


def encode(channels: Mapping[str, StoredChannel]) -> str:
    """Return the JSON for the channels, which are named by a hash of their destination."""
    return msgspec.json.encode(channels).decode()


def decode(text: str) -> dict[str, StoredChannel]:
    """Return the stored channels; none if the text is empty or unreadable."""
    try:
        return msgspec.json.decode(text or "{}", type=dict[str, StoredChannel])
    except msgspec.DecodeError as error:
        _log.warn("cannot read which alerts were sent, so some may repeat: {error}", error=error)
        return {}


def _is_kept(entry: ProblemHistory) -> bool:
    return entry.owed is not None or entry.openings > 0


def _stored(entry: ProblemHistory, wall_offset: float) -> StoredProblem:
    problem = entry.problem
    alarm = problem.alarm
    return StoredProblem(
        key=StoredKey.of(problem.key),
        code=str(alarm.code),
        message=escape_line(alarm.message),  # JSON cannot hold every output of a program
        remedy=alarm.remedy and escape_line(alarm.remedy),
        node=problem.node,
        summed_up_by=problem.summed_up_by and StoredKey.of(problem.summed_up_by),
        openings=entry.openings,
        is_owed=entry.owed is not None,
        is_told=entry.is_told,
        sent=None if entry.sent is None else entry.sent + wall_offset,
        seen=entry.seen + wall_offset,
        closed=None if entry.closed is None else entry.closed + wall_offset,
        is_hearsay=problem.is_hearsay,
        data=alarm.data,
    )


def _restored(stored: StoredProblem, now: float, wall_offset: float) -> ProblemHistory:
    action = stored.remedy or NO_REMEDY
    problem = AlertProblem(
        Alarm(parse_code(stored.code), stored.message, action=action, data=stored.data),
        stored.key.parse(),
        node=stored.node,
        summed_up_by=stored.summed_up_by and stored.summed_up_by.parse(),
        is_hearsay=stored.is_hearsay,
    )
    # No time may lie ahead, even if the wall clock was set back.
    entry = ProblemHistory(
        problem, seen=min(now, stored.seen - wall_offset), openings=stored.openings
    )
    entry.began = entry.seen - PROMPT
    if stored.closed is not None:
        entry.closed = min(now, stored.closed - wall_offset)
    if stored.sent is not None:
        entry.is_open = True
        entry.is_told = stored.is_told
        entry.since = now if stored.is_told else None
        entry.seen = now
        entry.sent = min(now, stored.sent - wall_offset)
        entry.reminded = entry.sent
    elif stored.is_owed:
        entry.owed = now + PROMPT  # first learn what the peers have reported
    return entry
