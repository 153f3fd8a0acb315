"""The journal's SQLite database: schema, queries and corruption detection.

The table `held` has the node's claims, `facts` has named values, `downs` has the times at which the
node was voted down, and `events` and `about` have the event history. The stored names are a
stored format: "buried" is `Contents.voted_down_incarnation`, and "trust" is a `QuarantineRecord`.
"""

from __future__ import annotations

import json
import math
import sqlite3
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import batched
from typing import NamedTuple

import msgspec

from flip.cluster.wire.claims import Phase
from flip.errors import JournalUnreadable

SCHEMA = 4  # stored in user_version; 0 means a new file
EVENTS_KEPT = 10_000
REPEATS_KEPT = 5_000  # repeated events, which do not count towards `EVENTS_KEPT`
_REPEATED = b'"repeated":true'  # in the stored details; a string in them has its quotes escaped
DOWNS_KEPT = 100
AT_ONCE = 50  # rows per statement; SQLite compiles and caches a statement for each count
# Prefixes of names in the table `facts`.
LEVEL = "trust: "  # followed by a system name
VERSION = "trust, version: "  # followed by a system name
FAILED = "failures of "  # followed by an alarm code
TABLES = (
    "CREATE TABLE held (system TEXT, datum TEXT, phase INTEGER, down TEXT, config TEXT,"
    " members TEXT, PRIMARY KEY (system, datum)) WITHOUT ROWID",
    "CREATE TABLE facts (name TEXT PRIMARY KEY, value INTEGER) WITHOUT ROWID",
    "CREATE TABLE downs (time REAL)",
    "CREATE TABLE events (time REAL, kind TEXT, text TEXT)",
    f"PRAGMA user_version = {SCHEMA}",
)


class Held(msgspec.Struct, frozen=True):
    """The record of a claimed data point, with everything needed to release it.

    `down` is the hook to run, in the form of `Hook.recorded`; `config` is the JSON that the hook
    received; `members` are the resources that it ran for, in order. They are stored because the
    configuration may have changed or dropped the data point by the next start.
    """

    system: str
    datum: str
    phase: Phase
    down: tuple[str, ...]
    config: str
    members: tuple[str, ...]


class ReleaseDuty(NamedTuple):
    """A resource for which `program`, an `on_release` hook, must run once it is not held."""

    system: str
    member: str
    datum: str
    program: tuple[str, ...]


class ProgramFailure(NamedTuple):
    """A failed state hook, notify script or notify program, whose alarm has not ended.

    :ivar subject: the subject of the alarm.
    :ivar state: the state that the program was told; for an event, its kind and marks.
    :ivar about: the names of what the call was about.
    :ivar programs: the programs that the configuration may no longer have, each after what it is
        run for.
    """

    subject: str
    state: str
    error: str
    about: tuple[str, ...]
    programs: tuple[tuple[str, tuple[str, ...]], ...] = ()


class EventDetails(msgspec.Struct, frozen=True, omit_defaults=True):
    """The machine-readable fields of an event.

    :ivar system: the affected system; `data` lists the data points unless all are affected.
    :ivar source: the previous owner, or the node at which the event originated.
    :ivar target: the new owner.
    :ivar reason: a stable one-word code for the cause.
    :ivar unserved: the seconds without an owner, as far as this node knows.
    :ivar members: the members of `data`, where they differ from the IDs.
    :ivar code: the alarm code; `severity` and `subject` also describe alarms. See
        `flip.base.alarms`.
    :ivar routine: whether planned work explains an event whose kind can also report an incident.
    :ivar repeated: whether the event only repeats what an earlier one has reported.
    """

    system: str | None = None
    data: tuple[str, ...] = ()
    source: str | None = None
    target: str | None = None
    reason: str | None = None
    unserved: float | None = None
    code: str | None = None
    severity: str | None = None
    subject: str | None = None
    members: tuple[str, ...] = ()
    routine: bool = False
    repeated: bool = False


NOTHING = EventDetails()


class Event(NamedTuple):
    """A cluster event, as observed by this node.

    :ivar time: the wall-clock time in seconds.
    :ivar kind: a stable one-word code; `flip.base.event_kinds` lists them.
    :ivar text: the human-readable message.
    :ivar id: a number that increases with every event, even across restarts.
    """

    time: float
    kind: str
    text: str
    id: int = 0
    about: EventDetails = NOTHING


