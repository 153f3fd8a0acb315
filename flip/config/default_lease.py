"""The kernel lease of the systems that do not set `kernel_lease`.

A lease removes the VIPs of a dead or hung daemon, so that they are not on two hosts after the
failover. Where no peer can take over, it would only cause an outage, so there is none by default.
`flip.addresses.vips.exemptions` exempts further data points, whose expiry would harm the host.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Sequence

from flip.config.declarations import ONE_OWNER, TYPES, value_of
from flip.config.quorum import smallest_quorum
from flip.config.sections.points import members_at
from flip.config.settings import TOP
from flip.config.validation.partial import PartialDocument, Section, listed

SHORTEST = 3  # seconds
TIMEOUTS = 2  # times `ping_timeout`, so that a stall which the peers tolerate costs no VIP
# Seconds that Linux needs to renew an address, per address of its IP version: it searches them all.
IPV4_SEARCH = 5e-9
IPV6_SEARCH = 4.5e-7
RENEWAL_TIMES = 60  # added to the lease, so that renewals take at most 5 % of the time


def default_leases(parts: PartialDocument, quorum: int) -> dict[str, int]:
    """Return the seconds of the default lease for each system of a valid file that can have one."""
    servers = len(parts.servers)
    if smallest_quorum(servers, quorum, has_witness="witness" in parts.top) >= servers:
        return {}  # the peers of a hung node have no quorum
    provided = {name: system for name, system in parts.systems.items() if "provider" in system}
    seconds = lease_seconds(parts.top, provided.values())
    listings = Counter(name for server in parts.servers.values() for name in listed(server))
    return {
        name: seconds
        for name, system in provided.items()
        if listings[name] > 1 and TYPES[system["type"]] in ONE_OWNER and not system.get("exclusive")
    }


def lease_seconds(top: Section, systems: Iterable[Section]) -> int:
    """Return the lease that suits a file's top-level settings, and its systems with VIPs."""
    vips = [vip for system in systems for vip in vips_of(system)]
    ping_timeout: float = value_of(TOP, top, "ping_timeout") / 1000
    return max(SHORTEST, math.ceil(TIMEOUTS * ping_timeout)) + _allowance(vips)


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


def vips_of(system: Section) -> list[str]:
    """Return the members of all data points of a system."""
    data = system["data"]
    plain = [written for written in data if type(written) is str]  # faster than a call
    special = [written for written in data if type(written) is not str]
    return plain + [member for written in special for _, member in members_at(written)]
