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
)
from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from flip.alarms import AlarmCode
from flip.errors import CannotRestart
from flip.membership.roster import State
from flip.simulation.faults import read
from flip.simulation.faults.schedule import schedule_faults
from flip.simulation.observer import WorldObserver
from flip.wire.claims import Phase
from flip.wire.messages import RESTART_GRACE, RestartState
from tests.cluster.case import ALL_ACTIVE, FLIP1_DOWN, ONE, TWO, ClusterTestCase, holdings, system

IDS = ("flip", "flip1", "flip2")
MOVES = {"taken", "released", "probably-down", "down", "returned", "unfit"}


def vips(**config):
    return {"provider": "address", "config": {"interface": "eth0", "kernel_lease": 3000, **config}}


class Changes(WorldObserver):
    """Records every start and end of service, and every change of eligibility."""

    def __init__(self, world):
        self.seen = []
        world.observe(self)

    def served_changed(self, machine, point, serves):
        self.seen.append((machine.id, point[1], serves))

    def standing_changed(self, machine, system, standing):
        self.seen.append((machine.id, system, standing))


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
            world[id].runs.clear()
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
        return Deferred.fromCoroutine(self.world[id].running_node.restart.prepare(*check))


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
            assert_that(world[id].running_node.parts.membership.settled)
        return world

    def test_hooks(self):
        world = self.check()
        assert_that([run for id in IDS for run in world[id].runs], empty())
        assert_that(self.kinds("flip"), has_item("restarting"))

    def test_addresses(self):
        """The restart takes twice the kernel lease."""
        self.check(**vips())

    def test_shared_lease(self):
        """Linux would have to remove an address in order to change its anchor."""
        world = self.check(**vips(shared_lease=True))
        anchors = world["flip1"].running_node.parts.addresses.anchors
        assert_that(anchors, equal_to(self.before["flip1"].parts.addresses.anchors))

    def test_long_lease_with_wait(self):
        self.check(**vips(kernel_lease=10000, wait_for_lease=True))

    def test_manual_failback(self):
        self.check(failback="manual")

    def test_health_check(self):
        self.check(check={"tcp": "127.0.0.1:80"}, failback="manual")

    def test_remove_on_start(self):
        assert_that(self.check(remove_on_start=True)["flip1"].runs, empty())

    def test_all_at_once(self):
        """Nodes that are told to restart at the same moment take turns."""
        self.check(",".join(IDS), None, **vips())

    def test_arbiter(self):
        assert_that(self.check("flip2")["flip2"].running_node.parts.adopted)

    def test_state_hooks(self):
        """Neither state hook runs for a resource that stays."""
        world = self.begin(on_acquire="acquire", on_release="release", **vips())
        world["flip1"].state_calls.clear()
        self.upgrade("flip1")
        world.run(20)
        assert_that(world["flip1"].state_calls.get(("ip", TWO)), equal_to(None))
        world["flip1"].leave()
        world.await_end(world["flip1"], 10)
        assert_that(world["flip1"].state_calls[("ip", TWO)], equal_to("release"))

    def test_peers_die(self):
        """The new run renews its addresses even without quorum, as the old one would."""
        world = self.begin(**vips())
        self.upgrade("flip1", 3)
        world.await_end(world["flip1"], 2)
        world["flip"].reboot()
        world["flip2"].reboot()
        world.run(30)
        assert_that(world["flip1"].held(), equal_to({TWO}))


class FailureTests(RestartTestCase):
    """The new process does not come up in time."""

    def test_not_back(self):
        """The failover and the end of the kernel lease come at the end of the grace period."""
        world = self.begin(**vips())
        self.upgrade("flip1", 60)
        waited = world.await_served("flip", {ONE, TWO}, 20)
        assert_that(waited, all_of(greater_than(RESTART_GRACE), less_than(RESTART_GRACE + 0.5)))
        world.run(1.2)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.run(70)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_late(self):
        """An expired ticket is ignored: nothing is adopted, and the failback policy applies."""
        world = self.begin(failback="manual")
        self.upgrade("flip1", 15)
        world.run(30)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))

    def test_unconfirmed(self):
        """Records from before a reboot are not adopted by a restart that follows at once."""
        world = self.begin()
        world["flip2"].reboot()
        world["flip1"].reboot()
        world["flip1"].start()
        world.run(0.1)
        self.upgrade("flip1")
        world.run(15)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_grace_ends(self):
        """After the restart, a crash is detected as fast as ever."""
        world = self.begin()
        self.upgrade("flip1")
        world.run(3)
        world["flip1"].reboot()
        world.await_served("flip", {ONE, TWO}, 3)


