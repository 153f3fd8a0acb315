"""Tests for the early verifications that confirm a start."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to

from flip.base.unit_names import BETWEEN_RUNS
from tests.unit.reconciler.verification_case import EVERY, VerificationCase


class StartTests(VerificationCase):
    def setUp(self) -> None:
        super().setUp()
        self.hold_own()

    def overdue(self) -> dict[str, bool]:
        starts = self.reconciler.systems["ip"].starts.unconfirmed()
        return {datum: start.overdue for datum, start in starts.items()}

    def fail_until_repair(self, status: int = 1) -> None:
        while (started := self.wait(0.25)) != ["alive a"]:
            self.assertLess(self.clock.seconds(), 3 * EVERY)
            if started:
                self.hooks.fail("a", status=status)

    def test_early_verifications_end_with_the_first_success(self) -> None:
        for finish in (self.hooks.fail, self.hooks.fail, self.hooks.succeed):
            assert_that(self.overdue(), equal_to({"a": False}))
            assert_that(self.wait(1), equal_to(["check a"]))
            finish("a")
        assert_that([self.wait(10), self.overdue()], equal_to([[], {}]))

    def test_only_the_periodic_round_repairs_and_the_alarm_outlasts_that(self) -> None:
        self.fail_until_repair()
        self.assertApproximates(self.clock.seconds(), EVERY + 0.5, 0.5)
        self.succeed_all()
        assert_that([len(self.events()), self.overdue()], equal_to([1, {"a": True}]))

    def test_no_exit_status_of_a_verify_hook_is_special(self) -> None:
        """`systemctl is-active` exits with this one for a stopped unit."""
        self.fail_until_repair(BETWEEN_RUNS)
        assert_that(len(self.events()), equal_to(1))

    def test_single_failure_raises_no_alarm(self) -> None:
        self.wait(1)
        self.wait(9)
        self.hooks.fail("a")
        assert_that(self.overdue(), equal_to({"a": False}))

    def test_repair_is_confirmed_too_which_hides_no_relapse(self) -> None:
        for _ in range(2):
            assert_that(self.wait(1), equal_to(["check a"]))
            self.hooks.succeed("a")
            self.fail_until_repair()
            self.succeed_all()
        self.assertIsNotNone(self.reconciler.systems["ip"].holdings["a"].verification.relapse)

    def test_hanging_early_verification_yields_to_the_periodic_round(self) -> None:
        self.wait(EVERY - 2)
        assert_that(self.wait(2), equal_to(["check a"]))
        self.hooks.fail("a")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_early_verification_delays_no_announcement(self) -> None:
        self.wait(1)
        self.reconciler.systems["ip"].announce(("a",))
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_success_right_after_the_start_confirms_nothing(self) -> None:
        self.reconciler.stop()
        self.build_with(check_interval=0.5)
        self.hold_own()
        assert_that(self.wait(0.5), equal_to(["check a"]))
        self.hooks.succeed("a")
        assert_that(self.overdue(), equal_to({"a": False}))

    def test_pause_postpones_the_confirmation(self) -> None:
        self.reconciler.systems["ip"].pause(True)
        assert_that(self.next_round(), empty())
        self.reconciler.systems["ip"].pause(False)
        assert_that(self.wait(), equal_to(["check a"]))
