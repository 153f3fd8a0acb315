"""The mail destination's messages and sessions."""

from email import message_from_bytes, policy

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, less_than

from flip.config.values import Alert
from flip.monitoring.alerts.destinations.connection import LINGER
from flip.monitoring.alerts.destinations.mail import MailDestination
from tests.monitoring.alerts.destinations.case import ConnectionCase

REPLIES = ("220-two\r\n220 lines", "250", "250 ok", "251 forwarded", "354 go on", "250 queued")


def destination(*parts):
    return MailDestination(*parts, Alert(smtp=("127.0.0.1", 25)), "ops@example.org", "web_1")


class MailTests(ConnectionCase):
    def converse(self, *replies, **fields):
        self.start(destination, **fields)
        self.accept()
        self.reply(*replies)

    def message(self, **fields):
        self.converse(*REPLIES, **fields)
        data = self.transport.value().partition(b"DATA\r\n")[2].partition(b"\r\n.\r\n")[0]
        assert_that(data.isascii())
        assert_that(max(map(len, data.splitlines())), less_than(999))
        return message_from_bytes(data.replace(b"\n.", b"\n"), policy=policy.default)

    def test_headers(self):
        expected = {
            "From": "flip@web-1",
            "To": "ops@example.org",
            "Subject": "flip a is down",
            "Date": "Thu, 01 Jan 1970 00:00:00 +0000",
            "Message-ID": contains_string("@web-1>"),
            "Auto-Submitted": "auto-generated",
        }
        assert_that(dict(self.message()), has_entries(expected))

    def test_addresses_get_a_domain(self):
        alert = Alert(smtp=("127.0.0.1", 25), sender="ha")
        self.start(lambda *parts: MailDestination(*parts, alert, "root", "web1"))
        self.accept()
        self.reply(*REPLIES)
        envelope = "MAIL FROM:<ha@web1>\r\nRCPT TO:<root@localhost>"
        assert_that(self.transport.value().decode(), contains_string(envelope))

    def test_subject_stays_text(self):
        for subject, shown in (
            ("a\r\nBcc: b\u2028c", "a Bcc: b c"),
            ("=?utf-8?q?a=0Ab?=", "=?utf-8?q?a=0Ab?="),
            ("Köln" * 50, "Köln" * 50),
            ("\ud800\0", r"\ud800\x00"),
            ("x" * 5000, "x" * 892 + "..."),
        ):
            assert_that(self.message(subject=subject)["Subject"], equal_to(f"flip {shown}"))

    def test_body_arrives_unchanged(self):
        lines = [".", ".hidden", "ö" * 2000, "." * 200, "a=3D"]
        content = self.message(body="\n".join(lines)).get_content()
        assert_that(content.splitlines(), equal_to(["a is down", "", *lines]))

    def test_refusal_of_any_step_fails(self):
        for step in range(len(REPLIES)):
            self.converse(*REPLIES[:step], "451-not\x1b", "451 now")
            assert_that(self.reason(), contains_string(r"451-not\x1b 451 now"))
            assert_that(self.transport.disconnected)

    def test_disconnection_at_any_step_fails(self):
        for step in range(len(REPLIES)):
            self.converse(*REPLIES[:step])
            self.close()
            assert_that(self.reason(), contains_string("closed"))

    def test_cancellation_at_any_step_closes_the_connection(self):
        for step in range(len(REPLIES)):
            self.converse(*REPLIES[:step])
            self.sent.cancel()
            assert_that(self.transport.disconnected)
            self.close()
            assert_that(self.reason(), contains_string("in time"))

    def test_cancellation_stops_connecting(self):
        self.start(destination)
        self.sent.cancel()
        assert_that(self.reason(), contains_string("in time"))
        assert_that(self.reactor.connectors[0].stoppedConnecting)

    def test_refused_connection_names_the_server(self):
        self.start(destination)
        self.refuse()
        assert_that(self.reason(), contains_string("127.0.0.1:25"))

    def test_server_may_hang_at_quit(self):
        self.converse(*REPLIES)
        self.successResultOf(self.sent)
        self.reactor.advance(LINGER)
        assert_that(self.transport.disconnected)

    def test_server_may_refuse_quit(self):
        self.converse(*REPLIES, "500 no")
        self.close()
        self.successResultOf(self.sent)
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_endless_reply_is_cut_off(self):
        self.converse(*["220-" + "x" * 1000] * 100)
        assert_that(self.transport.disconnected)
        self.close()
        assert_that(self.reason(), contains_string("more than"))

    def test_other_protocol_fails(self):
        for greeting in ("SSH-2.0", "2" * 20000):
            self.converse(greeting)
            assert_that(self.reason(), contains_string("SMTP"))
