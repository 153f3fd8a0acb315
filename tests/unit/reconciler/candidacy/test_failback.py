"""Tests for failback in a complete reconciler: the node "me" of three."""

from __future__ import annotations

import math

from hamcrest import assert_that, contains_string, empty, equal_to, has_key
from twisted.internet.task import Clock

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    SETTING_PENALTY,
    EligibilityState,
    ExclusionCause,
    eligibility_state,
    encode_eligibility,
    state_without_setting,
)
from flip.cluster.wire.messages import Status
from tests.unit.reconciler.case import ReconcilerTestCase
from tests.unit.reconciler.exclusions import DRAINED, RETURNED, admit, exclude

UNFIT = "its check fails"
EVENLY = {"a": "me", "b": "flip1", "c": "flip2"}


class FailbackCase(ReconcilerTestCase):
    """Helpers that change and read this node's eligibility."""

    def state(self) -> EligibilityState:
        """Return the published eligibility state."""
        return eligibility_state(self.membership.own.record, "ip")

    def reasons(self) -> str:
        return self.reconciler.eligibility.reasons("ip") or ""

    def fail_check(self) -> None:
        """Fail the health check and let a peer take over."""
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.wait()
        self.succeed_all()

    def recover(self) -> None:
        admit(self.reconciler.eligibility, UNFIT)
        self.wait()

    def events(self) -> list[str]:
        return [event.kind for event in self.journal.events(20)]


