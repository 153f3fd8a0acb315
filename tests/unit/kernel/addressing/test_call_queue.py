"""Renewals go first, and get their share of a busy event loop."""

from hamcrest import assert_that, close_to, equal_to
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.base.time_slicer import LONGEST_SLICE, SLICE, TimeSlicer
from flip.kernel.addressing.call_queue import CallQueue
from flip.kernel.interface import AddAddress, RemoveAddress, Renewal
from tests.unit.kernel.case import ADDRESS, OTHER

ANCHOR = "127.128.0.1"
STEP = 0.001  # seconds


def renewal(address=ADDRESS, anchor=None):
    return Renewal([AddAddress(address, 3, anchor=anchor)])


class CallOrderTests(SynchronousTestCase):
    """Calls arrive while another one is running."""

    def setUp(self):
        self.processed = []
        self.running = Deferred()
        self.queue = CallQueue(self.process, TimeSlicer(Clock()))
        self.queue.submit([])

    async def process(self, changes):
        if changes:
            self.processed.append(changes)
        else:
            await self.running
        return [None] * len(changes)

    def order(self, *calls):
        for changes in calls:
            self.queue.submit(changes)
        self.running.callback(None)
        return [calls.index(changes) for changes in self.processed]

    def test_renewal_overtakes_changes_of_other_addresses(self):
        order = self.order([AddAddress(OTHER)], [RemoveAddress(OTHER)], renewal())
        assert_that(order, equal_to([2, 0, 1]))

    def test_renewal_waits_for_changes_of_its_address_and_delays_no_other(self):
        order = self.order([AddAddress(ADDRESS, 1)], renewal(), renewal(OTHER))
        assert_that(order, equal_to([2, 0, 1]))

    def test_renewal_waits_for_changes_of_its_anchor(self):
        order = self.order([AddAddress(OTHER, 1, anchor=ANCHOR)], renewal(anchor=ANCHOR))
        assert_that(order, equal_to([0, 1]))

    def test_endless_renewals_do_not_starve_a_release(self):
        def renew_again(_=None):
            if len(self.processed) < 10:
                self.queue.submit(renewal()).addCallback(renew_again)

        release = [RemoveAddress(OTHER)]
        self.queue.submit(release)
        renew_again()
        self.running.callback(None)
        assert_that(self.processed.index(release), equal_to(1))


class SteppedReactor:
    """Unlike `Clock`, it leaves a new call for the next iteration."""

    def __init__(self):
        self.now = 0.0
        self.calls = []

    def seconds(self):
        return self.now

    def callLater(self, delay, call):
        self.calls.append(call)

    def iterate(self, other_work):
        """Return how long the delayed calls of one iteration take."""
        self.now += other_work
        began = self.now
        calls, self.calls = self.calls, []
        for call in calls:
            call()
        return self.now - began


class TimeShareTests(SynchronousTestCase):
    """Each call takes a second of work."""

    def setUp(self):
        self.reactor = SteppedReactor()
        self.pace = TimeSlicer(self.reactor)
        self.queue = CallQueue(self.process, self.pace)

    async def process(self, changes):
        for _ in range(1000):
            await self.pace.checkpoint()
            self.reactor.now += STEP
        return [None]

    def assert_slice(self, other_work, expected):
        assert_that(self.reactor.iterate(other_work), close_to(expected, 2 * STEP))

    def test_renewal_gets_as_much_time_as_it_has_waited(self):
        self.queue.submit(renewal())
        self.assert_slice(0.05, 0.05)
        self.assert_slice(0.5, LONGEST_SLICE)
        self.assert_slice(0, SLICE)

    def test_other_call_gets_more_time_only_while_a_renewal_waits_for_it(self):
        renewed = self.queue.submit(renewal())
        self.queue.submit([AddAddress(OTHER)])
        while not renewed.called:
            self.reactor.iterate(0)
        self.assert_slice(0.5, SLICE)
        self.queue.submit(renewal())
        self.assert_slice(0.5, LONGEST_SLICE)
