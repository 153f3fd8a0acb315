"""Whether the resources of a drained node have left it, and other nodes serve them.

A command that waits for a drain asks repeatedly. The drain is "blocked" by anything that needs an
operator, and "moving" while it awaits anything else. R7 in docs/internals/design.md covers outdated
nodes.

A drain is not complete while connections finish on the node, or it forwards those of a peer.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import starmap
from typing import Literal, NamedTuple

from flip.base.abbreviation import NAMED, few
from flip.base.alarm_traits import Category
from flip.base.computed import Computed
from flip.base.points import Point
from flip.base.steps import Pace, Steps
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause, exclusion_cause, is_drained
from flip.config.declarations import ONE_OWNER
from flip.monitoring.assessment.failed_stops import stop_remedy
from flip.monitoring.assessment.headline import describe_drained
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.parts import NodeParts
from flip.monitoring.progress.arrivals import step_allowance
from flip.monitoring.progress.handover_progress import (
    HandoverProgress,
    HandoverStage,
    data_of,
    judge_handover,
)
from flip.monitoring.reports.availability import data_status, pause_caveat, server_view
from flip.monitoring.reports.draining_status import awaited_connections, describe_resets
from flip.monitoring.reports.lease_status import why_kept
from flip.monitoring.reports.stepwise import in_one_configuration
from flip.reconciler.cluster.cluster_view import by_system


class DrainProgress(NamedTuple):
    """The response to a `drain-progress` request.

    :ivar steps: the releases, acquisitions and confirmations that remain.
    :ivar allowance: the seconds that one of them may take.
    """

    state: Literal["served", "moving", "blocked", "unknown"]
    text: str
    steps: int = 0
    allowance: float = 0.0


def drain_progress(
    node: NodeParts, only: Sequence[str] | None, waited: float
) -> Steps[DrainProgress]:
    """Return the progress of a drain that began `waited` seconds ago.

    :param only: the drained systems; None for the whole node, including its former systems.
    """
    handover = yield from in_one_configuration(node, lambda: _handover_progress(node, only, waited))
    connections = awaited_connections(node, only)
    is_complete = connections is None and handover.state == "served"
    if is_complete and (resets := describe_resets(node, only, waited)):
        return handover._replace(text=f"{handover.text}; {resets}")
    if connections is None or handover.state == "blocked":
        return handover
    text = handover.text if handover.state == "moving" else f"waiting for {connections.text}"
    # The end of the connections is a step, so that what follows it gets its own allowance.
    steps = handover.steps + 1
    return DrainProgress("moving", text, steps, handover.allowance + connections.drain_time)


def _handover_progress(
    node: NodeParts, only: Sequence[str] | None, waited: float
) -> Steps[DrainProgress]:
    """Return the progress of a drain, apart from connection draining."""
    reconciler = node.reconciler
    # A removed system has a reconciler until it is released, and only its claims count.
    names = [name for name in only or reconciler.systems if name in node.config.systems]
    claimed = _claimed(node, only)
    if not names and not claimed:
        return DrainProgress("served", "this node has no systems")
    if not node.membership.ready:
        return DrainProgress("unknown", _describe_unready(claimed))
    roster = node.membership.roster
    configured = [
        (name, datum) for name in _enabled(node, names) for datum in node.config.systems[name].data
    ]
    points = list(dict.fromkeys(claimed + configured))
    since = node.clock.seconds() - waited
    handover = judge_handover(
        node, points, former_owners=[node.config.id], owners=list(roster.others), since=since
    )
    pending = handover.pending
    vacant = data_of(pending.vacant)
    steps = handover.steps
    longest = max((step_allowance(node.config.systems[name]) for name in names), default=0.0)
    if blockage := (yield from _blockage(node, names, handover)):
        return DrainProgress("blocked", blockage, steps, longest)
    released_but_vacant = vacant and not handover.unreleased
    if released_but_vacant and (peers := _better_informed(node, pending.vacant)):
        return DrainProgress(
            "unknown",
            "this node has released everything, but runs an outdated configuration and cannot tell"
            f" who serves {few(vacant, NAMED)}. Run 'flip status' on {min(peers)}",
        )
    if awaited := next(_awaited(node, names, handover), None):
        return DrainProgress("moving", f"waiting for {awaited}", steps, longest)
    verdict = data_status(node)
    if awaited := (yield from _awaited_service(node, names, verdict)):
        return DrainProgress("moving", f"waiting for {awaited}", steps, longest)
    return DrainProgress("served", _describe_result(node, names, verdict))


def _enabled(node: NodeParts, names: Sequence[str]) -> list[str]:
    """Return the systems that other nodes have to take over; a disabled one only has to stop."""
    return [name for name in names if not node.config.systems[name].disabled]


def _describe_unready(claimed: Sequence[Point]) -> str:
    """Say what a node that cannot judge its peers knows of its own part in a drain."""
    own_part = "claims nothing"
    if claimed:
        own_part = f"has not released {few(data_of(claimed), NAMED)} yet"
    return (
        f"this node has no quorum or is not ready, and {own_part}. Run 'flip status' on a peer to"
        " see which node serves"
    )


def _describe_result(node: NodeParts, names: Sequence[str], data: Mapping[str, DataStatus]) -> str:
    """Describe a complete drain, without saying that a service works if it may not."""
    if not _enabled(node, names):
        return f"{few(names, NAMED)} {'is' if len(names) == 1 else 'are'} disabled"
    names = _enabled(node, names)
    systems = few(names, NAMED)
    if failing := [name for name in names if data[name]["failing"]]:
        return f"other nodes hold {systems}, but the health check of {few(failing, NAMED)} fails"
    roster = node.membership.roster
    owners = (
        id for id in roster.others if any(map(server_view(node, roster[id]).claims.get, names))
    )
    return f"other nodes serve {systems}{pause_caveat(node, owners)}"


def _claimed(node: NodeParts, only: Sequence[str] | None) -> list[Point]:
    """Return the data points that this node still claims in the drained systems."""
    return [
        (name, datum)
        for name, claims in node.reconciler.claims().items()
        if not only or name in only
        for datum in claims
    ]


def _blockage(
    node: NodeParts, names: Sequence[str], handover: HandoverProgress
) -> Steps[str | None]:
    """Describe the first obstacle of each drained system; return None if there is none."""
    failing = by_system(handover.failing_releases.get(node.config.id, ()))
    blocked = {}
    pace = Pace()
    for name in names:
        if obstacle := next(_obstacles(node, name, failing.get(name, ())), None):
            blocked[name] = obstacle
        yield from pace.after(len(node.config.systems[name].data))
    if not blocked:
        return None
    text = "; ".join(blocked.values())
    pending = handover.pending
    unfinished = {name for name, _ in (*pending.vacant, *pending.unconfirmed)}
    if unblocked := sorted(unfinished - blocked.keys()):
        text += f"; the handover of {few(unblocked, NAMED)} has not finished"
    return text


def _better_informed(node: NodeParts, vacant: Sequence[Point]) -> set[str]:
    """Return the peers to ask if this outdated node cannot see the end of a handover (R7).

    Either it cannot read their claims, or the resources may have different names there.
    """
    view = node.reconciler.cluster_view
    knows_newest = view.newest.received is not None  # it has a summary of that configuration
    all_renamed_or_removed = knows_newest and not any(starmap(view.newest.is_listed, vacant))
    if all_renamed_or_removed:
        return set(view.ranks.newest())
    return view.ranks.ahead() & view.unknown()  # they outrank it, and their claims are unreadable


def _obstacles(node: NodeParts, name: str, failing: Sequence[str]) -> Iterator[str]:
    """Yield what keeps a system's drain from completing without an operator.

    :param failing: the data points whose release was failing in the first step.
    """
    reconciler = node.reconciler
    system = reconciler.systems[name]
    if not reconciler.eligibility.has(ExclusionCause.DRAINED, name):
        yield f"{name} has been undrained meanwhile"
    if not system.system.disabled:
        yield from _last_resort(node, name)
    if Phase.HELD in system.claims().values() and (reason := why_kept(node, name)):
        yield f"this node keeps serving {name} while {reason}"
    for datum in failing:
        if datum in system.holdings:  # otherwise it has been released since
            yield _describe_failing_release(node, name, datum)
    # A mismatch is no obstacle during a rollout, or while a new placement waits for its `delay`.
    if reconciler.cluster_view.ranks.mismatch_persists and not system.placement.waiting:
        yield from _outdated(node, name)


def _describe_failing_release(node: NodeParts, name: str, datum: str) -> str:
    """Describe a release that fails on this node; for units, add the remedy."""
    reconciler = node.reconciler.systems[name]
    error = str(reconciler.holdings[datum].hook.error).removesuffix(".")
    text = f"{name}: the release of {datum} is failing: {error}"
    if not reconciler.system.units:
        return text
    id = node.config.id
    record = node.membership.roster[id].record
    return f"{text}. {stop_remedy(reconciler.system, id, datum, record, error)}"


def _last_resort(node: NodeParts, name: str) -> Iterator[str]:
    """Yield the reason if the placement falls back on a drained node: this one, or a peer."""
    view = node.reconciler.cluster_view
    system = node.config.systems[name]
    candidates = view.candidates(name).servers
    # A primary whose role check gets no answer remains the owner, candidate or not (R11).
    is_assigned = node.config.id in candidates or view.keeps_unconfirmed(name)
    wanted = node.reconciler.systems[name].wanted
    has_data = any((name, datum) not in view.yielded for datum in wanted)
    keeps_serving = is_assigned and has_data and not _is_giving_way(node, name)
    drained = _drained_peers(node, name)
    goes_to_drained_peer = bool(system.data) and not candidates.isdisjoint(drained)
    if keeps_serving and system.role_check:
        yield f"this node is the primary of {name}, so switch the service over to a standby"
    elif drained and (keeps_serving or goes_to_drained_peer):
        yield (
            f"no other node is eligible for {name}, because {describe_drained(drained)} too, so a"
            " drained node serves it (run 'flip undrain' on a node that should serve)"
        )
    elif keeps_serving and (peers := _peers_without_cloud(node, name)):
        yield (
            f"no other node is eligible for {name}, because {few(peers, NAMED)} cannot use the"
            " cloud's API, so this node keeps it"
        )
    elif keeps_serving:
        yield f"no other node is eligible for {name}, so this node keeps it"


def _is_giving_way(node: NodeParts, name: str) -> bool:
    """Return whether the peer of a pair without gossip is taking a system over (R12).

    The peer shows a better right on the link, waits for one `ping_timeout`, and then acquires.
    """
    outranked_at = node.addresses.proofs.outranked_at.get(name) if node.addresses else None
    if outranked_at is None:
        return False
    takeover = node.config.ping_timeout + step_allowance(node.config.systems[name])
    return node.clock.seconds() - outranked_at < takeover


def _drained_peers(node: NodeParts, name: str) -> list[str]:
    """Return the running peers that an operator has drained for a system."""
    roster = node.membership.roster
    running = node.reconciler.cluster_view.eligibility_states(name).keys() - {node.config.id}
    return [id for id in sorted(running) if is_drained(roster[id].record, name)]


def _peers_without_cloud(node: NodeParts, name: str) -> list[str]:
    roster = node.membership.roster
    records = {id: roster[id].record for id in node.reconciler.cluster_view.contenders(name)}
    cause = ExclusionCause.CLOUD
    return [
        id for id, record in records.items() if record and exclusion_cause(record, name) is cause
    ]


def _outdated(node: NodeParts, name: str) -> Iterator[str]:
    """Yield the reason if a release waits for a node to run the prevailing configuration (R7)."""
    view = node.reconciler.cluster_view
    system = node.reconciler.systems[name]
    single_owner = system.system.type in ONE_OWNER
    # Omit those that this node gives up anyway, because the claim of a rival takes precedence.
    kept = [
        datum
        for datum, holding in system.holdings.items()
        if holding.phase in (Phase.HELD, Phase.UNSURE)
        and not (single_owner and view.rivals(name, datum).outranked)
    ]
    if data := [datum for datum in kept if not view.caretaking.may_acquire(name, datum)]:
        yield (
            f"{name}: this node keeps {few(data, NAMED)} because it runs an outdated"
            " configuration (run 'flip health' for the cause)"
        )
        return
    yield from _outdated_successors(node, name, kept)


def _outdated_successors(node: NodeParts, name: str, kept: Sequence[str]) -> Iterator[str]:
    """Yield the reason if some of the `kept` data points wait for peers that are outdated."""
    if node.reconciler.systems[name].system.type in ONE_OWNER:
        data, outdated_peers = _waiting_for_next_owner(node, name, kept)
    else:
        data, outdated_peers = _waiting_for_replica(node, name, kept)
    if data:
        yield (
            f"{name}: this node keeps {few(data, NAMED)} because of an outdated configuration on"
            f" {few(sorted(outdated_peers), NAMED)}, which should take over"
            " (run 'flip health' there)"
        )


def _waiting_for_next_owner(
    node: NodeParts, name: str, kept: Sequence[str]
) -> tuple[list[str], frozenset[str]]:
    """Return the data points whose next owner is outdated and cannot take over, and the owners."""
    view = node.reconciler.cluster_view
    placement = node.reconciler.systems[name].placement
    peers = view.candidates(name).servers - {node.config.id}
    outdated_peers = peers & view.caretaking.passed_over(name)  # those that acquire nothing
    next_owners = {}
    for datum in kept:
        id = placement.next_owner(datum)
        if id in outdated_peers and not view.ready(id, name, datum):
            next_owners[datum] = id
    return list(next_owners), frozenset(next_owners.values())


def _waiting_for_replica(
    node: NodeParts, name: str, kept: Sequence[str]
) -> tuple[list[str], frozenset[str]]:
    """Return the replicas that wait for a replacement in vain, and the outdated candidates.

    None can come if every peer is outdated and finds some of the system's data points changed.
    """
    view = node.reconciler.cluster_view
    peers = view.candidates(name).servers - {node.config.id}
    outdated_peers = peers & view.caretaking.passed_over(name)  # those that acquire nothing
    unable = {id for id in outdated_peers if not view.caretaking.serves_everything(id, name)}
    if unable != peers:
        return [], outdated_peers
    return [datum for datum in kept if not view.replaced(name, datum)], outdated_peers


def _awaited(node: NodeParts, names: Sequence[str], handover: HandoverProgress) -> Iterator[str]:
    """Yield what has yet to happen, apart from what only the expensive verdict shows."""
    if handover.stage is not HandoverStage.SERVED:
        yield _awaited_step(node, handover)
    yield from _drained_owners(node, names)
    if node.cloud and (data := [datum for name, datum in node.cloud.switching if name in names]):
        yield f"the cloud's network to stop sending {few(data, NAMED)} here"
    # State hooks and notify scripts count: they often stop the service that belongs to a VIP.
    for alarm in node.alarms.active():
        if alarm.code.traits.category is Category.PROGRAM_FAILURE and alarm.system in names:
            yield f"a successful retry ({alarm.message})"
    for programs in (node.state_hooks, *node.notifiers):
        yield from programs.pending_in(names)


def _awaited_service(
    node: NodeParts, names: Sequence[str], verdict: Mapping[str, DataStatus]
) -> Steps[str | None]:
    """Return the first thing that the verdict lacks, or None if all systems are served."""
    pace = Pace()
    for name in _enabled(node, names):
        if name not in verdict:
            return "this node to be a member of the cluster"
        if unserved := verdict[name]["unserved"] + verdict[name]["moving"]:
            return f"other nodes to serve {few(unserved, NAMED)}"
        if held_twice := verdict[name]["twice"]:
            return f"the split brain of {few(held_twice, NAMED)} to end"
        yield from pace.after(verdict[name]["points"])
    return None


def _drained_owners(node: NodeParts, names: Sequence[str]) -> Iterator[str]:
    """Yield the handovers that drained peers have yet to begin."""
    roster = node.membership.roster
    views = Computed(roster.others, lambda id: server_view(node, roster[id]))
    for name in names:
        for id in _drained_peers(node, name):
            claims = views[id].claims.get(name, {})
            if Phase.HELD in claims.values():
                yield f"{id}, which is drained too, to hand {name} over (see 'flip status' there)"


def _awaited_step(node: NodeParts, handover: HandoverProgress) -> str:
    """Describe the stage of an unfinished handover; an address conflict may end by itself."""
    if handover.stage in (HandoverStage.RELEASE_FAILING, HandoverStage.RELEASING):
        return f"this node to release {few(data_of(handover.unreleased[node.config.id]), NAMED)}"
    if handover.stage in (HandoverStage.UNROUTED, HandoverStage.UNFINISHED):
        return handover.awaited_announcement
    if handover.stage is HandoverStage.CONFIRMING:
        return handover.pending.awaited_confirmation
    text = f"other nodes to serve {few(data_of(handover.pending.vacant), NAMED)}"
    for id, points in handover.conflicts.items():
        blocked = few(data_of(points), NAMED)
        text += f"; a different host answers for {blocked} (see 'flip status' on {id})"
    return text
