"""Stops the moves of a system whose service times out on each node that has its clients (R14).

`flip.reconciler.candidacy.stay_states` has the rules. The health checks report their probes here,
and ask whether a timeout has any effect. `Failback` applies the wait of a trial.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from msgspec import field
from msgspec.structs import replace

from flip.base.timers import Timers
from flip.cluster.candidates import least_penalized
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.impairments import reported
from flip.cluster.wire.overloads import Overload, encode_overloads, overload_of
from flip.cluster.wire.silences import Silence, silence_of
from flip.config import System
from flip.config.resources import system_origins
from flip.process.memories import Memory
from flip.reconciler.candidacy.damping import Damping, is_damped
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.stay_states import LoadView, ProbeTurn, StayState, step
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.outdated.whole_systems import SERVING

_UNTROUBLED = StayState()


class StaysMemory(Memory, frozen=True):
    """The state of each system that has one."""

    lasting = True
    states: dict[str, StayState] = field(default_factory=dict)


class Stays:
    """The `StayState` of each of this node's systems. Only a probe advances it.

    :param systems: all systems configured for this node.
    :param claims: returns this node's claims in a system.
    :param follow_wait: is called with a system after a probe that may have changed its trial.
    :ivar observers: are called with a system whose `may_stay` or report has changed.
    """

    def __init__(
        self,
        systems: Mapping[str, System],
        eligibility: Eligibility,
        cluster_view: ClusterView,
        membership: ClusterMembership,
        damping: Damping,
        claims: Callable[[str], Mapping[str, Phase]],
        follow_wait: Callable[[str], None],
    ) -> None:
        self.observers: list[Callable[[str], None]] = []
        self._systems = systems
        self._now = eligibility.clock.seconds
        self._timers = Timers(eligibility.clock)
        self._cluster_view = cluster_view
        self._membership = membership
        self._damping = damping
        self._claims = claims
        self._follow_wait = follow_wait
        self._states: dict[str, StayState] = {}  # without the untroubled ones

    def memory(self) -> StaysMemory:
        """Return the state for the next run."""
        return StaysMemory(dict(self._states))

    def resume(self, memory: StaysMemory) -> None:
        """Continue the previous run's stays and trials."""
        self._states = {
            name: _fitted(state, self._systems[name])
            for name, state in memory.states.items()
            if name in self._systems and _can_stay(self._systems[name])
        }

    def start(self) -> None:
        """Publish the resumed state."""
        self._publish()

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; a system's state follows its resources."""
        self._states = self.foresee(systems)
        self._systems = systems
        self._publish()

    def stop(self) -> None:
        """Publish nothing further."""
        self._timers.stop()

    def foresee(self, systems: Mapping[str, System]) -> dict[str, StayState]:
        """Return the states that `switch` would keep."""
        if not self._states:
            return {}
        inherited = {}
        for name, origins in system_origins(self._systems, systems).items():
            former = [self._states[origin] for origin in origins if origin in self._states]
            if former and _can_stay(systems[name]):
                latest = max(former, key=lambda state: (state.may_stay, state.relieved_at or 0.0))
                inherited[name] = _fitted(latest, systems[name])
        return inherited

    def may_stay(self, name: str) -> bool:
        """Return whether timeouts and silence have no effect in a system now."""
        return self._states.get(name, _UNTROUBLED).may_stay

    def is_relieved(self, name: str) -> bool:
        """Return whether a system's service has recently recovered here by losing its clients."""
        return self._states.get(name, _UNTROUBLED).relieved_at is not None

    def staying(self) -> list[str]:
        """Return the systems that this node keeps although a check times out."""
        return [name for name, state in self._states.items() if state.report is Overload.STAYING]

    def wait_end(self, name: str) -> float:
        """Return the time before which this node does not fail back; it may have passed."""
        return self._states.get(name, _UNTROUBLED).waits_until

    def probed(self, name: str, check: str, turn: ProbeTurn, times_out: Callable[[], bool]) -> None:
        """Handle a probe of a check.

        :param times_out: returns whether any check of the system counts as timed out or hung.
        """
        is_news = name in self._states or turn is ProbeTurn.FIRST_FAILURE
        if not is_news or name not in self._systems or not _can_stay(self._systems[name]):
            return
        waited_until = self.wait_end(name)
        view = self._view(name, check, turn, times_out=times_out())
        self._change(name, step(self._states.get(name, _UNTROUBLED), view))
        if self.wait_end(name) != waited_until or view.now < waited_until:
            self._timers.ensure(0, self._follow_wait, name)

    def deserves_trial(self, id: str, name: str) -> bool:
        """Return whether a peer with a higher penalty may keep the resources during a trial."""
        record = self._membership.roster[id].record
        points = ((name, datum) for datum in self._systems[name].data)
        lacks_hook = reported(record, points=points).defects.unannounced
        return not (overload_of(record, name) or lacks_hook)

    def end_wait(self, name: str) -> None:
        """End a system's trial, because an operator wants the resources back."""
        if name in self._states:
            self._change(name, replace(self._states[name], trial_ends=0.0, defers=False))

    def retry(self, name: str) -> None:
        """End a system's stay or trial, and let the peers try this node again."""
        if name in self._states:
            self._change(name, self._states[name].unrelieved())

    def found_frozen(self, name: str) -> None:
        """Let the next probe end a stay, because the load does not explain the failure."""
        if name in self._states:
            self._change(name, replace(self._states[name], suspects=frozenset(), relieved_at=None))

    def _change(self, name: str, state: StayState) -> None:
        before = self._states.pop(name, _UNTROUBLED)
        if state != _UNTROUBLED:
            self._states[name] = state
        if state.report is not before.report:
            self._timers.ensure(0, self._publish)  # a shared check changes many systems at once
        if (state.may_stay, state.report) != (before.may_stay, before.report):
            for observer in self.observers:
                observer(name)

    def _publish(self) -> None:
        reports = {name: state.report for name, state in self._states.items()}
        self._membership.own.amend(overloads=encode_overloads(reports))

    def _view(self, name: str, check: str, turn: ProbeTurn, *, times_out: bool) -> LoadView:
        roster = self._membership.roster
        cluster = self._cluster_view
        peers = cluster.eligibility_states(name).keys() - {roster.me}
        reports = {id: overload_of(roster[id].record, name) for id in peers}
        # After a restart the records are yet to come, and during a change a system's name may vary.
        is_reliable = self._membership.ready and peers.isdisjoint(cluster.ranks.differing())
        return LoadView(
            self._now(),
            check,
            turn,
            times_out,
            is_owner=any(phase in SERVING for phase in self._claims(name).values()),
            is_unserved=cluster.candidates(name).releases,
            is_unshared=self._damping.is_blamed(name),
            tried_peers=frozenset(id for id in peers if reports[id]) if is_reliable else None,
            successors=self._successors(name, peers),
            is_peer_staying=Overload.STAYING in reports.values(),
            is_divided=self._systems[name].type != "failover",
        )

    def _successors(self, name: str, peers: Iterable[str]) -> frozenset[str]:
        """Return the best of the peers that are healthy, not drained, and not silent."""
        roster = self._membership.roster
        states = self._cluster_view.eligibility_states(name)
        penalties = {
            id: self._cluster_view.penalty(id, name)
            for id in peers
            if states[id] <= EligibilityState.RETURNED
            and silence_of(roster[id].record, name) is Silence.NONE
        }
        return least_penalized(penalties, penalties)


def _can_stay(system: System) -> bool:
    """Return whether probes can move a system's resources, other than by its role check."""
    return is_damped(system) and any(check.kind != "link" for check in system.checks)


def _fitted(state: StayState, system: System) -> StayState:
    """Return a state without the checks that a changed system lacks."""
    names = {check.name for check in system.checks if check.kind != "link"}
    return replace(state, suspects=state.suspects & names)
