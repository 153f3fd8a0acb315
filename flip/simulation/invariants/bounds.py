"""The longest times that a node may need for its health checks and its hooks."""

from __future__ import annotations

import math
from collections.abc import Iterable

from flip.config.values import Check, System
from flip.simulation.machine import Machine
from flip.simulation.services import JOB_TIME

DRIFT = 0.05  # the most by which a clock runs slow, as a fraction
SLACK = 1.0  # seconds allowed for scheduling delays
_INTERVAL_MARGIN = 1.1  # maximum ratio of the actual to the nominal time between check results
_QUEUED_STAGES = 3  # the stages that precede a data point's `alive`; see `queueing`


def diagnosis_bound(check: Check) -> float:
    """Return the seconds within which a node notices that its check has failed or recovered."""
    if check.kind == "link":
        return max(check.rise_after, check.fall_after) + SLACK
    runs = max(check.rise, check.fall) + 1  # the first run may have started before the change
    return runs * _INTERVAL_MARGIN * max(check.interval, check.timeout) + SLACK


def queueing(system: System, machines: Iterable[Machine]) -> float:
    """Return the maximum seconds that a data point waits for its system's hooks on `machines`.

    `hook_concurrency` hooks run at once, and every other data point may have a hook queued ahead in
    each of three stages before `alive`: hooks still running, `down` on the previous owner, and
    `down` for what the new owner must release. `alive` has no stage of its own, but each stage has
    a spare round. The hooks of a group run in sequence and share one time limit. A system of
    nothing but VIPs has no hooks.
    """
    if not system.runs_programs:
        return 0.0
    members = max((len(point.members) for point in system.special.values()), default=1)
    longest = max((_longest(machine, system) for machine in machines), default=0.0)
    rounds = 1 + math.ceil(len(system.data) / system.hook_concurrency)
    return _QUEUED_STAGES * rounds * min(members * longest, system.time_limit)


def _longest(machine: Machine, system: System) -> float:
    """Return the maximum seconds that one hook takes on a machine."""
    if system.units:  # `alive` may stop each unit before it starts it
        return machine.hooks.duration.longest + 2 * len(system.units) * JOB_TIME.longest
    return system.hook_timeout if machine.faults.slow_hooks else machine.hooks.duration.longest
