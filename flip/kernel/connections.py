"""Finds and resets TCP connections to this host's addresses, using sock_diag.

The formats are those of <linux/sock_diag.h> and <linux/inet_diag.h>.
"""

from __future__ import annotations

import errno
import socket
import struct
import sys
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import closing
from typing import NamedTuple

from flip.base.log import Logger
from flip.errors import MalformedMessage
from flip.kernel.netlink.queries import Listing
from flip.kernel.netlink.rtnetlink import (
    DUMP,
    ERROR,
    Message,
    Request,
    RequestResult,
    attribute,
    format_ip,
    frame,
    pack,
    read_result,
    split,
)
from flip.kernel.sockets import LARGEST, Sock

# flip's own limits; the kernel has no names for these two.
MOST = 500  # connections that one call returns; each blocks the reactor for about 10 microseconds
TOGETHER = 500  # local addresses that the filter of one dump request lists
# Errors from a kernel without CONFIG_INET_DIAG or CONFIG_INET_DIAG_DESTROY.
UNABLE = {errno.ENOENT, errno.EOPNOTSUPP, errno.EPROTONOSUPPORT, errno.EAFNOSUPPORT}
CLOSED = {0, errno.ENOENT, errno.ESTALE}  # results that leave no connection to reset

# Message types. TCPDIAG_GETSOCK dumps both address families in one pass, which matters because the
# kernel takes 2 to 4 ms to scan its socket table.
DESCRIBE = 18  # TCPDIAG_GETSOCK: the type of a dump request, and of each entry in the reply
DESTROY = 21  # SOCK_DESTROY
# struct inet_diag_req, the body of a dump request: any family and identity; the extensions, the
# states and the tables.
WANTED = struct.Struct("=3xB48xII")
# struct inet_diag_req_v2, the body of a SOCK_DESTROY request: family, protocol and identity.
ABOUT = struct.Struct("=BB6x48s")
# The start of struct inet_diag_msg, an entry of a dump: family, timer and identity.
DESCRIBED = struct.Struct("=BxBx48s")
NO_SOCKET = bytes(48)  # an identity with port 0
# The timer of what remains of a closed socket, also in FIN_WAIT2. Destroying that sends no reset,
# and fails with EOPNOTSUPP before Linux 6.0.
TIME_WAIT = 3
# Parts of an identity (inet_diag_sockid): two ports, two addresses, the interface and a cookie.
OWN_PORT = slice(0, 2)
REMOTE_PORT = slice(2, 4)
OWN_ADDRESS = slice(4, 20)
REMOTE_ADDRESS = slice(20, 36)
INTERFACE = slice(36, 40)
MAPPED = bytes(10) + b"\xff\xff"  # prefix of an IPv4-mapped address on a dual-stack socket
# States in which a reset notifies the remote end: ESTABLISHED, SYN_RECV, FIN_WAIT1, FIN_WAIT2 and
# CLOSE_WAIT. Never LISTEN, because the service must keep running.
STATES = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 5 | 1 << 8

# The kernel filters sockets with a bytecode program.
PROGRAM = 1  # INET_DIAG_REQ_BYTECODE
STEP = struct.Struct("=BBH")  # inet_diag_bc_op: opcode, jump offsets if true and if false
JUMP = 1  # INET_DIAG_BC_JMP
OWN_ADDRESS_IS = 7  # INET_DIAG_BC_S_COND
HOST = struct.Struct("=BBxxi")  # inet_diag_hostcond: family, prefix length, port; then the address
ANY_PORT = -1
_GROUP = 22  # addresses; the square root of `TOGETHER` needs the fewest steps for each socket

_log = Logger()


class TcpConnection(NamedTuple):
    """The local end of a TCP connection.

    :ivar ip: the local address.
    :ivar identity: the kernel's socket ID (inet_diag_sockid).
    """

    ip: str
    family: int
    identity: bytes

    @property
    def number(self) -> int:
        """The interface index (`idiag_if`) to which the socket is bound, or 0 if it is not."""
        return int.from_bytes(self.identity[INTERFACE], sys.byteorder)


