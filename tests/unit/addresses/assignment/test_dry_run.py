"""Tests for `flip.addresses.assignment.provider`."""

from __future__ import annotations

from errno import EACCES

from hamcrest import assert_that, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.assignment.provider import AddressDryRun
from flip.errors import HookFailed
from flip.kernel.interface import AddAddress
from tests.unit.kernel.fake import FakeKernel, on


class DryRunTests(SynchronousTestCase):
    """A dry run for a group of addresses on eth0."""

    def setUp(self) -> None:
        self.kernel = FakeKernel(Clock())
        members = ("192.0.2.1", "192.0.2.2", "2001:db8::1")
        self.dry_run = AddressDryRun(
            self.kernel, lambda system, datum: (members, '{"interface": "eth0"}')
        )

    def test_dry_run_adds_and_removes_one_dummy_address_per_ip_version(self) -> None:
        self.successResultOf(self.dry_run.run("ip", "pair"))
        additions = [
            change for change in self.kernel.take_changes() if isinstance(change, AddAddress)
        ]
        assert_that([added.valid for added in additions], equal_to([1, 1]))
        assert_that(
            [added.address.ip for added in additions], equal_to(["100::f11b", "127.241.102.108"])
        )
        assert_that(self.kernel.ips(), empty())

    def test_dry_run_fails_if_the_kernel_refuses_one_ip_version(self) -> None:
        self.kernel.refused[on("100::f11b")] = EACCES
        self.failureResultOf(self.dry_run.run("ip", "pair"), HookFailed)
        assert_that(self.kernel.ips(), empty())
