"""How the benchmark of the second LAN judges its measurements."""

import math

from hamcrest import assert_that, calling, contains_string, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.failover.partial.fault import InvalidTrial
from benchmarks.failover.second_lan.contenders import FLIP, KEEPALIVED
from benchmarks.failover.second_lan.results import report
from benchmarks.failover.second_lan.trial import CRASH, CUT, Cell, outage


def judged(fault, nodes, ours, theirs=(3.0,)):
    return report({Cell(fault, nodes, FLIP): ours, Cell(fault, nodes, KEEPALIVED): theirs})


class SecondLanTests(SynchronousTestCase):
    def test_each_row_has_its_limit(self):
        rows = (CUT, 2), (CUT, 3), (CRASH, 2), (CRASH, 3)
        verdicts = [judged(*row, [1.0, 1.9, 2.5])[0] for row in rows]
        assert_that(verdicts, equal_to([False, False, False, True]))

    def test_one_trial_without_a_move_misses_the_target(self):
        for ours, theirs in (([1, 1, math.inf], [3, 3, 3]), ([1, 1, 1], [3, 3, math.inf])):
            is_met, lines = judged(CUT, 2, ours, theirs)
            assert_that(is_met, equal_to(False))
            assert_that(lines[-1], contains_string("no move in 1 of 3"))

    def test_outage_is_the_longest_silence_after_the_fault(self):
        assert_that(outage([(0, 5), (10, 12), (13, 13.5)], 10, 16), equal_to(2))
        assert_that(outage([(10, None)], 10, 16), equal_to(math.inf))
        assert_that(calling(outage).with_args([(0, 5)], 10, 16), raises(InvalidTrial))
