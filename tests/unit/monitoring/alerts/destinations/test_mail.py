"""The mail destination's messages and sessions. The courier's part runs in this process."""

import socket
import time
from dataclasses import replace
from email import message_from_bytes, policy

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_length,
    less_than,
    none,
    not_,
)
from twisted.internet.defer import succeed

from flip.config.values import Alert, SecretFile
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.courier import smtp
from flip.monitoring.alerts.destinations.courier.job import JobOutcome
from flip.monitoring.alerts.destinations.mail import MailDestination, mail_job
from tests.support.waiting import wait_until
from tests.unit.monitoring.alerts.destinations.case import REPORT
from tests.unit.monitoring.alerts.destinations.servers import SECRET, Relay, ServersCase

STEPS = ("greeting", "MAIL", "RCPT", "DATA", "end")


class MailCase(ServersCase):
    """The test is the dispatcher and the address book, in which the relay's name is known."""

    known = ("127.0.0.1",)

    def watch(self, host):
        pass

    def addresses(self, host):
        return succeed(self.known)

    async def run_job(self, job):
        try:
            smtp.submit(job)
        except DeliveryFailed as error:
            return JobOutcome(error.details)
        return JobOutcome()

    def destination(self, relay, to="ops@example.org", hostname="web_1", **settings):
        job = mail_job(Alert(smtp=("relay.test", relay.port), **settings), to, hostname)
        dispatcher = type("Dispatcher", (), {"run": self.run_job})
        return MailDestination(to, job, dispatcher, self)

    def error_of(self, attempt):
        """Return why an attempt has failed, or None."""
        return self.successResultOf(attempt.addErrback(lambda failure: failure.value.details))

    def send(self, relay, report=REPORT, *arguments, **settings):
        return self.error_of(self.destination(relay, *arguments, **settings).send(report))


class MessageTests(MailCase):
    def message(self, **fields):
        relay = Relay(self)
        assert_that(self.send(relay, replace(REPORT, **fields)), none())
        (data,) = relay.messages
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
        job = mail_job(Alert(sender="ha"), "root", "web1")
        assert_that((job.sender, job.recipient), equal_to(("ha@web1", "root@localhost")))

    def test_default_sender_is_the_account(self):
        for user, sender in (("ha@example.org", "ha@example.org"), ("apikey", "flip@web1")):
            assert_that(mail_job(Alert(smtp_user=user), "root", "web1").sender, equal_to(sender))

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


class SessionTests(MailCase):
    def test_greeting_has_a_qualified_name_or_an_address(self):
        for hostname, greeting in (
            ("web1.example.org", "web1.example.org"),
            ("web1", "[127.0.0.1]"),
            ("10.0.0.1", "[127.0.0.1]"),
        ):
            relay = Relay(self)
            self.send(relay, hostname=hostname)
            assert_that(relay.commands[0], equal_to(f"EHLO {greeting}"))

    def test_server_may_know_only_helo(self):
        assert_that(self.send(Relay(self, EHLO="502 what")), none())

    def test_plain_relay_may_offer_starttls_with_any_certificate(self):
        self.issuer = None
        assert_that(self.send(Relay(self, "starttls")), none())

    def test_refusal_of_any_step_fails(self):
        for step in STEPS:
            reason = self.send(Relay(self, **{step: "451-not\x1b\r\n451 now"}))
            assert_that(reason, contains_string(r"451 not\x1b now"))

    def test_disconnection_at_any_step_fails(self):
        for step in STEPS:
            assert_that(self.send(Relay(self, **{step: None})), contains_string("closed"))

    def test_other_protocol_fails(self):
        assert_that(self.send(Relay(self, greeting="SSH-2.0")), contains_string("speak SMTP"))

    def test_answer_to_quit_does_not_matter(self):
        for answer in ("500 no", "221-never ends", None):
            relay = Relay(self, QUIT=answer)
            began = time.monotonic()
            assert_that(self.send(relay), none())
            assert_that(time.monotonic() - began, less_than(smtp.TIMEOUT))
            wait_until(lambda relay=relay: "QUIT" in relay.commands, "the client has quit")


class AddressTests(MailCase):
    known = ("127.0.0.2", "127.0.0.1")

    def test_next_address_follows_a_temporary_failure(self):
        second = Relay(self)
        first = Relay(self, address=("127.0.0.2", second.port))
        for step in STEPS:
            for answer in ("421 busy", None):
                first.answers = {step: answer}
                assert_that(self.send(second), none())
        assert_that(second.messages, has_length(2 * len(STEPS)))

    def test_next_address_follows_a_closed_or_silent_port(self):
        self.patch(smtp, "SHORT_ANSWER", 0.05)
        second = Relay(self)
        with socket.socket() as first:
            first.bind(("127.0.0.2", second.port))
            assert_that(self.send(second), none())
            first.listen()
            assert_that(self.send(second), none())

    def test_accepted_or_rejected_message_goes_no_further(self):
        second = Relay(self)
        first = Relay(self, address=("127.0.0.2", second.port))
        assert_that(self.send(second), none())
        first.answers = {"RCPT": "550 unknown"}
        assert_that(self.send(second), contains_string("550"))
        assert_that(second.commands, empty())


class LoginTests(MailCase):
    def log_in(self, relay, tls, password=SECRET):
        file = self.folder / "password"
        file.write_text(f"{password}\n")
        secret = SecretFile("password", file)
        return self.send(relay, smtp_tls=tls, smtp_user="ha", smtp_password_file=secret)

    def assert_nothing_sent(self, relay, tls, cause):
        assert_that(self.log_in(relay, tls), contains_string(cause))
        assert_that(relay.logins + relay.messages, empty())

    def test_login_follows_tls(self):
        for tls in ("starttls", "tls"):
            for password in (SECRET, " Köln "):
                relay = Relay(self, tls)
                assert_that(self.log_in(relay, tls, password), none())
                assert_that(relay.logins, has_item(["ha", password]))

    def test_missing_password_is_found_before_the_first_report_and_without_a_session(self):
        relay = Relay(self)
        secret = SecretFile("password", self.folder / "password")
        destination = self.destination(relay, smtp_user="ha", smtp_password_file=secret)
        assert_that(self.error_of(destination.prepare()), contains_string("No such file"))
        secret.path.write_text(SECRET)
        assert_that(self.error_of(destination.prepare()), none())
        assert_that(relay.commands, empty())

    def test_untrusted_server_gets_no_password(self):
        self.issuer = None
        for tls in ("starttls", "tls"):
            self.assert_nothing_sent(Relay(self, tls), tls, "not trusted")

    def test_server_with_a_different_name_gets_no_password(self):
        for tls in ("starttls", "tls"):
            relay = Relay(self, tls)
            relay.name = "other.test"
            self.assert_nothing_sent(relay, tls, "mismatch")

    def test_server_without_tls_gets_no_password(self):
        self.assert_nothing_sent(Relay(self), "starttls", "does not offer STARTTLS")
        self.assert_nothing_sent(Relay(self, "starttls", STARTTLS="454 no"), "starttls", "454")
        self.assert_nothing_sent(Relay(self), None, "only with TLS")

    def test_refusal_does_not_echo_the_password(self):
        for password in (SECRET, f"{SECRET}ö"):
            relay = Relay(self, "tls", AUTH=f"535 5.7.8 {password} is wrong")
            reason = self.log_in(relay, "tls", password)
            assert_that(reason, contains_string("the login of ha: 535 5.7.8"))
            assert_that(reason, not_(contains_string(SECRET)))
