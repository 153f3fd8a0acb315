"""Applies the reconciler's placement to the hosts' forecasts for one system; pure.

`prediction.py` calls `predict_placement` for each system. The result must match what the cluster
then does (law L2 in docs/internals/design.md), so this module uses the reconciler's own functions
and follows the same steps:

1. Without quorum or enough lease voters, nothing is acquired.
2. Each node gets its final `NodeHealth`: the eligibility state and penalty that it would gossip.
3. Nodes reach that health at different times, so interim placements may move a data point.
4. A node that fails to acquire a data point is quarantined, and the placement runs again (R3).
5. A data point is unserved if it has no owner, or would work on none of its owners.

A `Proposal` has the active configuration (`before`), the one that the cluster reaches unless a new
server is started (`settled`), and the one after all servers have joined or left (`final`). A host's
`Forecast` has an `Outlook` for each system: its health after the change, and the reasons why it
could not serve some data points.

Eligibility states and `NodeHealth` values are ordered best first, so `<` means "healthier".
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import product
from typing import NamedTuple

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES, Placement
from flip.base.abbreviation import few
from flip.cluster.candidates import (
    Candidates,
    PlacementMode,
    candidates,
    compute_owners,
    keeps_replica,
    replicates,
    stay,
)
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    eligibility_state,
    penalties,
    setting_penalty,
)
from flip.cluster.wire.forecast import Forecast, Outlook
from flip.cluster.wire.roles import Term, role_report
from flip.config import System
from flip.config.resources import system_origins
from flip.guard.running import grace
from flip.node.reconfiguration.effects import (
    LISTED,
    Proposal,
    is_held_without_quorum,
    loses_quorum,
    missing_voters,
    untested,
)

ORDERS = 32  # intermediate states to examine; with more, any node may get any data point

Owners = Mapping[str, tuple[str, ...]]  # by data point
# For each pair of event and node: by data point, a description of the timeout.
SlowHooks = dict[tuple[str, str], dict[str, str]]


class NodeHealth(NamedTuple):
    """The inputs to placement that a node gossips."""

    state: EligibilityState
    penalty: int


class PredictedPlacement(NamedTuple):
    """The placement of a system once the cluster is at rest after a change.

    :ivar transient_moves: the data points, with their holders, that may move on the way there.
    :ivar certain: whether `owners` is independent of timing, silent nodes and failed hooks.
    :ivar unserved: the data points that no node would serve, each with the reason.
    """

    owners: Owners
    transient_moves: frozenset[tuple[str, str]]
    certain: bool
    unserved: Mapping[str, str]

    def serving(self, datum: str) -> tuple[str, ...]:
        """Return the owners of a data point, unless it does not work on any of them."""
        return () if datum in self.unserved else self.owners.get(datum, ())

    @property
    def by_owner(self) -> Placement:
        """The data points of each owner."""
        placement: Placement = {}
        for datum, ids in self.owners.items():
            for id in ids:
                placement.setdefault(id, []).append(datum)
        return placement


def predict_placement(
    change: Proposal, forecasts: Mapping[str, Forecast], name: str
) -> PredictedPlacement:
    """Return what becomes of a system of the final configuration."""
    if change.final.systems[name].disabled:
        return PredictedPlacement(owners={}, transient_moves=frozenset(), certain=True, unserved={})
    if name in change.settled.systems:
        return _Predictor(change, forecasts, name).predict()
    # None of its servers has joined yet.
    reason = _listed(_absences(change, name))
    unserved = dict.fromkeys(change.final.systems[name].data, reason)
    return PredictedPlacement(
        owners={}, transient_moves=frozenset(), certain=True, unserved=unserved
    )


def slow_hooks(change: Proposal, forecasts: Mapping[str, Forecast], name: str) -> SlowHooks:
    """Return the hooks that are known to need more time than the new configuration allows.

    A node that has not run a hook for a data point is assumed to be as slow as its slowest peer.
    """
    system = change.final.systems[name]
    ids = change.staying(change.settled, name)
    limit, setting = _hook_limit(system)
    descriptions: SlowHooks = {}
    for event in ("alive", "down"):
        times = _run_times(forecasts, name, event)
        slow = {
            datum for by_datum in times.values() for datum, took in by_datum.items() if took > limit
        }
        for datum in system.data:
            if datum not in slow:
                continue
            slowest = max(by_datum.get(datum, 0.0) for by_datum in times.values())
            for id in ids:
                if (took := times[id].get(datum, slowest)) > limit:
                    text = f"the {event} hook took {took:.1f} s and would be killed by {setting}"
                    descriptions.setdefault((event, id), {})[datum] = text
    return descriptions


def _hook_limit(system: System) -> tuple[float, str]:
    """Return the seconds that a system's hooks may take, and a description of that limit."""
    setting = f"a hook_timeout of {system.hook_timeout * 1000:g} ms"
    if not system.exclusive:
        return system.hook_timeout, setting
    # The lease watchdog sends SIGTERM early, so that its SIGKILL falls within the timeout.
    limit = system.hook_timeout - grace(system.hook_timeout)
    return limit, f"{setting}, which allows {limit:g} s in an exclusive system"


