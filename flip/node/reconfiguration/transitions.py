"""The reasons why a running node cannot switch from its configuration to a different one now."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import ip_address

from flip.base.abbreviation import few
from flip.cluster.consensus import older_nodes
from flip.cluster.consensus.active_config import (
    ActiveConfig,
)
from flip.cluster.consensus.voters import blockers, follows, longer_leases
from flip.cluster.membership.roster import Roster
from flip.config import Config
from flip.config.changes.rules import (
    counts_otherwise,
    moved_exclusive,
    obstacles,
    own_obstacles,
)
from flip.config.locations import ValidationIssue
from flip.monitoring.parts import NodeParts


def transition_problems(
    parts: NodeParts, active: ActiveConfig, loaded: ActiveConfig, *, restarting: bool
) -> list[ValidationIssue]:
    """Return why this node, or the cluster, cannot go from the active configuration to this."""
    before = active.config
    after = loaded.config
    is_checked_by_consensus = after.revision or after.joining
    if is_checked_by_consensus:
        return [*own_obstacles(before, after)]
    if restarting:
        problems = [*own_obstacles(before, after)]
    else:
        problems = [*obstacles(before, after)]  # these include `own_obstacles`
        problems += _awaited_nodes(parts, before, after)
        problems += moved_exclusive(before, after)
    roster = parts.membership.roster
    problems += older_nodes.refusals(roster)
    problems += older_nodes.unreadable_settings(roster, active.shared, loaded.shared)
    return problems


def _awaited_nodes(parts: NodeParts, before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield the reasons why a local reload has to wait for other nodes."""
    membership = parts.membership
    roster = membership.roster
    for id in before.servers.keys() - after.servers.keys():
        if roster.present(id) and membership.quorum_tracker.reachable.get(id):
            message = f"{id} is still running; stop it first so that it releases its resources"
            yield ValidationIssue(("servers",), message)
    changes_voting = counts_otherwise(before, after)  # the quorum, servers or lease voters
    if not changes_voting:
        return
    third = [id for id in roster.others if _runs_neither(roster, id, before, after)]
    if third:
        message = (
            f"{', '.join(third)} runs a third configuration: finish the previous change on all"
            " nodes before you change the servers, the quorum or the voters"
        )
        yield ValidationIssue(("servers",), message)
    active_on_peer = any(follows(id, after, roster) for id in roster.others)
    if not active_on_peer:
        yield from lease_blockers(parts, before, after)


def lease_blockers(parts: NodeParts, before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield the reasons why the leases or voters of exclusive systems cannot change yet."""
    now = parts.clock.seconds()
    since = parts.reconciler.cluster_view.ranks.mismatch.agreed_since
    yield from longer_leases(before, after, parts.lease_server.voter, now)
    yield from blockers(before, after, parts.membership.roster, since=since, now=now)


def _runs_neither(roster: Roster, id: str, before: Config, after: Config) -> bool:
    """Return whether a present member runs neither the active configuration nor the new one."""
    record = roster[id].record
    if record is None or not roster.present(id):
        return False
    return record.config_digest not in (before.digest, after.digest)


def witness_obstacle(parts: NodeParts, addresses: Iterable[str], quorum: int) -> str | None:
    """Return why a node cannot switch to these witness addresses and this quorum now, or None."""
    membership = parts.membership
    tracker = membership.quorum_tracker
    witness = membership.witness
    if witness is None or not tracker.relies_on_witness or not parts.reconciler.claims():
        return None
    reached = len(membership.roster) - len(tracker.unreachable())
    answering = witness.answering()
    if quorum <= reached or {*map(ip_address, addresses)} & {*map(ip_address, answering)}:
        return None
    return (
        "this node has quorum only through its witness, and serves resources; keep an address that"
        f" answers ({few(answering)}). To replace it, add the new one first"
    )
