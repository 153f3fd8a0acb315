"""The addresses of destinations during an outage of the name server."""

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.address import IPv4Address
from twisted.internet.defer import CancelledError
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from flip.monitoring.alerts.channel import STALLED
from flip.monitoring.alerts.destinations.addresses import PATIENCE, REFRESH, RETRY, AddressBook
from flip.monitoring.alerts.destinations.webhook import WebhookDestination
from tests.unit.monitoring.alerts.destinations.case import REPORT

FIRST = "192.0.2.1"
SECOND = "192.0.2.2"


class Reactor(MemoryReactorClock):
    """Its lookups hang until the test answers them."""

    def __init__(self):
        super().__init__()
        self.nameResolver = self
        self.lookups = []

    def resolveHostName(self, receiver, name):
        self.lookups.append(receiver)

    def answer(self, *addresses):
        receiver = self.lookups.pop(0)
        for address in addresses:
            receiver.addressResolved(IPv4Address("TCP", address, 0))
        receiver.resolutionComplete()


class AddressBookTests(SynchronousTestCase):
    def setUp(self):
        self.reactor = Reactor()
        self.stored = []
        self.book = AddressBook(self.reactor, "", self.stored.append)
        self.book.watch("chat")

    def addresses(self, *answer):
        found = self.book.addresses("chat")
        self.reactor.answer(*answer)
        return self.successResultOf(found)

    def test_fresh_addresses_replace_the_known_ones(self):
        self.reactor.answer(FIRST)
        assert_that(self.addresses(SECOND), equal_to((SECOND,)))

    def test_known_addresses_are_used_while_the_name_does_not_resolve(self):
        self.reactor.answer(SECOND, FIRST)
        assert_that(self.addresses(), equal_to((SECOND, FIRST)))

    def test_hung_lookup_delays_not_even_the_last_report(self):
        self.reactor.answer(FIRST)
        self.book.stop()
        for _ in range(2):
            found = self.book.addresses("chat")
            self.reactor.advance(PATIENCE)
            assert_that(self.successResultOf(found), equal_to((FIRST,)))
        self.reactor.answer(SECOND)
        assert_that((self.reactor.lookups, self.reactor.getDelayedCalls()), equal_to(([], [])))

    def test_first_lookup_is_awaited(self):
        found = self.book.addresses("chat")
        self.reactor.advance(STALLED)
        self.reactor.answer(FIRST)
        assert_that(self.successResultOf(found), equal_to((FIRST,)))

    def test_wait_can_be_cancelled(self):
        self.reactor.answer(FIRST)
        found = self.book.addresses("chat")
        found.cancel()
        self.failureResultOf(found, CancelledError)
        self.reactor.answer(FIRST)

    def test_lookups_repeat_and_sooner_after_a_failure(self):
        assert_that(self.addresses(), empty())
        self.reactor.advance(RETRY)
        self.reactor.answer(FIRST)
        self.reactor.advance(REFRESH)
        self.reactor.answer(SECOND)
        assert_that(self.addresses(), equal_to((SECOND,)))

    def test_addresses_survive_a_restart_and_a_change_of_the_configuration(self):
        self.reactor.answer(FIRST)
        self.book = AddressBook(self.reactor, self.stored[-1])
        self.book.clear()
        assert_that(self.addresses(), equal_to((FIRST,)))

    def test_name_that_is_no_longer_configured_is_dropped(self):
        self.reactor.answer(FIRST)
        self.book.clear()
        self.reactor.advance(REFRESH)
        self.book.watch("relay")
        assert_that(self.reactor.lookups, has_length(1))
        self.reactor.answer(SECOND)
        assert_that(self.stored[-1], equal_to(f'{{"relay":["{SECOND}"]}}'))

    def test_webhook_tries_each_known_address(self):
        self.reactor.answer(FIRST)
        webhook = WebhookDestination(self.reactor, self.book, "http://other/")
        self.reactor.answer(FIRST, SECOND)
        webhook.send(REPORT)
        self.reactor.pump([PATIENCE, 0.1, 0.1])
        assert_that([host for host, *_ in self.reactor.tcpClients], equal_to([FIRST, SECOND]))
