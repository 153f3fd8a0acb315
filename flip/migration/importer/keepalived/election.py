"""Derives the `order` and `failback` of a system, and reports where flip picks a different owner.

In VRRP, the node with the highest priority is master, and the weights of failed trackers change
that priority. With preemption, a node takes the addresses from a working master. flip instead
prefers the node with the lowest sum of penalties, and among equals follows `order`. To find where
the two rules disagree, `Ranking` tries each combination of failed checks (`case`) on each pair of
nodes.

In a `SystemPlan`, `instances` has the nodes whose file was imported, and `assumed` those known only
as their peers. A node has several instances in one system if they form a sync group.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from ipaddress import ip_address
from itertools import combinations, product
from typing import Any

from flip.migration.importer.keepalived.instances import DEFAULT_PRIORITY, OWNER, Instance
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.matching import SystemPlan
from flip.migration.importer.keepalived.trackers import Tracker

# The topics of the differences in the report.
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
        self._with_file = sorted(plan.instances, key=self._rank, reverse=True)  # the best first
        self._refuse_crossed_group()
        self.order = [*self._with_file, *plan.assumed]
        # With only one file, the priorities of the peers are unknown, so guess from its own.
        if len(self._with_file) == 1 and plan.assumed:
            (node,) = self._with_file
            election = plan.instances[node][0].election
            looks_like_backup = not election.master and election.priority <= DEFAULT_PRIORITY
            if looks_like_backup:
                self.order = [*plan.assumed, node]

    def priorities(self, node: str, failed: Sequence[str] = ()) -> list[int]:
        """Return the effective priority of each instance of a node while these checks fail."""
        down = [self._weights[name][node].check for name in failed if node in self._weights[name]]
        return [_priority(instance, down) for instance in self._plan.instances[node]]

    def priority(self, node: str) -> int:
        """Return the lowest of `priorities`, whose timer a group waits for.

        In VRRP, a backup with a lower priority waits longer before it becomes master.
        """
        return min(self.priorities(node))

    def _rank(self, node: str) -> tuple[list[int], bytes]:
        """Return the sort key of a node; among equals, VRRP elects the higher address."""
        return sorted(self.priorities(node)), ip_address(self._plan.addresses[node]).packed

    def _refuse_crossed_group(self) -> None:
        """Refuse a sync group whose instances prefer different nodes."""
        for ours, theirs in combinations(self._plan.instances.values(), 2):
            pairs = sorted(zip(ours, theirs, strict=True), key=_priority_gap)
            loses_one = _priority_gap(pairs[0]) < 0
            wins_one = _priority_gap(pairs[-1]) > 0
            if loses_one and wins_one:  # the message names those two instances of our node
                our_weakest, _ = pairs[0]
                our_strongest, _ = pairs[-1]
                subject = "which node has the higher priority, although they are in one sync group"
                self._ledger.disagree(our_weakest.directive, our_strongest.directive, subject)

    def failback(self) -> Any:
        """Return the `failback` setting, and predict where it differs from preemption.

        It is "auto" if the preferred node preempts the second at once, "manual" if it never does,
        and otherwise {"after": MILLISECONDS}.
        """
        plan = self._plan
        difference = self._ledger.difference
        delays = self._takeover_delays()
        delay = delays[0]  # flip has one setting, which follows the two preferred nodes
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

    def _takeover_delays(self) -> list[float | None]:
        """Return the `_takeover_delay` of each pair of nodes, the two preferred ones first.

        A single node has no pair, and gets a delay of 0.
        """
        return [self._takeover_delay(*pair) for pair in combinations(self.order, 2)] or [0]

    def _takeover_delay(self, better: str, worse: str) -> float | None:
        """Return the seconds until a node that returns preempts a worse one; None for never."""
        if better in self._with_file and worse in self._with_file:
            ours = self.priorities(better)
            # Equal priorities do not preempt, except that `OWNER` always does.
            if min(ours) < OWNER and not _exceeds(ours, self.priorities(worse)):
                return None
        return self._preempt_delay(better)

    def preempts(self, node: str) -> bool:
        """Return whether a node ever takes the addresses from a working master."""
        return self._preempt_delay(node) is not None

    def _preempt_delay(self, node: str) -> float | None:
        """Return the seconds before a node preempts, or None; a group waits for all members."""
        delays = [instance.election.delay for instance in self._plan.everywhere[node]]
        return None if None in delays else max(delay or 0 for delay in delays)

    def effective(self) -> list[str]:
        """Return the checks whose weight can move the addresses, and predict the differences.

        If priorities are unknown or there are too many cases, all checks are returned.
        """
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
        pairs = [_Pair.of(self, *pair, cases) for pair in combinations(self._with_file, 2)]
        names = [name for name in names if any(pair.depends_on(name) for pair in pairs)]
        self._report_mismatches(pairs, cases, names)
        if names and any(self._takeover_delay(pair.better, pair.worse) is None for pair in pairs):
            self._report(
                "When a failed check gives the owner the same penalty as a standby, flip prefers"
                f" the order {', '.join(self.order)}; keepalived leaves the addresses where they"
                " are.",
                names,
            )
        # The nodes that preempt late or never.
        waiting = [node for node in self._with_file if self._preempt_delay(node) != 0]
        if names and waiting:
            self._report(
                f"In flip, {' or '.join(waiting)} takes over at once from an owner with a higher"
                " penalty. In keepalived, nopreempt prevents that and preempt_delay delays it.",
                names,
            )
        return names

    def _report_mismatches(
        self, pairs: Sequence[_Pair], cases: Sequence[Failures], checks: Sequence[str]
    ) -> None:
        """Give the simplest example for each weight that can lead to different owners.

        :param checks: those that flip runs.
        """
        manual = self._takeover_delays()[0] is None  # `failback` then returns "manual"
        unexplained = {*self._weights}  # the checks that no example has named yet
        # The examples in which the preferred node is the owner are simpler, so they come first.
        for preferred_owns, case, pair in product((True, False), cases, pairs):
            failed_on_better, failed_on_worse = case
            failed = {*failed_on_better, *failed_on_worse}
            owners = (pair.better,) if preferred_owns else self._other_owners(pair)
            for owner in owners:
                if unexplained.isdisjoint(failed):
                    continue
                if example := pair.mismatch(case, owner, checks, manual=manual):
                    self._report(example, failed)
                    unexplained -= failed

    def _report(self, text: str, checks: Iterable[str]) -> None:
        """Record a difference at the lines that give these checks their weight."""
        lines = (tracker.directive for name in checks for tracker in self._weights[name].values())
        self._ledger.difference(AFTER_CHECK, text, *lines)

    def _other_owners(self, pair: _Pair) -> tuple[str | None, ...]:
        """Return the other owners that a pair can start from; None is a third node that fails."""
        return (pair.worse, None) if len(self.order) > 2 else (pair.worse,)

    def penalty(self, name: str) -> int:
        """Return the penalty of a check with a weight."""
        return max(abs(tracker.weight) for tracker in self._weights[name].values())

    def penalties(self, node: str, failed: Sequence[str]) -> int:
        """Return the sum of a node's penalties while these checks fail."""
        return sum(self.penalty(name) for name in failed if node in self._weights[name])


