"""A simulated host's services: systemd's units, and what hooks beside the provider start.

Jobs belong to the host, as they do to systemd: they go on when the process that asked has died.

A unit has at most one job, a start or a stop. `Services.systemctl` queues it, and replies when it
ends. "Hooks beside the provider" are `alive` and `down` hooks of a system whose addresses flip
manages itself; their service is modelled as one unit.
"""

from __future__ import annotations

import enum
import random
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field

from flip.base.points import Point
from flip.hooks.units import NO_BLOCK
from flip.process.programs.call import HookCall
from flip.reconciler.checks.prober import DeadPortObserver
from flip.simulation.clock import Clock
from flip.simulation.distributions import Uniform
from flip.simulation.reactor import VirtualReactor
from flip.units.findings import CrashObserver

JOB_TIME = Uniform(0.001, 0.004)  # seconds for a start or a stop that no fault slows down

Reply = Callable[[tuple[int, str]], None]  # receives the exit status and the output of systemctl


class UnitState(enum.Enum):
    """A unit's `ActiveState`."""

    INACTIVE = "inactive"
    ACTIVATING = "activating"
    ACTIVE = "active"
    DEACTIVATING = "deactivating"
    FAILED = "failed"


@dataclass(eq=False)
class SimulatedUnit:
    """A systemd unit, or the service of a data point's hooks, which has the data point's name.

    :ivar leftover: processes remain, although the unit has failed.
    :ivar hung: the unit is active, but does not work until it is restarted.
    :ivar point: the data point for which flip runs it; None if it is stopped or a stray.
    :ivar stack: all units of that data point, in the order in which they start.
    :ivar job: the verb of the queued or running job, whose results go to `waiting`.
    :ivar changes: counts its changes of state; a pending timer is void once this has changed.
    :ivar restart_delay: the `RestartSec=` of a unit with `Restart=always`; otherwise None.
    :ivar restarts: how often systemd has restarted it automatically.
    :ivar result: how its last run ended, until systemd restarts it.
    """

    name: str
    state: UnitState = UnitState.INACTIVE
    leftover: bool = False
    hung: bool = False
    point: Point | None = None
    stack: tuple[str, ...] = ()
    job: str | None = None
    waiting: list[Reply] = field(default_factory=list)
    changes: int = 0
    restart_delay: float | None = None
    restarts: int = 0
    result: str = "success"

    @property
    def runs(self) -> bool:
        """True if any of the unit's processes exists."""
        return self.leftover or self.state not in (UnitState.INACTIVE, UnitState.FAILED)

    @property
    def works(self) -> bool:
        """True if a client would be served."""
        return self.state is UnitState.ACTIVE and not self.hung


