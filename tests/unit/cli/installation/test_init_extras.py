"""The options of ``flip init`` for checks, alerts, draining and the dashboard."""

import os
import shlex
import socket
from pathlib import Path
from threading import Event

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_key,
    is_not,
)

from flip.cli.installation import init_trials, invitation
from flip.cli.installation.init_extras import _destination
from flip.config import Problem, load
from flip.config.loading import read_document
from flip.config.sections.secret_files import secret_files
from flip.config.values import Alert
from flip.units.service_trial import FailedCheck, ServiceTrial
from tests.unit.cli.init_case import THREE, InitCommandCase
from tests.unit.monitoring.alerts.destinations.servers import SECRET, URLS, Relay, ServersCase

URL = "http://127.0.0.1:8404/health"
EVERYTHING = (
    f"--type failover --check {URL} --alert ops@example.org --smtp 192.0.2.25:587"
    " --mail-from flip@example.org --connection-draining 90s --dashboard"
)


class ExtrasCase(InitCommandCase):
    """The trials of the check and the mail server are scripted."""

    def setUp(self):
        super().setUp()
        self.trial = ServiceTrial((), (), "op")
        self.mail_problem = ""
        self.patch(init_trials, "try_service", lambda unit, path, id: self.trial)
        self.patch(init_trials, "testable_service", lambda path, id: None)
        self.patch(init_trials, "mail_problem", lambda alert: self.mail_problem)

    def written(self, options):
        self.move_to("192.0.2.1")
        assert_that(self.init(f"{THREE} {options}"), equal_to(0), self.err.getvalue())
        return read_document(self.file).value

    def system(self, options):
        (system,) = self.written(options)["cluster"]["system"].values()
        return system


