"""The bound on how late Linux expires an address."""

from hamcrest import assert_that, close_to, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.kernel_expiry import granularity, lateness


class ExpiryTests(SynchronousTestCase):
    def test_granularity_follows_the_levels_of_the_timer_wheel(self):
        for hz, delay, step in (
            (100, 0.62, 0.01),
            (100, 5.03, 0.08),
            (100, 5.05, 0.64),
            (100, 41, 5.12),
            (250, 3, 0.256),
            (250, 20, 2.048),
            (300, 110, 13.653),
            (1000, 1, 0.064),
            (1000, 33, 4.096),
        ):
            assert_that(granularity(delay, hz), close_to(step, 0.001))

    def test_bounds_are_those_in_the_manual(self):
        starts = {}
        for lifetime in (*range(1, 200), 86400):
            starts.setdefault(lateness(lifetime), lifetime)
        assert_that(starts, equal_to({1.2: 1, 2.1: 14, 2.5: 16, 4.5: 32, 5.5: 40, 14.1: 108}))
