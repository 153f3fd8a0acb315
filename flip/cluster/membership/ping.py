"""ICMP sockets for pinging witnesses, and diagnosis of missing privileges.

Linux has ping sockets (SOCK_DGRAM, IPPROTO_ICMP), which only require a group in
`net.ipv4.ping_group_range` (which also covers IPv6). Otherwise a raw socket is needed.
"""

from __future__ import annotations

import errno
import os
import random
import socket
import struct
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, NamedTuple

from twisted.internet.defer import maybeDeferred
from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.container import Remedy
from flip.base.descriptors import free
from flip.base.log import Logger
from flip.base.socket_filters import (
    EQUAL,
    GIVE,
    INDEX_AFTER_IPV4_HEADER,
    LOAD_BYTE_INDEXED,
    LOAD_INDEXED,
    SET_INDEX,
    WHOLE,
    attach_filter,
)
from flip.cluster.membership import icmp
from flip.cluster.membership.port import mark
from flip.cluster.membership.witness import Answered
from flip.errors import CannotPing

GROUPS = "net.ipv4.ping_group_range"

IP_RECVERR = 11  # Linux, <linux/in.h>
IPV6_RECVERR = 25  # <linux/in6.h>
MSG_ERRQUEUE = 0x2000  # <linux/socket.h>
_EXTENDED_ERROR = struct.Struct("=IBBBBII")  # struct sock_extended_err, <linux/errqueue.h>
_CONTROL_BUFFER = 512  # bytes for the control messages of one error report
_ERRORS = {(socket.IPPROTO_IP, IP_RECVERR), (socket.IPPROTO_IPV6, IPV6_RECVERR)}
_NOT_PERMITTED = (errno.EPERM, errno.EACCES)
# The errors of a kernel that lacks this type of socket.
_NOT_KNOWN = (errno.EPROTONOSUPPORT, errno.EINVAL, errno.EPROTOTYPE, errno.ESOCKTNOSUPPORT)

BURST = 64  # packets read per event-loop iteration
LARGEST = 1024  # the most bytes read of a packet; a longer one is no reply to flip's pings

_log = Logger()


class PingSocket(NamedTuple):
    """An ICMP socket.

    :ivar raw: whether it is a raw socket, which receives the replies to all nodes on this host,
        for IPv4 including the IP header.
    """

    socket: socket.socket
    raw: bool


def open_ping_socket(family: int) -> PingSocket:
    """Open a non-blocking ICMP socket marked CS6; the caller must close it.

    :raises CannotPing: this process lacks the privilege; the message says how to grant it.
    :raises OSError: the host does not support the family, or no file descriptor is available.
    """
    protocol = socket.IPPROTO_ICMPV6 if family == socket.AF_INET6 else socket.IPPROTO_ICMP
    for kind in (socket.SOCK_DGRAM, socket.SOCK_RAW):
        try:
            sock = socket.socket(family, kind, protocol)
        except OSError as error:
            if error.errno not in _NOT_PERMITTED + _NOT_KNOWN:
                raise
            continue
        sock.setblocking(False)
        mark(sock)
        _report_errors(sock)
        is_raw = kind == socket.SOCK_RAW
        if is_raw:
            _receive_only_replies(sock)
        return PingSocket(sock, raw=is_raw)
    raise CannotPing(
        f"flip needs CAP_NET_RAW ({Remedy.PING}), or one of its groups"
        f" ({_groups()}) in {GROUPS}: sysctl -w {GROUPS}='0 2147483647'."
    )


def complaint(families: Iterable[int]) -> str | None:
    """Return why this process cannot ping these address families, or None if it can."""
    for family in sorted(set(families)):
        try:
            open_ping_socket(family).socket.close()
        except CannotPing as error:
            return str(error)
        except OSError as error:
            return f"cannot open an ICMP socket: {error.strerror}"
    return None


