"""Fenced systems on hosts whose watchdog device takes two timeouts to reset them."""

from __future__ import annotations

import copy

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, less_than

from flip.cluster.journal.journal import Journal
from flip.monitoring.reports.status import status
from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ONE, TWO, system
from tests.simulated.scenarios.fence_case import FENCED, HEIR, OWNER, STOP, FenceTestCase, Resets
from tests.simulated.steps import make_late
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

REQUIRED = contains_string("requires a lease of at least 19000")


class LateTestCase(FenceTestCase):
    def start_late(self, file, *, upgraded=False):
        self.file = file
        self.world = self.cluster(file)
        self.owner = self.world[OWNER]
        self.heir = self.world[HEIR]
        self.resets = Resets()
        self.world.observe(self.resets)
        self.world.store_first_revision({})
        for machine in (self.owner, self.heir):
            make_late(machine.watchdog)
            if upgraded:
                store_earlier_run(machine)
        self.world.start()
        self.world.run(25)

    def alarms(self):
        active = status(self.owner.running_node.parts)["active_alarms"]
        return {alarm["code"]: alarm for alarm in active}

    def edited(self, **settings):
        file = copy.deepcopy(self.file)
        file["cluster"]["system"]["ip"].update(settings)
        return file

    def commit(self, file):
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)
        self.file = file

    def assert_refused(self, file, name="ip"):
        refusals = str(changes.apply(self.world, HEIR, file, dry=True)["refusals"])
        assert_that(refusals, contains_string(f"{OWNER}: cluster.system.{name}.lease"))
        assert_that(refusals, REQUIRED)


def store_earlier_run(machine):
    """Leave the state of a version that recorded no fences."""
    journal = Journal(machine.disk.mount(), now=lambda: 0.0)
    journal.open()
    journal.remember_incarnation(1)
    journal.close()


class NewFenceTests(LateTestCase):
    def test_required_lease_covers_a_guard_that_is_killed_at_the_last_moment(self):
        self.start_late(system(**FENCED, lease=19_000))
        assert_that(self.alarms(), empty())
        self.slow()
        self.owner.freeze()
        end = self.owner.running_node.guard.fencing.keeper.ends["ip", ONE]
        self.world.run(end - self.owner.clock.seconds() - 11)
        self.owner.processes.freeze_guard()
        self.world.run(self.owner.watchdog.expiry - self.owner.clock.seconds() - 0.01)
        self.owner.processes.kill_guard()
        assert_that(self.owner.watchdog.expiry, less_than(end))
        self.expect_failover(reset=True)

    def test_new_node_with_a_short_lease_is_ineligible_until_it_is_raised(self):
        self.start_late(system(**FENCED))
        self.owner.kill()
        self.owner.start()
        self.world.run(5)
        assert_that(self.alarms()["no-watchdog"]["message"], REQUIRED)
        assert_that(self.owner.resources.served | self.heir.resources.served, empty())
        self.commit(self.edited(lease=19_000))
        self.world.run_until(self.owner.held, 30)

    def test_minimum_that_the_driver_does_not_publish_counts(self):
        self.start_late(system(**FENCED, lease=19_000))
        self.owner.reboot()
        self.owner.watchdog.hidden_shortest = 4
        self.owner.start()
        self.world.run(2)
        assert_that(self.alarms()["no-watchdog"]["message"], contains_string("at least 25000"))

    def test_new_fence_is_refused(self):
        self.start_late(system(type="failover", data=[ONE]))
        self.assert_refused(system(**FENCED))


class InheritedFenceTests(LateTestCase):
    """The default lease, which an earlier version accepted."""

    def setUp(self):
        self.start_late(system(**FENCED), upgraded=True)

    def assert_serves_with_alarm(self):
        self.expect_undisturbed()
        alarm = self.alarms()["lease-too-short"]
        assert_that(alarm, has_entries(severity="critical", message=REQUIRED))

    def test_owner_stays_eligible_after_a_change_a_rename_and_a_reboot(self):
        self.commit(self.edited(hook_timeout=50_000))
        file = self.edited()
        file["cluster"]["system"]["db"] = file["cluster"]["system"].pop("ip")
        for id in (OWNER, HEIR):
            file["servers"][id]["systems"] = ["db"]
        self.commit(file)
        self.world.run(5)
        self.owner.reboot()
        self.owner.start()
        self.world.run_until(lambda: self.owner.resources.served, 30)
        assert_that(self.alarms()["lease-too-short"], has_entries(subject="db"))
        assert_that(self.resets.machines, empty())

    def test_raising_the_lease_clears_the_alarm_and_runs_no_hook(self):
        self.assert_serves_with_alarm()
        runs = list(self.owner.hooks.runs)
        self.commit(self.edited(lease=19_000))
        self.expect_undisturbed()
        assert_that((self.alarms(), list(self.owner.hooks.runs)), equal_to(({}, runs)))
        self.assert_refused(self.edited(lease=12_000))

    def test_changed_lease_further_system_and_different_device_are_refused(self):
        self.assert_refused(self.edited(lease=15_000))
        file = self.edited()
        file["cluster"]["system"]["db"] = file["cluster"]["system"]["ip"] | {"data": [TWO]}
        for id in (OWNER, HEIR):
            file["servers"][id]["systems"] = ["ip", "db"]
        self.assert_refused(file, "db")
        file = self.file | {"watchdog_device": "/dev/other"}
        assert_that(str(changes.reload(self.world, OWNER, file)), REQUIRED)

    def test_isolated_owner_is_reset_within_the_lease(self):
        self.slow()
        self.inject(f"cut {OWNER}/flip1,flip2@T")
        self.world.run(12)
        assert_that(self.resets.machines, equal_to([OWNER]))
        self.expect_failover(reset=True)

    def test_lost_guard_and_slow_handover_reset_nothing(self):
        self.owner.processes.freeze_guard()
        self.assert_serves_with_alarm()
        self.slow()
        self.inject(f"drain {OWNER}@T")
        self.expect_failover(reset=False, limit=STOP + 2)

    def test_daemon_feeds_the_device_while_no_guard_runs(self):
        self.owner.processes.starve_guards()
        self.expect_failover(reset=False, limit=20)