class ManualTests(FailbackCase):
    """The setting "failback": "manual"."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build(failback=math.inf)

    def test_recovered_node_waits_for_undrain(self) -> None:
        self.hold_own()
        self.fail_check()
        self.recover()
        assert_that([self.state(), self.reasons()], equal_to([EligibilityState.RETURNED, RETURNED]))
        assert_that(self.events()[-1], equal_to("returned"))
        self.reconciler.failback.undrain(("ip",))
        assert_that([self.state(), self.reasons()], equal_to([EligibilityState.FIT, ""]))

    def test_node_waits_until_it_alone_lacks_a_host_setting(self) -> None:
        self.hold_own()
        self.reconciler.eligibility.add(ExclusionCause.SETTING, ("ip",))
        self.fail_check()
        standings = encode_eligibility(
            [EligibilityState.DRAINED], [ExclusionCause.SETTING], {"ip": SETTING_PENALTY}
        )
        self.peers.publish(
            "flip1", {"ip": {"a": Phase.HELD}}, ineligible=("ip",), standings=standings
        )
        self.recover()
        record = self.membership.own.record
        assert_that(state_without_setting(record, "ip"), equal_to(EligibilityState.RETURNED))
        self.reconciler.eligibility.remove(ExclusionCause.SETTING, "ip")
        self.wait()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_recovery_never_publishes_an_interim_fit_state(self) -> None:
        self.hold_own()
        self.fail_check()
        published = []
        self.membership.roster.subscribe(
            lambda change: (
                published.append(eligibility_state(change.record, "ip"))
                if change.member == "me"
                else None
            )
        )
        self.recover()
        assert_that(set(published), equal_to({EligibilityState.RETURNED}))

    def test_node_does_not_wait_if_no_peer_serves(self) -> None:
        self.hold_own()
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",), state=EligibilityState.UNFIT)
        self.recover()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_that_was_voted_down_waits(self) -> None:
        self.hold_own()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.membership.find_down()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))

    def test_wait_ends_permanently_when_the_interim_owner_fails(self) -> None:
        self.hold_own()
        self.fail_check()
        self.recover()
        self.peers.publish("flip2", {"ip": {"c": Phase.HELD}})
        self.peers.accuse("flip1", "me", "flip2", incarnation=1)
        self.wait()
        assert_that(
            [self.state(), self.events()[-1]], equal_to([EligibilityState.FIT, "undrained"])
        )
        self.peers.publish("flip1", incarnation=2)
        self.wait()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_further_failures_do_not_end_the_wait(self) -> None:
        self.hold_own()
        self.fail_check()
        for _ in range(2):
            self.recover()
            assert_that(self.state(), equal_to(EligibilityState.RETURNED))
            self.fail_check()
            assert_that(self.state(), equal_to(EligibilityState.UNFIT))

    def test_change_of_a_third_node_causes_no_failback(self) -> None:
        self.hold_own()
        self.fail_check()
        self.recover()
        self.peers.publish("flip2", status=Status.LEAVING)
        self.clock.advance(1)
        assert_that(self.reconciler.systems["ip"].wanted, empty())
        self.peers.publish("flip2")
        self.clock.advance(1)
        assert_that(self.reconciler.systems["ip"].wanted, empty())


class StartTests(FailbackCase):
    """A start counts as a return if peers were already serving."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build(failback=math.inf)

    def test_cold_start_does_not_wait(self) -> None:
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_waits_if_peers_already_serve(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD, "b": Phase.HELD}})
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))
        assert_that(self.reconciler.systems["ip"].wanted, empty())

    def test_node_does_not_wait_for_a_peer_that_started_with_it(self) -> None:
        self.build(failback=math.inf, peer_status=Status.JOINING)
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_waits_for_a_serving_peer_that_had_lost_quorum(self) -> None:
        self.build(failback=math.inf, peer_status=None)
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, status=Status.JOINING)
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))

    def test_peer_with_only_unsure_claims_counts_as_starting(self) -> None:
        self.build(failback=math.inf, peer_status=None)
        self.peers.publish("flip1", {"ip": {"b": Phase.UNSURE}}, status=Status.JOINING)
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_ready_before_the_sync_decides_on_the_first_record(self) -> None:
        """A witness can make a node ready before any record arrives."""
        for phase, status, state in (
            (Phase.HELD, Status.ACTIVE, EligibilityState.RETURNED),
            (Phase.UNSURE, Status.JOINING, EligibilityState.FIT),
        ):
            self.build(failback=math.inf, peer_status=None)
            self.act()
            self.peers.publish("flip1", {"ip": {"b": phase}}, status=status)
            self.wait()
            assert_that(self.state(), equal_to(state))

    def test_regaining_quorum_is_not_a_start(self) -> None:
        self.act()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.membership.become(has_quorum=False, ready=False)
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_first_check_before_the_initial_sync_causes_no_wait(self) -> None:
        self.build(failback=math.inf, peer_status=Status.JOINING)
        exclude(self.reconciler.eligibility, "unknown", None, ("ip",), EligibilityState.UNKNOWN)
        admit(self.reconciler.eligibility, "unknown")
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.act()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_late_first_check_causes_no_wait(self) -> None:
        self.build(failback=math.inf, peer_status=Status.JOINING)
        exclude(self.reconciler.eligibility, "unknown", None, ("ip",), EligibilityState.UNKNOWN)
        self.act()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        admit(self.reconciler.eligibility, "unknown")
        self.wait()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_that_started_unhealthy_waits_after_recovery(self) -> None:
        self.build(failback=math.inf, peer_status=Status.JOINING)
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        self.act()
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.recover()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))


class UnknownTests(FailbackCase):
    """A node whose first health check has not completed."""

    def setUp(self) -> None:
        self.clock = Clock()
        left = Held("ip", "a", Phase.HELD, ("/hooks/down",), '{"interface": "lo0"}', ("a",))
        self.build(left=(left,))
        exclude(self.reconciler.eligibility, "unknown", None, ("ip",), EligibilityState.UNKNOWN)

    def test_unchecked_node_neither_acquires_nor_releases(self) -> None:
        self.act()
        assert_that([self.wait(5), self.claims()], equal_to([[], {"a": "UNSURE"}]))

    def test_passed_first_check_reacquires_the_resource(self) -> None:
        self.act()
        admit(self.reconciler.eligibility, "unknown")
        assert_that(self.wait(0.1), equal_to(["alive a"]))

    def test_failed_first_check_releases_the_resource(self) -> None:
        self.act()
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        admit(self.reconciler.eligibility, "unknown")
        assert_that(self.wait(0.1), equal_to(["down a"]))


