"""The versions that `make test-lowest` installs."""

from hamcrest import assert_that, calling, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from tests.lowest import lowest


class LowestTests(SynchronousTestCase):
    """`lowest`."""

    def test_dependencies_and_extras_are_pinned_to_their_lower_bound(self):
        declared = [
            "Twisted<99,>=24.3",
            'pyOpenSSL>=24; extra == "https"',
            'pyOpenSSL==26.5.1; extra == "dev"',
            'pyOpenSSL==26.5.1; extra == "test"',
            'PyHamcrest==2.1.0; extra == "dev"',
        ]
        pins = ["Twisted==24.3", "pyOpenSSL==24", "PyHamcrest==2.1.0"]
        assert_that(list(lowest(declared)), equal_to(pins))

    def test_dependency_without_a_lower_bound_is_an_error(self):
        assert_that(calling(list).with_args(lowest(["rich<99"])), raises(ValueError, "rich has no"))
