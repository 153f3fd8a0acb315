"""What health, events and the log say about an outage, compared with what clients get."""

from hamcrest import (
    all_of,
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    greater_than_or_equal_to,
    has_entries,
    has_item,
    less_than,
    none,
    not_,
    only_contains,
)
from twisted.logger import LogLevel, capturedLogs

from flip.base.steps import at_once
from flip.monitoring.assessment.headline import healthy_summary
from flip.monitoring.movement.outage_starts import OutageStarts
from flip.monitoring.progress.drain_progress import drain_progress
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import status
from flip.reconciler.candidacy import eligibility
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import generate
from tests.simulated.oracles.play import play
from tests.simulated.scenarios import witness_pair
from tests.simulated.scenarios.case import ADDRESSES, ONE, larger
from tests.simulated.scenarios.outage_case import CHECK, NODES, OutageCase, described
from tests.simulated.scenarios.verdict_case import codes, troubles
from tests.support.marks import first_tier
from tests.unit.simulation.violations import violation_of

MARKS = [first_tier]


def between(low, high):
    return all_of(greater_than_or_equal_to(low), less_than(high))


class SeverityTests(OutageCase):
    def test_dead_service_without_a_standby_comes_first_on_every_node(self):
        self.start(described(check=CHECK))
        self.play("kill n1", "fail-check n0", seconds=12)
        outage = has_entries(
            code="service-down", severity="critical", text=contains_string("n1 is down")
        )
        for id in ("n0", "n2"):
            assert_that(troubles(self.world, id)[0], outage)
            (event,) = self.events(id, "alarm", "service-down")
            assert_that(event.about.severity, equal_to("critical"))

    def test_prompt_failover_raises_no_alarm_whenever_it_happens(self):
        for wait in range(5):
            self.start(described(check=CHECK | {"interval": 1200}))  # out of step with alarms
            self.slow_hooks("n0", 0.8)
            self.world.run(1.2 * wait)
            self.play("fail-check n0", seconds=8)
            for id in NODES:
                assert_that(self.events(id, "alarm", "service-down"), empty(), wait)

    def test_failover_that_hangs_raises_it(self):
        self.start(described(check=CHECK, hook_timeout=30000))
        self.slow_hooks("n0", 20)
        self.play("fail-check n0", seconds=12)
        assert_that(self.events("n0", "alarm", "service-down"), not_(empty()))

    def test_vip_without_a_link_on_any_node_gets_a_critical_event(self):
        self.start(described(**ADDRESSES))
        self.play("link n0,n1/eth0", seconds=8)
        assert_that(self.events("n2", "alarm", "service-down"), not_(empty()))

    def test_neither_the_owner_query_nor_a_drain_calls_a_dead_service_served(self):
        self.start(described(check=CHECK))
        self.play("fail-check n1", "drain n1", seconds=5)
        self.play("fail-check n0", seconds=5)
        standby = self.world["n1"].running_node.parts
        assert_that(
            at_once(where(standby, ONE))["points"], contains_exactly(has_entries(broken=["n0"]))
        )
        assert_that(
            at_once(drain_progress(standby, None, 10)).text, contains_string("check of ip fails")
        )

    def test_outage_after_an_undetected_crash_gets_its_event(self):
        self.start(described(hook_timeout=30000))
        self.slow_hooks("n0", 20)
        self.play("restart n0", seconds=12)
        assert_that(self.events("n2", "unserved"), not_(empty()))

    def test_slow_repair_gets_a_critical_event_but_only_one_problem(self):
        self.start(described(verify="true", check_interval=1000, hook_timeout=30000))
        self.play("slow-hook n0/alive", "vanish n0", seconds=15)
        for id in NODES:
            assert_that(self.events(id, "alarm", "service-down"), not_(empty()))
            assert_that(codes(self.world, id, "critical"), equal_to({"unserved"}))
        self.world.run(30)
        assert_that(self.events("n2", "alarm-ended", "service-down"), not_(empty()))

    def test_service_that_has_never_started_gets_a_critical_event(self):
        self.world = self.cluster(described())
        self.began = 0
        self.play("fail-hook n0,n1/alive", seconds=1)
        self.world.start()
        self.world.run(15)
        assert_that(self.events("n2", "alarm", "service-down"), not_(empty()))

    def test_outage_comes_before_a_different_critical_alarm(self):
        self.start(described(check=CHECK))
        self.play("kill n0", "fail-check n1", "fail-hook n0/down", seconds=8)
        self.play("fail-check n0", seconds=1)
        self.world["n0"].start()
        self.world.run(15)
        first = [one["code"] for one in troubles(self.world, "n2")[:2]]
        assert_that(first, equal_to(["service-down", "split-brain"]))

    def test_recovery_ends_the_alarm_and_gives_the_length_of_the_failure(self):
        self.start(described(check=CHECK))
        self.play("kill n1", seconds=5)
        self.play("fail-check n0", lasting=20, seconds=30)
        assert_that(codes(self.world, "n2", "critical"), empty())
        self.assertRegex(self.events("n0", "fit")[0].text, r"up to 2[0-3]\.\d s")

    def test_loss_of_the_failing_owner_does_not_end_the_alarm(self):
        self.start(described(check=CHECK))
        self.play("kill n1", "fail-check n0", seconds=12)
        self.play("reboot n0", seconds=15)
        assert_that(self.events("n2", "alarm-ended", "service-down"), empty())

    def test_restart_of_an_observer_does_not_end_the_alarm(self):
        description = larger(5, 1)
        for id in ("n1", "n2", "n3", "n4"):
            description["servers"][id]["systems"] = []
        description["cluster"]["system"]["ip"]["check"] = CHECK
        self.start(description)
        self.play("fail-check n0", seconds=8)
        self.play("reboot n0", seconds=8)
        self.play("upgrade n2", seconds=25)
        assert_that(self.events("n2", "started"), not_(empty()))
        assert_that(self.events("n2", "alarm", "service-down"), not_(empty()))
        assert_that(self.events("n2", "alarm-ended", "service-down"), empty())

    def test_penalty_standby_or_single_replica_proves_no_outage(self):
        for settings, fault in (
            ({"check": CHECK | {"penalty": 10}}, "fail-check n0,n1"),
            ({"check": CHECK}, "fail-check n1"),
            ({"check": CHECK, "type": "replicate"}, "fail-check n1"),
        ):
            self.start(described(**settings))
            self.play("fail-hook n1/down" if "type" in settings else "drain n1", fault, seconds=0)
            assert_that(self.watch(self.world, 8, "critical"), empty(), str(settings))

    def test_check_that_has_yet_to_rise_proves_no_outage(self):
        self.start(described(check=CHECK | {"rise": 40, "rise_on_start": True}))
        assert_that(codes(self.world, "n0"), has_item("no-healthy-node"))
        assert_that(self.watch(self.world, 1, "critical"), empty())
        self.play("fail-check n0,n1", seconds=4)
        assert_that(codes(self.world, "n2", "critical"), equal_to({"service-down"}))

    def test_link_that_is_back_ends_the_outage_before_its_check_has_risen(self):
        self.start(described(**ADDRESSES, check={"link": "eth0", "rise_after": 60000}))
        self.play("link n0,n1/eth0", lasting=5, seconds=15)
        assert_that(codes(self.world, "n0"), has_item("no-healthy-node"))
        assert_that(codes(self.world, "n2", "critical"), empty())

    def test_pause_neither_hides_a_known_outage_nor_prolongs_it(self):
        self.start(described(check=CHECK))
        self.play("kill n1", seconds=5)
        self.play("fail-check n0", lasting=15, seconds=6)
        self.play("pause n0", seconds=6)
        assert_that(codes(self.world, "n2", "critical"), equal_to({"service-down"}))
        self.world.run(8)
        assert_that(codes(self.world, "n2", "critical"), empty())

    def test_outage_names_the_missing_voters(self):
        description = larger(5, 1)
        exclusive = {"type": "failover", "exclusive": True, "voters": ["n0", "n3", "n4"]}
        description["cluster"]["system"]["ip"] |= exclusive
        self.start(description)
        self.play("kill n3,n4", seconds=30)
        lacking = contains_string("no grant from n3, n4")
        assert_that(troubles(self.world, "n1")[0]["text"], lacking)
        assert_that(self.events("n1", "unserved")[0].text, lacking)

    def test_outage_names_the_voters_that_the_owner_cannot_reach_directly(self):
        description = larger(4, 1)
        description["cluster"]["system"]["ip"] |= {"type": "failover", "exclusive": True}
        description["cluster"]["system"]["ip"]["voters"] = [*description["servers"]]
        for id in "n1", "n2", "n3":
            description["servers"][id]["systems"] = []  # so that no peer takes over
        self.start(description)
        self.play("cut n0/n2,n3", seconds=30)
        outage = has_entries(code="unserved", text=contains_string("n0 cannot reach n2"))
        assert_that(troubles(self.world, "n1")[0], outage)

    def test_remedy_says_where_the_failing_check_is_named(self):
        self.start(described(check=CHECK))
        for fault, code, nodes in (
            ("fail-check n1", "no-standby", "n1"),
            ("fail-check n0", "service-down", "n0, n1"),
        ):
            self.play(fault, seconds=8)
            cure = contains_string(f"check on {nodes}; 'flip status' there")
            assert_that(troubles(self.world, "n2")[0], has_entries(code=code, cure=cure))

    def test_lost_quorum_names_the_peer_and_the_witness(self):
        self.start(witness_pair.described())
        self.play("no-witness b", "reboot a", seconds=12)
        assert_that(troubles(self.world, "b")[0]["text"], contains_string("a and the witness"))


