"""Tests for `flip.reconciler.per_system.system`."""

from __future__ import annotations

from typing import Any

from hamcrest import (
    assert_that,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    has_length,
    less_than_or_equal_to,
)
from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from flip.errors import HookFailed
from flip.process.programs.call import HookCall, HookResult
from flip.reconciler.local.hook_queue import BACKLOG, FEWEST, LINGER, MOST, PATIENCE, SHARE
from flip.reconciler.per_system.attempts import Attempts
from tests.support.configuration import config, system
from tests.support.matchers import has_entries
from tests.unit.addresses.case import addresses
from tests.unit.reconciler.fakes import HOOKS, phases
from tests.unit.reconciler.system_case import SystemTestCase

LO0 = '{"interface": "lo0"}'
BRIEF = 0.5  # seconds until a hook that failed once is tried again


class AcquisitionTests(SystemTestCase):
    """From assigned to held."""

    def test_claim_is_made_and_recorded_before_the_hook(self) -> None:
        self.placement.owners, self.placement.wanted = {"a": "me"}, frozenset("a")
        self.reconciler.gates.acting = True
        self.reconciler.mark("a")
        self.reconciler.consider()
        assert_that([self.hooks.started, self.claims()], equal_to([[], {"a": "TAKING"}]))
        assert_that(phases(self.journal), equal_to({"a": "TAKING"}))
        self.reconciler.run_hooks()
        assert_that(self.hooks.started, equal_to(["alive a"]))

    def test_resource_is_held_only_after_alive_succeeds(self) -> None:
        self.want("a")
        assert_that(self.claims(), equal_to({"a": "TAKING"}))
        self.hooks.succeed("a")
        assert_that(self.claims(), equal_to({"a": "HELD"}))
        assert_that(phases(self.journal), equal_to({"a": "HELD"}))
        assert_that(self.settle(), empty())

    def test_hook_call_carries_all_arguments(self) -> None:
        self.want("a")
        (call,) = self.hooks.calls
        arguments = (call.hook, call.event, call.system, call.datum, call.config, call.node)
        assert_that(arguments, equal_to((HOOKS["alive"], "alive", "ip", "a", LO0, "me")))
        assert_that(call.timeout, equal_to(10.0))

    def test_acquisition_waits_until_a_peer_drops_its_claim(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.RELEASING}})
        assert_that([self.want("a"), self.claims()], equal_to([[], {}]))
        self.peers.publish("flip1")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_peer_with_unknown_claims_blocks_until_it_is_down(self) -> None:
        self.peers.publish("flip2", {"ip": {"b": Phase.HELD}}, hidden=True)
        assert_that(self.want("a"), empty())
        self.peers.accuse("flip2", "me", "flip1")
        self.reconciler.mark_all()
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_nothing_is_acquired_until_the_node_is_active(self) -> None:
        self.acting = False
        assert_that([self.want("a"), self.claims()], equal_to([[], {}]))
        self.acting = True
        self.reconciler.mark_all()
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_hooks_obey_the_concurrency_limit_and_priority(self) -> None:
        """The order is `alive`, `down`, then cleanup."""
        self.build(data="abcdef", hook_concurrency=2)
        self.reconciler.remember([self.record("a"), self.record("b")], complete=True)
        started = self.want("c", "d")
        while self.hooks.running:
            assert_that(len(self.hooks.running), less_than_or_equal_to(2))
            self.hooks.succeed(next(iter(self.hooks.running))[1])
            started += self.settle()
        expected = ["alive c", "alive d", "down a", "down b", "down e", "down f"]
        assert_that(started, equal_to(expected))

    def test_new_and_known_data_points_start_in_configuration_order(self) -> None:
        self.build(data=("a", "b", "c"))
        self.reconciler.claim_unsure(["b"])
        self.reconciler._due.take()
        assert_that(self.want("a", "b", "c"), equal_to(["alive a", "alive b", "alive c"]))

    def test_unkillable_hooks_block_only_their_own_data_points(self) -> None:
        self.build(data="abcd", hook_concurrency=2)
        self.reconciler.remember([self.record("d")], complete=True)
        assert_that(self.want("a", "b", "c"), equal_to(["alive a", "alive b"]))
        self.clock.advance(60)
        assert_that(self.settle(), equal_to(["alive c", "down d"]))
        assert_that(phases(self.journal), has_entries(a="TAKING", b="TAKING"))

    def record(self, datum: str) -> Held:
        return Held("ip", datum, Phase.HELD, ("/hooks/down",), LO0, (datum,))


