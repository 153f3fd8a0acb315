"""What the address provider knows about its VIPs, for the status and the health verdict.

`parts` is None until the provider has started.
"""

from __future__ import annotations

from typing import Any

from flip.addresses.cluster_parts import ClusterParts
from flip.addresses.managed import ManagedAddresses
from flip.guard.interface import Point
from flip.wire.impairments import Defects


def defects(managed: ManagedAddresses, parts: ClusterParts | None) -> Defects:
    """Return the held data points whose addresses are missing, contested or unanswered."""
    kept = managed.by_point
    missing = frozenset(point for point, one in kept.items() if one.missing)
    if parts is None:
        return Defects(missing=missing)
    contested = frozenset(point for point in parts.conflicts.duplicates if point in kept)
    dead = frozenset(parts.probes.unanswered)
    return Defects(missing=missing, contested=contested, unanswered=dead)


def unanswered(parts: ClusterParts | None) -> dict[str, list[str]]:
    """Return the VIPs for which peers get no answer, by system."""
    found: dict[str, list[str]] = {}
    for (system, _), addresses in sorted(parts.probes.unanswered.items()) if parts else ():
        found.setdefault(system, []).extend(sorted(address.ip for address in addresses))
    return found


def status(
    point: Point, managed: ManagedAddresses, parts: ClusterParts | None, now: float
) -> dict[str, Any] | None:
    """Return a data point's address status, or None if it is neither held nor in conflict."""
    kept = managed.by_point.get(point)
    found = None if parts is None else parts.conflicts.answered.get(point)
    if kept is None and found is None:
        return None
    ends = None if kept is None else kept.term.ends
    verified = {} if parts is None else parts.probes.verified.get(point, {})
    dead = {} if parts is None else parts.probes.unanswered.get(point, {})
    return {
        "interface": None if kept is None else kept.assignment.addresses[0].interface,
        "left": None if ends is None else round(ends - now, 1),
        "missing": [] if kept is None else sorted(address.ip for address in kept.missing),
        "conflict": None if found is None else found[1],
        "verified": {address.ip: round(now - when, 1) for address, when in verified.items()},
        "unanswered": sorted(address.ip for address in dead),
    }
