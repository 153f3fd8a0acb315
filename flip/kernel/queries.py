"""What the kernel is asked over netlink, until its answer is whole."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

from flip.kernel.rtnetlink import (
    DONE,
    DUMP_INTERRUPTED,
    ERROR,
    REPEATED,
    Message,
    RequestResult,
    verdict,
)

T = TypeVar("T")


class NetlinkQuery(Protocol):
    """A question whose answer comes in several messages."""

    lost: bool

    @property
    def over(self) -> bool:
        """Whether nothing more is to come."""

    def take(self, message: Message) -> None:
        """The kernel says something, perhaps to another question."""


class Batch:
    """Requests that are acknowledged one by one.

    :ivar awaited: the position of each by its sequence number, until it is answered.
    :param verdicts: takes how they ended, by position.
    """

    def __init__(self, awaited: dict[int, int], verdicts: dict[int, RequestResult]) -> None:
        self.awaited = awaited
        self.lost = False
        self._verdicts = verdicts

    @property
    def over(self) -> bool:
        return self.lost or not self.awaited

    def take(self, message: Message) -> None:
        if message.kind == ERROR and message.sequence in self.awaited:
            self._verdicts[self.awaited[message.sequence]] = verdict(message)
            del self.awaited[message.sequence]


class UnacknowledgedBatch:
    """Requests of which the kernel says only what fails.

    :ivar refused: whether one has.
    """

    over = True  # the kernel carries out what it is sent before it takes anything else

    def __init__(self) -> None:
        self.lost = self.refused = False

    def take(self, message: Message) -> None:
        self.refused = self.refused or message.sequence == REPEATED


class Listing(Generic[T]):
    """One request that is answered by many messages.

    :ivar interrupted: what was listed changed meanwhile, so that entries may be missing.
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
        self.interrupted = self.interrupted or bool(message.flags & DUMP_INTERRUPTED)
        if message.kind in (ERROR, DONE):
            self._ended = True
            self.refused = verdict(message)
            return
        entry = self._read(message)
        if entry is not None:
            self.entries.append(entry)
