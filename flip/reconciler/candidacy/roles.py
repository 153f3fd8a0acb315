"""The systems that follow a primary. `flip.reconciler.candidacy.role_states` has the rules.

This module feeds them, and stores, gossips and imposes the result. Every node takes part, even an
arbiter, so that any quorum remembers the latest term.

Each change of owner begins a numbered term, and a node that may lack the writes of the latest one
is excluded (R11).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

import msgspec
from msgspec.structs import replace

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.boot_records import BootRecord
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.raised_alarm import Alarm
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause, is_silent
from flip.cluster.wire.roles import RoleReport, ServiceRole, encode_roles, role_report
from flip.config import Config, System
from flip.config.resources import origins, resources_by_system
from flip.process.memories import Memory
from flip.reconciler.candidacy import role_states
from flip.reconciler.candidacy.eligibility import Eligibility, Exclusion
from flip.reconciler.candidacy.peer_waits import RENEWAL, PeerWaits, can_miss_a_term
from flip.reconciler.candidacy.role_states import OVERLAP, RolePeer, RoleState, RoleView
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.outdated.whole_systems import SERVING

RECHECK = 1.0  # seconds between attempts to confirm an overlap that has lasted long enough

_log = Logger()


class RolesMemory(Memory, frozen=True):
    """The state of `Roles`, which is also its format in the grant store.

    :ivar resources: those of each system, so that its state follows them to a new name.
    """

    lasting = True
    states: dict[str, RoleState] = msgspec.field(default_factory=dict)
    resources: dict[str, tuple[str, ...]] = msgspec.field(default_factory=dict)


class Roles:
    """This node's role in each system that has a role check.

    :param claims: returns this node's present claims in a system.
    :param isolated: returns `Readiness.isolated`.
    :param exemptions: see `PeerWaits`.
    :ivar states: by system.
    """

    def __init__(
        self,
        config: Config,
        eligibility: Eligibility,
        cluster_view: ClusterView,
        journal: Journal,
        membership: ClusterMembership,
        claims: Callable[[str], Mapping[str, Phase]],
        isolated: Callable[[], bool],
        exemptions: BootRecord,
    ) -> None:
        self._config = config
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._membership = membership
        self._claims = claims
        self._isolated = isolated
        self._timers = Timers(eligibility.clock)
        self.waits = PeerWaits(config, eligibility.clock.seconds(), membership, exemptions)
        self._results: dict[str, bool | None] = {}  # by system, the last argument of `checked`
        self.states: dict[str, RoleState] = {}
        self._resources: dict[str, tuple[str, ...]] = {}
        self._stored = RolesMemory()  # what the journal has, so that only changes are written
        if journal.roles is not None:
            try:
                self._stored = msgspec.convert(journal.roles, RolesMemory)
            except msgspec.ValidationError as error:
                _log.error("cannot read the stored roles: {error}", error=error)
            self.resume(self._stored)

    def memory(self) -> RolesMemory:
        """Return the state for the next run."""
        return RolesMemory(dict(self.states), self._resources)

    def resume(self, memory: RolesMemory) -> None:
        """Continue the previous run; `switch` must be called next."""
        self.states = dict(memory.states)
        self._resources = memory.resources

    def switch(self, config: Config) -> None:
        """Apply a configuration, at the start and after each change."""
        previous = self._config
        before = self.states
        self._config = config
        self.states, self._resources = self._inherited(config.systems)
        # A result stays valid only for a system with the same name, and the same role check.
        self._results = {
            name: self._results.get(name)
            for name in self.states.keys() & config.me.systems
            if _role_probe(previous.systems.get(name)) == _role_probe(config.systems[name])
        }
        for name in before.keys() - self.states.keys():
            self._eligibility.remove(ExclusionCause.BARRED, name)
            self._cluster_view.reserve(name, reserved=False)
        self._publish(self._advance_all())

    def _inherited(
        self, systems: Mapping[str, System]
    ) -> tuple[dict[str, RoleState], dict[str, tuple[str, ...]]]:
        """Return the states and the resources of those systems that have a role check."""
        after = resources_by_system(
            {name: system for name, system in systems.items() if system.role_check}
        )
        states = {
            name: role_states.inherit(
                [self.states[origin] for origin in former if origin in self.states]
            )
            for name, former in origins(self._resources, after).items()
        }
        return states, after

    def foresee(self, config: Config, name: str) -> str | None:
        """Return why this node would be excluded after `switch`, whatever the running peers do.

        :param name: a system that has a role check in `config`.
        """
        states, _ = self._inherited(config.systems)
        state = states[name]
        excluded = state.barred or role_states.is_stale(state, config.id)
        return ExclusionCause.BARRED.message if excluded else None

    def barred_twins(self, config: Config, name: str) -> list[str]:
        """Return the systems that have the same role check as `name`, and would exclude this node.

        There are none if `name` would exclude it too. Otherwise this node could serve `name` from a
        service that those systems consider outdated.
        """
        if self.foresee(config, name):
            return []
        probe = _role_probe(config.systems[name])
        twins = (
            other for other in config.me.systems if _role_probe(config.systems[other]) == probe
        )
        return [twin for twin in twins if self.foresee(config, twin)]

    def checked(self, system: str, passes: bool | None) -> None:
        """Handle the state of a system's role check; None stands for no answer."""
        self._results[system] = passes
        self.update()

    def update(self, *, voted_down: bool = False) -> None:
        """Follow this node's claims and its peers; call before placing and before publishing."""
        if self.states and not self._timers.stopped:
            self._publish(self._advance_all(voted_down=voted_down))

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def appoint(self, system: str, id: str) -> None:
        """Make a node the owner of a system that follows a primary, even if it is barred."""
        state = self.states.get(system)
        if state is None:
            return
        if id == self._config.id:
            self.waits.end(system)
        if state.term.owner != id or self.role(system, id) is not ServiceRole.PRIMARY:
            term = role_states.next_term(state.term, id, appointed=True)
            self.states[system] = replace(state, term=term)
            self._note(system, "appointed", f"{system}: an operator has chosen {id} as the primary")
        self.update()

    def role(self, system: str, id: str) -> ServiceRole:
        """Return the role that a member, or this node, has last reported."""
        return role_report(self._membership.roster[id].record, system).role

    def alarms(self) -> Iterator[Alarm]:
        """Yield an alarm for each system whose primary is silent, not unique or not served."""
        for name, state in self.states.items():
            view = self._view(name)
            silent = self._silent_holders(name, view)
            alarm = self._primary_alarm(name, state, view, silent_holder=bool(silent))
            if alarm is not None:
                yield alarm
            if silent:  # last, because its remedy does not help beside a stale primary
                text = (
                    f"{name}: the role check gets no answer on {few(silent)}, which remains the"
                    " owner until a different node is promoted"
                )
                yield Alarm(AlarmCode.PRIMARY_SILENT, text, name)

    def _primary_alarm(
        self, name: str, state: RoleState, view: RoleView, *, silent_holder: bool
    ) -> Alarm | None:
        """Return the alarm for several primaries, or for one that may not serve; otherwise None."""
        roles = {id: peer.role for id, peer in view.peers.items() if peer.responds}
        roles[view.me] = role_states.role_of(state, view)
        passing = sorted(id for id, role in roles.items() if role.passes)
        barred = [id for id in passing if roles[id] is ServiceRole.BARRED]
        if len(passing) > 1:
            return _several_primaries(name, passing, barred, state.term.owner)
        if barred or ServiceRole.STALE in roles.values():  # both roles pass, so exactly one does
            text = (
                f"{name}: the role check passes on {passing[0]}, but it may lack what was"
                f" written to {state.term.owner or 'a different primary'}"
            )
            action = (
                "Restore the later primary and demote this one, or accept its data with"
                f" 'flip move {name} {passing[0]}'"
            )
            return Alarm(AlarmCode.PRIMARY_BARRED, text, name, action)
        if view.passes and view.awaited:
            return _awaiting_peers(name, view.me, view.awaited)
        if passing and not silent_holder and (outdated := self._unchecked_holders(view)):
            text = (
                f"{name}: the role check passes on {passing[0]}, but {few(outdated)} serves it"
                " with an outdated configuration, which has no role check"
            )
            action = f"Stop flip on {few(outdated)}, and upgrade or repair it"
            return Alarm(AlarmCode.PRIMARY_BARRED, text, name, action)
        return None

    def _silent_holders(self, name: str, view: RoleView) -> list[str]:
        holders = [id for id, peer in view.peers.items() if peer.holds]
        if view.holds:
            holders.append(view.me)
        roster = self._membership.roster
        return sorted(id for id in holders if is_silent(roster[id].record, name))

    def _unchecked_holders(self, view: RoleView) -> list[str]:
        """Return the outdated peers that serve a system without reporting a role."""
        peers = view.peers.items()
        holders = [id for id, peer in peers if peer.holds and peer.role is ServiceRole.UNKNOWN]
        return [id for id in holders if id in self._cluster_view.ranks.behind()]

    def _view(self, name: str, *, voted_down: bool = False) -> RoleView:
        membership = self._membership
        listed = self._config.servers_of(name)
        roster = membership.roster
        peers = {}
        for id in roster.others:
            member = roster[id]
            present = roster.present(id)
            report = role_report(member.record, name)
            peers[id] = RolePeer(
                report.role,
                report.term,
                listed=id in listed,
                present=present,
                responds=present and bool(membership.quorum_tracker.reachable.get(id)),
                holds=present and _holds((member.claims or {}).get(name, {})),
            )
        passes = self._results.get(name)
        check = self._config.systems[name].role_check
        return RoleView(
            me=self._config.id,
            now=self._eligibility.clock.seconds(),
            passes=passes,
            holds=_holds(self._claims(name)),
            ready=membership.ready and not voted_down,
            peers=peers,
            silent=passes is None and self._eligibility.is_silent(name),
            conclusive=check is not None and check.standby is not None,
            isolated=self._isolated(),
            awaited=self.waits.awaited.get(name, ()),
        )

    def _advance_all(self, *, voted_down: bool = False) -> dict[str, RoleReport]:
        """Advance every system; each sets its timer again."""
        self._timers.clear()
        views = {name: self._view(name, voted_down=voted_down) for name in self.states}
        return {name: self._advance(name, view) for name, view in views.items()}

    def _advance(self, name: str, view: RoleView) -> RoleReport:
        """Step a system's state machine and impose the result; return the report for peers."""
        before = self.states[name]
        self.waits.follow(self._config, name, before, view)
        view = view._replace(awaited=self.waits.awaited.get(name, ()))
        state = role_states.step(before, view)
        self.states[name] = state
        if name not in self._config.me.systems:
            return RoleReport(ServiceRole.UNKNOWN, state.term)
        if state.since is not None and view.passes and not state.barred:
            left = state.since + OVERLAP - view.now
            self._timers.start(left if left > 0 else RECHECK, self._recheck, name)
        # A confirmation that a peer is down changes no state if it was already voted down.
        if view.awaited or (view.holds and can_miss_a_term(self._config)):
            self._timers.by(view.now + RENEWAL, self._recheck, name)
        if state.barred and not before.barred:
            text = f"{name}: {view.me} is barred after {OVERLAP:.0f} s as a second primary"
            self._note(name, "barred", text)
        elif before.barred and not state.barred:
            self._note(name, "unbarred", f"{name}: {view.me} is no longer barred")
        reason = _reason(state, view)
        if reason != self._eligibility.exclusions.get(Exclusion(name, ExclusionCause.BARRED)):
            if reason is None:
                self._eligibility.remove(ExclusionCause.BARRED, name)
            else:
                self._eligibility.add(ExclusionCause.BARRED, (name,), message=reason)
        # A peer that returns looks eligible until it has learned of this term. The owner therefore
        # reserves the system: in its placement, all peers count as excluded.
        owns = state.term.owner == view.me and view.passes is not False and reason is None
        self._cluster_view.reserve(name, owns)
        return RoleReport(role_states.role_of(state, view), state.term)

    def _recheck(self, name: str) -> None:
        """Update for an overlap, an exemption or a wait; `name` only keys the timer."""
        self._membership.check_stall()
        self.update()

    def _publish(self, reports: Mapping[str, RoleReport]) -> None:
        """Store the states if they have changed, and gossip the reports."""
        if (memory := self.memory()) != self._stored:
            self._stored = memory
            self._journal.remember_roles(msgspec.to_builtins(memory) or None)
        self._membership.own.amend(roles=encode_roles(reports))

    def _note(self, system: str, kind: EventKind, text: str) -> None:
        log = _log.warn if kind == "barred" else _log.info
        log("{text}", text=text)
        self._journal.note_event(kind, text, EventDetails(system))


