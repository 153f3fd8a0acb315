"""Tests for `flip.reconciler.reconciler`."""

from __future__ import annotations

import time

from hamcrest import (
    assert_that,
    calling,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_length,
    less_than,
    raises,
    string_contains_in_order,
)
from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import Status
from flip.errors import CannotRelease
from flip.process.programs.call import HookCall, HookResult
from tests.support.configuration import config, system
from tests.support.matchers import not_
from tests.unit.reconciler.case import DELAY, ReconcilerTestCase

LO0 = '{"interface": "lo0"}'
OTHER = b"zzzzzzzz"
PATIENCE = 5.0


class StartTests(ReconcilerTestCase):
    """From the start to the first hook."""

    def test_recorded_resources_are_claimed_at_once_and_handled_when_ready(self) -> None:
        self.build(left=(Held("ip", "b", Phase.HELD, ("x",), LO0, ("b",)),))
        assert_that([self.claims(), self.wait(60)], equal_to([{"b": "UNSURE"}, []]))
        self.act()
        assert_that(self.hooks.take_started(), contains_inanyorder("alive a", "down b"))

    def test_claim_is_published_before_the_hook(self) -> None:
        seen: list[dict[str, str]] = []
        run = self.hooks.run

        def see(call: HookCall) -> Deferred[HookResult]:
            seen.append(self.claims())
            return run(call)

        self.patch(self.hooks, "run", see)
        self.act()
        assert_that(seen, equal_to([{"a": "TAKING"}]))

    def test_first_acquisition_waits_for_the_delay(self) -> None:
        """Nodes that start together then cause only one placement."""
        self.membership.become(has_quorum=True, ready=True)
        assert_that(self.wait(DELAY - 0.01), empty())
        assert_that(self.wait(0.01), equal_to(["alive a"]))

    def test_node_without_a_state_database_claims_everything_as_unsure(self) -> None:
        self.build(clean=False)
        assert_that(self.claims(), equal_to(dict.fromkeys("abc", "UNSURE")))

    def test_arbiter_runs_no_hooks_and_claims_nothing(self) -> None:
        self.build(config(servers={"me": (), "flip1": ("ip",), "flip2": ("ip",)}))
        self.act()
        self.peers.accuse("flip1", "me", "flip2")
        self.membership.find_down()
        assert_that([self.wait(1), self.reconciler.claims()], equal_to([[], {}]))

    def test_unconfigured_resources_are_released_with_the_recorded_hook(self) -> None:
        old = Held("gone", "x", Phase.HELD, ("/old/down",), "{}", ("x",))
        renamed = Held("ip", "z", Phase.HELD, ("/old/down",), "{}", ("z",))
        self.build(left=(old, renamed))
        assert_that(
            [self.claims("gone"), self.claims()], equal_to([{"x": "UNSURE"}, {"z": "UNSURE"}])
        )
        self.act()
        for _ in range(2):
            self.clock.advance(0)
            call = next(
                call
                for call in self.hooks.calls
                if call.datum in "xz" and (call.system, call.datum) in self.hooks.running
            )
            assert_that(call.hook.argv, equal_to(("/old/down",)))
            self.hooks.succeed(call.datum, call.system)
        self.clock.advance(0)
        assert_that([self.claims("gone"), self.claims()], equal_to([{}, {"a": "TAKING"}]))


class FailoverTests(ReconcilerTestCase):
    """Peers fail and return."""

    def test_resources_of_a_down_peer_are_acquired_at_once(self) -> None:
        self.hold_own()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.peers.accuse("flip1", "me", "flip2")
        assert_that(self.wait(), equal_to(["alive b"]))

    def test_failback_waits_for_an_active_peer_and_notifies_it(self) -> None:
        self.hold_own()
        self.peers.accuse("flip1", "me", "flip2")
        self.wait()
        self.succeed_all()
        self.peers.publish("flip1", incarnation=2, status=Status.JOINING)
        assert_that(self.wait(1), empty())
        self.peers.publish("flip1", incarnation=2)
        assert_that(self.wait(DELAY), equal_to(["down b"]))
        self.membership.concerned.clear()
        self.succeed_all()
        assert_that(self.membership.concerned, has_item("flip1"))

    def test_nothing_is_acquired_or_released_without_quorum(self) -> None:
        self.hold_own()
        self.membership.become(has_quorum=False, ready=False)
        self.peers.accuse("flip1", "me", "flip2")
        assert_that([self.wait(60), self.claims()], equal_to([[], {"a": "HELD"}]))

    def test_release_on_isolation_releases_then_reacquires_with_quorum(self) -> None:
        self.build(on_isolation="release")
        self.hold_own()
        self.membership.become(has_quorum=False, ready=False)
        assert_that(self.wait(self.config.ping_timeout - 0.1), empty())
        with capturedLogs() as logs:
            assert_that(self.wait(0.1), equal_to(["down a"]))
        assert_that(logs, has_length(1))
        self.succeed_all()
        assert_that(self.claims(), empty())
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))

    def test_resource_is_reacquired_if_quorum_returns_during_down(self) -> None:
        self.build(on_isolation="release")
        self.hold_own()
        self.membership.become(has_quorum=False, ready=False)
        assert_that(self.wait(2), equal_to(["down a"]))
        self.act()
        self.hooks.succeed("a")
        assert_that(self.wait(), equal_to(["alive a"]))


