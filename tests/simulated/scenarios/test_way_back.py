"""After a failed stop, undoing its cause restores the service while the mount is still busy."""

from hamcrest import assert_that, empty, equal_to, has_item, not_

from tests.simulated.scenarios.failed_stop_case import FENCED, FailedStopCase
from tests.simulated.scenarios.service_case import DB, MOUNT, PROVIDER, UNITS, VIP
from tests.support.marks import first_tier

MARKS = [first_tier]

VOLUME = "volume.service"
VIP_FIRST = {**FENCED, "vip_first": True}
STACKED = {**VIP_FIRST, "units": [VOLUME, MOUNT, DB]}
HOOKS = {"alive": "start", "down": "stop", "vip_first": True, **PROVIDER}
ALL = (FENCED, VIP_FIRST, STACKED, {**UNITS, "vip_first": True})


class WayBackTests(FailedStopCase):
    def expect_return(self, id, line, owner="n0"):
        """Expect that the service stays down until a command brings it back, and only then."""
        self.world.run(30)
        assert_that(self.serving(), empty())
        assert_that(self.on(id, line), equal_to(0), self.err.getvalue())
        self.world.run(3)
        assert_that(self.serving(), equal_to([owner]))
        self.world.run(30)
        assert_that(self.on(owner, "health"), equal_to(0), self.out.getvalue())

    def test_revert_after_a_failed_move(self):
        for settings in ALL:
            self.busy(settings)
            self.on("n2", "move ip n1")
            self.expect_return("n2", "revert --yes")

    def test_move_back_after_a_failed_move(self):
        for settings in ALL:
            self.busy(settings)
            self.on("n2", "move ip n1")
            self.expect_return("n2", "move ip n0")

    def test_undrain_after_a_failed_drain(self):
        for settings in ALL:
            self.busy(settings)
            self.on("n0", "drain")
            self.expect_return("n0", "undrain")

    def test_enable_after_a_failed_disable(self):
        for settings in ALL:
            self.busy(settings)
            self.on("n2", "disable ip --yes")
            self.expect_return("n2", "enable ip --yes")

    def test_enable_restores_an_owner_that_has_taken_over(self):
        self.service({**VIP_FIRST, "failback": "manual"})
        self.world["n0"].leave()
        self.world.run(15)
        self.world["n0"].start()
        self.world.run(30)
        self.fault(f"fail-stop n1/{MOUNT}")
        self.on("n2", "disable ip --yes")
        self.expect_return("n2", "enable ip --yes", owner="n1")

    def test_undrain_after_a_failed_down_hook(self):
        for settings in (HOOKS, {**HOOKS, "exclusive": True, "fence": "watchdog"}):
            self.service(settings)
            self.fault("fail-hook n0/down")
            self.on("n0", "drain")
            self.expect_return("n0", "undrain")

    def test_mount_stays_after_a_restart_of_the_daemon(self):
        self.busy({**UNITS, "vip_first": True})
        self.on("n0", "drain")
        self.world.run(5)
        self.world["n0"].kill()
        self.world["n0"].start()
        self.expect_return("n0", "undrain")

    def test_retry_after_a_repair_that_could_not_unmount(self):
        self.busy({**VIP_FIRST, "verify": "works"})
        self.fault(f"hang-unit n0/{DB}")
        self.expect_return("n0", "retry")


class RestartTests(FailedStopCase):
    """The way back spares no unit that may have started without the VIP, or outside flip."""

    def test_service_that_was_started_during_the_outage_is_restarted(self):
        self.busy(STACKED)
        self.on("n0", "drain")
        self.world.run(5)
        self.fault(f"start-unit n0/{MOUNT}", 0.1)  # a real mount stays active after a failed stop
        self.fault(f"start-unit n0/{DB}", 0.1)
        self.steps.seen.clear()
        self.on("n0", "undrain")
        self.world.run(3)
        assert_that(self.steps.seen, has_item(f"n0 -{DB}"))

    def test_stray_mount_is_mounted_again_also_by_a_former_owner(self):
        """Its cache predates the writes of the last owner."""
        self.service(VIP_FIRST)
        self.on("n0", "drain --wait")
        self.fault(f"start-unit n0/{MOUNT}")
        self.steps.seen.clear()
        self.on("n0", "undrain")
        self.world.run(5)
        assert_that(self.steps.seen, has_item(f"n0 -{MOUNT}"))

    def test_busy_stray_mount_is_not_used_by_a_later_attempt(self):
        self.service(VIP_FIRST)
        self.fault(f"start-unit n1/{MOUNT}", 1)
        self.fault(f"fail-stop n1/{MOUNT}", 0)
        self.on("n0", "drain")
        self.world.run(30)
        assert_that(self.steps.seen, not_(has_item(f"n1 +{DB}")))

    def test_service_below_a_mount_is_restarted_if_it_has_missed_the_vip(self):
        self.busy(STACKED)
        self.on("n0", "drain")
        self.world.run(5)
        self.on("n0", "undrain")
        self.world.run(5)
        self.world["n0"].services.failing.clear()
        self.fault(f"slow-start n0/{VOLUME}:4s", 0)
        self.fault(f"crash-unit n0/{VOLUME}", 3)
        self.fault(f"vanish n0/{VIP}", 0)
        self.steps.seen.clear()
        self.world.run(15)
        assert_that(self.steps.seen, has_item(f"n0 -{VOLUME}"))

    def test_stop_of_an_unfinished_start_spares_nothing_below_the_mount(self):
        self.service(STACKED)
        self.fault(f"slow-start n0/{VOLUME}:4s", 0)
        self.fault(f"slow-start n0/{DB}:20s", 0)
        self.fault(f"crash-unit n0/{VOLUME}", 3)
        self.fault(f"vanish n0/{VIP}", 6)
        self.fault(f"fail-stop n0/{MOUNT}", 0)
        self.on("n0", "drain")
        self.world.run(5)
        self.on("n0", "undrain")
        self.world.run(30)
        assert_that(self.serving(), not_(has_item("n0")))
