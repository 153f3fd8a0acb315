"""Estimates the size of the datagram that carries the largest gossiped record of any node.

A record is largest when its node is ineligible for all of its systems, because it then lists their
names. Claims do not count, because a record can be sent without them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from flip.config.hosts import host
from flip.config.sections.checks import penalty_size
from flip.config.values import Config, System

RECORD_SIZE = 200  # bytes of a packet with one record, excluding the parts below
DRAINING_SIZE = 400  # bytes for the VIPs whose connections drain; further ones do not drain
ALERTS_SIZE = 140  # bytes for what a node has reported; further problems may be reported twice
_IDS_PER_PACKET = 5  # server IDs in such a packet
_IMPAIRMENTS_SIZE = 66  # bytes for four kinds of defect at once
_ROUTE_SIZE = 4  # bytes per data point in a cloud, for the state of its route
_ENTRY_SIZE = 4  # bytes per ineligible system besides its name: the length, state and cause
_AGE_SIZE = 3  # bytes per system with a check, for the age of a fault of up to a minute
_ROLE_SIZE = 18  # bytes per system with a role check, besides its name and its owner's ID
_SUBNET_SIZE = 5  # bytes per subnet besides its address
_MOST_SUBNETS = 16  # that a record lists
# The bits after the prefix in the smallest usual subnet, by the bytes of an address.
_HOST_BITS = {4: 3, 16: 64}


def needed_packet_size(config: Config) -> int:
    """Return the size in bytes, which is the same on every node."""
    longest_id = max(len(id.encode()) for id in config.servers)
    size = RECORD_SIZE + _IMPAIRMENTS_SIZE + _IDS_PER_PACKET * longest_id
    size += max(
        sum(len(name.encode()) + _ENTRY_SIZE for name in server.systems)
        for server in config.servers.values()
    )
    for name, system in config.systems.items():
        if system.checks:
            size += _AGE_SIZE
        if any(check.can_demote for check in system.checks):
            size += penalty_size(name)
        if system.cloud is not None:
            size += _ROUTE_SIZE * len(system.data)
        if system.role_check is not None:
            size += len(name.encode()) + _ROLE_SIZE + longest_id
    if any(system.drains_connections for system in config.systems.values()):
        size += DRAINING_SIZE
    if config.alert is not None:
        size += ALERTS_SIZE
    return size + _subnets_size(config.systems.values())


def _subnets_size(systems: Iterable[System]) -> int:
    """Return the bytes for a host's subnets, if it has an address beside each VIP."""
    subnets = {(len(vip), int.from_bytes(vip) >> _HOST_BITS[len(vip)]) for vip in _vips(systems)}
    sizes = sorted(length + _SUBNET_SIZE for length, _ in subnets)
    return sum(sizes[-_MOST_SUBNETS:])


def _vips(systems: Iterable[System]) -> Iterator[bytes]:
    for system in systems:
        if system.provider is not None:
            members = [datum for datum in system.data if datum not in system.special]
            members += (member for point in system.special.values() for member in point.members)
            yield from (address.packed for address in map(host, members) if address)