class PlannedMoveTests(OutageCase):
    def drain_slowly(self):
        self.start(described(hook_timeout=30000))
        self.slow_hooks("n0", 20)
        self.slow_hooks("n1", 12)
        self.play("drain n0", seconds=10)

    def test_slow_move_is_called_a_move_and_counts_from_the_release(self):
        self.drain_slowly()
        for id in NODES:
            line = healthy_summary(status(self.world[id].running_node.parts))
            assert_that(line, all_of(contains_string("move"), not_(contains_string("served"))))
        assert_that(self.watch(self.world, 25), empty())
        for id in NODES:
            assert_that(self.figures(id), contains_exactly(between(31.9, 33)))
            assert_that(self.events(id, "taken")[0].text, contains_string("release took 20 s"))
            assert_that(self.events(id, "unserved"), empty())
        assert_that(self.invariants.reports.compared, equal_to(len(NODES)))

    def test_move_that_fails_gets_its_unserved_event(self):
        self.drain_slowly()
        self.play("fail-hook n1/alive", seconds=35)
        assert_that(self.events("n2", "unserved"), not_(empty()))

    def test_slow_release_after_a_failure_is_an_outage(self):
        self.start(described(hook_timeout=30000, check=CHECK))
        self.slow_hooks("n0", 20)
        self.play("fail-check n0", seconds=12)
        assert_that(codes(self.world, "n2", "critical"), has_item("unserved"))
        (event,) = self.events("n2", "unserved")
        self.slow_hooks("n1", 12)
        self.world.run(30)
        assert_that(self.events("n2", "unserved"), equal_to([event]))

    def test_only_unplanned_moves_are_warnings(self):
        for fault, penalty, level in (
            ("drain n0", {}, LogLevel.info),
            ("leave n0", {}, LogLevel.info),
            ("reboot n0", {}, LogLevel.warn),
            ("fail-check n0", {}, LogLevel.warn),
            ("fail-check n0", {"penalty": 5}, LogLevel.warn),
        ):
            self.start(described(check=CHECK | penalty))
            with capturedLogs() as lines:
                self.play(fault, seconds=8)
            levels = [line["log_level"] for line in lines if "moved from" in line.get("text", "")]
            assert_that(levels, only_contains(level), fault)


