"""Tests for `connection`: clients can neither stall a node nor exhaust its memory."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to, has_length, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.control.web.connection import (
    CLIENT_TIMEOUT,
    LONGEST_BODY,
    LONGEST_HEAD,
    MOST_CONNECTIONS,
    PIECE,
)
from flip.control.web.response import Response
from tests.support.matchers import has_entries, not_
from tests.unit.control.web.client import GET, Client
from tests.unit.control.web.sites import FixedSite


class ConnectionTests(SynchronousTestCase):
    """Single and concurrent connections."""

    def setUp(self) -> None:
        self.site = FixedSite()

    def test_connection_closes_after_one_response_despite_keep_alive(self) -> None:
        client = Client(self.site)
        for byte in GET % b"/":
            assert_that(client.value(), equal_to(b""))
            client.send(bytes([byte]))
        answer = client.answer()
        assert_that((answer.code, answer.body), equal_to((200, b"well\n")))
        assert_that(answer.headers, has_entries({"Content-Length": "5", "Connection": "close"}))
        assert_that(client.ended, equal_to(True))
        client.send(GET % b"/")
        assert_that(client.answer(), equal_to(answer))

    def test_head_returns_the_headers_without_a_body(self) -> None:
        client = Client(self.site)
        client.send((GET % b"/").replace(b"GET", b"HEAD"))
        answer = client.answer()
        assert_that((answer.headers["Content-Length"], answer.body), equal_to(("5", b"")))

    def test_internal_error_is_logged_and_hidden_from_the_client(self) -> None:

        def answer(request: object) -> Response:
            raise KeyError("a secret")

        self.site.answer = answer
        client = Client(self.site)
        client.send(GET % b"/")
        assert_that(client.answer().code, equal_to(500))
        assert_that(client.value().decode(), not_(contains_string("secret")))
        assert_that(self.flushLoggedErrors(KeyError), has_length(1))

    def test_client_that_trickles_its_request_times_out(self) -> None:
        client = Client(self.site)
        for byte in (GET % b"/")[: int(CLIENT_TIMEOUT) - 1]:
            client.send(bytes([byte]))
            self.site.clock.advance(1)
        assert_that(client.ended, equal_to(False))
        self.site.clock.advance(1)
        assert_that(client.ended, equal_to(True))
        assert_that((len(self.site.connections), self.site.clock.calls), equal_to((0, [])))

    def test_unread_response_uses_bounded_memory_and_times_out(self) -> None:
        self.site.answer = lambda request: Response(bytes(10 * PIECE))
        client = Client(self.site)
        write = client.write

        def full(data: bytes) -> None:
            write(data)
            if len(client.value()) > PIECE:
                client.connection.pauseProducing()  # as a transport does

        client.write = full  # type: ignore[method-assign]
        client.send(GET % b"/")
        assert_that(len(client.value()), less_than(3 * PIECE))
        client.write = write  # type: ignore[method-assign]
        client.connection.resumeProducing()
        assert_that(client.answer().body, has_length(10 * PIECE))
        # Some of it may still wait in the kernel of either side.
        self.site.clock.advance(CLIENT_TIMEOUT)
        assert_that(client.disconnected, equal_to(True))

    def test_disconnect_during_a_response_leaves_nothing_behind(self) -> None:
        self.site.answer = lambda request: Response(bytes(10 * PIECE))
        client = Client(self.site)
        write = client.write

        def leave(data: bytes) -> None:
            write(data)
            client.connection.pauseProducing()

        client.write = leave  # type: ignore[method-assign]
        client.send(GET % b"/")
        client.abortConnection()
        assert_that((len(self.site.connections), self.site.clock.calls), equal_to((0, [])))

    def test_oversized_request_head_closes_the_connection(self) -> None:
        for begin in (b"GET /", b"GET / HTTP/1.1\r\nA: "):
            client = Client(self.site)
            client.send(begin + b"x" * (LONGEST_HEAD + 1) + b"\r\n")
            assert_that(client.ended, equal_to(True))

    def test_short_body_is_ignored_and_a_long_one_closes_the_connection(self) -> None:
        for length, answered in ((10, True), (LONGEST_BODY + 1, False)):
            client = Client(self.site)
            head = f"GET / HTTP/1.1\r\nHost: a\r\nContent-Length: {length + 1}\r\n\r\n"
            client.send(head.encode() + b"x" * length)
            assert_that((client.value(), client.ended), equal_to((b"", not answered)))
            if answered:
                client.send(b"x")
                assert_that(client.answer().code, equal_to(200))

    def test_connection_limit_evicts_the_host_with_most_connections(self) -> None:
        patient = Client(self.site, "10.0.0.1")
        greedy = [Client(self.site, "10.0.0.2") for _ in range(3 * MOST_CONNECTIONS)]
        assert_that(len(self.site.connections), equal_to(MOST_CONNECTIONS))
        assert_that((greedy[0].ended, greedy[-1].ended), equal_to((True, False)))
        patient.send(GET % b"/")
        assert_that(patient.answer().code, equal_to(200))

    def test_close_disconnects_all_waiting_clients(self) -> None:
        clients = [Client(self.site) for _ in range(3)]
        self.site.connections.close()
        assert_that([one.ended for one in clients], equal_to([True] * 3))
        assert_that(self.site.clock.calls, equal_to([]))
