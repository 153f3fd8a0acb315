"""Alarms for a configuration mismatch (R7) and for a system without a healthy node."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping

from twisted.internet.interfaces import IReactorTime

from flip.config import Config
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger, few
from flip.process.memories import Memory
from flip.reconciler.candidates import Candidates, PlacementMode
from flip.reconciler.cluster_view import ClusterView
from flip.reconciler.system import SystemReconciler
from flip.timers import Timers
from flip.wire.eligibility import EligibilityState

CONSEQUENCES = {
    PlacementMode.STAY: "resources stay with their current owners",
    PlacementMode.DIVIDE: "all of them remain candidates",
    PlacementMode.RELEASE: "all resources are released",
}

ROLLOUT = 10.0  # seconds allowed for a revision to become active on all nodes
VACANCY = 2.0  # seconds of that time for which a data point may be unserved, unless it is new

_log = Logger()


class MismatchMemory(Memory, frozen=True):
    """The state of `ConfigMismatchAlarm` under one configuration.

    :ivar due: when the time for a rollout ends.
    """

    digest: bytes = b""
    alarm: str = ""
    since: float | None = None
    due: float | None = None


class NoHealthyNodeMemory(Memory, frozen=True):
    """The system and message of each alarm of `NoHealthyNodeAlarm`."""

    alarms: tuple[tuple[str, str], ...] = ()


class ConfigMismatchAlarm:
    """An alarm that is raised while a present peer runs a different configuration.

    Nodes activate a revision at slightly different times, so the alarm waits for `ROLLOUT`, and no
    node stands in for a peer until then. An outage ends that wait, because it would otherwise last
    for the rest of it.

    :param raised: called when the alarm is raised, which changes `ConfigRanks.behind`.
    :ivar alarm: the alarm message; empty while all nodes run the same configuration.
    :ivar since: when the configurations last converged, or when this node activated its own if that
        was later; infinite during a mismatch.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        cluster_view: ClusterView,
        journal: Journal,
        raised: Callable[[], None] = lambda: None,
    ) -> None:
        self.alarm = ""
        self._raised = raised
        self.since = clock.seconds()
        self._digest = config.digest
        self._committed = config.revision > 0
        self._grace_begun = False  # a mismatch gets one grace period, for a revision's rollout
        self._holders: set[tuple[str, str]] = set()  # all `ClusterView.holders` of that period
        self._systems = config.systems
        self._added: dict[str, set[str]] = {}  # the data points of the latest change, by system
        self._resumed = False  # the state is the previous run's, until all peers are known again
        self._me = config.id
        self._clock = clock
        self._timers = Timers(clock)
        self._cluster_view = cluster_view
        self._journal = journal

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        if config.digest != self._digest:
            self._digest, self.since = config.digest, self._clock.seconds()
            known = {name: one.data for name, one in self._systems.items()}
            self._added = {
                name: set(one.data).difference(known.get(name, ()))
                for name, one in config.systems.items()
            }
        self._systems = config.systems
        self._committed = config.revision > 0

    def memory(self) -> MismatchMemory:
        """Return the current state."""
        since = None if self.since == math.inf else self.since
        return MismatchMemory(self._digest, self.alarm, since, self._timers.deadline(self.update))

    def resume(self, memory: MismatchMemory) -> None:
        """Continue where the previous run has stopped, if it had the same configuration."""
        if memory.digest == self._digest:
            self.alarm, self._resumed = memory.alarm, memory.since is None
            self.since = math.inf if memory.since is None else memory.since
            self._cluster_view.ranks.mismatch_persists = bool(self.alarm)
            if memory.due is not None:
                self._grace_begun = True
                self._timers.by(memory.due, self.update)

    def stop(self) -> None:
        """Cancel the rollout grace period."""
        self._timers.stop()

    def update(self) -> None:
        """Compare the configurations, and report any change of the alarm."""
        alarm = self._describe()
        self._resumed = self._resumed and bool(self._cluster_view.unknown())
        if self._resumed and not alarm:
            return
        if alarm:
            self.since = math.inf
        elif self.since == math.inf:
            self.since = self._clock.seconds()
        if not alarm:
            self._grace_begun = False
            self._holders.clear()
            self._timers.clear()
        elif self._committed and not self.alarm:
            if not self._grace_begun:
                self._grace_begun = True
                self._holders = {(one.system, self._me) for one in self._journal.held()}
                self._timers.start(ROLLOUT, self.update)
                self._timers.start(VACANCY, self._end_vacancy)
            if self._timers.pending(self.update) and not self._has_outage():
                return
            self._timers.clear()
        if alarm == self.alarm:
            return
        self.alarm = alarm
        self._cluster_view.ranks.mismatch_persists = bool(alarm)
        if alarm:
            _log.error("{alarm}", alarm=alarm)
            self._journal.note_event("configuration", alarm)
            self._raised()
        else:
            _log.info("all nodes run the same configuration again")

    def _end_vacancy(self) -> None:
        self.update()

    def _has_outage(self) -> bool:
        """Return whether the grace period keeps a data point unserved that is not new.

        A change can make a holder release at once, so a vacancy alone counts only after `VACANCY`.
        """
        view = self._cluster_view
        self._holders.update(view.holders())
        if any(view.is_lost(*holder) for holder in self._holders):
            return True
        return not self._timers.pending(self._end_vacancy) and any(
            datum not in self._added.get(name, ())
            for name in self._systems
            for datum in view.unclaimed(name)
        )

    @property
    def remedy(self) -> str | None:
        """The action if a revision prevails, so that files have no effect; otherwise None."""
        revision, outdated = self._prevailing()
        if not revision:
            return None
        return (
            f"Run 'flip health' on {few(outdated) or 'each node'} to see why the revision is not"
            " fetched (sync-failed) or not activated (revision-unusable)"
        )

    def _prevailing(self) -> tuple[int, list[str]]:
        """Return the prevailing revision, or 0 for a file, and the nodes known not to run it."""
        view = self._cluster_view
        ranks = {id: rank for id in view.ranks.differing() if (rank := view.ranks.of(id))}
        ranks[self._me] = view.ranks.own
        top = max(ranks, key=ranks.__getitem__)
        return view.ranks.revision_of(top), sorted(id for id in ranks if ranks[id] < ranks[top])

    def _describe(self) -> str:
        differing = sorted(self._cluster_view.ranks.differing())
        if not differing:
            return ""
        revision, outdated = self._prevailing()
        if revision:
            return (
                f"configuration mismatch: revision {revision} is not active on {few(outdated)};"
                " only nodes that run it acquire resources"
            )
        run = "runs" if len(differing) == 1 else "run"
        whose = "this node's" if self._cluster_view.ranks.planning() else "the other"
        return (
            f"configuration mismatch: {', '.join(differing)} {run} a different configuration than"
            f" {self._me}; until all nodes match, only nodes with {whose} configuration acquire"
            " resources (see config_version)"
        )


