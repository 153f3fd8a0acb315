"""The invariant of the systems that follow a primary (R11).

A role check passes on the primary of a replicated service. Each acquisition by a new primary begins
a term. `_History` follows the true results of the checks, and `FollowsPrimary` judges the nodes
by it.

A check's true result may be open, as while it flaps: `role_passes` then returns None. The check
could pass unless the result is False, and certainly passes only if it is True. Each rule uses the
reading that favours the node. `owner` is the node that began the latest term.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from flip.cluster.membership.member import Change, State
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.roles import ServiceRole, role_report
from flip.config import System
from flip.process.programs.call import HookCall
from flip.reconciler.candidacy.role_states import OVERLAP
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.health import role_may_deny, role_passes
from flip.simulation.invariants.bounds import diagnosis_bound
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.predicates import begins
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

STORED = 1.0  # seconds within which a node makes a term durable
_DRIFT_MARGIN = 1.1  # a node measures `OVERLAP` by its own clock, which may run slow


@dataclass
class _History:
    """What is true of one system; all collections hold machine IDs.

    `owner`, `learning_since`, `settled`, `overlap_since` and `successors` describe one term, and
    `replace_owner` resets them. `barred`, `established` and `replaced` say whose data may be stale,
    and `forgive` resets them.

    :ivar passed_at: when each role check could last pass.
    :ivar owner: the machine that acquired last, while its role check has certainly passed since.
    :ivar learning_since: when the time that a quorum needs to learn of `owner` last restarted.
    :ivar settled: whether a quorum has had time to learn of `owner`, and no primary has missed it.
    :ivar overlap_since: since when each has been able to reach `owner` and has certainly passed.
    :ivar barred: the machines that have passed beside `owner` for longer than `OVERLAP`.
    :ivar appointed: the machines that an operator has named since the last acquisition.
    :ivar denied_at: when each role check could last give a result that counts as a standby.
    :ivar known_since: since when a majority has named each serving machine as the latest owner.
    :ivar established: the machines that were so named for long enough, and not demoted since.
    :ivar replaced: those of `established` after which a different machine has served.
    :ivar successors: the machines that claimed while they saw `owner` as absent, and still wait.
    """

    settings: System
    passed_at: dict[str, float] = field(default_factory=dict)
    owner: str | None = None
    learning_since: float = 0.0
    settled: bool = False
    overlap_since: dict[str, float] = field(default_factory=dict)
    barred: set[str] = field(default_factory=set)
    appointed: set[str] = field(default_factory=set)
    denied_at: dict[str, float] = field(default_factory=dict)
    known_since: dict[str, float] = field(default_factory=dict)
    established: set[str] = field(default_factory=set)
    replaced: set[str] = field(default_factory=set)
    successors: set[str] = field(default_factory=set)

    def forgive(self, id: str) -> None:
        """Forget that a machine's data may be stale."""
        self.barred.discard(id)
        self.established.discard(id)
        self.replaced.discard(id)

    def replace_owner(self, owner: str | None, now: float) -> None:
        """Begin a term; None means that no machine is certainly the owner."""
        self.owner = owner
        self.learning_since = now
        self.settled = False
        self.overlap_since.clear()
        self.successors.clear()