def reported(opened: socket.socket) -> list[tuple[str, str]]:
    """Drain the socket's error queue and return (address, error message) pairs.

    Until the queue is drained, the kernel keeps waking this process.
    """
    errors: list[tuple[str, str]] = []
    while True:
        try:
            _, controls, _, address = opened.recvmsg(LARGEST, _CONTROL_BUFFER, MSG_ERRQUEUE)
        except OSError:  # the queue is empty, or this platform has none
            return errors
        for level, kind, data in controls:
            if (level, kind) in _ERRORS and len(data) >= _EXTENDED_ERROR.size:
                error_number, *_ = _EXTENDED_ERROR.unpack_from(data)
                errors.append((asked(address), os.strerror(error_number)))


def asked(address: tuple[Any, ...]) -> str:
    """Return a socket address in configuration syntax, with the zone if it is link-local."""
    host: str = address[0]
    scope = address[3] if len(address) == 4 else 0  # only IPv6 has a scope ID
    if not scope or "%" in host:
        return host
    try:
        return f"{host}%{socket.if_indextoname(scope)}"
    except OSError:  # the interface has been deleted since the packet arrived
        return f"{host}%{scope}"


def _socket_address(address: str) -> tuple[Any, ...]:
    """Return the destination for an address in configuration syntax; the inverse of `asked`.

    Python discards the zone of "fe80::1%eth0", so the interface must be passed as the scope ID.

    :raises OSError: the host has no such interface.
    """
    host, _, interface = address.partition("%")
    if not interface:
        return host, 0
    return host, 0, 0, socket.if_nametoindex(interface)


def _report_errors(sock: socket.socket) -> None:
    """Enable the ICMP error queue, because "no route to host" says more than a timeout."""
    try:
        if sock.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, IPV6_RECVERR, 1)
        else:
            sock.setsockopt(socket.IPPROTO_IP, IP_RECVERR, 1)
    except OSError:
        pass  # not Linux: errors appear as timeouts


def _receive_only_replies(sock: socket.socket) -> None:
    """Filter a raw socket for echo replies with flip's tag.

    Otherwise all of the host's ICMP would wake this process, such as each client's ping to a VIP.
    Error reports have their own queue, which no filter affects.
    """
    if sock.family == socket.AF_INET6:  # its packets lack the IP header
        kind = icmp.V6
        find_message = (SET_INDEX, 0, 0, 0)
    else:
        kind = icmp.V4
        find_message = (INDEX_AFTER_IPV4_HEADER, 0, 0, 0)
    program = [
        find_message,
        (LOAD_BYTE_INDEXED, 0, 0, 0),
        (EQUAL, 0, 3, kind.reply),
        (LOAD_INDEXED, 0, 0, icmp.TAG_OFFSET),
        (EQUAL, 0, 1, int.from_bytes(icmp.TAG)),
        (GIVE, 0, 0, WHOLE),
        (GIVE, 0, 0, 0),
    ]
    with suppress(OSError):  # not Linux: this process discards the other packets
        attach_filter(sock, program)


def _groups() -> str:
    return ", ".join(str(group) for group in sorted({os.getegid(), *os.getgroups()}))


