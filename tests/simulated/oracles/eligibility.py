"""Invariants for eligibility: health checks, drains, pauses and failing hooks.

An `EligibilityState` compares higher the worse it is: FIT, RETURNED, DRAINED, FAILING, UNFIT,
UNKNOWN, EXCLUDED. A `Point` is a system's name and a data point's ID. The scheduled methods return
False, which tells the world's agenda that they have changed nothing.
"""

from __future__ import annotations

from functools import partial
from itertools import pairwise

from flip.base.points import Point
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause, exclusion_cause
from flip.config import Config
from flip.config.resources import slots
from flip.config.values import Check
from flip.process.programs.call import HookCall
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.health import is_primary
from flip.simulation.invariants.bounds import SLACK, diagnosis_bound
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.outdated import rank_of, supersedes
from flip.simulation.invariants.predicates import begins
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.lost_voters import has_given_way
from tests.simulated.oracles.true_health import (
    is_pausable,
    lacks_device,
    misjudged_penalty,
    misjudged_role,
    true_health,
    unimpaired,
)

PUBLISHING = 0.01  # seconds from the end of an exclusion until the next pass publishes that
DRAIN_INTERVAL = 0.25  # seconds between checks of the drains, and of the pauses
CHANCES = 3  # handovers allowed to a node that cannot hold the data point


def _bounds(config: Config) -> dict[str, float]:
    """Return the longest `diagnosis_bound` of each system that has checks or a provider."""
    return {
        name: max(map(diagnosis_bound, system.checks), default=SLACK)
        for name, system in config.systems.items()
        if system.checks or system.provider is not None
    }


def _roles(machine: Machine) -> list[bool]:
    """Return whether a machine is the primary, for each system with a role check."""
    systems = machine.config.systems
    return [is_primary(machine, name) for name in systems if systems[name].role_check]


class FailureDetected(Invariant):
    """A node is unhealthy exactly when its health check keeps failing or a link is down.

    A running node must advertise that it is unhealthy once every run of its check has failed or
    hung for `diagnosis_bound`, or a link of its addresses has been down for as long. It must not do
    so once every run has succeeded and its links have been up for the same time. Check faults are
    ignored for a system that has no check in the node's configuration. Checks with a penalty do not
    count; instead, the node must advertise the sum of their penalties within the same time. The
    time does not run while the node is overloaded.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # By machine and system. Machines share an entry, so it is replaced but never modified.
        self._bounds = dict.fromkeys(world.machines, _bounds(world.base))
        self._changes: dict[str, int] = {}  # number of changes so far, by machine
        self._conditions: dict[str, object] = {}  # check faults, drift, slowness and roles

    def reconfigured(self, machine: Machine) -> None:
        """Recompute the bounds for the new health checks."""
        self._bounds[machine.id] = _bounds(machine.config)
        self._changed(machine)

    def process_changed(self, machine: Machine) -> None:
        """Restart the machine's timers after a process change."""
        self._changed(machine)

    def pause_changed(self, machine: Machine) -> None:
        """Restart the machine's timers, because only results after a pause count."""
        self._changed(machine)

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """Restart the machine's timers; the kernel reports a link change immediately."""
        self._changed(machine)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Restart the machine's timers if the result of a check depends on its load."""
        if machine.faults.checks.overloaded:
            self._changed(machine)

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Look for changed check faults or clock rates as soon as the fault has been applied."""
        if any(self._bounds.values()):
            self.world.schedule(0.0, self._compare)

    def _compare(self) -> bool:
        """Restart the timers of the machines whose `_conditions` have changed."""
        for machine in self.world.machines.values():
            current = (
                repr(machine.faults.checks),
                machine.drift,
                machine.processes.slowness,
                _roles(machine),
            )
            if self._conditions.get(machine.id) != current:
                self._conditions[machine.id] = current
                self._changed(machine)
        return False

    def _changed(self, machine: Machine) -> None:
        """Restart a machine's timers; a newer change number makes the pending checks void."""
        self._changes[machine.id] = change = self._changes.get(machine.id, 0) + 1
        for name, bound in self._bounds[machine.id].items():
            if name in machine.config.me.systems:
                clock_rate = 1 + min(machine.drift, 0.0)  # a fast clock shortens no bound
                queueing = (
                    CALLS * machine.processes.slowness
                )  # a slow machine runs other calls first
                after = bound / clock_rate + queueing
                self.world.schedule(after, partial(self._verify, machine, name, change))

    def _verify(self, machine: Machine, name: str, change: int, *, is_repeat: bool = False) -> bool:
        """Compare the advertised health with the true one, unless a later change has occurred."""
        if self._changes[machine.id] == change and machine.running and not machine.leaving:
            bound = self._bounds[machine.id][name]
            if self.truth.slow.keeping_up_for(machine.id) < bound:
                self.world.schedule(bound, partial(self._verify, machine, name, change))
                return False
            best, worst = true_health(machine, name)
            state = machine.eligibility_state(name)
            if has_given_way(machine, name):  # `GivesWay` checks that; it hides the node's health
                eligibility = machine.running_node.parts.reconciler.eligibility
                state = eligibility.state_without(name, ExclusionCause.NO_VOTERS)
            elif machine.beliefs.is_excluded_by_cloud(name):  # `AnswerStands` checks that
                state = machine.beliefs.state_without_cloud(name)
            elif (rest := machine.beliefs.state_without_link_watch(name)) is not None:
                state = rest  # `CutsJudged` checks the link watch
            elif not is_repeat and _has_unpublished_recovery(machine, name):
                again = partial(self._verify, machine, name, change, is_repeat=True)
                self.world.schedule(PUBLISHING, again)
                return False
            if best.unhealthy and state < EligibilityState.UNFIT:
                raise self.violated(
                    f"{machine.id} is unhealthy for {name} but reports {state.name}"
                )
            # These two exclude a node whatever its health.
            excluded = machine.beliefs.defers_to_primary(name) or lacks_device(machine, name)
            if not worst.unhealthy and state >= EligibilityState.UNFIT and not excluded:
                raise self.violated(f"{machine.id} is healthy for {name} but reports {state.name}")
            if problem := misjudged_penalty(machine, name) or misjudged_role(machine, name):
                raise self.violated(problem)
        return False


