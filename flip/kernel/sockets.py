"""Opens and configures the netlink, packet and ICMPv6 sockets that this package uses."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Protocol

from flip.base.socket_filters import (
    ABOVE,
    AT_LEAST,
    EQUAL,
    GIVE,
    LOAD,
    LOAD_BYTE,
    LOAD_HALF,
    WHOLE,
    Program,
    attach_filter,
)
from flip.errors import AddressError
from flip.kernel.arp_ndp import frames
from flip.kernel.arp_ndp.tokens import ARP_END, MAGIC
from flip.kernel.interface import PROTOCOL
from flip.kernel.netlink.route_messages import DELETE_RULE, NEW_RULE
from flip.kernel.netlink.rtnetlink import REPEATED

NETLINK_ROUTE = 0
NETLINK_SOCK_DIAG = 4
NETLINK_NETFILTER = 12
SOL_NETLINK = 270
NETLINK_CAP_ACK = 10
NETLINK_EXT_ACK = 11
SO_PRIORITY = 12
SO_SNDBUFFORCE = 32
SO_RCVBUFFORCE = 33
INTERNETWORK_CONTROL = 6  # the socket priority that corresponds to CS6 on a VLAN or in a qdisc
NETLINK_GET_STRICT_CHK = 12
HOST_PROTOCOLS = (2, 3, 4, 16)  # route protocols: kernel, boot, static, dhcp
ICMPV6_FILTER = 1
IPV6_RECVPKTINFO = 49
IPV6_RECVHOPLIMIT = 51

# The kernel drops notifications and frames when the receive buffer is full. This size holds about
# 10,000 (measured), to cover a stall of this process.
RECEIVE_BUFFER = 4 * 1024 * 1024  # bytes; the kernel doubles it
LARGEST = 256 * 1024  # the most bytes read as one datagram; the kernel's own limit is smaller

_ACCEPT = (GIVE, 0, 0, WHOLE)
_DROP = (GIVE, 0, 0, 0)

# Offsets in an Ethernet frame with an ARP packet. The Ethernet header has 14 bytes.
_DESTINATION_MAC = 0
_ARP_OPERATION = 14 + 6
_ARP_SENDER_IP = 14 + 14
_ARP_TARGET_IP = 14 + 24
# Offsets in an Ethernet frame with an IPv6 packet, whose header has 40 bytes.
_NEXT_HEADER = 14 + 6
_ICMPV6_TYPE = 14 + 40
_PACKET_TYPE = 0xFFFFF000 + 4  # SKF_AD_PKTTYPE, which is loaded like an offset
# Offsets in a netlink message. Its header, struct nlmsghdr, has 16 bytes.
_MESSAGE_TYPE = 4
_MESSAGE_SEQUENCE = 8
_ROUTE_PROTOCOL = 16 + 5  # rtm_protocol in struct rtmsg

_ONLY_ARP_REPLIES = [(LOAD_HALF, 0, 0, _ARP_OPERATION), (EQUAL, 0, 1, frames.REPLY), _ACCEPT, _DROP]
_ONLY_ADVERTISEMENTS = [
    (LOAD_BYTE, 0, 0, _NEXT_HEADER),
    (EQUAL, 0, 3, frames.ICMPV6),
    (LOAD_BYTE, 0, 0, _ICMPV6_TYPE),
    (EQUAL, 0, 1, frames.NEIGHBOUR_ADVERTISEMENT),
    _ACCEPT,
    _DROP,
]


class Sock(Protocol):
    """The subset of `socket.socket` that this package uses."""

    def fileno(self) -> int: ...
    def close(self) -> None: ...
    def getsockname(self) -> Any: ...
    def settimeout(self, seconds: float, /) -> None: ...
    def send(self, data: bytes, /) -> int: ...
    def sendto(self, data: bytes, address: Any, /) -> int: ...
    def recv(self, size: int, /) -> bytes: ...
    def recvfrom_into(self, buffer: Any, nbytes: int, flags: int, /) -> tuple[int, Any]: ...
    def recvmsg(self, size: int, ancillary: int, /) -> tuple[bytes, list[Any], int, Any]: ...
    def setsockopt(self, level: int, option: int, value: Any, /) -> None: ...


class Sockets(Protocol):
    """A socket factory; each method raises `OSError` if the socket cannot be opened."""

    def netlink(self, groups: int) -> Sock:
        """Open a NETLINK_ROUTE socket that is subscribed to these multicast groups."""

    def diagnosis(self) -> Sock:
        """Open a NETLINK_SOCK_DIAG socket."""

    def netfilter(self) -> Sock:
        """Open a NETLINK_NETFILTER socket."""

    def packets(self) -> Sock:
        """Open a send-only packet socket for Ethernet frames."""

    def cooked(self) -> Sock:
        """Open a send-only packet socket for which the kernel builds the link-layer header."""

    def arp(self) -> Sock:
        """Open a socket that receives ARP on all interfaces once `listen_to_arp` enables it."""

    def rarp(self) -> Sock:
        """Open a socket that receives RARP on all interfaces."""

    def advertisements(self) -> Sock:
        """Open a socket that receives ICMPv6 once `listen_to_advertisements` enables it."""

    def advertisement_frames(self) -> Sock:
        """Open a socket that receives neighbour advertisements, whatever their destination IP."""


class HostSockets:
    """The factory for real sockets, all of them non-blocking."""

    def netlink(self, groups: int) -> socket.socket:
        return self._netlink(NETLINK_ROUTE, groups)

    def diagnosis(self) -> socket.socket:
        return self._netlink(NETLINK_SOCK_DIAG, 0)

    def netfilter(self) -> socket.socket:
        sock = self._netlink(NETLINK_NETFILTER, 0)
        with suppress(PermissionError):  # a transaction is a single datagram
            sock.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, RECEIVE_BUFFER)
        return sock

    def _netlink(self, protocol: int, groups: int) -> socket.socket:
        if not hasattr(socket, "AF_NETLINK"):
            raise OSError(errno.EAFNOSUPPORT, "only Linux has netlink")
        sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
        try:
            sock.setblocking(False)
            _enlarge(sock)
            sock.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
            sock.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
            with suppress(OSError):  # since Linux 4.20: the kernel filters route dumps
                sock.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)
            if groups:
                _ignore_renewals(sock)
            sock.bind((0, groups))
        except OSError:
            sock.close()
            raise
        return sock

    def packets(self) -> socket.socket:
        return self._sending(socket.SOCK_RAW)

    def cooked(self) -> socket.socket:
        return self._sending(socket.SOCK_DGRAM)

    def _sending(self, kind: int) -> socket.socket:
        sock = socket.socket(socket.AF_PACKET, kind, 0)
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, SO_PRIORITY, INTERNETWORK_CONTROL)
        return sock

    def arp(self) -> socket.socket:
        protocol = socket.htons(frames.ETHERTYPE_ARP)
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, protocol)
        sock.setblocking(False)
        _enlarge(sock)
        listen_to_arp(sock, listening=False)
        return sock

    def rarp(self) -> socket.socket:
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(frames.ETHERTYPE_RARP))
        sock.setblocking(False)
        return sock

    def advertisements(self) -> socket.socket:
        sock = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        sock.setblocking(False)
        _enlarge(sock)
        listen_to_advertisements(sock, listening=False)
        sock.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
        sock.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVHOPLIMIT, 1)
        return sock

    def advertisement_frames(self) -> socket.socket:
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(frames.ETHERTYPE_IPV6))
        sock.setblocking(False)
        _enlarge(sock)
        attach_filter(sock, _ONLY_ADVERTISEMENTS)
        return sock


class FrameSockets:
    """Sends frames synchronously, on a raw or a cooked packet socket.

    :param opened: opens the socket for `frames.CookedFrame`s, on first use.
    """

    def __init__(self, sock: Sock, opened: Callable[[], Sock]) -> None:
        self._sock = sock
        self._opened = opened
        self._cooked: Sock | None = None

    def send(self, interface: str, frame: bytes) -> None:
        """Send one frame.

        :raises OSError: the interface is missing or down, or the transmit queue is full.
        """
        if isinstance(frame, frames.CookedFrame):
            from flip.kernel import cooked_socket

            self._cooked = self._cooked or self._opened()
            cooked_socket.send(self._cooked.fileno(), interface, *frame.parts)
        else:
            self._sock.sendto(frame, (interface, 0))

    def close(self) -> None:
        """Close the sockets."""
        self._sock.close()
        if self._cooked is not None:
            self._cooked.close()


def socket_error(failure: str, error: OSError) -> AddressError:
    """Return the error to raise for a failed system call, with its reason and its errno."""
    return AddressError(f"{failure}: {error.strerror}.", error.errno or 0)


def listen_to_arp(
    sock: Sock,
    listening: bool,
    ranges: Sequence[tuple[int, int]] = (),
    *,
    probes: bool = False,
    tokens: bool = False,
) -> None:
    """Filter a socket to receive ARP with a non-zero sender address, or only some of it.

    Closing a packet socket blocks for 8 to 28 ms in the kernel, so the socket stays open.

    :param ranges: while not `listening`, receive only broadcasts whose sender or target is in one
        of these inclusive ranges of IPv4 addresses.
    :param probes: receive all ARP, even without a sender address.
    :param tokens: also receive the probes that carry a token.
    """
    if probes:
        program: Program = [_ACCEPT]
    elif listening:
        program = [*_dropping_probes(except_tokens=tokens), _ACCEPT]
    elif ranges:
        program = _broadcasts_about(ranges, tokens=tokens)
    else:
        program = [_DROP]
    attach_filter(sock, program)


def listen_to_replies(sock: Sock, version: int) -> None:
    """Filter a packet socket to receive the ARP replies or advertisements to this host's MAC."""
    dropping_others = [(LOAD, 0, 0, _PACKET_TYPE), (EQUAL, 1, 0, socket.PACKET_HOST), _DROP]
    accepting = _ONLY_ARP_REPLIES if version == 4 else _ONLY_ADVERTISEMENTS
    attach_filter(sock, [*dropping_others, *accepting])


