"""A due report waits for a failover that has just begun, but only briefly."""

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.monitoring.alerts.channel import SETTLING, AlertChannel
from flip.monitoring.alerts.findings import PROMPT, Finding, absence, outage
from flip.monitoring.alerts.ledger import AlertLedger

DOWN = Finding(absence("n0"), "node-down", "n0 is down")


class SettlingTests(SynchronousTestCase):
    def setUp(self):
        self.channel = AlertChannel(Clock(), None, AlertLedger(), changed=lambda: None)
        self.channel.ledger.observe([DOWN], began=0.0, now=0.0)

    def find_outage(self, system, time):
        finding = Finding(outage(system), "unserved", f"{system}: no node serves it")
        self.channel.ledger.observe([DOWN, finding], began=time, now=time)

    def test_earlier_outage_delays_no_report(self):
        self.find_outage("ip", PROMPT - SETTLING)
        assert_that(self.channel.due(turn=0.0), equal_to(PROMPT))

    def test_outages_that_keep_beginning_delay_a_report_only_once(self):
        for step in range(20):
            self.find_outage(f"ip{step}", PROMPT + step * SETTLING / 2)
            assert_that(self.channel.due(turn=0.0), equal_to(PROMPT + SETTLING))
