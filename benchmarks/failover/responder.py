"""Runs in each node's namespace: answers probes, and reports added and removed addresses.

Standard output gets one line per event: the time (CLOCK_MONOTONIC, which all namespaces share),
``+`` or ``-``, and the address. The process exits when standard input closes.
"""

from __future__ import annotations

import contextlib
import select
import socket
import struct
import sys
import time
from collections.abc import Iterator

from benchmarks.failover.datagrams import PORT, Echo, udp
from benchmarks.failover.realtime import enter_realtime

_HEADER = struct.Struct("=IHHII")  # struct nlmsghdr
_REQUEST = struct.Struct("=B3xI8x")
_ADDRESS = struct.Struct("=BBBBI")  # struct ifaddrmsg
_ATTRIBUTE = struct.Struct("=HH")
NEW, GONE, GET = 20, 21, 22  # RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR
GROUPS = 0x10 | 0x100  # RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR
DUMP = 0x301  # NLM_F_REQUEST, NLM_F_DUMP
LOOPBACK = 1  # its interface index
ON_LOOPBACK = "%lo"
LOCAL = {socket.AF_INET: 2, socket.AF_INET6: 1}  # IFA_LOCAL, IFA_ADDRESS


def changes(data: bytes, loopback: bool = False) -> Iterator[tuple[bool, str]]:
    """Yield (present, address) for each address in a buffer of netlink messages.

    Loopback is left out: a node that keeps a VIP there to drain its connections is not an owner.

    :param loopback: include its addresses, each followed by `ON_LOOPBACK`.
    """
    offset = 0
    while offset + _HEADER.size <= len(data):
        length, kind, *_ = _HEADER.unpack_from(data, offset)
        if length < _HEADER.size:
            raise ValueError(f"a netlink message of {length} octets")
        if kind in (NEW, GONE):
            message = data[offset + _HEADER.size : offset + length]
            family, *_, interface = _ADDRESS.unpack_from(message)
            suffix = ON_LOOPBACK if interface == LOOPBACK else ""
            is_included = loopback or interface != LOOPBACK
            for name, value in _attributes(message[_ADDRESS.size :]):
                if is_included and name == LOCAL.get(socket.AddressFamily(family)):
                    yield kind == NEW, socket.inet_ntop(family, value) + suffix
        offset += _aligned(length)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    offset = 0
    while offset + _ATTRIBUTE.size <= len(data):
        length, name = _ATTRIBUTE.unpack_from(data, offset)
        yield name, data[offset + _ATTRIBUTE.size : offset + length]
        offset += max(_ATTRIBUTE.size, _aligned(length))


def _aligned(length: int) -> int:
    return length + 3 & ~3


def events() -> socket.socket:
    """Return a socket that reports all current addresses, and then every change."""
    kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    kernel.setsockopt(socket.SOL_SOCKET, 33, 1 << 26)  # SO_RCVBUFFORCE
    kernel.bind((0, GROUPS))
    request = _HEADER.pack(_HEADER.size + _ADDRESS.size, GET, DUMP, 1, 0)
    kernel.send(request + _ADDRESS.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
    return kernel


def waiting(kernel: socket.socket) -> Iterator[bytes]:
    """Yield all pending datagrams, so that one event does not delay the timestamp of the next."""
    with contextlib.suppress(BlockingIOError):
        while True:
            yield kernel.recv(1 << 16, socket.MSG_DONTWAIT)


def main() -> None:
    """Answer as the node whose number is the first argument; ``--loopback`` may follow."""
    enter_realtime()
    servers = [udp(PORT, asked=True, family=family) for family in LOCAL]
    echoes = {server: Echo(server, int(sys.argv[1])) for server in servers}
    kernel, ending = events(), sys.stdin.fileno()
    loopback = "--loopback" in sys.argv
    here: set[str] = set()
    while True:
        ready, _, _ = select.select([*servers, kernel, ending], [], [])
        lines = []
        for data in waiting(kernel):
            now = time.monotonic()
            for present, address in changes(data, loopback):
                if present != (address in here):  # ignore renewals
                    here ^= {address}
                    lines.append(f"{now:.6f} {'+' if present else '-'} {address}\n")
        if lines:  # in one write, also with PYTHONUNBUFFERED: this process preempts the daemons
            sys.stdout.write("".join(lines))
            sys.stdout.flush()
        for server, echo in echoes.items():
            if server in ready:
                echo.answer()
        if ending in ready:
            return


if __name__ == "__main__":
    main()