def _priority(instance: Instance, down: Sequence[Mapping[str, Any]]) -> int:
    """Return the effective priority of an instance while some checks fail.

    :param down: the settings of those checks. A tracker has failed if its `check` equals one.
    """
    priority = instance.election.priority
    if priority == OWNER:
        return OWNER
    trackers = [*instance.trackers]
    if instance.group:  # a tracker that both the instance and its group list counts once
        listed = [(tracker.name, tracker.check) for tracker in instance.trackers]
        for tracker in instance.group.trackers:
            if (tracker.name, tracker.check) not in listed:
                trackers.append(tracker)
    for tracker in trackers:
        # With priority 100, weight 20 gives 120 while healthy and 100 after a failure; weight -20
        # gives 100 and 80. A failure thus always subtracts the absolute weight.
        priority += tracker.bonus
        if tracker.check in down:
            priority -= abs(tracker.weight)
    return min(max(priority, 1), OWNER - 1)


def _exceeds(ours: Sequence[int], theirs: Sequence[int]) -> bool:
    """Return whether each instance of a group would win its election, as a takeover needs."""
    return all(
        our_priority > their_priority
        for our_priority, their_priority in zip(ours, theirs, strict=True)
    )


def _priority_gap(pair: tuple[Instance, Instance]) -> int:
    """Return by how much the first instance's configured priority exceeds the second's."""
    ours, theirs = pair
    return ours.election.priority - theirs.election.priority


