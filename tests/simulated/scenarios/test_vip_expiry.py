"""The lease watchdog has exclusive VIPs removed in time, but they do not depend on it."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_length

from flip.monitoring.reports.status import _guard
from flip.simulation.lifetimes import SimulatedLifetimes
from flip.simulation.stack import Stack
from tests.simulated.laws import changes
from tests.simulated.scenarios.service_case import DB, PROVIDER, ServiceCase, described
from tests.simulated.steps import await_end
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

EXCLUSIVE = {**PROVIDER, "exclusive": True}


class IdleKernelTests(ServiceCase):
    """The kernel's timer is always 5 s late."""

    def setUp(self):
        self.patch(SimulatedLifetimes, "_rounded", lambda self, end: end + 5)

    def expect_timely_expiry(self, fault):
        owner = self.world["n0"]
        self.fault(f"{fault} n0")
        (end,) = (entry.end for entry in owner.stack._entries.values() if entry.marked)
        self.world.run(end - owner.clock.seconds() + 0.1)
        assert_that([entry for entry in owner.stack._entries.values() if entry.marked], empty())

    def test_killed_or_frozen_daemon(self):
        for settings in (
            {},
            {"data": ["2001:db8::20"]},
            {"lease": 9000},
            {"units": [DB], "hook_timeout": 1000},
            {"config": {"interface": "eth0", "shared_lease": True}},
        ):
            for fault in ("kill", "freeze"):
                self.running(**EXCLUSIVE | settings)
                self.expect_timely_expiry(fault)

    def test_freeze_just_after_the_acquisition(self):
        self.world = self.cluster(described(**EXCLUSIVE))
        self.world.start()
        self.world.run_until(self.world["n0"].held, 30)
        self.expect_timely_expiry("freeze")

    def test_freeze_shortly_before_the_expiry(self):
        self.running(**EXCLUSIVE)
        owner = self.world["n0"]
        self.fault("freeze n1", "freeze n2")
        entries = owner.stack._entries.values()
        while min(entry.end for entry in entries) > owner.clock.seconds() + 0.2:
            self.world.run(0.05)
        self.expect_timely_expiry("freeze")

    def test_release_of_a_different_vip(self):
        self.running(**EXCLUSIVE)
        self.world["n0"].running_node.parts.addresses.guard.disarm([("ip", "192.0.2.21")])
        self.expect_timely_expiry("kill")

    def test_replaced_watchdog(self):
        self.running(**EXCLUSIVE)
        self.fault("kill-guard n0")
        self.world.run(0.01)
        self.expect_timely_expiry("kill")

    def test_system_that_becomes_exclusive(self):
        world = self.world = self.cluster(described(**PROVIDER))
        world.store_first_revision({})
        world.start()
        world.run(10)
        assert_that(world["n0"].processes.guards, empty())
        changes.apply(world, "n1", described(**EXCLUSIVE))
        world.agree(described(**EXCLUSIVE))
        world.run(20)
        self.expect_timely_expiry("kill")


class WatchdogTests(ServiceCase):
    def test_healthy_node_forces_no_scan(self):
        scans = []
        self.patch(Stack, "remove_expired", lambda stack: scans.append(stack))
        self.running(**EXCLUSIVE, lease=8000)
        self.world.run(30)
        assert_that(scans, empty())

    def test_status_counts_each_data_point_once(self):
        for settings in ({}, {"units": [DB], "hook_timeout": 1000}):
            self.running(**EXCLUSIVE | settings)
            assert_that(_guard(self.world["n0"].running_node.parts), has_entries(armed=1))

    def test_vip_is_acquired_and_kept_without_a_watchdog(self):
        self.start("slow-guard n0", **EXCLUSIVE)
        self.expect_steps(0, "n0 +VIP")
        self.expect_steps(30)
        (alarm,) = self.world["n0"].running_node.parts.alarms.active()
        assert_that(alarm.message, contains_string("exclusive VIPs may expire late"))
        self.lift("slow-guard n0")
        self.expect_steps(5)
        assert_that(self.world["n0"].running_node.parts.alarms.active(), empty())

    def test_frozen_watchdog_is_replaced(self):
        self.running(**EXCLUSIVE)
        self.fault("freeze-guard n0")
        self.expect_steps(8)
        assert_that(
            [one.frozen for one in self.world["n0"].processes.guards.values()], equal_to([False])
        )

    def test_watchdog_exits_with_a_stopped_daemon(self):
        self.running(**EXCLUSIVE)
        self.fault("leave n0")
        await_end(self.world, self.world["n0"], 5)
        self.world.run(0.01)
        assert_that(self.world["n0"].processes.guards, empty())

    def test_remaining_watchdog_leaves_the_lock_to_its_successor_and_exits(self):
        self.running(**EXCLUSIVE, units=[DB], hook_timeout=1000)
        owner = self.world["n0"]
        self.fault("kill n0")
        self.world.run(1)
        assert_that(owner.processes.guards, has_length(1))
        assert_that(owner.processes.guard_lock_holder, equal_to(None))
        self.world.run(5)
        assert_that(owner.processes.guards, empty())
