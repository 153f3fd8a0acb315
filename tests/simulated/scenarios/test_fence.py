"""Fenced systems: the watchdog device resets a host exactly when nothing else keeps it exclusive.

The invariants `Exclusive` and `Fenced` check every step. A stop takes far longer than the lease.
"""

from __future__ import annotations

import copy

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, less_than

from flip.monitoring.reports.status import status
from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ONE, TWO, system
from tests.simulated.scenarios.fence_case import FAILOVER, FENCED, HEIR, OWNER, STOP, FenceTestCase
from tests.support.marks import first_tier, quick
from tests.support.matchers import has_item

MARKS = [first_tier]  # guarantees


@quick
class FailureTests(FenceTestCase):
    def setUp(self):
        self.start()

    def test_power_loss_costs_less_than_15_seconds(self):
        self.owner.reboot()
        self.expect_failover(reset=False)

    def test_host_is_reset_when_daemon_and_guard_are_killed(self):
        self.kill_both()
        self.expect_failover(reset=True)

    def test_host_is_reset_when_down_hangs_after_the_daemon_died(self):
        self.inject(f"hang-hook {OWNER}/down@T", f"kill {OWNER}@T")
        self.expect_failover(reset=True)

    def test_guard_that_is_killed_at_the_last_moment_does_not_outlast_the_lease(self):
        """Its death is a keepalive."""
        device, clock = self.owner.watchdog, self.owner.clock
        self.owner.freeze()
        self.slow()
        end = self.owner.running_node.guard.fencing.keeper.ends["ip", ONE]
        self.world.run(end - clock.seconds() - 4)
        self.owner.processes.freeze_guard()
        self.world.run(device.expiry - clock.seconds() - 0.01)
        self.owner.processes.kill_guard()
        assert_that(device.expiry, less_than(end))
        self.expect_failover(reset=True)

    def test_isolated_owner_is_reset_if_its_stop_is_slow(self):
        self.slow()
        self.inject(f"cut {OWNER}/flip1,flip2@T")
        self.expect_failover(reset=True)

    def test_isolated_owner_has_five_seconds_to_stop(self):
        self.slow(5.5)
        self.inject(f"cut {OWNER}/flip1,flip2@T")
        self.expect_failover(reset=False)

    def test_owner_survives_if_the_voters_return_during_its_stop(self):
        self.slow()
        self.inject(f"cut {OWNER}/flip1,flip2@T-{self.world.now + 7:.2f}")
        self.world.run(STOP + 10)
        assert_that(self.resets.machines, empty())

    def test_guard_of_a_killed_daemon_releases_and_disarms(self):
        self.owner.kill()
        self.expect_failover(reset=False)

    def test_killed_guard_is_replaced(self):
        self.owner.processes.kill_guard()
        self.expect_undisturbed()

    def test_frozen_guard_is_replaced(self):
        self.owner.processes.freeze_guard()
        self.expect_undisturbed()

    def test_down_of_a_replaced_guard_is_awaited_although_the_daemon_stood_in(self):
        self.slow(8)
        self.inject(f"drain {OWNER}@T")
        self.world.run(1)
        runs = len(self.owner.hooks.runs)
        self.inject(f"slow-guard {OWNER}@T-{self.world.now + 3:.2f}")
        self.world.run(6)
        assert_that(self.owner.hooks.runs[runs:], empty())

    def test_daemon_feeds_and_disarms_while_no_guard_runs(self):
        self.owner.processes.starve_guards()
        self.expect_failover(reset=False, limit=20)

    def test_new_daemon_disarms_after_releasing_the_leftovers(self):
        self.kill_both()
        self.owner.start()
        self.world.run_until(lambda: not self.owner.watchdog.armed, 1)
        assert_that((self.owner.resources.served, self.resets.machines), equal_to((set(), [])))

    def test_new_daemon_disarms_even_if_nothing_is_exclusive_any_more(self):
        self.kill_both()
        self.owner.file = None
        self.owner.start(self.world.configure(system(type="failover", data=[TWO])))
        self.world.run(2.9)
        assert_that((self.resets.machines, self.owner.watchdog.armed), equal_to(([], False)))

    def test_restarts_never_postpone_the_reset_for_leftovers(self):
        self.slow()
        self.kill_both()
        expiry = self.owner.watchdog.expiry
        for _ in range(2):
            self.owner.start()
            self.world.run(1)
            self.kill_both()
            assert_that(self.owner.watchdog.expiry, equal_to(expiry))
        self.expect_failover(reset=True)

    def test_forced_release_of_a_leftover_disarms(self):
        self.owner.faults.failing_hooks.add(("down", ONE))
        self.kill_both()
        self.owner.start()
        self.inject(f"drain {OWNER}@T")
        self.world.run(1)
        self.owner.running_node.parts.reconciler.force_release("ip", ONE)
        self.owner.resources.take_away(("ip", ONE))
        self.world.run_until(lambda: not self.owner.watchdog.armed, 0.5)


