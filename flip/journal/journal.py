"""What a node must still know after it was killed: holdings, grants, incarnation, events."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager
from functools import partial

from twisted.internet.defer import Deferred, maybeDeferred

from flip.journal.disk import Disk
from flip.journal.grant_store import Elsewhere, Grant, GrantStore, Point
from flip.journal.store import (
    DOWNS_KEPT,
    NOTHING,
    Contents,
    Event,
    EventDetails,
    Held,
    QuarantineRecord,
    ReleaseDuty,
    Store,
)
from flip.journal.writer import Writer

__all__ = ["Event", "EventDetails", "Held", "Journal", "QuarantineRecord"]


class Journal:
    """The memory of one node, kept on a disk that no other live node uses.

    What it says while the process runs comes from memory and is always right. A
    disk that is full, read-only or damaged is reported and never in the way:
    `error` says so until everything is on disk again.

    Open it in the process that uses it: a lock and a database do not survive a
    fork.
    """

    def __init__(
        self, disk: Disk, *, now: Callable[[], float], elsewhere: Elsewhere = maybeDeferred
    ) -> None:
        """
        :param now: seconds of the wall clock.
        :param elsewhere: waits for the disk without holding up the node.
        """
        self.path = disk.name
        self.clean = False
        self._disk = disk
        self._now = now
        self._writer = Writer(disk, now)
        self._register = GrantStore(
            disk, now, elsewhere, self._writer.report, self._writer.complain
        )

    def open(self) -> None:
        """Read what the last life of this node wrote.

        Afterwards `clean` tells whether that is all that it held. It is not when
        the journal was missing or damaged, when its last words did not reach the
        disk, and when the disk takes no writes now. It stays so until the first
        `hold` or `forget`: put all that may be left behind into one `batch`.

        :raises StateDirectoryInUse: a live process uses the directory.
        """
        self._writer.open()
        self.clean = self._contents.complete and self._writer.error is None
        self._register.open(self._contents.drained)

    def close(self) -> None:
        """Let the next process have the directory, as soon as this one does not write any more."""
        finished = self._register.close()
        self._writer.close()
        if finished:
            self._disk.unlock()

    @property
    def _contents(self) -> Contents:
        return self._writer.contents

    @property
    def error(self) -> str | None:
        """Why the disk takes nothing; None when everything is there."""
        return self._writer.error

    @property
    def trouble(self) -> str | None:
        """What is wrong with the little that must survive a power cut; see `GrantStore.trouble`."""
        return self._register.trouble

    @property
    def locked(self) -> bool:
        """Whether the directory is this process's alone; not where it cannot even be locked."""
        return self._disk.locked

    @property
    def incarnation(self) -> int:
        """The last one remembered, 0 if none."""
        return self._contents.incarnation

    def remember_incarnation(self, incarnation: int) -> None:
        # A claim number may have come further than the record's.
        highest = self._contents.incarnation = max(incarnation, self._contents.incarnation)
        self._remember("incarnation", highest)

    @property
    def drained(self) -> frozenset[str]:
        """The systems for which an operator has drained this node."""
        return frozenset(self._register.drained)

    def drain(self, system: str) -> None:
        """An operator drained this node for a system; wait for `durable`."""
        self._register.drained.add(system)
        self._remember_drains()

    def undrain(self, system: str) -> None:
        """It is drained no more; wait for `durable`."""
        self._register.drained.discard(system)
        self._remember_drains()

    def held(self) -> list[Held]:
        """What is held, or may be."""
        return list(self._contents.held.values())

    def members(self, system: str, datum: str) -> tuple[str, ...]:
        """Return the recorded members of a claimed data point; none if it is not claimed."""
        held = self._contents.held.get((system, datum))
        return held.members if held is not None else ()

    def hold(self, held: Held) -> None:
        """Insert, or replace what was known of the same system and datum."""
        self._writer.hold((held.system, held.datum), held)

    def forget(self, system: str, datum: str) -> None:
        """It is held no more."""
        self._writer.hold((system, datum), None)

    @property
    def release_duties(self) -> tuple[ReleaseDuty, ...]:
        """The resources for which `on_release` has yet to succeed."""
        return self._contents.release_duties

    def remember_release_duties(self, duties: Iterable[ReleaseDuty]) -> None:
        """Replace `release_duties`."""
        duties = tuple(duties)
        if duties != self._contents.release_duties:
            self._contents.release_duties = duties
            self._writer.write(partial(Store.remember_release_duties, duties=duties))

    def grants(self) -> Mapping[Point, Grant]:
        """Whom this node, as a voter, has granted what."""
        return self._register.grants

    @property
    def doubtful(self) -> Collection[Point]:
        """Where the disk may have another grant than `grants`, since a write failed."""
        return self._register.doubtful

    def grant(self, grants: Mapping[Point, Grant]) -> Deferred[bool]:
        """Grant these; see `GrantStore.grant`."""
        return self._register.grant(grants)

    def revoke(self, points: Iterable[Point]) -> None:
        """These are granted to nobody."""
        self._register.revoke(points)

    def has_grants_of(self, id: str) -> bool:
        """Whether all grants that the node `id` ever gave are known to be here."""
        return self._register.voter == id

    def keep_grants_of(self, id: str) -> Deferred[bool]:
        """From now on all grants of the node `id` are here; whether that is durable."""
        self._register.voter = id
        return self.durable()

    def note_down(self, incarnation: int) -> bool:
        """This node was voted down at `incarnation`; False if that was noted before.

        The votes of long ago may reach a later life of this node.
        """
        if incarnation <= self._contents.buried:
            return False
        now = self._now()
        self._contents.buried = incarnation
        self._contents.downs = [*self._contents.downs, now][-DOWNS_KEPT:]
        self._writer.write(
            partial(Store.note_down, time=now),
            partial(Store.remember, name="buried", value=incarnation),
        )
        return True

    def downs_since(self, seconds: float) -> int:
        """How often it was voted down in the last `seconds`."""
        now = self._now()
        return sum(abs(now - time) <= seconds for time in self._contents.downs)

    def trust(self, system: str) -> QuarantineRecord:
        """How far this node is trusted to hold what a system gives it."""
        return self._contents.trust.get(system, QuarantineRecord(0, 0))

    def remember_trust(self, system: str, trust: QuarantineRecord) -> None:
        """Another level of that."""
        self._contents.trust[system] = trust
        self._writer.write(partial(Store.remember_trust, system=system, trust=trust))

    def note_event(self, kind: str, text: str, about: EventDetails = NOTHING) -> None:
        """Something an operator may ask about later. The last 10,000 are kept."""
        self._writer.note_event(kind, text.encode(errors="backslashreplace").decode(), about)

    def on_event(self, observer: Callable[[], None]) -> None:
        """Call `observer` after each event, in the midst of what noted it."""
        self._writer.observers.append(observer)

    @property
    def newest_event(self) -> int:
        """The id of the last event; 0: there never was one."""
        return self._writer.newest

    @property
    def inherited_event(self) -> int:
        """The id of the last event of this node's earlier lives; 0: there was none."""
        return self._writer.inherited

    def events(self, limit: int) -> list[Event]:
        """The last ones, oldest first; only those not yet on disk while it cannot be read."""
        return self._writer.events(limit)

    def events_after(self, id: int, limit: int) -> list[Event]:
        """The first ones after the one with an id, oldest first; the same holds."""
        return self._writer.events_after(id, limit)

    def batch(self) -> AbstractContextManager[None]:
        """Everything written inside reaches the disk as one."""
        return self._writer.batch()

    def durable(self) -> Deferred[bool]:
        """Fires with whether grants and drains would survive a power cut as they are now."""
        return self._register.durable()

    def tend(self) -> None:
        """Call this now and then: what could not be written is, soon after the disk is whole."""
        self._writer.flush()
        self._register.tend()

    def _remember_drains(self) -> None:
        # The register is what counts. Should it be lost, nobody must forget that this was said.
        self._contents.drained = tuple(sorted(self._register.drained))
        self._writer.write(partial(Store.remember_drains, systems=self._contents.drained))

    def _remember(self, name: str, value: int) -> None:
        self._writer.write(partial(Store.remember, name=name, value=value))
