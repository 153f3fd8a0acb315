"""Graceful restarts (R9), in the simulator."""

from functools import partial

from hamcrest import (
    all_of,
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    is_,
    is_not,
    less_than,
    string_contains_in_order,
)
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import capturedLogs, formatEvent

from flip.base.alarms import AlarmCode
from flip.cluster.membership.member import State
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import RESTART_GRACE, RestartState
from flip.errors import CannotRestart
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    FLIP1_DOWN,
    ONE,
    TWO,
    ClusterTestCase,
    holdings,
    larger,
    system,
)
from tests.simulated.scenarios.recorders import Changes
from tests.simulated.steps import await_end, await_fired, await_served
from tests.support.marks import first_tier, quick

MARKS = [first_tier]

IDS = ("flip", "flip1", "flip2")
MOVES = {"taken", "released", "probably-down", "down", "returned", "unfit"}


def vips(**config):
    return {"provider": "address", "config": {"interface": "eth0", "kernel_lease": 3000, **config}}


class RestartTestCase(ClusterTestCase):
    def begin(self, **settings):
        description = self.description(**settings)
        self.world = world = self.cluster(description)
        world.start()
        world.run(10)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))
        self.changes = Changes(world)
        self.events = {id: world[id].running_node.journal.newest_event for id in IDS}
        for id in IDS:
            world[id].hooks.runs.clear()
        return world

    def description(self, **settings):
        description = system(**settings)
        if "provider" in settings:
            for hook in ("alive", "down"):
                del description["cluster"]["system"]["ip"][hook]
        return description

    def upgrade(self, ids, lasting=None):
        now = round(self.world.now + 0.01, 3)
        span = f"{now}" if lasting is None else f"{now}-{round(now + lasting, 3)}"
        schedule_faults(self.world, [read(f"upgrade {ids}@{span}")])

    def kinds(self, id):
        journal = self.world[id].running_node.journal
        return {event.kind for event in journal.events_after(self.events[id], 1000)}

    def prepare(self, id, *check):
        return Deferred.fromCoroutine(self.world[id].running_node.parts.restart.prepare(*check))


@quick
class UndisturbedTests(RestartTestCase):
    """Nothing moves, and no resource is interrupted."""

    def check(self, ids="flip1", lasting=6, **settings):
        world = self.begin(**settings)
        self.before = before = {id: world[id].running_node for id in IDS}
        self.upgrade(ids, lasting)
        world.run(40)
        for id in ids.split(","):
            assert_that(world[id].running_node, is_not(before[id]))
        assert_that(self.changes.seen, empty())
        for id in IDS:
            assert_that(self.kinds(id) & MOVES, empty(), id)
            assert_that(world[id].running_node.parts.membership.ready)
        return world

    def test_restart_runs_no_hook(self):
        world = self.check()
        assert_that([run for id in IDS for run in world[id].hooks.runs], empty())
        assert_that(self.kinds("flip"), has_item("restarting"))

    def test_addresses_survive_a_restart_of_twice_the_kernel_lease(self):
        self.check(**vips())

    def test_restart_keeps_the_anchors_of_a_shared_lease(self):
        """Linux would have to remove an address in order to change its anchor."""
        world = self.check(**vips(shared_lease=True))
        anchors = world["flip1"].running_node.parts.addresses.anchors
        assert_that(anchors, equal_to(self.before["flip1"].parts.addresses.anchors))

    def test_long_lease_with_wait_for_lease_needs_no_handover(self):
        self.check(**vips(kernel_lease=10000, wait_for_lease=True))

    def test_restart_does_not_start_a_manual_failback_wait(self):
        self.check(failback="manual")

    def test_node_with_a_health_check_stays_eligible(self):
        self.check(check={"tcp": "127.0.0.1:80"}, failback="manual")

    def test_restart_skips_remove_on_start(self):
        assert_that(self.check(remove_on_start=True)["flip1"].hooks.runs, empty())

    def test_simultaneous_restarts_of_all_nodes_move_nothing(self):
        """The nodes take turns."""
        self.check(",".join(IDS), None, **vips())

    def test_arbiter_restarts_gracefully(self):
        assert_that(self.check("flip2")["flip2"].running_node.parts.adopted)

    def test_restart_runs_no_state_hook_for_a_kept_resource(self):
        world = self.begin(on_acquire="acquire", on_release="release", **vips())
        world["flip1"].hooks.state_calls.clear()
        self.upgrade("flip1")
        world.run(20)
        assert_that(world["flip1"].hooks.state_calls.get(("ip", TWO)), equal_to(None))
        world["flip1"].leave()
        await_end(world, world["flip1"], 10)
        assert_that(world["flip1"].hooks.state_calls[("ip", TWO)], equal_to("release"))

    def test_new_run_renews_its_addresses_without_quorum(self):
        """The previous run would have done the same."""
        world = self.begin(**vips())
        self.upgrade("flip1", 3)
        await_end(world, world["flip1"], 2)
        world["flip"].reboot()
        world["flip2"].reboot()
        world.run(30)
        assert_that(world["flip1"].held(), equal_to({TWO}))


