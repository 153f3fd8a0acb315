"""The run file, from which a node's next run learns how this one has ended, and what it has seen.

It is synced, because the crash of a host loses the last writes of the state database. It is apart
from the grant store, so that no lease waits for it. A missing, damaged or unwritable file only
means that a crash is not counted, that no service has reacted to a plain TCP check yet, and that
any VIP in a cloud may be routed to this host.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

import msgspec
from msgspec.structs import replace
from twisted.python.failure import Failure

from flip.cluster.journal.disk import RUN, Disk
from flip.cluster.journal.grant_store import GroupCommit, InThread


class StoredReaction(msgspec.Struct, frozen=True, omit_defaults=True):
    """A plain TCP check whose service has reacted; see `flip.reconciler.checks.states.tcp`."""

    system: str
    check: str
    target: str
    hung: bool = False


class RunRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The file format; see `flip.reconciler.candidacy.crashes`.

    :ivar crashes: the recent crashes before this run.
    :ivar peers: the boot IDs of some peers' runs; none if the end of this run is no crash.
    :ivar reactions: the plain TCP checks whose services have reacted.
    :ivar routed_elsewhere: the VIPs that their cloud does not route to this host.
    """

    crashes: int = 0
    peers: dict[str, int] = {}
    reactions: tuple[StoredReaction, ...] = ()
    routed_elsewhere: tuple[str, ...] = ()


class RunFile:
    """Reads the previous run's file, and replaces it in the background.

    :param in_thread: runs a blocking write off the reactor thread.
    :ivar previous: what the previous run has stored.
    """

    def __init__(self, disk: Disk, in_thread: InThread, now: Callable[[], float]) -> None:
        self.previous = RunRecord()
        self._disk = disk
        self._commits = GroupCommit(self._prepare, in_thread, now)
        self._run = RunRecord()
        self._has_failed = False  # whether the last write has

    def open(self) -> None:
        """Load `previous`."""
        with suppress(OSError, msgspec.DecodeError, UnicodeDecodeError):
            self.previous = msgspec.json.decode(self._disk.load(RUN) or b"{}", type=RunRecord)
        self._run = self.previous

    @property
    def writing(self) -> bool:
        """True while a write is in progress."""
        return self._commits.writing

    def store_crashes(self, crashes: int, peers: dict[str, int]) -> None:
        """Begin to write these fields of the record, unless the file has them."""
        self._store(replace(self._run, crashes=crashes, peers=peers))

    def store_reactions(self, reactions: Iterable[StoredReaction]) -> None:
        """Begin to write the reactions, unless the file has them."""
        self._store(replace(self._run, reactions=tuple(reactions)))

    def store_routed_elsewhere(self, addresses: Iterable[str]) -> None:
        """Begin to write these VIPs, unless the file has them."""
        self._store(replace(self._run, routed_elsewhere=tuple(sorted(addresses))))

    def _store(self, run: RunRecord) -> None:
        if run != self._run:
            self._run = run
            self._write()

    def write_pending(self) -> None:
        """Retry a failed write; call periodically."""
        if self._has_failed and not self.writing:
            self._write()

    def _write(self) -> None:
        self._commits.wait().addBoth(self._ended)

    def _prepare(self) -> Callable[[], None]:
        return partial(self._disk.save, msgspec.json.encode(self._run), RUN)

    def _ended(self, failure: Failure | None) -> None:
        self._has_failed = failure is not None
        if failure is not None:
            failure.trap(OSError)  # the state database reports a disk that fails