def _dropping_probes(*, except_tokens: bool) -> Program:
    """Return instructions that decide on ARP probes, and leave the sender's IP loaded otherwise."""
    for_probe = [_DROP]
    if except_tokens:
        # A load beyond the end of a frame drops it, which is right for any other probe.
        magic = int.from_bytes(MAGIC, "big")
        for_probe = [(LOAD, 0, 0, ARP_END), (EQUAL, 0, 1, magic), _ACCEPT, _DROP]
    return [(LOAD, 0, 0, _ARP_SENDER_IP), (EQUAL, 0, len(for_probe), 0), *for_probe]


def _broadcasts_about(ranges: Sequence[tuple[int, int]], *, tokens: bool) -> Program:
    """Return a program that accepts ARP broadcasts whose sender or target is in a range."""
    # The first 4 bytes of the destination are enough to recognize a broadcast.
    dropping_unicast = [(LOAD, 0, 0, _DESTINATION_MAC), (EQUAL, 1, 0, 0xFFFFFFFF), _DROP]
    accepting_ranges = [
        instruction
        for low, high in ranges
        for instruction in ((AT_LEAST, 0, 2, low), (ABOVE, 1, 0, high), _ACCEPT)
    ]
    return [
        *dropping_unicast,
        *_dropping_probes(except_tokens=tokens),
        *accepting_ranges,
        (LOAD, 0, 0, _ARP_TARGET_IP),
        *accepting_ranges,
        _DROP,
    ]


