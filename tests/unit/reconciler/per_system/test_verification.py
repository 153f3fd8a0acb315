"""Tests for verification in a complete reconciler: the node "me" of three."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, has_length
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.config import Config
from flip.config.values import Check
from flip.process.programs.call import UNITS_PROGRAM, VERIFY_SERVICE, Hook
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.per_system.verification import CONCURRENCY
from tests.support.configuration import config, system
from tests.unit.reconciler.verification_case import EVERY, VerificationCase


def held(datum: str) -> Held:
    """Return a record that matches the current configuration."""
    return Held("ip", datum, Phase.HELD, ("/hooks/down",), '{"interface": "lo0"}', (datum,))


class HeldTests(VerificationCase):
    def test_present_resource_is_verified_periodically(self) -> None:
        self.hold_own()
        for _ in range(3):
            assert_that(self.next_round(), equal_to(["check a"]))
            self.hooks.succeed("a")
            assert_that(self.wait(1), empty())
        assert_that([self.claims(), self.events()], equal_to([{"a": "HELD"}, []]))

    def test_missing_resource_is_restored_and_reported(self) -> None:
        self.hold_own()
        self.next_round()
        with capturedLogs() as logs:
            self.hooks.fail("a")
        assert_that(self.wait(), equal_to(["alive a"]))
        self.succeed_all()
        assert_that(self.claims(), equal_to({"a": "HELD"}))
        assert_that(self.events(), has_length(1))
        assert_that(self.events()[0], contains_string("a is missing"))
        assert_that(logs, has_length(1))

    def test_unheld_data_points_are_not_verified(self) -> None:
        assert_that(self.next_round(), empty())

    def test_missing_resource_is_restored_only_with_quorum(self) -> None:
        """This is rule R1."""
        self.hold_own()
        self.next_round()
        self.membership.become(has_quorum=False, ready=False)
        self.hooks.fail("a")
        assert_that([self.wait(1), len(self.events())], equal_to([[], 1]))
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))

    def test_verification_rounds_do_not_overlap(self) -> None:
        self.hold_own()
        assert_that(self.next_round(), equal_to(["check a"]))
        assert_that(self.next_round(), empty())
        self.hooks.succeed("a")
        assert_that(self.next_round(), equal_to(["check a"]))

    def test_stop_during_a_verification_reports_no_drift(self) -> None:
        self.hold_own()
        self.next_round()
        self.reconciler.stop()
        assert_that(self.events(), empty())
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_nothing_is_verified_without_a_verify_hook(self) -> None:
        self.build()
        self.hold_own()
        assert_that(self.next_round(), empty())


class InterruptionTests(VerificationCase):
    """Other work arrives while a `verify` hook runs."""

    def setUp(self) -> None:
        super().setUp()
        self.hold_own()
        self.wait(1)
        self.hooks.succeed("a")  # confirms the start
        assert_that(self.next_round(), equal_to(["check a"]))

    def test_release_interrupts_a_verification(self) -> None:
        self.reconciler.failback.drain(("ip",))
        assert_that(self.wait(0.06), equal_to(["down a"]))
        assert_that(self.events(), empty())

    def test_announcement_waits_for_a_verification(self) -> None:
        self.reconciler.systems["ip"].announce(("a",))
        assert_that(self.wait(), empty())
        self.hooks.succeed("a")
        assert_that(self.wait(), equal_to(["alive a"]))

    def replace_settings(self, **settings: Any) -> None:
        settings = {"data": "abc"} | (settings or {"hook_timeout": 9})
        after = config(system(verify="verify", check_interval=EVERY, **settings))
        self.reconciler.switch(after, {"ip": self.hooks_of("ip")}, lambda: None)

    def test_failure_under_replaced_settings_is_ignored(self) -> None:
        self.replace_settings()
        self.hooks.fail("a")
        assert_that([self.wait(1), self.events()], equal_to([[], []]))

    def test_failure_counts_if_the_change_does_not_affect_the_verification(self) -> None:
        self.replace_settings(delay=0.06)
        self.hooks.fail("a")
        assert_that(self.wait(1), equal_to(["alive a"]))

    def test_failure_of_a_data_point_that_was_just_removed_is_ignored(self) -> None:
        self.replace_settings(data="bc")
        self.hooks.fail("a")
        assert_that(self.events(), empty())

    def test_paused_service_is_examined_again_under_new_settings(self) -> None:
        self.hooks.succeed("a")
        self.reconciler.systems["ip"].pause(True)
        halted = Deferred.fromCoroutine(self.reconciler.systems["ip"].halted())
        self.replace_settings()
        self.hooks.fail("a")
        self.assertNoResult(halted)
        self.hooks.succeed("a")
        assert_that(self.successResultOf(halted), equal_to(False))

    def test_unrelated_change_does_not_interrupt_a_verification(self) -> None:
        self.peers.publish("flip1", incarnation=2)
        self.wait(1)
        assert_that(self.hooks.running, has_length(1))


class ManyTests(VerificationCase):
    """Many data points."""

    def setUp(self) -> None:
        self.clock = Clock()
        data = tuple(f"d{n:02}" for n in range(60))
        one = system(data=data, verify="verify", check_interval=EVERY, remove_on_start=False)
        self.build(config(one, servers={"me": ["ip"]}, quorum=1))
        self.act()
        self.succeed_all()
        self.hooks.take_started()

    def test_all_are_verified_with_limited_concurrency(self) -> None:
        assert_that(self.next_round(), has_length(CONCURRENCY))
        while self.hooks.running:
            assert_that(len(self.hooks.running) <= CONCURRENCY, equal_to(True))
            self.hooks.succeed(next(datum for _, datum in self.hooks.running))
            self.clock.advance(0)
        assert_that(self.hooks.take_started(), has_length(60 - CONCURRENCY))

    def test_hanging_verification_is_not_duplicated(self) -> None:
        started = self.next_round()
        for _ in range(3):
            started += self.next_round()
        assert_that(sorted(started), equal_to(sorted(set(started))))
        assert_that(len(started), greater_than(CONCURRENCY))

    def test_mass_drift_is_summarized(self) -> None:
        """A lost interface must not cause an event for each of its addresses."""
        self.next_round()
        while any(name.startswith("check") for name in self.hooks.started) or self.hooks.running:
            self.hooks.started.clear()
            for name, datum in list(self.hooks.running):
                if self.reconciler.systems[name].holdings[datum].hook.activity is Activity.CHECK:
                    self.hooks.fail(datum)
            self.clock.advance(0)
            if not any(
                holding.hook.activity is Activity.CHECK
                for holding in self.reconciler.systems["ip"].holdings.values()
            ):
                break
        assert_that(self.events(), has_length(21))
        assert_that(self.events()[-1], contains_string("60 data points"))


class RecoveryTests(VerificationCase):
    """Resources of a previous run."""

    def start(self, **settings: Any) -> None:
        self.build_with(left=(held("a"),), **settings)
        self.act()

    def test_present_resource_is_kept_without_alive(self) -> None:
        self.start()
        assert_that(self.hooks.take_started(), equal_to(["check a"]))
        self.hooks.succeed("a")
        assert_that(self.wait(1), empty())
        assert_that(self.claims(), equal_to({"a": "HELD"}))

    def test_missing_resource_is_reacquired(self) -> None:
        self.start()
        self.hooks.fail("a")
        self.hooks.take_started()
        assert_that(self.wait(), equal_to(["alive a"]))
        self.succeed_all()
        assert_that(self.claims(), equal_to({"a": "HELD"}))

    def test_unrecorded_resource_is_acquired_unverified(self) -> None:
        self.build_with(clean=False)
        self.act()
        assert_that(self.hooks.take_started()[0], equal_to("alive a"))

    def test_unassigned_resource_is_released_unverified(self) -> None:
        self.build_with(left=(held("b"),))
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, digest=self.config.digest)
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a", "down b"]))

    def test_provided_resource_is_reacquired_unverified(self) -> None:
        """The provider must learn of the address in order to maintain it."""
        self.patch(
            self,
            "hooks_of",
            lambda name: dict.fromkeys(("alive", "down", "verify"), Hook("address", ())),
        )
        self.start()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))


class PartialVerificationTests(VerificationCase):
    """A service has two verifications: that of its units, and then its own check."""

    UNITS = ("a.service",)

    def hooks_of(self, name: str) -> dict[str, Hook]:
        hooks = {event: Hook(event, (UNITS_PROGRAM,), self.UNITS) for event in ("alive", "down")}
        return hooks | {VERIFY_SERVICE: Hook("verify", ("/hooks/verify",))}

    def described(self, target: str = "localhost:1") -> Config:
        check = Check("tcp", target, 0, interval=EVERY, timeout=1, rise=1, fall=2)
        settings = {"check_interval": EVERY, "remove_on_start": False, "verify_check": check}
        return config(system(data="abc", units=self.UNITS, **settings))

    def fail_round(self) -> None:
        self.next_round()
        self.hooks.succeed("a")
        self.hooks.fail("a")

    def test_verification_that_is_cut_short_does_not_reset_the_failure_count(self) -> None:
        self.build(self.described())
        self.hold_own()
        self.fail_round()
        self.next_round()
        after = self.described("localhost:2")
        self.reconciler.switch(after, {"ip": self.hooks_of("ip")}, lambda: None)
        self.hooks.succeed("a")
        assert_that(self.events(), empty())
        self.fail_round()
        assert_that(self.events(), has_length(1))
