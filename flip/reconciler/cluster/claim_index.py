"""The peers' claims, indexed by data point.

The roster stores claims by peer, but a decision asks for those on one data point. The index has the
last readable claims of every listed peer, even of one that is down, and even on data points that
are not configured here. It never has this node's own claims.

A peer's configuration may list each member of a group as a separate data point, so a claim on a
member also concerns the group.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Set
from itertools import repeat

from flip.base.points import Point
from flip.cluster.membership.member import NO_CLAIMS, Change
from flip.cluster.wire.claims import Phase, differing
from flip.config import Config

_Claimants = defaultdict[str, dict[str, Phase]]  # of one system, by data point and peer


class ClaimIndex:
    """Keeps the index up to date, at a cost that is proportional to the changed claims.

    Other classes only read the attributes.

    :ivar claimants: the phases by system, data point and peer: ``{"ip": {"a": {"n1": HELD}}}``.
        Look a data point up with `get`, because an unclaimed one must have no entry.
    :ivar other_members: the members of each group, except the one that gives it its name.
    :ivar grouped_systems: the systems that have groups.
    """

    def __init__(self) -> None:
        self.claimants: defaultdict[str, _Claimants] = defaultdict(lambda: defaultdict(dict))
        self.other_members: dict[Point, list[str]] = {}
        self.grouped_systems: set[str] = set()
        self._group_of: dict[Point, Point] = {}  # the inverse of `other_members`
        self._observers: list[Callable[[str, list[str]], None]] = []

    def subscribe(self, observer: Callable[[str, list[str]], None]) -> None:
        """Call `observer` with a system and the data points on which a peer's claim has changed."""
        self._observers.append(observer)

    def switch(self, config: Config) -> None:
        """Apply the groups of a new configuration; the claims stay."""
        self.other_members = {
            (name, point.id): [member for member in point.members if member != point.id]
            for name, system in config.systems.items()
            for point in system.special.values()
        }
        self._group_of = {
            (name, member): (name, group)
            for (name, group), members in self.other_members.items()
            for member in members
        }
        self.grouped_systems = {name for name, _ in self._group_of}

    def learn(self, change: Change) -> list[Point]:
        """Index a peer's changed claims; return their data points, with groups for members."""
        if change.claims is change.claims_before:
            return []
        before = change.claims_before or NO_CLAIMS
        after = change.claims or NO_CLAIMS
        touched: list[Point] = []
        for system in {**before, **after}:
            phases = after.get(system, {})
            data = differing(before.get(system, {}), phases)
            self._record(change.member, system, data, phases)
            touched += zip(repeat(system), data)
        if not self._group_of:
            return touched
        return [self._group_of.get(point, point) for point in touched]

    def forget(self, removed: Set[str]) -> list[Point]:
        """Delete the claims of removed nodes; return the data points that they claimed."""
        abandoned: list[Point] = []
        for system, index in self.claimants.items():
            data = [datum for datum, claims in index.items() if not removed.isdisjoint(claims)]
            for id in removed:
                self._record(id, system, data, {})
            abandoned += zip(repeat(system), data)
        return abandoned

    def _record(self, id: str, system: str, data: list[str], phases: Mapping[str, Phase]) -> None:
        """Set a peer's claim on each of `data` to its entry in `phases`, or else delete it."""
        index = self.claimants[system]
        for datum in data:
            if datum in phases:
                index[datum][id] = phases[datum]
            else:
                index[datum].pop(id, None)
                if not index[datum]:
                    del index[datum]
        for observer in self._observers:
            observer(system, data)
