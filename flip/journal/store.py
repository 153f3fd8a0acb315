"""The journal's SQLite file: its tables, and how to tell that they cannot be read."""

from __future__ import annotations

import json
import math
import sqlite3
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

import msgspec

from flip.errors import JournalUnreadable
from flip.wire.claims import Phase

SCHEMA = 4  # kept in user_version; 0 is a new file
EVENTS_KEPT = 10_000
DOWNS_KEPT = 100
LEVEL, VERSION = "trust: ", "trust, version: "  # facts about a system, whose name follows
TABLES = (
    "CREATE TABLE held (system TEXT, datum TEXT, phase INTEGER, down TEXT, config TEXT,"
    " members TEXT, PRIMARY KEY (system, datum)) WITHOUT ROWID",
    "CREATE TABLE facts (name TEXT PRIMARY KEY, value INTEGER) WITHOUT ROWID",
    "CREATE TABLE downs (time REAL)",
    "CREATE TABLE events (time REAL, kind TEXT, text TEXT)",
    f"PRAGMA user_version = {SCHEMA}",
)


class Held(msgspec.Struct, frozen=True):
    """A data point that this node claims, and how to let go of it.

    `down` is the hook to run, as the start of an argument list; `config` is the
    JSON it was given, `members` what it was run for, one after the other. All are kept
    because the configuration may say something else at the next start, or nothing.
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


class EventDetails(msgspec.Struct, frozen=True, omit_defaults=True):
    """What an event is about, for programs; its text says the same to people.

    :ivar system: whose `data` it is about, if not about all of it.
    :ivar source: the member that had it, or that this began with.
    :ivar target: the member that has it now.
    :ivar reason: why, in one word that stays the same when texts change.
    :ivar unserved: for how many seconds nobody had it, as far as this node can know.
    :ivar members: of `data`, where they differ from the IDs.
    :ivar code: of an alarm, as are `severity` and `subject`; see `flip.alarms`.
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


NOTHING = EventDetails()


class Event(NamedTuple):
    """Something that happened to the cluster, as this node saw it.

    :ivar time: seconds of the wall clock.
    :ivar kind: a word that stays the same when texts change; docs/operations/monitoring.md has them all.
    :ivar text: a sentence for people.
    :ivar id: greater than that of every event before it, also of this node's earlier lives.
    """

    time: float
    kind: str
    text: str
    id: int = 0
    about: EventDetails = NOTHING


class QuarantineRecord(NamedTuple):
    """How far a node is trusted to hold what a system gives it; see `flip.reconciler.quarantine`.

    :ivar level: less after each failure.
    :ivar version: of the hooks and their configuration that failed.
    """

    level: int
    version: int


@dataclass
class Contents:
    """What must survive the process, apart from the events.

    `complete`: `held` is known to be all there is. `buried`: the highest incarnation of
    which it was noted that the node was voted down. `trust`: by system.
    """

    held: dict[tuple[str, str], Held] = field(default_factory=dict)
    incarnation: int = 0
    buried: int = 0
    complete: bool = False
    downs: list[float] = field(default_factory=list)
    drained: tuple[str, ...] = ()
    trust: dict[str, QuarantineRecord] = field(default_factory=dict)
    release_duties: tuple[ReleaseDuty, ...] = ()


