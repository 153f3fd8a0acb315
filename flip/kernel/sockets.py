"""The sockets of this layer, as Linux opens them."""

from __future__ import annotations

import errno
import socket
import struct
from array import array
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Protocol

from flip.kernel import frames
from flip.kernel.interface import PROTOCOL
from flip.kernel.rtnetlink import REPEATED

NETLINK_ROUTE, NETLINK_SOCK_DIAG = 0, 4
SOL_NETLINK, NETLINK_CAP_ACK, NETLINK_EXT_ACK = 270, 10, 11
SO_PRIORITY, SO_ATTACH_FILTER, SO_RCVBUFFORCE = 12, 26, 33
INTERNETWORK_CONTROL = 6  # the priority that CS6 means on a VLAN or in a queueing discipline
NETLINK_GET_STRICT_CHK = 12
NEW_ROUTE, DELETE_ROUTE, NEW_RULE, DELETE_RULE = 24, 25, 32, 33
HOST_PROTOCOLS = (2, 3, 4, 16)  # of routes: kernel, boot, static, dhcp
ICMPV6_FILTER, IPV6_RECVPKTINFO, IPV6_RECVHOPLIMIT = 1, 49, 51

# The kernel drops news when its queue is full: this one holds about 10,000 (measured), for the
# time in which this process stands still.
RECEIVE_BUFFER = 4 * 1024 * 1024  # bytes; the kernel doubles it
LARGEST = 256 * 1024  # bytes of one datagram; the kernel's own limit is smaller

# Berkeley's packet filters, for SO_ATTACH_FILTER.
LOAD, EQUAL, GIVE = 0x20, 0x15, 0x06  # BPF_LD|W|ABS, BPF_JMP|JEQ|K, BPF_RET|K
LOAD_HALF, LOAD_BYTE = 0x28, 0x30  # BPF_LD|H|ABS, BPF_LD|B|ABS
WHOLE = 0xFFFFFFFF  # bytes to give: all there are


class Sock(Protocol):
    """What is used of a `socket.socket`."""

    def fileno(self) -> int: ...
    def close(self) -> None: ...
    def settimeout(self, seconds: float, /) -> None: ...
    def send(self, data: bytes, /) -> int: ...
    def sendto(self, data: bytes, address: Any, /) -> int: ...
    def recv(self, size: int, /) -> bytes: ...
    def recvfrom_into(self, buffer: Any, nbytes: int, flags: int, /) -> tuple[int, Any]: ...
    def recvmsg(self, size: int, ancillary: int, /) -> tuple[bytes, list[Any], int, Any]: ...
    def setsockopt(self, level: int, option: int, value: Any, /) -> None: ...


class Sockets(Protocol):
    """Opens sockets; each call raises `OSError` where the kernel does not give one."""

    def netlink(self, groups: int) -> Sock:
        """To the kernel's routing tables, member of these groups."""

    def diagnosis(self) -> Sock:
        """To what the kernel tells of sockets."""

    def packets(self) -> Sock:
        """Sends Ethernet frames, receives none."""

    def headless(self) -> Sock:
        """Sends packets for which the kernel makes the link's header, receives none."""

    def arp(self) -> Sock:
        """Receives the ARP frames of all interfaces, once `listen_to_arp` says so."""

    def advertisements(self) -> Sock:
        """Receives ICMPv6, once `listen_to_advertisements` says so."""


class HostSockets:
    """The sockets of this host, all non-blocking."""

    def netlink(self, groups: int) -> socket.socket:
        return self._netlink(NETLINK_ROUTE, groups)

    def diagnosis(self) -> socket.socket:
        return self._netlink(NETLINK_SOCK_DIAG, 0)

    def _netlink(self, protocol: int, groups: int) -> socket.socket:
        if not hasattr(socket, "AF_NETLINK"):
            raise OSError(errno.EAFNOSUPPORT, "only Linux has netlink")
        opened = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
        try:
            opened.setblocking(False)
            _enlarge(opened)
            opened.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
            opened.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
            with suppress(OSError):  # since Linux 4.20: the kernel filters route listings
                opened.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)
            if groups:
                _pass_over_renewals(opened)
            opened.bind((0, groups))
        except OSError:
            opened.close()
            raise
        return opened

    def packets(self) -> socket.socket:
        return self._sending(socket.SOCK_RAW)

    def headless(self) -> socket.socket:
        return self._sending(socket.SOCK_DGRAM)

    def _sending(self, kind: int) -> socket.socket:
        opened = socket.socket(socket.AF_PACKET, kind, 0)
        opened.setblocking(False)
        opened.setsockopt(socket.SOL_SOCKET, SO_PRIORITY, INTERNETWORK_CONTROL)
        return opened

    def arp(self) -> socket.socket:
        protocol = socket.htons(frames.ETHERTYPE_ARP)
        opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, protocol)
        opened.setblocking(False)
        listen_to_arp(opened, False)
        return opened

    def advertisements(self) -> socket.socket:
        opened = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        opened.setblocking(False)
        listen_to_advertisements(opened, False)
        opened.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
        opened.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVHOPLIMIT, 1)
        return opened


