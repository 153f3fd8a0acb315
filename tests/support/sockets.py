"""An in-memory socket for code that reads and writes datagrams."""

from __future__ import annotations

import errno
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

MSG_ERRQUEUE = 0x2000  # Linux, <linux/socket.h>

Received = tuple[bytes, Any]  # the data and the call's other results, such as the sender


class FakeSocket:
    """Receives what a test puts into `queue`, and records what is sent.

    :param sent_to: called after each send; its exceptions reach the sender.
    :ivar queue: the next datagrams to receive, or errors to raise instead.
    :ivar reports: the same for the error queue.
    :ivar sent: data and address pairs; the address is None on a connected socket.
    :ivar refusals: errors that the next sends raise, one each.
    :ivar options: the values that were set, by level and option.
    :ivar unsettable: the error that setting an option raises, by option.
    """

    def __init__(
        self,
        family: int = socket.AF_INET,
        number: int = 7,
        sent_to: Callable[[FakeSocket, bytes], None] = lambda sock, data: None,
    ) -> None:
        self.family = family
        self.queue: deque[Received | OSError] = deque()
        self.reports: deque[Received | OSError] = deque()
        self.sent: list[tuple[bytes, Any]] = []
        self.sent_to = sent_to
        self.refusals: deque[OSError] = deque()
        self.options: dict[tuple[int, int], Any] = {}
        self.unsettable: dict[int, OSError] = {}
        self.closed = False
        self._number = number

    def fileno(self) -> int:
        return -1 if self.closed else self._number

    def close(self) -> None:
        self.closed = True

    def settimeout(self, seconds: float, /) -> None:
        """Do nothing: data is queued before it is read."""

    def setblocking(self, flag: bool, /) -> None:
        """Do nothing: this socket never blocks."""

    def send(self, data: bytes, /) -> int:
        return self.sendto(data, None)

    def sendto(self, data: bytes, address: Any, /) -> int:
        assert not self.closed, "sent on a closed socket"
        if self.refusals:
            raise self.refusals.popleft()
        self.sent.append((data, address))
        self.sent_to(self, data)
        return len(data)

    def recv(self, size: int, /) -> bytes:
        return self.recvfrom(size)[0]

    def recvfrom(self, size: int, /) -> Received:
        data, sender = self._next(self.queue)
        return data[:size], sender

    def recvfrom_into(self, buffer: Any, nbytes: int, flags: int, /) -> tuple[int, Any]:
        data, sender = self._next(self.queue)
        kept = data[:nbytes]
        buffer[: len(kept)] = kept
        return len(data), sender

    def recvmsg(self, size: int, ancillary: int, flags: int = 0, /) -> tuple[Any, ...]:
        data, rest = self._next(self.reports if flags & MSG_ERRQUEUE else self.queue)
        return data[:size], *rest

    def setsockopt(self, level: int, option: int, value: Any, /) -> None:
        assert not self.closed, "an option of a closed socket"
        if option in self.unsettable:
            raise self.unsettable[option]
        self.options[level, option] = value

    def getsockopt(self, level: int, option: int, /) -> Any:
        return self.options.get((level, option), 0)

    def _next(self, queue: deque[Received | OSError]) -> Received:
        assert not self.closed, "read from a closed socket"
        if not queue:
            raise BlockingIOError(errno.EAGAIN, "nothing")
        item = queue.popleft()
        if isinstance(item, OSError):
            raise item
        return item
