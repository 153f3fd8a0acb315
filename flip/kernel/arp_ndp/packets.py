"""Paced transmission of frames, with retries while the transmit queue is full."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable
from typing import Any

from twisted.internet.task import deferLater

from flip.base.time_slicer import TimeSlicer
from flip.errors import AddressError
from flip.kernel.arp_ndp.announcement import Frame
from flip.kernel.sockets import FrameSockets, Sock, socket_error

PAUSE = 0.005  # seconds between retries on a full queue
LIMIT = 1.0  # seconds that one frame may wait for room in the queue
FULL = {errno.EAGAIN, errno.ENOBUFS, errno.ENOMEM}  # the transmit queue is full
GONE = {errno.ENETDOWN, errno.ENODEV, errno.ENXIO, errno.ENETUNREACH}  # down or missing


class Packets:
    """Sends frames without blocking the event loop.

    :param sent: called with the interface of each frame.
    """

    def __init__(self, reactor: Any, pace: TimeSlicer, sent: Callable[[str], None]) -> None:
        self._sent = sent
        self._reactor = reactor
        self._pace = pace
        self._sockets: FrameSockets | None = None

    def open(self, sock: Sock, opened: Callable[[], Sock]) -> None:
        """Start sending on `sock`; `opened` opens the socket for InfiniBand, on first use."""
        self._sockets = FrameSockets(sock, opened)

    def close(self) -> None:
        """Close the sockets, which fails all pending sends."""
        if self._sockets is not None:
            self._sockets.close()
            self._sockets = None

    async def send(self, frames: Iterable[Frame]) -> None:
        """Send frames in order, skipping those whose interface is down or missing.

        :raises AddressError: sending failed on an interface, or its queue stayed full. The frames
            for other interfaces were still sent.
        """
        failed: dict[str, AddressError] = {}
        for frame in frames:
            interface, _ = frame
            if interface in failed:
                continue
            if self._pace.exhausted:
                await self._pace.checkpoint()
            try:
                if not self._try_send(frame):
                    await self._send_later(frame)
            except AddressError as error:
                failed[interface] = error
        if failed:
            raise next(iter(failed.values()))

    def send_now(self, frame: Frame) -> None:
        """Send one frame without waiting.

        :raises AddressError: sending failed, or the queue is full.
        """
        if not self._try_send(frame):
            interface, _ = frame
            raise AddressError(f"Cannot send on {interface}: its queue is full.", errno.ENOBUFS)

    async def _send_later(self, frame: Frame) -> None:
        interface, _ = frame
        deadline = self._reactor.seconds() + LIMIT
        while True:
            await deferLater(self._reactor, PAUSE)
            if self._try_send(frame):
                return
            if self._reactor.seconds() >= deadline:
                raise AddressError(
                    f"Cannot send on {interface}: its transmit queue stayed full for {LIMIT} s.",
                    errno.ENOBUFS,
                )

    def _try_send(self, frame: Frame) -> bool:
        """Try to send a frame; return False to retry. A frame for a `GONE` interface is dropped."""
        if self._sockets is None:
            raise AddressError("Packet not sent: this node is not started or is stopping.")
        interface, _ = frame
        try:
            self._sockets.send(*frame)
        except OSError as error:
            if error.errno in FULL:
                return False
            if error.errno not in GONE:
                raise socket_error(f"Cannot send on {interface}", error) from error
        else:
            self._sent(interface)
        return True
