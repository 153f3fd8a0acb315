"""The state that survives a node's crash: claims, grants, incarnation and events.

`Journal` is the interface to two stores. Claims, events and counters go to the state database
through a `Writer`; a power failure may lose the last of them. Lease grants, drains and roles go to
the `GrantStore`, which is synced: wait for `Journal.durable` before acknowledging one of those.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred

from flip.base.event_kinds import EventKind
from flip.base.points import Point
from flip.cluster.journal.disk import Disk
from flip.cluster.journal.grant_store import DrainScope, Grant, GrantStore, InThread, UnleasedClaims
from flip.cluster.journal.run_file import RunFile
from flip.cluster.journal.store import (
    DOWNS_KEPT,
    NOTHING,
    Contents,
    Event,
    EventDetails,
    Held,
    ProgramFailure,
    QuarantineRecord,
    ReleaseDuty,
    Store,
)
from flip.cluster.journal.writer import Background, Writer
from flip.process.part import Part


class Journal(Part):
    """The persistent state of one node, in storage that no other running node uses.

    Reads are served from memory and are always current. A full, read-only, hung or damaged disk is
    reported but never blocks the node; `error` is set until it can be written again.

    Open the journal in the process that uses it, because locks and database connections do not
    survive a fork.

    Two stored names mislead: "trust" is a quarantine record, and a "down" is a verdict against
    this node, not a `down` hook.

    :ivar path: the location of the database, for use in messages.
    :ivar now: returns the wall-clock time with which events are dated.
    :ivar clean: whether the journal listed everything that the previous run held; see `open`.
    :ivar run_file: tells the next run about a crash, and which services have reacted.
    """

    def __init__(
        self,
        disk: Disk,
        *,
        now: Callable[[], float],
        in_thread: InThread = maybeDeferred,
        background: Background | None = None,
    ) -> None:
        """Create a journal without opening it.

        :param now: returns the wall-clock time in seconds.
        :param in_thread: runs a write of the grant store off the reactor thread.
        :param background: does so for the database.
        """
        self.path = disk.name
        self.clean = False
        self.run_file = RunFile(disk, in_thread, now)
        self._disk = disk
        self.now = now
        self._writer = Writer(disk, now, background)
        seconds = None if background is None else background.clock.seconds
        self._grant_store = GrantStore(
            disk, now, in_thread, self._writer.report, self._writer.report_persistent, seconds
        )

    def open(self) -> None:
        """Load the state that this node's previous run wrote.

        Afterwards, `clean` shows whether the journal lists everything that run held. It is false if
        the journal was missing or damaged, if its last writes were lost, or if the disk is not
        writable now. The first `hold` or `forget` marks the stored journal as complete, so record
        all possible leftovers in a single `batch`.

        :raises StateDirectoryInUse: another running process uses the directory.
        """
        self._writer.open()
        self.clean = self._contents.complete and self._writer.error is None
        self._grant_store.open(self._contents.drained)
        self.run_file.open()

    def close(self) -> None:
        """Flush and close the journal; unlock the directory unless a write is in progress."""
        # If the database's write hangs, a blocking write of the grant store would hang too.
        finished = self._grant_store.close(flush=not self._writer.writing)
        self._writer.close()
        if finished and not (self._writer.writing or self.run_file.writing):
            self._disk.unlock()

    async def stop(self) -> None:
        """Wait for the pending writes, unless the disk hangs, and then close the journal."""
        await self.settled()
        self.close()

    async def settled(self) -> None:
        """Test the disk, and wait until the database is up to date or `error` is set."""
        await self._writer.settled()

    @property
    def hung(self) -> bool:
        """True while the disk does not complete a write; the process cannot exit until it does."""
        return self._writer.hung

    def rewrite(self) -> Deferred[bool]:
        """Write the state again after its files were deleted; the result is that of `durable`."""
        self._writer.rewrite()
        database_written = Deferred.fromCoroutine(self.settled())
        return database_written.addCallback(lambda _: self.durable())

    @property
    def _contents(self) -> Contents:
        return self._writer.contents

    @property
    def error(self) -> str | None:
        """The reason that the database cannot be written; None if it is up to date."""
        return self._writer.error

    @property
    def grant_store_alarm(self) -> str | None:
        """The grant store's alarm message, if any; see `GrantStore.alarm`."""
        return self._grant_store.alarm

    @property
    def locked(self) -> bool:
        """True if this process holds the directory lock; false if locking failed."""
        return self._disk.locked

    @property
    def incarnation(self) -> int:
        """The highest recorded incarnation, or 0 if there is none."""
        return self._contents.incarnation

    def remember_incarnation(self, incarnation: int) -> None:
        """Raise `incarnation`, above which the next run starts.

        It never drops, because a lease's claim number may already have raised it further.
        """
        highest = max(incarnation, self._contents.incarnation)
        self._contents.incarnation = highest
        self._writer.write(partial(Store.remember, name="incarnation", value=highest))

    @property
    def drained(self) -> frozenset[str]:
        """The systems for which an operator has drained this node."""
        return frozenset(self._grant_store.drained)

    @property
    def drain_scope(self) -> DrainScope | None:
        """What `drained` means for other configurations; None if that was not recorded."""
        return self._grant_store.drain_scope

    def remember_drain(self, systems: Iterable[str], scope: DrainScope | None) -> None:
        """Replace `drained` and `drain_scope`; wait for `durable` before acknowledging it."""
        self._grant_store.drained = set(systems)
        self._grant_store.drain_scope = scope
        self._remember_drains()

    @property
    def roles(self) -> dict[str, Any] | None:
        """The state of the systems that follow a primary; None if there is none."""
        return self._grant_store.roles

    def remember_roles(self, roles: dict[str, Any] | None) -> None:
        """Replace `roles`, and begin to make that durable."""
        self._grant_store.roles = roles
        self.durable()

    def held(self) -> list[Held]:
        """Return the records of all data points that are or may be held."""
        return list(self._contents.held.values())

    def members(self, system: str, datum: str) -> tuple[str, ...]:
        """Return the recorded members of a claimed data point; none if it is not claimed."""
        held = self._contents.held.get((system, datum))
        return held.members if held is not None else ()

    def hold(self, held: Held) -> None:
        """Insert or replace the record of a data point."""
        self._writer.hold((held.system, held.datum), held)

    def hold_all(self, records: Iterable[Held]) -> None:
        """Insert or replace the records of several data points."""
        self._writer.hold_all({(held.system, held.datum): held for held in records})

    def is_recording(self, system: str, datum: str) -> bool:
        """Return whether `alive` must wait for a data point's record; see `progressed`."""
        return self._writer.is_recording((system, datum))

    def progressed(self) -> Deferred[None]:
        """Fire when `is_recording` may have become false."""
        return self._writer.progressed()

    def forget(self, system: str, datum: str, *, defer: bool = False) -> None:
        """Delete the record of a data point; see `note_event` for `defer`."""
        self._writer.hold((system, datum), None, defer=defer)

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

    @property
    def unleased(self) -> tuple[tuple[str, ...], ...]:
        """The awaited claims of peers that had no lease: ID, resource, system and datum.

        Both stores have them: the grant store survives a power failure, and earlier versions use
        only the database.
        """
        return tuple(sorted({*self._contents.unleased, *self._grant_store.unleased.claims}))

    @property
    def unleased_stamps(self) -> Mapping[str, tuple[int, int]]:
        """By peer in `unleased`, the stamp of its last record while it was reachable, if known."""
        return self._grant_store.unleased.stamps

    def remember_unleased(
        self, claims: Iterable[tuple[str, ...]], stamps: Mapping[str, tuple[int, int]] | None = None
    ) -> None:
        """Replace `unleased` and `unleased_stamps`, and begin to make them durable."""
        claims = tuple(sorted(claims))
        if claims != self._contents.unleased:
            self._contents.unleased = claims
            self._writer.write(partial(Store.remember_unleased, claims=claims))
        unleased = UnleasedClaims(claims, dict(stamps or {}))
        if unleased != self._grant_store.unleased:
            self._grant_store.unleased = unleased
            self.durable()

    @property
    def slow_releases(self) -> Mapping[str, float]:
        """By system, the seconds of the longest release that outlasted the margin of its lease."""
        return self._contents.slow_releases

    def remember_slow_releases(self, durations: Mapping[str, float]) -> None:
        """Replace `slow_releases`."""
        durations = dict(durations)
        if durations != self._contents.slow_releases:
            self._contents.slow_releases = durations
            self._writer.write(partial(Store.remember_slow_releases, durations=durations))

    @property
    def alerts(self) -> str:
        """What has been reported to the operator, as `alerts.storage` encodes it."""
        return self._contents.alerts

    def remember_alerts(self, encoded: str) -> None:
        """Replace `alerts`."""
        if encoded != self._contents.alerts:
            self._contents.alerts = encoded
            self._writer.write(partial(Store.remember, name="alerts", value=encoded))

    @property
    def alert_addresses(self) -> str:
        """The addresses of the destinations of alerts, as an `AddressBook` encodes them."""
        return self._contents.alert_addresses

    def remember_alert_addresses(self, encoded: str) -> None:
        """Replace `alert_addresses`."""
        if encoded != self._contents.alert_addresses:
            self._contents.alert_addresses = encoded
            self._writer.write(partial(Store.remember, name="alert addresses", value=encoded))

    def inherit_fences(self, device: str | None, leases: Iterable[float]) -> None:
        """Record the watchdog device and leases with which this node ran before an upgrade.

        Each such pair is one fence. A lease that is too short for its device makes a node
        ineligible. An inherited one is judged as the earlier version did, so that an upgrade causes
        no outage. Only the first call on a database records anything, and a new node inherits
        nothing.

        Call this right after `open`, while a new node still has no state. The grant store also
        proves an earlier run, so that a damaged database makes no node ineligible.

        :param device: the setting `watchdog_device`.
        :param leases: those of the fenced systems, in seconds.
        """
        if self._contents.inherited_fences is not None:
            return
        has_run = self.incarnation > 0 or bool(self._grant_store.voter)
        fences = tuple((device, lease) for lease in leases) if has_run else ()
        self._contents.inherited_fences = fences
        self._writer.write(partial(Store.remember_inherited_fences, fences=fences))

    def has_inherited_fence(self, device: str | None, lease: float) -> bool:
        """Return whether `inherit_fences` has recorded a device with at most this lease."""
        return any(
            former_device == device and former_lease <= lease
            for former_device, former_lease in self._contents.inherited_fences or ()
        )

    def failures(self, code: str) -> tuple[ProgramFailure, ...]:
        """Return the failed programs that have an alarm with this code."""
        return self._contents.failures.get(code, ())

    def remember_failures(self, code: str, failures: Iterable[ProgramFailure]) -> None:
        """Replace the `failures` of an alarm code."""
        failures = tuple(failures)
        if failures != self.failures(code):
            self._contents.failures[code] = failures
            self._writer.write(partial(Store.remember_failures, code=code, failures=failures))

    def grants(self) -> Mapping[Point, Grant]:
        """Return the grants that this node has issued as a lease voter."""
        return self._grant_store.grants

    @property
    def doubtful(self) -> Collection[Point]:
        """The data points whose grant on disk may differ from `grants` after a failed write."""
        return self._grant_store.doubtful

    def grant(self, grants: Mapping[Point, Grant]) -> Deferred[bool]:
        """Record grants; see `GrantStore.grant`."""
        return self._grant_store.grant(grants)

    def revoke(self, points: Iterable[Point]) -> None:
        """Remove the grants for these data points."""
        self._grant_store.revoke(points)

    def shorten(self, points: Iterable[Point], lease: int) -> None:
        """Lower the lease of these grants; see `GrantStore.shorten`."""
        self._grant_store.shorten(points, lease)

    def has_grants_of(self, id: str) -> bool:
        """Return whether the grant store is known to contain every grant of node `id`."""
        return self._grant_store.voter == id

    def keep_grants_of(self, id: str) -> Deferred[bool]:
        """Mark the grant store as complete for node `id`; fire with whether that is durable."""
        self._grant_store.voter = id
        return self.durable()

    def note_down(self, incarnation: int) -> bool:
        """Record that this node was voted down at `incarnation`; return False for a duplicate.

        Old failure votes can reach a later run of this node.
        """
        if incarnation <= self._contents.voted_down_incarnation:
            return False
        now = self.now()
        self._contents.voted_down_incarnation = incarnation
        self._contents.downs = [*self._contents.downs, now][-DOWNS_KEPT:]
        self._writer.write(
            partial(Store.note_down, time=now),
            partial(Store.remember, name="buried", value=incarnation),  # its stored name
        )
        return True

    def downs_since(self, seconds: float) -> int:
        """Return how often this node was voted down in the last `seconds`."""
        now = self.now()
        # `abs`, because the wall clock may have been set back.
        return sum(abs(now - time) <= seconds for time in self._contents.downs)

    def trust(self, system: str) -> QuarantineRecord:
        """Return this node's quarantine record for a system."""
        return self._contents.trust.get(system, QuarantineRecord(level=0, version=0))

    def remember_trust(self, system: str, trust: QuarantineRecord) -> None:
        """Store this node's quarantine record for a system."""
        self._contents.trust[system] = trust
        self._writer.write(partial(Store.remember_trust, system=system, trust=trust))

    def note_event(
        self, kind: EventKind, text: str, about: EventDetails = NOTHING, *, defer: bool = False
    ) -> None:
        """Append an event to the history; see `EventHistory` for how many are kept.

        :param defer: leave the write to the next transaction, `batch` or `write_pending`.
        """
        self._writer.note_event(kind, text, about, defer=defer)

    def mark_events(self, mark: Callable[[EventKind, str, EventDetails], EventDetails]) -> None:
        """Record each event with what `mark` returns for its kind, text and details."""
        self._writer.mark = mark

    def on_event(self, observer: Callable[[], None]) -> None:
        """Call `observer` synchronously after each event is recorded."""
        self._writer.observers.append(observer)

    @property
    def newest_event(self) -> int:
        """The ID of the latest event, or 0 if there is none."""
        return self._writer.newest

    @property
    def inherited_event(self) -> int:
        """The ID of the latest event from previous runs, or 0 if there is none."""
        return self._writer.inherited

    def events(self, limit: int, repeats: int | None = None) -> list[Event]:
        """Return the latest events, oldest first, with at most `repeats` repeated ones."""
        return self._writer.events(limit, repeats)

    def events_after(self, id: int, limit: int) -> list[Event]:
        """Return the first events after `id`, oldest first."""
        return self._writer.events_after(id, limit)

    def batch(self) -> AbstractContextManager[None]:
        """Return a context manager that commits all writes inside it as one transaction."""
        return self._writer.batch()

    def durable(self) -> Deferred[bool]:
        """Write the grants, drains and roles; the result fires with whether they are durable."""
        return self._grant_store.durable()

    def write_pending(self) -> None:
        """Retry failed and deferred writes, and notice a frozen disk; call periodically."""
        self._writer.flush(probe=True)
        self._grant_store.write_pending()
        self.run_file.write_pending()

    def _remember_drains(self) -> None:
        # The grant store is authoritative; this copy preserves the drains if that file is lost.
        self._contents.drained = tuple(sorted(self._grant_store.drained))
        self._writer.write(partial(Store.remember_drains, systems=self._contents.drained))
