"""Reactor integration for this package's sockets, with time-sliced reading."""

from __future__ import annotations

import errno
import mmap
import socket
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import maybeDeferred
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.descriptors import free
from flip.base.log import Logger
from flip.base.time_slicer import TimeSlicer
from flip.kernel.sockets import LARGEST, Sock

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
