"""The invariant of `failback`: a returned node waits as long as its configuration says.

The event handlers only record history. `hook_started` judges each release by it: `owner` is the
node that releases, and `peer` is the next owner. Times are those of `World.now`.
"""

from __future__ import annotations

import math
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.wire.eligibility import EligibilityState
from flip.config import Config, System
from flip.node.node import Node
from flip.process.programs.call import HookCall
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.health import advertised_penalty
from flip.simulation.invariants.bounds import SLACK
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.outdated import rank_of, supersedes
from flip.simulation.invariants.predicates import begins
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.eligibility import releases_alone
from tests.simulated.oracles.true_health import unimpaired

_NEVER = 0.0  # the time of an event that has not happened: the start of the run

_NodeSystem = tuple[str, str]  # a node's ID and a system's name


class _Resume(NamedTuple):
    """A moment at which a daemon resumed from a freeze."""

    at: float
    voted_down_incarnation: int  # the node's last incarnation that it then knew to be voted down


_NO_RESUME = _Resume(at=_NEVER, voted_down_incarnation=0)


class FailbackRespected(Invariant):
    """`failback`: a data point does not fail back automatically, or not before the delay.

    A peer returns when it starts, becomes healthy again, lowers its penalty, or resumes and learns
    that it was voted down. An owner that has held the data point, been active and been eligible
    without a penalty since before that must not start `down` in favour of the peer within
    `failback` of its return. The exceptions are:

    - either node has processed an operator's command in the meantime, or a move names the peer;
    - packets were lost before the peer had time to learn of the owner (`GroundTruth.settling`), or
      before its failback wait ended;
    - the owner has not yet learned of the peer's current incarnation;
    - the owner is outdated, and the peer's configuration lacks the data point (R7).

    The setting that counts is the peer's own: its wait is over as soon as the `failback` in force
    at that moment has elapsed since its return. A graceful restart that keeps the resources is no
    return, and neither is a recovery that a change of the system's settings has brought about, nor
    the end of the first test of a cloud's API.

    A command counts from when a process handles it, not from when it is typed: a dead or frozen
    node returns first, and only then receives the command to serve immediately.

    A node that has not acted yet in this run, because it is waiting for its peers, is unsure what
    its previous run held, so a peer that arrives then counts as starting with it. A node that
    resumes may refute the first failure vote it sees and never learn that there was a quorum of
    votes; in its own view it was never down.

    One input is approximate: a loss counts only once a fault has started or ended in it (`fault`).
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # The systems that have a `failback` on any machine, and those of them that have penalties.
        self._failback_systems: set[str] = set()
        self._penalizing: set[str] = set()
        self._apply_config()

        # The last values seen, which serve only to detect changes.
        self._processes: dict[str, Node] = {}
        self._was_running: dict[str, bool] = {}
        self._advertised: dict[_NodeSystem, EligibilityState] = {}
        self._penalties: dict[_NodeSystem, int] = {}

        # The three kinds of return. A new process discards only the last.
        self._started: dict[str, float] = {}  # the last start without adopted resources
        self._recovered_at: dict[_NodeSystem, float] = {}  # became healthy, or lowered its penalty
        self._resumes: dict[str, _Resume] = {}

        # Since when an owner has been able to act in this run, and has served each data point.
        self._active_since: dict[str, float] = {}
        self._held_since: dict[tuple[str, Point], float] = {}

        # The inputs of `_loss_may_have_hidden_owner`.
        self._wait_ended: dict[_NodeSystem, float] = {}  # when the last failback wait ended
        self._last_loss: dict[str, float] = {}  # by system

    def _apply_config(self) -> None:
        configs = (machine.config for machine in self.world.machines.values())
        systems = [
            system for config in configs for system in config.systems.values() if system.failback
        ]
        self._failback_systems = {system.name for system in systems}
        self._penalizing = {
            system.name for system in systems if any(check.can_demote for check in system.checks)
        }

    def reconfigured(self, machine: Machine) -> None:
        """Follow the systems that have a `failback` now."""
        self._apply_config()
        self._penalties = {
            (id, name): penalty
            for (id, name), penalty in self._penalties.items()
            if name in self._penalizing
        }

    def process_changed(self, machine: Machine) -> None:
        """Record a daemon's start or resume; SIGTERM and the events of a guard are neither."""
        was_running = self._was_running.get(machine.id, False)
        self._was_running[machine.id] = machine.running
        node = machine.node
        if node is None or not machine.running:
            return
        if self._processes.get(machine.id) is not node:
            self._processes[machine.id] = node
            self._active_since.pop(machine.id, None)
            self._resumes.pop(machine.id, None)
            if not machine.beliefs.adopted_resources:
                self._started[machine.id] = self.world.now
            for name in machine.config.systems:
                if self._advertised.pop((machine.id, name), None) is EligibilityState.RETURNED:
                    self._wait_ended[machine.id, name] = self.world.now  # the wait may have ended
        elif not was_running:
            self._resumes[machine.id] = _Resume(
                self.world.now, machine.beliefs.voted_down_incarnation
            )

    def stepped(self, now: float) -> None:
        """Record when each node becomes active, and when its penalty falls."""
        self._record_lower_penalties(now)
        if self._failback_systems and len(self._active_since) < len(self.world.machines):
            self._record_active_nodes(now)

    def _record_lower_penalties(self, now: float) -> None:
        for name in self._penalizing:
            for machine in self.truth.running():
                penalty = advertised_penalty(machine, name)
                if penalty < self._penalties.get((machine.id, name), 0):
                    self._recovered_at[machine.id, name] = now
                self._penalties[machine.id, name] = penalty

    def _record_active_nodes(self, now: float) -> None:
        for machine in self.world.machines.values():
            if machine.node and machine.id not in self._active_since and machine.beliefs.may_act:
                self._active_since[machine.id] = now

    def eligibility_changed(self, machine: Machine, system: str, state: EligibilityState) -> None:
        """Record a recovery as a return; the end of a failback wait is not a new return."""
        before = self._advertised.get((machine.id, system), EligibilityState.FIT)
        self._advertised[machine.id, system] = state
        if before is EligibilityState.RETURNED and state is EligibilityState.FIT:
            self._wait_ended[machine.id, system] = self.world.now
        was_unhealthy = before >= EligibilityState.UNFIT  # worse states compare higher
        settings = machine.config.systems[system]
        only_tests = settings.cloud is not None and not settings.role_check
        was_testing = before is EligibilityState.UNKNOWN and only_tests
        if was_unhealthy and state < EligibilityState.UNFIT and not was_testing:
            self._recovered_at[machine.id, system] = self.world.now

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Record since when each machine has held each data point."""
        if serves:
            self._held_since[machine.id, point] = self.world.now
        else:
            self._held_since.pop((machine.id, point), None)

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Record the time if packets could be lost up to this start or end of a fault.

        Observers are called before the fault takes effect, so this records the end of a loss or
        partition, but not its start. One that still lasts counts only up to the last other fault.
        """
        for name in {
            name for machine in self.world.machines.values() for name in machine.config.systems
        }:
            if self.truth.is_system_unreliable(name) or not self.world.network.whole:
                self._last_loss[name] = self.world.now

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that a release is not a premature failback."""
        point = call.system, call.datum
        held_since = self._held_since.get((machine.id, point))
        if call.event != "down" or call.system not in self._failback_systems or held_since is None:
            return
        if machine.node is None:
            return  # the guard is releasing on its own
        if not (begins(machine, call) and releases_alone(machine, point)):
            return
        next_owner = machine.beliefs.next_owner(point)
        if next_owner is None or next_owner == machine.id or next_owner not in self.world.machines:
            return
        peer = self.world.machines[next_owner]
        if not _knows_incarnation(machine, peer):
            return
        if _has_removed(peer, machine, point):
            return
        if unimpaired(machine, call.system):
            self._check_handover(machine, next_owner, call, held_since)

    def _check_handover(
        self, owner: Machine, next_owner: str, call: HookCall, held_since: float
    ) -> None:
        """Check that an owner that was established before a peer's return has waited for it."""
        peer = self.world.machines[next_owner]
        returned = self._returned_at(next_owner, call.system)
        if not self._was_established(owner, call.system, held_since, before=returned):
            return
        if _was_commanded((owner, peer), call.system, since=returned):
            return
        if self._loss_may_have_hidden_owner(next_owner, call.system, returned):
            return
        if self.world.now < self._due(peer, call.system, returned):
            raise self.violated(
                f"{owner.id} releases {call.datum} to {next_owner}, which returned only"
                f" {self.world.now - returned:.3f} s ago"
            )

    def _was_established(
        self, owner: Machine, system: str, held_since: float, *, before: float
    ) -> bool:
        """Return whether an owner has held, been active and not returned since before a time."""
        active_since = self._active_since.get(owner.id, self.world.now)
        resumed = self._resumes.get(owner.id, _NO_RESUME).at
        recovered = self._recovered(owner.id, system)
        return _precedes(max(held_since, active_since, resumed, recovered), before)

    def _loss_may_have_hidden_owner(self, next_owner: str, system: str, returned: float) -> bool:
        """Return whether packet loss may have kept a returned peer from learning of the owner.

        Loss that lasted beyond `GroundTruth.settling` after the return is no excuse: by then the
        peer knows the owner and is waiting for failback, unless that wait has ended since.
        """
        last_loss = self._last_loss.get(system, _NEVER)
        if _precedes(last_loss, returned):
            return False
        knew_owner = last_loss > returned + self.truth.settling
        still_waits = self._wait_ended.get((next_owner, system), _NEVER) < returned
        return not (knew_owner and still_waits)

    def _due(self, peer: Machine, name: str, returned: float) -> float:
        """Return the first time at which the setting in force allows a failback to a peer.

        The peer runs each configuration for a period. The wait ends in the first period whose
        `failback` elapses before that period is over. For example, if a change 20 s after the
        return lowers `failback` from 60 s to 10 s, the wait ends with that change.
        """
        history = self.truth.configs.periods(peer)
        periods = [period for period in history if period.until >= returned - SLACK]
        systems_at_return = [
            period.config.systems.get(name) for period in periods if period.since <= returned
        ]
        settings_at_return = {_health_settings(system) for system in systems_at_return}
        if len(settings_at_return) > 1:
            return returned  # a change of the settings has brought about the recovery
        for period in periods:
            config = period.config
            new_moves = _moves(config, name) - _moves(periods[0].config, name)
            if new_moves and period.since >= returned:
                return period.since  # a `flip move` has ended the wait
            wait = config.systems[name].failback if name in config.me.systems else 0.0
            due = max(period.since, returned + wait - SLACK)
            if due <= period.until:
                return due
        return math.inf

    def _recovered(self, id: str, system: str) -> float:
        """Return when a node last started, became healthy or lowered its penalty."""
        return max(self._started.get(id, _NEVER), self._recovered_at.get((id, system), _NEVER))

    def _returned_at(self, id: str, system: str) -> float:
        """Return when a node last returned.

        A resume counts if the node has learned since then that it was voted down.
        """
        recovered = self._recovered(id, system)
        resume = self._resumes.get(id, _NO_RESUME)
        machine = self.world[id]
        if machine.node is None:
            return recovered
        was_voted_down = machine.beliefs.voted_down_incarnation > resume.voted_down_incarnation
        return max(recovered, resume.at) if was_voted_down else recovered