class SettingsTests(ExtrasCase):
    def test_one_command_writes_everything_and_the_invitation_carries_it(self):
        settings = self.written(EVERYTHING)
        alert = {"mail": "ops@example.org", "smtp": "192.0.2.25:587", "from": "flip@example.org"}
        assert_that(settings, has_entries(alert=alert, http={}))
        config = {"connection_draining": 90_000}
        system = settings["cluster"]["system"]["ip"]
        assert_that(system, has_entries(type="failover", check={"http": URL}, config=config))
        files, line = self.files(), self.out.getvalue()

        self.init(f"{THREE} {EVERYTHING}")
        assert_that(self.out.getvalue(), equal_to(line), "a repeated command")
        self.move_to("192.0.2.2")
        assert_that(self.init(line.removeprefix("flip init ")), equal_to(0))
        assert_that(self.files(), equal_to(files))

    def test_form_of_a_check_decides_its_kind(self):
        script = Path(self.mktemp()).with_name("my check")
        script.write_text("#!/bin/sh\n")
        script.chmod(0o755)
        for option, check in (
            (" https://[::1]/a?b=c&d ", {"http": "https://[::1]/a?b=c&d"}),
            ("localhost:80", {"tcp": "localhost:80", "expect": ""}),
            ("[::1]:80", {"tcp": "[::1]:80", "expect": ""}),
            ("true", {"run": ["true"]}),
            ("test -e '/run/a b'", {"run": ["test", "-e", "/run/a b"]}),
            (f"true {URL}", {"run": ["true", URL]}),
            ("sh -c 'a | b'", {"run": ["sh", "-c", "a | b"]}),
            (str(script), {"run": [os.path.abspath(script)]}),
        ):
            assert_that(self.system(f"--check {shlex.quote(option)}")["check"], equal_to(check))

    def test_several_checks_get_names(self):
        checks = [
            {"name": "http1", "http": URL},
            {"name": "tcp2", "tcp": "localhost:443", "expect": ""},
        ]
        assert_that(self.system(f"--check {URL} --check localhost:443"), has_entries(check=checks))

    def test_check_of_units_runs_only_on_their_owner(self):
        url = "http://192.0.2.10/"
        system = self.system(f"--unit a.service --type failover --check {url}")
        assert_that(system, has_entries(verify=has_entries(http=url, fall=6)))
        assert_that(system, is_not(has_key("check")))
        assert_that(self.err.getvalue(), contains_string("If it fails for 30 s"))

    def test_form_of_a_destination_decides_its_kind(self):
        hook = "https://user:secret@chat.example.org/a"
        options = f"--alert a@example.org,b@example.org --alert {hook} --alert root"
        alert = self.written(f"{options} --alert 'logger -t a@b'")["alert"]
        mail = ["a@example.org", "b@example.org", "root"]
        assert_that(
            alert,
            equal_to({"mail": mail, "webhook": "file:webhook.url", "run": ["logger", "-t", "a@b"]}),
        )
        assert_that(self.err.getvalue(), is_not(contains_string("secret")))

    def test_type_overrides_the_default(self):
        for kind in ("shard", "failover"):
            assert_that(self.system(f"--type {kind}"), has_entries(type=kind))

    def test_interface_is_written_only_if_it_is_given(self):
        for options in ("", "--dashboard"):
            assert_that(self.system(options), is_not(has_key("config")))
            config = self.system(f"{options} --interface eth0")["config"]
            assert_that(config, has_entries(interface="eth0"))

    def test_values_of_draining_and_the_dashboard_are_optional(self):
        config = self.system("--connection-draining")["config"]
        assert_that(config, has_entries(connection_draining=60_000))
        http = self.written("--dashboard [::]:8000")["http"]
        assert_that(http, equal_to({"listen": "[::]:8000"}))

    def test_mistakes_are_refused_without_files_or_secrets(self):
        for options, reason in (
            ("--check ''", "expected a URL"),
            ("--check 80", "HOST:PORT"),
            ("--check 127.0.0.1", "HOST:PORT"),
            ("--check ::1:80", "in brackets"),
            ("--check tcp://secret@localhost:80", "HOST:PORT"),
            ("--check 127.0.0.1:8404/health", "must begin with http://"),
            ("--check http://192.0.2.10/", "test the owner of 192.0.2.10"),
            ("--check http://192.0.2.1/", "would test web1"),
            ("--check WEB2:80", "would test web2"),
            ("--unit a.service --check web2:80", "would test web2"),
            ("--check localhost:0", "65535"),
            ("--check 'pidof a | grep b'", "without a shell"),
            ('--check "test \'a"', "incomplete"),
            ("--check /missing/check", "does not exist"),
            ("--alert ops.example.org", "expected a mail address"),
            ("--alert chat.example.org/secret", "begins with https://"),
            ("--alert 'Ops <ops@example.org>'", "without a name"),
            ("--alert mailto:ops@example.org", 'remove "mailto:"'),
            ("--alert ftp://example.org/secret", "expected a URL of Slack"),
            ("--alert http://a/secret --alert http://b/secret", "only one webhook"),
            ("--alert slack://secret", "not a complete URL"),
            ("--alert file:secret", "cannot read"),
            ("--alert root --smtp-user ha", "needs a password"),
            ("--alert root --smtp-password-file secret", "needs a user"),
            ("--alert root --alert-proxy http://a:secret@proxy:1", "applies only"),
            ("--smtp relay", "needs a recipient"),
            ("--alert root --smtp user:secret@relay", "smtp_user"),
            ("--connection-draining 60000", "such as 90s"),
            ("--connection-draining 500", "such as 90s"),
            ("--connection-draining 0s", "1s to 1h"),
            ("--mail-from flip@example.org", "needs a recipient"),
            ("--dashboard 0.0.0.0:80", "below 1024"),
            ("--dashboard 0.0.0.0:2300 --port 2300", "own port 2300"),
            ("--dashboard 2280", "expected IP:PORT"),
            ("--dashboard 192.0.2.1:2280", "only one can have"),
            ("--unit a.service --type shard", "stay together"),
            ("--unit a.service --connection-draining", "stops its units"),
            (f"--unit a.service --check {URL} --check {URL}", "only once"),
        ):
            self.assert_refused(f"{THREE} {options}", reason)
            assert_that(self.err.getvalue(), is_not(contains_string("secret")))
        self.assert_refused("--from x --dashboard", "--dashboard cannot be used with --from")