class DelayedTests(FailbackCase):
    """The setting "failback": {"after": milliseconds}."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build(failback=30.0)

    def test_node_is_eligible_again_after_the_delay(self) -> None:
        self.hold_own()
        self.fail_check()
        self.recover()
        self.clock.advance(29.9)
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))
        self.clock.advance(0.2)
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_new_failure_restarts_the_delay(self) -> None:
        self.hold_own()
        self.fail_check()
        self.recover()
        self.clock.advance(20)
        self.fail_check()
        self.recover()
        self.clock.advance(20)
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))


class StallTests(FailbackCase):
    """A stalled node learns that it was voted down before it learns of the failover."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build(failback=30.0)
        self.hold_own()

    def stall(self) -> None:
        """Lose quorum, then receive the failure votes while peer records are still stale."""
        self.membership.become(has_quorum=False, ready=False)
        self.membership.find_down()
        self.clock.advance(0)

    def finish_sync(self) -> None:
        self.membership.become(has_quorum=True, ready=True)
        self.clock.advance(0)

    def test_node_waits_for_the_delay_if_a_peer_took_over(self) -> None:
        self.stall()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.finish_sync()
        assert_that(
            [self.state(), self.events()[-1]], equal_to([EligibilityState.RETURNED, "returned"])
        )
        self.clock.advance(29.9)
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))
        self.clock.advance(0.2)
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_waits_if_a_different_peer_serves_after_the_stall(self) -> None:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.stall()
        self.peers.publish("flip1", ineligible=("ip",), state=EligibilityState.RETURNED)
        self.clock.advance(0)
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD, "b": Phase.HELD}})
        self.finish_sync()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))

    def test_wait_does_not_end_on_stale_records(self) -> None:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.membership.find_down()
        self.membership.become(has_quorum=False, ready=False)
        self.peers.publish("flip1", status=Status.LEAVING)
        self.clock.advance(0)
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))
        self.finish_sync()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_node_does_not_wait_if_no_peer_took_over(self) -> None:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.stall()
        self.peers.publish("flip1")
        self.finish_sync()
        assert_that([self.state(), self.reasons()], equal_to([EligibilityState.FIT, ""]))
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.membership.become(has_quorum=False, ready=False)
        self.finish_sync()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_recovery_before_the_sync_still_waits(self) -> None:
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        self.wait()
        self.membership.become(has_quorum=False, ready=False)
        self.recover()
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.finish_sync()
        assert_that(self.state(), equal_to(EligibilityState.RETURNED))

    def test_undrain_during_the_sync_ends_the_wait(self) -> None:
        self.stall()
        self.reconciler.failback.undrain(("ip",))
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.finish_sync()
        assert_that(
            [self.state(), self.events()[-1]], equal_to([EligibilityState.FIT, "undrained"])
        )


class AutoTests(FailbackCase):
    """The default setting, "failback": "auto"."""

    def test_recovered_node_is_eligible_at_once(self) -> None:
        self.hold_own()
        self.fail_check()
        self.recover()
        assert_that(self.state(), equal_to(EligibilityState.FIT))

    def test_stalled_node_is_eligible_at_once(self) -> None:
        self.hold_own()
        self.membership.become(has_quorum=False, ready=False)
        self.membership.find_down()
        assert_that(self.state(), equal_to(EligibilityState.FIT))


class DrainTests(FailbackCase):
    """The operator commands `drain` and `undrain`."""

    def test_drained_node_hands_over_its_resources(self) -> None:
        self.hold_own()
        self.reconciler.failback.drain(("ip",))
        assert_that([self.state(), self.reasons()], equal_to([EligibilityState.DRAINED, DRAINED]))
        assert_that(self.wait(0.06), equal_to(["down a"]))

    def test_drained_node_serves_as_a_last_resort(self) -> None:
        self.hold_own()
        self.reconciler.failback.drain(("ip",))
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",), state=EligibilityState.UNFIT)
        self.clock.advance(1)
        assert_that(self.reconciler.systems["ip"].wanted, equal_to(frozenset("abc")))
        assert_that(self.state(), equal_to(EligibilityState.DRAINED))

    def test_drain_and_undrain_are_persisted(self) -> None:
        for expected in (True, False):
            (self.reconciler.failback.drain if expected else self.reconciler.failback.undrain)(
                ("ip",)
            )
            self.journal.close()
            self.journal.open()
            assert_that("ip" in self.journal.drained, equal_to(expected))

    def test_persisted_drain_applies_at_start(self) -> None:
        self.journal.remember_drain(["ip"], scope=None)
        self.reconciler.failback.start()
        self.wait()
        assert_that(self.state(), equal_to(EligibilityState.DRAINED))

    def test_repeated_command_records_one_event(self) -> None:
        for _ in range(2):
            self.reconciler.failback.drain(("ip",))
        assert_that(self.events().count("drained"), equal_to(1))
        self.reconciler.failback.undrain(("ip",))
        self.reconciler.failback.undrain(("ip",))
        assert_that(self.events().count("undrained"), equal_to(1))


