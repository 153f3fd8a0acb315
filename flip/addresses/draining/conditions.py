"""Decides whether a release is planned, and whether connections may go on draining."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.view import ViewHolder
from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.reconciler.reconciler import Reconciler

# Seconds for which a node may lack quorum or the newest configuration. Each short stall costs it
# the former for a moment, and each change the latter.
PATIENCE = 2.0


class DrainingConditions:
    """Reads the reconciler and the configuration, and changes neither."""

    def __init__(self, clock: IReactorTime, reconciler: Reconciler, view: ViewHolder) -> None:
        self._clock = clock
        self._reconciler = reconciler
        self._view = view
        self._doubted_since: float | None = None

    def seconds(self, system: str) -> float:
        """Return for how long the connections of a system may drain; 0 if they may not."""
        configured = self._view.current.systems.get(system)
        if configured is None or configured.addressing is None:
            return 0.0
        return configured.addressing.connection_draining

    def is_planned(self, point: Point) -> bool:
        """Return whether a working sole owner is releasing a data point for a peer."""
        name, datum = point
        if self.objection(point) is not None or not self._reconciler.readiness.check_quorum():
            return False
        if point in self._reconciler.cluster_view.yielded:  # R12
            return False
        holding = self._reconciler.systems[name].holdings.get(datum)
        if holding is None or holding.outdated is not None:  # its addresses have changed
            return False
        # A peer may be taking it already, if it was the first to activate a `flip move`.
        # One that has just restarted may be releasing what its previous run left.
        return Phase.HELD not in self.peer_claims(point).values()

    def objection(self, point: Point) -> str | None:
        """Return why this node must not serve the connections of a released data point, or None."""
        name, datum = point
        system = self._reconciler.systems.get(name)
        if system is None or datum not in system.points:
            return "the data point was removed or renamed"
        if system.system.disabled:
            return "the system was disabled"
        if system.ending:
            return "this node is releasing all resources"
        if not self.seconds(name):
            return "connection_draining was turned off"
        if not self._reconciler.eligibility.may_finish_connections(name):
            return self._reconciler.eligibility.advertised_cause(name).message
        return None

    def lasting_doubt(self) -> str | None:
        """Return why this node cannot tell whether draining is still right; call it regularly."""
        if not self._reconciler.readiness.check_quorum():
            doubt = "this node has no quorum"
        elif not self._reconciler.cluster_view.ranks.planning():
            doubt = "the configuration of this node is outdated"
        else:
            self.forget_doubt()
            return None
        now = self._clock.seconds()
        if self._doubted_since is None:
            self._doubted_since = now
        return doubt if now - self._doubted_since >= PATIENCE else None

    def forget_doubt(self) -> None:
        """Start afresh at the next call of `lasting_doubt`."""
        self._doubted_since = None

    def peer_claims(self, point: Point) -> dict[str, Phase | None]:
        """Return the claims of present peers on a data point; None if they are unknown."""
        name, datum = point
        if name not in self._reconciler.systems:
            return {}
        return self._reconciler.cluster_view.claims(name, datum)

    def is_claimed_here(self, point: Point) -> bool:
        """Return whether this node has a claim on a data point."""
        name, datum = point
        system = self._reconciler.systems.get(name)
        return system is not None and datum in system.claims()