def _several_primaries(name: str, passing: list[str], barred: list[str], owner: str) -> Alarm:
    text = f"{name}: the role check passes on more than one node: {few(passing)}"
    if owner in passing:
        text += f"; {owner} is the owner"
    if barred:
        text += f"; barred: {few(barred)}"
    action = f"Demote all but the owner, or choose a different one with 'flip move {name} NODE'"
    return Alarm(AlarmCode.SEVERAL_PRIMARIES, text, name, action)


def _awaiting_peers(name: str, me: str, peers: tuple[str, ...]) -> Alarm:
    text = (
        f"{name}: the role check passes on {me}, but it waits for an answer from {few(peers)},"
        " which may have been promoted meanwhile"
    )
    action = (
        f"Start {few(peers)}. If that is impossible, accept the data of {me}: power {few(peers)}"
        f" off, and run 'flip confirm-down {' '.join(peers)}' on {me}"
    )
    return Alarm(AlarmCode.PRIMARY_BARRED, text, name, action)


def _role_probe(system: System | None) -> object:
    """Return what a system's role check asks, for comparisons; None without one."""
    return system and system.role_check and system.role_check.probe


def _holds(claims: Mapping[str, Phase]) -> bool:
    return any(phase in SERVING for phase in claims.values())


def _reason(state: RoleState, view: RoleView) -> str | None:
    """Return why a node is `excluded`, or None."""
    if not role_states.excluded(state, view):
        return None
    if state.barred:
        return "it was a second primary for too long; demote it, or choose it with 'flip move'"
    if view.silent:
        return "without an answer, only an owner with quorum and without a successor may serve"
    if (rival := role_states.rival(state, view)) is not None:
        return f"the role check passes, but {rival} is the latest primary"
    return f"the role check passes, but {few(view.awaited)} may have been promoted meanwhile"
