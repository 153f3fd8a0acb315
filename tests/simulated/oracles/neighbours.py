"""Where the other hosts of the network send the traffic of each data point."""

from __future__ import annotations

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver


class Neighbours(WorldObserver):
    """The machine to which network neighbours send each data point's traffic (R6).

    Every run of an `alive` hook announces the address, and flip announces the addresses that it
    manages itself. Neighbours send to the machine that announced last.
    """

    def __init__(self) -> None:
        self.pointing: dict[Point, str] = {}

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record an announcement, because an `alive` hook may announce as soon as it starts."""
        if call.event == "alive" and _announces(machine, call):
            self.announced(machine, (call.system, call.datum))

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Record an announcement, because an `alive` hook may also announce just before exit."""
        if call.event == "alive" and good and _announces(machine, call):
            self.announced(machine, (call.system, call.datum))

    def announced(self, machine: Machine, point: Point) -> None:
        """Direct the data point's traffic to this machine; the latest announcement wins."""
        self.pointing[point] = machine.id


def _announces(machine: Machine, call: HookCall) -> bool:
    """Return whether a hook announces: a service has no address, and flip announces its VIPs."""
    return not (call.hook.provided or machine.resources.is_service(call))
