"""Failback: keeps a node that was down or unhealthy from taking back what its peers now serve.

Unless `failback` is "auto", such a node declares itself returned and is used only as a last resort.
It becomes eligible again when all peers that it found serving are gone, after the configured time,
on `flip undrain`, or when `flip move` names it. When a whole cluster starts, no node finds a peer
serving, so none is excluded.

A node whose penalty falls has recovered in the same sense. It never waits for a peer with a higher
penalty than its own, because a move away from that peer is a failover. A host setting counts as a
penalty here, so nodes that all have one wait for each other as usual.

Flap damping lengthens the wait, also with "auto". Until that ends, the node waits for every fit
peer, so that a third node keeps what it takes over. So does the trial before a stay; see
`flip.reconciler.candidacy.stay_states`.

`flip.reconciler.candidacy.failback_states` is the state machine of one system. `Failback` feeds it,
applies the result, and decides in which stage a new system begins.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from itertools import takewhile

from msgspec import field
from twisted.internet.defer import Deferred

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.steps import Backlog
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    SETTING_PENALTY,
    SILENCE_PENALTY,
    EligibilityState,
    ExclusionCause,
)
from flip.cluster.wire.messages import Status, active_revision
from flip.config import Config, System
from flip.config.resources import system_origins
from flip.process.memories import Memory
from flip.reconciler.candidacy.damping import Damping
from flip.reconciler.candidacy.drains import Drains
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.failback_states import (
    EARLY,
    PENDING,
    FailbackEvent,
    FailbackStage,
    FailbackState,
    OwnHealth,
    PeerKnowledge,
    Peers,
    excluded_until,
    inherit,
    step,
    wait_length,
)
from flip.reconciler.candidacy.stays import Stays
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.outdated.whole_systems import SERVING

SOON = 5.0  # seconds; a preview treats a wait that ends within this time as ended
DAMPED = "flap damping defers the failback; fix the cause, and run 'flip retry'"
ON_TRIAL = (
    "the failback is deferred, because the health check timed out here under the clients' load;"
    " run 'flip retry' to fail back now"
)

_log = Logger()


class FailbackMemory(Memory, frozen=True):
    """The attributes of `Failback` that have these names."""

    states: dict[str, FailbackState] = field(default_factory=dict)
    node: FailbackStage = FailbackStage.STARTING
    senior: frozenset[str] = frozenset()
    unassigned: dict[str, FailbackState] = field(default_factory=dict)


class Failback:
    """Applies the failback policy, and the operator's drains, to this node's systems.

    :param systems: all systems configured for this node.
    :param eligibility: receives the resulting exclusions.
    :param claims: returns this node's claims in a system, which it may not have published yet.
    :ivar states: the failback state of each system.
    """

    def __init__(
        self,
        config: Config,
        systems: Iterable[str],
        eligibility: Eligibility,
        cluster_view: ClusterView,
        journal: Journal,
        membership: ClusterMembership,
        claims: Callable[[str], Mapping[str, Phase]],
        backlog: Backlog,
    ) -> None:
        self._backlog = backlog
        self._updated_for: object = None  # the `_own_state` after the last `update`
        self._me = config.id
        self._revision = config.revision
        self._systems = {name: config.systems[name] for name in systems}
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._membership = membership
        self._claims = claims
        self.drains = Drains(config.id, eligibility, journal, backlog)
        self.damping = Damping(
            config, self._systems, eligibility, cluster_view, journal, membership
        )
        self.stays = Stays(
            self._systems, eligibility, cluster_view, membership, self.damping, claims, self._follow
        )
        self.states = dict.fromkeys(self._systems, FailbackState(FailbackStage.STARTING))
        self._node = FailbackStage.STARTING  # the stage in which an added system begins
        self._senior: set[str] = set()  # peers that were active before this node joined
        self._unassigned: dict[str, FailbackState] = {}  # waits in systems taken from this node
        self._resumed = False  # whether the previous run has left a memory
        self._excluded: dict[str, float] = {}  # the end of each exclusion that was imposed

    def memory(self) -> FailbackMemory:
        """Return the state for the next run."""
        senior = frozenset(self._senior)
        return FailbackMemory(dict(self.states), self._node, senior, dict(self._unassigned))

    def resume(self, memory: FailbackMemory) -> None:
        """Continue the previous run, which the peers have waited for."""
        self._node = memory.node
        self._senior = set(memory.senior)
        self._resumed = True
        self._unassigned = dict(memory.unassigned)
        self.states = {
            name: memory.states.get(name, FailbackState(self._node)) for name in self._systems
        }

    def start(self, resumed: Iterable[str] = ()) -> None:
        """Impose the drains and waits of the previous run.

        :param resumed: the systems for which this node was eligible before a graceful restart. A
            previous run that left no memory says only this.
        """
        if not self._resumed:
            self.states |= {name: FailbackState() for name in resumed if name in self.states}
        self.drains.switch(self._systems)
        self.stays.start()
        self._impose()

    def switch(self, config: Config, systems: Iterable[str]) -> None:
        """Apply a new configuration; a system's state follows its resources."""
        before = self._systems
        self._systems = {name: config.systems[name] for name in systems}
        self.damping.switch(config, self._systems)
        self.stays.switch(self._systems)
        previous_states = self._unassigned | self.states
        self.states = {
            name: self._inherit(name, origins)
            for name, origins in system_origins(before, self._systems).items()
        }
        self._unassigned = {
            name: state
            for name, state in previous_states.items()
            if state.stage is FailbackStage.WAITING
            and name in config.systems
            and name not in self.states
        }
        self._excluded = {name: end for name, end in self._excluded.items() if name in self.states}
        # `is_ended_by` compares with `_revision`, which must still be the previous one.
        moved = [name for name in self.states if self.is_ended_by(config, name)]
        for name in moved:
            self.damping.forget(name)
            self.stays.end_wait(name)
            self.states[name] = step(self.states[name], FailbackEvent.UNDRAINED)
            self._note(name, "undrained", f"{name}: failback to {self._me}, because of 'flip move'")
        # The first revision only records the file that the nodes run, so missing it skips nothing.
        skipped = config.revision > max(1, self._revision) + 1
        self._revision = config.revision
        self.drains.switch(self._systems, skipped=skipped)
        self._impose()
        if moved:
            self._eligibility.declare()  # peers must not see the new revision with the old wait

    def is_ended_by(self, config: Config, name: str) -> bool:
        """Return whether a new configuration brings a move that ends the wait in a system."""
        waits = name in self.states and self.states[name].stage is FailbackStage.WAITING
        incarnation = self._membership.own.record.incarnation
        return waits and config.fails_back(name, self._me, incarnation, self._revision)

    def _inherit(self, name: str, origins: Iterable[str]) -> FailbackState:
        """Return a system's state after a change; a wait resumes if the system is given back."""
        states = [self.states[origin] for origin in origins]
        if not states and name in self._unassigned:
            return self._unassigned[name]
        return inherit(states, self._node)

    def foresee(
        self, systems: Mapping[str, System], health: Mapping[str, tuple[EligibilityState, int]]
    ) -> dict[str, frozenset[str]]:
        """Return the peers that this node would defer to after `switch`, if they stay as healthy.

        :param health: its eligibility state and penalty then, by system.
        """
        now = self._eligibility.clock.seconds()
        awaited = {}
        peers = frozenset(self._membership.roster.others)
        senior = frozenset(self._senior)
        damping_ends = self.damping.foresee(systems)
        for name, stay in self.stays.foresee(systems).items():
            damping_ends[name] = max(damping_ends[name], stay.waits_until)
        for name, origins in system_origins(self._systems, systems).items():
            eligibility, penalty = health[name]
            serving = frozenset[str]().union(*map(self._cluster_view.may_serve, origins))
            able = eligibility < EligibilityState.FAILING
            state = self._inherit(name, origins)
            state = step(state, OwnHealth(eligibility, penalty, PeerKnowledge.CURRENT))
            damped_until = damping_ends.get(name, 0.0)
            failback = wait_length(state, systems[name].failback, damped_until, now)
            state = step(
                state,
                Peers(
                    now=now,
                    failback=failback,
                    view=PeerKnowledge.CURRENT,
                    able=able,
                    fit=peers,
                    serving=serving,
                    senior=senior,
                ),
            )
            waits = excluded_until(state, failback, PeerKnowledge.CURRENT) > now + SOON
            awaited[name] = state.incumbents if waits else frozenset()
        return awaited

    def member_changed(self, change: Change) -> None:
        """Note a peer's new record, and whether a newly seen peer was active before this node."""
        if change.record != change.record_before:
            self.damping.record_received(change.member)
        if change.record_before is not None or change.record is None:
            return
        # Nodes of a starting cluster have only unsure claims. A peer with firm claims was active
        # earlier, even if it has since lost quorum, perhaps until this node joined.
        claims = (change.claims or {}).values()
        serves = any(phase in SERVING for phases in claims for phase in phases.values())
        if change.record.status == Status.ACTIVE or serves:
            self._senior.add(change.member)

    def fell_behind(self) -> None:
        """Treat all peers as active before this node, which started but could not join them."""
        self._senior.update(self._membership.roster.others)

    def voted_down(self) -> None:
        """Apply the failback policy after this node was voted down."""
        self.damping.voted_down()
        starting = self._node is FailbackStage.STARTING  # the votes are against the previous run
        if not starting:
            self._node = FailbackStage.RETURNING
        for name, state in self.states.items():
            if not (starting and state.stage is FailbackStage.STARTING):
                self._advance(name, FailbackEvent.VOTED_DOWN)
        self._impose()

    def update(self, systems: Iterable[str]) -> None:
        """Follow this node's health and its peers; call once per pass, with the systems of that.

        A change of the node itself updates all systems, or its peers would see it as eligible for
        those that wait for a later pass.
        """
        self.damping.update_crashes()
        names = [name for name in systems if name in self.states]
        if self._own_state() != self._updated_for:
            names = list(self.states)
        for name in names:
            self.damping.update(name, is_starting=self.states[name].stage is FailbackStage.STARTING)
            self._advance(name)
        if self._membership.ready and self._cluster_view.ranks.planning():
            self._node = FailbackStage.ELIGIBLE
        self._impose(names)
        self._updated_for = self._own_state()

    def _own_state(self) -> object:
        """Return a value that differs after any change in this node's health or readiness."""
        is_up_to_date = self._cluster_view.ranks.planning()
        crashes = self.damping.crashes.count
        return self._eligibility.version, self._membership.ready, is_up_to_date, crashes

    def drain(self, systems: Iterable[str] | None = None) -> Deferred[bool]:
        """Make this node a last resort for these systems, or for any system, until `undrain`.

        :returns: fires with whether the drain would survive a power failure.
        """
        self.drains.add(systems)
        return self._journal.durable()

    def undrain(self, systems: Iterable[str] | None = None) -> Deferred[bool]:
        """End any drain or deferred failback; the result is the same as for `drain`."""
        systems = None if systems is None else list(systems)
        selected = [name for name in self.states if systems is None or name in systems]
        for name in selected:
            self.damping.forget(name)
            self.stays.end_wait(name)
            if self._eligibility.has(ExclusionCause.STOPPING, name):
                self._eligibility.remove(ExclusionCause.STOPPING, name)
                self.states[name] = self.states[name].at(FailbackStage.ELIGIBLE)
            self.states[name] = step(self.states[name], FailbackEvent.UNDRAINED)
            causes = ExclusionCause.DRAINED, ExclusionCause.RETURNED
            if any(self._eligibility.has(cause, name) for cause in causes):
                self._note(name, "undrained", f"{name}: {self._me} is no longer drained")
        if systems is None:
            self._unassigned.clear()
        else:
            for name in systems:
                self._unassigned.pop(name, None)
        self.drains.remove(systems)
        self._impose()
        self._eligibility.declare()
        return self._journal.durable()

    def retry(self, system: str | None = None) -> None:
        """End the flap damping and the stay of one system or of all, but no wait of `failback`."""
        for name in self.states:
            if system in (None, name):
                self.damping.forget(name)
                self.stays.retry(name)
        self._impose()

    def _follow(self, name: str) -> None:
        """Follow a change in a system's trial, which no pass may notice."""
        if name not in self.states:
            return
        if self.states[name].stage is FailbackStage.WAITING:
            self._advance(name)
        self._impose((name,))

    def _damped_until(self, name: str) -> float:
        return max(self.damping.end(name), self.stays.wait_end(name))

    def _wait_length(self, name: str, state: FailbackState) -> float:
        now = self._eligibility.clock.seconds()
        return wait_length(state, self._systems[name].failback, self._damped_until(name), now)

    def _advance(self, name: str, event: FailbackEvent | None = None) -> None:
        """Give a system's state machine its inputs, and report the beginning or end of a wait."""
        before = self.states[name]
        state = before if event is None else step(before, event)
        eligibility = self._eligibility.state_without_setting(name)
        if self._eligibility.has(ExclusionCause.STOPPING, name):
            eligibility = EligibilityState.FAILING  # if the stop is cancelled, this node returns
        penalty = self._eligibility.penalty(name)
        if self._eligibility.has(ExclusionCause.SETTING, name):
            penalty += SETTING_PENALTY
        view = self._view(name, state)
        state = step(state, OwnHealth(eligibility, penalty, view))
        if state.stage in PENDING and view is not PeerKnowledge.STALE:
            state = step(state, self._peers(name, state, view, eligibility))
        self.states[name] = state
        if state != before and self._wait_length(name, state):
            self._report(name, before, state)

    def _view(self, name: str, state: FailbackState) -> PeerKnowledge:
        """Return how far this node can rely on what it knows of a system's peers."""
        if not self._membership.ready:
            return PeerKnowledge.STALE
        if state.stage is FailbackStage.STARTING and self._cluster_view.may_serve(name):
            # `may_serve` includes the peers of which nothing is known.
            roster = self._membership.roster
            if all(roster[id].record is None for id in roster.others):
                return PeerKnowledge.UNHEARD
        if self._cluster_view.caretaking.duty(name).caretaker:
            return PeerKnowledge.CURRENT  # its own settings apply for as long as it serves
        outranked = not self._cluster_view.ranks.planning() or (
            state.stage in PENDING and self._lags()
        )
        return PeerKnowledge.OUTRANKED if outranked else PeerKnowledge.CURRENT

    def _lags(self) -> bool:
        """Return whether a peer has a later revision; a new `failback` keeps the same digest."""
        roster = self._membership.roster
        records = (roster[id].record for id in roster.others if roster.present(id))
        return any((active_revision(record) or 0) > self._revision for record in records)

    def _peers(
        self, name: str, state: FailbackState, view: PeerKnowledge, eligibility: EligibilityState
    ) -> Peers:
        """Collect what the state machine needs to know of a system's peers."""
        cluster = self._cluster_view
        returned = cluster.returned(name)
        stand_ins = cluster.returned_stand_ins(name)
        now = self._eligibility.clock.seconds()
        is_on_trial = now < self.stays.wait_end(name)
        usable = cluster.fit(name) | stand_ins
        if is_on_trial:
            usable |= returned & self._predecessors(name)
        fit = (
            id
            for id in usable
            if cluster.penalty(id, name) <= state.penalty
            or (is_on_trial and self._deserves_trial(id, name))
        )
        waiting = state.stage is FailbackStage.WAITING
        serving = frozenset[str]()
        # A wait can last for months, and does not need this scan of all claims.
        if not waiting and not self._has_kept_all_leases(name):
            serving = cluster.may_serve(name) | stand_ins
        if is_on_trial and not waiting:
            serving |= usable  # the present owner may have failed too, so that a further one is due
        return Peers(
            now=now,
            failback=self._wait_length(name, state),
            view=view,
            able=eligibility < EligibilityState.FAILING,
            fit=frozenset(fit),
            serving=serving,
            senior=frozenset(self._senior),
            equals=returned if returned and self._stands_in(name, waiting) else frozenset(),
            is_damped=now < self._damped_until(name),
        )

    def _deserves_trial(self, id: str, name: str) -> bool:
        """Return whether a peer with a higher penalty is tried. Otherwise no stay could begin."""
        can_serve = self._cluster_view.penalty(id, name) < SILENCE_PENALTY
        return can_serve and self.stays.deserves_trial(id, name)

    def _predecessors(self, name: str) -> frozenset[str]:
        """Return the servers that come before this node in a `failover` system.

        If their trials ended together with this node's, it might acquire before it learns of that.
        """
        if self._systems[name].type != "failover":
            return frozenset()
        return frozenset(takewhile(lambda id: id != self._me, self._cluster_view.servers(name)))

    def _has_kept_all_leases(self, name: str) -> bool:
        """Return whether this node holds all of an exclusive system that it keeps when isolated.

        A peer that claims a data point is then only waiting for its lease, and serves nothing.
        """
        system = self._systems[name]
        if not system.exclusive or system.on_isolation != "hold":
            return False
        claims = self._claims(name)
        return all(claims.get(datum) is Phase.HELD for datum in system.data)

    def _stands_in(self, name: str, waiting: bool) -> bool:
        """Return whether this node serves a data point that no present peer claims."""
        cluster = self._cluster_view
        if waiting and self._me in cluster.candidates(name).servers:
            return False  # a last resort only until the awaited peers notice the same loss
        held = (datum for datum, phase in self._claims(name).items() if phase is Phase.HELD)
        return any(not cluster.present_claimants(name, datum) for datum in held)

    def _impose(self, names: Iterable[str] | None = None) -> None:
        """Derive the exclusions from the states and the present settings; None means all."""
        with self._eligibility.batch():
            self._impose_on(self.states if names is None else names)

    def _impose_on(self, names: Iterable[str]) -> None:
        now = self._eligibility.clock.seconds()
        for name in names:
            state = self.states[name]
            length = self._wait_length(name, state)
            end = excluded_until(state, length, self._view(name, state))
            if now >= end - EARLY:
                if self._excluded.pop(name, None) is not None:
                    self._eligibility.remove(ExclusionCause.RETURNED, name)
            elif end != self._excluded.get(name):
                self._excluded[name] = end
                seconds = None if math.isinf(end) else end - now
                cause = ON_TRIAL if now < self.stays.wait_end(name) else DAMPED
                message = cause if length > self._systems[name].failback else None
                self._eligibility.add(
                    ExclusionCause.RETURNED, (name,), message=message, seconds=seconds
                )

    def _report(self, name: str, before: FailbackState, state: FailbackState) -> None:
        """Log the beginning or the early end of a wait."""
        seconds = self._wait_length(name, state)
        if seconds > self._systems[name].failback:  # what is left of the damping
            seconds = max(1, round(seconds))
        waited = before.stage is FailbackStage.WAITING
        same_wait = waited and state.since == before.since
        if state.stage is FailbackStage.WAITING and not same_wait:
            manual = math.isinf(seconds)
            ends = "until 'flip move' or 'flip undrain'" if manual else f"for {seconds:g} s"
            names = ", ".join(sorted(state.incumbents))
            text = f"{name}: {self._me} has returned; resources stay on {names} {ends}"
            self._note(name, "returned", text)
        elif (
            waited
            and state.stage is FailbackStage.ELIGIBLE
            and self._eligibility.has(ExclusionCause.RETURNED, name)
        ):
            reason = self._end_reason(name, before.incumbents, state.penalty)
            if reason is not None:
                self._note(name, "undrained", f"{name}: failback to {self._me}, because {reason}")

    def _end_reason(self, name: str, incumbents: frozenset[str], own_penalty: int) -> str | None:
        """Return why this node no longer waits for the incumbents, if their health is the cause."""
        penalty = self._cluster_view.penalty
        fit = incumbents & self._cluster_view.fit(name)
        if own_penalty < SETTING_PENALTY:  # a peer with a host setting is unfit by comparison
            fit = frozenset(id for id in fit if penalty(id, name) < SETTING_PENALTY)
        names = ", ".join(sorted(fit or incumbents))
        if not fit:
            return f"{names} can no longer serve"
        if all(penalty(id, name) > own_penalty for id in fit):
            return f"the penalty of {names} is higher"
        return None  # the time has passed, or the incumbents no longer serve anything

    def _note(self, system: str, kind: EventKind, text: str) -> None:
        def report() -> None:
            _log.info("{text}", text=text)
            self._journal.note_event(kind, text, EventDetails(system))

        self._backlog.add(report)
