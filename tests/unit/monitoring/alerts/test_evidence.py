"""No report calls a data point served while its checks fail, or its service keeps failing."""

from hamcrest import (
    assert_that,
    contains_string,
    has_item,
    has_properties,
    is_not,
    less_than,
    starts_with,
)

from flip.monitoring.reports.status import health
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.faults.language import read
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.service_case import VIP
from tests.support.marks import first_tier, slow
from tests.unit.monitoring.alerts.case import AFTERMATH, AlertCase, systems_with

MARKS = [slow, first_tier]  # guarantees

ALL = "n0,n1,n2"
FIRST = "192.0.2.10"
PROXY = CHECK | {"name": "proxy", "penalty": 2}
LINK = {"name": "uplink", "link": "eth1"}
CACHE = CHECK | {"name": "cache", "penalty": 5}


class PenaltyTests(AlertCase):
    def test_only_check_fails_everywhere(self):
        self.start(systems_with([PROXY]))
        self.inject(f"fail-check {ALL}", 60, then=AFTERMATH)
        first, _ = self.expect_severities("critical", "ok")
        assert_that(first.subject, starts_with(f"CRITICAL: {FIRST} MAY NOT BE SERVED;"))
        assert_that(first, has_properties(served="unknown", unserved=(FIRST,)))
        assert_that(self.delay(), less_than(45))

    def test_every_node_shows_it_in_its_health(self):
        self.start(systems_with([PROXY]))
        self.inject(f"fail-check {ALL}", then=20)
        for machine in self.world.machines.values():
            problems = health(machine.node.parts).problems
            assert_that(problems, has_item(has_properties(code="service-doubtful", subject="s0")))

    def test_all_of_several_checks_fail(self):
        self.start(systems_with([PROXY, CACHE]))
        self.inject(f"fail-check {ALL}", then=45)
        self.expect_severities("critical")

    def test_check_that_times_out_everywhere(self):
        self.start(systems_with(CHECK | {"timeout_penalty": 3}))
        self.inject(f"hang-check {ALL}", then=50)
        assert_that(self.reports()[-1].served, is_not("yes"))

    def test_service_that_hangs_everywhere(self):
        self.start(systems_with({"tcp": "127.0.0.1:80"}))
        for machine in self.world.machines.values():
            machine.faults.checks.silent.add("s0")
        self.world.run(55)
        assert_that(self.reports()[-1], has_properties(severity="critical", unserved=(FIRST,)))

    def test_one_passing_check_is_evidence(self):
        self.start(systems_with([PROXY, CACHE]))
        self.inject(f"fail-check {ALL}/s0/cache", then=45)
        assert_that(self.reports()[-1], has_properties(severity="warning", served="yes"))

    def test_passing_check_without_a_penalty_is_evidence(self):
        self.start(systems_with([CHECK | {"name": "web"}, CACHE]))
        self.inject(f"fail-check {ALL}/s0/cache", then=45)
        assert_that(self.reports()[-1], has_properties(severity="warning", served="yes"))

    def test_link_is_no_evidence(self):
        self.start(systems_with([PROXY, LINK]))
        self.inject(f"fail-check {ALL}/s0/proxy", then=45)
        assert_that(self.reports()[-1], has_properties(severity="critical", unserved=(FIRST,)))

    def test_penalty_of_a_link_is_not_taken_for_that_of_the_service(self):
        self.start(systems_with([PROXY, LINK | {"penalty": 9}]))
        self.inject(f"link {ALL}/eth1", then=45)
        assert_that(self.reports()[-1], has_properties(severity="warning", served="yes"))

    def test_shared_backend_is_one_cause(self):
        self.start(systems_with([PROXY, CACHE]))
        self.inject(f"fail-check {ALL}/s0/cache", 45, then=AFTERMATH)
        self.expect_severities("warning", "ok")

    def test_last_working_server_fails_later(self):
        self.start(systems_with([PROXY]))
        self.inject("fail-check n0,n1", then=60)
        assert_that(self.reports()[-1].served, starts_with("yes"))
        self.inject("fail-check n2", then=45)
        assert_that(self.reports()[-1], has_properties(severity="critical", unserved=(FIRST,)))