class FailureTests(RestartTestCase):
    """The new process does not come up in time."""

    def test_failover_and_lease_expiry_follow_the_grace_period(self):
        world = self.begin(**vips())
        self.upgrade("flip1", 60)
        waited = await_served(world, "flip", {ONE, TWO}, 20)
        assert_that(waited, all_of(greater_than(RESTART_GRACE), less_than(RESTART_GRACE + 0.5)))
        world.run(1.2)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.run(70)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_late_start_is_subject_to_the_failback_policy(self):
        """The expired ticket is ignored, so nothing is adopted."""
        world = self.begin(failback="manual")
        self.upgrade("flip1", 15)
        world.run(30)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))

    def test_restart_does_not_adopt_records_from_before_a_reboot(self):
        world = self.begin()
        world["flip2"].reboot()
        world["flip1"].reboot()
        world["flip1"].start()
        world.run(0.1)
        self.upgrade("flip1")
        world.run(15)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_crash_after_a_restart_is_detected_without_grace(self):
        world = self.begin()
        self.upgrade("flip1")
        world.run(3)
        world["flip1"].reboot()
        await_served(world, "flip", {ONE, TWO}, 3)


class HandoverTests(RestartTestCase):
    """Resources that must be handed over before a restart."""

    def check(self, **settings):
        world = self.begin(**settings)
        self.upgrade("flip1", 6)
        await_served(world, "flip", {ONE, TWO}, 0.5)
        await_end(world, world["flip1"], 1)
        assert_that(world["flip1"].resources.served, empty())
        assert_that(world["flip"].state("flip1"), equal_to(State.ALIVE))
        world.run(20)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_exclusive_resources_are_handed_over(self):
        self.check(exclusive=True)

    def test_short_lease_with_wait_for_lease_is_handed_over(self):
        self.check(**vips(wait_for_lease=True))

    def test_missing_acknowledgement_prevents_a_graceful_restart(self):
        """A peer that does not acknowledge the announcement could vote during the restart."""
        world = self.begin()
        world.cut(["flip1"], ["flip2"])
        prepared = self.prepare("flip1")
        await_fired(world, prepared, 5)
        assert_that(
            self.successResultOf(prepared), string_contains_in_order("flip2", "acknowledge")
        )

    def test_stop_signal_overrides_a_restart_and_releases_everything(self):
        world = self.begin()
        prepared = self.prepare("flip1")
        self.failureResultOf(self.prepare("flip1"), CannotRestart)
        world["flip1"].leave()
        await_end(world, world["flip1"], 10)
        self.failureResultOf(prepared, CannotRestart)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))


