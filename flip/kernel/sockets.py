"""Opens and configures the netlink, packet and ICMPv6 sockets that this package uses."""

from __future__ import annotations

import errno
import socket
import struct
from array import array
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Protocol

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
SO_ATTACH_FILTER = 26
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
LARGEST = 256 * 1024  # bytes per datagram; the kernel's own limit is smaller

# Classic BPF opcodes, for SO_ATTACH_FILTER.
LOAD, EQUAL, GIVE = 0x20, 0x15, 0x06  # BPF_LD|W|ABS, BPF_JMP|JEQ|K, BPF_RET|K
LOAD_HALF, LOAD_BYTE = 0x28, 0x30  # BPF_LD|H|ABS, BPF_LD|B|ABS
ABOVE, AT_LEAST = 0x25, 0x35  # BPF_JMP|JGT|K, BPF_JMP|JGE|K
WHOLE = 0xFFFFFFFF  # filter result: accept the whole packet
Program = Sequence[tuple[int, int, int, int]]  # opcode, jumps if true and if false, operand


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

    def advertisements(self) -> Sock:
        """Open a socket that receives ICMPv6 once `listen_to_advertisements` enables it."""


class HostSockets:
    """The factory for real sockets, all of them non-blocking."""

    def netlink(self, groups: int) -> socket.socket:
        return self._netlink(NETLINK_ROUTE, groups)

    def diagnosis(self) -> socket.socket:
        return self._netlink(NETLINK_SOCK_DIAG, 0)

    def netfilter(self) -> socket.socket:
        opened = self._netlink(NETLINK_NETFILTER, 0)
        with suppress(PermissionError):  # a transaction is a single datagram
            opened.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, RECEIVE_BUFFER)
        return opened

    def _netlink(self, protocol: int, groups: int) -> socket.socket:
        if not hasattr(socket, "AF_NETLINK"):
            raise OSError(errno.EAFNOSUPPORT, "only Linux has netlink")
        opened = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
        try:
            opened.setblocking(False)
            _enlarge(opened)
            opened.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
            opened.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
            with suppress(OSError):  # since Linux 4.20: the kernel filters route dumps
                opened.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)
            if groups:
                _ignore_renewals(opened)
            opened.bind((0, groups))
        except OSError:
            opened.close()
            raise
        return opened

    def packets(self) -> socket.socket:
        return self._sending(socket.SOCK_RAW)

    def cooked(self) -> socket.socket:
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
        _enlarge(opened)
        listen_to_arp(opened, False)
        return opened

    def advertisements(self) -> socket.socket:
        opened = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        opened.setblocking(False)
        _enlarge(opened)
        listen_to_advertisements(opened, False)
        opened.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
        opened.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVHOPLIMIT, 1)
        return opened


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
    sender, target = 14 + 14, 14 + 24  # offsets of the IPv4 addresses, with the Ethernet header
    accept = (GIVE, 0, 0, WHOLE)
    drop = (GIVE, 0, 0, 0)
    not_a_probe = [(LOAD, 0, 0, sender), (EQUAL, 0, 1, 0), drop]
    if tokens:
        # A load beyond the end of a frame drops it, which is right for any other probe.
        with_token = [(LOAD, 0, 0, ARP_END), (EQUAL, 0, 1, int.from_bytes(MAGIC, "big")), accept]
        not_a_probe = [(LOAD, 0, 0, sender), (EQUAL, 0, len(with_token) + 1, 0), *with_token, drop]
    if probes:
        attach_filter(sock, [accept])
        return
    if listening or not ranges:
        attach_filter(sock, [*not_a_probe, accept] if listening else [drop])
        return
    broadcast = [(LOAD, 0, 0, 0), (EQUAL, 1, 0, 0xFFFFFFFF), drop]
    in_range = [
        instruction
        for low, high in ranges
        for instruction in ((AT_LEAST, 0, 2, low), (ABOVE, 1, 0, high), accept)
    ]
    attach_filter(
        sock, [*broadcast, *not_a_probe, *in_range, (LOAD, 0, 0, target), *in_range, drop]
    )


def _ignore_renewals(sock: Sock) -> None:
    """Filter out the notifications caused by flip's own renewals and bulk changes.

    A thousand addresses would cause a thousand datagrams per second. IPv6 notifications still
    arrive, because Linux does not set their sequence number.
    """
    sequence = 8  # offset of the netlink sequence number; REPEATED is the same in either byte order
    attach_filter(
        sock,
        [(LOAD, 0, 0, sequence), (EQUAL, 0, 1, REPEATED), (GIVE, 0, 0, 0), (GIVE, 0, 0, WHOLE)],
    )


def listen_to_routing(sock: Sock) -> None:
    """Receive changes of rules, and of routes except those of routing daemons.

    A router has hundreds of thousands of routes, and some that change all the time.
    """
    kind, origin = 4, 16 + 5  # offsets of the message type and of a route's protocol
    wanted = (PROTOCOL, *HOST_PROTOCOLS)
    attach_filter(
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


def assembled(program: Program) -> bytes:
    """Return a classic BPF program in the kernel's format."""
    return b"".join(struct.pack("=HBBI", *instruction) for instruction in program)


def attach_filter(sock: Sock, program: Program) -> None:
    code = array("B", assembled(program))
    pointer = struct.pack("@HP", len(program), code.buffer_info()[0])
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, pointer)


def listen_to_advertisements(sock: Sock, listening: bool, *, solicitations: bool = False) -> None:
    """Filter an ICMPv6 socket to receive neighbour advertisements, solicitations, or nothing."""
    blocked = [0xFFFFFFFF] * 8
    kinds = {
        frames.NEIGHBOUR_ADVERTISEMENT: listening,
        frames.NEIGHBOUR_SOLICITATION: solicitations,
    }
    for kind, wanted in kinds.items():
        word, bit = divmod(kind, 32)
        blocked[word] &= ~(wanted << bit)
    sock.setsockopt(socket.IPPROTO_ICMPV6, ICMPV6_FILTER, struct.pack("=8I", *blocked))


def _enlarge(sock: socket.socket) -> None:
    try:
        sock.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER)
    except PermissionError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