def _run_times(
    forecasts: Mapping[str, Forecast], name: str, event: str
) -> dict[str, Mapping[str, float]]:
    """Return the known run times of one hook of a system, by node and data point."""
    return {
        id: forecast.outlooks.get(name, Outlook()).run_times.get(event, {})
        for id, forecast in forecasts.items()
    }


class _QuarantineResult(NamedTuple):
    """The placement once no further node is quarantined.

    :ivar displaced: the data points, with their holders, that the placements before it move.
    :ivar presumed: whether a quarantined node has an obstacle that only an earlier failure
        suggests, and that may have been repaired since.
    """

    owners: Owners
    health: Mapping[str, NodeHealth]
    displaced: set[tuple[str, str]]
    presumed: bool


class _Predictor:
    """The placement of one system under the new configuration, for any health of its nodes.

    Three methods explain why a data point is not served. Each includes the one before it:

    - `_acquisition_error`: one node cannot acquire it;
    - `_defect`: one node cannot acquire it, or it would not work there, or its handover times out;
    - `_outage`: it has no owner without a defect.
    """

    def __init__(self, change: Proposal, forecasts: Mapping[str, Forecast], name: str) -> None:
        self._change = change
        self._name = name
        self._system = system = change.settled.systems[name]
        self._servers = change.settled.servers_of(name)
        self._origins: Collection[str] = (name,)  # the systems whose history it continues
        if name not in change.before.systems:
            origins = system_origins(change.before.systems, change.settled.systems)
            self._origins = origins[name] or (name,)
        self._topology = TOPOLOGIES[system.type]
        self._preferences = preferences_of(change.settled, name)
        ids = change.staying(change.settled, name)
        self._outlooks = {id: forecasts[id].outlooks[name] for id in ids}
        self._slow = slow_hooks(change, forecasts, name)
        # By node: the data points that it releases anyway, because their settings change.
        outdated = {id: {*forecasts[id].outdated.get(name, ())} for id in ids}
        # The holders that release a data point only if the placement moves it.
        self._kept = {
            datum: tuple(
                id for id in change.holders(name, datum) if id in ids and datum not in outdated[id]
            )
            for datum in system.data
        }
        self._primaries = self._former_owners() if system.role_check else []
        # By node: each obstacle, with its data points as a set; an empty set means all.
        self._obstacles = {
            id: [(obstacle, frozenset(obstacle.data)) for obstacle in outlook.obstacles]
            for id, outlook in self._outlooks.items()
        }

    def _former_owners(self) -> list[str]:
        """Return the nodes to which other primaries would defer, in order (R11)."""
        change = self._change
        records = change.records.values()
        terms = (role_report(record, name).term for record in records for name in self._origins)
        holders = (id for datum in self._system.data for id in change.holders(self._name, datum))
        return [max(terms, default=Term()).owner, *holders]

    def _with_roles(self, health: Mapping[str, NodeHealth]) -> dict[str, NodeHealth]:
        """Return the health once every other primary defers to an owner that still passes."""
        passing = (
            id
            for id in self._primaries
            if id in health and health[id].state < EligibilityState.UNKNOWN
        )
        owner = next(passing, None)
        if owner is None:
            return dict(health)
        return {
            id: node if id == owner else node._replace(state=EligibilityState.EXCLUDED)
            for id, node in health.items()
        }

    def predict(self) -> PredictedPlacement:
        """Follow the placement until it is stable, in the steps that the module describes."""
        if (blocked := self._blocked()) is not None:
            return blocked
        health = self._with_roles(self._final_health())

        interim = [*self._interim(health)]
        interim_moves = {move for owners in interim for move in self._displaced(owners)}
        is_determined = self._is_determined(health, moving=bool(interim_moves))

        result = self._place_with_quarantines(health)
        transient_moves = frozenset(interim_moves | result.displaced)

        acquired = self._acquired(result.owners)
        unserved = self._unserved(result.owners, result.health)
        if self._candidates(result.health).way is PlacementMode.STAY:
            # No node is healthy, so a data point stays wherever an interim placement has left it.
            vacated = self._place(result.health, vacant={datum for datum, _ in transient_moves})
            unserved = dict(self._stranded([*interim, vacated])) | unserved

        # After a timeout, the quarantine races with the lease watchdog's longer attempts.
        races_with_watchdog = self._system.exclusive and self._slow and unserved
        certain = is_determined and not result.presumed and not races_with_watchdog
        return PredictedPlacement(acquired, transient_moves, certain, unserved)

    def _place_with_quarantines(self, initial: Mapping[str, NodeHealth]) -> _QuarantineResult:
        """Place the data points, and again after each node that fails to acquire one (R3)."""
        health = dict(initial)
        displaced: set[tuple[str, str]] = set()
        presumed = False
        owners = self._place(health)
        while (id := self._quarantined(owners, health)) is not None:
            displaced.update(self._displaced(owners))
            if any(obstacle.presumed for obstacle in self._outlooks[id].obstacles):
                presumed = True
            health[id] = health[id]._replace(state=EligibilityState.FAILING)
            owners = self._place(health)
        return _QuarantineResult(owners, health, displaced, presumed)

    def _acquired(self, owners: Owners) -> Owners:
        """Return a placement without the owners whose acquisition fails."""
        return {
            datum: tuple(id for id in ids if not self._acquisition_error(id, datum))
            for datum, ids in owners.items()
        }

    def _unserved(self, owners: Owners, health: Mapping[str, NodeHealth]) -> dict[str, str]:
        """Return the data points that a placement leaves unserved, each with the reason."""
        unserved = {}
        for datum in self._system.data:
            if reason := self._outage(datum, owners.get(datum, ()), health):
                unserved[datum] = reason
        return unserved

    def _is_determined(self, health: Mapping[str, NodeHealth], *, moving: bool) -> bool:
        """Return whether the final placement is independent of timing and of silent nodes.

        :param moving: whether an intermediate placement may move a data point.
        """
        if not all(id in self._change.answers for id in health):
            return False
        if untested(self._change, self._name):
            return False
        passing = [id for id, node in health.items() if node.state < EligibilityState.EXCLUDED]
        if self._system.role_check and len(passing) > 1:
            return False  # the first to acquire keeps it
        return not self._depends_on_order(health, moving=moving)

    def _depends_on_order(self, health: Mapping[str, NodeHealth], *, moving: bool) -> bool:
        """Return whether the order in which nodes reach their new health decides an owner."""
        vacant = not all(self._kept.values())  # some data point has to be acquired
        changes = [(self._gossiped(id), final) for id, final in health.items()]
        if self._candidates(health).way is PlacementMode.STAY:  # the first to acquire keeps it
            # Nodes race for a vacant replica, which has no single next owner. They race for any
            # other vacant data point only while their health changes.
            health_changes = any(old != new for old, new in changes)
            racing = not self._topology.single_owner or health_changes
            return moving or (vacant and racing)
        # A node that recovers defers failback only if it sees a peer serving at that moment.
        recovers = any(_recovers(old, new) for old, new in changes)
        return bool(self._system.failback) and recovers and (vacant or moving)

    def _blocked(self) -> PredictedPlacement | None:
        """Return the placement if nothing could be acquired, for lack of leases or of quorum."""
        system = self._system
        if absent := missing_voters(self._change, system):
            reason = f"a majority of its voters must be running; {few(absent)} missing"
        elif loses_quorum(self._change):
            reason = "there would be no quorum"
        else:
            return None
        owners = self._kept if is_held_without_quorum(self._change, system) else {}
        return PredictedPlacement(
            owners,
            transient_moves=frozenset(),
            certain=True,
            unserved={datum: reason for datum in system.data if not owners.get(datum)},
        )

    def _final_health(self) -> dict[str, NodeHealth]:
        """Return the forecast health; a node defers failback while an incumbent is as healthy."""
        health = {
            id: NodeHealth(_state(outlook.state), outlook.penalty)
            for id, outlook in self._outlooks.items()
        }
        waiting = {}
        for id, node in health.items():
            # The incumbents are the peers that serve while this node waits for failback.
            incumbents = [peer for peer in self._outlooks[id].incumbents if peer in health]
            if any(health[peer] <= node for peer in incumbents):
                waiting[id] = _waiting_for_failback(node)
        return health | waiting

    def _interim(self, settled: Mapping[str, NodeHealth]) -> Iterator[Owners]:
        """Yield the possible placements while the nodes reach their new health, in any order."""
        before = self._change.before
        name = self._name
        options = []  # for each node, the health values that its peers may see
        for id, final in settled.items():
            states = {final, self._gossiped(id)}
            if id not in before.servers_of(name) and self._system.checks:  # no result yet
                states.add(NodeHealth(EligibilityState.UNKNOWN, 0))
            options.append(states)
        combinations = math.prod(map(len, options))
        if combinations > ORDERS:  # too many to try, so give everything to each node in turn
            yield from (dict.fromkeys(self._system.data, (id,)) for id in settled)
        elif combinations > 1 and any(self._kept.values()):
            for combination in product(*options):
                yield self._place(self._with_roles(dict(zip(settled, combination, strict=True))))

    def _stranded(self, interim: Iterable[Owners]) -> Iterator[tuple[str, str]]:
        """Yield the data points that may be on a broken node when the last one turns unhealthy."""
        for owners in interim:
            for datum, ids in owners.items():
                defects = [self._defect(id, datum) for id in ids]
                if defects and all(defects):
                    reason = f"no node would be healthy, and it may stay on {ids[0]}: {defects[0]}"
                    yield datum, reason

    def _gossiped(self, id: str) -> NodeHealth:
        """Return a node's present health: the worst among the systems that this one continues."""
        record = self._change.records.get(id)
        states = (
            NodeHealth(eligibility_state(record, name), penalties(record).get(name, 0))
            for name in self._origins
        )
        return max(states)

    def _displaced(self, owners: Owners) -> Iterator[tuple[str, str]]:
        """Yield each data point, with its holder, that a placement takes from that holder."""
        for datum, ids in self._kept.items():
            yield from ((datum, id) for id in ids if id not in owners.get(datum, ()))

    def _candidates(self, health: Mapping[str, NodeHealth]) -> Candidates:
        demotions = {id: node.penalty for id, node in health.items()}
        return candidates(_states(health), self._system.all_unfit, demotions)

    def _place(self, health: Mapping[str, NodeHealth], vacant: Collection[str] = ()) -> Owners:
        """Return the nodes that hold or try to acquire each data point.

        :param vacant: data points of a single-owner system that have been released meanwhile.
        """
        chosen = self._candidates(health)
        data = self._system.data
        if not chosen.servers and not chosen.releases:
            return self._kept
        if not self._topology.single_owner:
            return self._replicas(health, chosen)

        def assign(eligible: frozenset[str]) -> dict[str, str]:
            return compute_owners(self._topology, data, self._servers, eligible, self._preferences)

        def claims(datum: str) -> dict[str, Phase]:
            return {} if datum in vacant else dict.fromkeys(self._kept[datum], Phase.HELD)

        if chosen.way is PlacementMode.STAY:
            owners = stay(data, self._servers, _states(health), claims, assign)
        else:
            owners = assign(chosen.servers)
        return {datum: (id,) for datum, id in owners.items()}

    def _replicas(self, health: Mapping[str, NodeHealth], chosen: Candidates) -> Owners:
        """Return the nodes that hold or try to acquire each data point of a replicated system."""
        replicating = tuple(
            id for id, node in health.items() if replicates(id, node.state, node.penalty, chosen)
        )

        def owners(datum: str, kept: tuple[str, ...]) -> Iterator[str]:
            # While no node is healthy, each acquires a vacant data point before it sees a claim.
            acquiring = () if chosen.way is PlacementMode.STAY else replicating
            acquired = (id for id in acquiring if not self._acquisition_error(id, datum))
            holders = (*kept, *acquired)
            for id, node in health.items():
                peers = {peer: Phase.HELD for peer in holders if peer != id}
                if id in replicating or keeps_replica(
                    node.state, chosen, peers, claimed=id in kept
                ):
                    yield id

        return {datum: tuple(owners(datum, kept)) for datum, kept in self._kept.items()}

    def _quarantined(self, owners: Owners, health: Mapping[str, NodeHealth]) -> str | None:
        """Return a node that fails to acquire a data point, and leaves it to a peer (R3)."""
        able = [id for id, node in health.items() if node.state < EligibilityState.FAILING]
        can_pass_to_peer = len(able) >= 2 and self._topology.single_owner
        if not can_pass_to_peer:
            return None
        failing = (
            id for datum, ids in owners.items() for id in ids if self._acquisition_error(id, datum)
        )
        return next((id for id in failing if id in able), None)

    def _acquisition_error(self, id: str, datum: str) -> str | None:
        """Return why a node would have to acquire a data point and could not."""
        if id in self._kept[datum]:
            return None
        # The lease watchdog repeats a hook with longer timeouts, until it succeeds.
        slow = {} if self._system.exclusive else self._slow.get(("alive", id), {})
        return self._obstacle(id, datum, fails=True) or slow.get(datum)

    def _obstacle(self, id: str, datum: str, *, fails: bool) -> str | None:
        """Return the reason of a node's first obstacle of one kind for a data point, or None.

        :param fails: true for obstacles that make the acquisition fail; false for those that leave
            the data point held but not working.
        """
        for obstacle, data in self._obstacles[id]:
            if obstacle.fails == fails and (not data or datum in data):
                return obstacle.reason
        return None

    def _defect(self, id: str, datum: str) -> str | None:
        """Return why a data point would not be served if it were placed on a node."""
        if reason := self._acquisition_error(id, datum) or self._obstacle(id, datum, fails=False):
            return reason
        is_handed_over = id not in self._kept[datum] and self._topology.single_owner
        return self._killed_hook(id, datum) if is_handed_over and self._slow else None

    def _killed_hook(self, id: str, datum: str) -> str | None:
        """Describe the first hook in a data point's handover to a node that would time out."""
        releasing: Collection[str] = self._kept[datum]
        if not releasing and self._system.exclusive:
            # Before a data point enters an exclusive system, every node runs `down` for it.
            releasing = self._outlooks.keys()
        for hook in [("alive", id), *(("down", holder) for holder in releasing)]:
            if description := self._slow.get(hook, {}).get(datum):
                return description
        return None

    def _outage(self, datum: str, owners: tuple[str, ...], health: Mapping[str, NodeHealth]) -> str:
        """Return why no node would serve a data point; empty if one would."""
        if not all(self._defect(id, datum) for id in owners):
            return ""
        reasons = _absences(self._change, self._name)
        for id, outlook in self._outlooks.items():
            if defect := self._defect(id, datum):
                reasons[id] = defect
            elif health[id].state >= EligibilityState.FAILING and outlook.reason:
                reasons[id] = outlook.reason
            else:
                reasons[id] = "not its owner"
        unfit = EligibilityState.UNFIT in _states(health).values()
        released = 'all_unfit is "release"; ' if unfit and self._candidates(health).releases else ""
        return released + _listed(reasons)