class ManyAddressesTests(SystemTestCase):
    """Provided addresses need no process, but one huge batch would delay all of them."""

    def setUp(self) -> None:
        super().setUp()
        self.data = [f"10.0.0.{n}" for n in range(SHARE + FEWEST)]
        self.build(addresses(self.data))

    def test_addresses_start_as_earlier_ones_complete(self) -> None:
        assert_that(self.want(*self.data), has_length(SHARE))
        for datum in self.data[:7]:
            self.hooks.succeed(datum)
        assert_that(self.settle(), has_length(7))

    def test_no_more_are_claimed_while_the_provider_is_busy(self) -> None:
        added = Deferred()
        self.patch(Attempts, "provided", True)
        self.hooks.run_all = lambda calls: Deferred() if added.called else added
        self.reconciler._attempts._provider = self.hooks
        self.want(*self.data)
        assert_that(self.reconciler.claims(), has_length(SHARE))
        added.callback([HookResult(0.0)] * SHARE)
        self.settle()
        assert_that(self.reconciler.claims(), has_length(len(self.data)))

    def test_no_pass_runs_between_claiming_a_full_batch_and_its_results(self) -> None:
        self.hooks.run_all = lambda calls: Deferred()
        self.reconciler._attempts._provider = self.hooks
        self.want(*self.data)
        assert_that(self.passes, equal_to(1))

    def test_a_batch_that_leaves_the_provider_idle_is_followed_by_the_next(self) -> None:
        self.hooks.run_all = lambda calls: Deferred()
        self.reconciler._attempts._provider = self.hooks
        self.want(*self.data[SHARE:])
        assert_that(list(self.reconciler.claims()), equal_to(self.data[SHARE:]))

    def test_pending_handovers_limit_further_releases(self) -> None:
        self.want(*self.data)
        while self.hooks.running:
            self.hooks.succeed(next(iter(self.hooks.running))[1])
            self.settle()
        first = self.data[:FEWEST]
        assert_that(self.want(), equal_to([f"down {datum}" for datum in first]))
        for datum in first:
            self.hooks.succeed(datum)
        assert_that(self.settle(), empty())
        self.peers.publish("flip1", {"ip": dict.fromkeys(first[:9], Phase.HELD)})
        assert_that(self.settle(), has_length(9))
        assert_that(self.wait(PATIENCE), has_length(FEWEST - 9), "the next owner never acquires")

    def test_shutdown_stops_waiting_for_next_owners(self) -> None:
        self.reconciler._handover.hurry()
        self.clock.advance(LINGER)
        self.want(*self.data)
        while self.hooks.running:
            self.hooks.succeed(next(iter(self.hooks.running))[1])
            self.settle()
        self.want()
        for datum in self.data[:FEWEST]:
            self.hooks.succeed(datum)
        assert_that(self.settle(), has_length(FEWEST))


class ResultBacklogTests(SystemTestCase):
    """Unserved addresses go ahead of the bookkeeping for those that already answer."""

    def begin(self, batches: int = 2, wanted: int | None = None, **settings: Any) -> None:
        self.data = [f"10.0.{batch}.{n}" for batch in range(batches) for n in range(SHARE)]
        self.build(addresses(self.data, **settings))
        self.batches: list[tuple[Deferred, int]] = []
        self.hooks.run_all = self.run_all
        self.reconciler._attempts._provider = self.hooks
        self.want(*self.data[:wanted])

    def run_all(self, calls: list[HookCall]) -> Deferred:
        self.batches.append((Deferred(), len(calls)))
        return self.batches[-1][0]

    def finish(self, *errors: HookFailed) -> None:
        done, count = self.batches.pop(0)
        done.callback([HookResult(0.0)] * (count - len(errors)) + [*errors])
        self.settle()

    def assert_held(self, count: int) -> None:
        assert_that([*phases(self.journal).values()].count("HELD"), equal_to(count))

    def test_results_wait_for_the_last_batch(self) -> None:
        self.begin()
        self.finish()
        assert_that(phases(self.journal), equal_to(dict.fromkeys(self.data, "TAKING")))
        self.finish()
        self.assert_held(2 * SHARE)

    def test_the_backlog_is_bounded(self) -> None:
        self.begin(BACKLOG + 2)
        for _ in range(BACKLOG + 1):
            self.finish()
        self.assert_held(SHARE)

    def test_a_batch_of_a_handover_does_not_wait(self) -> None:
        self.begin(wanted=MOST)
        self.want(*self.data)
        self.finish()
        self.assert_held(MOST)

    def test_a_failure_does_not_wait(self) -> None:
        self.begin()
        self.finish(HookFailed("address: refused"))
        assert_that(self.reconciler.failures(), has_length(1))

    def test_an_exclusive_system_does_not_wait(self) -> None:
        self.begin(exclusive=True)
        self.finish()
        self.assert_held(SHARE)

    def test_an_earlier_result_does_not_hide_a_loss(self) -> None:
        self.begin()
        self.finish()
        self.reconciler.lose(self.data[:1])
        assert_that(self.reconciler.claims()[self.data[0]], equal_to(Phase.UNSURE))

    def test_nothing_waits_after_a_stop(self) -> None:
        self.begin()
        self.finish()
        self.scheduler.stop()
        self.reconciler.stop()
        self.assert_held(SHARE)
        self.finish()
        self.assert_held(2 * SHARE)


