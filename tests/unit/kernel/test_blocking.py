"""Tests for `flip.kernel.blocking`."""

from concurrent.futures import ThreadPoolExecutor
from itertools import count

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel import blocking
from flip.kernel.blocking import listed, one_listing


class OneListingTests(SynchronousTestCase):
    def setUp(self):
        self.patch(blocking, "_dump", count(1).__next__)

    def test_a_block_has_one_dump_which_does_not_outlast_it(self):
        with one_listing():
            inside = [listed(), listed()]
        with one_listing():
            inside.append(listed())
        assert_that([*inside, listed(), listed()], equal_to([1, 1, 2, 3, 4]))

    def test_other_threads_get_their_own_dumps(self):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(int).result()  # starts the thread
            with one_listing():
                assert_that([listed(), pool.submit(listed).result()], equal_to([1, 2]))
