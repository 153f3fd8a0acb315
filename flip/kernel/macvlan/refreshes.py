"""The frames that keep a virtual MAC known to the switches, and those that other hosts send for it.

A RARP request from the virtual MAC refreshes the switches' tables. Its padding names the sender, by
the MAC address of the macvlan's parent. A host thus recognizes its own frames if a bridge or a bond
reflects them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping

from flip.base.socket_filters import (
    AT_LEAST,
    EQUAL,
    GIVE,
    LOAD,
    LOAD_HALF,
    WHOLE,
    Program,
    attach_filter,
)
from flip.kernel.arp_ndp.frames import reverse_request
from flip.kernel.arp_ndp.tokens import ARP_END, MAGIC
from flip.kernel.interface import Link, Macvlan
from flip.kernel.sockets import Sock, socket_error

MOST_FRAMES = 512  # in one `read`; more than the default receive buffer holds
MOST_FILTERED = 256  # macvlans in a filter, whose size the kernel limits

_SOURCE = slice(6, 12)  # of an Ethernet frame
_SENDER = ARP_END + len(MAGIC)
_END = _SENDER + 6

_LOAD_LENGTH = 0x80  # BPF_LD|W|LEN
_PACKET_TYPE = 0xFFFFF004  # SKF_AD_OFF + SKF_AD_PKTTYPE
_BROADCAST = 1  # PACKET_BROADCAST; a frame of a VLAN that the host lacks has a different type
_ACCEPT = (GIVE, 0, 0, WHOLE)
_DROP = (GIVE, 0, 0, 0)


def refresh_frame(macvlan: Macvlan, links: Mapping[str, Link]) -> bytes:
    """Return this host's refresh for a macvlan."""
    parent = links.get(macvlan.parent)
    return reverse_request(macvlan.mac) + (MAGIC + parent.mac if parent else b"")


class ForeignRefreshes:
    """Collects the refreshes that other hosts send from this host's virtual MACs.

    The kernel drops all other frames, and the socket is polled, so no frame wakes the process.

    :param opened: opens a socket for RARP, on first use.
    :param links: a live view of the host's interfaces.
    """

    def __init__(self, opened: Callable[[], Sock], links: Mapping[str, Link]) -> None:
        self._opened = opened
        self._links = links
        self._sock: Sock | None = None
        self._program: Program = ()

    def read(self, macvlans: Collection[Macvlan]) -> dict[Macvlan, str | None]:
        """See `flip.kernel.interface.Kernel.foreign_refreshes`."""
        if self._sock is None and not macvlans:
            return {}
        parents = {macvlan.parent for macvlan in macvlans} & self._links.keys()
        program = _filter(macvlans, {self._links[name].mac for name in parents})
        try:
            self._sock = self._sock or self._opened()
            if program != self._program:
                attach_filter(self._sock, program)
                self._program = program
            senders = {(name, frame[_SOURCE]): _sender(frame) for name, frame in _read(self._sock)}
        except OSError as error:
            raise socket_error("Cannot receive RARP", error) from error
        # Linux passes a broadcast from a macvlan's own address to that macvlan or, in some modes,
        # to its parent. Any other interface is on a different LAN, which may use the same address.
        return {
            macvlan: senders[name, macvlan.mac]
            for macvlan in macvlans
            for name in (macvlan.name, macvlan.parent)
            if (name, macvlan.mac) in senders
        }

    def close(self) -> None:
        """Close the socket, which blocks for some milliseconds."""
        if self._sock is not None:
            self._sock.close()
        self._sock = None
        self._program = ()


def _read(sock: Sock) -> Iterator[tuple[str, bytes]]:
    """Yield the waiting frames, each with the name of its interface."""
    for _ in range(MOST_FRAMES):
        try:
            frame, _ancillary, _flags, (interface, *_) = sock.recvmsg(_END, 0)
        except BlockingIOError:
            return
        yield interface, frame


def _sender(frame: bytes) -> str | None:
    return frame[_SENDER:_END].hex(":") if frame[ARP_END:_SENDER] == MAGIC else None


def _filter(macvlans: Collection[Macvlan], own_senders: Collection[bytes]) -> Program:
    """Return a program that accepts broadcasts from the virtual MACs, except this host's own."""
    program = [(LOAD, 0, 0, _PACKET_TYPE), (EQUAL, 1, 0, _BROADCAST), _DROP]
    for sender in sorted(own_senders):
        program += [
            (_LOAD_LENGTH, 0, 0, 0),  # a load beyond its end would drop a frame without padding
            (AT_LEAST, 0, 5, _END),
            (LOAD_HALF, 0, 0, _SENDER),
            (EQUAL, 0, 3, int.from_bytes(sender[:2])),
            (LOAD, 0, 0, _SENDER + 2),
            (EQUAL, 0, 1, int.from_bytes(sender[2:6])),
            _DROP,
        ]
    if len(macvlans) > MOST_FILTERED:
        return [*program, _ACCEPT]
    program.append((LOAD, 0, 0, _SOURCE.stop - 4))  # `read` compares the whole address
    for macvlan in macvlans:
        program += [(EQUAL, 0, 1, int.from_bytes(macvlan.mac[-4:])), _ACCEPT]
    return [*program, _DROP]
