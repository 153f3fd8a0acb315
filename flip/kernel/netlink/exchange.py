"""Asynchronous netlink requests over one socket, matched with their replies."""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, TypeVar

from twisted.internet import defer
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.task import deferLater

from flip.errors import AddressError, MalformedMessage
from flip.kernel.netlink.queries import Batch, Listing, NetlinkQuery, UnacknowledgedBatch
from flip.kernel.netlink.rtnetlink import REPEATED, Message, Request, RequestResult, frame, split
from flip.kernel.readers import SLICE, NetlinkReader, TimeSlicer
from flip.kernel.sockets import Sock, socket_error
from flip.log import Logger

BATCH, SMALLEST_BATCH = 25, 5  # requests in one send; more than 25 are no faster
FIRST_BATCH = 10  # until the kernel's speed is measured: 0.03 to 1 ms per request
LARGEST_REPETITION = 200  # pre-packed requests in one send
ANSWER_LIMIT = 5.0  # seconds; the kernel normally replies before send() returns
PAUSE = 0.01  # seconds before a retry
ATTEMPTS = 5  # after lost replies or an interrupted dump
TRANSIENT = {errno.EAGAIN, errno.ENOBUFS, errno.ENOMEM, errno.EINTR}

T = TypeVar("T")
_log = Logger()


