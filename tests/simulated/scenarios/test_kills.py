"""Without a fence, units are killed before their lease ends, but not by planned work (E18)."""

import copy

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    less_than,
)

from flip.reconciler.exits.voter_exit import VoterExit
from flip.simulation.observer import WorldObserver
from flip.simulation.services import UnitState
from flip.simulation.world import Violation
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.service_case import DB, MOUNT, UNITS, VIP, ServiceCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

STOP = 30  # seconds, which is much more than the lease
AT_ONCE = 0.2  # seconds
TERMS = {"exclusive": True, "hook_timeout": 2000, "lease": 7000}
SYSTEM = {"type": "failover", "data": [VIP], **UNITS, **TERMS}


class Kills(WorldObserver):
    """Records the machine and the name of each unit that flip kills."""

    def __init__(self, world):
        self.seen = []
        world.observe(self)

    def unit_changed(self, machine, unit, point, call):
        if call is not None and unit.state is UnitState.FAILED:
            self.seen.append((machine.id, unit.name))


class KillCase(ServiceCase):
    def serve(self, stop=f"slow-stop n0/{DB}:{STOP}s", **settings):
        """Start a cluster in which n0 serves a database that stops slowly, or never."""
        self.file = larger(3, 0)
        self.file["cluster"]["system"]["ip"] = SYSTEM | settings
        self.world = world = self.cluster(self.file)
        self.kills = Kills(world)
        world.agree(self.file)
        world.start()
        world.run_until(lambda: VIP in world["n0"].held(), 30)
        world.run(3)
        self.fault(stop)

    def runs(self, id, unit=DB):
        return self.world[id].services[unit].runs

    def expect_kill_and_failover(self):
        """Wait for the next owner; the invariants check that it does not overlap."""
        self.world.run_until(lambda: self.runs("n1") or self.runs("n2"), 10)
        assert_that(self.kills.seen, equal_to([("n0", DB)]))
        assert not self.runs("n0", MOUNT)

    def expect_whole_stop(self):
        took = self.world.run_until(lambda: not self.runs("n0"), 2 * STOP)
        assert_that(self.kills.seen, empty())
        assert_that(took, greater_than(STOP - 10))


class LostLeaseTests(KillCase):
    def test_owner_is_cut_off(self):
        for settings in ({}, {"vip_first": True}, {"on_isolation": "hold"}):
            self.serve(**settings)
            self.fault("cut n0")
            self.expect_kill_and_failover()

    def test_processes_survive_the_stop(self):
        self.serve(f"fail-stop n0/{DB}")
        self.fault("cut n0")
        self.expect_kill_and_failover()

    def test_daemon_hangs_or_dies(self):
        for fault in ("freeze", "kill"):
            self.serve()
            self.fault(f"{fault} n0")
            self.expect_kill_and_failover()

    def test_new_daemon_does_not_evict_the_guard_before_its_kill(self):
        for stop in (f"slow-stop n0/{DB}:{STOP}s", f"fail-stop n0/{DB}"):
            self.serve(stop)
            self.fault("cut n0", "kill n0")
            self.world.run(0.1)
            self.world["n0"].start()
            self.expect_kill_and_failover()

    def test_daemon_kills_in_place_of_a_frozen_guard(self):
        self.serve()
        self.fault("slow-guard n0", "cut n0")
        self.expect_kill_and_failover()

    def test_guard_freezes_or_dies_during_its_stop(self):
        for fault in ("freeze-guard", "kill-guard"):
            self.serve()
            self.fault("cut n0")
            self.world.run_until(lambda: not self.world["n0"].services[DB].works, 10)
            self.world.run(1)
            self.fault(f"{fault} n0")
            self.expect_kill_and_failover()

    def test_lease_is_lost_during_a_planned_stop(self):
        self.serve()
        self.fault("drain n0")
        self.world.run(10)
        assert_that(self.kills.seen, empty())
        self.fault("cut n0")
        self.expect_kill_and_failover()

    def test_change_ends_the_lease(self):
        self.serve()
        changed = copy.deepcopy(self.file)
        changed["cluster"]["system"]["ip"]["data"] = []
        answer = apply(self.world, "n1", changed, force=True)
        assert_that(answer["doubts"], has_item(contains_string("first run 'flip disable ip'")))
        assert_that(self.world.run_until(lambda: not self.runs("n0"), STOP), less_than(7))

    def test_stop_that_fits_is_left_alone(self):
        self.serve(f"slow-stop n0/{DB}:1.4s")
        self.fault("freeze n0")
        self.world.run_until(lambda: self.runs("n1") or self.runs("n2"), 10)
        assert_that(self.kills.seen, empty())

    def test_lease_that_returns_calls_the_kill_off(self):
        self.serve()
        self.fault("cut n0")
        self.world.run_until(lambda: not self.world["n0"].services[DB].works, 10)
        self.lift("cut n0")
        self.expect_whole_stop()

    def test_stop_goes_on_without_the_permission_to_kill(self):
        self.serve()
        self.world["n0"].services.may_kill = False
        self.fault("kill n1,n2")
        self.expect_whole_stop()
        self.world.run_until(lambda: not self.runs("n0", MOUNT), 1)


class PlannedWorkTests(KillCase):
    def await_exit(self, *ids):
        """Return the seconds until these nodes have exited."""
        return self.world.run_until(lambda: not any(self.world[id].node for id in ids), 2 * STOP)

    def test_planned_stop_takes_its_time(self):
        for fault in ("drain n0", "leave n0", "upgrade n0"):
            self.serve()
            self.fault(fault)
            self.expect_whole_stop()

    def test_all_hosts_shut_down_at_once(self):
        self.serve()
        self.fault("leave n0,n1,n2")
        assert_that(self.await_exit("n1", "n2"), close_to(STOP, 1))
        assert_that(self.kills.seen, empty())

    def test_standbys_shut_down_first(self):
        self.serve(on_isolation="hold")
        self.fault("leave n1")
        assert_that(self.await_exit("n1"), less_than(AT_ONCE))
        self.fault("leave n2")
        self.expect_whole_stop()
        assert_that(self.await_exit("n2"), less_than(2))

    def test_invariant_notices_voters_that_do_not_wait(self):
        self.patch(VoterExit, "_dependent_systems", lambda _: [])
        self.serve()
        self.world.run(15)
        self.fault("leave n1,n2")
        violation = self.assertRaises(Violation, self.world.run, STOP)
        self.assertIn(f"n0 kills {DB} although nothing has failed", str(violation))
