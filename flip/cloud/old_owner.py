"""Decides for how long the old owner of a VIP keeps answering while the cloud switches (C5)."""

from __future__ import annotations

import math
from collections.abc import Mapping

from flip.addresses.assignment.lingering import LingeringVips
from flip.base.points import Point
from flip.cloud.system import CloudSystem, NodeAccess
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.config import Config, System

# Both in seconds.
LINGER = 30  # the most; the kernel enforces it, also after the daemon has exited
SETTLING = 3.0  # for which commands wait after a peer's confirmation


class CloudHandover:
    """Chooses the released VIPs that linger, and ends that.

    A cloud's network lags behind its API by an unknown time, so a confirmation ends only the wait.

    :param systems: a live view of the cloud systems, by name.
    """

    def __init__(
        self, node: NodeAccess, systems: Mapping[str, CloudSystem], vips: LingeringVips
    ) -> None:
        self._node = node
        self._systems = systems
        self._departed: dict[str, CloudSystem] = {}  # as they were before this node left them
        self._vips = vips
        self._switched_at: dict[Point, float] = {}
        vips.seconds = self._seconds

    @property
    def points(self) -> list[Point]:
        """The data points that linger."""
        return self._vips.points()

    @property
    def switching(self) -> list[Point]:
        """Those of `points` for which a drain or a stopping host has to wait."""
        settled = self._node.clock.seconds() - SETTLING
        return [point for point in self.points if self._switched_at.get(point, math.inf) > settled]

    def still_routed(self) -> frozenset[Point]:
        """Return those of `points` that the cloud routes here, by its last answer."""
        return frozenset(
            (name, datum)
            for name, datum in self.points
            if name in self._systems
            and all(route.is_here for route in self._systems[name].routes_of(datum))
        )

    def switch(self, config: Config, former: Mapping[str, CloudSystem]) -> None:
        """Remember the systems that go on unchanged without this node.

        :param former: the cloud systems under the previous configuration.
        """
        self._departed = {
            name: departed
            for name, departed in {**self._departed, **former}.items()
            if name not in config.me.systems and _goes_on(departed.system, config.systems.get(name))
        }

    def review(self) -> None:
        """Remove the VIPs that must not answer, and note which of the others a peer serves."""
        for point in self.points:
            if not self._may_answer(point):
                self._vips.remove(point)
        now = self._node.clock.seconds()
        self._switched_at = {
            point: self._switched_at.get(point, now)
            for point in self.points
            if point[0] in self._departed or self._node.peers.servers(point)
        }

    def _seconds(self, point: Point) -> int:
        """Return for how long a data point that is being released lingers; 0 if it does not."""
        name, datum = point
        node = self._node
        if not self._may_answer(point) or not node.reconciler.readiness.check_quorum():
            return 0
        holding = node.reconciler.systems[name].holdings.get(datum)
        if holding is None or (holding.outdated is not None and name not in self._departed):
            return 0  # its addresses have changed
        routes = (self._systems.get(name) or self._departed[name]).routes_of(datum)
        may_be_routed = any(route.answer is not False for route in routes)
        has_successor = bool(node.reconciler.cluster_view.contenders(name))
        return LINGER if may_be_routed and has_successor else 0

    def _may_answer(self, point: Point) -> bool:
        """Return whether a data point is an ordinary VIP whose service works on this host."""
        name, datum = point
        known = self._systems.get(name) or self._departed.get(name)
        if known is None or datum not in known.system.points or not _is_ordinary(known.system):
            return False
        state = self._node.reconciler.eligibility.state_without(name, ExclusionCause.CLOUD)
        return state <= EligibilityState.DRAINED


def _is_ordinary(system: System) -> bool:
    return not (system.exclusive or system.runs_programs or system.role_check)


def _goes_on(before: System, after: System | None) -> bool:
    """Return whether a changed system has the same ordinary VIPs in the same cloud."""
    if after is None or after.disabled or not _is_ordinary(after):
        return False
    return after.cloud == before.cloud and after.points == before.points
