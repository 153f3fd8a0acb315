"""The released signatures of the membership protocol's parts."""

import random
from importlib import import_module

from hamcrest import assert_that, equal_to, has_length, has_properties
from hypothesis import given
from twisted.internet.protocol import DatagramProtocol
from twisted.internet.testing import MemoryReactorClock, StringTransport

from flip.membership.exchange import Exchange
from flip.membership.health import Health
from flip.membership.port import GossipPort
from flip.membership.roster import Roster
from flip.wire.messages import PingReq
from tests.membership.anti_entropy_case import AntiEntropyTestCase
from tests.membership.exchange_case import ExchangeTestCase
from tests.membership.streams import seal
from tests.wire.samples import sync_messages


class ExchangeTests(ExchangeTestCase):
    """The parts that probe."""

    def test_exchange_runs_indirect_probes(self):
        callbacks = {"sign_of_life": self.signs.append, "acked": self.acked.append}
        parts = self.clock, random.Random(1), self.sent, self.roster, self.quorum_tracker
        exchange = Exchange(*parts, 1.0, asked_about=self.asked_about.append, **callbacks)
        self.addCleanup(exchange.stop)
        self.sent.answers[PingReq]("c", PingReq(5, 0, 7, "b"))
        assert_that(self.asked_about, equal_to(["b"]))

    def test_health_needs_no_clock(self):
        health = Health()
        health.worsen("no reply")
        assert_that(health.stretch, equal_to(2))
        health.improve()
        assert_that(health.stretch, equal_to(1))

    def test_port_takes_the_keywords_of_twisted(self):
        reactor, proto = MemoryReactorClock(), DatagramProtocol()
        port = GossipPort(0, proto=proto, interface="127.0.0.1", maxPacketSize=99, reactor=reactor)
        expected = {"interface": "127.0.0.1", "maxPacketSize": 99, "reactor": reactor}
        assert_that(port, has_properties(protocol=proto, **expected))

    def test_roster_has_properties_for_its_sets(self):
        roster = Roster("a", "ab", 2, {})
        roster.left.add("b")
        assert_that(
            [Roster.others.fget(roster), Roster.left.fget(roster)], equal_to([("b",), {"b"}])
        )


class SyncTests(AntiEntropyTestCase):
    """State exchanges."""

    def test_reconciliation_begins_one_exchange_per_interval(self):
        reconciliation = import_module("flip.membership.reconciliation").Reconciliation
        parts = self.clock, random.Random(1), self.roster, self.quorum_tracker, self.digests
        released = reconciliation(*parts, 5.0, self.begun.append, failing=set)
        for seconds, count in (0, 1), (2, 1), (3, 2):
            self.clock.advance(seconds)
            released.look()
            assert_that(self.begun, has_length(count))

    @given(sync_messages)
    def test_message_is_sent_without_naming_the_peer(self, message):
        protocol = import_module("flip.membership.frames").SyncProtocol
        sender, receiver = (protocol(self.clock, seal(id)) for id in "ba")
        sender.transport = StringTransport()
        sender.send(message)
        receiver.dataReceived(sender.transport.value())
        assert_that(self.successResultOf(receiver.message), equal_to(("b", message)))
