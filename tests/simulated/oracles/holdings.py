"""The invariant for the local state of data points: a node keeps a `Holding` for each."""

from __future__ import annotations

from collections.abc import Iterable

from flip.base.points import Point
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import differing
from flip.process.programs.call import HookCall
from flip.reconciler.local.holding import broken_rules
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World


class LegalHoldings(Invariant):
    """The fields of each `Holding` form a legal combination (`flip.reconciler.local.holding`).

    A holding is checked after a step that starts one of its hooks, delivers a hook's result, or
    publishes a change of its claim. All of a node's holdings are checked after it starts, pauses,
    resumes or switches to a different configuration.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # What to check after this step. This dict is a set whose order is deterministic.
        self._machines: dict[Machine, None] = {}
        # The value says whether to wait until the node has received the result of a hook.
        self._points: dict[tuple[Machine, Point], bool] = {}

    def process_changed(self, machine: Machine) -> None:
        """Mark all holdings of the machine for a check."""
        self._machines[machine] = None

    reconfigured = process_changed
    pause_changed = process_changed

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Mark the holding for a check."""
        self._points[machine, (call.system, call.datum)] = False

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Mark the holding for a check once the node has handled the result."""
        self._points[machine, (call.system, call.datum)] = True

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Mark the holdings whose claims the node has changed."""
        if change.member != machine.id or change.claims is change.claims_before:
            return
        before = change.claims_before or {}
        for system, claims in (change.claims or {}).items():
            for datum in differing(before.get(system, {}), claims):
                self._points.setdefault((machine, (system, datum)), False)

    def stepped(self, now: float) -> None:
        """Check the marked holdings."""
        if self._machines:
            for machine in self._machines:
                if machine.node is not None:
                    self._check(machine, machine.beliefs.points_with_state())
            self._machines.clear()
        if self._points:
            self._check_points()

    def _check_points(self) -> None:
        for (machine, point), awaits_result in list(self._points.items()):
            holding = None if machine.node is None else machine.beliefs.holding(point)
            if awaits_result and holding is not None and holding.hook.is_running:
                continue
            del self._points[machine, point]
            if holding is not None:
                self._check(machine, (point,))

    def _check(self, machine: Machine, points: Iterable[Point]) -> None:
        for point in points:
            holding = machine.beliefs.holding(point)
            if holding is not None and (broken := broken_rules(holding)):
                raise self.violated(f"{machine.id}: {point[1]}: {'; '.join(broken)}: {holding}")