class Store:
    """One open database. `apply` makes several changes one transaction.

    `found` is what the file held when it was opened, None for a new file. Every
    method may raise `sqlite3.Error`.
    """

    def __init__(self, database: sqlite3.Connection) -> None:
        """
        :param database: closed when this fails.
        :raises JournalUnreadable: the file is damaged, or a newer flip's.
        :raises sqlite3.Error: it cannot be read or prepared.
        """
        self._database = database
        self._events: int | None = None  # how many there are, once one was written
        self._has_about = False
        try:
            self.found = self._prepare()
        except (ValueError, TypeError, sqlite3.Error) as error:
            self._database.close()
            if isinstance(error, sqlite3.Error) and not _is_damage(error):
                raise
            raise JournalUnreadable(f"({error})") from error

    def _prepare(self) -> Contents | None:
        # NORMAL: a killed process loses nothing; a power cut may lose the last writes, but
        # then also what they speak of.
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
            raise ValueError(f"its schema is {version}, this flip's is {SCHEMA}")
        (verdict,) = self._database.execute("PRAGMA quick_check(1)").fetchone()
        if verdict != "ok":
            raise ValueError(verdict)
        named = "SELECT count(*) FROM sqlite_master WHERE name = 'about'"
        (self._has_about,) = self._database.execute(named).fetchone()
        return self._load()

    def _create(self) -> None:
        for statement in TABLES:
            self._database.execute(statement)

    def _add_members(self) -> None:
        self._database.execute("ALTER TABLE held ADD COLUMN members TEXT")

    def _drop_grants(self) -> None:
        self._database.execute("DROP TABLE grants")  # they are in the register now

    def _stamp(self) -> None:
        self._database.execute(f"PRAGMA user_version = {SCHEMA}")

    def _load(self) -> Contents:
        contents = Contents()
        rows = self._database.execute(
            "SELECT system, datum, phase, down, config, members FROM held"
        )
        for system, datum, phase, down, config, listed in rows:
            members = (datum,) if listed is None else tuple(json.loads(listed))
            held = Held(system, datum, Phase(phase), tuple(json.loads(down)), config, members)
            contents.held[system, datum] = held
        facts = dict(self._database.execute("SELECT name, value FROM facts"))
        contents.incarnation = int(facts.get("incarnation", 0))
        contents.buried = int(facts.get("buried", 0))
        contents.complete = bool(facts.get("complete"))
        contents.drained = tuple(json.loads(facts.get("drained", "[]")))
        contents.release_duties = tuple(
            ReleaseDuty(system, member, datum, tuple(program))
            for system, member, datum, program in json.loads(facts.get("release duties", "[]"))
        )
        for name, level in facts.items():
            if name.startswith(LEVEL):
                system = name.removeprefix(LEVEL)
                contents.trust[system] = QuarantineRecord(
                    int(level), int(facts.get(VERSION + system, 0))
                )
        rows = self._database.execute("SELECT time FROM downs ORDER BY rowid")
        contents.downs = [time for (time,) in rows if isinstance(time, float)]  # or damaged
        return contents

    def apply(self, changes: Iterable[Change]) -> None:
        """Make all of these changes, or none."""
        self._database.execute("BEGIN IMMEDIATE")
        with self._database:  # commits, or rolls back
            for change in changes:
                change(self)

    def replace(self, contents: Contents) -> None:
        """Write everything again; events that are on disk already stay."""
        for table in ("held", "facts", "downs"):
            self._database.execute(f"DELETE FROM {table}")
        self.hold(contents.held)
        self.remember("incarnation", contents.incarnation)
        self.remember("buried", contents.buried)
        self.remember("complete", contents.complete)
        self.remember_drains(contents.drained)
        self.remember_release_duties(contents.release_duties)
        for time in contents.downs:
            self.note_down(time)
        for system, trust in contents.trust.items():
            self.remember_trust(system, trust)

    def hold(self, held: Mapping[tuple[str, str], Held | None]) -> None:
        """Write what is known of these data points; None: it is held no more."""
        rows = [_row(one) for one in held.values() if one is not None]
        gone = [point for point, one in held.items() if one is None]
        self._database.executemany("INSERT OR REPLACE INTO held VALUES (?, ?, ?, ?, ?, ?)", rows)
        self._database.executemany("DELETE FROM held WHERE system = ? AND datum = ?", gone)

    def remember(self, name: str, value: int) -> None:
        self._database.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))

    def remember_trust(self, system: str, trust: QuarantineRecord) -> None:
        self.remember(LEVEL + system, trust.level)
        self.remember(VERSION + system, trust.version)

    def remember_drains(self, systems: Sequence[str]) -> None:
        row = ("drained", json.dumps(systems))
        self._database.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", row)

    def remember_release_duties(self, duties: Sequence[ReleaseDuty]) -> None:
        row = ("release duties", json.dumps(duties))
        self._database.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", row)

    def note_down(self, time: float) -> None:
        self._database.execute("INSERT INTO downs VALUES (?)", (time,))
        newest = "(SELECT max(rowid) FROM downs)"
        self._database.execute(f"DELETE FROM downs WHERE rowid <= {newest} - ?", (DOWNS_KEPT,))

    def note_event(self, event: Event) -> None:
        if self._events is None:
            (self._events,) = self._database.execute("SELECT count(*) FROM events").fetchone()
        row = (event.id, event.time, event.kind, event.text)
        self._database.execute("INSERT INTO events (rowid, time, kind, text) VALUES (?,?,?,?)", row)
        if event.about != NOTHING:
            self._note_about(event)
        self._events += 1
        if self._events > EVENTS_KEPT:
            oldest = "(SELECT min(rowid) FROM events)"
            if self._has_about:
                self._database.execute(f"DELETE FROM about WHERE event <= {oldest}")
            self._database.execute(f"DELETE FROM events WHERE rowid = {oldest}")
            self._events -= 1

    def _note_about(self, event: Event) -> None:
        # A table of its own, made when it is needed: so older versions can use the file as well.
        if not self._has_about:
            self._database.execute("CREATE TABLE about (event INTEGER PRIMARY KEY, fields BLOB)")
            self._has_about = True
        row = (event.id, msgspec.json.encode(event.about))
        self._database.execute("INSERT OR REPLACE INTO about VALUES (?, ?)", row)

    def newest_event(self) -> int:
        """The id of the last one; 0: there is none."""
        (newest,) = self._database.execute("SELECT max(rowid) FROM events").fetchone()
        return newest or 0

    def events(self, limit: int) -> list[Event]:
        """The last ones, oldest first; of a damaged one what can be told."""
        return self._events_by("ORDER BY rowid DESC LIMIT ?", limit)[::-1]

    def events_after(self, id: int, limit: int) -> list[Event]:
        """The first ones after an id."""
        return self._events_by("WHERE rowid > ? ORDER BY rowid LIMIT ?", id, limit)

    def _events_by(self, which: str, *values: int) -> list[Event]:
        about = "(SELECT fields FROM about WHERE event = events.rowid)" if self._has_about else "''"
        rows = self._database.execute(
            "SELECT CAST(time AS REAL), CAST(kind AS BLOB), CAST(text AS BLOB), rowid,"
            f" CAST({about} AS BLOB) FROM events {which}",
            values,
        )
        return [
            Event(_finite(time), _text(kind), _text(text), id, _about(fields))
            for time, kind, text, id, fields in rows
        ]

    def close(self) -> None:
        self._database.close()


Change = Callable[[Store], None]


def _row(held: Held) -> tuple[str, str, int, str, str, str | None]:
    # One that is its only member is the rule, and need not be written twice.
    members = None if held.members == (held.datum,) else json.dumps(held.members)
    return held.system, held.datum, int(held.phase), _as_json(held.down), held.config, members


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
    except msgspec.DecodeError:  # it is damaged, or a later version's
        return NOTHING


UPGRADES: Mapping[int, Sequence[Change]] = {
    1: (Store._add_members,),
    2: (Store._add_members, Store._drop_grants),
    3: (Store._drop_grants,),
}


def _is_damage(error: sqlite3.Error) -> bool:
    """Whether the file, not the disk or its permissions, is at fault."""
    # Errors of the sqlite3 module itself (text that is no UTF-8) carry no code.
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT)
    primary = code & 0xFF  # the other bytes refine it
    return primary in (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
