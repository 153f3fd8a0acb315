"""Real courier processes, in the test's reactor."""

import fcntl
import os
import signal
import socket
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none, not_
from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import TestCase

from flip.config.values import Alert
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.courier.job import Notification, ServiceJob
from flip.monitoring.alerts.destinations.dispatch import MOST_PROCESSES, Dispatcher
from flip.monitoring.alerts.destinations.mail import mail_job
from tests.support.waiting import LIMIT, wait_in_reactor
from tests.unit.monitoring.alerts.destinations.servers import (
    SECRET,
    Internet,
    Relay,
    Server,
    ServersCase,
    Session,
)

NOTIFICATION = Notification(node="me", incident="i", severity="ok", title="a", body="b")


def mail(port):
    return replace(mail_job(Alert(smtp=("127.0.0.1", port)), "root", "web1"), message="a\r\n")


def chat(port):
    url = f"ntfy://127.0.0.1:{port}/{SECRET}"
    return ServiceJob(url=url, proxy=None, directory="/", notification=NOTIFICATION)


class Endless(Session):
    def converse(self):
        while True:
            self.wfile.write((b"220-" + b"x" * 8000 + b"\r\n") * 100)


class DispatchTests(ServersCase, TestCase):
    def setUp(self):
        super().setUp()
        self.dispatcher = Dispatcher(reactor, os.environ)
        self.addCleanup(lambda: Deferred.fromCoroutine(self.wait_until_ended()))

    async def wait_until_ended(self):
        def have_ended():
            return all(courier.has_ended for courier in self.dispatcher._couriers)

        await wait_in_reactor(reactor, have_ended, "the couriers have ended")

    def start(self, job):
        return Deferred.fromCoroutine(self.dispatcher.run(job))

    def interpreter(self, script):
        file = self.folder / "python"
        file.write_text(f"#!/bin/sh\n{script}\n")
        file.chmod(0o700)
        self.patch(sys, "executable", str(file))
        return file

    async def test_mail_and_notification_arrive(self):
        relay, internet = Relay(self), Internet(self)
        assert_that((await self.start(mail(relay.port))).error, none())
        outcome = await self.start(chat(internet.port))
        assert_that((outcome.error, outcome.hosts), equal_to((None, ["127.0.0.1"])))
        assert_that(relay.messages + internet.texts, has_length(2))

    async def test_refusal_has_its_reason_and_pause(self):
        internet = Internet(self)
        internet.status = 429
        outcome = await self.start(chat(internet.port))
        error = self.assertRaises(DeliveryFailed, outcome.require_success)
        assert_that(error.details, contains_string("429"))
        assert_that(error.retry_after, equal_to(1))

    async def test_process_shows_no_secret_and_ends_with_its_attempt(self):
        server = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        server.settimeout(LIMIT)
        attempt = self.start(chat(server.getsockname()[1]))
        self.enterContext((await deferToThread(server.accept))[0])
        (courier,) = self.dispatcher._couriers
        for name in ("cmdline", "environ"):
            shown = Path(f"/proc/{courier.transport.pid}/{name}").read_text(errors="replace")
            assert_that(shown, not_(contains_string(SECRET)))
        attempt.cancel()
        self.failureResultOf(attempt, CancelledError)
        await self.wait_until_ended()
        assert_that(courier._output, empty())

    async def test_endless_answer_is_cut_off(self):
        outcome = await self.start(mail(Server(self, Endless).port))
        assert_that(outcome.error, contains_string("too long"))

    async def test_broken_interpreter_fails_the_attempt(self):
        self.interpreter("echo No module named flip >&2; exit 1")
        error = await self.assertFailure(self.start(mail(Relay(self).port)), DeliveryFailed)
        assert_that(error.details, contains_string("No module named flip"))

    def test_interpreter_that_cannot_be_read_does_not_block(self):
        """A lease on a file makes `execve` wait, as a disk that hangs does."""
        self.addCleanup(signal.signal, signal.SIGIO, signal.signal(signal.SIGIO, signal.SIG_IGN))
        lease = self.enterContext(self.interpreter("").open())
        fcntl.fcntl(lease, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        job = mail(Relay(self).port)
        began = reactor.seconds()
        attempts = [self.start(job) for _ in range(MOST_PROCESSES + 1)]
        assert_that(reactor.seconds() - began < 20, "the kernel breaks a lease after 45 s")
        assert_that(self.failureResultOf(attempts.pop()).value.details, contains_string("hang"))
        for attempt in attempts:
            attempt.cancel()
            self.failureResultOf(attempt, CancelledError)
