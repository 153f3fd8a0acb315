"""Reads netlink dumps piece by piece, so that the caller can pause or give up."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from flip.errors import AddressError, MalformedMessage
from flip.kernel.netlink.queries import Listing
from flip.kernel.netlink.rtnetlink import Message, Request, frame, split
from flip.kernel.sockets import LARGEST, Sock


class DumpReader:
    """Runs any number of dumps at once, each on a socket of its own.

    It reuses the sockets, because closing one of netfilter waits for the kernel to clean up after
    recent transactions.
    """

    def __init__(self, opened: Callable[[], Sock]) -> None:
        self._opened = opened
        self._idle: list[Sock] = []
        self._closed = False

    def read[T](self, request: Request, parse: Callable[[Message], T]) -> Iterator[list[T]]:
        """Yield the parsed entries of each datagram; the kernel has each ready when it is asked.

        :raises AddressError: the dump fails.
        """
        listing: Listing[Message] = Listing(1, lambda message: message)
        sock = None
        try:
            sock = self._idle.pop() if self._idle else self._opened()
            sock.send(frame(request, listing.sequence))
            while not listing.over:
                for message in split(memoryview(sock.recv(LARGEST))):
                    listing.take(message)
                yield list(map(parse, listing.entries))
                listing.entries.clear()
        except (OSError, MalformedMessage) as error:
            raise AddressError(f"Netlink dump failed: {error}.") from error
        finally:
            if sock is not None and listing.over and not self._closed:
                self._idle.append(sock)
            elif sock is not None:
                sock.close()
        if listing.refused.errno:
            raise AddressError(f"Netlink dump failed: {listing.refused}.", listing.refused.errno)

    def close(self) -> None:
        """Close the idle sockets now, and the others when their dumps end."""
        self._closed = True
        while self._idle:
            self._idle.pop().close()
