"""Tests for `flip.base.identity_cache`."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.identity_cache import identity_cache


class IdentityCacheTests(SynchronousTestCase):
    def test_result_is_kept_until_the_cache_is_full(self):
        calls = []
        cached = identity_cache(2)(calls.append)
        for argument in "ababca":
            cached(argument)
        assert_that(calls, equal_to([*"abca"]))

    def test_new_object_does_not_get_the_result_of_a_discarded_one(self):
        cached = identity_cache(8)(sum)
        assert_that([cached((number,)) for number in range(20)], equal_to([*range(20)]))
