"""The progress of a handover: the one judgement that a drain and a move share.

Each command adds its preconditions, words the result, and decides how long a stage may last.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from flip.base.abbreviation import few
from flip.base.points import Point
from flip.cluster.wire.claims import Claims, Phase
from flip.monitoring.parts import NodeParts
from flip.monitoring.progress.arrivals import Arrivals, arrivals
from flip.monitoring.reports.availability import server_view

PointsByNode = dict[str, list[Point]]  # without empty lists


class HandoverStage(enum.Enum):
    """What a handover waits for. The first that applies to any of its data points counts."""

    RELEASE_FAILING = enum.auto()
    RELEASING = enum.auto()
    CONFLICT = enum.auto()  # a different host answers for a VIP
    START_FAILING = enum.auto()
    UNANSWERED = enum.auto()  # a VIP is held, but peers get no answer for it
    UNROUTED = enum.auto()  # a VIP is held, but its cloud is not known to route it there
    UNFINISHED = enum.auto()  # `on_acquire` has yet to succeed
    ACQUIRING = enum.auto()
    CONFIRMING = enum.auto()
    SERVED = enum.auto()


class HandoverProgress(NamedTuple):
    """The data points that hold up a handover.

    :ivar unreleased: those that a former owner still claims.
    :ivar failing_releases: those of `unreleased` whose release has failed.
    :ivar pending: those that no acceptable owner serves yet.
    :ivar conflicts: the vacant ones that an address conflict keeps an owner from acquiring.
    :ivar failing_starts: the vacant ones that an owner has failed to start, or has lost.
    :ivar unanswered: the vacant ones that an owner holds without answering for them.
    :ivar unrouted: the vacant ones that an owner holds, and its cloud may route elsewhere.
    :ivar unfinished: the vacant ones whose `on_acquire` has yet to succeed on their owner.
    """

    unreleased: PointsByNode
    failing_releases: PointsByNode
    pending: Arrivals
    conflicts: PointsByNode
    failing_starts: PointsByNode
    unanswered: PointsByNode
    unrouted: PointsByNode
    unfinished: PointsByNode

    @property
    def stage(self) -> HandoverStage:
        """What the handover waits for."""
        awaited = {
            HandoverStage.RELEASE_FAILING: self.failing_releases,
            HandoverStage.RELEASING: self.unreleased,
            HandoverStage.CONFLICT: self.conflicts,
            HandoverStage.START_FAILING: self.failing_starts,
            HandoverStage.UNANSWERED: self.unanswered,
            HandoverStage.UNROUTED: self.unrouted,
            HandoverStage.UNFINISHED: self.unfinished,
            HandoverStage.ACQUIRING: self.pending.vacant,
            HandoverStage.CONFIRMING: self.pending.unconfirmed,
        }
        return next((stage for stage, points in awaited.items() if points), HandoverStage.SERVED)

    @property
    def awaited_announcement(self) -> str:
        """The description of `unrouted` or else `unfinished`, to follow "waiting for"."""
        id, points = next(iter((self.unrouted or self.unfinished).items()))
        data = few(data_of(points))
        if self.unrouted:
            return f"the cloud to route {data} to {id}"
        return f"on_acquire to succeed for {data} on {id}"

    @property
    def steps(self) -> int:
        """The number of releases, acquisitions and confirmations that remain."""
        return sum(map(len, self.unreleased.values())) + self.pending.steps


def judge_handover(
    node: NodeParts,
    points: Sequence[Point],
    former_owners: Iterable[str],
    owners: Sequence[str],
    since: float,
) -> HandoverProgress:
    """Return how far `points` have moved from `former_owners` to any of `owners`.

    A data point that is no longer configured only has to be released.

    :param since: the time after which an owner must have responded.
    """
    systems = node.config.systems
    configured = [
        (name, datum) for name, datum in points if name in systems and datum in systems[name].points
    ]
    views = {id: server_view(node, node.membership.roster[id]) for id in owners}
    pending = arrivals(node, configured, views, since)
    progress = HandoverProgress(
        unreleased={},
        failing_releases={},
        pending=pending,
        conflicts={},
        failing_starts={},
        unanswered={},
        unrouted={},
        unfinished={},
    )
    for id in former_owners:
        view = server_view(node, node.membership.roster[id])
        claims = view.claims
        if id == node.config.id:
            claims = {**node.reconciler.claims(), **claims}  # the view omits removed systems
        claimed = [(name, datum) for name, datum in points if datum in claims.get(name, ())]
        failing = view.impairments.defects.failing.intersection(claimed)
        _add(progress.unreleased, id, claimed)
        _add(progress.failing_releases, id, _in_phase(Phase.RELEASING, claims, failing))
    vacant = set(pending.vacant)
    for id, view in views.items():
        defects = view.impairments.defects
        _add(progress.conflicts, id, sorted(vacant & defects.blocked))
        _add(progress.failing_starts, id, sorted(vacant & (defects.failing | defects.missing)))
        _add(progress.unanswered, id, sorted(vacant & defects.unanswered))
        _add(
            progress.unrouted,
            id,
            _in_phase(Phase.HELD, view.claims, vacant & defects.without_route),
        )
        _add(
            progress.unfinished, id, _in_phase(Phase.HELD, view.claims, vacant & defects.unfinished)
        )
    return progress


def data_of(points: Iterable[Point]) -> list[str]:
    """Return the data points without their systems."""
    return [datum for _, datum in points]


def _in_phase(phase: Phase, claims: Claims, points: Iterable[Point]) -> list[Point]:
    """Return those of some data points whose claims have a phase, sorted."""
    return sorted(
        (name, datum) for name, datum in points if claims.get(name, {}).get(datum) is phase
    )


def _add(by_node: PointsByNode, id: str, points: list[Point]) -> None:
    if points:
        by_node[id] = points
