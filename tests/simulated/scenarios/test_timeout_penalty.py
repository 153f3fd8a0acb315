"""`timeout_penalty` in whole clusters on virtual time."""

from hamcrest import assert_that, close_to, contains_string, has_entries, has_item

from tests.simulated.scenarios.case import holdings
from tests.simulated.scenarios.penalty_case import QUIET, TIMING, DelayCase

STRICT = {"name": "web", "tcp": "127.0.0.1:80", **TIMING}
TOLERANT = STRICT | {"timeout_penalty": 20}


class TimeoutPenaltyTests(DelayCase):
    def describe(self, **settings):
        return super().describe(all_unfit="release", **settings)

    def slow_down(self, *ids):
        for id in ids:
            self.world[id].faults.checks.hangs.add("ip")
        self.world.fault(f"slow checks on {ids}")
        self.world.run(QUIET)

    def test_slow_node_ranks_between_healthy_and_failed_ones(self):
        self.begin(check=[TOLERANT])
        self.slow_down("n0")
        self.expect_owners("n1")
        self.break_checks(n1="web", n2="web")
        self.expect_owners("n0")
        assert_that(self.check_of("n0"), has_entries(fit=False, timeout_penalty=20))
        assert_that(self.check_of("n1"), has_entries(fit=False, timeout_penalty=None))

    def test_nothing_moves_if_the_owner_notices_a_slow_backend_first_and_its_recovery_last(self):
        self.begin(check=[TOLERANT])
        self.world.fault("a slow backend")
        self.world["n0"].faults.checks.hangs.add("ip")
        self.await_result("n0", "failures")
        for id in ("n1", "n2"):
            self.world[id].faults.checks.hangs.add("ip")
        self.expect_nothing_for(QUIET)
        self.world.fault("the backend recovers")
        self.world["n1"].faults.checks.hangs.clear()
        self.await_result("n1", "successes")
        for id in ("n0", "n2"):
            self.world[id].faults.checks.hangs.clear()
        self.expect_nothing_for(QUIET)

    def await_result(self, id, counter):
        self.world.run_until(lambda: self.check_of(id)[counter], QUIET)

    def test_wait_for_the_other_nodes_is_short_even_with_a_long_interval(self):
        self.begin(check=[TOLERANT | {"interval": 20_000, "fall": 1}])
        self.world["n0"].faults.checks.hangs.add("ip")
        self.world.fault("a slow check")
        self.world.run_until(lambda: not self.check_of("n0")["fit"], 21)
        self.world.fault("a demotion")
        assert_that(self.time_until_owner("n1"), close_to(3, 0.5))

    def test_drain_does_not_wait_for_a_penalty_that_has_lasted(self):
        self.begin(check=[TOLERANT])
        self.slow_down("n0", "n1", "n2")
        self.failback("n0").drain(["ip"])
        self.world.run(0.3)
        self.expect_owners("n1")

    def test_penalty_0_moves_nothing_but_is_reported(self):
        self.begin(check=[STRICT | {"timeout_penalty": 0}])
        self.slow_down("n0")
        self.expect_owners("n0")
        warning = has_entries(code="check-failed", text=contains_string("(penalty 0)"))
        assert_that(self.status("n0")["troubles"], has_item(warning))

    def test_owner_serves_while_all_are_slow_even_across_a_restart(self):
        self.begin(check=[TOLERANT])
        self.slow_down("n0", "n1", "n2")
        self.expect_owners("n0")
        self.restart()
        self.expect_nothing_for(QUIET)
        self.expect_owners("n0")

    def test_change_of_the_setting_applies_to_checks_that_already_time_out(self):
        self.begin(check=[STRICT])
        self.slow_down("n0", "n1", "n2")
        self.expect_owners()
        self.change([TOLERANT])
        self.world.run_until(lambda: any(holdings(self.world).values()), 0.5)
        self.world.run(QUIET)
        self.expect_owners("n0")