class NoHealthyNodeAlarm:
    """An alarm for each of this node's systems that has no healthy node.

    :param systems: this node's systems, by name.
    :ivar alarms: the alarm messages, by system.
    """

    def __init__(
        self, systems: Mapping[str, SystemReconciler], cluster_view: ClusterView, journal: Journal
    ) -> None:
        self.alarms: dict[str, str] = {}
        self._resumed = False  # the alarms are the previous run's, until all peers are known again
        self._systems = systems
        self._cluster_view = cluster_view
        self._journal = journal

    def memory(self) -> NoHealthyNodeMemory:
        """Return the current state."""
        return NoHealthyNodeMemory(tuple(self.alarms.items()))

    def resume(self, memory: NoHealthyNodeMemory) -> None:
        """Keep the previous run's alarms."""
        self.alarms, self._resumed = dict(memory.alarms), bool(memory.alarms)

    def update(self) -> None:
        """Check every system, and report the alarms that changed."""
        for name in self.alarms.keys() - self._systems.keys():
            del self.alarms[name]
        self._resumed = self._resumed and bool(self._cluster_view.unknown())
        for name, system in () if self._resumed else self._systems.items():
            alarm = self._describe(name, system.placement.candidates)
            if alarm == self.alarms.get(name, ""):
                continue
            if alarm and self._cluster_view.awaits_restart(name):
                continue  # that says nothing about the node's health
            if alarm:
                self.alarms[name] = alarm
                _log.critical("{alarm}", alarm=alarm)
                self._journal.note_event("nobody-fit", alarm, EventDetails(name))
            else:
                del self.alarms[name]
                text = f"{name}: a healthy node is available again"
                _log.info("{text}", text=text)
                self._journal.note_event("fit", text, EventDetails(name))

    def _describe(self, name: str, candidates: Candidates) -> str:
        if not candidates.nobody_fit:
            return ""
        states = self._cluster_view.eligibility_states(name).values()
        if set(states) == {EligibilityState.EXCLUDED} and self._systems[name].system.role_check:
            return f"{name}: no eligible node is primary, so all resources are released"
        servers = ", ".join(sorted(self._cluster_view.eligibility_states(name)))
        consequence = CONSEQUENCES[candidates.way]
        return (
            f"{name}: no node is healthy ({servers}), so {consequence}"
            " (run 'flip status' on each node)"
        )