class AllUnhealthyTests(FailbackCase):
    """No server is healthy."""

    def fail_all_checks(self) -> None:
        """Make all three nodes unhealthy."""
        self.hold_own()
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        self.peers.publish(
            "flip1", {"ip": {"b": Phase.HELD}}, ineligible=("ip",), state=EligibilityState.UNFIT
        )
        self.peers.publish("flip2", ineligible=("ip",), state=EligibilityState.UNFIT)
        self.clock.advance(0)

    def test_resources_stay_and_alarm_lasts_until_a_node_recovers(self) -> None:
        self.fail_all_checks()
        assert_that(
            self.reconciler.systems["ip"].owners, equal_to({"a": "me", "b": "flip1", "c": "flip2"})
        )
        assert_that(self.wait(5), empty())
        assert_that(
            self.reconciler.no_healthy_node.alarms["ip"],
            contains_string("stay"),
        )
        assert_that(self.events()[-1], equal_to("nobody-fit"))
        self.peers.publish("flip2")
        self.clock.advance(0)
        assert_that(self.reconciler.no_healthy_node.alarms, empty())
        assert_that(self.events()[-1], equal_to("fit"))
        assert_that(self.wait(0.1), equal_to(["down a"]))

    def test_node_that_awaits_its_first_check_does_not_end_the_alarm(self) -> None:
        self.fail_all_checks()
        self.peers.publish("flip2", ineligible=("ip",), state=EligibilityState.UNKNOWN)
        self.clock.advance(0)
        assert_that(self.reconciler.no_healthy_node.alarms, has_key("ip"))

    def test_resource_stays_with_its_current_not_its_default_owner(self) -> None:
        self.peers.publish(
            "flip1", {"ip": {"a": Phase.HELD}}, ineligible=("ip",), state=EligibilityState.UNFIT
        )
        self.peers.publish("flip2", ineligible=("ip",), state=EligibilityState.UNFIT)
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        self.act()
        assert_that(self.reconciler.systems["ip"].owners["a"], equal_to("flip1"))
        self.peers.accuse("flip1", "me", "flip2")
        self.clock.advance(0)
        assert_that(self.reconciler.systems["ip"].owners["a"], equal_to("me"))

    def test_release_policy_releases_until_recovery(self) -> None:
        self.build(all_unfit="release")
        self.fail_all_checks()
        assert_that(self.wait(), equal_to(["down a"]))
        self.succeed_all()
        assert_that(self.claims(), empty())
        self.recover()
        assert_that(self.wait(0.1)[:1], equal_to(["alive a"]))

    def test_divide_policy_keeps_the_default_placement(self) -> None:
        self.build(all_unfit="divide")
        self.fail_all_checks()
        assert_that(self.reconciler.systems["ip"].owners, equal_to(EVENLY))
        assert_that(self.reconciler.no_healthy_node.alarms, has_key("ip"))


class ReplicateTests(FailbackCase):
    """A replicated system, in which servers are independent."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build(type="replicate", data="a")

    def test_unhealthy_node_releases_without_a_next_owner(self) -> None:
        self.hold_own()
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        assert_that(self.wait(), equal_to(["down a"]))
        self.succeed_all()
        self.hooks.take_started()
        admit(self.reconciler.eligibility, UNFIT)
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_node_keeps_its_resources_if_all_are_unhealthy(self) -> None:
        self.hold_own()
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",), state=EligibilityState.UNFIT)
        exclude(self.reconciler.eligibility, UNFIT, None, ("ip",))
        assert_that(self.wait(5), empty())

    def test_flapping_node_keeps_its_resources(self) -> None:
        self.hold_own()
        exclude(self.reconciler.eligibility, "flapping", None, ("ip",), EligibilityState.FAILING)
        assert_that(self.wait(5), empty())