def _has_unpublished_recovery(machine: Machine, name: str) -> bool:
    """Return whether a node still advertises a link's failure that has ended."""
    eligibility = machine.running_node.parts.reconciler.eligibility
    is_advertised = exclusion_cause(machine.beliefs.record, name) is ExclusionCause.LINK
    return is_advertised and not eligibility.has(ExclusionCause.LINK, name)


class PauseHonoured(Invariant):
    """`flip pause`: a paused node keeps the results of its checks, and reports the pause.

    Link and role checks are not frozen. A check that has no result yet, as in a run that has
    adopted nothing, takes its first one; with `rise_on_start`, that needs `rise` successes.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._results: dict[str, dict[tuple[str, Check], bool]] = {}  # by machine
        self._next = 0.0

    def pause_changed(self, machine: Machine) -> None:
        """Record the results that the node has to keep."""
        self._compare(machine)

    def process_changed(self, machine: Machine) -> None:
        """Forget the results if the new run has not inherited them."""
        if machine.node is not None and not machine.node.parts.adopted:
            self._results.pop(machine.id, None)

    def stepped(self, now: float) -> None:
        """Periodically compare the results of the paused systems with the recorded ones."""
        if now >= self._next:
            self._next = now + DRAIN_INTERVAL
            for machine in self.world.machines.values():
                if machine.running and (
                    machine.faults.checks.paused or machine.id in self._results
                ):
                    self._compare(machine)

    def _compare(self, machine: Machine) -> None:
        """Check a node's pauses, and record its results after comparing them with the last."""
        parts = machine.running_node.parts
        before = self._results.get(machine.id, {})
        results = self._results[machine.id] = {}
        for name in machine.config.me.systems:
            paused = name in machine.faults.checks.paused
            if paused != (name in parts.reconciler.pauses):
                raise self.violated(f"{machine.id} is wrong about the pause of {name}")
            if not paused:
                continue
            for check, result in parts.health.results(name):
                # A check is `presumed` to fail until it has the successes of `rise_on_start`.
                if not is_pausable(check) or result.fit is None or result.presumed:
                    continue
                results[name, check] = result.fit
                previous = before.get((name, check))
                if previous is not None and previous != result.fit:
                    raise self.violated(f"{machine.id} is paused, but {name}'s health changed")