class FailingTests(ReconcilerTestCase):
    """R3: a node on which `alive` does not work."""

    def fail_alive(self, datum: str, times: int) -> None:
        for attempt in range(times):
            self.hooks.fail(datum)
            self.clock.advance(0.5 * 2**attempt)
            self.clock.advance(0)

    def setUp(self) -> None:
        super().setUp()
        self.act()
        self.hooks.take_started()

    def test_three_failures_make_the_node_ineligible_and_release(self) -> None:
        self.fail_alive("a", 3)
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))
        assert_that(self.hooks.take_started()[-1], equal_to("down a"))
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))
        self.succeed_all()
        assert_that([self.claims(), self.wait(50)], equal_to([{}, []]))
        failures = self.reconciler.systems["ip"].failures()
        assert_that(failures["a"], contains_string("exit status 1"))
        kinds = [event.kind for event in self.journal.events(10)]
        assert_that(kinds, equal_to(["failed", "gave-up"]))

    def test_node_tries_again_after_retry_after(self) -> None:
        self.fail_alive("a", 3)
        self.succeed_all()
        self.hooks.take_started()
        assert_that(self.wait(60) + self.wait(DELAY), equal_to(["alive a"]))
        assert_that(self.membership.own.record.ineligible, empty())
        self.succeed_all()
        assert_that(self.reconciler.systems["ip"].failures(), empty())

    def test_retry_command_tries_again_at_once(self) -> None:
        self.fail_alive("a", 3)
        self.succeed_all()
        self.hooks.take_started()
        self.reconciler.retry("ip")
        assert_that(self.wait(DELAY), equal_to(["alive a"]))

    def test_only_eligible_node_keeps_trying(self) -> None:
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",))
        self.clock.advance(0)
        self.fail_alive("a", 4)
        assert_that(self.membership.own.record.ineligible, empty())
        assert_that(self.hooks.take_started().count("alive a"), equal_to(4))

    def test_node_gives_up_once_a_peer_is_eligible(self) -> None:
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",))
        self.clock.advance(0)
        self.fail_alive("a", 4)
        self.peers.publish("flip1")
        self.clock.advance(DELAY)
        self.fail_alive("a", 1)
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))

    def test_node_tries_again_if_all_peers_become_ineligible(self) -> None:
        self.fail_alive("a", 3)
        self.succeed_all()
        self.hooks.take_started()
        for other in ("flip1", "flip2"):
            self.peers.publish(other, ineligible=("ip",))
        assert_that(self.wait(DELAY), equal_to(["alive a"]))

    def test_giving_up_is_logged_once_for_many_data_points(self) -> None:
        self.build(data=[f"d{number}" for number in range(12)])
        self.act()
        with capturedLogs() as logs:
            for _ in range(3):
                for name, datum in list(self.hooks.running):
                    self.hooks.fail(datum, name)
                self.clock.advance(2)
        gave_up = [event for event in logs if "take over" in formatEvent(event)]
        assert_that(gave_up, has_length(1))
        assert_that(self.reconciler.systems["ip"].failures(), has_length(4))

    def test_replicated_system_keeps_trying(self) -> None:
        self.build(type="replicate", data="a")
        self.act()
        self.fail_alive("a", 4)
        assert_that(self.membership.own.record.ineligible, empty())


