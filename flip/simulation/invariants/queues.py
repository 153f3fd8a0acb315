"""Bounds on the queueing delay caused by well-behaved hooks."""

from __future__ import annotations

import math
from collections.abc import Iterable

from flip.config.values import System
from flip.simulation.machine import Machine


def queueing(system: System, machines: Iterable[Machine]) -> float:
    """Return the maximum seconds that a data point waits for its system's hooks on `machines`.

    `hook_concurrency` hooks run at once, and every other data point may have a hook queued ahead in
    each stage: hooks still running, `down` on the previous owner, `down` for what the new owner
    must release, and then `alive`. The hooks of a group run in sequence and share one
    `hook_timeout`. A system whose addresses flip manages itself has no hooks.
    """
    if system.provider is not None:
        return 0.0
    members = max((len(point.members) for point in system.special.values()), default=1)
    longest = max((_longest(machine, system) for machine in machines), default=0.0)
    rounds = 1 + math.ceil(len(system.data) / system.hook_concurrency)
    return 3 * rounds * min(members * longest, system.hook_timeout)


def _longest(machine: Machine, system: System) -> float:
    """Return the maximum seconds that one hook takes on a machine."""
    return system.hook_timeout if machine.slow else machine.hook_time.longest
