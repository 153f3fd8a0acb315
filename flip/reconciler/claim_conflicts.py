"""R2 between two that take the same at once: whoever might take it too is heard first.

Claims cross on the wire. Two nodes can want one data point only while they differ about who
can serve, and that takes two changes: one that each knows, and the other does not yet. So who
has seen no more than one change of late takes at once, as after a crash, and who has seen
more asks. Of any two that could meet at least one asks then, and hears of the other.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping

from twisted.internet.interfaces import IReactorTime

from flip.reconciler.cluster_view import ClusterView, Point
from flip.reconciler.placement import SystemPlacement

MANY = 8  # servers, of which all are asked; of more only those that a plan has named of late
PLANS = 4  # that are remembered


Question = list[tuple[Point, set[str]]]  # claims, and who has still to say something to each


class ClaimConflictCheck:
    """Who has still to say something to the claims of this node.

    :param lately: seconds after which everybody has heard of a change, and acted on it.
    """

    def __init__(self, cluster_view: ClusterView, clock: IReactorTime, lately: float) -> None:
        self._cluster_view = cluster_view
        self._clock = clock
        self._lately = lately
        self._changes: defaultdict[str, list[float]] = defaultdict(list)  # the last two
        self._servers: dict[str, frozenset[str]] = {}
        self._plans: defaultdict[str, list[Mapping[str, str]]] = defaultdict(list)
        self._silent: dict[Point, set[str]] = {}  # of each claim that is asked about
        self._new: dict[Point, None] = {}
        self._contenders: dict[str, list[str]] = {}  # in this turn
        self._switched = -math.inf

    def switch(self, lately: float) -> None:
        """Go by another configuration.

        Others may do so at the same moment, or not yet: that is as good as two changes.
        """
        self._lately = lately
        self._switched = self._clock.seconds()

    def look(self, system: str, division: SystemPlacement) -> None:
        """See whether other servers than before can be given data."""
        servers, before = division.candidates.servers, self._servers.get(system)
        if servers != before:
            # A start is one change, too: to the others it is the return of one server.
            changes = 1 if before is None else len(servers ^ before)
            self._servers[system] = servers
            now = self._clock.seconds()
            self._changes[system] = [*self._changes[system], *[now] * changes][-2:]
        plans = self._plans[system]
        if not plans or plans[-1] is not division.owners:
            self._plans[system] = [*plans, division.owners][-PLANS:]

    def over(self, system: str, datum: str) -> bool:
        """Whether nobody who is heard can be taking a data point as well."""
        silent = self._silent.get((system, datum))
        return not silent if silent is not None else not self._disputed(system)

    def open(self, system: str, datum: str) -> bool:
        """Ask about a claim, unless that is done; returns whether there is anybody to ask."""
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
        """It is claimed no more."""
        self._silent.pop((system, datum), None)
        self._new.pop((system, datum), None)

    def questions(self) -> dict[str, Question]:
        """By member, what it has to be asked about, now that the new claims are published."""
        questions: defaultdict[str, Question] = defaultdict(list)
        for point in self._new:
            silent = self._silent[point]
            for member in sorted(silent):
                questions[member].append((point, silent))
        self._new.clear()
        self._contenders.clear()
        return questions

    def answered(self, member: str, question: Question) -> list[Point]:
        """A member has heard of these claims; returns those to which nobody else has to."""
        heard = []
        for point, silent in question:
            silent.discard(member)
            if not silent and self._silent.get(point) is silent:  # and not of a later claim
                heard.append(point)
        return heard

    def _disputed(self, system: str) -> bool:
        since = self._clock.seconds() - self._lately
        changes = self._changes[system]
        return self._switched >= since or (len(changes) > 1 and changes[0] >= since)