class HandoverTests(RestartTestCase):
    """Resources that cannot stay."""

    def check(self, **settings):
        world = self.begin(**settings)
        self.upgrade("flip1", 6)
        world.await_served("flip", {ONE, TWO}, 0.5)
        world.await_end(world["flip1"], 1)
        assert_that(world["flip1"].served, empty())
        assert_that(world["flip"].state("flip1"), equal_to(State.ALIVE))
        world.run(20)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_exclusive(self):
        self.check(exclusive=True)

    def test_short_lease_with_wait(self):
        self.check(**vips(wait_for_lease=True))

    def test_older_peer(self):
        world = self.begin()
        own = world["flip2"].running_node.parts.membership.own
        own.record = replace(own.record, restart=0)
        own.amend(revision=7)
        world.run(2)
        assert_that(
            self.successResultOf(self.prepare("flip1")), contains_string("flip2 is too old")
        )

    def test_unheard(self):
        """A peer that does not acknowledge the announcement could vote during the restart."""
        world = self.begin()
        world.cut(["flip1"], ["flip2"])
        prepared = self.prepare("flip1")
        world.await_fired(prepared, 5)
        assert_that(self.successResultOf(prepared), contains_string("flip2 did not acknowledge"))

    def test_stopped_meanwhile(self):
        """A stop signal wins over a restart, and releases everything."""
        world = self.begin()
        prepared = self.prepare("flip1")
        self.failureResultOf(self.prepare("flip1"), CannotRestart)
        world["flip1"].leave()
        world.await_end(world["flip1"], 10)
        self.failureResultOf(prepared, CannotRestart)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))


class WaitingTests(RestartTestCase):
    """What a restart waits for, and what it promises meanwhile."""

    def test_unwritable_database(self):
        """The next run could not know what this one holds."""
        world = self.begin()
        world["flip1"].disk.writable = False
        world["flip1"].running_node.journal.note_event("test", "this write fails")
        prepared = self.prepare("flip1")
        world.await_fired(prepared, 1)
        assert_that(self.successResultOf(prepared), contains_string("cannot be written"))

    def test_running_hook(self):
        world = self.begin(hook_timeout=3000)
        world["flip1"].slow.add(("alive", ONE))
        world["flip"].leave()
        world.run_until(lambda: world["flip1"].runs, 2)
        world.await_fired(self.prepare("flip1"), 5)
        assert_that(
            world["flip1"].running_node.parts.reconciler.claims()["ip"][ONE], is_(Phase.HELD)
        )

    def test_restarting_peer(self):
        """The wait lasts until the peer is active again, because it may need this node."""
        world = self.begin(delay=1000)
        self.upgrade("flip", 4)
        world.await_end(world["flip"], 1)
        world.await_fired(self.prepare("flip1"), 8)
        assert_that(world["flip"].running_node.parts.reconciler.readiness.open)

    def test_no_action_after_the_announcement(self):
        """A hook that began now would be killed by the exit."""
        world = self.begin()
        world.await_fired(self.prepare("flip1"), 1)
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(2)
        assert_that(world["flip1"].runs, empty())

    def test_vote_ends_the_grace_period(self):
        """A peer that has missed the announcement cannot vote the node down by itself."""
        world = self.begin()
        self.upgrade("flip1", 60)
        world.await_end(world["flip1"], 1)
        roster = world["flip2"].running_node.parts.membership.roster
        roster.accuse("flip1", roster["flip1"].incarnation, ["flip2"])
        world.await_served("flip", {ONE, TWO}, 4)

    def test_expired_ticket(self):
        world = self.begin()
        self.upgrade("flip1", 9)
        world.run(9.1)
        assert_that(world["flip1"].running_node.parts.adopted, is_(False))

    def test_isolated(self):
        """No run would release the resource while a peer acquires it."""
        world = self.begin(on_isolation="release")
        world.cut(["flip1"], ["flip", "flip2"])
        self.upgrade("flip1", 8)
        world.await_end(world["flip1"], 6)
        assert_that(world["flip1"].served, empty())

    def test_handovers_take_turns(self):
        """If every owner released at once, nobody could take over."""
        world = self.begin(exclusive=True)
        self.upgrade("flip,flip1")
        world.await_end(world["flip"], 10)
        assert_that(world["flip1"].held(), equal_to({ONE, TWO}))

    def test_handover_of_a_peer(self):
        """The peer's turn begins with its handover, of which this node is the next owner."""
        world = self.begin(exclusive=True, hook_timeout=2000)
        world["flip"].slow.add(("down", ONE))
        self.upgrade("flip")
        world.run(1)
        self.upgrade("flip1")
        world.await_served("flip1", {ONE, TWO}, 3)
        world.await_end(world["flip1"], 8)

    def test_next_owner_needs_this_voter(self):
        world = self.begin(exclusive=True)
        world["flip2"].reboot()
        world.run(4)
        schedule_faults(world, [read(f"slow-disk flip1:200ms@{world.now:.1f}")])
        self.upgrade("flip1")
        world.await_end(world["flip1"], 3)
        assert_that(world["flip"].held(), equal_to({ONE, TWO}))

    def test_no_sync_alarm(self):
        """A peer that restarts accepts no connections."""
        world = self.begin()
        self.upgrade("flip1", 3)
        world.await_end(world["flip1"], 1)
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

    def test_no_next_owner(self):
        world = self.begin(exclusive=True)
        world["flip"].leave()
        world.await_served("flip1", {ONE, TWO}, 3)
        world.await_end(world["flip"], 3)
        self.refused(self.prepare("flip1"), "no other node can take over")
        assert_that(world["flip1"].held(), equal_to({ONE, TWO}))

    def test_no_quorum(self):
        """Without quorum, the next run could not acquire what this one hands over."""
        world = self.begin()
        world.cut(["flip1"], ["flip", "flip2"])
        world.run(5)
        world["flip1"].disk.writable = False
        world["flip1"].running_node.journal.note_event("test", "this write fails")
        self.refused(self.prepare("flip1"), "no quorum")

    def test_last_voter(self):
        """The next run would start too late to renew the leases of the next owner."""
        world = self.begin(exclusive=True)
        world["flip2"].reboot()
        world.run(4)
        slow = partial(deferLater, world["flip1"].reactor, 4)
        self.refused(self.prepare("flip1", slow), "its voter flip2 is missing")

    def test_failing_release(self):
        world = self.begin(exclusive=True)
        world["flip1"].failing.add(("down", TWO))
        self.refused(self.prepare("flip1"), "Fix the down hook", 12)
        world.run_until(lambda: world["flip1"].running_node.parts.reconciler.ownership.held, 5)
        world["flip1"].failing.clear()
        self.await_holdings(world, ALL_ACTIVE)

    def test_edited_file(self):
        """A file that was written after the check is checked again."""
        self.begin()
        checks = []

        async def check():
            checks.append(self.world.now)
            if checks[1:]:
                raise CannotRestart("It cannot start.")
            return lambda: True

        self.refused(self.prepare("flip1", check), "cannot start")

    def test_changed_configuration(self):
        """The check is repeated, and the system that was vacated comes back."""
        world, checks = self.begin(exclusive=True), []

        async def check():
            checks.append(world.now)
            if checks[1:]:
                raise CannotRestart("It cannot start.")

        prepared = self.prepare("flip1", check)
        world.run_until(lambda: world["flip1"].runs, 1)
        world.reload("flip1", world.configure(system(exclusive=True) | {"log_level": "debug"}))
        self.refused(prepared, "cannot start")
        world.run(1)
        self.await_holdings(world, ALL_ACTIVE)
        world.await_fired(self.prepare("flip1"), 5)


