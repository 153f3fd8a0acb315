"""The keeper: all systems of this node, moved by what membership learns.

Rules R1 to R8 of docs/internals/design.md. Every trigger only marks what is due and asks
for a turn; a turn divides anew where it must, decides, publishes the claims, and
only then starts hooks: a claim is known before its hook runs.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.config import Config, System
from flip.errors import CannotRelease
from flip.exclusive.lease_client import LeaseClient
from flip.exclusive.permit import UnrestrictedPermit
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.membership.dissemination import SMALL
from flip.membership.roster import Change
from flip.membership.service import Membership
from flip.programs.hooks import Hook
from flip.programs.runner import Runner
from flip.reconciler.alarms import ConfigMismatchAlarm, NoHealthyNodeAlarm
from flip.reconciler.claim_batcher import ClaimBatcher
from flip.reconciler.claim_conflicts import ClaimConflictCheck, Question
from flip.reconciler.cluster_view import SERVING, ClusterView, Point, rank
from flip.reconciler.eligibility import Eligibility, count_down
from flip.reconciler.failback import Failback
from flip.reconciler.hook_queue import PassScheduler
from flip.reconciler.local_ownership import LocalOwnership
from flip.reconciler.orphaned import OrphanedResources, Overlap
from flip.reconciler.placement import SystemPlacement
from flip.reconciler.quarantine import Quarantine
from flip.reconciler.readiness import Readiness
from flip.reconciler.reannouncer import Reannouncer
from flip.reconciler.resource_table import ResourceTable
from flip.reconciler.system import SystemReconciler
from flip.reconciler.transition import Hooks, interim, outlives
from flip.wire.claims import Phase
from flip.wire.messages import Record

_log = Logger()


class Reconciler:
    """Turns wanted into held.

    :param runner: runs the hooks of ordinary systems; the guard runs the others.
    :param hooks: per system of this server, its `alive` and `down` hooks.
    :param grants: the rights of exclusive systems.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: Membership,
        journal: Journal,
        runner: Runner,
        hooks: Mapping[str, Mapping[str, Hook]],
        grants: LeaseClient,
    ) -> None:
        self._config = config
        self._clock = clock
        self._membership = membership
        self._journal = journal
        self._runner = runner
        self._grants = grants
        self._turn = PassScheduler(clock, self._take_turn)
        self._claim_batcher = ClaimBatcher(clock, self._turn)
        self._stopped = self._in_touch = self._all_due = False
        self._emptied: list[Deferred[None]] = []
        listed = [config.systems[name] for name in hooks]
        self.ownership = LocalOwnership()
        self.cluster_view = ClusterView(
            config, membership.roster, membership.quorum_tracker.reachable
        )
        self.eligibility = Eligibility(clock, self._turn, membership, hooks)
        self.readiness = Readiness(
            clock,
            membership,
            self._turn,
            self.eligibility,
            **_times(config, listed),
            new=not journal.clean or {one.phase for one in journal.held()} == {Phase.UNSURE},
        )
        self.failback = Failback(
            config, hooks, self.eligibility, self.cluster_view, journal, membership
        )
        self._conflict_check = ClaimConflictCheck(self.cluster_view, clock, _lately(config, listed))
        self.systems = {system.name: self._keep(system, hooks[system.name]) for system in listed}
        self.orphaned = OrphanedResources(config.id, clock, self._turn, journal, runner)
        self._overlap = Overlap(self.systems, self.orphaned, hooks)
        self.cluster_view.hinder(self._overlap.obstacle, self._overlap.concerns, always=True)
        self.cluster_view.hinder(self._fence, lambda name: bool(self._fenced(name)), always=True)
        self.difference = ConfigMismatchAlarm(config, clock, self.cluster_view, journal)
        self.no_healthy_node = NoHealthyNodeAlarm(self.systems, self.cluster_view, journal)
        self._last_word = Reannouncer(
            self.systems, self.cluster_view, clock, membership.quorum_tracker.last_ack, config
        )
        self._ending: frozenset[str] = frozenset()  # systems that `prepare` found something of
        self._vacated: Callable[[], None] = _nothing

    def _keep(self, system: System, hooks: Mapping[str, Hook]) -> SystemReconciler:
        """All that belongs to one system."""
        clock, turn, cluster_view, journal = (
            self._clock, self._turn, self.cluster_view, self._journal
        )  # fmt: skip
        resource_table = ResourceTable(self._config.id, system, hooks, journal, self.ownership)
        right = self._grants.rights.get(system.name)
        return SystemReconciler(
            resource_table,
            clock,
            turn,
            cluster_view,
            journal,
            SystemPlacement(self._config, resource_table, clock, turn, cluster_view),
            Quarantine(resource_table, clock, self.eligibility, cluster_view, journal),
            self._conflict_check,
            UnrestrictedPermit() if right is None else right,
            self._runner if right is None else right.guard,
            self._runner,
        )

    def prepare(self, config: Config, hooks: Hooks) -> tuple[Config, Hooks]:
        """What this node goes by until nothing is left of earlier configurations.

        Of systems that end now nothing is here any more; `switch` has to follow.
        """
        ending = [one for one in self.systems.values() if not outlives(one, config)]
        for system in ending:
            if not system.holdings:
                if system.system.name in config.me.systems:
                    system.quarantine.retire()
                system.stop()
                del self.systems[system.system.name]
                self._grants.retire(system.system.name)
        left = [system for system in ending if system.holdings]
        self._ending = frozenset(system.system.name for system in left)
        return interim(config, hooks, left)

    def switch(self, config: Config, hooks: Hooks, vacated: Callable[[], None]) -> None:
        """Go by another configuration; what it leaves as it is sees no hook.

        :param config: from `prepare`, as `hooks`.
        :param vacated: called when nothing is left of a system that has to end: it is time to
            `prepare` anew.
        """
        self._config, self._vacated = config, vacated
        listed = [config.systems[name] for name in hooks]
        left = self.cluster_view.switch(config)
        self.eligibility.switch(hooks)
        self.readiness.switch(**_times(config, listed))
        self._conflict_check.switch(_lately(config, listed))
        with self._journal.batch():
            for system in listed:
                name = system.name
                if name in self.systems:
                    self.systems[name].switch(config, hooks[name])
                else:
                    self.systems[name] = self._keep(system, hooks[name])
                    self.systems[name].remember((), complete=True)
                    self.systems[name].quarantine.start(())
        for name in sorted(self.systems):
            self.systems[name] = self.systems.pop(name)
        self.failback.switch(config, hooks)
        self._overlap.switch(hooks)
        self._last_word.switch(config)
        for name, datum in left:
            if name in self.systems and self.systems[name].single_owner:
                self.systems[name].announce((datum,))
        self.difference.switch(config)
        self._turn.ask()

    def start(self) -> None:
        """Claim what an earlier life may have left, and listen."""
        recorded = self._overlap.remember(self._journal.held())
        with self._journal.batch():
            for name, system in self.systems.items():
                system.remember(recorded[name], complete=self._journal.clean)
        self.failback.start()
        for name, system in self.systems.items():
            system.quarantine.start(recorded[name])
        self._membership.amend(claims=self.claims())
        self._membership.roster.subscribe(self._member_changed)
        self._membership.on_touch(self._touch_changed)
        self._membership.on_found_down(self._found_down)
        self._membership.quorum_tracker.on_reached(self._reached)
        self._grants.on_changed(self._right_changed)
        self.readiness.update()

    def stop(self) -> None:
        """Cancel all timers and heed nothing more; hooks that run are left to end."""
        self._stopped = True
        self._turn.stop()
        self._claim_batcher.stop()
        self.readiness.stop()
        self.eligibility.stop()
        self.orphaned.stop()
        self.difference.stop()
        for system in self.systems.values():
            system.stop()

    def claims(self) -> dict[str, Mapping[str, Phase]]:
        """Everything that this node claims."""
        claims = {name: reconciler.claims() for name, reconciler in self.systems.items()}
        for name, phases in self.orphaned.claims().items():
            claims[name] = {**claims.get(name, {}), **phases}
        return {name: phases for name, phases in claims.items() if phases}

    def _fenced(self, name: str) -> frozenset[str]:
        return self.systems[name].system.fenced if name in self.systems else frozenset()

    def _fence(self, name: str, datum: str) -> str | None:
        fenced = datum in self._fenced(name)
        return "a lease under an earlier configuration may not have ended" if fenced else None

    @property
    def holds_outdated(self) -> bool:
        """Whether anything acquired under an earlier configuration remains to be released."""
        holdings = (
            one for reconciler in self.systems.values() for one in reconciler.holdings.values()
        )
        return any(self.orphaned.left()) or any(one.outdated is not None for one in holdings)

    def reannounce(self) -> None:
        """Announce everything that this node holds again, as after a split brain."""
        self._last_word.repeat()

    def retry(self, system: str | None = None) -> None:
        """Try failed hooks again now and declare this node eligible again."""
        for name, reconciler in self.systems.items():
            if system in (None, name):
                reconciler.retry()
        self.orphaned.retry()

    def retry_if_here(self, system: str) -> None:
        """The same for a system that may have ended, or not have begun anew yet."""
        if system in self.systems:
            self.systems[system].retry()

    def forsake(self, system: str, datum: str) -> None:
        """Drop the claim of a data point whose `down` does not end well.

        :raises CannotRelease: this node does not claim it, or serves it.
        """
        name = f"{system}: {datum}"
        reconciler = self.systems.get(system)
        phase = reconciler.claims().get(datum) if reconciler is not None else None
        if (system, datum) in self.orphaned:
            self.orphaned.forsake((system, datum))
        elif reconciler is None or phase is None:
            raise CannotRelease(f"{name} is not claimed by {self._config.id}.")
        elif phase in SERVING:
            raise CannotRelease(
                f"{name} is {phase.name.lower()} by {self._config.id}, not being released."
                " To move it away, say 'flip drain', or stop this node."
            )
        else:
            reconciler.forsake(datum)
        text = f"{name}: the claim was dropped by force, its down hook has not ended well"
        _log.warn("{text}", text=text)
        self._journal.note_event("forsaken", text, EventDetails(system, (datum,)))
        self._turn.ask()

    def lose(self, points: Iterable[tuple[str, str]]) -> None:
        """These ran out by themselves while this node stood still; others may hold them by now."""
        for name, datum in points:
            if name in self.systems:
                self.systems[name].lose((datum,))

    def release_all(self) -> Deferred[None]:
        """Let go of everything, whatever the plan says; fires when nothing is claimed."""
        self.readiness.leave()
        emptied: Deferred[None] = Deferred()
        self._emptied.append(emptied)
        return emptied

    def _member_changed(self, change: Change) -> None:
        if self._stopped:
            return
        touched = self.cluster_view.learn(change)
        if touched:
            self._heed(touched)
        if change.member != self._config.id:
            self._last_word.heed(change, touched)
            self.failback.heed(change)
            self._pass_on(change, touched)
        if _standing(change.record) != _standing(change.record_before) or (
            change.state is not change.state_before
            or (change.claims is None) != (change.claims_before is None)
        ):
            self._mark_all()

    def _heed(self, touched: Iterable[Point]) -> None:
        data = defaultdict[str, list[str]](list)
        for name, datum in touched:
            data[name].append(datum)
        for name, points in data.items():
            if name in self.systems:
                self.systems[name].heed(points)
        self._turn.ask()

    def _pass_on(self, change: Change, touched: Iterable[Point]) -> None:
        """Tell the heirs what a member let go of whose file may not list them yet (R7)."""
        if change.record is not None and rank(change.record) < self.cluster_view.own_rank:
            claims = change.claims or {}
            heirs = {
                self.systems[name].owners.get(datum)
                for name, datum in touched
                if name in self.systems and datum not in claims.get(name, {})
            }
            others = frozenset(id for id in heirs if id not in (None, self._config.id))
            if others:
                self._membership.tell(others)

    def _touch_changed(self) -> None:
        if self._stopped:
            return
        if self._membership.in_touch != self._in_touch:
            # Out of touch it cannot know who else announces from now on.
            self._in_touch = self._membership.in_touch
            self._last_word.repeat()
        self.readiness.update()

    def _reached(self, member: str) -> None:
        # What is held here for an heir that did not answer can go to it now.
        for reconciler in self.systems.values():
            reconciler.mark(tuple(reconciler.holdings))

    def _right_changed(self, system: str, data: Iterable[str]) -> None:
        if not self._stopped and system in self.systems:
            self.systems[system].mark(data)

    def _found_down(self) -> None:
        """This node was voted down: what follows has to be in its refutation already."""
        if self._stopped:
            return
        self._membership.check_pulse()  # or it may seem ready as it was before a stall
        if count_down(
            self._membership.roster, self._journal, self.eligibility, acting=self.readiness.open
        ):
            self.failback.away()
        self._last_word.repeat()

    def _mark_all(self) -> None:
        # In the next turn: a hundred members may change in one moment.
        self._all_due = True
        self._turn.ask()

    def _take_turn(self) -> None:
        # After a stall this turn may come before anything else notices it.
        self._membership.check_pulse()
        self._judge_itself()
        self._divide()
        self.difference.update()
        self.no_healthy_node.update()
        if self._all_due:
            self._all_due = False
            for system in self.systems.values():
                system.mark_all()
        with self._journal.batch():
            for system in self.systems.values():
                system.consider()
        self._publish()
        if self.readiness.open or self.readiness.leaving:
            self.orphaned.act()
        for system in self.systems.values():
            system.run_hooks()
        if any(not self.systems[name].holdings for name in self._ending):
            self._ending = frozenset()
            self._clock.callLater(0, self._vacated)
        if self._emptied and not self.claims():
            emptied, self._emptied = self._emptied, []
            for waiting in emptied:
                waiting.callback(None)

    def _judge_itself(self) -> None:
        """Find out what this node can serve, and say so."""
        for system in self.systems.values():
            system.quarantine.update()
        self.failback.update()
        self.eligibility.declare()

    def _divide(self) -> None:
        """See who should hold what."""
        for name, system in self.systems.items():
            system.look(self.readiness, self.eligibility.standing(name))
        self._last_word.speak()
        self._overlap.mark()

    def _publish(self) -> None:
        """Tell what this node claims, first those who wait for what it let go of; and ask."""
        concerned = {
            owner
            for system in self.systems.values()
            for datum in system.dropped
            if (owner := system.owners.get(datum)) is not None
        }
        for system in self.systems.values():
            system.dropped.clear()
        claims, crowded = self.claims(), [name for name, one in self.systems.items() if one.crowded]
        if self._claim_batcher.is_due(self._membership.own.claims, claims, crowded):
            self._membership.amend(claims=claims, concerns=frozenset(concerned))
        self._grants.act()
        for member, question in self._conflict_check.questions().items():
            self._membership.consult(member).addCallback(self._answered, member, question)

    def _answered(self, verdict: object, member: str, question: Question) -> None:
        if heard := self._conflict_check.answered(member, question):
            self._heed(heard)


def _nothing() -> None:
    """There is nothing to prepare for."""


def _times(config: Config, systems: Iterable[System]) -> dict[str, Any]:
    """What `Readiness` goes by."""
    return {
        "delay": _delay(systems),
        "timeout": config.ping_timeout,
        "patience": 2 * (config.ping_timeout + config.gossip_interval),
        "large": len(config.servers) > SMALL + 1,
    }


def _lately(config: Config, systems: Iterable[System]) -> float:
    """Seconds after which all have heard of a change, and acted on it."""
    return 2 * config.gossip_interval + _delay(systems)


def _delay(systems: Iterable[System]) -> float:
    return max((system.delay for system in systems), default=0.0)


def _standing(record: Record | None) -> object:
    """What of a member's record changes what may be done about many data points."""
    eligibility = record and (record.status, record.ineligible, record.standings)
    return record and (eligibility, rank(record))
