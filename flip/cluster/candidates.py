"""The selection of the nodes that may own a system's data points, as pure functions.

The *candidates* are the present nodes with the best eligibility state and, among those, the lowest
penalty. Only they are assigned data points. The results depend only on gossiped state and the
configuration, so nodes with the same view agree.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from flip.allocation.preferences import PlacementPreferences
from flip.allocation.topology import Topology
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import NO_PENALTIES, EligibilityState


class PlacementMode(enum.Enum):
    """The policy for placing a system's data points, given the health of its nodes."""

    DIVIDE = "divide"
    STAY = "stay"  # owners keep their data points; unowned ones are distributed
    RELEASE = "release"


class Candidates(NamedTuple):
    """The nodes that are selected for placement, and the placement mode.

    :ivar servers: the nodes that may be assigned data points. If there are none, owners keep
        theirs, unless the mode is `RELEASE`.
    :ivar way: the placement mode.
    :ivar nobody_fit: whether every node has reported that it cannot serve.
    """

    servers: frozenset[str]
    way: PlacementMode = PlacementMode.DIVIDE
    nobody_fit: bool = False

    @property
    def releases(self) -> bool:
        """True if every owner releases its data points although there is no next owner."""
        return self.way is PlacementMode.RELEASE


def candidates(
    states: Mapping[str, EligibilityState],
    all_unfit: str,
    penalties: Mapping[str, int] = NO_PENALTIES,
) -> Candidates:
    """Select the placement candidates among the nodes that are present and not leaving.

    Healthy nodes are preferred, then returned ones, then drained ones; within each state,
    those with the lowest penalty. A broken node must not become a black hole, but a cluster of
    broken nodes must keep trying, so all nodes are candidates when all have failed. If health
    checks or links are the cause, moving resources does not help, and `all_unfit` selects the
    behaviour. An excluded node is never a candidate.

    :param all_unfit: the setting, which is the value of a `PlacementMode`.
    :param penalties: by node; a node that is not listed has none.
    """
    for best in (EligibilityState.FIT, EligibilityState.RETURNED, EligibilityState.DRAINED):
        servers = frozenset(id for id, state in states.items() if state is best)
        if servers:
            return Candidates(least_penalized(servers, penalties))
    if not states or EligibilityState.UNKNOWN in states.values():
        return Candidates(frozenset())  # wait for the first health check result
    # Every node is now FAILING (its hooks, for example), UNFIT (its health) or EXCLUDED.
    broken = frozenset(id for id, state in states.items() if state is not EligibilityState.EXCLUDED)
    if not broken:
        return Candidates(broken, PlacementMode.RELEASE, nobody_fit=True)
    if EligibilityState.UNFIT not in states.values():  # all of them are FAILING, and keep trying
        return Candidates(broken, nobody_fit=True)
    if all_unfit == "release":
        return Candidates(frozenset(), PlacementMode.RELEASE, nobody_fit=True)
    return Candidates(broken, PlacementMode(all_unfit), nobody_fit=True)


def replicates(id: str, state: EligibilityState, penalty: int, chosen: Candidates) -> bool:
    """Return whether a node should hold every data point of a replicated system.

    Failing hooks do not exclude it, because its peers already hold everything and there is nothing
    to fail over.
    """
    if state is EligibilityState.FAILING or (state is EligibilityState.FIT and not penalty):
        return True
    return id in chosen.servers and chosen.way is not PlacementMode.STAY


def keeps_replica(
    state: EligibilityState, chosen: Candidates, peers: Mapping[str, Phase | None], *, claimed: bool
) -> bool:
    """Return whether a node that `replicates` excludes should hold a data point nevertheless.

    A demoted node keeps its copy until a candidate holds one.

    :param peers: the other nodes' claims on the data point.
    :param claimed: whether the node itself claims it.
    """
    is_demoted = state is EligibilityState.FIT  # `replicates` excludes a fit node only by penalty
    if is_demoted:
        return claimed and not any(peers.get(id) is Phase.HELD for id in chosen.servers)
    stays = chosen.way is PlacementMode.STAY and state is not EligibilityState.EXCLUDED
    return stays and (claimed or not peers)


def fills_gap(chosen: Candidates, peers: Mapping[str, Phase | None], *, claimed: bool) -> bool:
    """Return whether a node that stands in for the candidates should hold a replica (R7).

    It acquires one that no node claims, and keeps it until a candidate does.
    """
    return chosen.servers.isdisjoint(peers) if claimed else not peers


def least_penalized(servers: Collection[str], penalties: Mapping[str, int]) -> frozenset[str]:
    """Return the servers that share the lowest penalty."""
    lowest = min((penalties.get(id, 0) for id in servers), default=0)
    return frozenset(id for id in servers if penalties.get(id, 0) == lowest)


def compute_owners(
    topology: Topology,
    data: Sequence[str],
    servers: Sequence[str],
    eligible: frozenset[str],
    preferences: PlacementPreferences,
) -> dict[str, str]:
    """Return the owner of each data point if exactly these nodes are eligible."""
    shares = topology.place(data, servers, eligible, preferences)
    return {datum: server for server, share in shares.items() for datum in share}


def stay(
    data: Sequence[str],
    servers: Sequence[str],
    states: Mapping[str, EligibilityState],
    claims: Callable[[str], Mapping[str, Phase]],
    placed: Callable[[frozenset[str]], Mapping[str, str]],
) -> dict[str, str]:
    """Return the owner of each data point while no node is healthy.

    :param claims: returns the claims on a data point, by node.
    :param placed: `compute_owners` for the given eligible nodes, for unclaimed data points.
    """
    unfit = frozenset(id for id, state in states.items() if state is EligibilityState.UNFIT)
    if_unclaimed = placed(unfit)
    owners = {}
    for datum in data:
        owner = retaining_node(claims(datum), states, servers) or if_unclaimed.get(datum)
        if owner is not None:
            owners[datum] = owner
    return owners


def retaining_node(
    claims: Mapping[str, Phase], states: Mapping[str, EligibilityState], servers: Sequence[str]
) -> str | None:
    """Return the node that keeps a data point while no node is healthy; None if unclaimed.

    The result depends only on gossiped state, so nodes agree as soon as their views converge; until
    then, break before make (R2) prevents two owners. A holder is preferred, then a node that is
    acquiring the data point, then a previous holder. A node whose `alive` hook is failing counts
    only as a holder, so that it does not keep other nodes from trying.

    :param claims: the claims on the data point, by node.
    :param servers: the system's nodes, in order.
    """
    claimants = [
        id
        for id in servers
        if id in claims
        and states.get(id, EligibilityState.EXCLUDED) is not EligibilityState.EXCLUDED
        and (claims[id] is Phase.HELD or states[id] is not EligibilityState.FAILING)
    ]
    # Among equal claims, the first server wins.
    return min(claimants, key=lambda id: _RETENTION_ORDER[claims[id]], default=None)


_RETENTION_ORDER = {Phase.HELD: 0, Phase.TAKING: 1, Phase.RELEASING: 2, Phase.UNSURE: 3}