class WaitingTests(RestartTestCase):
    """The preconditions of a restart, and its guarantees while it waits."""

    def test_unwritable_database_prevents_a_graceful_restart(self):
        """The next run could not know what this one holds."""
        world = self.begin()
        world["flip1"].disk.writable = False
        world["flip1"].running_node.journal.note_event("test", "this write fails")
        prepared = self.prepare("flip1")
        await_fired(world, prepared, 1)
        assert_that(self.successResultOf(prepared), contains_string("state database"))

    def test_restart_waits_for_a_running_hook(self):
        world = self.begin(hook_timeout=3000)
        world["flip1"].faults.slow_hooks.add(("alive", ONE))
        world["flip"].leave()
        world.run_until(lambda: world["flip1"].hooks.runs, 2)
        await_fired(world, self.prepare("flip1"), 5)
        assert_that(
            world["flip1"].running_node.parts.reconciler.claims()["ip"][ONE], is_(Phase.HELD)
        )

    def test_restart_waits_until_a_restarting_peer_is_active(self):
        """The peer may need this node."""
        world = self.begin(delay=1000)
        self.upgrade("flip", 4)
        await_end(world, world["flip"], 1)
        await_fired(world, self.prepare("flip1"), 8)
        assert_that(world["flip"].running_node.parts.reconciler.readiness.open)

    def test_no_hook_starts_after_the_restart_is_announced(self):
        """A hook that began now would be killed by the exit."""
        world = self.begin()
        await_fired(world, self.prepare("flip1"), 1)
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(2)
        assert_that(world["flip1"].hooks.runs, empty())

    def test_vote_ends_the_grace_period(self):
        """A peer that has missed the announcement cannot vote the node down by itself."""
        world = self.begin()
        self.upgrade("flip1", 60)
        await_end(world, world["flip1"], 1)
        roster = world["flip2"].running_node.parts.membership.roster
        roster.accuse("flip1", roster["flip1"].incarnation, ["flip2"])
        await_served(world, "flip", {ONE, TWO}, 4)

    def test_expired_ticket_is_not_adopted(self):
        world = self.begin()
        self.upgrade("flip1", 9)
        world.run(9.1)
        assert_that(world["flip1"].running_node.parts.adopted, is_(False))

    def test_isolated_node_with_release_policy_releases_before_exit(self):
        """Otherwise no run would release the resource while a peer acquires it."""
        world = self.begin(on_isolation="release")
        world.cut(["flip1"], ["flip", "flip2"])
        self.upgrade("flip1", 8)
        await_end(world, world["flip1"], 6)
        assert_that(world["flip1"].resources.served, empty())

    def test_owners_that_must_hand_over_take_turns(self):
        """If every owner released at once, no node could take over."""
        world = self.begin(exclusive=True)
        self.upgrade("flip,flip1")
        await_end(world, world["flip"], 10)
        assert_that(world["flip1"].held(), equal_to({ONE, TWO}))

    def test_next_owner_waits_for_the_handover_of_a_restarting_peer(self):
        """The peer's turn begins with its handover."""
        world = self.begin(exclusive=True, hook_timeout=2000)
        world["flip"].faults.slow_hooks.add(("down", ONE))
        self.upgrade("flip")
        world.run(1)
        self.upgrade("flip1")
        await_served(world, "flip1", {ONE, TWO}, 3)
        await_end(world, world["flip1"], 8)

    def test_needed_voter_stays_until_the_next_owner_has_its_lease(self):
        world = self.begin(exclusive=True)
        world["flip2"].reboot()
        world.run(4)
        schedule_faults(world, [read(f"slow-disk flip1:200ms@{world.now:.1f}")])
        self.upgrade("flip1")
        await_end(world, world["flip1"], 3)
        assert_that(world["flip"].held(), equal_to({ONE, TWO}))

    def test_failed_sync_with_a_restarting_peer_is_not_an_error(self):
        """A peer that restarts accepts no connections."""
        world = self.begin()
        self.upgrade("flip1", 3)
        await_end(world, world["flip1"], 1)
        sync = world["flip"].running_node.parts.membership.sync
        sync.begin("flip1")
        world.run(1)
        assert_that((sync.busy, sync.errors), equal_to((False, {})))


