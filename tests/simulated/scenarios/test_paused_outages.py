"""A service that stays down during a pause is critical."""

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_entries
from twisted.internet.defer import Deferred

from flip.base.durations import PLANNED_WORK
from tests.simulated.scenarios.case import holdings
from tests.simulated.scenarios.log_case import FILES, LogCase
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import with_system

MARKS = [first_tier]

MARGIN = 20.0  # seconds
CHECK = {"tcp": "127.0.0.1:80", "interval": 4000, "fall": 3, "rise": 1}
UNIT = "db.service"


class PausedOutageTests(LogCase):
    def pause(self, file="hooks", **settings):
        self.running(with_system(FILES[file], **settings), founded=False)
        self.world.run(MARGIN)
        self.inject("pause n0,n1")

    def systemctl(self, verb):
        self.world["n0"].services.systemctl((verb, "--", UNIT), lambda reply: None)

    def expect_alarm_on_time(self):
        self.world.run(100)
        former = self.node("n0")
        self.inject("upgrade n0", then=100)
        assert self.node("n0") is not former
        self.inject("pause n0", then=PLANNED_WORK - 200 - MARGIN)
        assert_that(self.critical("n0") + self.mails("n0"), empty())
        self.world.run(2 * MARGIN)
        assert_that(self.critical("n0"), equal_to(["service-down"]))
        self.inject("upgrade n0", then=MARGIN)
        alarm = has_entries(kind="alarm", code="service-down", subject="ip")
        assert_that(self.mails("n0"), contains_exactly(alarm))
        assert holdings(self.world)["n0"]

    def expect_end(self):
        self.world.run(MARGIN)
        assert_that([mail["kind"] for mail in self.mails("n0")], equal_to(["alarm", "alarm-ended"]))

    def test_failing_check_of_the_owner_is_critical_until_it_passes(self):
        self.pause(check=CHECK, verify="test")
        self.inject("fail-check n0,n1")
        self.expect_alarm_on_time()
        assert_that(self.critical("n1"), empty())
        self.world["n0"].faults.checks.fails.clear()
        self.expect_end()

    def test_stopped_unit_is_critical_until_it_runs(self):
        self.pause("units", units=[UNIT])
        self.systemctl("stop")
        self.expect_alarm_on_time()
        self.systemctl("start")
        self.expect_end()

    def test_stuck_probe_is_critical_until_the_failover_after_the_pause(self):
        self.pause(check=CHECK)
        parts = self.node("n0").parts
        self.inject("hang-check n0")
        self.patch(parts.health._prober, "probe", lambda *_: Deferred())
        self.world.run(PLANNED_WORK + MARGIN)
        self.inject("pause n0", 0.1)
        self.world.run_until(lambda: parts.health.condition("ip").failures == 1, MARGIN)
        assert_that(self.critical("n0"), equal_to(["service-down"]))
        self.world.run(2 * MARGIN)
        assert_that(self.critical("n0"), empty())

    def test_check_with_a_penalty_is_no_outage(self):
        self.pause(check=CHECK | {"penalty": 5})
        self.inject("fail-check n0", then=PLANNED_WORK + MARGIN)
        assert_that(self.critical("n0"), empty())