class KernelRequests:
    """Executes request batches and dumps, one at a time.

    :ivar batch: how many requests to send at once, adapted to the duration of the last batch.
    :ivar repetition: the same for pre-packed requests.
    :param opened: opens the socket.
    :param resync: called when replies were lost or late. Notifications may then have been read
        before the reply that preceded them.
    """

    def __init__(
        self,
        reactor: Any,
        pace: TimeSlicer,
        opened: Callable[[], Sock],
        resync: Callable[[], None],
    ) -> None:
        self._reactor = reactor
        self._pace = pace
        self._opened = opened
        self._resync = resync
        self._lock = DeferredLock()
        self.batch = self.repetition = FIRST_BATCH
        self._sequence = 0
        self._closed = True
        self._reader: NetlinkReader | None = None
        self._task: NetlinkQuery | None = None  # the query in progress
        self._ended: Deferred[None] | None = None  # fires when that query completes

    def open(self) -> None:
        """Open the socket.

        :raises AddressError: the socket cannot be opened.
        """
        self._closed = False
        self._ensure_reader()

    def close(self) -> None:
        """Close the socket, which fails all running and queued requests."""
        self._closed = True
        self._drop()
        self._lost()

    async def execute(self, ask: Callable[[], Sequence[Request]]) -> list[RequestResult]:
        """Execute requests in order as one batch, and return the result of each.

        :param ask: builds the requests; called just before they are sent.
        :raises AddressError: netlink is unavailable, or this object is closed.
        """
        async with self._lock:
            await self._pace.checkpoint()
            began = self._reactor.seconds()
            requests = ask()
            results = await self._execute(requests)
            seconds = self._reactor.seconds() - began
            self.batch = _next_batch_size(self.batch, BATCH, len(requests), seconds)
        return results

    async def execute_all(self, requests: Sequence[Request]) -> list[RequestResult]:
        """Like `execute`, for any number of requests, in as many batches as necessary."""
        results: list[RequestResult] = []
        while some := requests[len(results) : len(results) + self.batch]:
            results += await self.execute(partial(tuple, some))
        return results

    async def repeat(self, ask: Callable[[], Sequence[bytes]]) -> bool:
        """Execute requests packed by `rtnetlink.repeated`; return whether all succeed.

        :param ask: returns the messages; called just before they are sent.
        :raises AddressError: netlink is unavailable, or this object is closed.
        """
        task = UnacknowledgedBatch()
        async with self._lock:
            await self._pace.checkpoint()
            began = self._reactor.seconds()
            if packed := ask():
                await self._finish(task, b"".join(packed))
            seconds = self._reactor.seconds() - began
        self.repetition = _next_batch_size(
            self.repetition, LARGEST_REPETITION, len(packed), seconds
        )
        return not (task.refused or task.lost)

    async def listing(self, request: Request, read: Callable[[Message], T | None]) -> list[T]:
        """Run a dump and return the result of `read` for each entry, omitting None.

        :raises AddressError: the kernel rejects the dump or does not reply, or this object is
            closed.
        """
        for _ in range(ATTEMPTS):
            async with self._lock:
                await self._pace.checkpoint()
                task = Listing(self._next(), read)
                await self._finish(task, frame(request, task.sequence))
            if task.refused.errno:
                raise AddressError(f"Netlink dump failed: {task.refused}.", task.refused.errno)
            if not task.lost and not task.interrupted:
                return task.entries
            await deferLater(self._reactor, PAUSE)
        if task.lost:
            raise AddressError("Netlink replies were lost repeatedly.", errno.ENOBUFS)
        _log.warn(
            "netlink dump interrupted by concurrent changes; later notifications will correct it"
        )
        return task.entries

    async def _execute(self, requests: Sequence[Request]) -> list[RequestResult]:
        results: dict[int, RequestResult] = {}
        missing = list(range(len(requests)))
        for _ in range(ATTEMPTS if requests else 0):
            # Resending is safe: adding a present address or deleting an absent one is harmless.
            task = Batch({self._next(): at for at in missing}, results)
            data = b"".join(frame(requests[at], number) for number, at in task.awaited.items())
            await self._finish(task, data)
            missing = [at for at in range(len(requests)) if at not in results]
            if not missing:
                break
        timeout = RequestResult(errno.ETIMEDOUT, "no reply from the kernel")
        return [results.get(at, timeout) for at in range(len(requests))]

    async def _finish(self, task: NetlinkQuery, data: bytes) -> None:
        """Send data, and wait until the query completes or its replies are lost."""
        await self._send(data)
        self._task = task
        try:
            # The kernel replied before `send` returned, so read at once. Only a dump can be long
            # enough to need several event-loop iterations.
            reader = self._ensure_reader()
            reader.read() if isinstance(task, Listing) else reader.drain()
            if not task.over:
                self._ended = Deferred()
                self._ended.addTimeout(ANSWER_LIMIT, self._reactor)
                try:
                    await self._ended
                except defer.TimeoutError:
                    self._lost()
        finally:
            self._task = self._ended = None
        if task.lost:
            # Closing the socket discards late replies and any unfinished dump.
            self._drop()
            self._resync()

    async def _send(self, data: bytes) -> None:
        deadline = self._reactor.seconds() + ANSWER_LIMIT
        while True:
            try:
                self._ensure_reader().sock.send(data)
            except OSError as error:
                if error.errno not in TRANSIENT or self._reactor.seconds() >= deadline:
                    raise socket_error("Netlink request failed", error) from error
                await deferLater(self._reactor, PAUSE)
            else:
                return

    def _ensure_reader(self) -> NetlinkReader:
        if self._closed:
            raise AddressError("Netlink request not sent: this node is not started or is stopping.")
        if self._reader is None:
            try:
                sock = self._opened()
            except OSError as error:
                raise socket_error("Cannot open a netlink socket", error) from error
            self._reader = NetlinkReader(
                self._reactor, sock, self._pace, self._received, self._lost
            )
        return self._reader

    def _drop(self) -> None:
        if self._reader:
            self._reader.close()
            self._reader = None

    def _next(self) -> int:
        self._sequence = self._sequence % (REPEATED - 1) + 1  # the kernel uses 0 for its own events
        return self._sequence

    def _received(self, datagram: memoryview) -> None:
        task = self._task
        if task is None:
            return  # a late reply to a finished query
        try:
            for message in split(datagram):
                task.take(message)
        except MalformedMessage as error:
            _log.warn("malformed netlink reply: {error}", error=error)
            task.lost = True
        self._wake()

    def _lost(self) -> None:
        if self._task:
            self._task.lost = True
        self._wake()

    def _wake(self) -> None:
        ended = self._ended
        task = self._task
        if ended and task and task.over:
            self._ended = None
            ended.callback(None)


def _next_batch_size(batch: int, largest: int, count: int, seconds: float) -> int:
    """Return how many requests fit into a `SLICE`, at most twice the previous batch size.

    :param count: the number of requests in the last batch, which took `seconds`.
    """
    fitting = int(SLICE * count / seconds) if seconds > 0 else largest
    return max(SMALLEST_BATCH, min(largest, 2 * batch, fitting)) if count else batch
