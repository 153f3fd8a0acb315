"""Reports reach aiosmtpd, the standard library's HTTP server and a shell."""

import json
import os
import signal
import socket
import subprocess
import sys
from email import message_from_bytes, policy
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    ends_with,
    equal_to,
    has_entries,
    matches_regexp,
    none,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.installation import init_trials
from flip.cli.installation.init_trials import mail_problem
from flip.config.values import Alert
from tests.support.checkout import ROOT
from tests.support.marks import first_tier
from tests.support.required import require
from tests.support.waiting import LIMIT, wait_until
from tests.support.webhooks import serve_webhook
from tests.unit.control.web.certificates import write_pem

MARKS = [first_tier]


def mail(port, host="localhost"):
    return {"mail": ["ops@example.org"], "smtp": [host, port]}


def all_kinds(port, host="localhost"):
    webhooks = [{"webhook": f"{scheme}://{host}:{port}/secret"} for scheme in ("http", "https")]
    return [mail(port, host), *webhooks]


class SenderCase(SynchronousTestCase):
    def setUp(self):
        self.folder = Path(self.mktemp()).absolute()
        self.folder.mkdir()
        self.ca_file = self.folder / "ca.pem"
        self.ca = write_pem(self.ca_file, "Test CA")

    def spawn(self, *words, **options):
        process = self.enterContext(subprocess.Popen(words, **options))
        self.addCleanup(process.kill)
        return process

    def start(self, alert):
        words = (sys.executable, "-m", "tests.real.interop.alert_sender", json.dumps(alert))
        environ = {**os.environ, "SSL_CERT_FILE": str(self.ca_file)}
        pipe = subprocess.PIPE
        return self.spawn(*words, cwd=ROOT, env=environ, stdout=pipe, stderr=pipe, text=True)

    def reason(self, sender):
        """Return why the delivery failed, or None. It must not have imported a module."""
        output, errors = sender.communicate(timeout=LIMIT)
        assert_that(errors, equal_to(""))
        outcome = json.loads(output)
        assert_that(outcome, has_entries(imported=[], pool=False))
        return outcome["reason"]

    def send(self, alert):
        return self.reason(self.start(alert))