class SimultaneousClaimTests(SystemTestCase):
    """R2: a peer may be acquiring the same data point at the same time."""

    def setUp(self) -> None:
        super().setUp()
        self.checked = False
        self.patch(self.conflict_check, "is_complete", lambda system, datum: self.checked)

    def complete_check(self) -> list[str]:
        """Complete the conflict check and return the hooks that were started."""
        self.checked = True
        self.reconciler.mark_all()
        return self.settle()

    def test_alive_waits_for_the_conflict_check(self) -> None:
        assert_that(self.want("a"), empty())
        assert_that(self.claims(), equal_to({"a": "TAKING"}))
        assert_that(self.complete_check(), equal_to(["alive a"]))

    def test_first_server_keeps_its_claim_until_the_rival_withdraws(self) -> None:
        self.want("a")
        self.peers.publish("flip1", {"ip": {"a": Phase.TAKING}})
        assert_that((self.complete_check(), self.claims()), equal_to(([], {"a": "TAKING"})))
        self.peers.publish("flip1")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_later_server_withdraws_until_the_rival_does(self) -> None:
        servers = dict.fromkeys(("flip1", "flip2", "me"), ("ip",))
        self.build(config(system(), servers=servers))
        self.patch(self.conflict_check, "is_complete", lambda system, datum: self.checked)
        self.want("a")
        self.peers.publish("flip1", {"ip": {"a": Phase.TAKING}})
        assert_that((self.complete_check(), self.claims()), equal_to(([], {})))
        self.peers.publish("flip1")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_started_alive_continues_despite_a_rival_claim(self) -> None:
        """The rival has not started, so it sees this claim and waits."""
        self.checked = True
        assert_that(self.want("a"), equal_to(["alive a"]))
        self.peers.publish("flip1", {"ip": {"a": Phase.TAKING}})
        self.hooks.succeed("a")
        assert_that((self.settle(), self.claims()), equal_to(([], {"a": "HELD"})))


class ReleasingTests(SystemTestCase):
    """From held to unclaimed."""

    def test_claim_and_record_are_dropped_only_after_down(self) -> None:
        self.hold("a", "b")
        assert_that(self.want("a"), equal_to(["down b"]))
        assert_that(self.claims(), equal_to({"a": "HELD", "b": "RELEASING"}))
        self.hooks.succeed("b")
        assert_that(self.claims(), equal_to({"a": "HELD"}))
        assert_that(
            [self.reconciler.dropped, phases(self.journal)], equal_to([["b"], {"a": "HELD"}])
        )

    def test_failing_down_keeps_the_claim_and_is_retried_with_backoff(self) -> None:
        self.hold("a")
        self.want()
        for pause in (0.5, 1, 2, 4, 8, 16, 30, 30):
            self.hooks.fail("a")
            assert_that(self.claims(), equal_to({"a": "RELEASING"}))
            assert_that(self.reconciler.failures()["a"], contains_string("down: "))
            assert_that(self.wait(pause - 0.01), empty())
            assert_that(self.wait(0.02), equal_to(["down a"]))
        self.hooks.succeed("a")
        assert_that([self.claims(), self.reconciler.failures()], equal_to([{}, {}]))

    def test_resource_is_kept_until_the_next_owner_is_ready(self) -> None:
        self.hold("a")
        self.roster.subscribe(lambda change: self.reconciler.mark_all())
        self.peers.publish("flip1", status=Status.JOINING)
        assert_that(self.want(), empty())
        self.peers.publish("flip1", status=Status.ACTIVE)
        assert_that(self.settle(), equal_to(["down a"]))

    def test_stopping_node_releases_without_quorum_and_acquires_nothing(self) -> None:
        self.hold("a")
        self.acting, self.reconciler.ending = False, True  # as `look` sets them
        self.reconciler.mark_all()
        assert_that(self.settle(), equal_to(["down a"]))
        self.hooks.succeed("a")
        self.acting = True
        assert_that([self.want("a", "b"), self.claims()], equal_to([[], {}]))


