"""Tests for `flip.base.support`."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.base.support import is_supported


class SupportTests(SynchronousTestCase):
    """The comparison with the oldest supported release."""

    def test_oldest_supported_release_and_later_builds_are_supported(self):
        for version in ("0.5.0", "0.5.1.dev0", "0.10.0", "1.0.0", flip.__version__):
            assert_that(is_supported(version), equal_to(True), version)

    def test_earlier_builds_and_unknown_versions_are_not_supported(self):
        for version in ("0.1.0", "0.4.0", "0.5.0.dev20270102+g1a2b3c4d", "8b399aa", ""):
            assert_that(is_supported(version), equal_to(False), version)
