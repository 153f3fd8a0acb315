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

from flip.reconciler.cluster_view import ClusterView, Point
from flip.reconciler.placement import SystemPlacement

MANY = 8  # up to this many peers are all consulted; beyond it, only owners in recent placements
PLANS = 4  # recent placements to remember


Question = list[tuple[Point, set[str]]]  # claims, each with the peers that have yet to respond


class ClaimConflictCheck:
    """Tracks which peers have yet to respond to this node's new claims.

    :param lately: seconds after which every node has received a change and acted on it.
    """

    def __init__(self, cluster_view: ClusterView, clock: IReactorTime, lately: float) -> None:
        self._cluster_view = cluster_view
        self._clock = clock
        self._lately = lately
        self._changes: defaultdict[str, list[float]] = defaultdict(list)  # times of the last two
        self._servers: dict[str, frozenset[str]] = {}
        self._plans: defaultdict[str, list[Mapping[str, str]]] = defaultdict(list)
        self._silent: dict[Point, set[str]] = {}  # per claim, the peers yet to respond
        self._new: dict[Point, None] = {}
        self._contenders: dict[str, list[str]] = {}  # cached for one reconciliation pass
        self._switched = -math.inf

    def switch(self, lately: float) -> None:
        """Apply a new configuration.

        This counts as two changes, because peers may apply it at the same moment or later.
        """
        self._lately = lately
        self._switched = self._clock.seconds()

    def look(self, system: str, division: SystemPlacement) -> None:
        """Record changes to a system's candidates and placement."""
        servers, before = division.candidates.servers, self._servers.get(system)
        if servers != before:
            # Startup counts as one change: peers see it as one node returning.
            changes = 1 if before is None else len(servers ^ before)
            self._servers[system] = servers
            now = self._clock.seconds()
            self._changes[system] = [*self._changes[system], *[now] * changes][-2:]
        plans = self._plans[system]
        if not plans or plans[-1] is not division.owners:
            self._plans[system] = [*plans, division.owners][-PLANS:]

    def over(self, system: str, datum: str) -> bool:
        """Return whether no reachable peer can be acquiring the data point concurrently."""
        silent = self._silent.get((system, datum))
        return not silent if silent is not None else not self._disputed(system)

    def open(self, system: str, datum: str) -> bool:
        """Start the check for a claim if necessary; return whether any peer has yet to respond."""
        if (system, datum) not in self._silent:
            if system not in self._contenders:
                self._contenders[system] = self._cluster_view.contenders(system)
            others = set(self._contenders[system])
            if len(others) > MANY:
                others &= {plan.get(datum) for plan in self._plans[system]}
            self._silent[system, datum] = others
            self._new[system, datum] = None
        return bool(self._silent[system, datum])

    def close(self, system: str, datum: str) -> None:
        """Discard the check for a claim that was dropped."""
        self._silent.pop((system, datum), None)
        self._new.pop((system, datum), None)

    def questions(self) -> dict[str, Question]:
        """Return and clear the new claims to check, by peer; call after publishing them."""
        questions: defaultdict[str, Question] = defaultdict(list)
        for point in self._new:
            silent = self._silent[point]
            for member in sorted(silent):
                questions[member].append((point, silent))
        self._new.clear()
        self._contenders.clear()
        return questions

    def answered(self, member: str, question: Question) -> list[Point]:
        """Record a peer's response; return the claims to which all peers have responded."""
        heard = []
        for point, silent in question:
            silent.discard(member)
            if not silent and self._silent.get(point) is silent:  # not superseded by a later claim
                heard.append(point)
        return heard

    def _disputed(self, system: str) -> bool:
        since = self._clock.seconds() - self._lately
        changes = self._changes[system]
        return self._switched >= since or (len(changes) > 1 and changes[0] >= since)
