"""Conditions of a machine that several invariants test."""

from __future__ import annotations

from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.process.programs.call import HookCall
from flip.simulation.machine import Machine
from flip.simulation.placement import provided


def holds(machine: Machine, point: Point) -> bool:
    """Return whether a running node claims to hold a data point, and runs no hook for it."""
    if not machine.running:
        return False
    return machine.beliefs.claim(point) is Phase.HELD and point not in machine.hooks.current


def begins(machine: Machine, call: HookCall) -> bool:
    """Return whether this is the first hook of a call; a group runs one hook per member."""
    system = machine.config.systems.get(call.system)
    is_listed = system is not None and call.datum in system.points
    if system and provided(system) and system.runs_programs:  # the service is a call of its own
        # A release begins with the provider's VIPs, and an acquisition with the service.
        is_provider = call.hook.provided
        return is_provider if call.event == "down" else not is_provider
    members = system.points[call.datum].members if system and is_listed else call.members
    first = members[-1] if call.event == "down" else members[0]  # a release goes in reverse
    return call.members in (members, (first,))  # one hook for the whole group, or its first
