"""A scripted sock_diag interface that lists and resets TCP connections, for `ScriptedKernel`."""

from __future__ import annotations

import errno
import struct
from dataclasses import dataclass
from functools import cached_property
from ipaddress import ip_address

from tests.support.sockets import FakeSocket

HEADER = struct.Struct("=IHHII")
LIST, DESTROY, ERROR, DONE = 18, 21, 2, 3
JUMP, OWN_ADDRESS_IS = 1, 7
INET, INET6 = 2, 10
ESTABLISHED, FIN_WAIT2, LISTEN = 1, 5, 10


@dataclass(eq=False)
class Connection:
    """One TCP socket.

    :ivar ip: its local address.
    :ivar mapped: whether that is an IPv4 address in an IPv6 socket.
    :ivar error: the errno with which destroying it fails; 0 for success.
    """

    ip: str
    number: int
    mapped: bool = False
    state: int = ESTABLISHED
    timer: int = 0
    error: int = 0
    interface: int = 0

    @property
    def family(self) -> int:
        return INET6 if ":" in self.ip or self.mapped else INET

    @cached_property
    def identity(self) -> bytes:
        """Return the socket ID that sock_diag uses."""
        packed = ip_address(self.ip).packed
        own = (bytes(10) + b"\xff\xff" + packed) if self.mapped else packed.ljust(16, b"\0")
        return struct.pack("=HH16s16sIQ", 80, 50_000, own, bytes(16), self.interface, self.number)


class ScriptedDiagnosis:
    """Lists and destroys connections.

    :ivar connections: the open connections.
    :ivar ended: the address of each destroyed connection, and whether it could still receive.
    :ivar unrouted: the addresses whose local route was removed.
    :ivar lists, resets: the errno with which these requests fail; 0 for success.
    :ivar listings: the number of list requests.
    """

    def __init__(self) -> None:
        self.connections: list[Connection] = []
        self.ended: list[tuple[str, bool]] = []
        self.unrouted: set[str] = set()
        self.lists = self.resets = self.listings = 0

    def connect(self, *ips: str, **attributes: int) -> None:
        """Open a connection to each address."""
        for ip in ips:
            self.connections.append(Connection(ip, len(self.connections) + 1, **attributes))

    def remove_local_route(self, route: bytes) -> bool:
        """Remove the local route of an address, and return whether it existed."""
        family, length, _, _, table, _, _, kind, _ = struct.unpack_from("=8BI", route)
        packed = route[16 : 16 + length // 8]
        assert (table, kind, len(packed)) == (255, 2, 16 if family == INET6 else 4)
        ip = str(ip_address(packed))
        known = ip not in self.unrouted
        self.unrouted.add(ip)
        return known

    def asked(self, sock: FakeSocket, data: bytes) -> None:
        """Answer the requests that were sent on a socket."""
        while data:
            length, kind, _, sequence, _ = HEADER.unpack_from(data)
            payload, data = data[16:length], data[length:]
            if kind == LIST:
                self._list(sock, payload, sequence)
                continue
            assert kind == DESTROY
            error = self.resets or self._end(payload[8:56])
            if error:
                sock.queue.append((_message(ERROR, struct.pack("=i16x", -error), sequence), (0, 0)))

    def _list(self, sock: FakeSocket, payload: bytes, sequence: int) -> None:
        self.listings += 1
        if self.lists:
            ended = _message(ERROR, struct.pack("=i16x", -self.lists), sequence)
            sock.queue.append((ended, (0, 0)))
            return
        (states,) = struct.unpack_from("=I", payload, 52)
        program = payload[64:]
        for one in self.connections:
            if states >> one.state & 1 and _passes(program, ip_address(one.ip).packed):
                entry = struct.pack("=BBBx48s20x", one.family, one.state, one.timer, one.identity)
                sock.queue.append((_message(LIST, entry, sequence), (0, 0)))
        sock.queue.append((_message(DONE, bytes(4), sequence), (0, 0)))

    def _end(self, identity: bytes) -> int:
        for one in self.connections:
            if one.identity == identity:
                if one.error:
                    return one.error
                self.connections.remove(one)
                self.ended.append((one.ip, one.ip not in self.unrouted))
                return 0
        return errno.ENOENT


def _message(kind: int, payload: bytes, sequence: int) -> bytes:
    return HEADER.pack(16 + len(payload), kind, 0, sequence, 0) + payload


def _passes(program: bytes, own: bytes) -> bool:
    """Run a program as inet_diag_bc_run does."""
    at = 0
    while at < len(program):
        operation, yes, no = struct.unpack_from("=BBH", program, at)
        assert operation in (JUMP, OWN_ADDRESS_IS)
        matches = operation == OWN_ADDRESS_IS and _has_prefix(
            own, program[at + 12 : at + yes], program[at + 5]
        )
        at += yes if matches else no
    return at == len(program)


def _has_prefix(ip: bytes, prefix: bytes, length: int) -> bool:
    differing = int.from_bytes(ip, "big") ^ int.from_bytes(prefix, "big")
    return len(ip) == len(prefix) and not differing >> (8 * len(ip) - length)
