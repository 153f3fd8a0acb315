"""Collects the neighbours' replies to this host, for a caller that polls them.

The reactor does not watch these sockets, so a request and its reply cost the caller one wake-up
together. `flip.kernel.arp_ndp.probe` has the probes that must end as soon as a reply arrives.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator

from flip.kernel.arp_ndp.probe import ADVERTISEMENT, IPV6, READ, SIZE, read_arp
from flip.kernel.interface import Neighbour
from flip.kernel.netlink.rtnetlink import format_ip
from flip.kernel.sockets import Sock, Sockets, listen_to_replies, socket_error

_SOURCE_MAC = slice(6, 12)  # in an Ethernet header


class NeighbourReplies:
    """One socket for each IP version that has been asked in, for all interfaces."""

    def __init__(self, sockets: Sockets) -> None:
        self._sockets = sockets
        self._open: dict[int, Sock] = {}  # by IP version

    def expect(self, version: int) -> None:
        """Collect the replies of an IP version from now on.

        :raises AddressError: the socket cannot be opened.
        """
        if version in self._open:
            return
        try:
            sock = self._sockets.arp() if version == 4 else self._sockets.advertisement_frames()
            self._open[version] = sock
            listen_to_replies(sock, version)
        except OSError as error:
            raise socket_error("Cannot open a packet socket", error) from error

    def read(self) -> list[Neighbour]:
        """Return the sender of each reply since the last call, for up to `READ` per IP version."""
        return [
            neighbour
            for version, sock in self._open.items()
            for interface, frame in _queued(sock)
            if (neighbour := _sender(interface, frame, version))
        ]

    def close(self) -> None:
        """Close the sockets."""
        while self._open:
            _, sock = self._open.popitem()
            sock.close()


def _queued(sock: Sock) -> Iterator[tuple[str, bytes]]:
    """Yield the interface and the content of each queued frame."""
    for _ in range(READ):
        try:
            frame, _, _, (interface, *_) = sock.recvmsg(SIZE, 0)
        except OSError:  # none is left
            return
        yield interface, frame


def _sender(interface: str, frame: bytes, version: int) -> Neighbour | None:
    """Return the neighbour that has sent a reply, or None if the frame is too short to tell."""
    if version == 4:
        claim = read_arp(frame)
        return claim and Neighbour(interface, format_ip(socket.AF_INET, claim[1]), claim[0])
    if len(frame) < IPV6.size + ADVERTISEMENT.size:
        return None
    *_, target = ADVERTISEMENT.unpack_from(frame, IPV6.size)
    return Neighbour(interface, format_ip(socket.AF_INET6, target), frame[_SOURCE_MAC])