class PlannedTests(FenceTestCase):
    def setUp(self):
        self.start()
        self.world.run(30)
        self.slow()

    def change(self, edit):
        file = copy.deepcopy(self.file)
        edit(file, file["cluster"]["system"]["ip"])
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)

    def expect_release(self):
        self.world.run_until(lambda: ("ip", ONE) not in self.owner.resources.served, 2 * STOP + 10)
        self.world.run(0.1)
        assert_that((self.resets.machines, self.owner.watchdog.armed), equal_to(([], False)))

    def test_drain(self):
        self.inject(f"drain {OWNER}@T")
        self.expect_failover(reset=False, limit=STOP + 2)

    def test_stop(self):
        self.owner.leave()
        self.expect_failover(reset=False, limit=STOP + 2)

    def test_restart(self):
        self.inject(f"upgrade {OWNER}@T")
        self.expect_failover(reset=False, limit=STOP + 2)

    def test_removal_of_the_fence(self):
        """The voters then know only a shorter lease."""
        self.change(lambda file, one: (one.pop("fence"), one.pop("hook_timeout")))
        self.expect_release()

    def test_removal_of_exclusivity(self):
        self.change(lambda file, one: (one.pop("fence"), one.pop("exclusive")))
        self.expect_release()

    def test_replacement_of_the_data_point(self):
        self.change(lambda file, one: one.update(data=[TWO]))
        self.world.run(STOP + 10)
        assert_that((self.resets.machines, self.owner.held()), equal_to(([], {TWO})))

    def test_owner_no_longer_lists_the_system_or_votes(self):
        def edit(file, one):
            file["servers"][OWNER]["systems"] = []
            one.update(order=[HEIR], voters=[HEIR, "flip2"])

        self.change(edit)
        self.expect_release()

    def rename(self):
        def edit(file, one):
            file["cluster"]["system"] = {"db": one | {"order": [HEIR, OWNER]}}
            for id in (OWNER, HEIR):
                file["servers"][id]["systems"] = ["db"]

        self.change(edit)

    def test_rename(self):
        self.rename()
        self.expect_release()
        self.world.run_until(lambda: self.heir.resources.served, STOP + FAILOVER)

    def test_renamed_resource_waits_for_an_owner_that_fails_during_its_release(self):
        self.slow(55)
        self.rename()
        self.world.run(25)
        self.inject(f"cut {OWNER}/flip1,flip2@T")
        self.world.run_until(lambda: self.heir.resources.served, 2 * FAILOVER)
        assert_that(self.resets.machines, equal_to([OWNER]))

    def test_lease_changes(self):
        for lease, timeout in ((40_000, 3), (8000, 2)):
            self.change(lambda file, one, lease=lease: one.update(lease=lease))
            self.world.run(lease / 1000)
            self.expect_undisturbed()
            assert_that(self.owner.watchdog.timeout, equal_to(timeout))


class DeviceTests(FenceTestCase):
    def test_node_without_a_usable_device_is_not_even_the_last_resort(self):
        reasons = {"missing": "not exist", "nowayout": "nowayout", "busy": "in use"}
        for defect, reason in (reasons | {"coarse": "requires a lease"}).items():
            self.start(defects={OWNER: defect, HEIR: defect})
            runs = [event for _, event, _ in (*self.owner.hooks.runs, *self.heir.hooks.runs)]
            assert_that(("alive" in runs, self.owner.watchdog.armed), equal_to((False, False)))
            found = status(self.owner.running_node.parts)
            assert_that(found["guard"]["device"]["systems"]["ip"], contains_string(reason))
            assert_that(found["active_alarms"], has_item(has_entries(code="no-watchdog")))

    def test_node_becomes_eligible_when_the_device_appears(self):
        self.start(defects={OWNER: "missing"})
        assert_that(self.heir.held(), equal_to({ONE}))
        self.owner.watchdog.defect = None
        self.world.run_until(self.owner.held, 10)

    def test_addresses_without_a_service_are_fenced(self):
        file = system(**FENCED, provider="address", config={"interface": "eth0"})
        for name in ("alive", "down", "hook_timeout"):
            del file["cluster"]["system"]["ip"][name]
        self.start(file)
        self.expect_undisturbed()
        self.inject(f"drain {OWNER}@T")
        self.expect_failover(reset=False, limit=2)

    def test_review_names_a_node_without_a_device(self):
        self.start(system(exclusive=True, type="failover", data=[ONE], order=[OWNER, HEIR]))
        self.heir.watchdog.defect = "nowayout"
        answer = changes.apply(self.world, OWNER, system(**FENCED))
        assert_that(str(answer), contains_string("flip1 would be ineligible for ip: no watchdog"))