class ReassignmentTests(SystemTestCase):
    """Hooks of one data point never overlap, and the latest placement wins."""

    def test_down_follows_alive_if_unassigned_meanwhile(self) -> None:
        self.want("a")
        assert_that(self.want(), empty())
        self.hooks.succeed("a")
        assert_that(self.settle(), equal_to(["down a"]))

    def test_two_reassignments_during_alive_need_no_hook(self) -> None:
        self.want("a")
        self.want()
        self.want("a")
        self.hooks.succeed("a")
        assert_that([self.settle(), self.claims()], equal_to([[], {"a": "HELD"}]))

    def test_alive_follows_down_if_reassigned_meanwhile(self) -> None:
        self.hold("a")
        self.want()
        assert_that(self.want("a"), empty())
        self.hooks.succeed("a")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_reassignment_after_a_failed_down_runs_alive_at_once(self) -> None:
        self.hold("a")
        self.want()
        self.hooks.fail("a")
        assert_that(self.want("a"), equal_to(["alive a"]))

    def test_queued_hook_is_skipped_if_no_longer_needed(self) -> None:
        self.build(hook_concurrency=1)
        self.want("a", "b")
        (waiting,) = {"a", "b"} - {datum for _, datum in self.hooks.running}
        (first,) = {"a", "b"} - {waiting}
        assert_that(self.want(first), empty())
        self.hooks.succeed(first)
        assert_that([self.settle(), self.claims()], equal_to([[], {first: "HELD"}]))


class FailureTests(SystemTestCase):
    """R3: a hook that fails."""

    def fail_often(self, times: int) -> None:
        self.want("a")
        for count in range(times):
            self.hooks.fail("a")
            self.settle()
            if count < times - 1:
                assert_that(self.wait(BRIEF * 2**count), equal_to(["alive a"]))

    def test_failed_alive_is_reported_and_retried(self) -> None:
        self.want("a")
        self.hooks.fail("a")
        reason = "alive: (exit status 1)"
        assert_that(self.reconciler.failures(), equal_to({"a": reason}))
        assert_that(self.claims(), equal_to({"a": "TAKING"}))
        assert_that(self.wait(BRIEF), equal_to(["alive a"]))
        self.hooks.succeed("a")
        assert_that([self.claims(), self.reconciler.failures()], equal_to([{"a": "HELD"}, {}]))

    def test_node_gives_up_after_three_failures_and_releases(self) -> None:
        self.fail_often(3)
        assert_that(self.quarantine.reported, equal_to(["a"]))
        assert_that(self.want(), equal_to(["down a"]))
        self.hooks.succeed("a")
        assert_that(self.claims(), empty())
        assert_that(self.reconciler.failures(), has_entries(a=contains_string("alive: ")))

    def test_alive_is_retried_if_no_peer_can_take_over(self) -> None:
        self.quarantine.yields = False
        self.fail_often(5)
        assert_that(
            [self.quarantine.reported, self.claims()], equal_to([["a"] * 3, {"a": "TAKING"}])
        )
        assert_that(self.wait(30), equal_to(["alive a"]))

    def test_failure_is_reported_until_alive_succeeds(self) -> None:
        self.fail_often(3)
        self.want()
        self.hooks.succeed("a")
        self.settle()
        self.want("a")
        assert_that(self.reconciler.failures(), has_length(1))
        self.hooks.succeed("a")
        assert_that(self.reconciler.failures(), empty())

    def test_failed_down_keeps_the_claim_after_giving_up(self) -> None:
        self.fail_often(3)
        self.want()
        self.hooks.fail("a")
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))
        assert_that(self.reconciler.failures(), has_entries(a=contains_string("down: ")))

    def test_retry_command_runs_at_once_and_resets_the_count(self) -> None:
        self.fail_often(3)
        self.reconciler.retry()
        assert_that(self.settle(), equal_to(["alive a"]))
        self.hooks.fail("a")
        assert_that(self.quarantine.reported, equal_to(["a"]))
        assert_that(self.wait(BRIEF), equal_to(["alive a"]))

    def test_failed_alive_is_retried_without_quorum(self) -> None:
        """R1: a node without quorum completes what it began."""
        self.want("a")
        self.hooks.fail("a")
        self.acting = False
        assert_that(self.wait(BRIEF), equal_to(["alive a"]))
        self.hooks.succeed("a")
        assert_that(self.claims(), equal_to({"a": "HELD"}))

    def test_failed_down_is_retried_without_quorum(self) -> None:
        """R1: a node without quorum completes what it began."""
        self.hold("a")
        self.want()
        self.hooks.fail("a")
        self.acting = False
        assert_that(self.wait(BRIEF), equal_to(["down a"]))

    def test_unexpected_runner_failure_is_logged_and_retried(self) -> None:
        self.want("a")
        self.hooks.running.pop(("ip", "a")).errback(ZeroDivisionError("what"))
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(self.wait(BRIEF), equal_to(["alive a"]))

    def test_synchronous_runner_exception_is_logged_and_retried(self) -> None:
        broken = self.patch(self.hooks, "run", self.explode)
        self.want("a")
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        broken.restore()
        assert_that(self.wait(BRIEF), equal_to(["alive a"]))

    def explode(self, call: HookCall) -> Deferred[HookResult]:
        raise ZeroDivisionError("what")