class FrameSockets:
    """Sends frames at once.

    :param opened: opens a socket for those whose link's header is left to the kernel.
    """

    def __init__(self, sock: Sock, opened: Callable[[], Sock]) -> None:
        self._sock = sock
        self._opened = opened
        self._headless: Sock | None = None

    def send(self, interface: str, frame: bytes) -> None:
        """Send one.

        :raises OSError: the interface is gone or down, or the queue is full.
        """
        if isinstance(frame, frames.CookedFrame):
            from flip.kernel import cooked_socket

            self._headless = self._headless or self._opened()
            cooked_socket.send(self._headless.fileno(), interface, *frame.parts)
        else:
            self._sock.sendto(frame, (interface, 0))

    def close(self) -> None:
        """Send nothing more."""
        self._sock.close()
        if self._headless is not None:
            self._headless.close()


def listen_to_arp(sock: Sock, listening: bool) -> None:
    """Let the kernel drop all ARP here, or all that names no sender's address.

    A socket that is closed costs 8 to 28 ms of waiting for the kernel's readers, so it is kept.
    """
    sender = 14 + 14  # the sender's IPv4 address, after Ethernet's header
    _filter(
        sock,
        [(LOAD, 0, 0, sender), (EQUAL, 1, 0, 0), (GIVE, 0, 0, WHOLE), (GIVE, 0, 0, 0)]
        if listening
        else [(GIVE, 0, 0, 0)],
    )


def _pass_over_renewals(sock: Sock) -> None:
    """Let the kernel keep the news of what flip renews, and of what it changes in bulk.

    A thousand of them would be a thousand datagrams each second. Those of IPv6 come all the same:
    Linux gives them no number.
    """
    sequence = 8  # where a message of netlink has its sequence number; this one reads alike
    _filter(  # in either order of bytes
        sock,
        [(LOAD, 0, 0, sequence), (EQUAL, 0, 1, REPEATED), (GIVE, 0, 0, 0), (GIVE, 0, 0, WHOLE)],
    )


def listen_to_routing(sock: Sock) -> None:
    """Receive changes of rules, and of routes except those of routing daemons.

    A router has hundreds of thousands of routes, and some that change all the time.
    """
    kind, origin = 4, 16 + 5  # where a message has its kind, and that of a route its protocol
    wanted = (PROTOCOL, *HOST_PROTOCOLS)
    _filter(
        sock,
        [
            (LOAD_HALF, 0, 0, kind),
            (EQUAL, len(wanted) + 3, 0, socket.htons(NEW_RULE)),
            (EQUAL, len(wanted) + 2, 0, socket.htons(DELETE_RULE)),
            (LOAD_BYTE, 0, 0, origin),
            *((EQUAL, len(wanted) - at, 0, protocol) for at, protocol in enumerate(wanted)),
            (GIVE, 0, 0, 0),
            (GIVE, 0, 0, WHOLE),
        ],
    )


listen_to_removals = listen_to_routing  # its released name


def _filter(sock: Sock, program: Sequence[tuple[int, int, int, int]]) -> None:
    code = array("B", b"".join(struct.pack("=HBBI", *instruction) for instruction in program))
    pointer = struct.pack("@HP", len(program), code.buffer_info()[0])
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, pointer)


def listen_to_advertisements(sock: Sock, listening: bool) -> None:
    """Let the kernel drop all ICMPv6 here, or all but neighbours' advertisements."""
    blocked = [0xFFFFFFFF] * 8
    if listening:
        word, bit = divmod(frames.NEIGHBOUR_ADVERTISEMENT, 32)
        blocked[word] &= ~(1 << bit)
    sock.setsockopt(socket.IPPROTO_ICMPV6, ICMPV6_FILTER, struct.pack("=8I", *blocked))


def _enlarge(sock: socket.socket) -> None:
    try:
        sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER)
    except PermissionError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
