"""Planned work that does not end is an incident, and planned work hides no outage."""

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    starts_with,
)

from flip.base.alarms import AlarmCode
from flip.base.durations import PLANNED_WORK
from flip.monitoring.reports.status import status
from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.log_case import FILES, LogCase
from tests.unit.node.reconfiguration.case import with_servers, with_system

MARGIN = 15.0  # seconds
WITHOUT_WITNESS = with_servers(FILES["hooks"], n2=None)


class UnfinishedCase(LogCase):
    def told(self, id):
        return [f"{mail['kind']} {mail.get('code', '')}".strip() for mail in self.mails(id)]

    def expect_mails(self, id, *mails):
        assert_that(self.told(id), equal_to([*mails]))

    def problems(self, id):
        return [problem["code"] for problem in status(self.node(id).parts)["troubles"]]


class AbsenceTests(UnfinishedCase):
    def test_stopped_peer_is_told_once_after_five_minutes_despite_restarts(self):
        self.settle("pair")
        self.inject("leave b", then=100)
        self.inject("upgrade a", then=PLANNED_WORK - 100 - MARGIN)
        self.expect_mails("a")
        self.world.run(2 * MARGIN)
        self.expect_mails("a", "alarm node-stopped")
        assert_that(self.problems("a"), equal_to(["node-stopped", "no-standby"]))
        self.inject("upgrade a", then=MARGIN)
        self.restart("b")
        self.expect_mails("a", "alarm node-stopped", "alarm-ended node-stopped")
        assert_that(self.warnings(), contains_exactly(contains_string("[node-stopped]")))

    def test_node_without_quorum_tells_it_too(self):
        self.running(WITHOUT_WITNESS, founded=False)
        self.inject("leave n1", then=PLANNED_WORK + MARGIN)
        self.expect_mails("n0", "alarm node-stopped")
        assert_that(self.problems("n0"), equal_to(["no-quorum"]))

    def test_stopped_voter_causes_one_alarm_which_its_removal_ends(self):
        self.settle("exclusive")
        self.inject("leave n2", then=PLANNED_WORK + MARGIN)
        self.apply(with_servers(self.file, n2=None))
        self.world.run(2 * MARGIN)
        for id in ("n0", "n1"):
            self.expect_mails(id, "alarm node-stopped", "alarm-ended node-stopped")

    def test_failed_peer_is_not_told_a_second_time(self):
        self.settle("pair")
        self.inject("reboot b", then=PLANNED_WORK + MARGIN)
        self.expect_mails("a", "down")

    def test_peer_that_never_starts(self):
        self.world = self.cluster(FILES["pair"])
        self.world.start("a")
        self.world.run(PLANNED_WORK + MARGIN)
        self.expect_mails("a", "alarm node-down")
        assert_that(self.warnings(), contains_exactly(contains_string("[node-down]")))

    def test_node_without_quorum_after_a_power_failure(self):
        self.settle("hooks")
        self.inject("reboot n0,n1,n2", then=1)
        self.world.start("n0")
        self.world.run(15)
        self.inject("upgrade n0", then=25)
        assert_that(self.alarms("n0")["node-down"], contains_string("no quorum"))
        self.world.start("n1")
        self.world.run(10)
        self.expect_mails(
            "n0",
            "alarm node-down",
            "alarm node-down",
            "alarm unserved",
            "alarm-ended unserved",
            "alarm-ended node-down",
        )

    def test_added_server_that_never_joins(self):
        self.running(WITHOUT_WITNESS)
        self.apply(with_servers(self.file, n2=FILES["hooks"]["servers"]["n2"]))
        self.world.run(PLANNED_WORK + MARGIN)
        self.expect_mails("n0", "alarm node-down")

    def test_removed_node_that_keeps_running(self):
        self.settle("hooks")
        self.inject("leave n1", then=1)
        self.apply(with_servers(self.file, n2=None), force=True)
        self.restart("n1")
        self.world.run(PLANNED_WORK + MARGIN)
        self.expect_mails("n2", "alarm node-removed")


class FailingCheckTests(UnfinishedCase):
    def setUp(self):
        super().setUp()
        check = CHECK | {"interval": 2000, "fall": 1}
        self.running(with_system(FILES["pair"], check=check), founded=False)

    def test_service_that_never_starts_after_a_reboot(self):
        self.inject("leave b", then=2)
        self.inject("fail-check b")
        self.restart("b")
        self.inject("upgrade b", then=PLANNED_WORK - MARGIN)
        self.expect_mails("b")
        self.world.run(2 * MARGIN)
        self.expect_mails("b", "unfit")

    def test_service_that_still_fails_after_the_undrain(self):
        self.inject("drain b")
        self.inject("fail-check b", then=MARGIN)
        self.expect_mails("b")
        self.inject("drain b", 0.1, then=MARGIN)
        self.expect_mails("b", "unfit")

    def test_drained_node_that_serves_as_the_last_resort(self):
        self.inject("drain a")
        self.inject("leave b", then=5)
        self.inject("fail-check a", then=5)
        assert_that(self.told("a"), has_item("alarm service-down"))