class AnnouncingTests(SystemTestCase):
    """R6: re-announcement to the neighbours."""

    def test_announcement_runs_alive_under_the_same_claim(self) -> None:
        self.hold("a")
        self.reconciler.announce("ab")
        assert_that([self.settle(), self.claims()], equal_to([["alive a"], {"a": "HELD"}]))
        self.hooks.succeed("a")
        assert_that(self.settle(), empty())

    def test_announcement_during_alive_runs_it_again(self) -> None:
        self.want("a")
        self.reconciler.announce("a")
        self.hooks.succeed("a")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_pending_announcements_are_merged(self) -> None:
        self.hold("a")
        for _ in range(3):
            self.reconciler.announce("a")
        assert_that(self.settle(), equal_to(["alive a"]))
        self.hooks.succeed("a")
        assert_that(self.settle(), empty())

    def test_resource_being_released_is_not_announced(self) -> None:
        self.hold("a")
        self.want()
        self.reconciler.announce("a")
        self.hooks.succeed("a")
        assert_that(self.settle(), empty())

    def test_release_supersedes_a_pending_announcement(self) -> None:
        self.hold("a")
        self.reconciler.announce("a")
        assert_that(self.want(), equal_to(["down a"]))
        self.hooks.succeed("a")
        assert_that(self.settle(), empty())

    def test_announcement_waits_for_quorum(self) -> None:
        self.hold("a")
        self.acting = False
        self.reconciler.announce("a")
        assert_that(self.settle(), empty())
        self.acting = True
        self.reconciler.mark_all()
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_failed_announcement_is_retried_even_without_quorum(self) -> None:
        self.hold("a")
        self.reconciler.announce("a")
        self.settle()
        self.hooks.fail("a")
        self.acting = False
        assert_that([self.wait(BRIEF), self.claims()], equal_to([["alive a"], {"a": "HELD"}]))