class EventRow(NamedTuple):
    """An event as it is stored; any column but `id` may be damaged."""

    time: float | None
    kind: bytes | None
    text: bytes | None
    id: int
    about: bytes | None

    @classmethod
    def of(cls, event: Event) -> EventRow:
        """Encode an event."""
        about = None if event.about == NOTHING else msgspec.json.encode(event.about)
        return cls(event.time, event.kind.encode(), event.text.encode(), event.id, about)

    @property
    def is_repeated(self) -> bool:
        """Whether the event is marked as repeated; this is faster than decoding it."""
        return _REPEATED in (self.about or b"")

    def event(self) -> Event:
        """Decode what is readable."""
        about = _about(self.about)
        return Event(_finite(self.time), _text(self.kind), _text(self.text), self.id, about)


class QuarantineRecord(NamedTuple):
    """A node's failure history for one system; see `flip.reconciler.candidacy.quarantine`.

    :ivar level: the trust level, which decreases with each quarantine.
    :ivar version: the checksum of the hooks and configuration that failed.
    """

    level: int
    version: int


@dataclass
class Contents:
    """The persistent state, except for events.

    :ivar complete: whether `held` is known to list every claim.
    :ivar voted_down_incarnation: the highest incarnation at which this node is recorded as voted
        down.
    :ivar trust: the quarantine records, by system.
    :ivar downs: the wall-clock times at which this node was voted down; unrelated to `down` hooks.
    :ivar drained: a copy of the grant store's drained systems, in case that file is lost.
    :ivar unleased: the awaited claims of peers that had no lease: ID, resource, system, datum.
    :ivar inherited_fences: each `watchdog_device` and lease with which an earlier version ran here;
        None until `Journal.inherit_fences` has been called.
    :ivar slow_releases: by system, the seconds of the longest release that outlasted its margin.
    :ivar alerts: what has been reported to the operator, as `flip.monitoring.alerts.storage`
        encodes it.
    :ivar alert_addresses: see `flip.monitoring.alerts.destinations.addresses`.
    """

    held: dict[tuple[str, str], Held] = field(default_factory=dict)
    incarnation: int = 0
    voted_down_incarnation: int = 0
    complete: bool = False
    downs: list[float] = field(default_factory=list)
    drained: tuple[str, ...] = ()
    trust: dict[str, QuarantineRecord] = field(default_factory=dict)
    release_duties: tuple[ReleaseDuty, ...] = ()
    failures: dict[str, tuple[ProgramFailure, ...]] = field(default_factory=dict)  # by alarm code
    unleased: tuple[tuple[str, ...], ...] = ()
    inherited_fences: tuple[tuple[str | None, float], ...] | None = None
    slow_releases: dict[str, float] = field(default_factory=dict)
    alerts: str = ""
    alert_addresses: str = ""

    def copy(self) -> Contents:
        """Return a snapshot that a different thread can read."""
        return Contents(**{name: copy(value) for name, value in vars(self).items()})


