"""The grant store: lease grants and drain flags, which must survive a power failure.

The state is small, so it is one file that is replaced atomically. Writes run in a thread, because a
busy disk can block for seconds while the node must keep answering probes.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, datetime
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, fail, maybeDeferred
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.points import Point
from flip.cluster.journal.disk import Disk
from flip.cluster.wire.messages import ClaimNumber

STUCK = 10.0  # seconds after which a blocked write is reported to the operator
MOST_WAITING = 1000  # callers behind a blocked write; further ones fail, as on a full disk
BLOCKED = "the disk does not complete a write"

InThread = Callable[[Callable[[], Any]], Deferred[Any]]  # runs a function, e.g. in a thread

_CHECKSUM = re.compile(rb',"checksum":([0-9]+)}\Z')

_log = Logger()


class Grant(msgspec.Struct, frozen=True, gc=False):
    """The claim to which this node, as a lease voter, has granted an exclusive data point.

    :ivar lease: in milliseconds; counted from any restart, it covers all that was promised.
    """

    node: str
    number: ClaimNumber
    lease: int


class DrainScope(msgspec.Struct, frozen=True):
    """What a drain means for other configurations; see the reconciler's `DrainState`.

    Earlier versions ignore it, and drop it with their next write, so it is never outdated.
    """

    node: bool = False
    resources: dict[str, tuple[str, ...]] = {}


class UnleasedClaims(msgspec.Struct, frozen=True):
    """The awaited claims of peers that had no lease; see `flip.reconciler.changes.former_holders`.

    :ivar claims: the ID, resource, system and datum of each.
    :ivar stamps: by peer, the stamp of the last record that it published while it was reachable.
    """

    claims: tuple[tuple[str, ...], ...] = ()
    stamps: dict[str, tuple[int, int]] = {}


class _File(msgspec.Struct):
    """The file format. `voter` is the node whose grants are all here; None if uncertain."""

    voter: str | None = None
    drained: list[str] = []
    grants: list[tuple[str, str, Grant]] = []  # system, datum, grant
    drain_scope: DrainScope | None = None
    roles: dict[str, Any] | None = None  # see `flip.reconciler.candidacy.roles.RolesMemory`
    unleased: UnleasedClaims = UnleasedClaims()


class GrantStore:
    """Node state that must be durable before it is acknowledged.

    :param now: returns the wall-clock time in seconds.
    :param in_thread: runs a blocking write off the reactor thread.
    :param report: reports a one-time error to the operator.
    :param report_persistent: reports a persistent error; it is called repeatedly.
    :param seconds: a monotonic clock, for the duration of writes; by default, `now`.
    :ivar voter: the node whose grants are all here; None if that is uncertain. After changing it,
        `drained`, `drain_scope`, `roles` or `unleased`, wait for `durable`.
    :ivar roles: the state of the systems that follow a primary, which is stored as it is.
    :ivar error: why the last write failed; None if it succeeded.
    :ivar doubtful: the data points whose grants on disk may differ from those in memory.
    """

    def __init__(
        self,
        disk: Disk,
        now: Callable[[], float],
        in_thread: InThread,
        report: Callable[[str], None],
        report_persistent: Callable[[str], None],
        seconds: Callable[[], float] | None = None,
    ) -> None:
        self.voter: str | None = None
        self.drained: set[str] = set()
        self.drain_scope: DrainScope | None = None
        self.roles: dict[str, Any] | None = None
        self.unleased = UnleasedClaims()
        self.error: str | None = None
        self.doubtful: set[Point] = set()
        self._grants: dict[Point, Grant] = {}
        self._entries: dict[Point, bytes] = {}  # the JSON of each, as every write includes them all
        self._disk = disk
        self._now = now
        self._report = report
        self._report_persistent = report_persistent
        self._commits = GroupCommit(self._prepare, in_thread, seconds or now)
        self._opened = False
        self._dirty = False  # whether memory has changes that no write has begun to save

    def open(self, drained: Collection[str] = ()) -> None:
        """Load the file; if it is missing or unreadable, start empty as on a first start.

        :param drained: the journal's copy of the drain flags, used if the file is lost.
        """
        self._opened = True
        if not self._disk.locked:
            return  # the journal has already reported the reason
        try:
            stored = self._read(drained)
        except OSError as error:
            self._report(f"cannot read the grant store ({error})")
            return
        self.voter = stored.voter
        self.drained = set(stored.drained)
        self.drain_scope = stored.drain_scope
        self.roles = stored.roles
        self.unleased = stored.unleased
        self._enter({(system, datum): grant for system, datum, grant in stored.grants})

    def _read(self, drained: Collection[str]) -> _File:
        content = self._disk.load()
        if content is None:
            return self._lost("missing", drained) if drained else _File()
        try:
            return msgspec.json.decode(_checked(content), type=_File)
        except ValueError as error:  # includes msgspec's errors
            stamp = datetime.fromtimestamp(self._now(), UTC).strftime("%Y%m%dT%H%M%SZ")
            aside = self._disk.reject(stamp)
            return self._lost(f"damaged ({error}) and was moved to {aside}", drained)

    def _lost(self, how: str, drained: Collection[str]) -> _File:
        systems = ", ".join(drained) or "none"
        self._report(
            f"the grant store is {how}. Drained systems restored from the state database:"
            f" {systems}. If that is wrong, run 'flip drain' or 'flip undrain'"
        )
        self._dirty = bool(drained)  # save the restored flags
        return _File(drained=[*drained])

    def close(self, *, flush: bool = True) -> bool:
        """Flush pending changes; return False if a write is in progress, so the lock must stay."""
        if self._commits.writing:
            self._opened = False
            return False
        if flush and self._opened and self._dirty:
            try:
                write = self._prepare()
                write()
            except OSError as error:
                self._report(f"cannot write the grant store ({error})")
        self._opened = False
        return True

    @property
    def grants(self) -> Mapping[Point, Grant]:
        """The grants that this node has issued, by data point."""
        return self._grants

    def grant(self, grants: Mapping[Point, Grant]) -> Deferred[bool]:
        """Record grants; fire with whether they are durable and may be acknowledged.

        After a failed write, the state on disk is unknown, so these data points are `doubtful`
        until a later write succeeds.
        """
        self._enter(grants)
        return self.durable().addCallback(self._granted, grants)

    def _enter(self, grants: Mapping[Point, Grant]) -> None:
        self._grants.update(grants)
        for point, grant in grants.items():
            self._entries[point] = msgspec.json.encode((*point, grant))

    def _granted(self, durable: bool, grants: Mapping[Point, Grant]) -> bool:
        if not durable:
            self.doubtful.update(grants)
        return durable

    def revoke(self, points: Iterable[Point]) -> None:
        """Remove grants. The write is deferred, because a stale grant on disk is harmless."""
        for point in points:
            self._entries.pop(point, None)
            if self._grants.pop(point, None) is not None:
                self._dirty = True

    def shorten(self, points: Iterable[Point], lease: int) -> None:
        """Lower the lease of grants. The write is deferred, because a longer one is safe."""
        self._enter(
            {point: msgspec.structs.replace(self._grants[point], lease=lease) for point in points}
        )
        self._dirty = True

    def durable(self) -> Deferred[bool]:
        """Write the current state; the result fires with whether it is durable."""
        return self._commits.wait().addCallbacks(self._written, self._failed)

    def write_pending(self) -> None:
        """Retry deferred and failed writes, and report a blocked one; call periodically."""
        if not self._commits.writing:
            if self._dirty:
                self.durable()
        elif self.alarm is not None:
            self._report_persistent(self.alarm)

    @property
    def alarm(self) -> str | None:
        """The alarm message for a blocked or failed write; None if the disk is working."""
        waited = self._commits.waited
        if waited >= STUCK:
            reason = f"a write to the grant store has been blocked for {waited:.0f} s"
        elif self.error is not None:
            reason = f"cannot write the grant store ({self.error})"
        else:
            return None
        return f"{reason}: this node grants no new leases, and 'flip drain' may not persist"

    def _prepare(self) -> Callable[[], frozenset[Point]]:
        """Return a function that writes a snapshot and returns the `doubtful` entries it covers."""
        # These are the fields of `_File`, assembled by hand in order to use the cached JSON.
        grants = msgspec.Raw(b"[%b]" % b",".join(self._entries.values()))
        fields = {"voter": self.voter, "drained": sorted(self.drained), "grants": grants}
        if self.drain_scope is not None:
            fields["drain_scope"] = msgspec.Raw(msgspec.json.encode(self.drain_scope))
        if self.roles is not None:
            fields["roles"] = msgspec.Raw(msgspec.json.encode(self.roles))
        if self.unleased.claims:
            fields["unleased"] = msgspec.Raw(msgspec.json.encode(self.unleased))
        content = _with_checksum(msgspec.json.encode(fields))
        self._dirty = False
        covered = frozenset(self.doubtful)

        def write() -> frozenset[Point]:
            self._disk.save(content)
            return covered

        return write

    def _written(self, covered: frozenset[Point]) -> bool:
        self.error = None
        self.doubtful -= covered
        return True

    def _failed(self, failure: Failure) -> bool:
        self._dirty = True
        self.error = failure.getErrorMessage()
        if not failure.check(OSError):
            _log.failure("unexpected error writing the grant store", failure)
        if self._opened and self.alarm is not None:  # irrelevant once the store is closed
            self._report_persistent(self.alarm)
        return False


def _with_checksum(content: bytes) -> bytes:
    """Append a checksum as the last member of a JSON object."""
    unclosed = content[:-1]  # without the final brace
    return unclosed + b',"checksum":%d}' % zlib.crc32(unclosed)


def _checked(content: bytes) -> bytes:
    """Return the content unchanged after verifying its checksum, if it has one.

    :raises ValueError: the checksum does not match, so grants or drain flags may be corrupt.
    """
    checksum = _CHECKSUM.search(content)
    if checksum is not None and int(checksum[1]) != zlib.crc32(content[: checksum.start()]):
        raise ValueError("checksum mismatch")
    return content


class GroupCommit[T]:
    """Group commit: one write, off the reactor thread, serves all callers that are waiting.

    A sync can take seconds on a busy disk. If it blocked the reactor, the node would miss probes
    and be voted down.

    :param prepare: called when a write starts; returns a function that blocks until the state as of
        that moment is durable.
    :param in_thread: runs that function off the reactor thread.
    :param now: returns the time in seconds.
    """

    def __init__(
        self, prepare: Callable[[], Callable[[], T]], in_thread: InThread, now: Callable[[], float]
    ) -> None:
        self._prepare = prepare
        self._in_thread = in_thread
        self._now = now
        self._next: list[Deferred[T]] = []  # the callers that the next write serves
        self._since: float | None = None  # start time of the write in progress

    @property
    def writing(self) -> bool:
        """True while a write is in progress."""
        return self._since is not None

    @property
    def waited(self) -> float:
        """The duration of the write in progress, in seconds; 0 if there is none."""
        return 0.0 if self._since is None else abs(self._now() - self._since)

    def wait(self) -> Deferred[T]:
        """Return a Deferred for the result of a write that includes the current state."""
        if len(self._next) >= MOST_WAITING and self.waited >= STUCK:
            return fail(TimeoutError(BLOCKED))
        done: Deferred[T] = Deferred()
        self._next.append(done)
        if self._since is None:
            self._begin()
        return done

    def _begin(self) -> None:
        # Later callers wait for the next write.
        served = self._next
        self._next = []
        self._since = self._now()
        # Starting the thread can fail, too.
        maybeDeferred(self._in_thread, self._prepare()).addBoth(self._end, served)

    def _end(self, result: T | Failure, served: list[Deferred[T]]) -> None:
        self._since = None
        for done in served:
            if isinstance(result, Failure):
                done.errback(result)
            else:
                done.callback(result)
        # Start only after the callbacks, because the next write depends on this one's outcome.
        if self._next and self._since is None:
            self._begin()
