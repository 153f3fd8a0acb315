"""The warnings of the log tell each incident, with true causes."""

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    greater_than,
    has_item,
    has_length,
    starts_with,
    string_contains_in_order,
)

from tests.simulated.scenarios.log_case import FILES, LogCase
from tests.unit.node.reconfiguration.case import with_system

RESET = "will reset this host"


class IncidentCase(LogCase):
    def lines(self, text):
        return [line for line in self.warnings() if text in line]

    def expect_line(self, *parts):
        assert_that(self.warnings(), has_item(string_contains_in_order(*parts)))


class NodeTests(IncidentCase):
    def test_each_peer_warns_once_of_a_failed_node(self):
        self.settle("vip")
        self.inject("reboot n2", 6, then=3)
        assert_that(self.warnings(), contains_exactly(*[starts_with("warn: n2 is down")] * 2))

    def test_crash_is_a_warning_although_the_node_returns_at_once(self):
        self.settle("vip")
        self.inject("reboot n2", 0.2, then=3)
        assert_that(self.lines("warn: n2 restarted"), has_length(2))

    def test_loss_of_quorum_names_the_peer_and_the_witness(self):
        self.settle("pair")
        self.inject("no-witness b")
        self.inject("reboot a", then=10)
        self.expect_line("critical: quorum lost", "no response from a", "witness", "10.0.0.254")
        assert_that(self.lines("[witness-unreachable]"), contains_exactly(starts_with("warn")))

    def test_owner_that_is_briefly_voted_down_reports_no_release(self):
        self.settle("hooks")
        self.inject("cut n0", 4, then=5)
        assert_that(self.lines("n0 released"), empty())

    def test_failed_primary_is_not_excused(self):
        self.settle("role")
        self.inject("reboot n0", then=6)
        self.expect_line("warn", "[no-healthy-node]")


class LeaseTests(IncidentCase):
    def test_silent_voter_is_the_cause_of_the_release(self):
        self.running(with_system(FILES["exclusive"], voters=["n2"]), founded=False)
        self.inject("reboot n2", then=14)
        self.expect_line("n0 released", "lease not renewed", "no response from n2")
        self.expect_line("warn", "[voters-unreachable]")

    def test_stall_is_blamed_neither_on_quorum_nor_on_the_voters(self):
        self.settle("exclusive")
        self.inject("freeze n0", 5, then=3)
        self.expect_line("lease not renewed", "may have stalled")
        assert_that(self.lines("this node lost quorum") + self.lines("no response from"), empty())

    def test_clock_step_is_the_cause_of_the_release(self):
        self.settle("exclusive")
        self.inject("step n0:+5s", then=3)
        self.expect_line("n0 reacquired", "wall clock")

    def test_slow_start_of_the_lease_watchdog_forces_no_release(self):
        self.world = self.cluster(FILES["exclusive"])
        self.world["n0"].processes.starve_guards()
        self.world.start()
        self.world.run(2)
        self.world["n0"].processes.feed_guards()
        self.world.run(8)
        assert_that(self.warnings() + self.events("n0", "guarded"), empty())


class FenceTests(IncidentCase):
    def isolate_owner(self, fault):
        self.settle("fenced")
        self.owner = self.world["n0"]
        self.owner.disk.save(b"", "flush")  # as the kernel does within half a minute
        self.inject(fault)
        self.inject("cut n0")

    def test_reset_is_announced_once_and_early_and_the_next_run_reports_it(self):
        self.isolate_owner("fail-stop n0")
        self.world.run_until(lambda: self.lines(RESET), 12)
        notice = self.world.run_until(lambda: self.owner.node is None, 12)
        assert_that(notice, greater_than(2.5))
        assert_that(self.lines(RESET), contains_exactly(starts_with("critical")))
        assert_that(self.lines("called off"), empty())
        self.world.run_until(lambda: self.owner.node, 60)
        assert_that(self.events("n0", "unreleased"), contains_exactly(contains_string("unknown")))

    def test_daemon_announces_the_reset_in_place_of_a_guard(self):
        self.isolate_owner("fail-stop n0")
        self.owner.processes.starve_guards()
        self.world.run_until(lambda: self.owner.node is None, 15)
        self.expect_line("critical", RESET)

    def test_late_release_calls_the_reset_off(self):
        self.isolate_owner("slow-stop n0/db.service:4s")
        self.world.run(15)
        assert_that("\n".join(self.warnings()), string_contains_in_order(RESET, "called off"))

    def test_prompt_release_announces_nothing(self):
        self.isolate_owner("slow-stop n0/db.service:0.1s")
        self.world.run(15)
        assert_that(self.lines("reset"), empty())
