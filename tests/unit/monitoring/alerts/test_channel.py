"""A due report waits for a failover that has just begun, but only briefly."""

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.monitoring.alerts.alert_problem import PROMPT, AlertProblem, absence, outage
from flip.monitoring.alerts.channel import SETTLING, AlertChannel
from flip.monitoring.alerts.ledger import AlertLedger

DOWN = AlertProblem(Alarm(AlarmCode.NODE_DOWN, "n0 is down", nodes=("n0",)), absence("n0"))


class SettlingTests(SynchronousTestCase):
    def setUp(self):
        self.channel = AlertChannel(Clock(), None, AlertLedger(), changed=lambda: None)
        self.channel.ledger.observe([DOWN], began=0.0, now=0.0)

    def find_outage(self, system, time):
        alarm = Alarm(AlarmCode.UNSERVED, f"{system}: no node serves it", system)
        problem = AlertProblem(alarm, outage(system))
        self.channel.ledger.observe([DOWN, problem], began=time, now=time)

    def test_earlier_outage_delays_no_report(self):
        self.find_outage("ip", PROMPT - SETTLING)
        assert_that(self.channel.due(turn=0.0), equal_to(PROMPT))

    def test_outages_that_keep_beginning_delay_a_report_only_once(self):
        for step in range(20):
            self.find_outage(f"ip{step}", PROMPT + step * SETTLING / 2)
            assert_that(self.channel.due(turn=0.0), equal_to(PROMPT + SETTLING))
