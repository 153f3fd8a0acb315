"""Applies the reconciler's placement to the hosts' forecasts for one system; pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import product
from typing import NamedTuple

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES, Placement
from flip.config.resources import system_origins
from flip.guard.running import grace
from flip.log import few
from flip.reconciler.candidates import (
    Candidates,
    PlacementMode,
    candidates,
    compute_owners,
    keeps_replica,
    replicates,
    stay,
)
from flip.reconfiguration.effects import LISTED, Proposal, loses_quorum, missing_voters, untested
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState, eligibility_state, penalties, setting_penalty
from flip.wire.forecast import Forecast, Outlook
from flip.wire.roles import Term, role_report

ORDERS = 32  # intermediate states to examine; with more, any node may get any data point

Owners = Mapping[str, tuple[str, ...]]  # by data point
SlowHooks = dict[tuple[str, str], dict[str, str]]  # descriptions, by event and node, and data point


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
        found: Placement = {}
        for datum, ids in self.owners.items():
            for id in ids:
                found.setdefault(id, []).append(datum)
        return found


def predict_placement(
    change: Proposal, forecasts: Mapping[str, Forecast], name: str
) -> PredictedPlacement:
    """Return what becomes of a system of the final configuration."""
    if name in change.settled.systems:
        return _Predictor(change, forecasts, name).predict()
    why = _listed(_absences(change, name))
    return PredictedPlacement(
        {}, frozenset(), True, dict.fromkeys(change.final.systems[name].data, why)
    )


def slow_hooks(change: Proposal, forecasts: Mapping[str, Forecast], name: str) -> SlowHooks:
    """Return the hooks that are known to need more time than the new configuration allows.

    A node that has not run a hook for a data point is assumed to be as slow as its slowest peer.
    """
    system = change.final.systems[name]
    ids = change.staying(change.settled, name)
    limit = system.hook_timeout - (grace(system.hook_timeout) if system.exclusive else 0)
    setting = f"a hook_timeout of {system.hook_timeout * 1000:g} ms"
    setting += f", which allows {limit:g} s in an exclusive system" if system.exclusive else ""
    found: SlowHooks = {}
    for event in ("alive", "down"):
        outlooks = ((id, one.outlooks.get(name, Outlook())) for id, one in forecasts.items())
        times = {id: one.run_times.get(event, {}) for id, one in outlooks}
        slow = {datum for one in times.values() for datum, took in one.items() if took > limit}
        for datum in filter(slow.__contains__, system.data):
            slowest = max(one.get(datum, 0.0) for one in times.values())
            for id in ids:
                if (took := times[id].get(datum, slowest)) > limit:
                    why = f"the {event} hook took {took:.1f} s and would be killed by {setting}"
                    found.setdefault((event, id), {})[datum] = why
    return found


class _Predictor:
    """The placement of one system under the new configuration, for any health of its nodes."""

    def __init__(self, change: Proposal, forecasts: Mapping[str, Forecast], name: str) -> None:
        self._change = change
        self._name = name
        self._system = system = change.settled.systems[name]
        self._servers = change.settled.servers_of(name)
        self._origins: Collection[str] = (name,)  # the systems whose history it continues
        if name not in change.before.systems:
            found = system_origins(change.before.systems, change.settled.systems)
            self._origins = found[name] or (name,)
        self._topology = TOPOLOGIES[system.type]
        self._preferences = preferences_of(change.settled, name)
        ids = change.staying(change.settled, name)
        self._outlooks = {id: forecasts[id].outlooks[name] for id in ids}
        self._slow = slow_hooks(change, forecasts, name)
        outdated = {id: {*forecasts[id].outdated.get(name, ())} for id in ids}
        # The holders that release a data point only if the placement moves it.
        self._kept = {
            datum: tuple(
                id for id in change.holders(name, datum) if id in ids and datum not in outdated[id]
            )
            for datum in system.data
        }
        self._primaries = self._former_owners() if system.role_check else []
        self._obstacles = {
            id: [(one, frozenset(one.data)) for one in outlook.obstacles]
            for id, outlook in self._outlooks.items()
        }

    def _former_owners(self) -> list[str]:
        """Return the nodes to which other primaries would defer, in order (R11)."""
        change = self._change
        records = change.records.values()
        terms = (role_report(one, name).term for one in records for name in self._origins)
        holders = (id for datum in self._system.data for id in change.holders(self._name, datum))
        return [max(terms, default=Term()).owner, *holders]

    def _with_roles(self, health: Mapping[str, NodeHealth]) -> dict[str, NodeHealth]:
        """Return the health once every other primary defers to an owner that still passes."""
        excluded = EligibilityState.EXCLUDED
        unknown = EligibilityState.UNKNOWN
        passing = (id for id in self._primaries if id in health and health[id].state < unknown)
        owner = next(passing, None)
        return {
            id: one if owner in (None, id) else one._replace(state=excluded)
            for id, one in health.items()
        }

    def predict(self) -> PredictedPlacement:
        """Follow the placement until it is stable."""
        if (blocked := self._blocked()) is not None:
            return blocked
        health = self._with_roles(self._final_health())
        interim = [*self._interim(health)]
        transient_moves = {one for owners in interim for one in self._displaced(owners)}
        certain = self._is_determined(health, moving=bool(transient_moves))
        owners = self._place(health)
        while (id := self._quarantined(owners, health)) is not None:
            transient_moves.update(self._displaced(owners))
            certain = certain and not any(one.presumed for one in self._outlooks[id].obstacles)
            health[id] = health[id]._replace(state=EligibilityState.FAILING)
            owners = self._place(health)
        acquired = {
            datum: tuple(id for id in ids if not self._fails(id, datum))
            for datum, ids in owners.items()
        }
        reasons = ((one, self._outage(one, owners.get(one, ()), health)) for one in self._kept)
        unserved = {datum: why for datum, why in reasons if why}
        if self._candidates(health).way is PlacementMode.STAY:
            vacated = self._place(health, vacant={datum for datum, _ in transient_moves})
            unserved = dict(self._stranded([*interim, vacated])) | unserved
        # After a timeout, the node's quarantine races with the lease watchdog's longer attempts.
        certain = certain and not (self._system.exclusive and self._slow and unserved)
        return PredictedPlacement(acquired, frozenset(transient_moves), certain, unserved)

    def _is_determined(self, health: Mapping[str, NodeHealth], *, moving: bool) -> bool:
        """Return whether the final placement is independent of timing and of silent nodes.

        :param moving: whether an intermediate placement may move a data point.
        """
        if not all(id in self._change.answers for id in health):
            return False
        if untested(self._change, self._name):
            return False
        passing = sum(one.state < EligibilityState.EXCLUDED for one in health.values())
        if self._system.role_check and passing > 1:
            return False  # the first to acquire keeps it
        vacant = not all(self._kept.values())
        changes = [(self._gossiped(id), one) for id, one in health.items()]
        if self._candidates(health).way is PlacementMode.STAY:  # the first to acquire keeps it
            racing = not self._topology.single_owner or any(old != new for old, new in changes)
            return not (moving or (vacant and racing))
        # A node that recovers defers failback only if it sees a peer serving at that moment.
        recovers = any(
            old.state >= EligibilityState.FAILING > new.state or old.penalty > new.penalty
            for old, new in changes
        )
        return not (self._system.failback and recovers and (vacant or moving))

    def _blocked(self) -> PredictedPlacement | None:
        """Return the placement if nothing could be acquired, for lack of leases or of quorum."""
        system = self._system
        if absent := missing_voters(self._change, system):
            why = f"a majority of its voters must be running; {few(absent)} missing"
        elif loses_quorum(self._change):
            why = "there would be no quorum"
        else:
            return None
        holds = system.on_isolation == "hold" and not system.exclusive
        owners = self._kept if holds else {}
        return PredictedPlacement(
            owners, frozenset(), True, {one: why for one in system.data if not owners.get(one)}
        )

    def _final_health(self) -> dict[str, NodeHealth]:
        """Return the forecast health; a node defers failback while an incumbent is as healthy."""
        fit = EligibilityState.FIT
        outlooks = self._outlooks
        health = {id: NodeHealth(_state(one.state), one.penalty) for id, one in outlooks.items()}
        step = setting_penalty(fit)
        returned = {}
        for id, own in health.items():
            if not any(health[peer] <= own for peer in outlooks[id].incumbents if peer in health):
                continue
            if own.state is fit:
                returned[id] = own._replace(state=EligibilityState.RETURNED)
            elif own.penalty // step == 1:  # it would be fit without a host setting
                returned[id] = own._replace(penalty=own.penalty + step)
        return health | returned

    def _interim(self, settled: Mapping[str, NodeHealth]) -> Iterator[Owners]:
        """Yield the possible placements while the nodes reach their new health, in any order."""
        before = self._change.before
        name = self._name
        options = []
        for id, final in settled.items():
            states = {final, self._gossiped(id)}
            if id not in before.servers_of(name) and self._system.checks:
                states.add(NodeHealth(EligibilityState.UNKNOWN, 0))
            options.append(states)
        count = math.prod(map(len, options))
        if count > ORDERS:
            yield from (dict.fromkeys(self._system.data, (id,)) for id in settled)
        elif count > 1 and any(self._kept.values()):
            for some in product(*options):
                yield self._place(self._with_roles(dict(zip(settled, some, strict=True))))

    def _stranded(self, interim: Iterable[Owners]) -> Iterator[tuple[str, str]]:
        """Yield the data points that may be on a broken node when the last one turns unhealthy."""
        for owners in interim:
            for datum, ids in owners.items():
                if ids and all(defects := [self._defect(id, datum) for id in ids]):
                    yield (
                        datum,
                        f"no node would be healthy, and it may stay on {ids[0]}: {defects[0]}",
                    )

    def _gossiped(self, id: str) -> NodeHealth:
        record = self._change.records.get(id)
        states = (
            NodeHealth(eligibility_state(record, name), penalties(record).get(name, 0))
            for name in self._origins
        )
        return max(states)

    def _displaced(self, owners: Owners) -> Iterator[tuple[str, str]]:
        for datum, ids in self._kept.items():
            yield from ((datum, id) for id in ids if id not in owners.get(datum, ()))

    def _candidates(self, health: Mapping[str, NodeHealth]) -> Candidates:
        demotions = {id: one.penalty for id, one in health.items()}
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
        replicating = tuple(id for id, one in health.items() if replicates(id, *one, chosen))

        def owners(datum: str, kept: tuple[str, ...]) -> Iterator[str]:
            # While no node is healthy, each acquires a vacant data point before it sees a claim.
            acquiring = () if chosen.way is PlacementMode.STAY else replicating
            holders = (*kept, *(id for id in acquiring if not self._fails(id, datum)))
            for id, own in health.items():
                peers = {one: Phase.HELD for one in holders if one != id}
                if id in replicating or keeps_replica(own.state, chosen, peers, claimed=id in kept):
                    yield id

        return {datum: tuple(owners(datum, kept)) for datum, kept in self._kept.items()}

    def _quarantined(self, owners: Owners, health: Mapping[str, NodeHealth]) -> str | None:
        """Return a node that fails to acquire a data point, and leaves it to a peer (R3)."""
        spare = [id for id, one in health.items() if one.state < EligibilityState.FAILING]
        if len(spare) < 2 or not self._topology.single_owner:
            return None
        failing = (id for datum, ids in owners.items() for id in ids if self._fails(id, datum))
        return next((id for id in failing if id in spare), None)

    def _fails(self, id: str, datum: str) -> str | None:
        """Return why a node would have to acquire a data point and could not."""
        if id in self._kept[datum]:
            return None
        # The lease watchdog repeats a hook with longer timeouts, until it succeeds.
        slow = {} if self._system.exclusive else self._slow.get(("alive", id), {})
        return self._obstacle(id, datum, fails=True) or slow.get(datum)

    def _obstacle(self, id: str, datum: str, *, fails: bool) -> str | None:
        for one, data in self._obstacles[id]:
            if one.fails == fails and (not data or datum in data):
                return one.reason
        return None

    def _defect(self, id: str, datum: str) -> str | None:
        """Return why a data point would not be served if it were placed on a node."""
        found = self._fails(id, datum) or self._obstacle(id, datum, fails=False)
        if found or id in self._kept[datum] or not self._slow:
            return found
        # Before a data point enters an exclusive system, every node runs `down` for it.
        releasing = self._kept[datum] or (self._outlooks if self._system.exclusive else ())
        hooks = [("alive", id), *(("down", one) for one in releasing)]
        if not self._topology.single_owner:
            return None
        return next(filter(None, (self._slow.get(one, {}).get(datum) for one in hooks)), None)

    def _outage(self, datum: str, owners: tuple[str, ...], health: Mapping[str, NodeHealth]) -> str:
        """Return why no node would serve a data point; empty if one would."""
        if not all(self._defect(id, datum) for id in owners):
            return ""
        reasons = _absences(self._change, self._name)
        for id, outlook in self._outlooks.items():
            unhealthy = health[id].state >= EligibilityState.FAILING
            reasons[id] = (
                self._defect(id, datum) or (unhealthy and outlook.reason) or "not its owner"
            )
        unfit = EligibilityState.UNFIT in _states(health).values()
        released = 'all_unfit is "release"; ' if unfit and self._candidates(health).releases else ""
        return released + _listed(reasons)


def _state(value: int) -> EligibilityState:
    """Return an eligibility state; one from a later version counts as failing, as in gossip."""
    known = 0 <= value < len(EligibilityState)
    return EligibilityState(value) if known else EligibilityState.FAILING


def _states(health: Mapping[str, NodeHealth]) -> dict[str, EligibilityState]:
    return {id: one.state for id, one in health.items()}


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
    return "; ".join(f"{few(ids, LISTED)}: {why}" for why, ids in [*grouped.items()][:LISTED])
