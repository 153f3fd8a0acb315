"""The nftables encoder; tests.real.network.draining and test_passive try it on the real kernel."""

from hamcrest import assert_that, greater_than_or_equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.netlink.nftables import element


class ElementTests(SynchronousTestCase):
    def test_timeout_lasts_at_least_the_longest_timer_tick(self):
        """Linux would never remove an element whose timeout it rounds to 0."""
        for seconds in (-1.0, 0.0, 0.001):
            milliseconds = int.from_bytes(element(bytes(4), seconds=seconds)[-8:], "big")
            assert_that(milliseconds, greater_than_or_equal_to(10))
