"""The hooks that run and have run on one machine."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.simulation.distributions import Distribution, Uniform
from flip.simulation.reactor import VirtualReactor

HOOK_TIME = Uniform(0.005, 0.04)  # duration of a hook that adds an address


@dataclass(slots=True)
class HookRuns:
    """The record that the simulated hooks and guards of a machine keep.

    :ivar duration: the seconds that a hook takes without a fault.
    :ivar current: the calls that were started during this run of the daemon, and have not ended.
    :ivar guarded: the process IDs of the running hooks of any guard.
    :ivar running: for each other running hook, the function that ends it, and its parent's reactor.
    :ivar runs: the time, event and data point of each hook.
    :ivar state_calls: by system and member, the event of the last state hook call since the boot.
    :ivar state_hook_time: the total seconds of successful state hooks.
    :ivar script_calls: the command lines of the notify scripts that have run.
    """

    duration: Distribution = HOOK_TIME
    current: dict[Point, HookCall] = field(default_factory=dict)
    guarded: set[int] = field(default_factory=set)
    running: dict[Callable[[bool], None], VirtualReactor] = field(default_factory=dict)
    runs: list[tuple[float, str, str]] = field(default_factory=list)
    state_calls: dict[tuple[str, str], str] = field(default_factory=dict)
    state_hook_time: float = 0.0
    script_calls: list[str] = field(default_factory=list)
