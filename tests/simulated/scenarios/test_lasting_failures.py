"""A lasting failure is one incident: what it mails and logs over hours, and how its alarm ends."""

from hamcrest import assert_that, empty, equal_to, has_item, has_key, less_than_or_equal_to, not_
from twisted.internet.defer import Deferred

from flip.control.commands import commands
from tests.simulated.scenarios.lasting_case import HOUR, LastingCase
from tests.simulated.scenarios.log_case import FILES, HOOKS
from tests.simulated.scenarios.service_case import PROVIDER, described
from tests.unit.node.reconfiguration.case import with_data

ALL = "n0,n1,n2"
BEGINNING = 600
LASTS = BEGINNING + 2 * HOUR
# Most of the time of a long simulation would go to gossip.
RARE_GOSSIP = {"gossip_interval": 5000}
VERIFIED = described(**HOOKS, verify="verify", check_interval=5000)


class CostTests(LastingCase):
    def expect_one_incident(self, lasts_on=("n0", "n1", "n2")):
        self.world.run(LASTS + 900)
        for id in self.world.machines:
            assert_that(self.mails(id, 0, 120), not_(empty()))
            for since in range(BEGINNING, LASTS - HOUR + 1, 600):
                until = since + HOUR - 1
                mails = self.mails(id, since, until)
                assert_that(len(mails), less_than_or_equal_to(1), str(mails))
                lines = self.logged(id, since, until)
                assert_that(len(lines), less_than_or_equal_to(60), "\n".join(lines))
            assert_that(bool(self.mails(id, LASTS)), equal_to(id in lasts_on))
            history = self.node(id).journal.events(100, repeats=0)
            assert_that([event.kind for event in history], has_item("started"))

    def test_service_that_starts_nowhere(self):
        self.start(FILES["hooks"] | RARE_GOSSIP)
        self.impose(f"fail-hook {ALL}/alive", LASTS)
        self.impose("drain n0", 5)
        self.expect_one_incident()
        for id in self.world.machines:
            events = self.node(id).journal.events(10_000)
            raised = [event.about.code for event in events if event.kind == "alarm"]
            assert_that(raised.count("quarantined"), equal_to(1))
            assert_that(max(len(event.text) for event in events), less_than_or_equal_to(500))

    def test_failing_verify_on_a_sole_server(self):
        file = described(**VERIFIED["cluster"]["system"]["ip"]) | RARE_GOSSIP
        file["servers"]["n1"]["systems"] = file["servers"]["n2"]["systems"] = []
        self.start(file)
        self.repeat("vanish n0", every=2, until=LASTS)
        self.expect_one_incident()

    def test_flapping_check(self):
        check = {"tcp": "127.0.0.1:80", "interval": 3000}
        self.start(described(**PROVIDER, check=check) | RARE_GOSSIP)
        self.impose("flap-check n0", LASTS)
        self.expect_one_incident(lasts_on=["n0"])  # damping soon ends the moves that peers see


class AlarmTests(LastingCase):
    """n0 has failed once, and then gets its one retry."""

    def await_retry(self):
        quarantine = self.node().parts.reconciler.systems["ip"].quarantine
        self.world.run_until(lambda: "may try again" in quarantine.alarm, 120)

    def fail_to_start(self, seconds):
        self.start(VERIFIED)
        self.impose("fail-hook n0/alive", seconds)
        self.impose("vanish n0")
        self.await_retry()

    def alarm_events(self):
        events = self.node().journal.events(999)
        return [event.kind for event in events if event.about.code == "quarantined"]

    def test_alarm_ends_as_soon_as_the_retry_succeeds(self):
        self.fail_to_start(30)
        self.world.run(3)
        assert_that(self.alarm_events(), equal_to(["alarm", "alarm-ended"]))

    def test_alarm_outlasts_a_retry_that_hangs(self):
        self.fail_to_start(30)
        self.impose("hang-hook n0/alive")
        self.world.run(120)
        assert_that(self.alarm_events(), equal_to(["alarm"]))

    def vanish_until_retry(self):
        self.start(VERIFIED)
        self.repeat("vanish n0", every=6, until=30)
        self.await_retry()

    def test_resource_that_disappeared_must_stay_for_a_minute(self):
        self.vanish_until_retry()
        self.impose("upgrade n0", delay=10)
        self.impose("vanish n0", delay=40)
        self.world.run(90)
        assert_that(self.alarm_events(), equal_to(["alarm"]))
        self.world.run(30)
        assert_that(self.alarm_events(), equal_to(["alarm", "alarm-ended"]))

    def test_alarm_ends_once_the_resource_has_worked_on_a_peer(self):
        self.vanish_until_retry()
        self.impose("drain n0", delay=5)
        self.world.run(75)
        assert_that(self.alarms("n0"), not_(has_key("quarantined")))

    def test_alarm_ends_with_the_data_point(self):
        self.vanish_until_retry()
        self.apply(with_data(self.file, "other"))
        assert_that(self.alarms("n0"), not_(has_key("quarantined")))

    def test_retry_ends_the_alarm_and_the_next_failure_is_told(self):
        self.vanish_until_retry()
        commands(self.node(), Deferred)["retry"]({})
        assert_that(self.alarms("n0"), not_(has_key("quarantined")))
        retried = self.world.now - self.began
        self.impose("vanish n0", delay=5)
        self.world.run(15)
        assert_that([mail["kind"] for mail in self.mails("n0", retried)], has_item("drift"))