class OutageTests(UnfinishedCase):
    def test_stops_that_leave_no_quorum_and_no_owner(self):
        self.running(with_servers(FILES["hooks"], n2={"systems": []}), founded=False)
        self.inject("leave n1", then=2)
        self.inject("leave n0", then=MARGIN)
        self.expect_mails("n2", "unserved")

    def test_stop_of_the_last_replica(self):
        file = with_servers(WITHOUT_WITNESS, n1={"systems": []})
        self.running(with_system(file, type="replicate"), founded=False)
        self.inject("leave n0", then=MARGIN)
        self.restart("n0")
        self.expect_mails("n1", "alarm service-down", "alarm-ended service-down")

    def test_first_start_without_a_server_is_critical(self):
        self.incomplete(with_servers(FILES["units"], n0={"systems": []}, n1={"systems": []}))
        assert_that(self.critical("n0"), equal_to(["unserved"]))

    def test_first_start_is_critical_once_it_is_late(self):
        self.world = self.cluster(with_system(FILES["units"], units=["db.service"]))
        self.inject("slow-start n0/db.service:200s")
        self.world.start()
        self.world.run(MARGIN)
        self.inject("upgrade n1", then=MARGIN)
        assert_that(self.critical("n1"), empty())
        self.world.run(80)
        assert_that(self.critical("n1"), equal_to(["unserved"]))

    def test_node_that_starts_during_a_failover_is_critical(self):
        self.settle("units")
        self.inject("slow-start n1/db.service:60s")
        self.inject("reboot n0", then=5)
        self.inject("leave n2", 1, then=MARGIN)
        assert_that(self.critical("n2"), equal_to(["unserved"]))

    def test_fenced_host_that_boots_after_a_reset_is_no_second_owner(self):
        file = with_system(FILES["exclusive"], fence="watchdog", hook_timeout=3000)
        self.running(file, founded=False)
        self.world.run(MARGIN)
        self.world["n0"].disk.save(b"", "flush")
        self.inject("reboot n0", then=2 * MARGIN)
        self.world["n0"].hooks.duration = Uniform(2.0, 2.0)
        self.world.start("n0")
        for _ in range(20):
            assert_that(self.critical("n1"), empty())
            self.world.run(0.2)


class ExplanationTests(UnfinishedCase):
    def test_invited_host_has_five_minutes_for_flip_allow(self):
        self.running(WITHOUT_WITNESS, founded=False)
        self.node("n1").parts.invited = True
        for id in ("n0", "n1"):
            self.node(id).parts.alarms.set(AlarmCode.NO_WATCHDOG, "not permitted", "ip")
        self.world.run(MARGIN)
        self.expect_mails("n0", "alarm no-watchdog")
        self.expect_mails("n1")
        self.world.run(PLANNED_WORK)
        self.expect_mails("n1", "alarm no-watchdog")

    def test_eligibility_changes_as_routine_only_through_planned_work(self):
        self.settle("checked")
        self.inject("drain n1", 2, then=2)
        self.inject("fail-check n1", then=4)
        events = self.node("n0").journal.events(99)
        marks = [event.about.routine for event in events if event.kind == "standing"]
        assert_that(marks, equal_to([True, True, False]))

    def test_handover_for_an_upgrade_is_no_outage(self):
        self.settle("fenced")
        self.inject("slow-start n0,n1/db.service:20s")
        self.inject("upgrade n0", then=8)
        assert_that("unserved" not in self.problems("n0"))

    def test_handover_for_a_restart_needs_no_repair(self):
        self.settle("fenced")
        self.inject("slow-stop n0/db.service:3s")
        self.inject("upgrade n0", then=1.5)
        problems = status(self.node("n0").parts)["troubles"]
        assert_that(problems, has_item(has_entries(code="not-eligible", cure=starts_with("Wait"))))

    def test_starting_node_has_time_to_get_the_configuration(self):
        self.world = self.unchecked(WITHOUT_WITNESS)
        self.world.agree(WITHOUT_WITNESS)
        self.world.agree(with_system(WITHOUT_WITNESS, data=["other"]), "n1")
        self.world.start()
        self.world.run(25)
        self.expect_mails("n1")
        self.world.run(MARGIN)
        assert_that(self.told("n1"), has_item("alarm config-mismatch"))

    def test_voter_that_has_just_returned_is_not_blamed_before_it_is_asked(self):
        self.running(with_system(FILES["exclusive"], lease=40_000), founded=False)
        self.world.run(40)
        self.inject("leave n2", 65, then=20)
        assert_that(self.events("n0", "alarm"), has_item(contains_string("[voters-unreachable]")))
        self.expect_mails("n0")