class FollowsPrimary(Invariant):
    """Only the rightful primary acquires, and silence takes nothing from it.

    - A node acquires only while its role check passes, or has passed within the time that it needs
      to notice a failure.
    - An owner with quorum gives up its role only after an answer, or for a later owner or a primary
      that is neither replaced nor barred.
    - No node acquires while it sees the last owner as present, if that owner's check has passed
      ever since. Nor does that owner yield to a primary that has returned.
    - A node whose check has passed beside the owner's for `OVERLAP`, while they reached each other,
      acquires nothing until it is demoted.
    - Nor does a former owner, once a majority has known of its successor.

    An operator's choice, a lost disk and a change of the check on any node end the last three.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._histories: dict[str, _History] = {}
        self._resumed: dict[str, float] = {}  # when each machine's process last changed
        self._disks_lost = 0  # on all machines, as of the last sample
        self._next = 0.0  # when to sample next

    def process_changed(self, machine: Machine) -> None:
        """Allow for check results from before a freeze or a graceful restart."""
        self._resumed[machine.id] = self.world.now
        self._sample()

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Sample the roles before and after the fault is applied."""
        self._sample()
        self._next = 0.0  # again at the end of this step

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Record an operator's choice, which only `flip move` can put into a record."""
        if change.member != machine.id:
            return
        for name, history in self._histories.items():
            term = role_report(change.record, name).term
            if term.appointed and term != role_report(change.record_before, name).term:
                history.forgive(term.owner)
                history.appointed.add(term.owner)
                history.replace_owner(None, self.world.now)

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        """Allow a primary that sees the owner fail to begin a term, ahead of its first hook."""
        for name, history in self._histories.items():
            since_passed = self.world.now - history.passed_at.get(machine.id, -math.inf)
            if member != history.owner or since_passed >= self._notice_time(history, machine):
                continue
            if not after.present:
                history.learning_since = self.world.now
                history.settled = False
            elif not before.present and _is_taking(machine, name):
                history.successors.add(machine.id)

    def stepped(self, now: float) -> None:
        """Sample the roles periodically."""
        if now >= self._next:
            self._next = now + PACE
            self._sample()

    def _sample(self) -> None:
        """Update each history; a changed role check or a lost disk starts a new one."""
        systems = {
            name: system for name, system in self.world.base.systems.items() if system.role_check
        }
        if not systems and not self._histories:
            return
        disks_lost = sum(machine.disks_lost for machine in self.world.machines.values())
        before = self._histories
        self._histories = {}
        for name, system in systems.items():
            history = before.get(name)
            if history is None or history.settings.role_check != system.role_check:
                # Earlier results are unknown, so each check may just have passed or denied.
                history = _History(
                    system, passed_at=dict.fromkeys(self.world.machines, self.world.now)
                )
                history.denied_at = dict(history.passed_at)
            elif disks_lost != self._disks_lost:
                history = _History(system, passed_at=history.passed_at, denied_at=history.denied_at)
            self._histories[name] = history
            self._follow(history)
        self._disks_lost = disks_lost

    def _servers(self, history: _History) -> Iterator[Machine]:
        """Yield the machines that serve the system with the role check of this history."""
        name = history.settings.name
        check = history.settings.role_check
        for machine in self.world.machines.values():
            listed = name in machine.config.me.systems and not machine.retired
            if listed and machine.config.systems[name].role_check == check:
                yield machine

    def _follow(self, history: _History) -> None:
        """Update a history from the present results of the role checks."""
        now = self.world.now
        name = history.settings.name
        results = {server.id: role_passes(server, name) for server in self._servers(history)}
        history.passed_at |= {id: now for id, passes in results.items() if passes is not False}
        passing = {id for id, passes in results.items() if passes}
        self._follow_replacements(history)
        self._follow_demotions(history, results.keys())
        listing = (machine for machine in self.truth.running() if name in machine.config.me.systems)
        runs_different_check = (machine.id not in results for machine in listing)
        if history.owner not in passing or any(runs_different_check):
            history.replace_owner(None, now)
        if history.owner is not None:
            self._follow_owner(history, history.owner, results.keys(), passing)

    def _follow_owner(
        self, history: _History, owner_id: str, servers: Collection[str], passing: Collection[str]
    ) -> None:
        """Record when the owner is settled, and bar the servers that keep passing beside it."""
        now = self.world.now
        owner = self.world[owner_id]
        name = history.settings.name
        is_able = owner.running and owner.beliefs.ready and owner.disk.working
        if self.truth.is_system_unreliable(name) or not is_able:
            history.learning_since = now
        history.successors = {id for id in history.successors if _is_taking(self.world[id], name)}
        if history.successors:  # a term begins with the claim, however long its lease takes
            history.learning_since = now
        history.settled |= now - history.learning_since > self.truth.settling
        together = [id for id in servers if self._in_touch(id, owner_id)]
        history.overlap_since = {
            id: history.overlap_since.get(id, now) for id in together if id in passing
        }
        for id in together:
            time_to_learn = self._notice_time(history, self.world[id]) + self.truth.settling
            if now - history.overlap_since.get(id, now) > OVERLAP * _DRIFT_MARGIN + time_to_learn:
                history.barred.add(id)

    def _follow_replacements(self, history: _History) -> None:
        """Record which owners a majority knows of, and which former ones they have replaced."""
        now = self.world.now
        name = history.settings.name
        reporters = [machine for machine in self.truth.running() if machine.disk.working]
        owners = {
            machine.id: machine.beliefs.role_report(machine.id, name).term.owner
            for machine in reporters
        }
        votes = Counter(owners.values())
        # The machines that serve, and that both they themselves and a majority name as the owner.
        history.known_since = {
            id: history.known_since.get(id, now)
            for id, owner in owners.items()
            if id == owner
            and 2 * votes[id] > len(self.world.machines)
            and self.world[id].held(name)
        }
        slowness = max(machine.processes.slowness for machine in self.world.machines.values())
        for id, since in history.known_since.items():
            if now - since > STORED + CALLS * slowness:
                history.replaced = history.established - {id}
                history.established.add(id)

    def _follow_demotions(self, history: _History, servers: Collection[str]) -> None:
        """Forgive the machines that may have seen themselves demoted, or are no servers."""
        name = history.settings.name
        check = history.settings.role_check
        assert check is not None
        for id, machine in self.world.machines.items():
            if id not in servers:
                self._forgive_non_server(history, machine, id)
                continue
            if role_may_deny(machine, name):
                history.denied_at[id] = self.world.now
            if machine.node is None:
                continue
            # A standby result clears a node only beside a primary (R11). With the `standby`
            # setting it is enough alone, unless the node is known to be stale.
            is_stale = id in history.replaced or id in history.barred
            suffices_alone = check.standby is not None and not is_stale
            standby_clears = suffices_alone or any(_primaries_known_to(machine, name))
            self._prolong_denial(history, machine)
            if self._may_be_standby(history, machine) and standby_clears:
                history.forgive(id)

    def _forgive_non_server(self, history: _History, machine: Machine, id: str) -> None:
        """Forgive a machine that does not serve the system, or does with a different role check."""
        history.denied_at[id] = self.world.now
        listed = history.settings.name in machine.config.me.systems and not machine.retired
        if listed and (id in history.established or id in history.known_since):
            history.replaced.clear()  # it may have been their successor
        history.forgive(id)

    def _prolong_denial(self, history: _History, machine: Machine) -> None:
        """Keep the standby result of a frozen node current, because it gets no newer one."""
        if not machine.running and self._may_be_standby(history, machine):
            history.denied_at[machine.id] = self.world.now

    def _may_be_standby(self, history: _History, machine: Machine) -> bool:
        """Return whether a node can still be acting on a result that counts as a standby."""
        if machine.id not in history.denied_at:
            return False
        age = self.world.now - history.denied_at[machine.id]
        return age < self._notice_time(history, machine)

    def eligibility_changed(self, machine: Machine, system: str, state: EligibilityState) -> None:
        """Check an owner that gives up its role."""
        if state is EligibilityState.EXCLUDED and system in self._histories:
            self._check_abdication(self._histories[system], machine)

    def _check_abdication(self, history: _History, machine: Machine) -> None:
        """Check that an owner gives up its role only after an answer or for a successor."""
        name = history.settings.name
        if machine.node is None or machine not in self._servers(history):
            return
        beliefs = machine.beliefs
        if not (beliefs.holds(name) and beliefs.has_quorum and beliefs.is_excluded_by_role(name)):
            return
        self._follow(history)
        own_term = beliefs.role_report(machine.id, name).term
        if own_term.owner != machine.id:
            return
        self._prolong_denial(history, machine)
        if self._may_be_standby(history, machine):
            return
        latest = beliefs.term(name)
        if latest.appointed and latest.owner != machine.id:
            return  # `flip move` has just run on this node
        if any(beliefs.role_report(id, name).term > own_term for id in beliefs.peers):
            return  # it knows of a later owner
        successors = set(_primaries_known_to(machine, name)) - history.replaced - history.barred
        if not successors:
            raise self.violated(f"{machine.id} gives up {name} without an answer or a successor")

    def _in_touch(self, id: str, owner: str) -> bool:
        """Return whether a different node and the owner work and can exchange their roles."""
        peer = self.world[id]
        holder = self.world[owner]
        if (
            id == owner
            or self.truth.is_unreliable(id, owner)
            or not (peer.running and holder.running)
        ):
            return False
        able = (
            host.disk.working and not (host.leaving or host.faults.blind) for host in (peer, holder)
        )
        return all(able) and peer.beliefs.ready and self.truth.mutual(id, owner)

    def _notice_time(self, history: _History, machine: Machine) -> float:
        """Return the seconds for a check's result to change; stalls may excuse `fall` failures."""
        assert history.settings.role_check is not None
        bound = 2 * diagnosis_bound(history.settings.role_check)
        clock_rate = 1 + min(machine.drift, 0.0)  # a fast clock does not shorten the bound
        return bound / clock_rate + CALLS * machine.processes.slowness

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check an acquisition, or the release by an owner that still passes."""
        history = self._histories.get(call.system)
        if history is None or machine.node is None or machine not in self._servers(history):
            return
        self._follow(history)
        if call.event == "down":
            self._check_release(history, machine, call)
        elif _is_acquisition(machine, call):
            self._check_acquisition(history, machine, call.datum)
            self._record_acquisition(history, machine)

    def _check_release(self, history: _History, machine: Machine, call: HookCall) -> None:
        """Check that a settled owner does not yield to a different primary."""
        is_settled_owner = machine.id == history.owner and history.settled
        cannot_know = machine.beliefs.awaits_peers(call.system) and not _needs_majority(machine)
        if is_settled_owner and machine.beliefs.defers_to_primary(call.system) and not cannot_know:
            raise self.violated(
                f"{machine.id} yields {call.datum}, although it is the latest primary"
            )

    def _record_acquisition(self, history: _History, machine: Machine) -> None:
        """Begin a new owner's term, unless an operator's choice is pending or it sees no peers."""
        history.appointed.discard(machine.id)
        if machine.id != history.owner and not history.appointed and not machine.faults.blind:
            history.replace_owner(machine.id, self.world.now)

    def _check_acquisition(self, history: _History, machine: Machine, datum: str) -> None:
        """Check that a node is primary, is not stale, and does not displace a settled owner."""
        id = machine.id
        owner = history.owner
        passed = history.passed_at.get(id, -math.inf)
        # A result from before a freeze or a graceful restart ages only from when the node resumed.
        if machine.beliefs.adopted_resources or id in history.passed_at:
            passed = max(passed, self._resumed.get(id, passed))
        if self.world.now - passed > self._notice_time(history, machine):
            raise self.violated(f"{id} acquires {datum}, although it is not primary")
        if id in history.barred:
            raise self.violated(f"{id} acquires {datum}, although it is barred")
        if id in history.replaced and _needs_majority(machine):
            raise self.violated(f"{id} acquires {datum}, although it was replaced")
        if owner is not None and owner != id and history.settled and machine.state(owner).present:
            raise self.violated(f"{id} takes {datum} from {owner}, which is still primary")


def _is_acquisition(machine: Machine, call: HookCall) -> bool:
    """Return whether a hook begins to activate a claimed data point that is not served yet."""
    point = call.system, call.datum
    if call.event != "alive" or point in machine.resources.served:
        return False
    return begins(machine, call) and machine.beliefs.claim(point) is not None


def _is_taking(machine: Machine, system: str) -> bool:
    """Return whether a machine has a node that claims to be acquiring a part of a system."""
    if machine.node is None:
        return False
    return Phase.TAKING in machine.beliefs.claims.get(system, {}).values()


def _primaries_known_to(machine: Machine, system: str) -> Iterator[str]:
    """Yield the present peers that have told a node that they are primary."""
    beliefs = machine.beliefs
    for id in beliefs.peers:
        role = beliefs.role_report(id, system).role
        if role is ServiceRole.PRIMARY and beliefs.state(id).present:
            yield id


def _needs_majority(machine: Machine) -> bool:
    """Return whether a node acts only after hearing a majority, and so learns of every term."""
    config = machine.config
    has_tiebreaker = config.witness is not None or bool(machine.beliefs.confirmed_down)
    return 2 * config.quorum > len(config.servers) and not has_tiebreaker