class Store:
    """An open database. `apply` runs several changes in one transaction.

    `found` is the content at the time of opening, or None for a new file. Every method may raise
    `sqlite3.Error`.
    """

    def __init__(self, database: sqlite3.Connection) -> None:
        """Create, upgrade or load the database.

        :param database: the connection; it is closed on failure.
        :raises JournalUnreadable: the file is damaged or was written by a newer version.
        :raises sqlite3.Error: the file cannot be read or initialized.
        """
        self._database = database
        self._events: int | None = None  # the row count, loaded on the first write
        self._repeats: deque[int] = deque()  # the IDs of repeated events, loaded with it
        self._has_about = False  # whether the table `about`, of `EventDetails`, exists
        try:
            self.found = self._prepare()
        except (ValueError, TypeError, sqlite3.Error) as error:
            self._database.close()
            if isinstance(error, sqlite3.Error) and not _is_damage(error):
                raise
            raise JournalUnreadable(f"({error})") from error

    def _prepare(self) -> Contents | None:
        # With NORMAL, a killed process loses nothing. A power failure may lose the last writes, but
        # it also removes the resources that they describe.
        self._database.execute("PRAGMA journal_mode = WAL")
        self._database.execute("PRAGMA synchronous = NORMAL")
        (version,) = self._database.execute("PRAGMA user_version").fetchone()
        if version == 0:
            self.apply([Store._create])
            return None
        if version in UPGRADES:
            self.apply([*UPGRADES[version], Store._stamp])
            version = SCHEMA
        if version != SCHEMA:
            raise ValueError(f"schema version {version} is not supported, expected {SCHEMA}")
        (verdict,) = self._database.execute("PRAGMA quick_check(1)").fetchone()
        if verdict != "ok":
            raise ValueError(verdict)
        count_about_tables = "SELECT count(*) FROM sqlite_master WHERE name = 'about'"
        (self._has_about,) = self._database.execute(count_about_tables).fetchone()
        return self._load()

    def _create(self) -> None:
        for statement in TABLES:
            self._database.execute(statement)

    def _add_members(self) -> None:
        self._database.execute("ALTER TABLE held ADD COLUMN members TEXT")

    def _drop_grants(self) -> None:
        self._database.execute("DROP TABLE grants")  # grants belong in the grant store

    def _stamp(self) -> None:
        self._database.execute(f"PRAGMA user_version = {SCHEMA}")

    def _load(self) -> Contents:
        contents = Contents()
        rows = self._database.execute(
            "SELECT system, datum, phase, down, config, members FROM held"
        )
        for system, datum, phase, down, config, members_json in rows:
            # NULL means that the data point is its own only member.
            members = (datum,) if members_json is None else tuple(json.loads(members_json))
            held = Held(system, datum, Phase(phase), tuple(json.loads(down)), config, members)
            contents.held[system, datum] = held
        facts = dict(self._database.execute("SELECT name, value FROM facts"))
        contents.incarnation = int(facts.get("incarnation", 0))
        contents.voted_down_incarnation = int(facts.get("buried", 0))
        contents.complete = bool(facts.get("complete"))
        contents.drained = tuple(json.loads(facts.get("drained", "[]")))
        contents.release_duties = tuple(
            ReleaseDuty(system, member, datum, tuple(program))
            for system, member, datum, program in json.loads(facts.get("release duties", "[]"))
        )
        contents.unleased = tuple(map(tuple, json.loads(facts.get("unleased", "[]"))))
        slow_releases = json.loads(facts.get("slow releases", "[]"))
        contents.slow_releases = {system: float(seconds) for system, seconds in slow_releases}
        contents.alerts = str(facts.get("alerts", ""))
        contents.alert_addresses = str(facts.get("alert addresses", ""))
        if "inherited fences" in facts:
            fences = json.loads(facts["inherited fences"])
            contents.inherited_fences = tuple((device, float(lease)) for device, lease in fences)
        for name, value in facts.items():
            if name.startswith(LEVEL):
                system = name.removeprefix(LEVEL)
                contents.trust[system] = QuarantineRecord(
                    int(value), int(facts.get(VERSION + system, 0))
                )
            elif name.startswith(FAILED):
                contents.failures[name.removeprefix(FAILED)] = _failures(value)
        rows = self._database.execute("SELECT time FROM downs ORDER BY rowid")
        contents.downs = [time for (time,) in rows if isinstance(time, float)]  # skip damaged rows
        return contents

    def apply(self, changes: Iterable[Change]) -> None:
        """Apply the changes in a single transaction."""
        self._database.execute("BEGIN IMMEDIATE")
        with self._database:  # commits, or rolls back
            for change in changes:
                change(self)

    def replace(self, contents: Contents) -> None:
        """Rewrite the entire state; stored events are kept."""
        for table in ("held", "facts", "downs"):
            self._database.execute(f"DELETE FROM {table}")
        self.hold(contents.held)
        self.remember("incarnation", contents.incarnation)
        self.remember("buried", contents.voted_down_incarnation)
        self.remember("complete", contents.complete)
        self.remember_drains(contents.drained)
        self.remember_release_duties(contents.release_duties)
        self.remember_unleased(contents.unleased)
        self.remember_slow_releases(contents.slow_releases)
        self.remember("alerts", contents.alerts)
        self.remember("alert addresses", contents.alert_addresses)
        if contents.inherited_fences is not None:
            self.remember_inherited_fences(contents.inherited_fences)
        for code, failures in contents.failures.items():
            self.remember_failures(code, failures)
        for time in contents.downs:
            self.note_down(time)
        for system, trust in contents.trust.items():
            self.remember_trust(system, trust)

    def hold(self, held: Mapping[tuple[str, str], Held | None]) -> None:
        """Write the records of these data points; None deletes a record."""
        # Binding a value costs more than inserting a row, so common columns are bound only once.
        for columns, data in _by_columns(filter(None, held.values())):
            for batch in batched(data, AT_ONCE, strict=False):
                self._database.execute(
                    "INSERT OR REPLACE INTO held (system, phase, down, config, members, datum)"
                    f" SELECT ?, ?, ?, ?, ?, * FROM (VALUES {', '.join(['(?)'] * len(batch))})",
                    (*columns, *batch),
                )
        gone = [point for point, record in held.items() if record is None]
        self._database.executemany("DELETE FROM held WHERE system = ? AND datum = ?", gone)

    def remember(self, name: str, value: int | str) -> None:
        """Set a fact. The column is declared as INTEGER, but SQLite also stores text in it."""
        self._database.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))

    def remember_trust(self, system: str, trust: QuarantineRecord) -> None:
        self.remember(LEVEL + system, trust.level)
        self.remember(VERSION + system, trust.version)

    def remember_drains(self, systems: Sequence[str]) -> None:
        self.remember("drained", json.dumps(systems))

    def remember_release_duties(self, duties: Sequence[ReleaseDuty]) -> None:
        self.remember("release duties", json.dumps(duties))

    def remember_unleased(self, claims: Sequence[Sequence[str]]) -> None:
        self.remember("unleased", json.dumps(claims))

    def remember_inherited_fences(self, fences: Sequence[tuple[str | None, float]]) -> None:
        self.remember("inherited fences", json.dumps(fences))

    def remember_slow_releases(self, durations: Mapping[str, float]) -> None:
        self.remember("slow releases", json.dumps(list(durations.items())))

    def remember_failures(self, code: str, failures: Sequence[ProgramFailure]) -> None:
        self.remember(FAILED + code, json.dumps(failures))

    def note_down(self, time: float) -> None:
        """Record when this node was voted down, and keep only the last `DOWNS_KEPT` times."""
        self._database.execute("INSERT INTO downs VALUES (?)", (time,))
        newest = "(SELECT max(rowid) FROM downs)"
        self._database.execute(f"DELETE FROM downs WHERE rowid <= {newest} - ?", (DOWNS_KEPT,))

    def note_event(self, event: Event) -> None:
        """Append an event, whose ID is its rowid, and delete those beyond the limits."""
        if self._events is None:
            (self._events,) = self._database.execute("SELECT count(*) FROM events").fetchone()
            self._repeats = deque(self._stored_repeats())
        row = (event.id, event.time, event.kind, event.text)
        self._database.execute("INSERT INTO events (rowid, time, kind, text) VALUES (?,?,?,?)", row)
        if event.about != NOTHING:
            self._note_about(event)
        self._events += 1
        if event.about.repeated:
            self._repeats.append(event.id)
        if len(self._repeats) > REPEATS_KEPT:
            repeat = self._repeats.popleft()
            self._database.execute("DELETE FROM about WHERE event = ?", (repeat,))
            self._database.execute("DELETE FROM events WHERE rowid = ?", (repeat,))
            self._events -= 1
        while self._events - len(self._repeats) > EVENTS_KEPT:
            self._delete_oldest_event()
            self._events -= 1

    def _stored_repeats(self) -> list[int]:
        if not self._has_about:
            return []
        query = "SELECT event FROM about WHERE instr(fields, ?) ORDER BY event"
        return [id for (id,) in self._database.execute(query, (_REPEATED,))]

    def _delete_oldest_event(self) -> None:
        (oldest,) = self._database.execute("SELECT min(rowid) FROM events").fetchone()
        if self._has_about:
            self._database.execute("DELETE FROM about WHERE event <= ?", (oldest,))
        self._database.execute("DELETE FROM events WHERE rowid = ?", (oldest,))
        while self._repeats and self._repeats[0] <= oldest:
            self._repeats.popleft()

    def _note_about(self, event: Event) -> None:
        # A separate table, created on demand, because a stored database may lack it.
        if not self._has_about:
            self._database.execute("CREATE TABLE about (event INTEGER PRIMARY KEY, fields BLOB)")
            self._has_about = True
        row = (event.id, msgspec.json.encode(event.about))
        self._database.execute("INSERT OR REPLACE INTO about VALUES (?, ?)", row)

    def newest_event(self) -> int:
        """Return the ID of the latest event, or 0 if there is none."""
        (newest,) = self._database.execute("SELECT max(rowid) FROM events").fetchone()
        return newest or 0

    def events(self, limit: int) -> list[Event]:
        """Return the latest events, oldest first, salvaging what is readable of damaged ones."""
        return self._events_by("ORDER BY rowid DESC LIMIT ?", limit)[::-1]

    def events_after(self, id: int, limit: int) -> list[Event]:
        """Return the first events after `id`, oldest first."""
        return self._events_by("WHERE rowid > ? ORDER BY rowid LIMIT ?", id, limit)

    def event_rows(self) -> Iterator[EventRow]:
        """Return all events without decoding them, oldest first."""
        return self._event_rows("ORDER BY rowid")

    def _events_by(self, clause: str, *values: int) -> list[Event]:
        return [row.event() for row in self._event_rows(clause, *values)]

    def _event_rows(self, clause: str, *values: int) -> Iterator[EventRow]:
        about = "(SELECT fields FROM about WHERE event = events.rowid)" if self._has_about else "''"
        rows = self._database.execute(
            "SELECT CAST(time AS REAL), CAST(kind AS BLOB), CAST(text AS BLOB), rowid,"
            f" CAST({about} AS BLOB) FROM events {clause}",
            values,
        )
        return map(EventRow._make, rows)

    def close(self) -> None:
        self._database.close()


