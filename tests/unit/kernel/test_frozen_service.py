"""Tests for `flip.kernel.frozen_service`."""

import select
import socket

from hamcrest import assert_that, contains_exactly, equal_to, has_properties, less_than
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip.kernel import frozen_service
from flip.kernel.frozen_service import IDLE, ConnectionActivity, established, shows_freeze

IDLE_SESSION = ConnectionActivity(
    is_accepted=True, unread=0, was_answered=True, sent_ago=IDLE, received_ago=IDLE
)
IGNORED = IDLE_SESSION._replace(unread=10)
QUEUED = IGNORED._replace(is_accepted=False, was_answered=False)
ADDRESS = "127.0.77.1"  # that no other test uses


class FreezeTests(SynchronousTestCase):
    def test_ignored_session_shows_a_freeze(self):
        queued = IGNORED._replace(is_accepted=False, sent_ago=0.0)
        assert_that(shows_freeze([IDLE_SESSION, queued, IGNORED]), equal_to(True))

    def test_idle_queued_and_new_requests_show_none(self):
        for connection in (
            IDLE_SESSION,
            QUEUED._replace(received_ago=IDLE - 1),
            IGNORED._replace(is_abandoned=True),
            IGNORED._replace(was_answered=False),
            IGNORED._replace(received_ago=IDLE - 1),
        ):
            assert_that(shows_freeze([connection]), equal_to(False), str(connection))

    def test_old_queue_shows_a_freeze_unless_a_session_may_fill_the_service(self):
        assert_that(shows_freeze([QUEUED, IGNORED._replace(is_abandoned=True)]), equal_to(True))
        assert_that(shows_freeze([QUEUED, IDLE_SESSION]), equal_to(False))

    def test_any_progress_refutes_it(self):
        for progress in ({"sent_ago": IDLE - 1}, {"received_ago": IDLE - 1}):
            assert_that(shows_freeze([IGNORED, IDLE_SESSION._replace(**progress)]), equal_to(False))

    def test_connections_beyond_the_limit_may_make_progress(self):
        self.patch(frozen_service, "MOST_CONNECTIONS", 2)
        assert_that(shows_freeze([IGNORED] * 2), equal_to(True))
        assert_that(shows_freeze([IGNORED] * 3), equal_to(False))


class KernelTests(SynchronousTestCase):
    def connections(self):
        try:
            return list(established([ADDRESS]))
        except OSError as error:
            raise SkipTest(f"the kernel lists no sockets: {error}") from error

    def test_connection_is_queued_then_answered_and_then_unread(self):
        listener = socket.create_server((ADDRESS, 0))
        self.addCleanup(listener.close)
        client = socket.create_connection(listener.getsockname(), source_address=("127.0.0.1", 0))
        self.addCleanup(client.close)
        select.select([listener], [], [], 10)
        queued = has_properties(is_accepted=False, was_answered=False, unread=0)
        assert_that(self.connections(), contains_exactly(queued))
        server, _ = listener.accept()
        self.addCleanup(server.close)
        server.sendall(b"hello")
        client.sendall(b"request")
        select.select([server], [], [], 10)
        recent = {"sent_ago": less_than(60), "received_ago": less_than(60)}
        unread = has_properties(is_accepted=True, was_answered=True, unread=7, **recent)
        assert_that(self.connections(), contains_exactly(unread))
        server.recv(7)
        client.shutdown(socket.SHUT_WR)
        select.select([server], [], [], 10)
        assert_that(self.connections(), contains_exactly(has_properties(is_abandoned=True)))
