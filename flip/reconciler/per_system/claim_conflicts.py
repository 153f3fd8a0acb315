"""Detection of concurrent claims (R2): potential rivals are consulted before `alive` runs.

Claims can cross on the wire. Two nodes want the same data point only while they disagree about
which nodes are eligible, and that requires two changes, each known to only one of them. A node that
has seen at most one recent change, as after a crash, therefore acquires immediately; a node that
has seen more consults its peers first. Of any two nodes that could conflict, at least one consults
the other and learns of its claim.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping

from twisted.internet.interfaces import IReactorTime

from flip.base.points import Point
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.per_system.placement import SystemPlacement

MANY = 8  # up to this many peers are all consulted; beyond it, only owners in recent placements
PLACEMENTS = 4  # recent placements to remember


Question = list[tuple[Point, set[str]]]  # claims, each with the peers that have yet to respond


class ClaimConflictCheck:
    """Tracks which peers have yet to respond to this node's new claims.

    :param propagation_time: seconds after which every node has received a change and acted on it.
    """

    def __init__(
        self, cluster_view: ClusterView, clock: IReactorTime, propagation_time: float
    ) -> None:
        self._cluster_view = cluster_view
        self._clock = clock
        self._propagation_time = propagation_time
        self._changes: defaultdict[str, list[float]] = defaultdict(list)  # times of the last two
        self._servers: dict[str, frozenset[str]] = {}  # the latest candidates, by system
        self._placements: defaultdict[str, list[Mapping[str, str]]] = defaultdict(list)
        self._unanswered: dict[Point, set[str]] = {}  # per claim, the peers yet to respond
        self._new: dict[Point, None] = {}  # an ordered set of the claims for the next `questions`
        self._contenders: dict[str, list[str]] = {}  # cached for one reconciliation pass
        self._switched = -math.inf  # when the configuration last changed

    def switch(self, propagation_time: float) -> None:
        """Apply a new configuration.

        This counts as two changes, because peers may apply it at the same moment or later.
        """
        self._propagation_time = propagation_time
        self._switched = self._clock.seconds()

    def observe(self, system: str, placement: SystemPlacement) -> None:
        """Record changes to a system's candidates and placement."""
        servers = placement.candidates.servers
        before = self._servers.get(system)
        if servers != before:
            # Startup counts as one change: peers see it as one node returning.
            changes = 1 if before is None else len(servers ^ before)
            self._servers[system] = servers
            now = self._clock.seconds()
            times = self._changes[system] + [now] * changes
            self._changes[system] = times[-2:]
        placements = self._placements[system]
        if not placements or placements[-1] is not placement.owners:
            self._placements[system] = [*placements, placement.owners][-PLACEMENTS:]

    def is_complete(self, system: str, datum: str) -> bool:
        """Return whether no reachable peer can be acquiring the data point concurrently."""
        unanswered = self._unanswered.get((system, datum))
        if unanswered is None:  # no check was opened
            return not self._disputed(system)
        return not unanswered

    def open(self, system: str, datum: str) -> bool:
        """Start the check for a claim if necessary; return whether any peer has yet to respond."""
        if (system, datum) not in self._unanswered:
            if system not in self._contenders:
                self._contenders[system] = self._cluster_view.contenders(system)
            rivals = set(self._contenders[system])
            if len(rivals) > MANY:
                rivals &= {owners.get(datum) for owners in self._placements[system]}
            self._unanswered[system, datum] = rivals
            self._new[system, datum] = None
        return bool(self._unanswered[system, datum])

    def close(self, system: str, datum: str) -> None:
        """Discard the check for a claim that was dropped."""
        self._unanswered.pop((system, datum), None)
        self._new.pop((system, datum), None)

    def questions(self) -> dict[str, Question]:
        """Return and clear the new claims to check, by peer; call after publishing them."""
        questions: defaultdict[str, Question] = defaultdict(list)
        for point in self._new:
            unanswered = self._unanswered[point]
            for member in sorted(unanswered):
                questions[member].append((point, unanswered))
        self._new.clear()
        self._contenders.clear()
        return questions

    def answered(self, member: str, question: Question) -> list[Point]:
        """Record a peer's response; return the claims to which all peers have responded."""
        checked = []
        for point, unanswered in question:
            unanswered.discard(member)
            is_current = self._unanswered.get(point) is unanswered  # no later claim has replaced it
            if is_current and not unanswered:
                checked.append(point)
        return checked

    def _disputed(self, system: str) -> bool:
        """Return whether peers may currently compute a different placement for a system."""
        if self._cluster_view.caretaking.duty(system).caretaker:
            return True  # peers with a different configuration compute a different placement
        since = self._clock.seconds() - self._propagation_time
        changes = self._changes[system]
        return self._switched >= since or (len(changes) > 1 and changes[0] >= since)