class RepeatedOutageTests(AlertCase):
    def expect_repeated(self, datum):
        subject = starts_with(f"CRITICAL: {datum} REPEATEDLY NOT SERVED")
        assert_that(self.reports()[-1], has_properties(subject=subject, served="unknown"))

    def expect_nothing_critical(self):
        assert_that([report.severity for report in self.reports()], is_not(has_item("critical")))

    def test_third_short_outage_is_critical_until_the_service_stays_up(self):
        self.start()
        for _ in range(2):
            self.inject(f"fail-check {ALL}", 4, then=60)
        self.expect_nothing_critical()
        self.inject(f"fail-check {ALL}", 4, then=30)
        self.expect_repeated(VIP)
        self.world.run(260)
        self.expect_repeated(VIP)
        self.world.run(400)
        assert_that(self.reports()[-1], has_properties(severity="ok"))

    def test_subject_tells_a_lasting_outage_from_a_repeated_one(self):
        self.start(systems_with(CHECK, CHECK))
        for _ in range(3):
            self.inject(f"fail-check {ALL}/s0", 4, then=30)
        self.inject(f"fail-check {ALL}/s1", then=20)
        both = f"CRITICAL: 192.0.2.11 NOT SERVED, {FIRST} REPEATEDLY NOT SERVED;"
        assert_that(self.reports()[-1].subject, starts_with(both))

    def test_checks_with_a_penalty(self):
        self.start(systems_with([PROXY]))
        for _ in range(3):
            self.inject(f"fail-check {ALL}", 4, then=30)
        self.expect_repeated(FIRST)

    def test_drained_standbys_cure_no_failure_with_a_penalty(self):
        self.start(systems_with([PROXY]))
        self.inject("drain n1,n2", then=5)
        for _ in range(3):
            self.inject("fail-check n0", 4, then=30)
        self.expect_repeated(FIRST)

    def test_disabled_system_has_no_outages(self):
        self.start(systems_with([PROXY]))
        now = self.world.now
        schedule_faults(self.world, [read(f"disable s0@{now + 0.1:.1f}-{now + 70:.1f}")])
        self.world.run(5)
        for _ in range(3):
            self.inject(f"fail-check {ALL}", 4, then=15)
        self.world.run(40)
        self.expect_nothing_critical()

    def test_restarts_do_not_divide_one_outage(self):
        self.start(systems_with([PROXY | {"interval": 4000, "fall": 3}]))
        self.inject(f"fail-check {ALL}", then=45)
        for id in ("n1", "n2", "n1"):
            self.inject(f"leave {id}", 3, then=25)
        assert_that(
            [report.body for report in self.reports()], is_not(has_item(contains_string("outages")))
        )

    def test_standbys_that_fail_later_do_not_divide_one_outage(self):
        self.start(systems_with([PROXY]))
        self.inject("drain n1,n2", then=5)
        for id in ("n0", "n1", "n2"):
            self.inject(f"fail-check {id}", then=6)
        self.world.run(30)
        assert_that(self.reports()[-1].body, is_not(contains_string("outages")))

    def test_checks_that_follow_planned_moves(self):
        """As with a service that hooks start, the check passes only on the owner, and late."""
        self.start(systems_with([PROXY]))
        faults = {id: machine.faults.checks.fails for id, machine in self.world.machines.items()}
        self.inject("fail-check n1,n2", then=5)
        for old, new in ("n0", "n1"), ("n1", "n0"), ("n0", "n1"):
            now = self.world.now
            schedule_faults(self.world, [read(f"drain {old},n2@{now + 0.1:.1f}-{now + 8:.1f}")])
            self.world.run(1)
            self.inject(f"fail-check {old}", then=3)
            faults[new].clear()
            self.world.run(24)
        self.expect_nothing_critical()

    def test_outages_that_are_far_apart(self):
        self.start()
        for _ in range(3):
            self.inject(f"fail-check {ALL}", 4, then=460)
        self.expect_nothing_critical()

    def test_failovers_do_not_count(self):
        self.start()
        for _ in range(4):
            self.inject("fail-check n0", 4, then=20)
        self.expect_nothing_critical()

    def test_service_that_its_owner_keeps_restarting(self):
        self.start("units")
        for _ in range(3):
            self.inject("crash-unit n0/db.service", then=280)
        self.expect_repeated(VIP)

    def test_crashes_that_end_in_a_failover_do_not_count(self):
        self.start("units")
        for _ in range(3):
            self.inject("crash-unit n0/db.service", then=10)
        self.world.run(20)
        assert_that(self.reports()[-1].owners, has_item("n1"))
        self.expect_nothing_critical()

    def test_service_that_crashes_after_its_failover_too(self):
        self.start("units")
        for id in ("n0", "n0", "n0", "n1"):
            self.inject(f"crash-unit {id}/db.service", then=10)
        self.world.run(20)
        self.expect_repeated(VIP)

    def test_peers_know_of_the_repairs_of_an_owner(self):
        self.start("units")
        for _ in range(3):
            self.inject("crash-unit n0/db.service", then=200)
        self.inbox.messages.clear()
        self.inject("reboot n0", then=45)
        self.expect_severities("critical")
        self.expect_repeated(VIP)

    def test_only_server_that_keeps_rebooting(self):
        file = systems_with(CHECK)
        for id in ("n1", "n2"):
            del file["servers"][id]["systems"]
        self.start(file)
        for _ in range(3):
            self.inject("reboot n0", 6, then=40)
        self.expect_repeated(FIRST)

    def test_restart_of_the_sender_is_no_recovery(self):
        self.start()
        for _ in range(3):
            self.inject(f"fail-check {ALL}", 4, then=30)
        self.inbox.messages.clear()
        self.inject("upgrade n0", then=120)
        self.expect_severities()
