"""`timeout_penalty` in whole clusters on virtual time."""

from hamcrest import assert_that, contains_string, has_entries, has_item

from tests.cluster.test_check_delays import DelayCase
from tests.cluster.test_penalties import QUIET, TIMING

STRICT = {"name": "web", "tcp": "127.0.0.1:80", **TIMING}
TOLERANT = STRICT | {"timeout_penalty": 20}


class TimeoutPenaltyTests(DelayCase):
    def describe(self, **settings):
        return super().describe(all_unfit="release", **settings)

    def slow_down(self, *ids):
        for id in ids:
            self.world[id].check_faults.hangs.add("ip")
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
        self.world.run(QUIET)
        self.expect_owners("n0")
