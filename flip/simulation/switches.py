"""The faults and the operator's commands that are in force on one machine.

The classes of `flip.simulation.faults` and the tests set them. The simulated hooks, checks and
kernel obey them, and the invariants read them to know what a node can achieve.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from flip.config.unsafe import UnsafeKind

HookKey = tuple[str, str]  # an event, and a data point's ID or a member


@dataclass
class FailingSystems:
    """The systems whose health checks fail, hang or flap on a machine, and those that are paused.

    An entry of the sets is SYSTEM, or SYSTEM/CHECK for a single check.

    :ivar silent: those whose service does not react to a plain TCP check; other checks ignore it.
    :ivar overloaded: those that get no answer while the machine serves any of their data points.
    :ivar paused: maps the current name of each paused system to its name when it was paused.
    """

    fails: set[str] = field(default_factory=set)
    hangs: set[str] = field(default_factory=set)
    flaps: set[str] = field(default_factory=set)
    silent: set[str] = field(default_factory=set)
    overloaded: set[str] = field(default_factory=set)
    paused: dict[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class FaultSwitches:
    """What is wrong with a machine; by default, nothing.

    :ivar slow_hooks: these succeed just before their timeout.
    :ivar lacks: the missing programs, secrets, units and interfaces.
    :ivar unsafe_units: by unit, what is unsafe about it.
    :ivar guards_key: whether the node judges its key. Nobody can reach a simulated network, so by
        default any key will do.
    :ivar has_volatile_state: the node finds its state directory on an in-memory file system.
    :ivar overruns: the probability that a kernel notification overruns its socket.
    :ivar blind: the running node ignores its peers.
    :ivar cannot_switch: a running node fails to activate any other configuration.
    :ivar wall_offset: the seconds by which the wall clock has jumped.
    """

    failing_hooks: set[HookKey] = field(default_factory=set)
    hanging_hooks: set[HookKey] = field(default_factory=set)
    slow_hooks: set[HookKey] = field(default_factory=set)
    checks: FailingSystems = field(default_factory=FailingSystems)
    lacks: set[str] = field(default_factory=set)
    unsafe_units: dict[str, UnsafeKind] = field(default_factory=dict)
    guards_key: bool = False
    has_readable_key: bool = False
    has_readable_secret: bool = False
    has_volatile_state: bool = False
    overruns: float = 0.0
    blind: bool = False
    cannot_switch: bool = False
    wall_offset: float = 0.0


@dataclass(slots=True)
class OperatorCommands:
    """What the operator wants of a node; `faults.operators` retries each command until it succeeds.

    :ivar forces_start: whether the operator runs ``flip force-start``, as for a cluster that
        already exists.
    :ivar pausing: the systems that the operator wants to be paused.
    :ivar drained: by system, whether it should be drained or undrained; absent if never asked.
    :ivar drained_node: the wanted drain is for the whole node.
    :ivar drain_commanded_at: by system, when a node last got either command.
    :ivar drain_acknowledged: by system, the state that a node has confirmed as durable; absent
        while that state is unknown.
    """

    forces_start: bool = True
    pausing: set[str] = field(default_factory=set)
    drained: dict[str, bool] = field(default_factory=dict)
    drained_node: bool = False
    drain_commanded_at: dict[str, float] = field(default_factory=dict)
    drain_acknowledged: dict[str, bool] = field(default_factory=dict)
