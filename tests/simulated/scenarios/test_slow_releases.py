"""The warning about an exclusive release that has outlasted the margin of its lease."""

import re

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, is_not

from flip.reconciler.local.slow_releases import LONGEST_ADVISED
from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.unit_watch_case import UNIT, UnitWatchCase
from tests.support.marks import first_tier
from tests.unit.control.requests import ask
from tests.unit.node.reconfiguration.case import renamed, with_system

MARKS = [first_tier]  # safety

CODE = "release-too-slow"


class SlowReleaseTests(UnitWatchCase):
    def with_hooks(self, exclusive=True):
        file = with_system(larger(3, 1), type="failover", data=["d0"], exclusive=exclusive)
        self.begin(self.unchecked(file), file)
        self.await_owner("n0")

    def with_slow_unit(self, seconds=5, **settings):
        self.serving(**{"exclusive": True, "hook_timeout": 1000, **settings})
        self.world["n0"].services.slow["stop", UNIT] = seconds
        self.drain()

    def await_owner(self, id):
        self.world.run_until(lambda: self.owners() == [id], 60)
        self.world.run(3)

    def drain(self):
        ask(self.world, "n0", "drain")
        self.await_owner("n1")

    def undrain(self):
        ask(self.world, "n0", "undrain")
        self.await_owner("n0")

    def remedy(self):
        (alarm,) = self.node().parts.alarms.active()
        assert_that(alarm.code, equal_to(CODE))
        return alarm.remedy

    def follow_advice(self):
        advice = re.findall(r"(hook_timeout|lease) to (\d+)", self.remedy())
        settings = {name: int(value) for name, value in advice}
        self.apply(with_system(self.file, **settings))
        return settings

    def test_advice_for_a_unit_ends_the_alarm_until_it_is_undone(self):
        self.with_slow_unit(lease=5000)
        assert_that(self.follow_advice(), equal_to({"hook_timeout": 7000, "lease": 17000}))
        assert_that(self.alarms("n0"), empty())
        self.apply(with_system(self.file, lease=17000))
        assert_that(self.alarms("n0"), has_key(CODE))

    def test_advice_for_a_unit_with_a_vip_ends_the_alarm(self):
        self.with_slow_unit(provider="address", data=["192.0.2.10"], config={"interface": "eth0"})
        self.follow_advice()
        assert_that(self.alarms("n0"), empty())

    def test_attempts_of_a_hook_add_up(self):
        self.with_hooks()
        self.world["n0"].hooks.duration = Uniform(1.1, 1.1)  # within the margin, but killed once
        self.drain()
        self.follow_advice()
        self.undrain()
        self.drain()
        assert_that(self.alarms("n0"), empty())

    def test_alarm_outlasts_quicker_releases_and_restarts_until_a_retry(self):
        self.with_slow_unit()
        remedy = self.remedy()
        for seconds in (2, 0.1):
            self.world["n0"].services.slow["stop", UNIT] = seconds
            self.undrain()
            self.drain()
        self.result(self.node().journal.rewrite())
        self.restart("n0")
        assert_that(self.remedy(), equal_to(remedy))
        ask(self.world, "n0", "retry", system="ip")
        self.restart("n0")
        assert_that(self.alarms("n0"), empty())

    def test_alarm_follows_a_renamed_system(self):
        self.with_slow_unit()
        self.apply(renamed(self.file))
        self.world.run(10)
        assert_that(self.remedy(), contains_string("flip retry web"))

    def test_release_within_the_margin_or_without_one_is_no_alarm(self):
        for settings in ({"hook_timeout": 12000}, {"exclusive": False}, {"fence": "watchdog"}):
            self.with_slow_unit(9, **settings)
            assert_that(self.alarms("n0"), empty(), str(settings))

    def test_slow_cleanup_at_a_start_is_no_alarm(self):
        self.with_hooks()
        self.world["n1"].hooks.duration = Uniform(1.4, 1.4)
        self.restart("n1")
        assert_that(self.alarms("n1"), empty())

    def fail_release(self, exclusive=True):
        self.with_hooks(exclusive)
        self.world["n0"].faults.failing_hooks.add(("down", "d0"))
        ask(self.world, "n0", "drain")
        self.world.run(5)

    def test_release_that_ends_by_force_counts(self):
        self.fail_release()
        self.node().parts.reconciler.force_release("ip", "d0")
        assert_that(self.alarms("n0"), has_key(CODE))

    def test_retry_ends_the_alarm_of_a_failing_release_only_by_its_success(self):
        self.fail_release()
        self.world["n0"].faults.failing_hooks.clear()
        self.node().parts.reconciler.retry()
        assert_that(self.alarms("n0"), has_key("release-failed"))
        self.await_owner("n1")
        assert_that(self.alarms("n0"), empty())

    def test_isolated_node_does_not_claim_that_its_failing_release_blocks_peers(self):
        self.fail_release(exclusive=False)
        assert_that(self.alarms("n0")["release-failed"], contains_string("no other node"))
        self.world.cut(("n0",), ("n1", "n2"))
        self.world.run(10)
        assert_that(self.alarms("n0")["release-failed"], contains_string("may still be active"))

    def test_no_lease_is_advised_for_a_release_of_hours(self):
        self.with_hooks()
        self.node().journal.remember_slow_releases({"ip": LONGEST_ADVISED + 1})
        assert_that(self.remedy(), is_not(contains_string("lease to")))
