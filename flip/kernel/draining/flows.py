"""Finds the open TCP connections of IPs: this host's sockets, and those that it translates."""

from __future__ import annotations

import errno
import socket
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import NamedTuple

from flip.base.time_slicer import TimeSlicer
from flip.errors import AddressError
from flip.kernel import connections
from flip.kernel.addressing.scope import read_sysctl
from flip.kernel.draining.dumps import DumpReader
from flip.kernel.netlink import conntrack
from flip.kernel.netlink.rtnetlink import Message, attributes, pack
from flip.kernel.sockets import Sockets

MOST_LISTED = 10_000  # entries in a snapshot; each delays the handover by about 10 microseconds
OPEN_STATES = connections.STATES | 1 << 2 | 1 << 9 | 1 << 11  # also SYN_SENT, LAST_ACK and CLOSING
TRACKED = "/proc/sys/net/netfilter/nf_conntrack_count"


class Flow(NamedTuple):
    """A TCP connection of a local `ip`, with the packed fields of its incoming segments.

    :ivar has_socket: whether it is a translation to a different port, whose socket is listed too.
    """

    ip: str
    port: bytes
    remote_ip: bytes
    remote_port: bytes
    has_socket: bool = False


class OpenFlows:
    """Lists and counts connections.

    :raises AddressError: from `snapshot` and `count`, if the kernel does not list them.
    """

    def __init__(self, sockets: Sockets, pace: TimeSlicer) -> None:
        self._diagnosis = DumpReader(sockets.diagnosis)
        self._conntrack = DumpReader(sockets.netfilter)
        self._pace = pace

    def snapshot(self, ips: Collection[str]) -> list[Flow]:
        """Return the connections at once, or fail after `MOST_LISTED` entries."""
        entries: list[Flow | None] = []
        for batch in self._batches(ips):
            entries += batch
            if len(entries) > MOST_LISTED:
                raise AddressError(
                    f"This host still has more than {MOST_LISTED:,} sockets and conntrack entries"
                    " to check; listing them would delay the handover.",
                    errno.E2BIG,
                )
        return list(filter(None, entries))

    async def count(self, ips: Collection[str]) -> Mapping[str, int]:
        """Count the connections by IP, and let the event loop run meanwhile."""
        counts: Counter[str] = Counter()
        for batch in self._batches(ips):
            counts.update(flow.ip for flow in batch if flow and not flow.has_socket)
            await self._pace.checkpoint()
        return dict(counts)

    def close(self) -> None:
        """Close the sockets."""
        self._diagnosis.close()
        self._conntrack.close()

    def _batches(self, ips: Collection[str]) -> Iterator[list[Flow | None]]:
        """Yield a few hundred entries at a time, with None for each irrelevant one."""
        by_packed = {pack(ip): ip for ip in ips}
        for request in connections.socket_dumps(list(by_packed.values()), OPEN_STATES):
            yield from self._diagnosis.read(request, _read_socket)
        if by_packed and read_sysctl(TRACKED):  # a dump would load the module
            request = conntrack.entries_with(conntrack.TRANSLATED_DESTINATION)
            yield from self._conntrack.read(request, partial(_read_translation, by_packed))


def _read_socket(message: Message) -> Flow | None:
    connection = connections.read(message)
    if connection is None:
        return None
    ip, family, identity = connection
    remote_ip = identity[connections.REMOTE_ADDRESS]
    if ":" not in ip:
        remote_ip = remote_ip[:4] if family == socket.AF_INET else remote_ip[-4:]
    return Flow(ip, identity[connections.OWN_PORT], remote_ip, identity[connections.REMOTE_PORT])


def _read_translation(ips: Mapping[bytes, str], message: Message) -> Flow | None:
    """Parse a conntrack entry; return None unless it is an open connection to one of the IPs."""
    family = message.payload[0]
    entry = attributes(message.payload[conntrack.HEADER :])
    status = int.from_bytes(entry[conntrack.STATUS], "big")
    if not status & conntrack.TRANSLATED_DESTINATION or conntrack.is_closed(entry):
        return None
    original = attributes(entry[conntrack.ORIGINAL])
    addresses = attributes(original[conntrack.ADDRESSES])
    ports = attributes(original[conntrack.PORTS])
    destination = bytes(addresses[conntrack.DESTINATION_IP[family]])
    if destination not in ips or ports[conntrack.PROTOCOL][0] != socket.IPPROTO_TCP:
        return None
    source = conntrack.SOURCE_IP[family]
    server = attributes(attributes(entry[conntrack.REPLY])[conntrack.ADDRESSES])[source]
    return Flow(
        ips[destination],
        bytes(ports[conntrack.DESTINATION_PORT]),
        bytes(addresses[source]),
        bytes(ports[conntrack.SOURCE_PORT]),
        has_socket=bytes(server) == destination,
    )