def _failures(names: Sequence[str]) -> Iterator[Failures]:
    """Yield every combination of failed checks on two nodes, the simplest first."""
    subsets = [subset for size in range(len(names) + 1) for subset in combinations(names, size)]
    yield from sorted(product(subsets, subsets), key=lambda case: sum(map(len, case)))


@dataclass(frozen=True, slots=True)
class _Pair:
    """Two nodes, of which `better` comes first in the order.

    :ivar leaders: the node with the higher priorities in each case; None if neither has them.
    """

    ranking: Ranking
    better: str
    worse: str
    leaders: Mapping[Failures, str | None]

    @classmethod
    def of(cls, ranking: Ranking, better: str, worse: str, cases: Sequence[Failures]) -> _Pair:
        """Work out which of two nodes has the higher priorities in each case."""
        priorities = cache(ranking.priorities)
        leaders = dict[Failures, str | None]()
        for case in cases:
            failed_on_better, failed_on_worse = case
            ours = priorities(better, failed_on_better)
            theirs = priorities(worse, failed_on_worse)
            if _exceeds(ours, theirs):
                leaders[case] = better
            elif _exceeds(theirs, ours):
                leaders[case] = worse
            else:
                leaders[case] = None
        return cls(ranking, better, worse, leaders)

    def elected(self, case: Failures, owner: str | None) -> str | None:
        """Return the master that follows `owner` in keepalived; None if timers decide.

        :param owner: the current master; None if that was a third node, which has failed.
        """
        leader = self.leaders[case]
        preempts = leader is not None and self.ranking.preempts(leader)
        if owner is None or preempts:
            return leader  # None if the priorities do not decide
        return owner

    def depends_on(self, name: str) -> bool:
        """Return whether a check can take the addresses from a master in keepalived.

        Only the nodes that remain master while all checks pass are considered.
        """
        all_healthy: Failures = ((), ())
        masters = {self.elected(all_healthy, node) for node in (self.better, self.worse)}
        # Compare the master in each case with that in the same case without this failure.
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
        chosen = self._flip_owner(case, owner, checks, manual=manual)
        elected = self.elected(case, owner)
        if elected in (chosen, None):
            return None
        nodes = (self.better, self.worse)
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

    def _flip_owner(
        self, case: Failures, owner: str | None, checks: Sequence[str], *, manual: bool
    ) -> str:
        """Return the node that flip chooses after `owner`. `elected` is keepalived's choice."""
        failed_on_better, failed_on_worse = case
        better_penalty = self._penalty(self.better, failed_on_better, checks)
        worse_penalty = self._penalty(self.worse, failed_on_worse, checks)
        if worse_penalty < better_penalty:
            return self.worse
        if worse_penalty == better_penalty and manual and owner == self.worse:
            return self.worse  # manual failback does not move the addresses for the order alone
        return self.better

    def _penalty(self, node: str, failed: Sequence[str], checks: Sequence[str]) -> int:
        """Return a node's penalty for those failed checks that flip runs."""
        return self.ranking.penalties(node, [name for name in failed if name in checks])


def _without(name: str, names: Sequence[str]) -> tuple[str, ...]:
    return tuple(failed for failed in names if failed != name)