class DrainHonoured(Invariant):
    """`flip drain`: a drained node advertises that it is drained, even after a restart.

    An undrained node does not. A drain of the whole node covers the systems that it gets later, and
    a drain of one system covers a new one that takes over any of its resources. Nothing is required
    of a node that has lost its disk.

    The operator's commands are in `Machine.commands`, by system: `drained` is the wanted state,
    `drain_acknowledged` the one that the node has made durable, and `drain_commanded_at` the time
    of the last command. `drained_node` is true while the operator drains the whole node.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._next = 0.0

    def stepped(self, now: float) -> None:
        """Periodically compare the advertised states with the operator's commands."""
        if now < self._next:
            return
        self._next = now + DRAIN_INTERVAL
        for machine in self.world.machines.values():
            if machine.commands.drain_acknowledged and machine.running:
                for name in machine.config.me.systems:
                    self._check(machine, name)

    def _check(self, machine: Machine, name: str) -> None:
        drained = self._expected(machine, name)
        state = machine.eligibility_state(name)
        if drained is None:
            return
        if drained and state < EligibilityState.DRAINED:
            raise self.violated(f"{machine.id} was drained for {name} but reports {state.name}")
        # A stranded node advertises the same state with a different cause, to stay a last resort.
        is_stranded = exclusion_cause(machine.beliefs.record, name) is ExclusionCause.STRANDED
        if not drained and state is EligibilityState.DRAINED and not is_stranded:
            raise self.violated(f"{machine.id} was undrained for {name} but reports {state.name}")

    def _expected(self, machine: Machine, name: str) -> bool | None:
        """Return whether acknowledged commands have drained a system; None if that is open."""
        if name in machine.commands.drain_acknowledged:
            return machine.commands.drain_acknowledged[name]
        wanted = (system for system, drained in machine.commands.drained.items() if drained)
        if machine.commands.drained_node and all(
            map(machine.commands.drain_acknowledged.get, wanted)
        ):
            return True  # the drain of the whole node is durable, and covers a later system
        if name not in machine.commands.drained and self._inherits(machine, name):
            return True
        return None

    def _inherits(self, machine: Machine, name: str) -> bool:
        """Return whether a system came to a machine with resources of one that was drained."""
        # Go back to the latest change that gave the machine this system.
        for after, before in pairwise(reversed(self.truth.configs.periods(machine))):
            if name not in before.config.me.systems:
                taken = {slot.resource for slot in slots(after.config.systems[name])}
                return any(
                    machine.commands.drain_acknowledged.get(old)
                    and machine.commands.drain_commanded_at[old] < after.since
                    and any(slot.resource in taken for slot in slots(before.config.systems[old]))
                    for old in before.config.me.systems
                    if old not in after.config.me.systems
                )
        return False