class Pinger:
    """Sends pings over one lazily opened socket per address family.

    :param reactor: an `IReactorFDSet`.
    :param opening: opens a socket; tests replace the default.
    """

    def __init__(
        self,
        reactor: Any,
        rng: random.Random,
        opening: Callable[[int], PingSocket] = open_ping_socket,
    ) -> None:
        self._reactor = reactor
        self._rng = rng
        self._opening = opening
        self._answered: Answered | None = None  # None unless started
        self._readers: dict[int, _IcmpReader] = {}  # by address family
        self._pinged_addresses: set[str] = set()
        self._errors: dict[str, str] = {}  # last error per address, cleared by a reply

    def start(self, answered: Answered) -> None:
        """Start listening; `answered` is called with the address and nonce of each reply."""
        self._answered = answered

    def ask(self, address: str, nonce: int) -> None:
        """Send one echo request; a send error is reported through `trouble`."""
        if self._answered is None:
            return
        self._pinged_addresses.add(address)
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        try:
            reader = self._readers.get(family)
            if reader is None:
                reader = self._open(family)
                self._readers[family] = reader
            reader.send(address, nonce)
        except CannotPing as error:
            self._record_error(address, str(error))
        except OSError as error:
            self._record_error(address, error.strerror or str(error))

    def stop(self) -> None:
        """Close the sockets and stop sending."""
        self._answered = None
        readers = list(self._readers.values())
        self._readers = {}
        for reader in readers:
            reader.close()

    @property
    def trouble(self) -> str | None:
        """The last known error of each failing address, or None if there is none."""
        if not self._errors:
            return None
        return "; ".join(f"{address}: {text}" for address, text in self._errors.items())

    def _open(self, family: int) -> _IcmpReader:
        reader = _IcmpReader(self._reactor, self._rng, family, self._opening(family), self)
        self._reactor.addReader(reader)
        return reader

    def answered(self, address: str, nonce: int) -> None:
        """Clear the address's error and pass an echo reply on to the listener."""
        self._errors.pop(address, None)
        if self._answered is not None:
            self._answered(address, nonce)

    def undelivered(self, address: str, text: str) -> None:
        """Record an ICMP error report for a ping.

        Reports can be forged, so they are only diagnostic. Reachability depends on replies alone.
        """
        # A raw socket also receives errors for other processes.
        if address in self._pinged_addresses:
            self._record_error(address, text)

    def _record_error(self, address: str, text: str) -> None:
        if self._errors.get(address) != text:
            self._errors[address] = text
            _log.warn("cannot ping {address}: {text}", address=address, text=text)


@implementer(IReadDescriptor)
class _IcmpReader:
    """The reactor's read descriptor for one ICMP socket."""

    def __init__(
        self, reactor: Any, rng: random.Random, family: int, opened: PingSocket, owner: Pinger
    ) -> None:
        self._reactor = reactor
        self._socket = opened.socket
        self._raw = opened.raw
        self._family = family
        self._kind = icmp.V6 if family == socket.AF_INET6 else icmp.V4
        self._identifier = rng.getrandbits(16)  # on a ping socket, the kernel overrides it
        self._sequence = 0
        self._owner = owner
        self._closed = False

    def send(self, address: str, nonce: int) -> None:
        """Send one echo request.

        :raises OSError: the kernel rejects the packet, or the address names a missing interface.
        """
        packet = icmp.request(self._kind, self._identifier, self._sequence, nonce)
        self._sequence += 1
        self._socket.sendto(packet, _socket_address(address))

    def close(self) -> None:
        self._closed = True
        free(self._reactor, self, self._socket.close)

    def fileno(self) -> int:
        """Return the file descriptor, or -1 once closed."""
        return self._socket.fileno()

    def logPrefix(self) -> str:
        """Return the prefix for Twisted's log."""
        return "ping"

    def doRead(self) -> None:
        """Read up to `BURST` pending packets."""
        maybeDeferred(self._read).addErrback(
            lambda failure: _log.failure("unexpected error while receiving a ping reply", failure)
        )

    def connectionLost(self, reason: Failure) -> None:
        """Drain the error queue and resume; the reactor mistakes an error for a disconnect."""
        if self._closed:
            return
        self._read_reports()
        self._reactor.addReader(self)

    def _read(self) -> None:
        for _ in range(BURST):
            if self._closed:
                return
            try:
                packet, address = self._socket.recvfrom(LARGEST)
            except BlockingIOError:
                return
            except OSError:  # an ICMP error report is queued
                self._read_reports()
                return
            self._handle_packet(packet, asked(address))

    def _read_reports(self) -> None:
        for address, text in reported(self._socket):
            self._owner.undelivered(address, text)

    def _handle_packet(self, packet: bytes, address: str) -> None:
        if self._raw and self._family == socket.AF_INET:
            packet = icmp.without_ip_header(packet)
        reply = icmp.read_reply(self._kind, packet)
        # A ping socket receives only its own replies, with an identifier chosen by the kernel.
        if reply is not None and (not self._raw or reply.identifier == self._identifier):
            self._owner.answered(address, reply.nonce)
