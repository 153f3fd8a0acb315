"""Samples that are small in `make test`, and whole in every other run."""

import os
from functools import wraps

from hypothesis import settings

SMALL = os.environ.get("FLIP_TEST_SAMPLES") == "small"
SHARE = 5  # a small sample is a fifth of the whole one


def sampled(whole, small=None):
    """Pass a sample, such as seeds or the size of a cluster, to the decorated test.

    :param small: the sample for `make test`; by default the first fifth of `whole`.
    """
    if small is None:
        small = whole[: max(1, len(whole) // SHARE)]

    def decorate(method):
        @wraps(method)
        def test(self):
            return method(self, small if SMALL else whole)

        test.sampled = True
        return test

    return decorate


def examples(whole):
    """Set the number of examples of a test that is decorated with `given`."""

    def decorate(method):
        test = settings(max_examples=whole // SHARE if SMALL else whole)(method)
        test.sampled = True
        return test

    return decorate


def has_sample(test):
    """Return whether a test case does less in `make test` than in other runs."""
    method = getattr(test, test.id().rpartition(".")[2], None)
    return hasattr(method, "sampled")