class RefusalTests(RestartTestCase):
    """A restart that is refused leaves the node as it was."""

    def refused(self, prepared, why, limit=5):
        failures = []
        prepared.addErrback(failures.append)
        self.world.run_until(lambda: failures, limit)
        assert_that(failures[0].value.details, contains_string(why))
        parts = self.world["flip1"].running_node.parts
        assert_that(parts.membership.own.record.restart, equal_to(RestartState.SUPPORTED))
        assert_that(parts.reconciler.eligibility.exclusions, empty())

    def test_restart_is_refused_without_a_next_owner(self):
        world = self.begin(exclusive=True)
        world["flip"].leave()
        await_served(world, "flip1", {ONE, TWO}, 3)
        await_end(world, world["flip"], 3)
        self.refused(self.prepare("flip1"), "take over")
        assert_that(world["flip1"].held(), equal_to({ONE, TWO}))

    def test_handover_is_refused_without_quorum(self):
        """Without quorum, the next run could not acquire what this one hands over."""
        world = self.begin()
        world.cut(["flip1"], ["flip", "flip2"])
        world.run(5)
        world["flip1"].disk.writable = False
        world["flip1"].running_node.journal.note_event("test", "this write fails")
        self.refused(self.prepare("flip1"), "no quorum")

    def test_slow_restart_of_an_indispensable_voter_is_refused(self):
        """The next run would start too late to renew the leases of the next owner."""
        world = self.begin(exclusive=True)
        world["flip2"].reboot()
        world.run(4)
        slow = partial(deferLater, world["flip1"].reactor, 4)
        self.refused(self.prepare("flip1", slow), "its voter flip2 is missing")

    def test_restart_is_refused_if_a_release_fails(self):
        world = self.begin(exclusive=True)
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        self.refused(self.prepare("flip1"), "It has to release", 12)
        world.run_until(lambda: world["flip1"].running_node.parts.reconciler.ownership.held, 5)
        world["flip1"].faults.failing_hooks.clear()
        self.await_holdings(world, ALL_ACTIVE)

    def test_file_edited_after_the_check_is_checked_again(self):
        self.begin()
        checks = []

        async def check():
            checks.append(self.world.now)
            if checks[1:]:
                raise CannotRestart("It cannot start.")
            return lambda: True

        self.refused(self.prepare("flip1", check), "cannot start")

    def test_change_during_the_handover_repeats_the_check(self):
        """After the refusal, the vacated system returns."""
        world, checks = self.begin(exclusive=True), []

        async def check():
            checks.append(world.now)
            if checks[1:]:
                raise CannotRestart("It cannot start.")

        prepared = self.prepare("flip1", check)
        world.run_until(lambda: world["flip1"].hooks.runs, 1)
        world.reload("flip1", world.configure(system(exclusive=True) | {"log_level": "debug"}))
        self.refused(prepared, "cannot start")
        world.run(1)
        self.await_holdings(world, ALL_ACTIVE)
        await_fired(world, self.prepare("flip1"), 5)