class RecoveryTests(SystemTestCase):
    """R4: resources of a previous run."""

    def record(self, datum: str, config: str = LO0) -> Held:
        return Held("ip", datum, Phase.HELD, ("/old/down",), config, (datum,))

    def test_assigned_resource_is_claimed_at_once_and_reacquired_later(self) -> None:
        self.build(remove_on_start=False)
        self.acting = False
        self.reconciler.remember([self.record("a")], complete=True)
        assert_that(self.claims(), equal_to({"a": "UNSURE"}))
        assert_that(self.want("a"), empty())
        self.acting = True
        self.reconciler.mark_all()
        assert_that([self.settle(), self.claims()], equal_to([["alive a"], {"a": "TAKING"}]))

    def test_unassigned_resource_is_released_with_the_current_hook(self) -> None:
        self.reconciler.remember([self.record("a")], complete=True)
        self.want("b")
        assert_that(self.hooks.calls[-1].hook, equal_to(HOOKS["down"]))
        assert_that(self.claims(), equal_to({"a": "RELEASING", "b": "TAKING"}))

    def test_assigned_resource_is_released_if_a_peer_holds_it(self) -> None:
        self.reconciler.remember([self.record("a")], complete=True)
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        assert_that(self.want("a"), contains_inanyorder("down a", "down b"))
        self.hooks.succeed("a")
        assert_that([self.settle(), self.claims()], equal_to([[], {}]))

    def test_unrecorded_claim_yields_to_a_peer_even_without_quorum(self) -> None:
        for recorded in (True, False):
            self.build(remove_on_start=False)
            self.acting = False
            self.reconciler.remember([self.record("a")] if recorded else [], complete=recorded)
            assert_that(self.settle(), empty())
            self.peers.publish("flip1", {"ip": {"a": Phase.TAKING}})
            assert_that(self.settle(), equal_to([] if recorded else ["down a"]))

    def test_unrecorded_claim_still_yields_after_a_second_restart(self) -> None:
        self.reconciler.remember([], complete=False)
        named = self.journal.held()
        self.build()
        self.acting = False
        self.reconciler.remember(named, complete=True)
        self.peers.publish("flip1", {"ip": {"a": Phase.TAKING}})
        assert_that(self.settle(), equal_to(["down a"]))

    def test_resource_unassigned_before_alive_still_needs_down(self) -> None:
        self.build(hook_concurrency=1, remove_on_start=False)
        self.reconciler.remember([self.record("a"), self.record("b")], complete=True)
        assert_that(self.want("a", "b"), equal_to(["alive a"]))
        assert_that(self.want("a"), empty())
        assert_that(self.claims()["b"], equal_to("RELEASING"))
        self.hooks.succeed("a")
        assert_that(self.settle(), equal_to(["down b"]))

    def test_outdated_resource_is_first_released_with_its_old_config(self) -> None:
        self.reconciler.remember([self.record("a", '{"interface": "eth0"}')], complete=True)
        assert_that(self.want("a", "b"), contains_inanyorder("down a", "alive b"))
        (call,) = (call for call in self.hooks.calls if call.datum == "a")
        assert_that(
            [call.hook.argv, call.config], equal_to([("/old/down",), '{"interface": "eth0"}'])
        )
        (held,) = (held for held in self.journal.held() if held.datum == "a")
        assert_that(held.config, equal_to('{"interface": "eth0"}'))
        self.hooks.succeed("a")
        assert_that(self.settle(), equal_to(["alive a"]))
        assert_that(self.hooks.calls[-1].config, equal_to(LO0))

    def test_cleanup_runs_down_once_without_a_claim(self) -> None:
        self.reconciler.remember([], complete=True)
        assert_that([self.want(), self.claims()], equal_to([["down a", "down b"], {}]))
        self.hooks.succeed("a")
        self.hooks.succeed("b")
        self.reconciler.mark_all()
        assert_that(self.settle(), empty())

    def test_queued_cleanup_of_units_waits_for_the_release_of_their_former_name(self) -> None:
        self.build(hook_concurrency=1, units=("job@.service",))
        self.reconciler.remember([], complete=True)
        assert_that(self.want(), equal_to(["down a"]))
        self.reconciler.overlapped.add("b")
        self.hooks.succeed("a")
        assert_that(self.settle(), empty())
        self.reconciler.overlapped.clear()
        assert_that(self.want(), equal_to(["down b"]))

    def test_cleanup_is_abandoned_after_three_failures(self) -> None:
        self.reconciler.remember([], complete=True)
        self.want("b")
        for pause in (0.5, 1.0):
            self.hooks.fail("a")
            assert_that(self.wait(pause), equal_to(["down a"]))
        self.hooks.fail("a")
        assert_that(self.wait(60), empty())

    def test_alive_follows_a_running_cleanup(self) -> None:
        self.reconciler.remember([], complete=True)
        self.want("b")
        assert_that(self.want("a", "b"), empty())
        self.hooks.succeed("a")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_briefly_assigned_data_point_is_still_cleaned_up(self) -> None:
        self.build(hook_concurrency=1)
        self.reconciler.remember([], complete=True)
        assert_that(self.want("a", "b"), equal_to(["alive a"]))
        self.want("a")
        self.hooks.succeed("a")
        assert_that([self.settle(), self.claims()], equal_to([["down b"], {"a": "HELD"}]))
        self.hooks.succeed("b")
        self.reconciler.mark_all()
        assert_that(self.settle(), empty())

    def test_only_recorded_resources_are_released_without_remove_on_start(self) -> None:
        self.build(remove_on_start=False)
        self.reconciler.remember([self.record("a")], complete=True)
        assert_that(self.want(), equal_to(["down a"]))

    def test_everything_is_claimed_until_cleaned_if_records_are_missing(self) -> None:
        self.reconciler.remember([], complete=False)
        assert_that(self.claims(), equal_to({"a": "UNSURE", "b": "UNSURE"}))
        assert_that(self.want("b"), contains_inanyorder("alive b", "down a"))
        self.hooks.succeed("a")
        assert_that(self.claims(), equal_to({"b": "TAKING"}))

    def test_missing_records_force_cleanup_without_remove_on_start(self) -> None:
        self.build(remove_on_start=False)
        self.reconciler.remember([], complete=False)
        assert_that(self.want("b"), equal_to(["alive b", "down a"]))
        assert_that(self.claims(), equal_to({"a": "RELEASING", "b": "TAKING"}))


