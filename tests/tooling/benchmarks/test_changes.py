"""Tests for the minimum number of moves that the benchmark of changes compares with."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.failover.changes import fewest


def owners(*counts: int) -> dict[str, set[int]]:
    """Return owners with the given number of addresses on each node."""
    return {f"{node}.{n}": {node} for node, count in enumerate(counts) for n in range(count)}


class FewestTests(SynchronousTestCase):
    """Even shares, with as few moves as possible."""

    def test_fewest_counts_the_moves_needed_for_even_shares(self) -> None:
        for counts, nodes, expected in (
            ((10, 10, 10), range(3), 0),
            ((10, 10, 10), range(4), 7),  # the new node may get one fewer than the others
            ((7, 7, 8, 8), range(2), 16),
            ((3, 4), range(2), 0),
            ((5, 2), range(2), 1),
            ((0, 0, 5), range(2), 5),
        ):
            assert_that(fewest(owners(*counts), nodes), equal_to(expected), str(counts))