class MemoryTests(RestartTestCase):
    """Examples of what a run passes on; `tests.laws.test_restart` generates more."""

    def restart(self, id):
        world, before = self.world, self.world[id].node
        self.upgrade(id)
        world.run_until(lambda: world[id].node not in (None, before), 10)
        return world[id].running_node.parts

    def test_confirmations(self):
        """They outlast even a restart that hands everything over."""
        world = self.begin(on_isolation="release")
        world["flip"].reboot()
        world["flip2"].reboot()
        world.run(5)
        world["flip1"].running_node.parts.membership.confirm_down(["flip", "flip2"])
        world.await_served("flip1", {ONE, TWO}, 3)
        self.changes.seen.clear()
        self.restart("flip1")
        world.run(4)
        assert_that(self.changes.seen, empty())
        self.upgrade("flip1", 9)
        world.run(9.1)
        assert_that(world["flip1"].running_node.parts.membership.in_touch)

    def test_dead_peer(self):
        """The node does not wait for its probe of a peer that it knows to be down."""
        world = self.begin()
        world["flip2"].reboot()
        world.run(5)
        self.events["flip1"] = world["flip1"].running_node.journal.newest_event
        membership = self.restart("flip1").membership
        world.run_until(lambda: membership.settled, 0.2)
        assert_that((membership.settled, self.kinds("flip1") & MOVES), equal_to((True, set())))

    def test_check_counters(self):
        world = self.begin(check={"tcp": "127.0.0.1:80", "interval": 2000, "fall": 5})
        schedule_faults(world, [read(f"fail-check flip1/ip@{world.now + 0.1:.1f}")])
        world.run(4.5)
        before = world["flip1"].running_node.parts.health.conditions
        assert_that(self.restart("flip1").health.conditions, equal_to(before))

    def test_backoff(self):
        world = self.begin()
        world["flip1"].failing.add(("down", TWO))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(4)
        world["flip1"].runs.clear()
        parts = self.restart("flip1")
        world.run(2)
        assert_that(world["flip1"].runs, empty())
        assert_that(parts.alarms.active()[0].code, equal_to(AlarmCode.RELEASE_FAILED))

    def test_conflict(self):
        """The alarm lasts, and the history has no second event about it."""
        world = self.begin(**vips())
        schedule_faults(world, [read(f"conflict {TWO}@{world.now + 0.1:.1f}")])
        world.run(12)
        self.events["flip1"] = world["flip1"].running_node.journal.newest_event
        alarms = self.restart("flip1").alarms
        for _ in range(12):
            world.run(0.5)
            assert_that([one.code for one in alarms.active()], has_item("address-conflict"))
        assert_that(self.kinds("flip1") & {"alarm", "alarm-ended", "address-conflict"}, empty())

    def test_voter_hold_down(self):
        self.world = world = self.cluster(system(exclusive=True))
        world.start()
        world.run(1)
        until = world["flip2"].running_node.parts.silence.until
        assert_that(self.restart("flip2").silence.until, close_to(until, 0.001))