Change = Callable[[Store], None]


def _failures(text: str) -> tuple[ProgramFailure, ...]:
    failures = []
    for subject, state, error, about, stored_programs in json.loads(text):
        names = tuple(about)
        programs = tuple((use, tuple(words)) for use, words in stored_programs)
        failures.append(ProgramFailure(subject, state, error, names, programs))
    return tuple(failures)


def _by_columns(records: Iterable[Held]) -> Iterator[tuple[tuple[object, ...], list[str]]]:
    """Yield each distinct system, phase, down, config and members, with its data points."""
    groups = defaultdict(list)
    for record in records:
        # Most data points are their own only member, which is stored as NULL.
        members = None if record.members == (record.datum,) else json.dumps(record.members)
        groups[record.system, record.phase, record.down, record.config, members].append(
            record.datum
        )
    for (system, phase, down, config, members), data in groups.items():
        yield (system, int(phase), _as_json(down), config, members), data


@lru_cache(maxsize=256)
def _as_json(words: tuple[str, ...]) -> str:
    return json.dumps(words)


def _finite(time: float | None) -> float:
    return time if time is not None and math.isfinite(time) else 0.0


def _text(stored: bytes | None) -> str:
    return (stored or b"").decode("utf-8", "backslashreplace")


def _about(stored: bytes | None) -> EventDetails:
    try:
        return msgspec.json.decode(stored, type=EventDetails) if stored else NOTHING
    except msgspec.DecodeError:  # damaged, or written by a newer version
        return NOTHING


# By schema version: the changes that bring it up to `SCHEMA`.
UPGRADES: Mapping[int, Sequence[Change]] = {
    1: (Store._add_members,),
    2: (Store._add_members, Store._drop_grants),
    3: (Store._drop_grants,),
}


def _is_damage(error: sqlite3.Error) -> bool:
    """Return whether an error indicates a damaged file, not a disk or permission problem."""
    # Errors raised by the sqlite3 module itself, such as invalid UTF-8, have no code.
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT)
    primary = code & 0xFF  # the upper bytes hold the extended result code
    return primary in (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