class CarriedStateTests(RestartTestCase):
    """Examples of state that survives a restart.

    `tests.simulated.laws.test_restart` generates more.
    """

    def restart(self, id):
        world, before = self.world, self.world[id].node
        self.upgrade(id)
        world.run_until(lambda: world[id].node not in (None, before), 10)
        return world[id].running_node.parts

    def test_confirmations_survive_even_a_restart_with_handover(self):
        world = self.begin(on_isolation="release")
        world["flip"].reboot()
        world["flip2"].reboot()
        world.run(5)
        world["flip1"].running_node.parts.membership.confirm_down(["flip", "flip2"])
        await_served(world, "flip1", {ONE, TWO}, 3)
        self.changes.seen.clear()
        self.restart("flip1")
        world.run(4)
        assert_that(self.changes.seen, empty())
        self.upgrade("flip1", 9)
        world.run(9.1)
        assert_that(world["flip1"].running_node.parts.membership.has_quorum)

    def test_new_run_does_not_wait_for_a_peer_known_to_be_down(self):
        world = self.begin()
        world["flip2"].reboot()
        world.run(5)
        self.events["flip1"] = world["flip1"].running_node.journal.newest_event
        membership = self.restart("flip1").membership
        world.run_until(lambda: membership.ready, 0.2)
        assert_that((membership.ready, self.kinds("flip1") & MOVES), equal_to((True, set())))

    def test_health_check_counters_survive_a_restart(self):
        world = self.begin(check={"tcp": "127.0.0.1:80", "interval": 2000, "fall": 5})
        schedule_faults(world, [read(f"fail-check flip1/ip@{world.now + 0.1:.1f}")])
        world.run(4.5)
        before = world["flip1"].running_node.parts.health.memory()
        assert before.checks
        assert_that(self.restart("flip1").health.memory(), equal_to(before))

    def test_release_backoff_and_its_alarm_survive_a_restart(self):
        world = self.begin()
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(4)
        world["flip1"].hooks.runs.clear()
        parts = self.restart("flip1")
        world.run(2)
        assert_that(world["flip1"].hooks.runs, empty())
        assert_that(parts.alarms.active()[0].code, equal_to(AlarmCode.RELEASE_FAILED))

    def test_conflict_alarm_survives_without_a_second_event(self):
        world = self.begin(**vips())
        schedule_faults(world, [read(f"conflict {TWO}@{world.now + 0.1:.1f}")])
        world.run(12)
        self.events["flip1"] = world["flip1"].running_node.journal.newest_event
        alarms = self.restart("flip1").alarms
        for _ in range(12):
            world.run(0.5)
            assert_that([one.code for one in alarms.active()], has_item("address-conflict"))
        assert_that(self.kinds("flip1") & {"alarm", "alarm-ended", "address-conflict"}, empty())

    def test_voter_hold_down_keeps_its_deadline(self):
        self.world = world = self.cluster(system(exclusive=True))
        world.start()
        world.run(1)
        until = world["flip2"].running_node.parts.hold_down.until
        assert_that(self.restart("flip2").hold_down.until, close_to(until, 0.001))


class SingleNodeTests(RestartTestCase):
    def test_releasing_for_a_restart_is_not_reported_as_unhealthy(self):
        description = larger(1, 1)
        description["cluster"]["system"]["ip"]["exclusive"] = True
        self.world = world = self.cluster(description)
        world.start()
        self.await_holdings(world, {"n0": {"d0"}}, 60)
        before = world["n0"].node
        with capturedLogs() as events:
            self.upgrade("n0")
            world.run_until(lambda: world["n0"].node not in (None, before), 30)
            self.await_holdings(world, {"n0": {"d0"}}, 60)
        assert_that([one for one in events if "no node is healthy" in formatEvent(one)], empty())


class ProgressTests(RestartTestCase):
    def await_report(self, words):
        restart = self.world["flip1"].running_node.parts.restart
        self.prepare("flip1").addErrback(lambda failure: failure.trap(CannotRestart))
        self.world.run_until(lambda: restart.awaited == words, 3)

    def test_peer_that_restarts_first_is_named(self):
        self.begin()
        self.upgrade("flip", 6)
        self.world.run(1)
        self.await_report("flip to restart first")

    def test_peer_that_does_not_acknowledge_is_named(self):
        self.begin().cut(["flip1"], ["flip2"])
        self.await_report("flip2 to acknowledge the restart")

    def test_system_that_is_handed_over_is_named(self):
        self.begin(exclusive=True, voters=[*IDS])
        self.await_report("the handover: ip has not been released")