class Services:
    """The units of one host, by name.

    :param changed: called after each change with the unit, its data point before the change, and
        the hook call that began it, if one did.
    :ivar failing: the (verb, unit) pairs whose jobs fail.
    :ivar slow: the seconds that the jobs of some (verb, unit) pairs take.
    :ivar may_kill: whether polkit lets flip kill units.
    :ivar boots: the number of power losses.
    :ivar crash_observer: is told of crashes; the most recently started process sets it.
    :ivar dead_port_observer: the same for ports whose service has a lasting crash, or was stopped.
    """

    def __init__(
        self,
        clock: Clock,
        rng: random.Random,
        changed: Callable[[SimulatedUnit, Point | None, HookCall | None], None],
    ) -> None:
        self.units: dict[str, SimulatedUnit] = {}
        self.failing: set[tuple[str, str]] = set()
        self.slow: dict[tuple[str, str], float] = {}
        self.may_kill = True
        self.boots = 0
        self.crash_observer: CrashObserver = lambda service, result: None
        self.dead_port_observer: DeadPortObserver = lambda death: None
        self._clock = clock
        self._rng = rng
        self._changed = changed
        self._slow_until = 0.0  # when the last slow job ends, on the machine's clock
        # By unit: the `call` and the `stack` of the last `systemctl` that started or stopped it.
        self._callers: dict[str, tuple[HookCall | None, tuple[str, ...]]] = {}

    def __getitem__(self, name: str) -> SimulatedUnit:
        """Return a unit, which is created as inactive on first use."""
        if name not in self.units:
            self.units[name] = SimulatedUnit(name)
        return self.units[name]

    def of(self, point: Point) -> list[SimulatedUnit]:
        """Return the units that run for a data point."""
        return [unit for unit in self.units.values() if unit.point == point]

    def active(self, names: Iterable[str]) -> frozenset[str]:
        """Return those of the units that are active."""
        known = (self.units[name] for name in names if name in self.units)
        return frozenset(unit.name for unit in known if unit.state is UnitState.ACTIVE)

    @property
    def hindered(self) -> bool:
        """True if jobs may fail or be slow, or a slow one may still be running."""
        return bool(self.failing or self.slow or self.slow_for)

    @property
    def slow_for(self) -> float:
        """The seconds until the last slow job that has begun ends."""
        return max(0.0, self._slow_until - self._clock.seconds())

    def adopt(self, point: Point, stack: Sequence[str]) -> None:
        """Count the units that already run for a data point whose `alive` begins."""
        for name in stack:
            unit = self[name]
            if not unit.runs:
                continue
            before = unit.point
            unit.point = point
            unit.stack = tuple(stack)
            if before != point:
                self._changed(unit, before, None)

    def systemctl(
        self,
        arguments: Sequence[str],
        reply: Reply,
        call: HookCall | None = None,
        stack: tuple[str, ...] = (),
    ) -> None:
        """Run a command; `reply` may be called at once.

        :param arguments: the verb, any options, "--" and the units; only one for an awaited job.
        :param call: the hook call that runs it, and `stack` its units; None for an operator.
        """
        verb = arguments[0]
        units = [self[name] for name in arguments[arguments.index("--") + 1 :]]
        if verb == "show":
            reply((0, "\n".join(map(_shown, units))))
        elif verb == "reset-failed":
            for unit in units:
                if unit.state is UnitState.FAILED:
                    unit.state = UnitState.INACTIVE
            reply((0, ""))
        elif verb == "kill":
            reply(self._kill(units, call))
        elif NO_BLOCK in arguments:
            for unit in units:
                self._callers[unit.name] = call, stack
                self._enqueue(unit, verb, lambda _: None)
            reply((0, ""))
        else:
            (unit,) = units
            self._callers[unit.name] = call, stack
            self._enqueue(unit, verb, reply)

    def _kill(self, units: Iterable[SimulatedUnit], call: HookCall | None) -> tuple[int, str]:
        """End the processes of units at once, even those that have survived a stop."""
        if not self.may_kill:
            return 1, "Access denied"
        for unit in units:
            if unit.runs:
                self.set(unit, UnitState.FAILED, call)
                self._proceed(unit)
        return 0, ""

    def _enqueue(self, unit: SimulatedUnit, verb: str, reply: Reply) -> None:
        """Join a job of the same kind, or replace the opposite one."""
        cancelled: list[Reply] = []
        if unit.job != verb:
            cancelled = unit.waiting
            unit.waiting = []
            unit.job = verb
        unit.waiting.append(reply)
        self._proceed(unit)
        for waiter in cancelled:
            waiter((1, f"Job for {unit.name} canceled."))

    def _proceed(self, unit: SimulatedUnit) -> None:
        """Begin a unit's job, unless it must wait for a change that is under way."""
        if unit.job is None or unit.state is UnitState.DEACTIVATING:
            return
        is_active = unit.state is UnitState.ACTIVE
        already_done = is_active if unit.job == "start" else not unit.runs
        if already_done:
            self._finish(unit, good=True)
        elif unit.job == "stop":
            self._begin(unit, "stop", UnitState.DEACTIVATING)
        elif unit.state is not UnitState.ACTIVATING:
            self._begin(unit, "start", UnitState.ACTIVATING)

    def _begin(self, unit: SimulatedUnit, verb: str, state: UnitState) -> None:
        """Put a unit into a transitional state, and schedule the end of that transition."""
        call, stack = self._callers[unit.name]
        self.set(unit, state, call, stack)
        key = (verb, unit.name)
        changes_at_start = unit.changes
        good = key not in self.failing
        duration = self.slow.get(key) or JOB_TIME.draw(self._rng)
        if key in self.slow:
            self._slow_until = max(self._slow_until, self._clock.seconds() + duration)

        def end() -> bool:
            if unit.changes != changes_at_start:
                return False  # a later change has voided this timer
            final_state = UnitState.ACTIVE if verb == "start" else UnitState.INACTIVE
            self.set(
                unit,
                final_state if good else UnitState.FAILED,
                leftover=verb == "stop" and not good,
            )
            if unit.job == verb:
                # `systemctl stop` succeeds even if the unit ends up failed.
                self._finish(unit, good=good or verb == "stop")
            else:  # a different job has replaced this one, or there is none
                self._proceed(unit)
            return True

        self._clock.after(duration, end)

    def _finish(self, unit: SimulatedUnit, *, good: bool) -> None:
        waiting = unit.waiting
        unit.waiting = []
        unit.job = None
        for reply in waiting:
            reply((0, "") if good else (1, f"Job for {unit.name} failed."))

    def set(
        self,
        unit: SimulatedUnit,
        state: UnitState,
        call: HookCall | None = None,
        stack: tuple[str, ...] = (),
        *,
        leftover: bool = False,
    ) -> None:
        """Change a unit's state, and notify the host.

        A start by a hook `call` assigns the unit to that call's data point, whose units are
        `stack`. The unit stays assigned for as long as it runs.
        """
        before = unit.point
        unit.state = state
        unit.leftover = leftover
        unit.hung = False
        unit.result = "success"
        unit.changes += 1
        if call is not None and state is UnitState.ACTIVATING:
            unit.point = (call.system, call.datum)
            unit.stack = stack
        elif not unit.runs:
            unit.point = None
        self._changed(unit, before, call)

    def crash(self, units: Iterable[SimulatedUnit]) -> None:
        """End the processes of those units that are active."""
        for unit in units:
            if unit.state is UnitState.ACTIVE:
                self.set(unit, UnitState.FAILED)

    def end_run(self, unit: SimulatedUnit, result: str) -> None:
        """End the process of an active unit with `Restart=always`, and restart it later."""
        if unit.state is not UnitState.ACTIVE or unit.restart_delay is None:
            return
        self.set(unit, UnitState.ACTIVATING)
        unit.result = result
        changes_at_exit = unit.changes

        def restart() -> bool:
            if unit.changes != changes_at_exit:
                return False
            unit.restarts += 1
            self._begin(unit, "start", UnitState.ACTIVATING)
            return True

        self._clock.after(unit.restart_delay, restart)
        if result != "success":
            self.crash_observer(unit.name, result)

    def hang(self, unit: SimulatedUnit) -> None:
        """Make an active unit stop working, which systemd does not notice."""
        if unit.works:
            unit.hung = True
            self._changed(unit, unit.point, None)

    def lose_power(self) -> None:
        """End all units and their jobs."""
        self.boots += 1
        self._slow_until = 0.0
        for unit in self.units.values():
            unit.job = None
            unit.waiting = []
            if unit.runs:
                self.set(unit, UnitState.INACTIVE)


class SimulatedCrashSource:
    """The `CrashSource` of one process."""

    def __init__(self, services: Services, reactor: VirtualReactor, crashed: CrashObserver) -> None:
        self._reactor = reactor
        self._crashed = crashed
        self._watched: Collection[str] = ()
        services.crash_observer = self._signal

    def watch(self, services: Collection[str]) -> None:
        self._watched = services

    def _signal(self, service: str, result: str) -> None:
        if service in self._watched:
            self._reactor.deliver(lambda: self._crashed(service, result))


def _shown(unit: SimulatedUnit) -> str:
    """Return the output of `systemctl show` for a unit."""
    result = "exit-code" if unit.state is UnitState.FAILED else unit.result
    return (
        f"LoadState=loaded\nActiveState={unit.state.value}\nResult={result}\n"
        f"Job={unit.changes if unit.job else ''}\nTasksCurrent={int(unit.runs)}\n"
        f"Restart={'no' if unit.restart_delay is None else 'always'}\n"
    )
