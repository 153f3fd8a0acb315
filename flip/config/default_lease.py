"""The kernel lease of the systems that do not set `kernel_lease`.

A lease removes the VIPs of a dead or hung daemon, so that they are not on two hosts after the
failover. Where no peer can take over, it would only cause an outage, so there is none by default.
`flip.addresses.vips.exemptions` exempts further data points, whose expiry would harm the host.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from flip.config.declarations import ONE_OWNER
from flip.config.quorum import smallest_quorum
from flip.config.values import Server, System

SHORTEST = 3  # seconds
TIMEOUTS = 2  # times `ping_timeout`, so that a stall which the peers tolerate costs no VIP
# Seconds that Linux needs to renew an address, per address of its IP version: it searches them all.
IPV4_SEARCH = 5e-9
IPV6_SEARCH = 4.5e-7
RENEWAL_TIMES = 60  # added to the lease, so that renewals take at most 5 % of the time


def with_default_leases(
    systems: Mapping[str, System],
    servers: Mapping[str, Server],
    *,
    quorum: int,
    has_witness: bool,
    ping_timeout: float,
) -> dict[str, System]:
    """Return the systems of a configuration, with the default lease in those that can have one.

    :param ping_timeout: in seconds.
    """
    leased = dict(systems)
    if smallest_quorum(len(servers), quorum, has_witness=has_witness) >= len(servers):
        return leased  # the peers of a hung node have no quorum
    vips = [vip for system in systems.values() if system.provider for vip in _vips_of(system)]
    seconds = max(SHORTEST, math.ceil(TIMEOUTS * ping_timeout)) + _allowance(vips)
    listings = Counter(name for server in servers.values() for name in server.systems)
    for name, system in systems.items():
        if system.addressing is not None and listings[name] > 1 and _takes_default(system):
            addressing = replace(system.addressing, kernel_lease=seconds, has_default_lease=True)
            leased[name] = replace(system, addressing=addressing)
    return leased


def _takes_default(system: System) -> bool:
    """Return whether a system with VIPs and several servers gets the default lease."""
    if "kernel_lease" in system.config or system.exclusive or system.type not in ONE_OWNER:
        return False
    # Its hooks would have kept such a VIP through a stall, and R13 could not restore it.
    holds_primary = system.role_check is not None and system.on_isolation == "hold"
    return not (system.replaces_hooks and holds_primary)


def _allowance(vips: Sequence[str]) -> int:
    """Return the seconds that a lease needs in addition, to renew this many VIPs."""
    return math.floor(RENEWAL_TIMES * renewal_seconds(*count_by_version(vips)))


def count_by_version(vips: Sequence[str]) -> tuple[int, int]:
    """Return the numbers of IPv4 and of IPv6 VIPs."""
    ipv6 = len([vip for vip in vips if ":" in vip])
    return len(vips) - ipv6, ipv6


def renewal_seconds(ipv4: int, ipv6: int) -> float:
    """Estimate the time that Linux needs to renew these numbers of addresses once."""
    return IPV4_SEARCH * ipv4**2 + IPV6_SEARCH * ipv6**2


def _vips_of(system: System) -> Iterator[str]:
    """Yield the members of all data points of a system."""
    yield from (datum for datum in system.data if datum not in system.special)
    for point in system.special.values():
        yield from point.members
