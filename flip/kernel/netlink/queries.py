"""State of netlink queries in progress: request batches and dumps."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from flip.kernel.netlink.rtnetlink import (
    DONE,
    DUMP_INTERRUPTED,
    ERROR,
    REPEATED,
    Message,
    RequestResult,
    read_result,
)


class NetlinkQuery(Protocol):
    """A netlink query whose reply can span several messages.

    :ivar lost: set by the reader if replies were lost, which ends the query.
    """

    lost: bool

    @property
    def over(self) -> bool:
        """True once no more messages are expected."""

    def take(self, message: Message) -> None:
        """Process a message from the kernel, ignoring it if it belongs to a different query."""


class Batch:
    """A batch of requests that the kernel acknowledges individually.

    :ivar awaited: the position of each unacknowledged request, by sequence number.
    :param results: receives the results, by position.
    """

    def __init__(self, awaited: dict[int, int], results: dict[int, RequestResult]) -> None:
        self.awaited = awaited
        self.lost = False
        self._results = results

    @property
    def over(self) -> bool:
        return self.lost or not self.awaited

    def take(self, message: Message) -> None:
        # An acknowledgement is an ERROR message with the error number 0.
        if message.kind == ERROR and message.sequence in self.awaited:
            self._results[self.awaited[message.sequence]] = read_result(message)
            del self.awaited[message.sequence]


class UnacknowledgedBatch:
    """A batch of requests for which the kernel reports only errors.

    :ivar refused: whether any request has failed.
    """

    over = True  # the kernel executes the requests before send() returns

    def __init__(self) -> None:
        self.lost = self.refused = False

    def take(self, message: Message) -> None:
        if message.sequence == REPEATED:
            self.refused = True


class Listing[T]:
    """A netlink dump: one request with a multipart reply.

    :ivar interrupted: whether the data changed during the dump, so that entries may be missing.
    :ivar refused: the kernel's final result; its `errno` is 0 unless the dump has failed.
    :param read: parses one entry, or returns None to omit it.
    """

    def __init__(self, sequence: int, read: Callable[[Message], T | None]) -> None:
        self.sequence = sequence
        self.entries: list[T] = []
        self.lost = self.interrupted = self._ended = False
        self.refused = RequestResult(0)
        self._read = read

    @property
    def over(self) -> bool:
        return self.lost or self._ended

    def take(self, message: Message) -> None:
        if message.sequence != self.sequence:
            return
        if message.flags & DUMP_INTERRUPTED:
            self.interrupted = True
        if message.kind in (ERROR, DONE):
            self._ended = True
            self.refused = read_result(message)
            return
        entry = self._read(message)
        if entry is not None:
            self.entries.append(entry)
