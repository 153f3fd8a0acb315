"""Tests for `flip.kernel.capabilities`."""

from __future__ import annotations

import sys
from pathlib import Path

from hamcrest import assert_that, calling, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel import capabilities
from tests.support.matchers import raises

STATUS = "Name:\tflip\nCapPrm:\t0000000000000000\nCapEff:\t{:016x}\nCapBnd:\t000001ffffffffff\n"
NET_ADMIN, NET_RAW = 1 << 12, 1 << 13


class MissingTests(SynchronousTestCase):
    """`missing`, with a fake process status."""

    def missing(self, content: str) -> tuple[str, ...]:
        path = Path(self.mktemp())
        path.write_text(content)
        self.patch(capabilities, "STATUS", str(path))
        return capabilities.missing()

    def test_each_capability_is_missing_unless_effective(self) -> None:
        both = ("CAP_NET_ADMIN", "CAP_NET_RAW")
        assert_that(self.missing(STATUS.format(0)), equal_to(both))
        assert_that(self.missing(STATUS.format(NET_ADMIN)), equal_to(both[1:]))
        assert_that(self.missing(STATUS.format(NET_RAW)), equal_to(both[:1]))
        assert_that(self.missing(STATUS.format(NET_ADMIN | NET_RAW)), equal_to(()))
        assert_that(self.missing(STATUS.format(2**41 - 1)), equal_to(()))

    def test_unreadable_status_means_all_are_missing(self) -> None:
        assert_that(len(self.missing("Name:\tflip\n")), equal_to(2))
        assert_that(len(self.missing("CapEff:\tnonsense\n")), equal_to(2))
        self.patch(capabilities, "STATUS", "/proc/self/no/such/file")
        assert_that(len(capabilities.missing()), equal_to(2))
        assert_that(calling(capabilities.effective).with_args(""), raises(ValueError))


class MessageTests(SynchronousTestCase):
    """The error message for the operator."""

    def test_message_names_the_capabilities_and_the_remedy(self) -> None:
        text = capabilities.problem(("CAP_NET_ADMIN", "CAP_NET_RAW"))
        expected = "CAP_NET_ADMIN and CAP_NET_RAW missing: run flip as root, or give its systemd"
        assert_that(text or "", contains_string(expected))
        assert_that(capabilities.problem(()), equal_to(None))

    def test_message_suggests_the_hooks_on_other_platforms(self) -> None:
        self.patch(sys, "platform", "freebsd14")
        assert_that(capabilities.problem(()) or "", contains_string("the ip_up and ip_down hooks"))
