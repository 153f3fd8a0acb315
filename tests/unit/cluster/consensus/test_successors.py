"""Tests for `flip.cluster.consensus.successors`: placement from one revision to the next."""

from __future__ import annotations

from collections import Counter

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.revision import encode, first
from flip.cluster.consensus.successors import with_member, with_shares
from tests.unit.cluster.consensus.files import DATA, FILE


class NewcomerTests(SynchronousTestCase):
    """Three servers, and a fourth that joins."""

    def test_new_node_gets_its_share_in_a_second_step_and_nothing_else_moves(self) -> None:
        before = first(FILE, dict.fromkeys("abc", "disk"))
        known = with_member(before, encode(before), "d", "disk")
        homes = known.homes["web"]
        assert_that(Counter(homes.values()), equal_to(Counter("aaaabbbbcccc")))
        after = with_shares(known, encode(known)).homes["web"]
        assert_that(Counter(after.values()), equal_to(Counter("aaabbbcccddd")))
        moved = {datum for datum in DATA if after[datum] != homes[datum]}
        assert_that(moved, equal_to({datum for datum in DATA if after[datum] == "d"}))
