"""etc/notify/mail submits by SMTP, and calls sendmail only if that is unavailable."""

import shutil
import subprocess
import sys
from email import message_from_bytes, policy
from pathlib import Path
from socketserver import StreamRequestHandler, TCPServer
from tempfile import TemporaryDirectory
from threading import Thread

from hamcrest import assert_that, contains_exactly, contains_string, equal_to, starts_with
from twisted.trial.unittest import SynchronousTestCase

from tests.mail_filter import SCRIPT, is_mailed


class Session(StreamRequestHandler):
    """Accepts mail for every recipient except "unknown"."""

    def handle(self):
        self.wfile.write(self.server.greeting)
        for line in self.rfile:
            verb = line[:4].lower()
            reply = b"221" if verb == b"quit" else b"250 mail.test"
            if b"<unknown@" in line:
                reply = b"550 no such user"
            elif verb == b"rcpt":
                self.server.recipients.append(line.decode().partition(":")[2].strip())
            elif verb == b"data":
                self.wfile.write(b"354\r\n")
                data = b"".join(iter(self.rfile.readline, b".\r\n"))
                self.server.message = message_from_bytes(data, policy=policy.default)
            self.wfile.write(reply + b"\r\n")


class MailExampleTests(SynchronousTestCase):
    """A copy of the script has the port of the test's server, and a fake sendmail."""

    def setUp(self):
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.server = TCPServer(("127.0.0.1", 0), Session, bind_and_activate=False)
        self.addCleanup(self.server.server_close)
        self.server.server_bind()
        self.server.recipients = []
        for name in ("cat", "head", "id", "tr"):
            (self.directory / name).symlink_to(shutil.which(name))
        (self.directory / "python3").symlink_to(sys.executable)
        (self.directory / "sendmail").write_text('#!/bin/sh\necho "sendmail $*"; cat\n')
        (self.directory / "sendmail").chmod(0o700)

    def listen(self, greeting=b"220\r\n"):
        self.server.greeting = greeting
        self.server.server_activate()
        Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(self.server.shutdown)

    def send(self, text="two\nlines", to="root", event="alarm"):
        script = SCRIPT.read_text().replace("\nto=root", f"\nto='{to}'")
        assert_that(script, contains_string("\nport=25"))
        script = script.replace("\nport=25", f"\nport={self.server.server_address[1]}")
        return subprocess.run(
            ["/bin/sh", "-c", script],
            env={"PATH": self.directory, "FLIP_EVENT": event, "FLIP_TEXT": text, "FLIP_NODE": "me"},
            input="the whole report",
            capture_output=True,
            text=True,
            check=False,
        )

    def assert_calls_sendmail(self):
        done = self.send()
        expected = "sendmail -t\nTo: root\nSubject: flip: two lines\n\nSeen by me."
        assert_that(done.stdout, contains_string(expected))
        assert_that(done.returncode, equal_to(0))

    def assert_fails(self, reason, to="root"):
        done = self.send(to=to)
        assert_that((done.returncode, done.stdout), equal_to((1, "")))
        assert_that(done.stderr.splitlines(), contains_exactly(contains_string(reason)))

    def test_every_recipient_has_a_domain(self):
        self.listen()
        done = self.send(to="root, ops@example.org")
        assert_that((done.returncode, done.stdout, done.stderr), equal_to((0, "", "")))
        expected = contains_exactly(starts_with("<root@"), "<ops@example.org>")
        assert_that(self.server.recipients, expected)

    def test_text_stays_in_the_subject(self):
        self.listen()
        self.send("Köln $(id)\n.\nBcc: x\u2028y")
        assert_that(self.server.message["Subject"], equal_to("flip: Köln $(id) . Bcc: x y"))

    def test_report_of_an_alert_is_mailed(self):
        self.listen()
        self.send(event="report")
        assert_that(self.server.message.get_content(), starts_with("the whole report"))

    def test_refused_recipient_is_a_failure(self):
        self.listen()
        self.assert_fails("no such user", to="unknown")
        self.assert_fails("no such user", to="root, unknown")

    def test_refused_session_is_a_failure(self):
        self.listen(b"421 busy\r\n")
        self.assert_fails("busy")

    def test_sendmail_is_called_if_nothing_listens(self):
        self.assert_calls_sendmail()

    def test_sendmail_is_called_without_python(self):
        (self.directory / "python3").unlink()
        self.assert_calls_sendmail()

    def test_unrelated_event_is_ignored(self):
        done = self.send(event="seen")
        assert_that((done.returncode, done.stdout), equal_to((0, "")))


class FilterTests(SynchronousTestCase):
    def test_beginning_and_end_of_an_incident_are_mailed(self):
        incidents = (
            ("alarm", "alarm-ended"),
            ("down", "alive"),
            ("out-of-touch", "in-touch"),
            ("failed", "unserved", "taken"),
            ("unfit", "fit"),
            ("demoted", "check-passed"),
            ("repeating", "persists", "repeating-ended"),
        )
        for kinds in incidents:
            for kind in kinds:
                assert_that(is_mailed({"kind": kind}), kind)

    def test_routine_and_repeated_events_are_skipped(self):
        for mark in ("routine", "repeated"):
            assert_that(not is_mailed({"kind": "taken", mark: True}), mark)

    def test_events_that_an_alarm_accompanies_are_skipped(self):
        for kind in ("double", "gave-up", "nobody-fit"):
            assert_that(not is_mailed({"kind": kind}), kind)