def _waiting_for_failback(health: NodeHealth) -> NodeHealth:
    """Return the health that a node gossips while it defers failback: fit becomes returned.

    A node with a harmful host setting gossips "drained" instead of either. Its penalty then encodes
    the real state, as `setting_penalty` of that state plus the smaller penalties of its checks.
    """
    if health.state is EligibilityState.FIT:
        return health._replace(state=EligibilityState.RETURNED)
    as_fit = setting_penalty(EligibilityState.FIT)
    as_returned = setting_penalty(EligibilityState.RETURNED)
    is_fit_without_setting = as_fit <= health.penalty < as_returned
    if is_fit_without_setting:
        check_penalty = health.penalty - as_fit
        return health._replace(penalty=as_returned + check_penalty)
    return health


def _recovers(old: NodeHealth, new: NodeHealth) -> bool:
    """Return whether a node becomes able to serve again, or its penalty falls."""
    becomes_able = old.state >= EligibilityState.FAILING and new.state < EligibilityState.FAILING
    return becomes_able or new.penalty < old.penalty


def _state(value: int) -> EligibilityState:
    """Return an eligibility state; one from a later version counts as failing, as in gossip."""
    is_known = 0 <= value < len(EligibilityState)
    return EligibilityState(value) if is_known else EligibilityState.FAILING


def _states(health: Mapping[str, NodeHealth]) -> dict[str, EligibilityState]:
    return {id: node.state for id, node in health.items()}


def _absences(change: Proposal, name: str) -> dict[str, str]:
    """Return for each server of a system why it would take no part if it were absent."""
    return {
        id: "not running" if id in change.before.servers else "has not joined yet"
        for id in change.final.servers_of(name)
    }


def _listed(reasons: Mapping[str, str]) -> str:
    """Describe reasons by node, naming the nodes that share one together."""
    grouped: dict[str, list[str]] = {}
    for id, reason in reasons.items():
        grouped.setdefault(reason, []).append(id)
    return "; ".join(f"{few(ids, LISTED)}: {shared}" for shared, ids in [*grouped.items()][:LISTED])
