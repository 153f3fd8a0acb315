"""`flip.process.reactor`, with Twisted's real reactors."""

import socket
import subprocess
import sys

from hamcrest import assert_that, close_to, equal_to, has_length, instance_of
from twisted.internet.selectreactor import SelectReactor
from twisted.python import context, log
from twisted.trial.unittest import SynchronousTestCase

from flip.process.reactor import dispatch_without_log_context, skip_obsolete_timers

LOADS_TLS_LATER = """
import sys
from flip.process.reactor import daemon_reactor
daemon_reactor()
import flip.daemon
print([name for name in ("OpenSSL", "jsonschema") if name in sys.modules])
from twisted.internet import endpoints
print(endpoints.TLSMemoryBIOFactory is not None)
"""
KEEPS_TLS = """
import contextlib
from flip import tap
with contextlib.suppress(SystemExit):
    tap.makeService({"config": "absent.json", "id": None})
from twisted.internet import interfaces, reactor
print(interfaces.IReactorSSL.providedBy(reactor))
"""


class ReactorTests(SynchronousTestCase):
    def test_sleeps_through_cancelled_timers(self):
        reactor = SelectReactor()
        self.addCleanup(reactor.waker.connectionLost, None)
        skip_obsolete_timers(reactor)
        soon, later = reactor.callLater(100, print), reactor.callLater(5000, print)
        assert_that(reactor.timeout(), close_to(100, 50))
        soon.cancel()
        assert_that(reactor.timeout(), close_to(5000, 50))
        later.cancel()
        assert_that((reactor.timeout(), reactor._cancellations), equal_to((None, 0)))

    def test_timeout_is_unchanged_without_the_private_attributes(self):
        for name in ("_pendingTimedCalls", "_cancellations"):
            reactor = SelectReactor()
            self.addCleanup(reactor.waker.connectionLost, None)
            timeout = reactor.timeout
            delattr(reactor, name)
            skip_obsolete_timers(reactor)
            assert_that(reactor.timeout, equal_to(timeout), name)

    def test_application_that_embeds_a_node_keeps_tls(self):
        ran = subprocess.run([sys.executable, "-c", KEEPS_TLS], capture_output=True, text=True)
        assert_that(ran.stdout.split(), equal_to(["True"]))

    def test_tls_is_loaded_on_demand(self):
        output = subprocess.check_output([sys.executable, "-c", LOADS_TLS_LATER], text=True)
        assert_that(output.split(), equal_to(["[]", "True"]))


class Readable:
    """A descriptor that has data to read."""

    def __init__(self, case, read):
        self.ends = socket.socketpair()
        for end in self.ends:
            case.addCleanup(end.close)
        self.ends[1].send(b".")
        self.fileno, self.doRead, self.lost = self.ends[0].fileno, read, []

    def connectionLost(self, reason):
        self.lost.append(reason.value)

    def logPrefix(self):
        return "readable"


class DispatchTests(SynchronousTestCase):
    skip = None if sys.platform == "linux" else "needs epoll"

    def setUp(self):
        from twisted.internet.epollreactor import EPollReactor

        self.reactor = EPollReactor()
        self.addCleanup(self.reactor._poller.close)
        self.addCleanup(self.reactor.waker.connectionLost, None)
        dispatch_without_log_context(self.reactor)

    def test_dispatch_sets_no_log_context(self):
        """This fails if a version of Twisted lacks the internals that the dispatch needs."""
        seen = []
        self.reactor.addReader(Readable(self, lambda: seen.append(context.get(log.ILogContext))))
        self.reactor.doIteration(None)
        assert_that(seen, equal_to([context.get(log.ILogContext)]))

    def test_reader_removed_by_an_earlier_event_is_skipped(self):
        removed = []
        for _ in range(2):
            self.reactor.addReader(Readable(self, lambda: removed.append(self.reactor.removeAll())))
        self.reactor.doIteration(0)
        assert_that(removed, has_length(1))

    def test_exception_closes_the_descriptor(self):
        reader = Readable(self, lambda: 1 / 0)
        self.reactor.addReader(reader)
        self.reactor.doIteration(0)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(reader.lost[0], instance_of(ZeroDivisionError))

    def test_dispatch_is_unchanged_without_the_private_attributes(self):
        names = ("_poller", "_selectables", "_doReadOrWrite")
        for missing in (None, *names):
            present = {name: None for name in names if name != missing}
            reactor = type("EPollReactor", (), {"doIteration": None, **present})()
            dispatch_without_log_context(reactor)
            assert_that(reactor.doIteration is None, equal_to(missing is not None), missing)
