"""The observer interface for simulation events: hooks, ownership, faults and membership."""

from __future__ import annotations

from flip.base.points import Point
from flip.cluster.membership.member import Change, State
from flip.cluster.wire.eligibility import EligibilityState
from flip.process.programs.call import HookCall
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.machine import Machine
from flip.simulation.services import SimulatedUnit


class WorldObserver:
    """Base class for simulation observers; methods that are not overridden are never called.

    `World.now` gives the time of the event. An exception raised by an observer ends the run.
    """

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Handle the start of a hook; an `alive` hook has not activated its resource yet."""

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Handle a hook's success or failure; its parent process may already be dead."""

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Handle a machine starting or ceasing to serve a data point."""

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        """Handle a change in `Machine.resources.addressed`."""

    def lingered(self, machine: Machine, point: Point) -> None:
        """Handle the end of a data point's time in `Machine.resources.lingering`."""

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        """Handle a change of a unit that runs or ran for `point`; `call` has begun it, if any."""

    def announced(self, machine: Machine, point: Point) -> None:
        """Handle a machine announcing an address of a data point to its neighbours."""

    def lapsed(self, machine: Machine, point: Point) -> None:
        """Handle the kernel expiring the lifetime of an address of a data point."""

    def eligibility_changed(self, machine: Machine, system: str, state: EligibilityState) -> None:
        """Handle a change in the eligibility state that a node advertises for a system."""

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """Handle an interface coming up, going down or being removed."""

    def pause_changed(self, machine: Machine) -> None:
        """Handle a node accepting `flip pause` or `flip resume`."""

    def process_changed(self, machine: Machine) -> None:
        """Handle a process starting, exiting, freezing, resuming or receiving SIGTERM."""

    def reset(self, machine: Machine) -> None:
        """Handle the expiry of a machine's watchdog device, just before the machine reboots."""

    def reconfigured(self, machine: Machine) -> None:
        """Handle a machine being added or switching to a different configuration."""

    def refused(self, machine: Machine, why: str) -> None:
        """Handle a node rejecting a configuration change; retries are not reported again."""

    def fault(self, text: str, began: bool) -> None:
        """Handle the start of a fault, or its end if `began` is False; `text` is for display."""

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Handle the same event as `fault`, for an observer that draws conclusions from it."""

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        """Handle a change in a member's state as seen by a running node."""

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Handle a running node publishing or learning anything about a member."""

    def stepped(self, now: float) -> None:
        """Handle the end of a simulation step, after all its immediate effects."""
