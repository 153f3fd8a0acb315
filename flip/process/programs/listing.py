"""Follows a resource from one system to another, so that the calls about it stay in order.

The resources are the members of data points, such as VIPs. Jobs that share a lane run in order; see
`flip.process.programs.queue`.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from functools import cached_property, lru_cache

from flip.config import Config, System
from flip.process.programs.resources import address_of

_address_of = lru_cache(maxsize=65536)(address_of)


def identity(member: str) -> str:
    """Return what identifies a resource in any system: an address has no prefix length."""
    if "/" not in member and ":" not in member:  # nothing to normalize
        return member
    return _address_of(member) or member


def members_of(system: System) -> frozenset[str]:
    """Return the members of all of a system's data points."""
    plain = frozenset(system.data).difference(system.special)
    return plain.union(*(point.members for point in system.special.values()))


class ResourceListing:
    """The members that each of a node's systems lists in one configuration.

    Two systems that both list a member are independent. A member that a system no longer lists has
    *departed*; `successors` returns the systems that list it now.
    """

    def __init__(self, members: Mapping[str, frozenset[str]]) -> None:
        self.members = members

    @classmethod
    def of(cls, config: Config) -> ResourceListing:
        """Return the listing of the node that a configuration belongs to."""
        return cls({name: members_of(config.systems[name]) for name in config.me.systems})

    @cached_property
    def _systems(self) -> dict[str, list[str]]:
        systems_by_identity: dict[str, list[str]] = {}
        for system, members in self.members.items():
            for member in members:
                systems_by_identity.setdefault(identity(member), []).append(system)
        return systems_by_identity

    def departed(self, system: str, members: Iterable[str]) -> list[str]:
        """Return those of `members` that `system` does not list."""
        listed = self.members.get(system, ())
        return [member for member in members if member not in listed]

    def successors(self, system: str, members: Iterable[str]) -> list[str]:
        """Return the systems that list what has departed from `system`, among `members`."""
        departed = map(identity, self.departed(system, members))
        return sorted(
            {successor for resource in departed for successor in self._systems.get(resource, ())}
        )

    def lanes(self, system: str, members: Iterable[str]) -> list[Hashable]:
        """Return the other lanes of a job about `members`, if each system is a lane.

        Suppose that "db" has moved from system "old" to "new". A job of "old" about it then also
        occupies two lanes:

        - "new", so that it stays in order with the jobs of that successor;
        - ``(None, "db")``, so that it stays in order with those of other systems that had "db".
        """
        departed = self.departed(system, members)
        if not departed:
            return []
        # A tuple cannot be mistaken for the lane of a system, which is its name.
        member_lanes = ((None, identity(member)) for member in departed)
        return [*self.successors(system, departed), *member_lanes]


NO_SYSTEMS = ResourceListing({})
