"""The destinations of a configuration, and the program among them."""

from dataclasses import replace
from pathlib import Path
from unittest import mock

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_length, not_
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Alert
from flip.errors import DeliveryFailed, HookFailed
from flip.monitoring.alerts.destinations import program
from flip.monitoring.alerts.destinations.configured import destinations_of
from tests.support.configuration import config
from tests.support.lazy_imports import replaced_module
from tests.unit.monitoring.alerts.destinations.case import REPORT


def destinations(**settings):
    return destinations_of(config(alert=Alert(**settings)), None, None, {}, mock.Mock())


class ConfiguredTests(SynchronousTestCase):
    def test_there_are_none_without_the_setting(self):
        assert_that(destinations_of(config(), None, None, {}, None), empty())

    def test_names_have_no_secret(self):
        found = destinations(
            mail=("a@x", "b@x", "a@x"), webhook="http://u:secret@chat/secret", run=("p", "secret")
        )
        names = ["mail to a@x", "mail to b@x", "webhook at chat", "program p"]
        assert_that([destination.name for destination in found], equal_to(names))
        assert_that(repr(found), not_(contains_string("secret")))

    def test_invalid_url_only_fails_deliveries(self):
        (webhook,) = destinations(webhook="http://chat:secret/")
        failure = self.failureResultOf(webhook.send(REPORT), DeliveryFailed)
        assert_that(f"{webhook!r} {failure.getTraceback()}", not_(contains_string("secret")))

    def test_broken_library_only_fails_deliveries(self):
        destinations(webhook="http://chat/")  # the patch would unload what this imports
        with replaced_module("flip.reconciler.checks.tls"):
            (webhook,) = destinations(webhook="https://chat/")
        self.failureResultOf(webhook.send(REPORT), DeliveryFailed)
        assert_that(self.flushLoggedErrors(ImportError), has_length(1))


class ProgramTests(SynchronousTestCase):
    """The test is the reactor and the runner."""

    def setUp(self):
        self.threads = []
        self.patch(program, "start_daemon_thread", lambda work, _: self.threads.append(work))
        self.calls = []
        self.process = Deferred()
        self.file = Path(self.mktemp()).absolute()
        settings = config(alert=Alert(run=self.file.name))
        (self.program,) = destinations_of(
            settings, self, self, {"PATH": str(self.file.parent)}, None
        )
        self.file.symlink_to("/bin/sh")

    def callFromThread(self, function, *arguments):
        function(*arguments)

    def tell(self, call):
        self.calls.append(call)
        return self.process

    def send(self, report=REPORT):
        sent = self.program.send(report)
        self.threads.pop()()
        return sent

    def test_program_receives_the_report(self):
        self.send(replace(REPORT, subject="a\0\ud800"))
        (call,) = self.calls
        expected = has_entries(FLIP_SEVERITY="warning", FLIP_NODE="me", FLIP_TEXT=r"a\x00\ud800")
        assert_that(call.variables, expected)
        assert_that(call.given, equal_to(b"a\\x00\\ud800\n\nStart it.\n"))

    def test_missing_program_works_once_it_is_installed(self):
        self.file.unlink()
        self.failureResultOf(self.send(), DeliveryFailed)
        self.file.symlink_to("/bin/sh")
        self.process.callback(None)
        self.successResultOf(self.send())

    def test_failure_of_the_program_fails_the_delivery(self):
        self.process.errback(HookFailed("exit status 1"))
        self.failureResultOf(self.send(), DeliveryFailed)

    def test_cancellation_reaches_the_process(self):
        sent = self.send()
        sent.cancel()
        self.failureResultOf(sent, DeliveryFailed)
        assert_that(self.process.called)

    def test_hung_disk_costs_one_thread_and_runs_no_cancelled_attempt(self):
        sent = self.program.send(REPORT)
        sent.cancel()
        self.failureResultOf(sent, DeliveryFailed)
        self.send()
        assert_that((self.threads, len(self.calls)), equal_to(([], 1)))
