"""Simulated hooks: their durations, results and effects.

No program runs. A hook is a timer on the machine's clock: `begin` applies its effect on what the
machine serves when it starts, and `finish` when it ends. A hook acts on a plain resource, on
systemd units, or on a service that the simulation models as one unit with the data point's name.

Each running hook has a function `end`, which is also its key in `Machine.hooks.running`. Its timer,
its timeout and a kill all call that function, and only the first call finds the key and has effect.
"""

from __future__ import annotations

import errno
import json
import random
from collections.abc import Callable, Container

from twisted.internet.defer import Deferred, fail, succeed

from flip.base.abbreviation import few
from flip.base.unit_names import KILL, RESTART, instance
from flip.config.changes.disclosure import public_program
from flip.config.values import UNLIMITED
from flip.errors import HookFailed
from flip.hooks.failure import HookError
from flip.hooks.units import handle
from flip.process.programs.call import EventCall, HookCall, HookResult, no_executable, not_started
from flip.process.programs.runner import run_group
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor
from flip.simulation.services import Services, UnitState

FLAKY = 0.25  # the failure rate of unreliable state hooks
FLAKY_TIME = 0.3  # their mean duration, in seconds
NARROWLY = 0.99  # fraction of its timeout that a slow hook takes
_STATE_DURING_HOOK = {"alive": UnitState.ACTIVATING, "down": UnitState.DEACTIVATING}


