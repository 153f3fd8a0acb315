"""The lifetimes that one batch of additions gets."""

from random import Random

from hamcrest import assert_that, calling, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.vips.lifetimes import Lifetimes
from flip.errors import HookFailed
from tests.support.matchers import raises
from tests.unit.addresses.case import addresses


class TermsTests(SynchronousTestCase):
    def setUp(self):
        systems = {
            "permanent": addresses(),
            "leased": addresses(kernel_lease=3),
            "exclusive": addresses(exclusive=True, lease=10.0),
        }
        self.lifetimes = Lifetimes(systems, Random(0))

    def test_each_data_point_gets_its_own_terms(self):
        self.lifetimes.arm("exclusive", ["a"], 5.0)
        self.lifetimes.arm("exclusive", ["b"], 8.0)
        points = [(name, one) for name in ("permanent", "leased", "exclusive") for one in "ab"]
        expected = [(self.lifetimes.valid(one, 0.0), *self.lifetimes.bounds(one)) for one in points]
        assert_that(len(set(expected)), equal_to(4))
        assert_that(list(map(self.lifetimes.terms(0.0), points)), equal_to(expected))

    def test_a_lease_does_not_cover_the_next_data_point(self):
        self.lifetimes.arm("exclusive", ["a"], 5.0)
        terms = self.lifetimes.terms(0.0)
        terms(("exclusive", "a"))
        assert_that(calling(terms).with_args(("exclusive", "b")), raises(HookFailed))
