"""The way out for frames: a few at a time, and again when a queue is full."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable
from typing import Any

from twisted.internet.task import deferLater

from flip.errors import AddressError
from flip.kernel.announcement import Frame
from flip.kernel.readers import TimeSlicer
from flip.kernel.sockets import FrameSockets, Sock

PAUSE = 0.005  # seconds until a full queue is tried again
LIMIT = 1.0  # seconds that one frame may wait for a place in it
FULL = {errno.EAGAIN, errno.ENOBUFS, errno.ENOMEM}
GONE = {errno.ENETDOWN, errno.ENODEV, errno.ENXIO, errno.ENETUNREACH}


class Packets:
    """Sends frames."""

    def __init__(self, reactor: Any, pace: TimeSlicer) -> None:
        self._reactor = reactor
        self._pace = pace
        self._sockets: FrameSockets | None = None

    def open(self, sock: Sock, opened: Callable[[], Sock]) -> None:
        """Send with this socket; see `FrameSockets`."""
        self._sockets = FrameSockets(sock, opened)

    def close(self) -> None:
        """Send nothing more; what waits for its turn fails."""
        if self._sockets is not None:
            self._sockets.close()
            self._sockets = None

    async def send(self, frames: Iterable[Frame]) -> None:
        """Send, in order; frames for interfaces that are down or gone by now are left out.

        :raises AddressError: the kernel refuses, or its queue stays full; what is for other
            interfaces was sent.
        """
        failed: dict[str, AddressError] = {}
        for frame in frames:
            if frame[0] in failed:
                continue
            if self._pace.exhausted:
                await self._pace.turn()
            try:
                if not self._sent(frame):
                    await self._send_later(frame)
            except AddressError as error:
                failed[frame[0]] = error
        if failed:
            raise next(iter(failed.values()))

    async def _send_later(self, frame: Frame) -> None:
        deadline = self._reactor.seconds() + LIMIT
        while True:
            await deferLater(self._reactor, PAUSE)
            if self._sent(frame):
                return
            if self._reactor.seconds() >= deadline:
                raise AddressError(
                    f"{frame[0]} has taken no packet for {LIMIT} s: its queue is full.",
                    errno.ENOBUFS,
                )

    def _sent(self, frame: Frame) -> bool:
        """Try to send; False: the queue is full."""
        if self._sockets is None:
            raise AddressError("No packets are sent: this node has not started, or is stopping.")
        try:
            self._sockets.send(*frame)
        except OSError as error:
            if error.errno in FULL:
                return False
            if error.errno not in GONE:
                raise AddressError(
                    f"It sends no packet on {frame[0]}: {error.strerror}.", error.errno or 0
                ) from error
        return True
