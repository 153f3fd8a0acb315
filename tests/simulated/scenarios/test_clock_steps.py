"""A backward step of the wall clock disturbs nothing, and hides no later pause."""

from hamcrest import assert_that, empty, equal_to, has_item, none, not_

from tests.simulated.scenarios.case import kinds
from tests.simulated.scenarios.service_case import EXCLUSIVE, PROVIDER, UNITS, VIP, ServiceCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

STEPS = (0.6, 1, 60, 86_400, 50 * 365 * 86_400)  # seconds
KERNEL_LEASE = PROVIDER | {"config": {"interface": "eth0", "kernel_lease": 15_000}}


class BackwardStepTests(ServiceCase):
    def step_every_clock(self):
        for seconds in STEPS:
            for machine in self.world.machines.values():
                machine.faults.wall_offset -= seconds
                self.expect_steps(0.77)
                assert_that(kinds(machine), not_(has_item("clock")))
        self.expect_steps(8)
        assert_that(self.world["n0"].held(), equal_to({VIP}))

    def test_exclusive_service_keeps_running(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.step_every_clock()

    def test_fenced_service_keeps_running(self):
        self.running(**UNITS, **EXCLUSIVE, fence="watchdog", lease=7500)
        self.step_every_clock()

    def test_vip_stays_through_the_steps_and_a_graceful_restart(self):
        self.running(**KERNEL_LEASE)
        self.step_every_clock()
        self.fault("upgrade n0")
        self.world.run_until(lambda: self.world["n0"].node is None, 5)
        self.world["n0"].faults.wall_offset -= 3600
        self.lift("upgrade n0")
        self.expect_steps(20)
        assert_that(self.world["n0"].running_node.parts.alarms.active(), empty())

    def test_short_pause_soon_after_a_large_step_voids_the_lease(self):
        self.running(**UNITS, **EXCLUSIVE)
        owner = self.world["n0"]
        owner.faults.wall_offset -= 3600
        self.expect_steps(0.26)  # just over `ping_timeout` / 6
        self.fault("cut n0")
        owner.faults.wall_offset += 0.6  # all that the host sees of a pause
        self.expect_steps(0.5, "n0 -VIP", "n0 -db.service", "n0 -srv.mount")

    def test_write_of_a_voter_does_not_appear_blocked(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.fault("slow-disk n1:500ms", "drain n1")
        self.world.run(0.1)
        self.world["n1"].faults.wall_offset -= 3600
        assert_that(self.world["n1"].running_node.journal.grant_store_alarm, none())
