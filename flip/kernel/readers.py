"""How the reactor reads the sockets of this layer, in small turns."""

from __future__ import annotations

import errno
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import IReactorTime, IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.descriptors import free
from flip.kernel.sockets import LARGEST, Sock
from flip.log import Logger

SLICE = 0.004  # seconds; one batch more than that may have been begun

_log = Logger()


@implementer(IReadDescriptor)
class Reader:
    """A socket that the reactor reads; whatever a datagram brings to light, it goes on."""

    def __init__(self, reactor: Any, sock: Sock) -> None:
        self._reactor = reactor
        self.sock = sock
        reactor.addReader(self)

    def fileno(self) -> int:
        return self.sock.fileno()

    def logPrefix(self) -> str:
        return "addresses"

    def doRead(self) -> None:
        """Read what is there."""
        maybeDeferred(self.read).addErrback(
            lambda failure: _log.failure("an error in reading what the kernel says", failure)
        )

    def read(self) -> None:
        """Read until nothing is left, or time is up."""
        raise NotImplementedError

    def connectionLost(self, reason: Failure) -> None:
        """The reactor takes an error with nothing to read beside it for the end: go on."""
        if reason.check(ConnectionDone):
            self._reactor.addReader(self)
            self.doRead()
        else:
            self.close()

    def close(self) -> None:
        """Read no more."""
        free(self._reactor, self, self.sock.close)


class NetlinkReader(Reader):
    """Reads a netlink socket.

    :param received: is given each datagram of the kernel's, a view that is valid during the call.
    :param lost: is called when datagrams were lost.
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
        self._buffer = memoryview(bytearray(LARGEST))
        super().__init__(reactor, sock)

    def read(self) -> None:
        """Read until nothing is left, or this turn has had its share; the reactor comes again."""
        while self._read_one() and not self._pace.exhausted:
            pass

    def drain(self) -> None:
        """Read until nothing is left."""
        while self._read_one():
            pass

    def _read_one(self) -> bool:
        try:
            size, sender = self.sock.recvfrom_into(self._buffer, LARGEST, socket.MSG_TRUNC)
        except BlockingIOError:
            return False
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            self._lost()
            return True
        if size > LARGEST:
            self._lost()
        elif sender[0] == 0:  # the kernel, not a process
            self._received(self._buffer[:size])
        return True


class TimeSlicer:
    """Shared by all that the layer does: long work goes on in the next turn of the reactor.

    However many callers there are, they take about one `SLICE` of each turn together, so that
    pings are answered and leases renewed in between.
    """

    def __init__(self, reactor: IReactorTime) -> None:
        self._reactor = reactor
        self._began: float | None = None  # the first work in this turn
        self._waiting: deque[Deferred[None]] = deque()

    @property
    def exhausted(self) -> bool:
        """Whether this turn has had its share."""
        now = self._reactor.seconds()
        if self._began is None:
            self._began = now
            self._reactor.callLater(0, self._next_turn)
        return now - self._began >= SLICE

    async def turn(self) -> None:
        """Wait until there is time for more work: not at all, or until a later turn."""
        if self.exhausted:
            waiting: Deferred[None] = Deferred()
            self._waiting.append(waiting)
            await waiting

    def _next_turn(self) -> None:
        """Wake those who wait, one after the other, as long as there is time."""
        self._began = None
        while self._waiting and not self.exhausted:
            self._waiting.popleft().callback(None)
