"""The `order` and `failback` of a system, and where flip picks a different owner than VRRP."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from itertools import combinations, product
from typing import Any

from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.matching import SystemPlan
from flip.importer.keepalived.reading import DEFAULT_PRIORITY, OWNER, Instance
from flip.importer.keepalived.trackers import Tracker

AT_START = "owner at start"
AFTER_CHECK = "owner after a failed check"
AFTER_CRASH = "owner after a crash"
AFTER_RETURN = "owner after the return"
MAX_COMPARED = 4  # checks with a weight, of which all combinations are compared

Weights = Mapping[str, Mapping[str, Tracker]]  # the trackers with a weight, by check and node
Failures = tuple[tuple[str, ...], tuple[str, ...]]  # the checks that fail on each of two nodes


class Ranking:
    """The nodes of a system in keepalived's order of preference.

    :ivar order: their IDs, the preferred one first.
    """

    def __init__(self, ledger: Ledger, plan: SystemPlan, weights: Weights) -> None:
        self._ledger, self._plan, self._weights = ledger, plan, weights
        self._elections = {node: own[0].election for node, own in plan.everywhere.items()}
        self._known = sorted(plan.instances, key=self._rank, reverse=True)
        self._refuse_crossed_group()
        self.order = [*self._known, *plan.assumed]
        if len(self._known) == 1 and plan.assumed:
            (node,) = self._known
            election = self._elections[node]
            if not election.master and election.priority <= DEFAULT_PRIORITY:
                self.order = [*plan.assumed, node]

    def priority(self, node: str, failed: Sequence[str] = ()) -> int:
        """Return the effective priority of a node with a file while these checks fail."""
        priority = self._elections[node].priority
        if priority == OWNER:
            return OWNER
        for name, trackers in self._weights.items():
            if tracker := trackers.get(node):
                priority += tracker.bonus - (abs(tracker.weight) if name in failed else 0)
        return min(max(priority, 1), OWNER - 1)

    def _rank(self, node: str) -> tuple[int, bytes]:
        """Return the sort key of a node; among equals, VRRP elects the higher address."""
        return self.priority(node), ip_address(self._plan.addresses[node]).packed

    def _refuse_crossed_group(self) -> None:
        for one, other in combinations(self._plan.instances.values(), 2):
            pairs = sorted(zip(one, other, strict=True), key=_gap)
            if _gap(pairs[0]) < 0 < _gap(pairs[-1]):
                what = "which node has the higher priority, although they are in one sync group"
                self._ledger.disagree(pairs[0][0].directive, pairs[-1][0].directive, what)

    def failback(self) -> Any:
        """Return the `failback` setting, and predict where it differs from preemption."""
        plan, difference = self._plan, self._ledger.difference
        delays = [self._delay(*pair) for pair in combinations(self.order, 2)] or [0]
        delay = delays[0]
        if len({*delays}) > 1:
            difference(
                AFTER_RETURN,
                "keepalived's nodes do not all preempt alike, through equal priorities, nopreempt"
                f" or preempt_delay. In flip, all do as {self.order[0]} did towards"
                f" {self.order[1]}.",
                *plan.causes,
            )
        if delay == 0:
            return "auto"
        if len(self.order) > 2:
            difference(
                AFTER_CRASH,
                "If the owner fails while a node waits for failback, a third node can hold the"
                " addresses for a moment before the waiting node takes over.",
                *plan.causes,
            )
        if delay is None:
            return "manual"
        difference(
            AT_START,
            f"When all nodes start together, {self.order[0]} serves at once. keepalived applies"
            " preempt_delay then too, so a different node may serve until it ends.",
            *plan.causes,
        )
        return {"after": round(delay * 1000)}

    def _delay(self, better: str, worse: str) -> float | None:
        """Return the seconds until a node that returns preempts a worse one; None for never."""
        election = self._elections[better]
        known = better in self._known and worse in self._known
        if known and self.priority(better) == self.priority(worse) and not election.master:
            return None
        return election.delay

    def effective(self) -> list[str]:
        """Return the checks whose weight can move the addresses, and predict the differences."""
        names = [*self._weights]
        if not names:
            return []
        if self._plan.assumed or len(names) > MAX_COMPARED:
            self._ledger.difference(
                AFTER_CHECK,
                "flip moves the addresses to the node with the lowest sum of penalties. keepalived"
                " does so only if the weights exceed the difference between the priorities, and"
                " never to a node with nopreempt.",
                *self._plan.causes,
            )
            return names
        pairs = [_Pair(self, *pair) for pair in combinations(self._known, 2)]
        cases = [*_failures(names)]
        names = [name for name in names if any(pair.depends_on(name, cases) for pair in pairs)]
        mismatches = (pair.mismatch(case) for case in _failures(names) for pair in pairs)
        if example := next(filter(None, mismatches), None):
            self._ledger.difference(AFTER_CHECK, example, *self._plan.causes)
        if names and any(self._delay(pair.better, pair.worse) is None for pair in pairs):
            self._ledger.difference(
                AFTER_CHECK,
                "When a failed check gives the owner the same penalty as a standby, flip prefers"
                f" the order {', '.join(self.order)}; keepalived leaves the addresses where they"
                " are.",
                *self._plan.causes,
            )
        if names and (waiting := [id for id in self._known if self._elections[id].delay != 0]):
            self._ledger.difference(
                AFTER_CHECK,
                f"In flip, {' or '.join(waiting)} takes over at once from an owner with a higher"
                " penalty. In keepalived, nopreempt prevents that and preempt_delay delays it.",
                *self._plan.causes,
            )
        return names

    def penalty(self, name: str) -> int:
        """Return the penalty of a check with a weight."""
        return max(abs(tracker.weight) for tracker in self._weights[name].values())

    def penalties(self, node: str, failed: Sequence[str]) -> int:
        """Return the sum of a node's penalties while these checks fail."""
        return sum(self.penalty(name) for name in failed if node in self._weights[name])

    def preempts(self, node: str) -> bool:
        """Return whether a node ever takes the addresses from a working master."""
        return self._elections[node].delay is not None