def _precedes(earlier: float, later: float) -> bool:
    """Return whether one time is before another by more than scheduling delays can explain."""
    return earlier + SLACK < later


def _was_commanded(machines: tuple[Machine, ...], system: str, *, since: float) -> bool:
    """Return whether any of these nodes may have handled a drain or undrain since a time."""
    commanded = max(machine.commands.drain_commanded_at.get(system, _NEVER) for machine in machines)
    return not _precedes(commanded, since)


def _health_settings(system: System | None) -> object:
    """Return the settings on which a node's health for a system depends, in hashable form."""
    if system is None:
        return None
    return system.checks, system.provider, repr(system.config)


def _moves(config: Config, system: str) -> set[int]:
    """Return the revisions in which `flip move` has ended the wait of a configuration's node."""
    return {
        failback.revision
        for failback in config.failbacks
        if (failback.system, failback.node) == (system, config.id)
    }


def _has_removed(peer: Machine, owner: Machine, point: Point) -> bool:
    """Return whether a peer's configuration supersedes an owner's, and lacks a data point."""
    name, datum = point
    system = peer.config.systems.get(name)
    is_missing = system is None or datum not in system.points
    return is_missing and supersedes(rank_of(peer.config), owner.config)


def _knows_incarnation(machine: Machine, other: Machine) -> bool:
    """Return whether a node knows the current incarnation of another; True if that is dead."""
    if other.node is None:
        return True
    return machine.beliefs.incarnation_of(other.id) >= other.beliefs.record.incarnation