class MailTests(SenderCase):
    def serve(self, *options, host="127.0.0.1"):
        require("aiosmtpd")
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        with socket.create_server((host, 0), family=family) as free:
            port = free.getsockname()[1]
        handler = ("-c", "aiosmtpd.handlers.Mailbox", self.folder / "mail")
        self.spawn("aiosmtpd", "-n", "-l", f"{host}:{port}", *options, *handler)

        def is_listening():
            with socket.socket(family) as client:
                return client.connect_ex((host, port)) == 0

        wait_until(is_listening, "aiosmtpd listens")
        return mail(port)

    def test_server_may_offer_starttls_with_a_self_signed_certificate(self):
        file = self.folder / "own.pem"
        write_pem(file, "own")
        alert = self.serve("--tlscert", file, "--tlskey", file, "--no-requiretls")
        assert_that(self.send(alert), none())
        (stored,) = self.folder.glob("mail/new/*")
        message = message_from_bytes(stored.read_bytes(), policy=policy.default)
        assert_that(message["Subject"], equal_to("flip Köln"))
        assert_that(message.get_content(), equal_to("Köln\n\n.\nend\n"))

    def test_localhost_may_listen_on_ipv6_only(self):
        assert_that(self.send(self.serve(host="::1")), none())

    def test_trial_of_flip_init_leaves_no_message(self):
        alert = self.serve()
        assert_that(mail_problem(Alert(mail=("a@b", "root"), smtp=(*alert["smtp"],))), empty())
        assert_that([*self.folder.glob("mail/new/*")], empty())

    def test_trial_of_flip_init_reports_a_server_that_demands_tls(self):
        file = self.folder / "own.pem"
        write_pem(file, "own")
        alert = self.serve("--tlscert", file, "--tlskey", file)
        problem = mail_problem(Alert(mail=("a@b",), smtp=(*alert["smtp"],)))
        assert_that(problem, contains_string("530"))

    def test_trial_of_flip_init_ends_if_the_server_is_silent_or_absent(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            alert = Alert(mail=("a@b",), smtp=silent.getsockname())
            patch = self.patch(init_trials, "MAIL_TIMEOUT", 0.2)
            assert_that(mail_problem(alert), matches_regexp("no answer|timed out"))
            patch.restore()
        assert_that(mail_problem(alert), contains_string("refused"))

    def test_refused_message_fails(self):
        assert_that(self.send(self.serve("--size", "10")), contains_string("552"))


class WebhookTests(SenderCase):
    def post(self, status=200, **certificate):
        file = self.folder / "server.pem"
        if certificate:
            write_pem(file, "server", **certificate)
        self.server = server = serve_webhook(self, file if certificate else None)
        self.received = server.received
        scheme = "https" if certificate else "http"
        return self.send(self.settings(f"{scheme}://localhost:{server.server_port}/{status}"))

    def settings(self, url):
        return {"webhook": url}

    def test_http(self):
        assert_that(self.post(204), none())
        assert_that(self.received[0], has_entries(text="Köln\n\n.\nend", severity="ok"))

    def test_https(self):
        assert_that(self.post(issuer=self.ca, host="localhost"), none())

    def test_error_fails(self):
        assert_that(self.post(503, issuer=self.ca, host="localhost"), contains_string("503"))

    def test_untrusted_server_receives_nothing(self):
        assert_that(self.post(host="localhost"), ends_with("self-signed"))
        assert_that(self.received, empty())

    def test_server_with_a_different_name_receives_nothing(self):
        assert_that(self.post(issuer=self.ca, host="other.test"), ends_with("not localhost"))
        assert_that(self.received, empty())


class ProxyTests(WebhookTests):
    """The same through tinyproxy, with a login and with both URLs in files."""

    password = "secret"

    def settings(self, url):
        require("tinyproxy")
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        file = self.folder / "tinyproxy.conf"
        file.write_text(f"Listen 127.0.0.1\nPort {port}\nBasicAuth flip secret\nTimeout 60\n")
        self.spawn("tinyproxy", "-d", "-c", file, stdout=subprocess.DEVNULL)

        def is_listening():
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", port)) == 0

        wait_until(is_listening, "tinyproxy listens")
        urls = {"webhook": url, "proxy": f"http://flip:{self.password}@127.0.0.1:{port}"}
        for name, text in urls.items():
            (self.folder / name).write_text(f"{text}\n")
        return {name: f"file:{self.folder / name}" for name in urls}

    def test_server_does_not_see_the_login_of_the_proxy(self):
        assert_that(self.post(issuer=self.ca, host="localhost"), none())
        assert_that(self.server.headers["Proxy-Authorization"], none())

    def test_wrong_password_fails_and_is_not_shown(self):
        self.password = "mistyped"
        for certificate in ({}, {"issuer": self.ca, "host": "localhost"}):
            reason = self.post(**certificate)
            assert_that(reason, matches_regexp(r"proxy returned status 40[17] [A-Za-z ]+$"))
            assert_that(self.received, empty())


class OutageTests(SenderCase):
    def setUp(self):
        super().setUp()
        self.server = self.enterContext(socket.socket())
        self.server.bind(("127.0.0.1", 0))
        self.server.settimeout(LIMIT)
        self.port = self.server.getsockname()[1]

    def test_server_is_down(self):
        for alert in all_kinds(self.port, "127.0.0.1"):
            assert_that(self.send(alert), contains_string("refused"))

    def test_cancellation_disconnects_from_a_hung_server(self):
        self.server.listen()
        for alert in all_kinds(self.port):
            sender = self.start(alert)
            with self.server.accept()[0]:
                sender.send_signal(signal.SIGUSR1)
                assert_that(self.reason(sender), contains_string("in time"))

    def test_hung_lookup_does_not_delay_the_exit(self):
        for alert in all_kinds(self.port, "hangs.test"):
            assert_that(self.send(alert), contains_string("in time"))


class ProgramTests(SenderCase):
    def test_program_reads_the_report(self):
        file = self.folder / "report"
        script = '{ echo "$FLIP_EVENT $FLIP_SEVERITY"; cat; } > "$0"'
        assert_that(self.send({"run": ["sh", "-c", script, str(file)]}), none())
        assert_that(file.read_text(), equal_to("report ok\nKöln\n\n.\nend\n"))

    def test_cancellation_kills_the_program(self):
        alert = {"run": ["sh", "-c", "kill -USR1 $PPID; exec sleep 1000"]}
        assert_that(self.send(alert), contains_string("killed"))