def _ignore_renewals(sock: Sock) -> None:
    """Filter out the notifications caused by flip's own renewals and bulk changes.

    A thousand addresses would cause a thousand datagrams per second. IPv6 notifications still
    arrive, because Linux does not set their sequence number.
    """
    # BPF loads in network byte order, but REPEATED is the same in either.
    attach_filter(sock, [(LOAD, 0, 0, _MESSAGE_SEQUENCE), (EQUAL, 0, 1, REPEATED), _DROP, _ACCEPT])


def listen_to_routing(sock: Sock) -> None:
    """Receive changes of rules, and of routes except those of routing daemons.

    A router has hundreds of thousands of routes, and some that change all the time.
    """
    wanted = (PROTOCOL, *HOST_PROTOCOLS)
    # Each comparison that is true jumps to `_ACCEPT`. From the first, that skips the second, the
    # load, one comparison per protocol and `_DROP`.
    attach_filter(
        sock,
        [
            (LOAD_HALF, 0, 0, _MESSAGE_TYPE),
            (EQUAL, len(wanted) + 3, 0, socket.htons(NEW_RULE)),
            (EQUAL, len(wanted) + 2, 0, socket.htons(DELETE_RULE)),
            (LOAD_BYTE, 0, 0, _ROUTE_PROTOCOL),
            *((EQUAL, len(wanted) - at, 0, protocol) for at, protocol in enumerate(wanted)),
            _DROP,
            _ACCEPT,
        ],
    )


def listen_to_advertisements(sock: Sock, listening: bool, *, solicitations: bool = False) -> None:
    """Filter an ICMPv6 socket to receive neighbour advertisements, solicitations, or nothing."""
    blocked = [0xFFFFFFFF] * 8  # struct icmp6_filter: one bit for each of the 256 message types
    kinds = {
        frames.NEIGHBOUR_ADVERTISEMENT: listening,
        frames.NEIGHBOUR_SOLICITATION: solicitations,
    }
    for kind, wanted in kinds.items():
        if wanted:
            word, bit = divmod(kind, 32)
            blocked[word] &= ~(1 << bit)
    sock.setsockopt(socket.IPPROTO_ICMPV6, ICMPV6_FILTER, struct.pack("=8I", *blocked))


def _enlarge(sock: socket.socket) -> None:
    """Enlarge the receive buffer; only CAP_NET_ADMIN may exceed net.core.rmem_max."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER)
    except PermissionError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
