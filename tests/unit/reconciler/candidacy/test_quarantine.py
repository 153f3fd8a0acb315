"""Tests for `flip.reconciler.candidacy.quarantine`.

tests/simulated/scenarios covers complete clusters.
"""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_key
from twisted.internet.defer import Deferred, fail, succeed

from flip.cluster.journal.store import Held, QuarantineRecord
from flip.cluster.wire.claims import Phase
from flip.errors import HookFailed
from flip.process.programs.call import Hook
from flip.reconciler.candidacy.quarantine import LOSSES
from flip.reconciler.candidacy.quarantine_states import CALM, PROVEN
from tests.unit.reconciler.case import DELAY, ReconcilerTestCase
from tests.unit.reconciler.exclusions import admit, exclude

RETRY = 60.0  # seconds, `retry_after`


class QuarantineTests(ReconcilerTestCase):
    """This node fails at "a"; flip1, which serves the rest, takes it over."""

    def setUp(self) -> None:
        self.program = Path(self.mktemp())
        self.program.write_text("#!/bin/sh\n")
        super().setUp()

    def hooks_of(self, name: str) -> dict[str, Hook]:
        program = Hook("alive", (str(self.program.absolute()),))
        return super().hooks_of(name) | {"alive": program}

    def give_up(self) -> None:
        """Fail `alive` until peers take over."""
        self.act()
        while self.eligible():
            self.hooks.fail("a")
            for pause in (0.5, 1.0):
                self.clock.advance(pause)
                self.clock.advance(0)
        self.succeed_all()
        self.serve()
        self.wait()

    def serve(self) -> None:
        """Let the peers hold everything."""
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD, "b": Phase.HELD}})
        self.peers.publish("flip2", {"ip": {"c": Phase.HELD}})

    def eligible(self) -> bool:
        """Return whether this node is published as eligible."""
        return not self.membership.own.record.ineligible

    def pass_time(self, seconds: float, step: float = 1.0) -> None:
        for _ in range(int(seconds / step)):
            self.clock.advance(step)

    def test_quarantine_lasts_until_retry_while_peers_serve(self) -> None:
        self.give_up()
        self.pass_time(100 * RETRY, RETRY / 2)
        assert_that([self.eligible(), self.wait()], equal_to([False, []]))
        alarm = self.reconciler.systems["ip"].quarantine.alarm
        assert_that(alarm, contains_string("take over"))
        self.reconciler.retry()
        self.wait()
        assert_that([self.eligible(), alarm != ""], equal_to([True, True]))
        assert_that(self.reconciler.systems["ip"].quarantine.alarm, equal_to(""))

    def test_failed_start_is_known_whatever_its_error_says(self) -> None:
        self.give_up()
        system = self.reconciler.systems["ip"]
        system.quarantine.given_up["a"] = "reworded"
        system.quarantine.resume(system.quarantine.memory())
        assert_that(system.failing_starts(), equal_to(["a"]))

    def test_quarantine_ends_if_no_peer_serves_the_resource(self) -> None:
        self.give_up()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(True))

    def test_retry_timer_starts_after_the_release(self) -> None:
        self.hold_own()
        self.reconciler.lose([("ip", "a")])
        self.clock.advance(0)
        for pause in (0.5, 1, 0):
            self.hooks.fail("a")
            self.clock.advance(pause)
            self.clock.advance(0)
        self.pass_time(RETRY - 1)
        self.succeed_all()  # a slow `down` completes
        self.pass_time(RETRY - 1)
        assert_that([self.claims(), self.eligible()], equal_to([{}, False]))
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(True))

    def test_unhealthy_holder_does_not_count_as_serving(self) -> None:
        self.give_up()
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}}, ineligible=("ip",), state=4)
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(True))

    def test_retry_interval_doubles(self) -> None:
        """Each retry disturbs the peers that serve the other resources."""
        self.give_up()
        pauses = []
        for _ in range(4):
            self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
            began = self.clock.seconds()
            while not self.eligible():
                self.clock.advance(RETRY)
            pauses.append(round((self.clock.seconds() - began) / RETRY))
            self.peers.publish("flip1")
            self.clock.advance(DELAY)
            self.clock.advance(0)
            self.give_up()
        assert_that(pauses, equal_to([1, 2, 4, 8]))

    def test_stable_owner_earns_one_more_attempt(self) -> None:
        self.hold_own()
        self.pass_time(CALM + 1)
        self.reconciler.lose([("ip", "a")])
        self.clock.advance(0)
        self.give_up()
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(True))
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        assert_that(self.wait(DELAY), equal_to(["alive a"]))
        self.hooks.fail("a")
        self.wait()
        assert_that(self.eligible(), equal_to(False))
        self.succeed_all()
        self.serve()
        self.pass_time(100 * RETRY, RETRY / 2)
        assert_that(self.eligible(), equal_to(False))

    def test_changed_hook_program_ends_the_quarantine(self) -> None:
        self.give_up()
        self.program.write_text("#!/bin/sh\nexit 0\n")
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(True))

    def test_change_before_the_failure_does_not_end_the_quarantine(self) -> None:
        self.program.write_text("#!/bin/sh\nexit 1\n")
        self.give_up()
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(False))

    def test_recovery_from_a_different_fault_ends_it_only_once(self) -> None:
        self.give_up()
        found = []
        for _ in range(3):
            exclude(self.reconciler.eligibility, "link down", None)
            self.wait()
            admit(self.reconciler.eligibility, "link down")
            self.wait()
            found.append(self.eligible())
            self.peers.publish("flip1")
            self.clock.advance(DELAY)
            self.give_up()
        assert_that(found, equal_to([True, False, False]))

    def test_failed_dry_run_is_repeated_and_success_ends_the_quarantine(self) -> None:
        outcomes: list[Deferred[None]] = [fail(HookFailed("(no IPv6)")) for _ in range(3)]
        tried = []

        def dry_run(datum: str) -> Deferred[None]:
            tried.append(datum)
            return outcomes.pop() if outcomes else succeed(None)

        self.reconciler.systems["ip"].quarantine.set_dry_run(dry_run)
        self.give_up()
        self.pass_time(2.5 * RETRY)
        assert_that([self.eligible(), tried], equal_to([False, ["a"] * 3]))
        self.pass_time(RETRY)
        assert_that(self.eligible(), equal_to(True))

    def test_node_quarantined_at_start_also_does_dry_runs(self) -> None:
        self.journal.remember_trust(
            "ip", QuarantineRecord(-5, self.reconciler.systems["ip"].quarantine._version)
        )
        self.reconciler.systems["ip"].quarantine.start(())
        self.serve()
        outcomes: list[Deferred[None]] = [fail(HookFailed("(no IPv6)"))]
        self.reconciler.systems["ip"].quarantine.set_dry_run(
            lambda datum: outcomes.pop() if outcomes else succeed(None)
        )
        self.act()
        assert_that([self.eligible(), outcomes], equal_to([False, []]))
        self.pass_time(RETRY + 1)
        assert_that(self.eligible(), equal_to(True))

    def test_dry_run_that_never_failed_does_not_end_the_quarantine(self) -> None:
        self.reconciler.systems["ip"].quarantine.set_dry_run(lambda datum: succeed(None))
        self.give_up()
        self.pass_time(10 * RETRY)
        assert_that(self.eligible(), equal_to(False))

    def test_stop_cancels_all_timers(self) -> None:
        self.give_up()
        self.reconciler.stop()
        assert_that(self.clock.getDelayedCalls(), empty())


