"""What must survive a power cut: a voter's grants, and what an operator says once.

It is little, so it is one small file that is replaced as a whole. A thread waits for the
disk: others may keep that busy for seconds, in which the node has pings to answer.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Generic, TypeVar

import msgspec
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.python.failure import Failure

from flip.journal.disk import Disk
from flip.log import Logger
from flip.wire.messages import ClaimNumber

STUCK = 10.0  # seconds after which a disk that has not answered is an operator's matter

Point = tuple[str, str]  # system, datum
T = TypeVar("T")
Elsewhere = Callable[[Callable[[], Any]], Deferred[Any]]  # calls that, in a thread for instance

_CHECKSUM = re.compile(rb',"checksum":([0-9]+)}\Z')

_log = Logger()


class Grant(msgspec.Struct, frozen=True, gc=False):
    """To which claim this node has granted a data point of an exclusive system, as a voter.

    :ivar lease: milliseconds that the claimant asked for.
    """

    node: str
    number: ClaimNumber
    lease: int


class _File(msgspec.Struct):
    """`voter`: the node whose grants these are, and all of them; None while that is not sure."""

    voter: str | None = None
    drained: list[str] = []
    grants: list[tuple[str, str, Grant]] = []  # of a system and a datum


class GrantStore:
    """The few facts of a node that are durable before anybody hears of them.

    :param now: seconds of the wall clock.
    :param elsewhere: waits for the disk without holding up the node.
    :param report: takes what an operator has to know, once.
    :param complain: the same, of what may last: it is called again and again.
    :ivar voter: see `_File`. Whoever changes this or `drained` waits for `durable`.
    :ivar error: why the last write failed; None when everything is there.
    :ivar doubtful: the data points whose grants on disk may be others than in memory.
    """

    def __init__(
        self,
        disk: Disk,
        now: Callable[[], float],
        elsewhere: Elsewhere,
        report: Callable[[str], None],
        complain: Callable[[str], None],
    ) -> None:
        self.voter: str | None = None
        self.drained: set[str] = set()
        self.error: str | None = None
        self.doubtful: set[Point] = set()
        self._entries: dict[Point, bytes] = {}  # as JSON: each write has all, and few are new
        self._grants: dict[Point, Grant] = {}
        self._disk = disk
        self._now = now
        self._report = report
        self._complain = complain
        self._commits = GroupCommit(self._prepare, elsewhere, now)
        self._opened = self._behind = False

    def open(self, drained: Collection[str] = ()) -> None:
        """Read the file; without one that can be read all is as at the very first start.

        :param drained: what else is known of drains, for a file that is lost.
        """
        self._opened = True
        if not self._disk.locked:
            return  # the journal has said why
        try:
            known = self._read(drained)
        except OSError as error:
            self._report(f"the register cannot be read ({error})")
            return
        self.voter, self.drained = known.voter, set(known.drained)
        self._enter({(system, datum): grant for system, datum, grant in known.grants})

    def _read(self, drained: Collection[str]) -> _File:
        content = self._disk.load()
        if content is None:
            return self._lost("missing", drained) if drained else _File()
        try:
            return msgspec.json.decode(_checked(content), type=_File)
        except ValueError as error:  # msgspec's are, too
            stamp = datetime.fromtimestamp(self._now(), UTC).strftime("%Y%m%dT%H%M%SZ")
            aside = self._disk.reject(stamp)
            return self._lost(f"damaged ({error}). It is kept as {aside}", drained)

    def _lost(self, how: str, drained: Collection[str]) -> _File:
        told = ", ".join(drained) or "nothing"
        self._report(
            f"the register is {how}. As far as the journal knows, this node is drained for {told}."
            " If that is wrong, type 'flip drain' or 'flip undrain'"
        )
        self._behind = bool(drained)
        return _File(drained=[*drained])

    def close(self) -> bool:
        """Write what is left; False while a thread still writes, and nobody else may."""
        if self._commits.writing:
            self._opened = False
            return False
        if self._opened and self._behind:
            try:
                self._prepare()()
            except OSError as error:
                self._report(f"the register cannot be written ({error})")
        self._opened = False
        return True

    @property
    def grants(self) -> Mapping[Point, Grant]:
        """Whom this node has granted what."""
        return self._grants

    def grant(self, grants: Mapping[Point, Grant]) -> Deferred[bool]:
        """Grant these; fires with whether that is durable, before which nobody may know.

        When it is not, nobody knows what the disk has: they are `doubtful` until a later
        write has ended well.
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
        """These are granted to nobody. That can wait: a grant too much on disk does no harm."""
        for point in points:
            self._entries.pop(point, None)
            self._behind |= self._grants.pop(point, None) is not None

    def durable(self) -> Deferred[bool]:
        """Write everything; fires with whether what is known now would survive a power cut."""
        return self._commits.wait().addCallbacks(self._written, self._failed)

    def tend(self) -> None:
        """Call this now and then: it writes what could wait, or could not be written."""
        if not self._commits.writing:
            if self._behind:
                self.durable()
        elif self.trouble is not None:
            self._complain(self.trouble)

    @property
    def trouble(self) -> str | None:
        """What an operator has to know of the disk; None: it does its work."""
        waited = self._commits.waited
        if waited >= STUCK:
            reason = f"the disk has not answered for {waited:.0f} s"
        elif self.error is not None:
            reason = f"the register cannot be written ({self.error})"
        else:
            return None
        return f"{reason}: this node grants nothing new as a voter, and 'flip drain' may not last"

    def _prepare(self) -> Callable[[], frozenset[Point]]:
        """A write of all that is known now; it returns the doubts that it settles."""
        grants = msgspec.Raw(b"[%b]" % b",".join(self._entries.values()))
        known = {"voter": self.voter, "drained": sorted(self.drained), "grants": grants}
        content = _with_checksum(msgspec.json.encode(known))
        self._behind = False
        doubts = frozenset(self.doubtful)

        def write() -> frozenset[Point]:
            self._disk.save(content)
            return doubts

        return write

    def _written(self, doubts: frozenset[Point]) -> bool:
        self.error = None
        self.doubtful -= doubts
        return True

    def _failed(self, failure: Failure) -> bool:
        self._behind = True
        self.error = failure.getErrorMessage()
        if not failure.check(OSError):
            _log.failure("a bug kept the register from the disk", failure)
        if self._opened and self.trouble is not None:  # if closed, nobody waits for it any more
            self._complain(self.trouble)
        return False