class FigureTests(OutageCase):
    def fail_check_slowly(self):
        self.start(described(check=CHECK | {"fall": 15}))
        self.play("fail-check n0", seconds=20)

    def test_every_node_counts_from_the_last_passing_check_of_the_owner(self):
        self.fail_check_slowly()
        for id in NODES:
            assert_that(self.figures(id), contains_exactly(between(15, 16)))

    def test_peers_give_no_figure_if_the_owner_does_not_date_its_fault(self):
        self.patch(eligibility, "encode_fault_ages", lambda ages: ())
        self.fail_check_slowly()
        assert_that(self.figures("n1"), contains_exactly(none()))

    def test_peer_that_learns_of_a_fault_late_gives_no_figure(self):
        self.start(described(check=CHECK))
        self.play("kill n1", lasting=40, seconds=5)
        self.play("fail-check n0", seconds=0)
        self.play("cut n2", lasting=20, seconds=50)
        assert_that(self.figures("n2"), contains_exactly(none()))

    def test_invariant_notices_a_figure_that_begins_too_late(self):
        self.patch(OutageStarts, "of", lambda starts, *_: starts._seconds())
        violation = self.assertRaises(Violation, self.fail_check_slowly)
        self.flushLoggedErrors(Violation)
        assert_that(violation, violation_of("OutagesReported", "reports up to"))

    def test_invariant_ignores_an_outage_that_ended_just_before_the_owner_fell_silent(self):
        play(generate(12953034))

    def test_wait_for_a_standby_counts(self):
        self.start(described(check=CHECK))
        self.play("kill n1", lasting=35, seconds=5)
        self.play("fail-check n0", seconds=40)
        assert_that(self.figures("n0"), contains_exactly(between(30, 35)))

    def test_time_without_quorum_counts(self):
        self.start(described())
        self.play("reboot n0", seconds=0)
        self.play("kill n2", lasting=30, seconds=45)
        assert_that(self.figures("n1"), contains_exactly(between(30, 40)))

    def test_node_that_was_cut_off_does_not_take_its_absence_for_the_outage(self):
        self.start(described(on_isolation="release", failback="manual"))
        self.play("cut n0", lasting=40, seconds=50)
        assert_that(self.figures("n0"), contains_exactly(none()))

    def test_move_to_a_failing_owner_gives_no_figure(self):
        self.start(described(check=CHECK))
        self.play("fail-check n1", seconds=5)
        self.play("reboot n0", seconds=8)
        assert_that(self.figures("n2"), contains_exactly(none()))

    def test_paused_owner_gives_no_figure(self):
        self.start(described(check=CHECK))
        self.play("pause n0", "fail-check n0", seconds=10)
        self.play("reboot n0", seconds=8)
        assert_that(self.figures("n2"), contains_exactly(none()))

    def test_delay_of_a_link_check_counts(self):
        self.start(described(**ADDRESSES, check={"link": "eth0", "fall_after": 8000}))
        self.play("link n0/eth0", seconds=12)
        for id in NODES:
            assert_that(self.figures(id), contains_exactly(between(8, 9)))

    def test_pair_that_lost_both_links_gives_no_short_figure(self):
        self.start(witness_pair.described(failback="manual"))
        for machine in self.world.machines.values():
            machine.uplink = "eth0"
        self.play("link a,b/eth0", lasting=7.4, seconds=25)
        figures = self.figures("a") + self.figures("b")
        assert_that([one for one in figures if one is not None and one < 7.4], empty())

    def test_peer_calls_the_cause_of_a_lost_lease_unknown(self):
        self.start(described(exclusive=True))
        self.play("step n0:+100s", seconds=10)
        assert_that(self.events("n1", "taken")[0].text, contains_string("cause is unknown"))

    def test_fault_that_has_long_ended_does_not_count(self):
        self.start(described(check=CHECK))
        self.play("fail-check n1", lasting=25, seconds=5)
        self.play("fail-check n0", lasting=8, seconds=30)
        self.play("drain n0", seconds=3)
        assert_that(self.figures("n0"), contains_exactly(less_than(1)))

    def test_fault_from_before_an_acquisition_does_not_date_a_later_outage(self):
        self.start(described(check=CHECK))
        self.play("fail-check n0", seconds=40)
        self.play("leave n1", lasting=5, seconds=15)
        assert_that(self.figures("n0"), contains_exactly(less_than(5), none(), none()))

    def test_resource_that_was_missing_gives_no_figure(self):
        self.start(described(verify="true", check_interval=1000, hook_timeout=30000))
        self.play("hang-hook n0/alive", "vanish n0", seconds=10)
        self.play("reboot n0", seconds=8)
        assert_that(self.figures("n2"), contains_exactly(none()))

    def test_grace_period_of_a_restart_counts(self):
        self.start(described())
        self.play("upgrade n0", lasting=60, seconds=1)
        self.world["n0"].reboot()
        self.world.run(20)
        assert_that(self.figures("n2"), contains_exactly(between(10, 17)))

    def test_isolated_owner_counts_from_its_last_contact(self):
        self.start(described(on_isolation="release"))
        self.play("cut n0/n1/n2", lasting=20, seconds=35)
        assert_that(self.figures("n0")[0], between(20, 28))

    def test_crash_during_a_release_is_not_blamed_on_failback(self):
        self.start(described(hook_timeout=30000, on_isolation="release", failback="manual"))
        self.slow_hooks("n0", 25)
        self.play("cut n0", lasting=20, seconds=15)
        self.slow_hooks("n0", 0.1)
        self.play("restart n0", seconds=20)
        reasons = [event.about.reason for event in self.events("n0", "released")]
        assert_that(reasons, only_contains("restarted"))
