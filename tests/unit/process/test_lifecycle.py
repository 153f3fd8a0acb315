"""Tests for `flip.process.lifecycle`."""

from functools import partial

from hamcrest import assert_that, calling, equal_to, has_length, raises
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.process.lifecycle import OrderedService
from flip.process.part import Part


def fail():
    raise OSError("broken")


class OrderedServiceTests(SynchronousTestCase):
    def service(self, **middle):
        """Return a service that starts a, b and c; `middle` overrides the steps of b."""
        self.calls = []
        service = OrderedService()
        parts = []
        for name in "abc":
            steps = {one: partial(self.calls.append, f"{one} {name}") for one in ("start", "stop")}
            parts.append(part := Part())
            vars(part).update(steps | (middle if name == "b" else {}))
        service.startService = partial(service.start_parts, parts, {}, graceful=False)
        return service

    def test_children_stop_one_at_a_time_in_reverse_order(self):
        slow = Deferred()
        service = self.service(stop=lambda: slow)
        service.startService()
        stopped = service.stopService()
        assert_that(self.calls, equal_to(["start a", "start b", "start c", "stop c"]))
        self.assertNoResult(stopped)
        slow.callback(None)
        self.successResultOf(stopped)
        assert_that(self.calls[4:], equal_to(["stop a"]))

    def test_a_second_stop_stops_nothing_again(self):
        service = self.service()
        service.startService()
        self.successResultOf(service.stopService())
        self.successResultOf(service.stopService())
        assert_that(self.calls[3:], equal_to(["stop c", "stop b", "stop a"]))

    def test_failed_start_stops_only_the_started_children(self):
        service = self.service(start=fail)
        assert_that(calling(service.startService), raises(OSError))
        assert_that(self.calls, equal_to(["start a", "stop a"]))
        assert_that(service.running, equal_to(False))

    def test_failed_stop_is_logged_and_the_other_children_still_stop(self):
        service = self.service(stop=fail)
        service.startService()
        self.successResultOf(service.stopService())
        assert_that(self.calls[3:], equal_to(["stop c", "stop a"]))
        assert_that(self.flushLoggedErrors(OSError), has_length(1))