def _with_checksum(content: bytes) -> bytes:
    """Add one to a JSON object, as its last member: an older flip passes over it."""
    return content[:-1] + b',"checksum":%d}' % zlib.crc32(content[:-1])


def _checked(content: bytes) -> bytes:
    """The same content, unless it has a checksum, and another one.

    :raises ValueError: a grant, or a drained system, may be another one than was written.
    """
    found = _CHECKSUM.search(content)
    if found is not None and int(found[1]) != zlib.crc32(content[: found.start()]):
        raise ValueError("its checksum is wrong")
    return content


class GroupCommit(Generic[T]):
    """Makes writes durable, many by one wait: the group commit of databases.

    On a busy disk a wait takes seconds. A node that spent them in its only thread would
    answer no ping meanwhile, and be down to the others.

    :param prepare: called when a write begins; returns the work, which waits until all that
        was known by then would survive a power cut.
    :param elsewhere: does the work where it holds up nobody.
    :param now: the time in seconds.
    """

    def __init__(
        self, prepare: Callable[[], Callable[[], T]], elsewhere: Elsewhere, now: Callable[[], float]
    ) -> None:
        self._prepare = prepare
        self._elsewhere = elsewhere
        self._now = now
        self._next: list[Deferred[T]] = []
        self._since: float | None = None  # the disk is waited for

    @property
    def writing(self) -> bool:
        """Whether the disk owes an answer."""
        return self._since is not None

    @property
    def waited(self) -> float:
        """For how many seconds it has owed one."""
        return 0.0 if self._since is None else abs(self._now() - self._since)

    def wait(self) -> Deferred[T]:
        """Fires when all that is known by now is durable, with what the work returns, or fails."""
        done: Deferred[T] = Deferred()
        self._next.append(done)
        if self._since is None:
            self._begin()
        return done

    def _begin(self) -> None:
        # Whoever comes from here on is too late for this one.
        served, self._next = self._next, []
        self._since = self._now()
        # Even a thread may fail to start.
        maybeDeferred(self._elsewhere, self._prepare()).addBoth(self._end, served)

    def _end(self, result: T | Failure, served: list[Deferred[T]]) -> None:
        self._since = None
        for done in served:
            if isinstance(result, Failure):
                done.errback(result)
            else:
                done.callback(result)
        # Now, for the next write has to know what became of this one.
        if self._next and self._since is None:
            self._begin()
