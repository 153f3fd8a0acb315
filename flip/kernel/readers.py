"""Reactor integration for this package's sockets, with time-sliced reading."""

from __future__ import annotations

import errno
import mmap
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import IReactorTime, IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.descriptors import free
from flip.base.log import Logger
from flip.kernel.sockets import LARGEST, Sock

SLICE = 0.004  # seconds of work per event-loop iteration; the last batch may overrun it
LONGEST_SLICE = 0.1  # seconds, for urgent work

_log = Logger()


@implementer(IReadDescriptor)
class Reader:
    """A socket that the reactor reads; an exception while reading is logged and is not fatal."""

    def __init__(self, reactor: Any, sock: Sock) -> None:
        self._reactor = reactor
        self.sock = sock
        reactor.addReader(self)

    def fileno(self) -> int:
        return self.sock.fileno()

    def logPrefix(self) -> str:
        return "addresses"

    def doRead(self) -> None:
        """Call `read`, and log any exception."""
        maybeDeferred(self.read).addErrback(
            lambda failure: _log.failure("unexpected error while reading a kernel socket", failure)
        )

    def read(self) -> None:
        """Read until the socket is empty or the time slice is used up."""
        raise NotImplementedError

    def connectionLost(self, reason: Failure) -> None:
        """Resume reading if the reactor mistook a socket error without data for end of file."""
        if reason.check(ConnectionDone):
            self._reactor.addReader(self)
            self.doRead()
        else:
            self.close()

    def close(self) -> None:
        """Stop reading, and close the socket after the current event-loop iteration."""
        free(self._reactor, self, self.sock.close)


class NetlinkReader(Reader):
    """Reads a netlink socket.

    :param received: called with each datagram from the kernel, as a view that is valid only during
        the call.
    :param lost: called when datagrams were lost.
    """

    def __init__(
        self,
        reactor: Any,
        sock: Sock,
        pace: TimeSlicer,
        received: Callable[[memoryview], None],
        lost: Callable[[], None],
    ) -> None:
        self._pace = pace
        self._received = received
        self._lost = lost
        # Unlike a bytearray, a mapping takes memory only for the pages that are used.
        self._buffer = memoryview(mmap.mmap(-1, LARGEST, mmap.MAP_PRIVATE))
        super().__init__(reactor, sock)

    def read(self) -> None:
        """Read until the socket is empty or the time slice is used up; the reactor calls again."""
        while self._read_one() and not self._pace.exhausted:
            pass

    def drain(self) -> None:
        """Read until the socket is empty."""
        while self._read_one():
            pass

    def _read_one(self) -> bool:
        """Read one datagram; return False if the socket is empty."""
        try:
            size, sender = self.sock.recvfrom_into(self._buffer, LARGEST, socket.MSG_TRUNC)
        except BlockingIOError:
            return False
        except OSError as error:
            if error.errno != errno.ENOBUFS:  # which means that the receive buffer has overflowed
                raise
            self._lost()
            return True
        sender_port = sender[0]
        if size > LARGEST:  # truncated; MSG_TRUNC returns the original size
            self._lost()
        elif sender_port == 0:  # from the kernel, not from a process
            self._received(self._buffer[:size])
        return True


class TimeSlicer:
    """A shared time budget that spreads long work over several event-loop iterations.

    All callers together use about one `SLICE` per iteration, so that the node can answer pings and
    renew leases in between. A slice begins when a caller first asks for time, through `exhausted`
    or `checkpoint`, and is reset in the next iteration.

    :ivar urgent: whether work that had to wait gets a slice as long as that wait. Otherwise long
        iterations leave it almost no time.
    """

    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self.urgent = False
        self._length = SLICE  # of this iteration's slice, for urgent work
        self._began: float | None = None  # when work began in this iteration
        self._waiting: deque[Deferred[None]] = deque()

    @property
    def exhausted(self) -> bool:
        """True if this iteration's time slice is used up; the first query begins the slice."""
        now = self._reactor.seconds()
        if self._began is None:
            self._began = now
            self._reactor.callLater(0, self._next_slice)
        return now - self._began >= (self._length if self.urgent else SLICE)

    async def checkpoint(self) -> None:
        """Return at once if time is left in this iteration; otherwise wait for a later one."""
        if self.exhausted:
            waiting: Deferred[None] = Deferred()
            self._waiting.append(waiting)
            await waiting

    def _next_slice(self) -> None:
        """Start a new time slice, and wake waiters in order until it is used up."""
        waited = 0.0
        if self._waiting and self._began is not None:
            waited = self._reactor.seconds() - (self._began + self._length)
        self._length = min(max(SLICE, waited), LONGEST_SLICE)
        self._began = None
        while self._waiting and not self.exhausted:
            self._waiting.popleft().callback(None)
