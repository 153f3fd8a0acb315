"""Finds and resets TCP connections to this host's addresses, using sock_diag.

The formats are those of <linux/sock_diag.h> and <linux/inet_diag.h>.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable, Sequence
from contextlib import closing
from typing import NamedTuple

from flip.errors import MalformedMessage
from flip.kernel.queries import Listing
from flip.kernel.rtnetlink import (
    DUMP,
    ERROR,
    Message,
    Request,
    RequestResult,
    attribute,
    frame,
    pack,
    spelling,
    split,
    verdict,
)
from flip.kernel.sockets import LARGEST, Sock
from flip.log import Logger

MOST = 500  # connections per round, about 10 microseconds each: the reactor is blocked meanwhile
TOGETHER = 500  # addresses per dump
# Errors from a kernel without CONFIG_INET_DIAG or CONFIG_INET_DIAG_DESTROY.
UNABLE = {errno.ENOENT, errno.EOPNOTSUPP, errno.EPROTONOSUPPORT, errno.EAFNOSUPPORT}

# TCPDIAG_GETSOCK and SOCK_DESTROY. The former dumps both address families in one pass, which
# matters because the kernel takes 2 to 4 ms to scan its socket table.
DESCRIBE, DESTROY = 18, 21
WANTED = struct.Struct("=4x48xII")  # any family and identity; states
ABOUT = struct.Struct("=BB6x48s")  # family, protocol, identity
DESCRIBED = struct.Struct("=BB2x48s")  # family, state, identity
OWN_ADDRESS = slice(4, 20)  # within an identity: ports, addresses, interface, cookie
MAPPED = bytes(10) + b"\xff\xff"  # prefix of an IPv4-mapped address on a dual-stack socket
# States in which a reset notifies the remote end: ESTABLISHED, SYN_RECV, FIN_WAIT1, FIN_WAIT2 and
# CLOSE_WAIT. Never LISTEN, because the service must keep running.
STATES = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 5 | 1 << 8

# The kernel filters sockets with a bytecode program.
PROGRAM = 1  # INET_DIAG_REQ_BYTECODE
STEP = struct.Struct("=BBH")  # opcode, jump offset if true, jump offset if false
JUMP, OWN_ADDRESS_IS = 1, 7
HOST = struct.Struct("=BBxxi")  # family, prefix length, port; the address follows
ANY_PORT = -1

_log = Logger()


class TcpConnection(NamedTuple):
    """The local end of a TCP connection.

    :ivar ip: the local address.
    :ivar identity: the kernel's socket ID (inet_diag_sockid).
    """

    ip: str
    family: int
    identity: bytes


class TcpConnections:
    """Finds and resets TCP connections.

    The kernel replies synchronously, so no method has to wait.

    :param opened: opens a NETLINK_SOCK_DIAG socket.
    """

    def __init__(self, opened: Callable[[], Sock]) -> None:
        self._opened = opened
        self._supported = True
        self._warned = False

    def to(self, ips: Sequence[str]) -> list[TcpConnection]:
        """Return up to `MOST` connections to these addresses; none without kernel support."""
        found: list[TcpConnection] = []
        for at in range(0, len(ips), TOGETHER):
            if self._supported and len(found) < MOST:
                program = attribute(PROGRAM, matching(ips[at : at + TOGETHER]))
                found += self._dump(Request(DESCRIBE, DUMP, WANTED.pack(STATES, 0) + program))
        return found[:MOST]

    def reset(self, connections: Sequence[TcpConnection]) -> None:
        """Close connections, and send a TCP reset to each remote end."""
        requests = [
            frame(Request(DESTROY, 0, ABOUT.pack(family, socket.IPPROTO_TCP, identity)), 1)
            for _, family, identity in connections
        ]
        # The first request is sent alone, to find out whether the kernel supports it.
        try:
            with closing(self._opened()) as sock:
                for part in (requests[:1], requests[1:]):
                    if part and self._supported:
                        sock.send(b"".join(part))
                        self._read_errors(sock)
        except (OSError, MalformedMessage) as error:
            self._report_error(RequestResult(getattr(error, "errno", None) or 0, str(error)))

    def _dump(self, request: Request) -> list[TcpConnection]:
        listing = Listing(1, read)
        try:
            with closing(self._opened()) as sock:
                sock.send(frame(request, listing.sequence))
                while not listing.over and len(listing.entries) < MOST:
                    for message in split(memoryview(sock.recv(LARGEST))):
                        listing.take(message)
        except (OSError, MalformedMessage) as error:
            self._report_error(RequestResult(getattr(error, "errno", None) or 0, str(error)))
        if listing.refused.errno:
            self._report_error(listing.refused)
        return listing.entries

    def _read_errors(self, sock: Sock) -> None:
        """Read and report errors; the kernel does not acknowledge successful resets."""
        try:
            answers = list(split(memoryview(sock.recv(LARGEST))))
        except BlockingIOError:
            return
        refused = [verdict(answer) for answer in answers if answer.kind == ERROR]
        for one in refused:
            if one.errno not in (0, errno.ENOENT):  # ENOENT: the connection is already closed
                self._report_error(one)

    def _report_error(self, refused: RequestResult) -> None:
        self._supported = self._supported and refused.errno not in UNABLE
        if not self._warned:
            self._warned = True
            _log.warn(
                "cannot reset TCP connections to released addresses: {refused}",
                refused=refused,
            )


def matching(ips: Sequence[str]) -> bytes:
    """Return bytecode that selects the sockets whose local address is one of these."""
    program = b""
    for ip in reversed(ips):
        packed = pack(ip)
        family = socket.AF_INET6 if len(packed) == 16 else socket.AF_INET
        host = HOST.pack(family, 8 * len(packed), ANY_PORT) + packed
        size = STEP.size + len(host)
        # On a match, jump to the end, which accepts the socket. Otherwise continue with the next
        # address, or jump past the end, which rejects the socket.
        end = STEP.pack(JUMP, STEP.size, STEP.size + len(program)) if program else b""
        program = STEP.pack(OWN_ADDRESS_IS, size, size + STEP.size) + host + end + program
    return program


def read(message: Message) -> TcpConnection | None:
    """Parse a dump entry; return None for other message types.

    :raises MalformedMessage: the entry is truncated.
    """
    if message.kind != DESCRIBE:
        return None
    if len(message.payload) < DESCRIBED.size:
        raise MalformedMessage(f"truncated socket entry of {len(message.payload)} bytes")
    family, _, identity = DESCRIBED.unpack_from(message.payload)
    packed = identity[OWN_ADDRESS]
    if family == socket.AF_INET:
        ip = spelling(family, packed[:4])
    elif packed.startswith(MAPPED):
        ip = spelling(socket.AF_INET, packed[len(MAPPED) :])
    else:
        ip = spelling(socket.AF_INET6, packed)
    return TcpConnection(ip, family, identity)
