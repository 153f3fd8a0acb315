"""Tests for `flip.base.plurals`."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from flip.base.plurals import all_of, portion, quantity


class PluralTests(SynchronousTestCase):
    def test_only_one_is_singular(self):
        self.assertEqual([quantity(n, "VIP") for n in range(3)], ["0 VIPs", "1 VIP", "2 VIPs"])

    def test_verb_agrees(self):
        found = [quantity(n, "line was", "lines were") for n in (1, 2)]
        self.assertEqual(found, ["1 line was", "2 lines were"])

    def test_the_only_one_is_not_a_portion(self):
        found = [portion(*counts, "node") for counts in ((1, 1), (0, 1), (1, 2), (2, 2))]
        self.assertEqual(found, ["1 node", "0 of 1 node", "1 of 2 nodes", "2 of 2 nodes"])

    def test_the_only_one_is_not_all(self):
        self.assertEqual([all_of(n, "node") for n in (1, 3)], ["1 node", "all 3 nodes"])
