"""Tests for `GuardCore` with a `down` that has no program."""

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.messages import Run
from flip.process.programs.call import Hook
from tests.unit.guard.harness import A, GuardHarness, call


class NoProgramTests(SynchronousTestCase):
    def stays_armed_after(self, down):
        guard = GuardHarness()
        guard.hold(A)
        guard.core.receive(Run(99, call("down")._replace(hook=down)))
        guard.core.act()
        assert_that(guard.take_started(), empty())
        return guard.core.armed

    def test_missing_program_releases_nothing(self):
        assert_that(self.stays_armed_after(Hook("down", ())), equal_to(True))

    def test_vips_that_the_kernel_removes_need_no_program(self):
        assert_that(self.stays_armed_after(Hook("address", ())), equal_to(False))
