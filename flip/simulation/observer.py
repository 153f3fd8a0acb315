"""What may be watched of a world: hooks, what machines serve, faults, what nodes believe."""

from __future__ import annotations

from flip.membership.roster import State
from flip.programs.runner import HookCall
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.wire.eligibility import EligibilityState


class WorldObserver:
    """Hears of what happens in a world; override what you need, the rest costs nothing.

    The world's clock, `World.now`, shows when it happened. An exception that an
    observer raises ends the run.
    """

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """A hook begins to run; an `alive` hook has not made anything live yet."""

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """A hook has ended, well or not; its process need not be alive to hear of it."""

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """A machine began, or ceased, to serve a data point."""

    def announced(self, machine: Machine, point: Point) -> None:
        """A machine tells its neighbours that it has an address of a data point."""

    def lapsed(self, machine: Machine, point: Point) -> None:
        """A kernel ends the lifetime of an address of a data point."""

    def standing_changed(self, machine: Machine, system: str, standing: EligibilityState) -> None:
        """A running node says something else than before of how well it can serve a system."""

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """An interface of a machine came up, or went down or away."""

    def process_changed(self, machine: Machine) -> None:
        """A process of the machine started, ended, froze, thawed, or is asked to leave."""

    def reconfigured(self, machine: Machine) -> None:
        """A machine goes by another configuration than before, or is new."""

    def refused(self, machine: Machine, why: str) -> None:
        """A node does not take another configuration yet; told once for each."""

    def fault(self, text: str, began: bool) -> None:
        """Something was broken, or (`began` False) is whole again."""

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        """A running node thinks something else of a member than before."""

    def stepped(self, now: float) -> None:
        """Something happened somewhere, and all that followed at once has happened as well."""
