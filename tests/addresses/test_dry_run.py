"""Tests for `flip.addresses.dry_run`."""

from __future__ import annotations

from errno import EACCES

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.dry_run import AddressDryRun
from flip.errors import HookFailed
from flip.kernel.interface import AddAddress
from tests.kernel.fake import FakeKernel, on


class TrialTests(SynchronousTestCase):
    """A pair of addresses on eth0."""

    def setUp(self) -> None:
        self.kernel = FakeKernel(Clock())
        members = ("192.0.2.1", "192.0.2.2", "2001:db8::1")
        self.trial = AddressDryRun(
            self.kernel, lambda system, datum: (members, '{"interface": "eth0"}')
        )

    def test_passes(self) -> None:
        """One address of each version is put, for a second, and taken away; none is the pair's."""
        self.successResultOf(self.trial.run("ip", "pair"))
        puts = [change for change in self.kernel.news() if isinstance(change, AddAddress)]
        assert_that([put.valid for put in puts], equal_to([1, 1]))
        assert_that([put.address.ip for put in puts], equal_to(["100::f11b", "127.241.102.108"]))
        assert_that(self.kernel.ips(), empty())

    def test_refused(self) -> None:
        """What the kernel does not want for one version fails."""
        self.kernel.refused[on("100::f11b")] = EACCES
        self.failureResultOf(self.trial.run("ip", "pair"), HookFailed)
        assert_that(self.kernel.ips(), empty())