class OutputTests(ExtrasCase):
    def remarks(self, options):
        self.written(options)
        lines = self.err.getvalue().splitlines()
        return "\n".join(line for line in lines if line.startswith(("note:", "warning:")))

    def test_output_says_what_will_not_be_noticed(self):
        assert_that(self.remarks(""), contains_string("stays on a host whose service is dead"))
        assert_that(self.remarks(""), contains_string("tells nobody"))
        assert_that(self.remarks("--unit a.service"), contains_string("a service that hangs"))
        assert_that(self.remarks(f"--check {URL} --alert root"), empty())
        assert_that(self.err.getvalue(), contains_string("the check passes"))

    def test_check_that_would_keep_the_service_from_starting_is_refused(self):
        hidden = Problem("cluster.system.ip.check.run", "/root/ok does not exist")
        options = f"{THREE} --check true"
        self.trial = ServiceTrial((hidden,), (), "flip")
        self.assert_refused(options, "sees nothing below /root")
        self.trial = ServiceTrial((), (), "flip")
        assert_that(self.init(options), equal_to(0))
        self.trial = ServiceTrial((hidden,), (), "flip")
        self.assert_refused(options, "/root/ok does not exist")  # and the earlier files stay

    def test_port_gets_a_note_on_proxies(self):
        remarks = self.remarks("--check 127.0.0.1:3306 --alert root")
        assert_that(remarks, contains_string("a port that a proxy forwards"))

    def test_missing_rights_are_reported_only_for_the_service(self):
        self.trial = ServiceTrial((Problem("witness", "cannot be pinged"),), (), "op")
        assert_that(self.remarks(f"--check {URL} --alert root"), empty())
        self.patch(init_trials, "testable_service", lambda path, id: "flip.service")
        assert_that(self.remarks(f"--check {URL} --alert root"), contains_string("be pinged"))

    def test_permissions_that_are_granted_afterwards_are_not_reported(self):
        self.patch(init_trials, "testable_service", lambda path, id: "flip.service")
        self.trial = ServiceTrial((Problem("cluster.system.service.units", "denied"),), (), "flip")
        assert_that(self.remarks(f"--unit a.service --check {URL} --alert root"), empty())

    def test_failed_trials_are_warnings_on_every_host(self):
        missing = Problem("alert.run", "cannot deliver")
        self.trial = ServiceTrial((missing,), (FailedCheck("ip", "", "Connection refused"),), "op")
        self.mail_problem = "Relay access denied"
        options = f"{THREE} --check {URL} --alert root --alert /missing"
        for address in ("192.0.2.1", "192.0.2.2"):
            self.move_to(address)
            assert_that(self.init(options), equal_to(0))
            options = self.out.getvalue().removeprefix("flip init ")
            for words in ("check fails: Connection refused", "access denied", "cannot deliver"):
                assert_that(self.err.getvalue(), contains_string(words))
            assert_that(self.err.getvalue(), is_not(contains_string("the check passes")))