class TcpConnections:
    """Finds and resets TCP connections.

    The kernel replies synchronously, so no method has to wait.

    :param opened: opens a NETLINK_SOCK_DIAG socket.
    """

    def __init__(self, opened: Callable[[], Sock]) -> None:
        self._opened = opened
        self._supported = True
        self._warned = False

    def to(self, ips: Sequence[str], skipped: Container[TcpConnection] = ()) -> list[TcpConnection]:
        """Return up to `MOST` connections to these addresses; none without kernel support.

        :param skipped: connections that must not take the place of others, although they remain.
        """
        connections: list[TcpConnection] = []
        for request in socket_dumps(ips, STATES):
            if self._supported and len(connections) < MOST:
                connections += self._dump(request, skipped)
        return connections[:MOST]

    def reset(self, connections: Sequence[TcpConnection]) -> None:
        """Close connections, and send a TCP reset to each remote end."""
        refused = self._destroy(connections)
        if refused is not None:
            # The error may concern only that socket. An error for a socket that does not exist
            # must be a general one, and so shows whether the kernel supports resets at all.
            general_error = self._destroy([TcpConnection("", socket.AF_INET, NO_SOCKET)])
            self._supported = general_error is None or general_error.errno not in UNABLE
            self._warn(general_error or refused)

    def _destroy(self, connections: Sequence[TcpConnection]) -> RequestResult | None:
        """Destroy sockets, and return the first error; an error does not affect the others."""
        requests = (
            frame(Request(DESTROY, 0, ABOUT.pack(family, socket.IPPROTO_TCP, identity)), sequence=1)
            for _, family, identity in connections
        )
        try:
            with closing(self._opened()) as sock:
                sock.send(b"".join(requests))
                while True:  # successes are not acknowledged, so EAGAIN ends this loop
                    for answer in split(memoryview(sock.recv(LARGEST))):
                        if answer.kind == ERROR and read_result(answer).errno not in CLOSED:
                            return read_result(answer)
        except (OSError, MalformedMessage) as error:
            result = _result(error)
            # EAGAIN: all replies have been read. ENOBUFS: some were lost, so no error is known.
            return None if result.errno in (errno.EAGAIN, errno.ENOBUFS) else result

    def _dump(self, request: Request, skipped: Container[TcpConnection]) -> list[TcpConnection]:
        """Read a dump until it ends or has yielded `MOST` connections that are not skipped."""

        def read_unless_skipped(message: Message) -> TcpConnection | None:
            connection = read(message)
            return None if connection in skipped else connection

        listing = Listing(1, read_unless_skipped)
        try:
            with closing(self._opened()) as sock:
                sock.send(frame(request, listing.sequence))
                while not listing.over and len(listing.entries) < MOST:
                    for message in split(memoryview(sock.recv(LARGEST))):
                        listing.take(message)
        except (OSError, MalformedMessage) as error:
            listing.refused = _result(error)
        if listing.refused.errno:
            self._supported = listing.refused.errno not in UNABLE
            self._warn(listing.refused)
        return listing.entries

    def _warn(self, refused: RequestResult) -> None:
        if not self._warned:
            self._warned = True
            _log.warn(
                "cannot reset TCP connections to released addresses{scope}: {refused}",
                scope=" in some cases" if self._supported else "",
                refused=refused,
            )


def _result(error: OSError | MalformedMessage) -> RequestResult:
    return RequestResult(getattr(error, "errno", None) or errno.EIO, str(error))


def socket_dumps(ips: Sequence[str], states: int, extensions: int = 0) -> Iterator[Request]:
    """Yield the requests that list the TCP sockets with these local addresses and state bits.

    :param extensions: a bit for each further attribute that the entries must have.
    """
    for start in range(0, len(ips), TOGETHER):
        program = attribute(PROGRAM, matching(ips[start : start + TOGETHER]))
        yield Request(DESCRIBE, DUMP, WANTED.pack(extensions, states, 0) + program)


def matching(ips: Sequence[str]) -> bytes:
    """Return bytecode that selects the sockets whose local address is one of these.

    The kernel accepts a socket if the program ends exactly at its last byte, and rejects it after a
    jump beyond that. Jumps are relative, so the program is built from its end. For A and B::

        1: OWN_ADDRESS_IS A    true: go to 2      false: go to 3
        2: JUMP                always takes its "false" offset: go to the end
        3: OWN_ADDRESS_IS B    true: go to the end    false: go one step beyond the end

    Each group of addresses follows a test of their common prefix, which skips it if it fails.
    """
    packed = sorted(map(pack, ips), key=lambda ip: (len(ip), ip))
    program = b""
    for start in reversed(range(0, len(packed), _GROUP)):
        group = packed[start : start + _GROUP]
        # The last group has no successor to skip to, so its test jumps beyond the end.
        rest = len(program) or -STEP.size
        for ip in reversed(group):
            jump_to_end = STEP.pack(JUMP, STEP.size, STEP.size + len(program)) if program else b""
            program = _condition(ip, 8 * len(ip), skip=STEP.size) + jump_to_end + program
        first, last = group[0], group[-1]
        if len(group) > 1 and len(first) == len(last):
            differing = (int.from_bytes(first, "big") ^ int.from_bytes(last, "big")).bit_length()
            program = _condition(first, 8 * len(first) - differing, len(program) - rest) + program
    return program


def _condition(ip: bytes, prefix: int, skip: int) -> bytes:
    """Return a step that skips some bytes unless the local address has this prefix."""
    host = HOST.pack(socket.AF_INET6 if len(ip) == 16 else socket.AF_INET, prefix, ANY_PORT) + ip
    size = STEP.size + len(host)
    return STEP.pack(OWN_ADDRESS_IS, size, size + skip) + host


def read(message: Message) -> TcpConnection | None:
    """Parse a dump entry; return None for other message types, and for closed sockets.

    :raises MalformedMessage: the entry is truncated.
    """
    if message.kind != DESCRIBE:
        return None
    if len(message.payload) < DESCRIBED.size:
        raise MalformedMessage(f"truncated socket entry of {len(message.payload)} bytes")
    family, timer, identity = DESCRIBED.unpack_from(message.payload)
    if timer == TIME_WAIT:
        return None
    packed = identity[OWN_ADDRESS]
    if family == socket.AF_INET:
        ip = format_ip(family, packed[:4])
    elif packed.startswith(MAPPED):
        ip = format_ip(socket.AF_INET, packed[len(MAPPED) :])
    else:
        ip = format_ip(socket.AF_INET6, packed)
    return TcpConnection(ip, family, identity)
