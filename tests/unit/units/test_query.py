"""The query for active units, on a bus in memory; tests.labs.hosts.units has the real systemd."""

from hamcrest import assert_that, empty, equal_to, has_length
from jeepney import HeaderFields, Parser, new_error, new_method_return
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError, ConnectionDone
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.units.bus import LOGIN
from flip.units.query import TIMEOUT, BusUnitQuery
from tests.unit.units.fake import KILLED

NAMES = ["a.service", "b.service"]


class QueryTests(SynchronousTestCase):
    def setUp(self):
        self.reactor = MemoryReactorClock()
        self.query = BusUnitQuery(self.reactor, "bus")

    def connect(self):
        self.protocol = self.reactor.unixClients.pop()[1].buildProtocol(None)
        self.transport = StringTransport()
        self.protocol.makeConnection(self.transport)
        self.protocol.dataReceived(b"DATA\r\nOK 0123\r\n")
        self.reactor.advance(0)

    def calls(self):
        """Return the messages that were sent after "Hello"."""
        return Parser().feed(self.transport.value().removeprefix(LOGIN))[1:]

    def answer(self, *states, call=-1):
        rows = [("real.service", "", "loaded", state, "", "", "/", 0, "", "/") for state in states]
        reply = new_method_return(self.calls()[call], "a(ssssssouso)", (rows,))
        self.protocol.dataReceived(reply.serialise(1))

    def ask(self):
        result = self.query.active(NAMES)
        self.connect()
        return result

    def reply(self, signature, value):
        self.protocol.dataReceived(
            new_method_return(self.calls()[-1], signature, (value,)).serialise(1)
        )

    def test_control_group_leads_to_a_unit_and_the_unit_to_its_crash(self):
        path = "/org/freedesktop/systemd1/unit/web_401_2eservice"
        unit = self.query.unit_of("/system.slice/web@1.service")
        self.connect()
        self.reply("o", path)
        crash = self.query.crash_of(self.successResultOf(unit))
        assert_that(self.calls()[-1].header.fields[HeaderFields.path], equal_to(path))
        signatures = {str: "s", int: "t", tuple: "(uo)", list: "as"}
        self.reply("a{sv}", {key: (signatures[type(each)], each) for key, each in KILLED.items()})
        assert_that(self.successResultOf(crash), equal_to("signal"))

    def ask_about_stop(self, job_type):
        result = Deferred.fromCoroutine(self.query.is_stopped("web.service"))
        if self.reactor.unixClients:
            self.connect()
        row = ("web.service", "", "loaded", "deactivating", "", "", "/", 7, job_type, "/")
        self.reply("a(ssssssouso)", [row])
        return result

    def test_running_job_counts_only_if_it_is_a_stop(self):
        for job_type in ("stop", "restart", "start", "reload"):
            is_stopped = self.successResultOf(self.ask_about_stop(job_type))
            assert_that(is_stopped, equal_to(job_type == "stop"), job_type)

    def test_state_of_the_unit_decides_once_the_job_has_ended(self):
        for state in ("dead", "running"):
            result = self.ask_about_stop("")
            self.reply("a{sv}", {"SubState": ("s", state), "Job": ("(uo)", (0, "/"))})
            assert_that(self.successResultOf(result), equal_to(state == "dead"), state)

    def test_without_an_answer_there_is_no_stop(self):
        result = Deferred.fromCoroutine(self.query.is_stopped("web.service"))
        self.reactor.advance(TIMEOUT)
        assert_that(self.successResultOf(result), equal_to(False))

    def test_without_an_answer_there_is_neither_a_unit_nor_a_crash(self):
        results = [self.query.unit_of("/web.service"), self.query.crash_of("web.service")]
        self.reactor.advance(TIMEOUT)
        assert_that([*map(self.successResultOf, results)], equal_to([None, None]))

    def test_unit_that_is_starting_or_stopping_is_not_active(self):
        states = ["active", "reloading", "activating", "deactivating", "failed", "inactive"]
        result = self.query.active(states)
        self.connect()
        assert_that(self.calls()[0].body, equal_to((states,)))
        self.answer(*states)
        assert_that(self.successResultOf(result), equal_to({"active", "reloading"}))
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_queries_share_a_connection_and_each_gets_its_own_answer(self):
        first = self.ask()
        second = self.query.active(NAMES)
        self.answer("failed", "active", call=1)
        self.answer("active", "failed", call=0)
        assert_that(self.successResultOf(first), equal_to({"a.service"}))
        assert_that(self.successResultOf(second), equal_to({"b.service"}))
        assert_that(self.reactor.unixClients, empty())

    def test_answer_that_skips_a_unit_does_not_count(self):
        result = self.ask()
        self.answer("active")
        assert_that(self.successResultOf(result), empty())

    def test_error_gives_no_active_unit(self):
        result = self.ask()
        error = new_error(self.calls()[0], "org.freedesktop.DBus.Error.AccessDenied")
        self.protocol.dataReceived(error.serialise(1))
        assert_that(self.successResultOf(result), empty())

    def test_silence_ends_at_the_timeout_and_a_late_answer_is_ignored(self):
        result = self.ask()
        self.reactor.advance(TIMEOUT - 1)
        self.assertNoResult(result)
        self.reactor.advance(1)
        assert_that(self.successResultOf(result), empty())
        self.answer("active", "active")

    def test_lost_connection_ends_the_query_and_is_restored_for_the_next(self):
        result = self.ask()
        self.protocol.connectionLost(Failure(ConnectionDone()))
        assert_that(self.successResultOf(result), empty())
        assert_that(self.reactor.getDelayedCalls(), empty())
        result = self.ask()
        self.answer("active", "active")
        assert_that(self.successResultOf(result), equal_to({*NAMES}))

    def test_missing_bus_ends_the_query(self):
        result = self.query.active(NAMES)
        self.reactor.unixClients.pop()[1].clientConnectionFailed(None, Failure(ConnectError()))
        self.reactor.advance(0)
        assert_that(self.successResultOf(result), empty())
        self.query.active(NAMES)
        assert_that(self.reactor.unixClients, has_length(1))
