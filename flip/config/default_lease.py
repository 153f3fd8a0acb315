"""The kernel lease of the systems that do not set `kernel_lease`.

A lease removes the VIPs of a dead or hung daemon, so that they are not on two hosts after the
failover. Where no peer can take over, it would only cause an outage, so there is none by default.
`flip.addresses.vips.exemptions` exempts further data points, whose expiry would harm the host.
"""

from __future__ import annotations

import math
from collections import Counter

from flip.config.declarations import ONE_OWNER, TYPES, value_of
from flip.config.quorum import smallest_quorum
from flip.config.sections.points import members_at
from flip.config.settings import TOP
from flip.config.validation.partial import PartialDocument, Section, listed

SHORTEST = 3  # seconds
TIMEOUTS = 2  # times `ping_timeout`, so that a stall which the peers tolerate costs no VIP
# Seconds per square of the number of VIPs. Linux searches all addresses for each one that it
# renews, and this is the time of 60 such renewals, which leaves room for a busy host.
GROWTH = 3e-7


def default_leases(parts: PartialDocument, quorum: int) -> dict[str, int]:
    """Return the seconds of the default lease for each system of a valid file that can have one."""
    servers = len(parts.servers)
    if smallest_quorum(servers, quorum, has_witness="witness" in parts.top) >= servers:
        return {}  # the peers of a hung node have no quorum
    provided = {name: system for name, system in parts.systems.items() if "provider" in system}
    vips = sum(map(_count_vips, provided.values()))
    seconds = duration(vips, value_of(TOP, parts.top, "ping_timeout") / 1000)
    listings = Counter(name for server in parts.servers.values() for name in listed(server))
    return {
        name: seconds
        for name, system in provided.items()
        if listings[name] > 1 and TYPES[system["type"]] in ONE_OWNER and not system.get("exclusive")
    }


def duration(vips: int, ping_timeout: float) -> int:
    """Return the seconds of the default lease in a cluster with this many VIPs.

    :param ping_timeout: in seconds.
    """
    return max(SHORTEST, math.ceil(TIMEOUTS * ping_timeout)) + math.floor(GROWTH * vips**2)


def _count_vips(system: Section) -> int:
    data = system["data"]
    special = [written for written in data if type(written) is not str]  # faster than a call
    return len(data) - len(special) + sum(len([*members_at(written)]) for written in special)
