"""A request on the control socket waits for the stop of a fenced resource."""

import json
import math

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_entries
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.trial.unittest import SynchronousTestCase

from flip.control.postponement import ExplainedWait
from flip.control.server import ControlFactory
from flip.errors import LeasesPending, StopInProgress
from flip.monitoring.history.wording import countdown

LEASE_PATIENCE = 30
COMMITTED = {"ok": True, "result": "committed"}


def stop(awaited="a to stop db", patience=math.inf):
    return StopInProgress("Do this.", awaited, patience, LEASE_PATIENCE)


class ConnectionCase(SynchronousTestCase):
    def send(self, error, **arguments):
        self.error = error
        self.commits = 0
        self.clock = Clock()
        self.transport = StringTransport()
        self.connection = ControlFactory({"apply": self.apply}, self.clock).buildProtocol(None)
        self.connection.makeConnection(self.transport)
        self.connection.dataReceived(json.dumps({"command": "apply"} | arguments).encode() + b"\n")

    def apply(self, request):
        if self.error is not None:
            raise self.error
        self.commits += 1
        return "committed"

    def lines_after(self, seconds):
        self.clock.pump([1] * seconds)
        lines = self.transport.value().splitlines()
        self.transport.clear()
        return [json.loads(line) for line in lines]


class PostponementTests(ConnectionCase):
    def test_client_that_asks_for_no_progress_gets_one_line_after_the_stop(self):
        self.send(stop())
        assert_that(self.lines_after(200), empty())
        self.error = None
        assert_that(self.lines_after(5), equal_to([COMMITTED]))
        assert_that(self.commits, equal_to(1))

    def test_progress_is_reported_at_once_and_then_regularly(self):
        self.send(stop(), progress=True)
        expected = [{"progress": f"waiting for a to stop db ({time} s)"} for time in (0, 10, 20)]
        assert_that(self.lines_after(25), equal_to(expected))

    def test_change_is_abandoned_when_its_client_disconnects(self):
        self.send(stop())
        self.connection.connectionLost()
        self.error = None
        self.lines_after(5)
        assert_that(self.commits, equal_to(0))

    def test_failed_stop_ends_the_wait_at_once(self):
        self.send(stop())
        self.error = stop(patience=0)
        refusal = has_entries(ok=False, error=contains_string("Do this."))
        assert_that(self.lines_after(1), contains_exactly(refusal))

    def test_leases_after_a_stop_get_their_own_limited_time(self):
        self.send(stop())
        self.lines_after(100)
        self.error = LeasesPending("Later.")
        assert_that(self.lines_after(LEASE_PATIENCE), empty())
        assert_that(self.lines_after(1), contains_exactly(has_entries(ok=False)))

    def test_leases_alone_are_refused_at_once(self):
        self.send(LeasesPending("Later."))
        assert_that(self.lines_after(0), contains_exactly(has_entries(ok=False)))


class ExplainedWaitTests(ConnectionCase):
    def apply(self, request):
        self.result = Deferred()
        self.awaited = "a hook"
        return ExplainedWait(self.result, lambda: self.awaited)

    def test_changes_and_reminders_are_reported_until_the_response(self):
        self.send(None, progress=True)
        lines = self.lines_after(12)
        self.awaited = "a peer"
        lines += self.lines_after(1)
        waits = ("a hook (1 s)", "a hook (11 s)", "a peer (13 s)")
        assert_that(lines, equal_to([{"progress": f"waiting for {wait}"} for wait in waits]))
        self.result.callback("committed")
        self.awaited = "nothing"
        assert_that(self.lines_after(5), equal_to([COMMITTED]))

    def test_older_client_gets_only_the_response(self):
        self.send(None)
        assert_that(self.lines_after(30), empty())
        self.result.callback("committed")
        assert_that(self.lines_after(0), equal_to([COMMITTED]))

    def test_countdown_is_reported_only_as_a_reminder(self):
        self.send(None, progress=True)
        lines = []
        for left in range(30, 18, -1):
            self.awaited = countdown(left, left)
            lines += self.lines_after(1)
        waits = (f"{countdown(30, 30)} (1 s)", f"{countdown(20, 20)} (11 s)")
        assert_that(lines, equal_to([{"progress": f"waiting for {wait}"} for wait in waits]))

    def test_command_continues_without_its_client(self):
        self.send(None, progress=True)
        self.connection.connectionLost()
        assert_that(self.clock.getDelayedCalls(), empty())
        self.assertFalse(self.result.called)