class TrustTests(ReconcilerTestCase):
    """The trust level that persists across restarts."""

    def trust(self, level: int, version: int = 0) -> None:
        """Build a node with this recorded trust level."""
        self.build()
        self.journal.remember_trust("ip", QuarantineRecord(level, version))

    def start(self, left: tuple[Held, ...] = ()) -> bool:
        """Start the quarantine and return whether the node is eligible."""
        quarantine = self.reconciler.systems["ip"].quarantine
        quarantine.start(left)
        return not self.membership.own.record.ineligible

    def test_repeated_failures_quarantine_a_start_unless_hooks_changed(self) -> None:
        version = self.reconciler.systems["ip"].quarantine._version  # of the same hooks
        found = []
        for level, of in ((0, 0), (-1, version), (-2, version), (-9, version), (-9, version + 1)):
            self.trust(level, of)
            found.append(self.start())
        assert_that(found, equal_to([True, True, False, False, True]))

    def test_recorded_resource_proves_the_node(self) -> None:
        self.start((Held("ip", "a", Phase.HELD, ("x",), "{}", ("a",)),))
        assert_that(self.journal.trust("ip").level, equal_to(PROVEN))


class LossTests(ReconcilerTestCase):
    """Held resources disappear."""

    def lose(self, times: int, pause: float) -> None:
        for _ in range(times):
            self.reconciler.systems["ip"].quarantine.lost("a")
            self.clock.advance(pause)

    def test_only_repeated_separate_losses_cause_a_quarantine(self) -> None:
        """Three in a row are too many, unless they are simultaneous or far apart."""
        for times, pause, yields in (
            (LOSSES - 1, 3, False),
            (LOSSES, 3, True),
            (9, 0.1, False),
            (9, CALM, False),
        ):
            self.build()
            self.hold_own()
            self.lose(times, pause)
            found = bool(self.membership.own.record.ineligible)
            assert_that((times, pause, found), equal_to((times, pause, yields)))

    def test_losses_are_no_failed_start_even_after_a_restart(self) -> None:
        self.hold_own()
        self.lose(LOSSES, 3)
        quarantine = self.reconciler.systems["ip"].quarantine
        (datum,) = quarantine.given_up
        quarantine.given_up[datum] = "alive: reworded"
        quarantine.resume(quarantine.memory())
        assert_that(quarantine.start_failed(datum), equal_to(False))
        quarantine.gave_up(datum, "failed")
        assert_that(quarantine.start_failed(datum), equal_to(True))

    def test_only_eligible_node_is_not_quarantined(self) -> None:
        self.hold_own()
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",))
        self.lose(10, 3)
        assert_that(self.membership.own.record.ineligible, empty())

    def test_quarantine_ends_once_the_resource_stays_up(self) -> None:
        self.hold_own()
        self.lose(LOSSES, 3)
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",))
        self.wait(DELAY)
        self.succeed_all()
        self.wait(DELAY)
        self.succeed_all()
        assert_that(self.claims(), has_key("a"))
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))
        self.clock.advance(CALM)
        self.clock.advance(RETRY)
        assert_that(self.membership.own.record.ineligible, empty())
