"""The `order` and `failback` of a system, and where flip picks a different owner than VRRP."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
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
        self._ledger = ledger
        self._plan = plan
        self._weights = weights
        self._known = sorted(plan.instances, key=self._rank, reverse=True)
        self._refuse_crossed_group()
        self.order = [*self._known, *plan.assumed]
        if len(self._known) == 1 and plan.assumed:
            (node,) = self._known
            election = plan.instances[node][0].election
            if not election.master and election.priority <= DEFAULT_PRIORITY:
                self.order = [*plan.assumed, node]

    def priorities(self, node: str, failed: Sequence[str] = ()) -> list[int]:
        """Return the effective priority of each instance of a node while these checks fail."""
        down = [self._weights[name][node].check for name in failed if node in self._weights[name]]
        return [_priority(instance, down) for instance in self._plan.instances[node]]

    def priority(self, node: str, failed: Sequence[str] = ()) -> int:
        """Return the lowest of `priorities`, whose timer a group waits for."""
        return min(self.priorities(node, failed))

    def _rank(self, node: str) -> tuple[list[int], bytes]:
        """Return the sort key of a node; among equals, VRRP elects the higher address."""
        return sorted(self.priorities(node)), ip_address(self._plan.addresses[node]).packed

    def _refuse_crossed_group(self) -> None:
        for one, other in combinations(self._plan.instances.values(), 2):
            pairs = sorted(zip(one, other, strict=True), key=_gap)
            if _gap(pairs[0]) < 0 < _gap(pairs[-1]):
                what = "which node has the higher priority, although they are in one sync group"
                self._ledger.disagree(pairs[0][0].directive, pairs[-1][0].directive, what)

    def failback(self) -> Any:
        """Return the `failback` setting, and predict where it differs from preemption."""
        plan = self._plan
        difference = self._ledger.difference
        delays = self._delays()
        delay = delays[0]
        if len({*delays}) > 1:
            difference(
                AFTER_RETURN,
                "keepalived's nodes do not all preempt alike, through equal priorities, nopreempt"
                f" or preempt_delay. In flip, all do as {self.order[0]} did towards"
                f" {self.order[1]}.",
                *plan.causes,
            )
        if delay is not None:
            difference(
                "failback time",
                "The addresses move back sooner, because flip does not also wait for three"
                " advertisements.",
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

    def _delays(self) -> list[float | None]:
        return [self._delay(*pair) for pair in combinations(self.order, 2)] or [0]

    def _delay(self, better: str, worse: str) -> float | None:
        """Return the seconds until a node that returns preempts a worse one; None for never."""
        if better in self._known and worse in self._known:
            ours = self.priorities(better)
            if min(ours) < OWNER and not _exceeds(ours, self.priorities(worse)):
                return None
        return self._patience(better)

    def preempts(self, node: str) -> bool:
        """Return whether a node ever takes the addresses from a working master."""
        return self._patience(node) is not None

    def _patience(self, node: str) -> float | None:
        """Return the seconds before a node preempts, or None; a group waits for all members."""
        delays = [instance.election.delay for instance in self._plan.everywhere[node]]
        return None if None in delays else max(delay or 0 for delay in delays)

    def effective(self) -> list[str]:
        """Return the checks whose weight can move the addresses, and predict the differences."""
        names = [*self._weights]
        if not names:
            return []
        if self._plan.assumed or len(names) > MAX_COMPARED:
            self._report(
                "flip moves the addresses to the node with the lowest sum of penalties. keepalived"
                " does so only if the weights exceed the difference between the priorities, and"
                " never to a node with nopreempt.",
                names,
            )
            return names
        cases = [*_failures(names)]
        pairs = [_Pair.of(self, *pair, cases) for pair in combinations(self._known, 2)]
        names = [name for name in names if any(pair.depends_on(name) for pair in pairs)]
        self._report_mismatches(pairs, cases, names)
        if names and any(self._delay(pair.better, pair.worse) is None for pair in pairs):
            self._report(
                "When a failed check gives the owner the same penalty as a standby, flip prefers"
                f" the order {', '.join(self.order)}; keepalived leaves the addresses where they"
                " are.",
                names,
            )
        if names and (waiting := [id for id in self._known if self._patience(id) != 0]):
            self._report(
                f"In flip, {' or '.join(waiting)} takes over at once from an owner with a higher"
                " penalty. In keepalived, nopreempt prevents that and preempt_delay delays it.",
                names,
            )
        return names

    def _report_mismatches(
        self, pairs: Sequence[_Pair], cases: Sequence[Failures], checks: Sequence[str]
    ) -> None:
        """Give the simplest example for each weight that can lead to different owners."""
        manual = self._delays()[0] is None
        unexplained = {*self._weights}
        for returned, case, pair in product((False, True), cases, pairs):
            failed = {*case[0], *case[1]}
            for owner in self._owners(pair) if returned else (pair.better,):
                if unexplained & failed and (
                    example := pair.mismatch(case, owner, checks, manual=manual)
                ):
                    self._report(example, failed)
                    unexplained -= failed

    def _report(self, text: str, checks: Iterable[str]) -> None:
        """Record a difference at the lines that give these checks their weight."""
        lines = (tracker.directive for name in checks for tracker in self._weights[name].values())
        self._ledger.difference(AFTER_CHECK, text, *lines)

    def _owners(self, pair: _Pair) -> tuple[str | None, ...]:
        """Return the other owners that a pair can start from; None is a third node that fails."""
        return (pair.worse, None) if len(self.order) > 2 else (pair.worse,)

    def penalty(self, name: str) -> int:
        """Return the penalty of a check with a weight."""
        return max(abs(tracker.weight) for tracker in self._weights[name].values())

    def penalties(self, node: str, failed: Sequence[str]) -> int:
        """Return the sum of a node's penalties while these checks fail."""
        return sum(self.penalty(name) for name in failed if node in self._weights[name])


