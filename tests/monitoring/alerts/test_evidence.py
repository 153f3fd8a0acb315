"""No report calls a data point served while its checks fail, or its service keeps failing."""

from hamcrest import assert_that, has_item, has_properties, is_not, less_than, starts_with

from tests.monitoring.alerts.case import AFTERMATH, AlertCase, systems_with
from tests.scenarios.case import CHECK
from tests.scenarios.service_case import VIP

ALL = "n0,n1,n2"
FIRST = "192.0.2.10"
PROXY = CHECK | {"name": "proxy", "penalty": 2}
CACHE = CHECK | {"name": "cache", "penalty": 5}


class PenaltyTests(AlertCase):
    def test_only_check_fails_everywhere(self):
        self.start(systems_with([PROXY]))
        self.inject(f"fail-check {ALL}", 60, then=AFTERMATH)
        first, _ = self.expect_severities("critical", "ok")
        assert_that(first.subject, starts_with(f"CRITICAL: {FIRST} MAY NOT BE SERVED;"))
        assert_that(first, has_properties(served="unknown", unserved=(FIRST,)))
        assert_that(self.delay(), less_than(45))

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
            machine.check_faults.silent.add("s0")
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