class SimulatedHooks:
    """The hook runner of one process; hooks succeed, fail or hang as configured on the machine.

    A hook is killed when it exceeds its timeout on the machine's clock. If its parent process dies,
    the hook keeps running until the next process starts.
    """

    def __init__(self, machine: Machine, reactor: VirtualReactor) -> None:
        self._machine = machine
        self._reactor = reactor
        self._ended = False  # after `end_all`, `run` starts no more hooks
        # A separate generator, so that state hooks do not affect the durations of other hooks.
        self._rng = random.Random(f"{machine.world.seed} {machine.id} {machine.world.now}")

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a resource hook, once for each member of its data point."""
        if len(call.members) > 1:
            return run_group(call, self._run_one, self._reactor.seconds)
        return self._run_one(call)

    def _run_one(self, call: HookCall) -> Deferred[HookResult]:
        if self._ended:
            return fail(HookFailed("(not started: flip is shutting down)"))
        if not call.hook.argv:
            return fail(HookFailed(no_executable(call), clean=True))
        machine = self._machine
        if call.hook.argv[0] in machine.faults.lacks:
            return fail(HookFailed(not_started(call, OSError(errno.ENOENT, "")), clean=True))
        begin(machine, call)
        if call.hook.units:
            return self._run_units(call)
        duration, succeeds = self._outcome(call)
        return self._spawn(duration, succeeds, lambda good: finish(machine, call, good))

    def _run_units(self, call: HookCall) -> Deferred[HookResult]:
        """Run the units hook, whose duration and result come from the simulated systemd."""
        machine = self._machine
        began = self._reactor.seconds()
        done: Deferred[HookResult] = Deferred(lambda _: end(False))
        exit_status: int | None = None

        def exited(status: int) -> None:
            nonlocal exit_status
            exit_status = status

        def end(good: bool, failure: str | None = "killed") -> None:
            if machine.hooks.running.pop(end, None) is not None:
                finish(machine, call, good)
                self._reactor.deliver(lambda: report(failure))

        def report(failure: str | None) -> None:
            if done.called:
                return  # cancelled
            if failure is None:
                done.callback(HookResult(self._reactor.seconds() - began))
            else:
                killed = failure == "killed"
                error = HookFailed(f"units: {failure}", killed=killed, exit_status=exit_status)
                done.errback(error)

        machine.hooks.running[end] = self._reactor
        run_units(machine, call, lambda: end in machine.hooks.running, end, exited)
        if call.event != "check" and call.timeout < UNLIMITED:
            machine.clock.after(call.timeout, lambda: end(False))
        return done

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        """Run a state hook; the resource's state is undefined until the hook succeeds."""
        if not call.hook.argv:
            return fail(HookFailed(no_executable(call), clean=True))
        if not call.given:  # only a state hook gets a JSON document
            return self._run_script(call)
        machine = self._machine
        world = machine.world
        given = json.loads(call.given)
        resources = [(given["system"], member) for member in given["members"]]
        # Until the hook succeeds, the last call for each resource counts as incomplete.
        calls = machine.hooks.state_calls  # a reboot replaces this dictionary
        calls |= dict.fromkeys(resources, f"an incomplete {call.event}")
        duration, succeeds = self._state_hook_outcome(call.event, given["members"])

        def finished(good: bool) -> None:
            world.note(f"{machine.id}: {call.event} {few(given['members'])}: success {good}")
            if good and calls is machine.hooks.state_calls:
                calls.update(dict.fromkeys(resources, call.event))
                machine.hooks.state_hook_time += duration
                if call.event == "acquire":
                    world.last_acquirer |= dict.fromkeys(resources, machine.id)

        return self._spawn(duration, succeeds, finished, killable=True)

    def _state_hook_outcome(self, event: str, members: list[str]) -> tuple[float, bool]:
        """Return a state hook's duration in seconds, and whether it succeeds."""
        machine = self._machine
        duration = machine.hooks.duration.draw(self._rng)  # always drawn: seeded runs depend on it
        if machine.world.now < machine.world.state_hooks_flaky_until:
            flaky_duration = self._rng.expovariate(1 / FLAKY_TIME)
            return flaky_duration, self._rng.random() > FLAKY
        return duration, not any(
            (event, member) in machine.faults.failing_hooks for member in members
        )

    def _run_script(self, call: EventCall) -> Deferred[HookResult]:
        """Run a notify script, which is only recorded."""
        machine = self._machine
        machine.world.note(f"{machine.id}: script {public_program(call.hook.name)}")
        machine.hooks.script_calls.append(" ".join((call.hook.name, *call.words)))
        good = (call.event, call.hook.name) not in machine.faults.failing_hooks
        return self._spawn(
            machine.hooks.duration.draw(self._rng), good, lambda _: None, killable=True
        )

    def _spawn(
        self,
        duration: float,
        succeeds: bool,
        finished: Callable[[bool], None],
        *,
        killable: bool = False,
    ) -> Deferred[HookResult]:
        """End a hook after `duration`; `finished` is called even if its parent has died.

        :param succeeds: its result, unless it is killed first.
        :param killable: cancelling the result kills the hook.
        """
        machine = self._machine

        def end(good: bool = succeeds) -> None:
            if machine.hooks.running.pop(end, None) is None:
                return
            finished(good)
            self._reactor.deliver(lambda: report(good))

        def report(good: bool) -> None:
            if done.called:
                return  # cancelled
            if good:
                done.callback(HookResult(duration))
            else:
                done.errback(HookFailed("(exit status 1)"))

        canceller = (lambda _: end(False)) if killable else None
        done: Deferred[HookResult] = Deferred(canceller)
        machine.hooks.running[end] = self._reactor
        machine.clock.after(duration, end)
        return done

    def end_former(self) -> None:
        """Kill hooks left by earlier processes; they fail without changing what is served."""
        for end, reactor in list(self._machine.hooks.running.items()):
            if reactor is not self._reactor:
                end(False)

    def end_all(self) -> Deferred[None]:
        """Kill this process's hooks, without production's grace period between TERM and KILL."""
        self._ended = True
        for end, reactor in list(self._machine.hooks.running.items()):
            if reactor is self._reactor:
                end(False)
        return succeed(None)

    def _outcome(self, call: HookCall) -> tuple[float, bool]:
        """Return a hook's duration in seconds on the machine's clock, and whether it succeeds."""
        machine = self._machine
        limit = call.timeout
        duration = machine.hooks.duration.draw(machine.rng)
        if is_affected(call, machine.faults.slow_hooks):
            duration = max(duration, NARROWLY * limit)
        if is_affected(call, machine.faults.hanging_hooks) or duration > limit:
            return limit, False
        # "check" is the event of the `verify` hook, which reports the true state.
        if call.event == "check" and machine.resources.is_service(call):
            return duration, machine.resources.service_works((call.system, call.datum))
        if call.event == "check":
            return duration, machine.resources.has((call.system, call.datum), *call.members)
        return duration, not is_affected(call, machine.faults.failing_hooks)