class NoNeedlessMove(Invariant):
    """Resources stay in place while no node is healthy, and a waiting node acquires nothing.

    The node's own view is used. If all present servers of a system advertise that they are
    unhealthy and `all_unfit` is "stay", the node does not start `down` for a data point that only
    it holds. A node that is drained or waiting for failback acquires nothing while another node is
    eligible under R7. Exempt are the `delay` during which changes are batched into one
    placement, and `alive` in an exclusive system, which the guard may start after some time. For
    the same reason, a release there may be justified by the view in which it was decided. An
    outdated node also counts the servers that a newer configuration has added.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # By machine and data point: the states that the node knew when it decided to release.
        self._decided: dict[str, dict[Point, set[EligibilityState]]] = {}

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Record the states that a node knew when it published each exclusive release."""
        if change.member != machine.id or machine.node is None:
            return
        before = self._decided.get(machine.id, {})
        systems = machine.config.systems
        self._decided[machine.id] = {
            (name, datum): before.get((name, datum)) or machine.beliefs.eligibility_states(name)
            for name, phases in (change.claims or {}).items()
            if name in systems and systems[name].exclusive and machine.beliefs.manages(name)
            for datum, phase in phases.items()
            if phase is Phase.RELEASING
        }

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that the eligibility states justify a release or an acquisition."""
        name = call.system
        point = (call.system, call.datum)
        settings = machine.config.systems.get(name)
        if settings is None or machine.node is None or machine.leaving:
            return
        beliefs = machine.beliefs
        if not beliefs.may_act or not beliefs.placement_is_current(name):
            return
        if not begins(machine, call):
            return
        states = beliefs.eligibility_states(name)
        if call.event == "down" and settings.all_unfit == "stay":
            states |= self._states_of_added_servers(machine, name)
            states |= self._decided.get(machine.id, {}).get(point, set())
            if states == {EligibilityState.UNFIT} and releases_alone(machine, point):
                raise self.violated(f"{machine.id} releases {call.datum} while no node is healthy")
        elif (
            call.event == "alive"
            and point not in machine.resources.served
            and not settings.exclusive
        ):
            self._check_acquisition(machine, call)

    def _check_acquisition(self, machine: Machine, call: HookCall) -> None:
        state = machine.eligibility_state(call.system)
        waits = state in (EligibilityState.RETURNED, EligibilityState.DRAINED)
        if waits and machine.beliefs.knows_eligible_node(call.system):
            raise self.violated(
                f"{machine.id} acquires {call.datum} while drained or waiting for failback"
            )

    def _states_of_added_servers(self, machine: Machine, name: str) -> set[EligibilityState]:
        """Return the states of the running peers that serve a system only in a newer file."""
        return {
            peer.eligibility_state(name)
            for peer in self.world.machines.values()
            if peer.node is not None
            and supersedes(rank_of(peer.config), machine.config)
            and name in peer.config.me.systems
            and peer.id not in machine.config.servers_of(name)
        }


class HealthyOwnerKept(Invariant):
    """A working owner does not keep handing over to a node that cannot serve.

    An eligible node whose `alive` succeeded must not start `down` for a data point that only it
    holds in favour of a peer whose `alive` for it has failed `CHANCES` times since its last success
    and would fail again, if no fault started or ended in between. One attempt discovers the
    problem; a second is allowed if the peer held the data point before, and a third after a
    restart.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # By (next owner, point), since its last success or the last fault.
        self._failures_after_handover: dict[tuple[str, Point], int] = {}
        # The (next owner, point) of each pending handover.
        self._handed_over: set[tuple[str, Point]] = set()
        # The (node, point) whose last `alive` succeeded.
        self._succeeded: set[tuple[str, Point]] = set()

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Reset the failure counts, because the fault may affect the outcome."""
        self._failures_after_handover.clear()

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """Reset the failure counts, because the link may affect the outcome."""
        self._failures_after_handover.clear()

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Count the `alive` failures that follow a handover."""
        attempt = machine.id, (call.system, call.datum)
        if call.event != "alive":
            return
        if good:
            self._failures_after_handover.pop(attempt, None)
            self._succeeded.add(attempt)
        else:
            self._succeeded.discard(attempt)
            if attempt in self._handed_over:
                self._failures_after_handover[attempt] = (
                    self._failures_after_handover.get(attempt, 0) + 1
                )
        self._handed_over.discard(attempt)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that the next owner of a released data point has not failed too often."""
        point = call.system, call.datum
        if not self._is_healthy_release(machine, call):
            return
        next_owner = machine.beliefs.next_owner(point)
        if next_owner is None or next_owner == machine.id:
            return
        if (machine.id, point) not in self._succeeded:
            return  # it does not work on this node either
        self._handed_over.add((next_owner, point))
        alive_hooks = {("alive", member) for member in (call.datum, *call.members)}
        peer = self.world.machines[next_owner]
        failures = self._failures_after_handover.get((next_owner, point), 0)
        if failures >= CHANCES and alive_hooks & (
            peer.faults.failing_hooks | peer.faults.hanging_hooks
        ):  # would fail again
            raise self.violated(
                f"{machine.id} releases {call.datum} to {next_owner}, whose alive keeps failing"
            )

    def _is_healthy_release(self, machine: Machine, call: HookCall) -> bool:
        """Return whether a hook begins a voluntary release by an unimpaired, sole owner."""
        point = call.system, call.datum
        if call.event != "down" or not self.truth.single(point, machine):
            return False
        if not begins(machine, call):
            return False
        if machine.node is None:
            return False  # the guard is releasing on its own
        return releases_alone(machine, point) and unimpaired(machine, call.system)


def releases_alone(machine: Machine, point: Point) -> bool:
    """Return whether a node is voluntarily releasing a data point that only it claims.

    The release is not voluntary if the lease has expired, or if a configuration change has modified
    or removed the data point.
    """
    return (
        point in machine.resources.served
        and not machine.leaving
        and machine.beliefs.is_voluntary_handover(point)
        and not machine.beliefs.rival_claims(point)
    )