class ConfigurationTests(ReconcilerTestCase):
    """R7: different configurations do not fight."""

    def test_mismatch_raises_one_alarm_and_its_end_is_logged(self) -> None:
        self.hold_own()
        with capturedLogs() as logs:
            self.peers.publish("flip1", digest=OTHER)
            self.wait()
            self.peers.publish("flip1", digest=OTHER)
            self.wait()
        (line,) = [formatEvent(event) for event in logs]
        assert_that(line, string_contains_in_order("mismatch", "flip1", " me"))
        assert_that(self.reconciler.config_mismatch.alarm, equal_to(line))
        with capturedLogs() as logs:
            self.peers.publish("flip1")
            self.wait()
        assert_that(formatEvent(logs[0]), contains_string("same configuration again"))
        assert_that(self.reconciler.config_mismatch.alarm, equal_to(""))

    def test_outranked_node_keeps_its_resources_and_acquires_none(self) -> None:
        self.hold_own()
        self.peers.publish("flip2", config_version=1, digest=OTHER)
        self.peers.accuse("flip1", "me", "flip2")
        assert_that([self.wait(1), self.claims()], equal_to([[], {"a": "HELD"}]))

    def test_outranked_node_yields_to_a_claim(self) -> None:
        self.hold_own()
        self.peers.publish("flip2", {"ip": {"a": Phase.TAKING}}, config_version=1, digest=OTHER)
        assert_that(self.wait(), equal_to(["down a"]))

    def test_planning_node_claims_first_and_acquires_after_the_release(self) -> None:
        self.build(config(system(data="abc", remove_on_start=False), config_version=1))
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD}}, digest=OTHER)
        self.act()
        assert_that(self.claims()["a"], equal_to("TAKING"))
        assert_that(self.hooks.take_started(), not_(has_item("alive a")))
        self.peers.publish("flip2", digest=OTHER)
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_release_by_an_outdated_peer_is_relayed_to_the_next_owner(self) -> None:
        self.build(config(system(data="abc", remove_on_start=False), config_version=1))
        self.peers.publish("flip2", {"ip": {"b": Phase.HELD}}, digest=OTHER)
        self.act()
        self.membership.concerned.clear()
        self.peers.publish("flip2", digest=OTHER)
        assert_that(self.membership.concerned, equal_to(["flip1"]))

    def test_release_by_a_broken_node_is_sent_to_the_stand_in_first(self) -> None:
        self.build(config(system(data="abc", remove_on_start=False), config_version=1))
        self.peers.publish("flip1", config_version=1)
        self.peers.publish("flip2", digest=OTHER)
        self.act()
        self.succeed_all()
        self.hooks.take_started()
        self.reconciler.eligibility.add(ExclusionCause.NOT_READY)
        assert_that(self.wait(), contains_inanyorder("down a", "down c"))
        self.membership.concerned.clear()
        self.succeed_all()
        assert_that(self.membership.concerned, equal_to(["flip1"]))

    def test_node_serves_for_an_outdated_peer_until_it_catches_up(self) -> None:
        self.build(config(system(data="abc", remove_on_start=False), config_version=1))
        self.peers.publish("flip1", config_version=1)
        self.peers.publish("flip2", digest=OTHER)
        self.act()
        assert_that(self.hooks.take_started(), contains_inanyorder("alive a", "alive c"))
        self.succeed_all()
        self.peers.publish("flip2", status=Status.JOINING, incarnation=2, config_version=1)
        assert_that(self.wait(1), empty())
        self.peers.publish("flip2", incarnation=2, config_version=1)
        assert_that(self.wait(1), equal_to(["down c"]))

    def test_outdated_peer_keeps_its_assigned_resource(self) -> None:
        self.build(config(system(data="abc", remove_on_start=False), config_version=1))
        self.peers.publish("flip1", config_version=1)
        self.peers.publish("flip2", {"ip": {"c": Phase.HELD}}, digest=OTHER)
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))