def run_units(
    machine: Machine,
    call: HookCall,
    lives: Callable[[], bool],
    ended: Callable[[bool, str | None], None],
    exited: Callable[[int], None] = lambda status: None,
) -> None:
    """Run the production logic of the units hook against a machine's systemd.

    :param lives: returns False once the hook has been killed.
    :param ended: called with whether it succeeded, and its error.
    :param exited: called before that with the exit status of a failure.
    """
    steps = handle(call.event, call.datum, list(call.words))
    boots_at_start = machine.services.boots
    stack = _unit_names(call)

    def proceed(answer: tuple[int, str] | None = None) -> None:
        """Give the hook the status and output of its last `systemctl`, and run its next one."""
        if not lives() or machine.services.boots != boots_at_start:
            return
        try:
            command = next(steps) if answer is None else steps.send(answer)
        except StopIteration:
            ended(True, None)
        except HookError as error:
            exited(error.status)
            ended(False, str(error))
        else:
            machine.services.systemctl(command, proceed, call, stack)

    startup_time = machine.hooks.duration.draw(machine.rng) / 2  # the jobs add their own time
    machine.clock.after(startup_time, proceed)


def _unit_names(call: HookCall) -> tuple[str, ...]:
    """Return the units that a call acts on, in starting order."""
    units = (instance(unit, call.datum) for unit in call.hook.units if unit not in (KILL, RESTART))
    return tuple(units) or (call.datum,)


def begin(machine: Machine, call: HookCall) -> None:
    """Record the start of a hook; a resource counts as served as soon as `alive` starts."""
    if call.event == "check" and call.hook.units:
        return  # too frequent for the history
    machine.hook_started(call)
    if machine.resources.is_service(call):
        _begin_service(machine.services, call)
    elif call.event == "alive":
        machine.resources.serve((call.system, call.datum), *call.members)


def _begin_service(services: Services, call: HookCall) -> None:
    """Apply the start of a hook to its service."""
    point = (call.system, call.datum)
    if call.event == "alive":
        # The units hook changes the state of its units itself, through `systemctl`.
        if call.hook.units or services[call.datum].works:
            services.adopt(point, _unit_names(call))
        else:
            services.set(services[call.datum], UnitState.ACTIVATING, call, _unit_names(call))
    elif call.event == "down" and not call.hook.units and services[call.datum].runs:
        services.set(services[call.datum], UnitState.DEACTIVATING, call)


def finish(machine: Machine, call: HookCall, good: bool) -> None:
    """Record the end of a hook; a resource counts as served until `down` succeeds."""
    if call.event == "check" and call.hook.units:
        return  # as in `begin`
    # The units hook has changed its units itself, through `systemctl`. Any other hook's service
    # is the unit with the data point's name, and changes here.
    unit = None if call.hook.units else machine.services.units.get(call.datum)
    if unit is not None and unit.state is _STATE_DURING_HOOK.get(call.event):
        state = UnitState.ACTIVE if call.event == "alive" else UnitState.INACTIVE
        machine.services.set(unit, state if good else UnitState.FAILED, leftover=not good)
    elif call.event == "down" and good and not machine.resources.is_service(call):
        machine.resources.cease((call.system, call.datum), *call.members)
    machine.hook_ended(call, good)


def is_affected(call: HookCall, hooks: Container[tuple[str, str]]) -> bool:
    """Return whether `hooks` contains the call's event with its data point or group member.

    :param call: for a single member, because a group runs one hook for each.
    """
    (member,) = call.members
    return (call.event, call.datum) in hooks or (call.event, member) in hooks