class SecretTests(ExtrasCase):
    def options(self, password=SECRET):
        file = Path(self.mktemp())
        file.write_text(f"{password}\n")
        url = Path(self.mktemp())
        url.write_text(URLS["events.pagerduty.com"])
        return (
            f"--alert ops@example.org --smtp relay --smtp-user ha --smtp-password-file {file}"
            f" --alert {URLS['discord.com']} --alert file:{url} --alert https://chat/{SECRET}"
            f" --alert-proxy http://ha:{SECRET}@proxy:3128"
        )

    def test_secrets_reach_private_files_on_every_host(self):
        alert = self.written(self.options())["alert"]
        send = ["file:send1.url", "file:send2.url"]
        assert_that(alert, has_entries(send=send, smtp_password_file="smtp.password"))
        assert_that(self.file.read_text() + self.err.getvalue(), is_not(contains_string(SECRET)))
        files, line = self.files(), self.out.getvalue()
        self.move_to("192.0.2.2")
        assert_that(self.init(line.removeprefix("flip init ")), equal_to(0))
        assert_that(self.files(), equal_to(files))
        secrets = secret_files(load(self.file, id="web2").alert).values()
        assert_that(len(secrets), equal_to(5))
        for secret in secrets:
            assert_that(secret.path.read_text(), contains_string(SECRET))
            assert_that(secret.path.stat().st_mode & 0o007, equal_to(0))

    def test_each_service_is_recognised(self):
        for url in URLS.values():
            assert_that(_destination(url), equal_to(("send", url)))

    def test_unusable_url_of_a_service_is_refused_with_its_form(self):
        for url, form in (
            (
                "https://events.pagerduty.com/integration/a/enqueue",
                "pagerduty://INTEGRATION_KEY@none",
            ),
            ("pagerduty://a", "pagerduty://INTEGRATION_KEY@none"),
            (
                "https://discord.com/api/v10/webhooks/1/a",
                "https://discord.com/api/webhooks/ID/TOKEN",
            ),
            (
                "https://ptb.discord.com/api/webhooks/1/a",
                "https://discord.com/api/webhooks/ID/TOKEN",
            ),
            ("https://a.westus.logic.azure.com/workflows/a1", "sig="),
            ("https://chat.googleapis.com/v1/spaces/A", "token="),
            ("https://hooks.slack.com/services/T1", "/services/T"),
            ("https://api.telegram.org/bot1:a", "tgram://"),
            ("/etc/flip/pager.url", "file:"),
        ):
            self.assert_refused(f"{THREE} --alert {url}", form)

    def test_advice_fits_the_failure_of_the_mail_server(self):
        for port, self.mail_problem, advice in (
            (25, "the mail server refused the login of ha: 535 5.7.8", "the password"),
            (25, "cannot connect to a:25: the certificate is not trusted: x", "authority"),
            (25, "the mail server refused the recipient a@b: 554 no certificate", "must relay"),
            (465, "no answer within 10 s", "--smtp-tls tls"),
            (25, "no answer within 10 s", "--smtp names"),
        ):
            *_, line = init_trials._about_alerts(Alert(mail=("a@b",), smtp=("a", port)))
            assert_that(line, contains_string(advice))
            assert_that("must relay" in line, equal_to(advice == "must relay"))

    def test_repeated_command_corrects_the_password(self):
        self.written(self.options("typo"))
        assert_that(self.init(f"{THREE} {self.options()}"), equal_to(0))
        assert_that(self.file.with_name("smtp.password").read_text(), equal_to(f"{SECRET}\n"))

    def test_invitation_cannot_write_other_files(self):
        self.written("")
        content = invitation.read([self.out.getvalue().encode()])
        self.move_to("192.0.2.2")
        for name in ("../a.url", "flip.key", "page"):
            line = invitation.write(content | {"secrets": {name: "a"}})
            self.assert_refused(f"--from {line}", "not a secret")


class RealCheckTests(InitCommandCase):
    def test_check_is_really_tried(self):
        self.address = "127.0.0.1"
        self.patch(init_trials, "testable_service", lambda path, id: None)
        os.environ["XDG_RUNTIME_DIR"] = str(self.state)
        hung = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        checks = f"--check 127.0.0.1:{hung.getsockname()[1]} --check false"
        assert_that(self.init(f"--node a=127.0.0.1 --vip 192.0.2.10 {checks}"), equal_to(0))
        for words in ("tcp1 fails", "run2 fails: false"):
            assert_that(self.err.getvalue(), contains_string(words))


class MailTrialTests(ServersCase):
    def test_refusal_of_a_recipient_is_quoted_as_text(self):
        relay = Relay(self, RCPT="554 Relay \x1b[2J denied")
        problem = init_trials.mail_problem(
            Alert(mail=("b@example.net",), smtp=relay.server_address)
        )
        assert_that(problem, contains_string("the recipient b@example.net: 554 Relay"))
        assert_that(problem, is_not(contains_string("\x1b")))

    def test_each_recipient_is_tried_without_a_message(self):
        relay = Relay(self)
        alert = Alert(mail=("a@example.org", "b@example.net"), smtp=relay.server_address)
        assert_that(init_trials.mail_problem(alert), empty())
        assert_that(str(relay.commands), contains_string("b@example.net"))
        assert_that(relay.messages, empty())

    def test_lookup_that_hangs_is_given_up(self):
        released = Event()
        self.addCleanup(released.set)
        self.patch(init_trials, "_refusal", lambda alert: released.wait(60) and "")
        self.patch(init_trials, "MAIL_TIMEOUT", 0.01)
        assert_that(init_trials.mail_problem(Alert()), contains_string("no answer"))
