"""The TCP connections that somebody has to addresses of this host: found, and reset.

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
TOGETHER = 500  # addresses that one listing is about
# Of a kernel without CONFIG_INET_DIAG or CONFIG_INET_DIAG_DESTROY.
UNABLE = {errno.ENOENT, errno.EOPNOTSUPP, errno.EPROTONOSUPPORT, errno.EAFNOSUPPORT}

# TCPDIAG_GETSOCK, which lists both families in one go: the kernel takes 2 to 4 ms to go through all
# that could be there. And SOCK_DESTROY.
DESCRIBE, DESTROY = 18, 21
WANTED = struct.Struct("=4x48xII")  # any family and identity; states
ABOUT = struct.Struct("=BB6x48s")  # family, protocol, identity
DESCRIBED = struct.Struct("=BB2x48s")  # family, state, identity
OWN_ADDRESS = slice(4, 20)  # of an identity: ports, addresses, interface, cookie
MAPPED = bytes(10) + b"\xff\xff"  # before an IPv4 address, where a socket is for IPv6 as well
# Whose other end is told when they are reset: ESTABLISHED, SYN_RECV, FIN_WAIT1 and 2, CLOSE_WAIT.
# Never LISTEN: the service stays.
STATES = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 5 | 1 << 8

# The kernel picks sockets by a program.
PROGRAM = 1  # INET_DIAG_REQ_BYTECODE
STEP = struct.Struct("=BBH")  # operation, and where to go on: if it is so, and if not
JUMP, OWN_ADDRESS_IS = 1, 7
HOST = struct.Struct("=BBxxi")  # family, prefix length, port; the address follows
ANY_PORT = -1

_log = Logger()


class TcpConnection(NamedTuple):
    """One end of a connection.

    :ivar ip: the address of this host that it is to.
    :ivar identity: what the kernel knows it by.
    """

    ip: str
    family: int
    identity: bytes


class TcpConnections:
    """Finds and resets connections.

    The kernel answers while it is asked, so that nothing here waits.

    :param opened: opens a socket to the kernel's diagnosis of sockets.
    """

    def __init__(self, opened: Callable[[], Sock]) -> None:
        self._opened = opened
        self._able = True
        self._told = False

    def to(self, ips: Sequence[str]) -> list[TcpConnection]:
        """Those to these addresses, `MOST` at most; none where the kernel does not tell."""
        found: list[TcpConnection] = []
        for at in range(0, len(ips), TOGETHER):
            if self._able and len(found) < MOST:
                program = attribute(PROGRAM, matching(ips[at : at + TOGETHER]))
                found += self._listed(Request(DESCRIBE, DUMP, WANTED.pack(STATES, 0) + program))
        return found[:MOST]

    def reset(self, connections: Sequence[TcpConnection]) -> None:
        """End them, and tell the other ends at once."""
        requests = [
            frame(Request(DESTROY, 0, ABOUT.pack(family, socket.IPPROTO_TCP, identity)), 1)
            for _, family, identity in connections
        ]
        # The first one tells whether this kernel does it.
        try:
            with closing(self._opened()) as sock:
                for part in (requests[:1], requests[1:]):
                    if part and self._able:
                        sock.send(b"".join(part))
                        self._judge(sock)
        except (OSError, MalformedMessage) as error:
            self._complain(RequestResult(getattr(error, "errno", None) or 0, str(error)))

    def _listed(self, request: Request) -> list[TcpConnection]:
        listing = Listing(1, read)
        try:
            with closing(self._opened()) as sock:
                sock.send(frame(request, listing.sequence))
                while not listing.over and len(listing.entries) < MOST:
                    for message in split(memoryview(sock.recv(LARGEST))):
                        listing.take(message)
        except (OSError, MalformedMessage) as error:
            self._complain(RequestResult(getattr(error, "errno", None) or 0, str(error)))
        if listing.refused.errno:
            self._complain(listing.refused)
        return listing.entries

    def _judge(self, sock: Sock) -> None:
        """Read what the kernel has not done; it says nothing where it has."""
        try:
            answers = list(split(memoryview(sock.recv(LARGEST))))
        except BlockingIOError:
            return
        refused = [verdict(answer) for answer in answers if answer.kind == ERROR]
        for one in refused:
            if one.errno not in (0, errno.ENOENT):  # that one has ended by itself
                self._complain(one)

    def _complain(self, refused: RequestResult) -> None:
        self._able = self._able and refused.errno not in UNABLE
        if not self._told:
            self._told = True
            _log.warn(
                "this kernel does not reset the connections to an address that leaves: {refused}",
                refused=refused,
            )


def matching(ips: Sequence[str]) -> bytes:
    """A program that picks the sockets whose own address is one of these."""
    program = b""
    for ip in reversed(ips):
        packed = pack(ip)
        family = socket.AF_INET6 if len(packed) == 16 else socket.AF_INET
        host = HOST.pack(family, 8 * len(packed), ANY_PORT) + packed
        size = STEP.size + len(host)
        # It is: go to the end, over all that follows. It is not: go on with the next one, or
        # beyond the end, which means no.
        end = STEP.pack(JUMP, STEP.size, STEP.size + len(program)) if program else b""
        program = STEP.pack(OWN_ADDRESS_IS, size, size + STEP.size) + host + end + program
    return program


def read(message: Message) -> TcpConnection | None:
    """What an entry of a listing says; None: nothing.

    :raises MalformedMessage: it cannot be read.
    """
    if message.kind != DESCRIBE:
        return None
    if len(message.payload) < DESCRIBED.size:
        raise MalformedMessage(f"{len(message.payload)} bytes are no socket")
    family, _, identity = DESCRIBED.unpack_from(message.payload)
    packed = identity[OWN_ADDRESS]
    if family == socket.AF_INET:
        ip = spelling(family, packed[:4])
    elif packed.startswith(MAPPED):
        ip = spelling(socket.AF_INET, packed[len(MAPPED) :])
    else:
        ip = spelling(socket.AF_INET6, packed)
    return TcpConnection(ip, family, identity)
