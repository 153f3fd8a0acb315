"""Asynchronous netlink requests over one socket, matched with their replies."""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from twisted.internet import defer
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.task import deferLater

from flip.base.log import Logger
from flip.base.time_slicer import SLICE, TimeSlicer
from flip.errors import AddressError, MalformedMessage
from flip.kernel.netlink.queries import Batch, Listing, NetlinkQuery, UnacknowledgedBatch
from flip.kernel.netlink.rtnetlink import REPEATED, Message, Request, RequestResult, frame, split
from flip.kernel.readers import NetlinkReader
from flip.kernel.sockets import Sock, socket_error

BATCH = 25  # the most requests in one send; more are no faster
SMALLEST_BATCH = 5
FIRST_BATCH = 10  # until the kernel's speed is measured: 0.03 to 1 ms per request
LARGEST_REPETITION = 200  # pre-packed requests in one send
ANSWER_LIMIT = 5.0  # seconds; the kernel normally replies before send() returns
PAUSE = 0.01  # seconds before a retry
ATTEMPTS = 5  # after lost replies or an interrupted dump
TRANSIENT = {errno.EAGAIN, errno.ENOBUFS, errno.ENOMEM, errno.EINTR}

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
        self.batch = FIRST_BATCH
        self.repetition = FIRST_BATCH
        self._sequence = 0
        self._closed = True
        self._reader: NetlinkReader | None = None
        self._query: NetlinkQuery | None = None  # the query in progress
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
        self._close_socket()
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
        while len(results) < len(requests):
            start = len(results)
            results += await self.execute(partial(tuple, requests[start : start + self.batch]))
        return results

    async def repeat(self, ask: Callable[[], Sequence[bytes]]) -> bool:
        """Execute requests packed by `rtnetlink.repeated`; return whether all succeed.

        :param ask: returns the messages; called just before they are sent.
        :raises AddressError: netlink is unavailable, or this object is closed.
        """
        query = UnacknowledgedBatch()
        async with self._lock:
            await self._pace.checkpoint()
            began = self._reactor.seconds()
            if packed := ask():
                await self._finish(query, b"".join(packed))
            seconds = self._reactor.seconds() - began
        self.repetition = _next_batch_size(
            self.repetition, LARGEST_REPETITION, len(packed), seconds
        )
        return not (query.refused or query.lost)

    async def listing[T](self, request: Request, read: Callable[[Message], T | None]) -> list[T]:
        """Run a dump and return the result of `read` for each entry, omitting None.

        :raises AddressError: the kernel rejects the dump or does not reply, or this object is
            closed.
        """
        for _ in range(ATTEMPTS):
            async with self._lock:
                await self._pace.checkpoint()
                query = Listing(self._next_sequence(), read)
                await self._finish(query, frame(request, query.sequence))
            if query.refused.errno:
                raise AddressError(f"Netlink dump failed: {query.refused}.", query.refused.errno)
            if not query.lost and not query.interrupted:
                return query.entries
            await deferLater(self._reactor, PAUSE)
        if query.lost:
            raise AddressError("Netlink replies were lost repeatedly.", errno.ENOBUFS)
        _log.warn(
            "netlink dump interrupted by concurrent changes; later notifications will correct it"
        )
        return query.entries

    async def _execute(self, requests: Sequence[Request]) -> list[RequestResult]:
        """Send a batch, and send again the requests whose replies are lost."""
        if not requests:
            return []
        results: dict[int, RequestResult] = {}  # by position
        missing = list(range(len(requests)))
        for _ in range(ATTEMPTS):
            # Resending is safe: adding a present address or deleting an absent one is harmless.
            # An exclusive creation that had succeeded, such as a macvlan's, then reports EEXIST.
            query = Batch({self._next_sequence(): position for position in missing}, results)
            data = b"".join(
                frame(requests[position], sequence) for sequence, position in query.awaited.items()
            )
            await self._finish(query, data)
            missing = [position for position in range(len(requests)) if position not in results]
            if not missing:
                break
        timeout = RequestResult(errno.ETIMEDOUT, "no reply from the kernel")
        return [results.get(position, timeout) for position in range(len(requests))]

    async def _finish(self, query: NetlinkQuery, data: bytes) -> None:
        """Send data, and wait until the query completes or its replies are lost."""
        await self._send(data)
        self._query = query
        try:
            # The kernel replied before `send` returned, so read at once. Only a dump can be long
            # enough to need several event-loop iterations.
            reader = self._ensure_reader()
            if isinstance(query, Listing):
                reader.read()
            else:
                reader.drain()
            if not query.over:
                self._ended = Deferred()
                self._ended.addTimeout(ANSWER_LIMIT, self._reactor)
                try:
                    await self._ended
                except defer.TimeoutError:
                    self._lost()
        finally:
            self._query = self._ended = None
        if query.lost:
            # Closing the socket discards late replies and any unfinished dump.
            self._close_socket()
            self._resync()

    async def _send(self, data: bytes) -> None:
        """Send data, and retry for up to `ANSWER_LIMIT` after a transient error."""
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

    def _close_socket(self) -> None:
        if self._reader:
            self._reader.close()
            self._reader = None

    def _next_sequence(self) -> int:
        """Return a sequence number that is neither `REPEATED` nor 0, which the kernel uses."""
        self._sequence = self._sequence % (REPEATED - 1) + 1
        return self._sequence

    def _received(self, datagram: memoryview) -> None:
        query = self._query
        if query is None:
            return  # a late reply to a finished query
        try:
            for message in split(datagram):
                query.take(message)
        except MalformedMessage as error:
            _log.warn("malformed netlink reply: {error}", error=error)
            query.lost = True
        self._wake()

    def _lost(self) -> None:
        if self._query:
            self._query.lost = True
        self._wake()

    def _wake(self) -> None:
        """Resume `_finish` if it is waiting for a query that is now over."""
        ended = self._ended
        query = self._query
        if ended and query and query.over:
            self._ended = None
            ended.callback(None)


def _next_batch_size(batch: int, largest: int, count: int, seconds: float) -> int:
    """Return how many requests fit into a `SLICE` of time, at most twice the previous batch size.

    :param count: the number of requests in the last batch, which took `seconds`.
    """
    if not count:
        return batch
    fitting = int(SLICE * count / seconds) if seconds > 0 else largest
    return max(SMALLEST_BATCH, min(largest, 2 * batch, fitting))
