"""The invariant of `failback`: a returned node waits as long as its configuration says."""

from __future__ import annotations

import math

from flip.config import Config, System
from flip.node import Node
from flip.programs.runner import HookCall
from flip.simulation.health import advertised_penalty, unimpaired
from flip.simulation.invariants.eligibility import SLACK, begins, releases_alone
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.outdated import rank_of, supersedes
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.world import World
from flip.wire.eligibility import EligibilityState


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
    return, and neither is a recovery that a change of the system's settings has brought about.

    A command counts from when a process handles it, not from when it is typed: a dead or frozen
    node returns first, and only then receives the command to serve immediately.

    A node that has not acted yet in this run, because it is waiting for its peers, is unsure what
    its previous run held, so a peer that arrives then counts as starting with it. A node that
    resumes may refute the first failure vote it sees and never learn that there was a quorum of
    votes; in its own view it was never down.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # The systems that have a `failback` on any machine.
        self._failback_systems: set[str] = set()
        self._penalizing: set[str] = set()  # those of them that have penalties
        self._apply_config()
        self._started: dict[str, float] = {}  # when each node last started without its resources
        self._recovered_at: dict[
            tuple[str, str], float
        ] = {}  # (node, system): when it last recovered
        self._processes: dict[str, Node] = {}
        self._active_since: dict[
            str, float
        ] = {}  # since when each node has been active in this run
        self._thawed: dict[str, tuple[float, int]] = {}  # when; `voted_down_incarnation` then
        self._held_since: dict[tuple[str, Point], float] = {}  # (node, point): held since when
        self._advertised: dict[tuple[str, str], EligibilityState] = {}
        self._wait_ended: dict[tuple[str, str], float] = {}  # when each node's failback wait ended
        self._penalties: dict[tuple[str, str], int] = {}  # as last advertised
        self._last_loss = 0.0  # the last time packets may have been lost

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
            key: penalty for key, penalty in self._penalties.items() if key[1] in self._penalizing
        }

    def process_changed(self, machine: Machine) -> None:
        """Record a start as a return, and a resume as a possible return."""
        node = machine.node
        if node is None or not machine.running:
            return
        if self._processes.get(machine.id) is not node:
            self._processes[machine.id] = node
            self._active_since.pop(machine.id, None)
            self._thawed.pop(machine.id, None)
            if not machine.beliefs.adopted_resources:
                self._started[machine.id] = self.world.now
            for name in machine.config.systems:
                if self._advertised.pop((machine.id, name), None) is EligibilityState.RETURNED:
                    self._wait_ended[machine.id, name] = self.world.now  # the wait may have ended
        else:
            self._thawed[machine.id] = self.world.now, machine.beliefs.voted_down_incarnation

    def stepped(self, now: float) -> None:
        """Record when each node becomes active, and when its penalty falls."""
        for name in self._penalizing:
            for machine in self.truth.running():
                penalty = advertised_penalty(machine, name)
                if penalty < self._penalties.get((machine.id, name), 0):
                    self._recovered_at[machine.id, name] = now
                self._penalties[machine.id, name] = penalty
        if self._failback_systems and len(self._active_since) < len(self.world.machines):
            for machine in self.world.machines.values():
                if (
                    machine.node
                    and machine.id not in self._active_since
                    and machine.beliefs.may_act
                ):
                    self._active_since[machine.id] = now

    def eligibility_changed(self, machine: Machine, system: str, state: EligibilityState) -> None:
        """Record a recovery as a return; the end of a failback wait is not a new return."""
        before = self._advertised.get((machine.id, system), EligibilityState.FIT)
        self._advertised[machine.id, system] = state
        if before is EligibilityState.RETURNED and state is EligibilityState.FIT:
            self._wait_ended[machine.id, system] = self.world.now
        if before >= EligibilityState.UNFIT > state:
            self._recovered_at[machine.id, system] = self.world.now

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Record since when each machine has held each data point."""
        if serves:
            self._held_since[machine.id, point] = self.world.now
        else:
            self._held_since.pop((machine.id, point), None)

    def fault(self, text: str, began: bool) -> None:
        """Record when packets may have been lost."""
        if self.truth.lossy or not self.world.network.whole:
            self._last_loss = self.world.now

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that a release is not a premature failback."""
        point = call.system, call.datum
        held = self._held_since.get((machine.id, point))
        if call.event != "down" or call.system not in self._failback_systems or held is None:
            return
        if machine.node is None:
            return  # the guard is releasing on its own
        if not (begins(machine, call) and releases_alone(machine, point)):
            return
        next_owner = machine.beliefs.next_owner(point)
        if next_owner is None or next_owner == machine.id or next_owner not in self.world.machines:
            return
        peer = self.world.machines[next_owner]
        if not _knows_incarnation(machine, peer) or _has_removed(peer, machine, point):
            return
        if unimpaired(machine, call.system):
            self._check_handover(machine, next_owner, call, held)

    def _check_handover(
        self, owner: Machine, next_owner: str, call: HookCall, held_since: float
    ) -> None:
        """Check that an owner that was established before a peer's return has waited for it."""
        peer = self.world.machines[next_owner]
        active_since = self._active_since.get(owner.id, self.world.now)
        thawed, _ = self._thawed.get(owner.id, (0.0, 0))
        recovered = self._recovered(owner.id, call.system)
        commanded = max(host.drain_commanded_at.get(call.system, 0.0) for host in (owner, peer))
        back = self._came_back(next_owner, call.system)
        last_loss = self._masking_loss(next_owner, call.system, back)
        established = max(held_since, active_since, thawed, recovered, commanded, last_loss) + SLACK
        if established < back and self.world.now < self._due(peer, call.system, back):
            raise self.violated(
                f"{owner.id} releases {call.datum} to {next_owner}, which returned only"
                f" {self.world.now - back:.3f} s ago"
            )

    def _due(self, machine: Machine, name: str, back: float) -> float:
        """Return the first time at which the setting in force allows a failback to a machine.

        :param back: when the machine returned.
        """
        history = self.truth.configs.periods(machine)
        periods = [period for period in history if period.until >= back - SLACK]
        at_return = [period.config.systems.get(name) for period in periods if period.since <= back]
        if len(set(map(_health_settings, at_return))) > 1:
            return back  # a change of the settings has brought about the recovery
        for period in periods:
            config = period.config
            if period.since >= back and _moves(config, name) - _moves(periods[0].config, name):
                return period.since
            wait = config.systems[name].failback if name in config.me.systems else 0.0
            due = max(period.since, back + wait - SLACK)
            if due <= period.until:
                return due
        return math.inf

    def _masking_loss(self, next_owner: str, system: str, back: float) -> float:
        """Return the time of the last packet loss if it may have hidden the owner, otherwise 0.

        Later loss is irrelevant: by then the next owner knows the current one and is waiting for
        failback, unless that wait has ended since.
        """
        knew_owner = self._last_loss > back + self.truth.settling
        still_waits = self._wait_ended.get((next_owner, system), 0.0) < back
        return 0.0 if knew_owner and still_waits else self._last_loss

    def _recovered(self, id: str, system: str) -> float:
        """Return when a node last started, became healthy or lowered its penalty."""
        return max(self._started.get(id, 0.0), self._recovered_at.get((id, system), 0.0))

    def _came_back(self, next_owner: str, system: str) -> float:
        """Return when a node last returned; a resume counts if it was voted down meanwhile."""
        back = self._recovered(next_owner, system)
        thawed, known = self._thawed.get(next_owner, (0.0, 0))
        machine = self.world[next_owner]
        if machine.node is not None and machine.beliefs.voted_down_incarnation > known:
            return max(back, thawed)
        return back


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
    system = peer.config.systems.get(point[0])
    is_missing = system is None or point[1] not in system.points
    return is_missing and supersedes(rank_of(peer.config), owner.config)


def _knows_incarnation(machine: Machine, other: Machine) -> bool:
    """Return whether a node knows the current incarnation of another node."""
    if other.node is None:
        return True
    return machine.beliefs.incarnation_of(other.id) >= other.beliefs.record.incarnation