def _gap(pair: tuple[Instance, Instance]) -> int:
    return pair[0].election.priority - pair[1].election.priority


def _failures(names: Sequence[str]) -> Iterator[Failures]:
    """Yield every combination of failed checks on two nodes, the simplest first."""
    subsets = [some for size in range(len(names) + 1) for some in combinations(names, size)]
    yield from sorted(product(subsets, subsets), key=lambda case: len(case[0]) + len(case[1]))


@dataclass(frozen=True, slots=True)
class _Pair:
    """Two nodes, of which `better` is the owner while both are healthy."""

    ranking: Ranking
    better: str
    worse: str

    def elected(self, case: Failures) -> str:
        """Return keepalived's master after these failures. A tie moves nothing."""
        ours, theirs = map(self.ranking.priority, (self.better, self.worse), case)
        return self.worse if theirs > ours and self.ranking.preempts(self.worse) else self.better

    def depends_on(self, name: str, cases: Sequence[Failures]) -> bool:
        """Return whether a check decides keepalived's election in any of the cases."""
        return any(
            self.elected((ours, theirs))
            != self.elected((_without(name, ours), _without(name, theirs)))
            for ours, theirs in cases
        )

    def mismatch(self, case: Failures) -> str | None:
        """Describe a case if flip chooses a different owner than keepalived."""
        nodes = (self.better, self.worse)
        ours, theirs = map(self.ranking.penalties, nodes, case)
        chosen, elected = self.worse if theirs < ours else self.better, self.elected(case)
        if chosen == elected:
            return None
        failures = " and ".join(
            f"{' and '.join(failed)} {'fails' if len(failed) == 1 else 'fail'} on {node}"
            for node, failed in zip(nodes, case, strict=True)
            if failed
        )
        return (
            f"If {failures}, flip prefers {chosen} and keepalived {elected}: flip compares only the"
            " penalties, whereas keepalived adds the weights to the priorities."
        )


def _without(name: str, names: Sequence[str]) -> tuple[str, ...]:
    return tuple(one for one in names if one != name)
