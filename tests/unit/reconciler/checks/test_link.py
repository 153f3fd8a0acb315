"""Tests for `flip.reconciler.checks.link`."""

from hamcrest import assert_that, contains_string, equal_to, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError, CheckFailed
from flip.reconciler.checks.link import RETRY, LinkProbe, LinkStates
from tests.unit.reconciler.checks.fakes import Source


class LinkTests(SynchronousTestCase):
    def setUp(self):
        self.clock, self.sources = Clock(), []
        self.states = LinkStates(self.clock, self.source, lambda: None)

    def source(self):
        self.sources.append(Source())
        return self.sources[-1]

    def test_unreadable_interfaces_fail_until_a_retry_succeeds(self):
        self.states.start()
        self.sources[0].started.errback(AddressError("Too many open files.", 24))
        assert_that(self.states.problem("eth1"), contains_string("Too many open files"))
        self.clock.advance(RETRY)
        self.sources[1].started.callback(None)
        assert_that(self.states.problem("eth1"), none())
        assert_that([one.stopped for one in self.sources], equal_to([True, False]))

    def test_stop_while_starting_leaves_no_retry(self):
        self.states.start()
        self.states.stop()
        self.sources[0].started.errback(AddressError("Closed.", 9))
        assert_that((self.states.known, self.clock.getDelayedCalls()), equal_to((False, [])))

    def test_probe_closes_its_source(self):
        result = LinkProbe(self.source, "eth2").look()
        self.sources[0].started.callback(None)
        error = self.failureResultOf(result, CheckFailed).value
        assert_that(error.details, equal_to("there is no interface eth2"))
        assert_that(self.sources[0].stopped, equal_to(True))