def _priority(instance: Instance, down: Sequence[Mapping[str, Any]]) -> int:
    """Return the effective priority of an instance while these checks fail."""
    priority = instance.election.priority
    if priority == OWNER:
        return OWNER
    own = [(tracker.name, tracker.check) for tracker in instance.trackers]
    shared = instance.group.trackers if instance.group else ()
    for tracker in (*instance.trackers, *(it for it in shared if (it.name, it.check) not in own)):
        priority += tracker.bonus - (abs(tracker.weight) if tracker.check in down else 0)
    return min(max(priority, 1), OWNER - 1)


def _exceeds(ours: Sequence[int], theirs: Sequence[int]) -> bool:
    """Return whether each instance of a group would win its election, as a takeover needs."""
    return all(one > other for one, other in zip(ours, theirs, strict=True))


def _gap(pair: tuple[Instance, Instance]) -> int:
    return pair[0].election.priority - pair[1].election.priority


def _failures(names: Sequence[str]) -> Iterator[Failures]:
    """Yield every combination of failed checks on two nodes, the simplest first."""
    subsets = [some for size in range(len(names) + 1) for some in combinations(names, size)]
    yield from sorted(product(subsets, subsets), key=lambda case: len(case[0]) + len(case[1]))


@dataclass(frozen=True, slots=True)
class _Pair:
    """Two nodes, of which `better` is the owner while both are healthy.

    :ivar leaders: the node with the higher priorities in each case; None if neither has them.
    """

    ranking: Ranking
    better: str
    worse: str
    leaders: Mapping[Failures, str | None]

    @classmethod
    def of(cls, ranking: Ranking, better: str, worse: str, cases: Sequence[Failures]) -> _Pair:
        priorities = cache(ranking.priorities)
        leaders = dict[Failures, str | None]()
        for case in cases:
            ours, theirs = map(priorities, (better, worse), case)
            leaders[case] = (
                better if _exceeds(ours, theirs) else worse if _exceeds(theirs, ours) else None
            )
        return cls(ranking, better, worse, leaders)

    def elected(self, case: Failures, owner: str | None) -> str | None:
        """Return the master that follows `owner` in keepalived; None if timers decide."""
        leader = self.leaders[case]
        preempts = leader is not None and self.ranking.preempts(leader)
        return leader if preempts or owner is None else owner

    def depends_on(self, name: str) -> bool:
        """Return whether a check can take the addresses from a lasting master in keepalived."""
        masters = {self.elected(((), ()), node) for node in (self.better, self.worse)}
        return any(
            self.elected((ours, theirs), master)
            != self.elected((_without(name, ours), _without(name, theirs)), master)
            for master in masters
            for ours, theirs in self.leaders
        )

    def mismatch(
        self, case: Failures, owner: str | None, checks: Sequence[str], *, manual: bool
    ) -> str | None:
        """Describe a case if flip chooses a different successor of `owner` than keepalived.

        :param checks: those that flip runs.
        :param manual: whether a node that returns waits for the owner.
        """
        nodes = (self.better, self.worse)
        noticed = ([name for name in failed if name in checks] for failed in case)
        ours, theirs = map(self.ranking.penalties, nodes, noticed)
        stays = manual and owner == self.worse and theirs == ours
        chosen = self.worse if theirs < ours or stays else self.better
        elected = self.elected(case, owner)
        if elected in (chosen, None):
            return None
        failures = " and ".join(
            f"{' and '.join(failed)} {'fails' if len(failed) == 1 else 'fail'} on {node}"
            for node, failed in zip(nodes, case, strict=True)
            if failed
        )
        if owner != self.better:
            failures += f" while {owner} is the owner" if owner else " and a third owner is lost"
        return (
            f"If {failures}, flip prefers {chosen} and keepalived {elected}: flip compares only the"
            " penalties, whereas keepalived adds the weights to the priorities."
        )


def _without(name: str, names: Sequence[str]) -> tuple[str, ...]:
    return tuple(one for one in names if one != name)