class ReplicateTests(SystemTestCase):
    """A replicated system, in which servers are independent."""

    def setUp(self) -> None:
        super().setUp()
        self.build(type="replicate")

    def want_all(self) -> list[str]:
        return self.place({}, "ab")

    def test_peer_claims_do_not_block_acquisition(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD}}, hidden=True)
        assert_that(self.want_all(), equal_to(["alive a", "alive b"]))

    def test_recorded_resource_is_reacquired_although_a_peer_holds_it(self) -> None:
        self.reconciler.remember([Held("ip", "a", Phase.HELD, ("x",), LO0, ("a",))], complete=True)
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        assert_that(self.want_all(), contains_inanyorder("alive a", "alive b"))


class ForcedReleaseTests(SystemTestCase):
    """An operator drops a claim whose `down` never succeeds."""

    def setUp(self) -> None:
        super().setUp()
        self.hold("a")
        self.want()

    def test_forced_release_drops_the_claim_and_cancels_the_retry(self) -> None:
        self.hooks.fail("a")
        self.reconciler.force_release("a")
        assert_that([self.claims(), phases(self.journal)], equal_to([{}, {}]))
        assert_that(self.reconciler.dropped, equal_to(["a"]))
        assert_that([self.wait(60), self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_claim_is_dropped_at_once_but_alive_waits_for_the_running_down(self) -> None:
        self.reconciler.force_release("a")
        assert_that([self.claims(), self.reconciler.dropped], equal_to([{}, ["a"]]))
        assert_that(self.want("a"), empty())
        self.hooks.fail("a")
        assert_that(self.settle(), equal_to(["alive a"]))

    def test_late_success_of_down_changes_nothing(self) -> None:
        self.reconciler.force_release("a")
        self.hooks.succeed("a")
        assert_that([self.settle(), self.claims()], equal_to([[], {}]))


class StopTests(SystemTestCase):
    def test_no_hook_or_timer_follows_a_stop(self) -> None:
        self.build(data="abc", hook_concurrency=2)
        self.want("a", "b", "c")
        self.hooks.take_started()
        self.stop()
        first, second = (datum for _, datum in list(self.hooks.running))
        self.hooks.fail(first)
        self.hooks.succeed(second)
        assert_that([self.hooks.take_started(), self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_stop_cancels_pending_retries(self) -> None:
        self.want("a")
        self.hooks.fail("a")
        self.stop()
        assert_that(self.clock.getDelayedCalls(), empty())


class SizeTests(SystemTestCase):
    """Many data points."""

    def test_thousands_of_hooks_are_logged_in_one_line(self) -> None:
        self.build(data=[str(number) for number in range(2000)])
        with capturedLogs() as logs:
            self.want(*self.config.systems["ip"].data)
            while self.hooks.running:
                self.hooks.succeed(next(iter(self.hooks.running))[1])
                self.settle()
        assert_that(logs, has_length(1))
        assert_that(logs[0]["results"], equal_to("alive done for 2000 data points"))
        assert_that(set(self.claims().values()), equal_to({"HELD"}))
