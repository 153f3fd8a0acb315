"""Asks the kernel, and waits for its answers: for what runs once, and needs no reactor."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable, Sequence
from types import TracebackType
from typing import TypeVar

from flip.errors import AddressError, MalformedMessage
from flip.kernel.queries import Batch, Listing, NetlinkQuery
from flip.kernel.rtnetlink import (
    AddressMessage,
    LinkMessage,
    Message,
    Request,
    RequestResult,
    all_addresses,
    all_links,
    frame,
    pack,
    read_new_address,
    read_new_link,
    split,
)
from flip.kernel.sockets import LARGEST, HostSockets, Sockets
from flip.kernel.table import Table

ANSWERED_WITHIN = 5.0  # seconds; the kernel answers while it is being asked
ATTEMPTS = 5  # to list what changes all the time

T = TypeVar("T")


class BlockingRequests:
    """A connection to the kernel; a context manager.

    :raises AddressError: here and everywhere: the kernel cannot be asked.
    """

    def __init__(self, sockets: Sockets) -> None:
        try:
            self._sock = sockets.netlink(0)
        except OSError as error:
            raise _unanswered(error) from error
        self._sock.settimeout(ANSWERED_WITHIN)
        self._sequence = 0

    def __enter__(self) -> BlockingRequests:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._sock.close()

    def listing(self, request: Request, read: Callable[[Message], T | None]) -> list[T]:
        """List; what `read` made of each entry, but for None.

        :raises AddressError: the kernel refuses, too.
        """
        for _ in range(ATTEMPTS):
            answer = Listing(self._next(), read)
            self._finish(answer, frame(request, answer.sequence))
            if answer.refused.errno:
                raise AddressError(
                    f"It does not list them: {answer.refused}.", answer.refused.errno
                )
            if not answer.interrupted:
                break
        return answer.entries

    def carry_out(self, requests: Sequence[Request]) -> list[RequestResult]:
        """Have requests carried out, in this order; how each of them ended."""
        ended: dict[int, RequestResult] = {}
        batch = Batch({self._next(): at for at in range(len(requests))}, ended)
        data = [frame(requests[at], number) for number, at in batch.awaited.items()]
        self._finish(batch, b"".join(data))
        return [ended[at] for at in range(len(requests))]

    def around(self, link: LinkMessage, ip: str) -> Table:
        """An interface, and where an address is: quick, however many others there are."""
        packed = pack(ip)
        addresses = self.listing(
            all_addresses(socket.AF_INET6 if ":" in ip else socket.AF_INET),
            lambda entry: read_new_address(entry) if packed in bytes(entry.payload) else None,
        )
        elsewhere = any(news.number != link.number for news in addresses)
        return table_of(
            self.listing(all_links(), read_new_link) if elsewhere else [link], addresses
        )

    def _finish(self, question: NetlinkQuery, data: bytes) -> None:
        try:
            if data:
                self._sock.send(data)
            while not question.over:
                for message in split(memoryview(self._sock.recv(LARGEST))):
                    question.take(message)
        except (OSError, MalformedMessage) as error:
            raise _unanswered(error) from error

    def _next(self) -> int:
        self._sequence += 1
        return self._sequence


def listed() -> Table:
    """The addresses and interfaces of this host.

    :raises AddressError: the kernel does not list them.
    """
    with BlockingRequests(HostSockets()) as kernel:
        links = kernel.listing(all_links(), read_new_link)
        return table_of(links, kernel.listing(all_addresses(), read_new_address))


def table_of(links: Iterable[LinkMessage], addresses: Iterable[AddressMessage]) -> Table:
    """What was listed, for whoever is not told what changes."""
    table = Table(lambda: 0.0, lambda what: None)
    table.replace(links, addresses)
    return table


def _unanswered(error: OSError | MalformedMessage) -> AddressError:
    return AddressError(f"It cannot be asked: {error}.", getattr(error, "errno", None) or 0)
