"""Tests for `flip.control.web.service`: opening, moving and closing the HTTP port."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, none, not_none
from twisted.internet.address import IPv4Address
from twisted.internet.error import CannotListenError
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Http, Tls
from flip.control.web.service import ACCEPT_PAUSE, MOST_NEW, RETRY, WINDOW, WebService
from flip.errors import CannotListen
from tests.support.alarms import Alarms
from tests.support.lazy_imports import replaced_module
from tests.unit.control.web.certificates import write_pem
from tests.unit.control.web.client import Client, get

HERE, THERE = Http("127.0.0.1", 2280), Http("::1", 2281)


class PortReactor(MemoryReactorClock):
    """Tracks the open ports, and those that other processes have taken."""

    def __init__(self) -> None:
        super().__init__()
        self.open: dict[tuple[str, int], Any] = {}
        self.taken: set[tuple[str, int]] = set()
        self.paused: set[tuple[str, int]] = set()

    def listenTCP(self, port: int, factory: Any, backlog: int = 50, interface: str = "") -> Any:
        place = (interface, port)
        if place in self.taken or place in self.open:
            raise CannotListenError(interface, port, OSError(98, "Address already in use"))
        self.open[place] = factory
        return SimpleNamespace(
            socket=mock.Mock(),
            backlog=backlog,
            stopListening=lambda: self.open.pop(place) and None,
            stopReading=lambda: self.paused.add(place),
            startReading=lambda: self.paused.remove(place),
        )


class WebServiceTests(SynchronousTestCase):
    """A node with or without "http"."""

    def setUp(self) -> None:
        self.reactor = PortReactor()
        self.alarms = Alarms()
        self.parts: Any = SimpleNamespace(
            alarms=self.alarms, config=SimpleNamespace(id="flip"), membership=SimpleNamespace()
        )
        self.following: list[object] = []
        self.parts.events = SimpleNamespace(follow=self.follow)
        self.parts.membership.has_quorum = self.parts.membership.ready = True

    def follow(self, observer: object) -> SimpleNamespace:
        """Stand in for `EventLog.follow`."""
        self.following.append(observer)
        return SimpleNamespace(stop=lambda: self.following.remove(observer))

    def service(self, http: Http | None) -> WebService:
        service = WebService(self.reactor, http, self)
        service.startService()
        return service

    def code(self, http: Http, name: str = "localhost") -> int:
        """Return the status code of a readiness request to this address."""
        return get(self.reactor.open[http.place], "/v1/ready", host=name).code

    def test_port_is_open_while_the_service_runs(self) -> None:
        service = self.service(HERE)
        assert_that(self.code(HERE), equal_to(200))
        self.successResultOf(service.stopService())
        assert_that(self.reactor.open, empty())

    def test_port_in_use_raises_an_alarm_and_is_retried(self) -> None:
        self.reactor.taken.add(HERE.place)
        self.service(HERE)
        self.reactor.pump([RETRY] * 3)
        assert_that(self.alarms["http-unavailable"], contains_string("port 2280"))
        self.reactor.taken.clear()
        self.reactor.advance(RETRY)
        assert_that(self.alarms, empty())
        assert_that(self.code(HERE), equal_to(200))

    def test_broken_library_raises_an_alarm_and_is_logged_once(self) -> None:
        secure = Http("127.0.0.1", 2280, tls=Tls(Path("certificate"), Path("key"), None))
        for module in ("flip.control.web.site", "flip.control.web.tls"):
            with replaced_module(module, object()):
                service = self.service(secure)
                self.reactor.pump([RETRY] * 3)
            assert_that(self.alarms["http-unavailable"], contains_string("'flip restart'"))
            assert_that(len(self.flushLoggedErrors(ImportError)), equal_to(1))
            service.stopService()

    def test_reconfiguration_opens_the_new_port_before_closing_the_old(self) -> None:
        service = self.service(None)
        for before, after in ((None, HERE), (HERE, THERE), (THERE, None), (None, None)):
            with service.moving(after):
                for http in (before, after):
                    if http is not None:
                        assert_that(self.reactor.open, has_key(http.place))
            assert_that([*self.reactor.open], equal_to([] if after is None else [after.place]))
        assert_that(self.following, empty())

    def test_host_that_floods_connections_is_refused_but_others_are_not(self) -> None:
        service = self.service(HERE)
        factory = self.reactor.open[HERE.place]
        for _ in range(MOST_NEW):
            Client(factory, "10.0.0.1")
        greedy, patient = (IPv4Address("TCP", f"10.0.0.{n}", 40000) for n in (1, 2))
        assert_that(self.reactor.paused, empty())
        assert_that(factory.buildProtocol(greedy), none())
        assert_that(self.reactor.paused, equal_to({HERE.place}))
        assert_that(factory.buildProtocol(patient), not_none())
        self.reactor.advance(ACCEPT_PAUSE)
        assert_that(self.reactor.paused, empty())
        self.reactor.advance(WINDOW)
        assert_that(factory.buildProtocol(greedy), not_none())
        self.successResultOf(service.stopService())
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_sequential_client_is_throttled_but_never_refused(self) -> None:
        self.service(HERE)
        waited = 0
        for _ in range(MOST_NEW + 3):
            Client(self.reactor.open[HERE.place]).abortConnection()
            if self.reactor.paused:
                waited += 1
                self.reactor.advance(ACCEPT_PAUSE)
        assert_that(waited, equal_to(3))

    def test_new_host_names_apply_on_the_same_port(self) -> None:
        service = self.service(HERE)
        assert_that(self.code(HERE, "web.example"), equal_to(421))
        with service.moving(Http(*HERE.place, names=("web.example",))):
            assert_that(self.code(HERE, "web.example"), equal_to(421))
        assert_that(self.code(HERE, "web.example"), equal_to(200))

    def test_failed_move_keeps_the_previous_port(self) -> None:
        """The move fails if the new port is taken, or if the rest of the change fails."""
        service = self.service(HERE)
        self.reactor.taken.add(THERE.place)
        self.assertRaises(CannotListen, service.moving(THERE).__enter__)
        self.reactor.taken.clear()

        def fail() -> None:
            with service.moving(THERE):
                raise KeyError

        self.assertRaises(KeyError, fail)
        assert_that([*self.reactor.open], equal_to([HERE.place]))
        assert_that(self.code(HERE), equal_to(200))

    def test_removing_the_setting_clears_the_alarm_and_the_retry(self) -> None:
        self.reactor.taken.add(HERE.place)
        service = self.service(HERE)
        with service.moving(None):
            pass
        assert_that((self.alarms, self.reactor.getDelayedCalls()), equal_to(({}, [])))

    def test_ready_needs_quorum_and_sync(self):
        self.service(HERE)
        for in_touch, settled, code in ((True, False, 503), (False, True, 503), (True, True, 200)):
            self.parts.membership = SimpleNamespace(has_quorum=in_touch, ready=settled)
            assert_that(self.code(HERE), equal_to(code))

    def test_port_lost_during_rollback_raises_an_alarm_until_restored(self):
        service, wildcard = self.service(HERE), Http("0.0.0.0", HERE.port)
        self.reactor.taken |= {HERE.place, wildcard.place}
        self.reactor.open[HERE.place].port.socket.listen.side_effect = OSError
        self.assertRaises(CannotListen, service.moving(wildcard).__enter__)
        assert_that(self.alarms, has_key("http-unavailable"))
        self.reactor.taken.clear()
        self.reactor.advance(RETRY)
        assert_that((self.code(HERE), self.alarms), equal_to((200, {})))

    def test_unusable_tls_files_raise_an_alarm_until_fixed(self):
        """The alarm does not depend on a client connecting."""
        file = Path(self.mktemp())
        service = self.service(Http(*HERE.place, tls=Tls(file, file, None)))
        for damage, words in (
            (file.touch, "unavailable"),
            (file.unlink, "renewal failed"),
            (lambda: write_pem(file, "expired", days=(-2, -1)), "valid only"),
        ):
            damage()
            self.reactor.advance(RETRY)
            assert_that(self.alarms["tls-unusable"], contains_string(words))
            write_pem(file, "a")
            self.reactor.advance(RETRY)
            assert_that(self.alarms, empty())
        service.stopService()
        assert_that(self.reactor.getDelayedCalls(), empty())
