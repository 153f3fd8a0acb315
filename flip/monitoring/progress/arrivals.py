"""Whether data points have arrived at their next owners, which ends a handover."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from flip.base.abbreviation import NAMED, few
from flip.base.points import Point
from flip.cluster.wire import impairments
from flip.cluster.wire.claims import Claims, Phase
from flip.config import System
from flip.monitoring.assessment.cluster_model import ServerView
from flip.monitoring.movement.handovers import allowance
from flip.monitoring.parts import NodeParts


class Arrivals(NamedTuple):
    """The data points that are not served yet.

    :ivar vacant: those that no acceptable owner is known to hold in working order.
    :ivar unconfirmed: those that have yet to pass a verification, each with its owner.
    """

    vacant: list[Point]
    unconfirmed: dict[Point, str]

    @property
    def steps(self) -> int:
        """The number of acquisitions and confirmations that remain."""
        return 2 * len(self.vacant) + len(self.unconfirmed)  # a vacant one needs both

    @property
    def awaited_confirmation(self) -> str:
        """The description of `unconfirmed`, to follow "waiting for"."""
        data = few([datum for _, datum in self.unconfirmed], NAMED)
        owners = few(sorted({*self.unconfirmed.values()}), NAMED)
        return f"{data} to pass a verification on {owners}"


def step_allowance(system: System) -> float:
    """Return the seconds that one release, acquisition or verification may take."""
    check = system.verify_check
    # An assignment and the read that confirms it may each take the whole timeout.
    routing = 0.0 if system.cloud is None else 2 * system.cloud.timeout
    return max(allowance(system), 0.0 if check is None else check.timeout) + routing


def arrivals(
    node: NodeParts, points: Sequence[Point], owners: Mapping[str, ServerView], since: float
) -> Arrivals:
    """Return the data points that none of `owners` serves, and probe the holders in doubt.

    The claims of a dead peer remain for a while, so a peer counts only if it has responded at or
    after the time `since`.
    """
    membership = node.membership
    served: set[Point] = set()
    started: dict[Point, str] = {}  # held but unconfirmed, each with its owner
    for id, owner in owners.items():
        held = _held(owner.claims, points)
        if not membership.roster.present(id):
            served |= _proven(node, held, since)
        responded = membership.quorum_tracker.last_any_ack.get(id, -math.inf)
        if held and id != node.config.id and responded < since:
            membership.detector.probe_soon([id])
        elif owner.absence is None:  # it is active, and neither restarting nor shutting down
            defects = owner.impairments.defects
            held -= defects.unanswered | defects.missing | defects.failing
            held -= defects.without_route | defects.unfinished
            unconfirmed = _unconfirmed(node, held, defects.unconfirmed)
            started |= dict.fromkeys(unconfirmed, id)
            served |= held - unconfirmed
    pending = [point for point in points if point not in served]
    return Arrivals(
        vacant=[point for point in pending if point not in started],
        unconfirmed={point: started[point] for point in pending if point in started},
    )


def _held(claims: Claims, points: Sequence[Point]) -> set[Point]:
    """Return those of some data points that claims show as held."""
    if not any(claims.values()):
        return set()
    none: dict[str, Phase] = {}
    return {point for point in points if claims.get(point[0], none).get(point[1]) is Phase.HELD}


def _proven(node: NodeParts, held: set[Point], since: float) -> set[Point]:
    """Return the data points of a peer without gossip that has answered on their link (R12)."""
    proven_at = node.addresses.proofs.proven_at if node.addresses else {}
    return {(name, datum) for name, datum in held if proven_at.get(name, -math.inf) >= since}


def _unconfirmed(node: NodeParts, held: set[Point], reported: frozenset[Point]) -> set[Point]:
    """Return the held data points that may be unconfirmed; a record names only the first few."""
    unconfirmed = held & reported
    if len(reported) >= impairments.NAMED:
        # The list may have been cut off, so any data point that sorts after it may belong to it.
        last = max(reported)
        systems = node.config.systems
        unconfirmed |= {
            (name, datum)
            for name, datum in held
            if (name, datum) > last and systems[name].confirms_starts
        }
    return unconfirmed
