"""What the configuration allows a lease voter to grant."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.leases.lease import LeaseTerms, voters_hash
from flip.config import Config


class VotedSystem(NamedTuple):
    """The settings of a system in which this node is a voter.

    :ivar data: the data points that may be granted.
    :ivar voters: the hash of the voter list.
    :ivar longest_lease: the longest lease that may be requested, in milliseconds.
    """

    data: frozenset[str]
    claimants: frozenset[str]
    voters: bytes
    longest_lease: int
    has_watchdog_device: bool


VotedSystems = Mapping[str, VotedSystem]  # by name


def voted_systems(config: Config) -> VotedSystems:
    """Return the systems in which this node is a voter."""
    systems = {}
    for name, system in config.systems.items():
        if config.id in system.voters:
            # A resource is moving between these data points, so nobody may get their lease. The
            # name of the field is unrelated to the watchdog device.
            behind_barrier = system.fenced
            systems[name] = VotedSystem(
                data=frozenset(system.data) - behind_barrier,
                claimants=frozenset(config.servers_of(name)),
                voters=voters_hash(system.voters),
                longest_lease=LeaseTerms.of(system).asked_for(),
                has_watchdog_device=system.fence is not None,
            )
    return systems


def is_grantable(systems: VotedSystems, point: Point) -> bool:
    """Return whether a data point belongs to one of `systems`, and may be granted at present."""
    name, datum = point
    system = systems.get(name)
    return system is not None and datum in system.data