class FlappingTests(ReconcilerTestCase):
    """R8: a node that is voted down repeatedly leaves its resources to a peer for a while."""

    def find_down(self) -> tuple[str, ...]:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.membership.find_down()
        self.clock.advance(0)
        return self.membership.own.record.ineligible

    def test_single_failure_causes_no_exclusion(self) -> None:
        assert_that(self.find_down(), empty())

    def test_repeated_failures_cause_growing_exclusions(self) -> None:
        self.hold_own()
        self.find_down()
        for seconds in (1, 2, 4, 8, 16, 32, 60, 60):
            assert_that(self.find_down(), equal_to(("ip",)))
            self.clock.advance(seconds - 0.1)
            assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))
            self.clock.advance(0.2)
            assert_that(self.membership.own.record.ineligible, empty())
        events = [event for event in self.journal.events(99) if event.kind == "flapping"]
        assert_that(events, has_length(8))

    def test_active_node_is_excluded_too(self) -> None:
        """Its resources have moved, and must not move back yet."""
        self.hold_own()
        self.find_down()
        assert_that(self.find_down(), equal_to(("ip",)))

    def test_late_votes_are_counted_but_do_not_exclude_an_active_node(self) -> None:
        self.find_down()
        self.hold_own()
        own = self.membership.own.record.incarnation
        self.membership.roster.accuse("me", own, ("flip1",))
        assert_that(self.membership.own.record.incarnation, equal_to(own + 1))
        self.membership.roster.accuse("me", own, ("flip1", "flip2"))
        assert_that(
            [self.wait(), self.membership.own.record.ineligible], equal_to([["alive a"], ()])
        )
        self.membership.become(has_quorum=False, ready=False)
        assert_that(self.find_down(), equal_to(("ip",)))
        assert_that(self.journal.downs_since(600), equal_to(3))

    def test_votes_received_after_a_stall_are_not_late(self) -> None:
        self.find_down()
        self.hold_own()
        own = self.membership.own.record.incarnation
        self.membership.roster.accuse("me", own, ("flip1",))
        self.membership.check_stall = lambda: self.membership.become(  # type: ignore[method-assign]
            has_quorum=False, ready=False
        )
        self.membership.roster.accuse("me", own, ("flip1", "flip2"))
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))

    def test_late_votes_exclude_a_node_that_is_not_yet_active(self) -> None:
        self.find_down()
        own = self.membership.own.record.incarnation
        self.membership.roster.accuse("me", own, ("flip1",))
        self.membership.roster.accuse("me", own, ("flip1", "flip2"))
        self.act()
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))

    def test_failures_over_ten_minutes_apart_cause_no_exclusion(self) -> None:
        self.find_down()
        self.clock.advance(601)
        assert_that(self.find_down(), empty())


class OverdueSyncTests(ReconcilerTestCase):
    """Peers must not wait for a node that has quorum but cannot finish its sync."""

    def test_node_is_ineligible_until_it_is_ready(self) -> None:
        self.membership.become(has_quorum=True, ready=False)
        self.clock.advance(2 * (self.config.ping_timeout + self.config.gossip_interval))
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))
        self.act()
        assert_that(self.membership.own.record.ineligible, empty())


class ForcedReleaseTests(ReconcilerTestCase):
    """An operator's last resort."""

    def test_forced_release_drops_the_claim_and_records_an_event(self) -> None:
        self.hold_own()
        self.reconciler.release_all()
        self.wait()
        self.hooks.fail("a")
        with capturedLogs() as logs:
            self.reconciler.force_release("ip", "a")
        self.clock.advance(0)
        assert_that(self.claims(), empty())
        (event,) = self.journal.events(1)
        assert_that((event.kind, event.about.data), equal_to(("forsaken", ("a",))))
        assert_that(formatEvent(logs[0]), equal_to(event.text))

    def test_forced_release_drops_an_orphan(self) -> None:
        self.build(left=(Held("gone", "x", Phase.HELD, ("/old/down",), "{}", ("x",)),))
        self.reconciler.force_release("gone", "x")
        self.clock.advance(0)
        assert_that([self.claims("gone"), self.journal.held()], equal_to([{}, []]))

    def test_held_or_unclaimed_data_point_is_refused(self) -> None:
        self.hold_own()
        refused = raises(CannotRelease, "'held'")
        assert_that(calling(self.reconciler.force_release).with_args("ip", "a"), refused)
        for name, datum in (("ip", "b"), ("ip", "?"), ("?", "a")):
            refused = raises(CannotRelease, "not claimed")
            assert_that(calling(self.reconciler.force_release).with_args(name, datum), refused)


class SizeTests(ReconcilerTestCase):
    """A system of ten thousand data points."""

    def test_failover_of_thousands_of_data_points_is_fast(self) -> None:
        """No part of a pass may take quadratic time."""
        self.build(data=[f"d{number}" for number in range(10_000)])
        self.act()
        phases = dict.fromkeys(self.config.systems["ip"].data[1::3], Phase.HELD)
        began = time.process_time()
        self.peers.publish("flip1", {"ip": phases})
        self.clock.advance(0)
        self.peers.accuse("flip1", "me", "flip2")
        self.clock.advance(0)
        assert_that(time.process_time() - began, less_than(2.0))
        assert_that(len(self.claims()), equal_to(5000))


class StopTests(ReconcilerTestCase):
    def test_no_timer_is_left_or_started_after_stop(self) -> None:
        self.hold_own()
        self.peers.accuse("flip1", "me", "flip2")
        self.wait()
        self.hooks.fail("b")
        self.peers.publish("flip1", incarnation=2)
        self.membership.find_down()
        self.membership.find_down()
        self.membership.become(has_quorum=False, ready=False)
        self.clock.advance(0)
        self.reconciler.stop()
        self.peers.accuse("flip2", "me", "flip1")
        self.membership.become(has_quorum=True, ready=True)
        assert_that(self.clock.getDelayedCalls(), empty())
