"""Tests for `flip.config.sections.alert`: the destinations of alerts."""

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    equal_to,
    none,
    not_,
    string_contains_in_order,
)

from flip.cli.installation.alert_secrets import invited, validate_urls
from flip.cluster.consensus.host import LocalHost
from flip.config.sections.alert import url_problem
from flip.config.sections.secret_files import read_url
from flip.config.values import Alert
from flip.errors import ConfigError, DeliveryFailed
from tests.unit.config.case import ConfigurationCase

MAIL = "ops@example.org"
URL = "https://user:Xq7pass@chat.example.org/hooks/Xq7token"


class AlertCase(ConfigurationCase):
    def alert(self, **settings):
        self.description["alert"] = settings
        return self.load().alert

    def assert_refused(self, given, *phrases):
        self.description["alert"] = given
        expected = contains_exactly(string_contains_in_order(*phrases))
        assert_that(self.problems(), expected, repr(given))


class ValueTests(AlertCase):
    def test_there_is_no_destination_by_default(self):
        assert_that(self.load().alert, none())

    def test_each_destination_is_sufficient(self):
        assert_that(self.alert(mail=MAIL), equal_to(Alert((MAIL,), ("localhost", 25))))
        assert_that(self.alert(webhook=URL), equal_to(Alert(webhook=URL)))
        assert_that(self.alert(run=["page", "-v"]), equal_to(Alert(run=("page", "-v"))))

    def test_usual_addresses_are_accepted(self):
        for address in (
            "root",
            "root@localhost",
            "o'neil+flip@a-b.example",
            "a.b_c@xn--kln-sna.de",
        ):
            alert = self.alert(mail=address, **{"from": address})
            assert_that(alert, equal_to(Alert((address,), sender=address)))

    def test_duplicate_recipients_are_dropped(self):
        alert = self.alert(mail=[MAIL, "root", MAIL, "ops@EXAMPLE.org"])
        assert_that(alert.mail, equal_to((MAIL, "root")))

    def test_mail_server_has_an_optional_port(self):
        for written, server in {
            "Mail.example.org": ("mail.example.org", 25),
            "mail:2525": ("mail", 2525),
            "10.0.0.1": ("10.0.0.1", 25),
            "FD00:0::25": ("fd00::25", 25),
            "[::1]": ("::1", 25),
            "[::1]:26": ("::1", 26),
        }.items():
            assert_that(self.alert(mail=MAIL, smtp=written).smtp, equal_to(server))

    def test_digest_does_not_depend_on_it(self):
        digest = self.load().digest
        self.alert(mail=MAIL, webhook=URL, run="page")
        assert_that(self.load().digest, equal_to(digest))


class ErrorTests(AlertCase):
    def test_anything_but_an_object_gets_an_example(self):
        for given in (MAIL, URL, [MAIL], True):
            self.assert_refused(given, "alert: ", '{"mail": "')

    def test_a_destination_is_required(self):
        self.assert_refused({}, "alert: ", "no destination")

    def test_misspelled_destination_is_one_error(self):
        self.assert_refused({"email": MAIL, "smtp": "mail"}, "alert.email", '"mail"')

    def test_mail_settings_require_a_recipient(self):
        self.assert_refused({"smtp": "mail"}, "alert.smtp", '"mail"')
        self.assert_refused({"run": "page", "from": MAIL}, "alert.from", '"mail"')

    def test_number_of_recipients_is_limited(self):
        for count in (0, 11):
            recipients = [f"user{number}" for number in range(count)]
            self.assert_refused({"mail": recipients}, "alert.mail", "1 to 10")
        self.assert_refused({"mail": recipients}, "this list has 11")

    def test_mistaken_addresses_get_their_remedy(self):
        for address, remedy in {
            f"{MAIL}, root": "as a list",
            f"{MAIL};{MAIL}": "as a list",
            f"{MAIL} {MAIL}": "as a list",
            f"Operations <{MAIL}>": "without a name",
            f"mailto:{MAIL}": 'remove "mailto:"',
            f"{MAIL} ": "whitespace",
            "ops@köln.example": "ASCII",
            URL: '"webhook"',
        }.items():
            self.assert_refused({"mail": address}, "alert.mail: ", remedy)

    def test_address_cannot_extend_a_command_or_a_header(self):
        for address in (
            f"{MAIL}\n", f"{MAIL}\r\nBcc: root", f"{MAIL}> NOTIFY=NEVER", "a\0b", "a\u2028", "",
            "|program", "/tmp/file", "-option", '"a"@b', "a@b@c", "a@", "@b", "a..b@c", "a@b..c",
            "=?utf-8?q?a?=@b", "a(b)@c", "a" * 65, "a@" + "b." * 130 + "c",
        ):  # fmt: skip
            self.assert_refused({"mail": [MAIL, address]}, "alert.mail[1]: ")
            self.assert_refused({"mail": MAIL, "from": address}, "alert.from: ")

    def test_mistaken_mail_servers_get_their_remedy(self):
        for server, remedy in {
            "smtp://mail:25": "not a URL",
            "user:password@mail": '"smtp_user"',
            "mail:0": "port from 1",
            "mail:65536": "port from 1",
            **dict.fromkeys(
                (
                    "mail 25",
                    "mail:",
                    "mail:smtp",
                    "mail\n",
                    "25",
                    "10.0.0.256",
                    "[mail]",
                    "",
                    "::1%\n",
                ),
                "HOST:PORT",
            ),
        }.items():
            self.assert_refused({"mail": MAIL, "smtp": server}, "alert.smtp: ", remedy)

    def test_mistaken_urls_get_their_remedy(self):
        for url, remedy in {
            "chat.example.org/hook": "https://",
            "ftp://chat/hook": "https://",
            "https:///hook": "host",
            "https://a..b/hook": "host",
            "https://[::1/hook": "host",
            "https://chat:0/hook": "port",
            "https://user:pass/word@chat/": "percent-encode",
            "https://chat/a b": "percent-encode",
            "https://chat/a\r\nHost: b": "percent-encode",
            "https://chat/?channel=#ops": "%23",
        }.items():
            self.assert_refused({"webhook": url}, "alert.webhook: ", remedy)


LOGIN = {"mail": MAIL, "smtp_user": "ha@example.org", "smtp_password_file": "smtp.password"}


class LoginTests(AlertCase):
    def test_login_always_has_tls(self):
        for given, port, tls in (
            ({"smtp": "mail"}, 587, "starttls"),
            ({"smtp": "mail:25"}, 25, "starttls"),
            ({"smtp": "mail:465"}, 465, "tls"),
            ({"smtp": "mail", "smtp_tls": "tls"}, 465, "tls"),
        ):
            alert = self.alert(**LOGIN, **given)
            assert_that((alert.smtp, alert.smtp_tls), equal_to((("mail", port), tls)))

    def test_user_and_password_need_each_other(self):
        self.assert_refused({"mail": MAIL, "smtp_user": "ha"}, '"smtp_password_file"')
        self.assert_refused({"mail": MAIL, "smtp_password_file": "a"}, '"smtp_user"')
        self.assert_refused(LOGIN | {"smtp_user": "ha:password"}, "without a password")

    def test_guessed_names_lead_to_the_settings(self):
        for name, setting in (
            ("user", "smtp_user"),
            ("password", "smtp_password_file"),
            ("starttls", "smtp_tls"),
            ("slack", "send"),
            ("smtp_port", "smtp"),
            ("smtp_host", "smtp"),
            ("smtp_pass", "smtp_password_file"),
        ):
            self.assert_refused({"mail": MAIL, name: "a"}, f"alert.{name}: ", f'"{setting}"')


class ServiceTests(AlertCase):
    def test_it_is_one_url_or_several(self):
        assert_that(self.alert(send="ntfy://a").send, equal_to(("ntfy://a",)))
        urls = ["https://[a/b", "file:pager.url"]
        assert_that([*map(str, self.alert(send=urls).send)], equal_to(urls))

    def test_other_services_are_refused(self):
        for url in ("mailto://a@b", "syslog://", "http://chat/hook", "slack"):
            self.assert_refused({"send": [url]}, "alert.send[0]: ", "Slack")

    def test_check_validates_urls_with_apprise_and_in_files(self):
        file = self.path.with_name("a.url")
        self.alert(send=["ntfy://topic", "file:a.url"])
        validate_urls(self.load())
        file.write_text("slack://Xq7")
        for given in ({"send": "slack://Xq7"}, {"send": "file:a.url"}, {"webhook": "file:a.url"}):
            self.alert(**given)
            error = self.assertRaises(ConfigError, validate_urls, self.load())
            assert_that(str(error), not_(contains_string("Xq7")))


class SecretFileTests(AlertCase):
    def read(self, content):
        self.path.with_name("webhook.url").write_bytes(content)
        return read_url(self.alert(webhook="file:webhook.url").webhook, url_problem)

    def test_file_is_beside_the_configuration(self):
        assert_that(self.read(f"{URL}\r\n".encode()), equal_to(URL))

    def test_missing_file_does_not_invalidate_the_configuration(self):
        webhook = self.alert(webhook="file:missing.url").webhook
        error = self.assertRaises(DeliveryFailed, read_url, webhook, url_problem)
        assert_that(error.details, string_contains_in_order("missing.url", "No such file"))

    def test_unusable_content_is_not_quoted(self):
        for content in (b"", b"Xq7", b"\xffXq7", f"{URL}\n{URL}".encode(), URL.encode() * 1000):
            error = self.assertRaises(DeliveryFailed, self.read, content)
            assert_that(error.details, not_(contains_string("Xq7")))

    def test_path_in_place_of_the_url_gets_its_prefix(self):
        for name in ("send", "webhook"):
            for path in ("/etc/flip/pager", "pager.url"):
                self.assert_refused({name: path}, f"alert.{name}: ", '"file:PATH"')

    def test_password_in_place_of_its_path_is_not_quoted(self):
        host = LocalHost(str(self.path))
        for password in ("Xq7password", "Xq7/a+b", "a.Xq7"):
            self.alert(**LOGIN | {"smtp_password_file": password})
            (warning,) = host.configure(host.read(), "flip").warnings
            _, (note,) = invited(self.description, self.path.parent)
            assert_that(f"{warning} {note}", not_(contains_string("Xq7")))

    def test_url_in_place_of_the_path_is_refused(self):
        for written in (f"file:{URL}", "file:", "file:a\0", "file:~/webhook.url"):
            self.assert_refused({"webhook": written}, "alert.webhook: ", "path")


class ProxyTests(AlertCase):
    def test_it_is_a_url_or_a_file(self):
        for proxy in ("http://proxy:3128", "http://a:b%40@[::1]:80/", "file:proxy.url"):
            assert_that(str(self.alert(webhook=URL, proxy=proxy).proxy), equal_to(proxy))

    def test_other_forms_are_refused(self):
        for proxy in ("proxy:3128", "http://proxy", "https://proxy:1", "http://proxy:1/a"):
            self.assert_refused({"webhook": URL, "proxy": proxy}, "alert.proxy", "http://HOST:PORT")

    def test_it_does_not_apply_to_mail(self):
        self.assert_refused({"mail": MAIL, "proxy": "http://proxy:1"}, "alert.proxy", "only")


class WarningTests(AlertCase):
    def test_local_recipient_with_a_remote_server(self):
        for mail, server, places in (
            ("root", "relay", ["alert.mail"]),
            ("root@localhost", "10.9.9.9:26", ["alert.mail"]),
            (MAIL, "relay", []),
            ("root", "localhost", []),
            ("root", "[::1]:26", []),
        ):
            self.alert(mail=mail, smtp=server)
            assert_that([warning.place for warning in self.load().warnings], equal_to(places))

    def test_port_465_without_tls_from_the_first_byte(self):
        for given, places in (
            ({}, ["alert.smtp"]),
            ({"smtp_tls": "starttls"}, ["alert.smtp"]),
            ({"smtp_tls": "tls"}, []),
        ):
            self.alert(mail=MAIL, smtp="relay:465", **given)
            assert_that([warning.place for warning in self.load().warnings], equal_to(places))

    def test_node_only_warns_of_a_missing_secret(self):
        self.alert(**LOGIN)
        host = LocalHost(str(self.path))

        def warnings():
            return [str(warning) for warning in host.configure(host.read(), "flip").warnings]

        assert_that(warnings(), contains_exactly(contains_string("No such file")))
        file = self.path.with_name("smtp.password")
        file.write_text("Xq7")
        assert_that(warnings(), equal_to([]))

    def test_receiver_behind_a_vip(self):
        for given, places in (
            ({"mail": MAIL, "smtp": "192.168.0.2:2525"}, ["alert.smtp"]),
            ({"webhook": "http://user:secret@192.168.0.1:8080/hook"}, ["alert.webhook"]),
            ({"mail": MAIL, "smtp": "192.168.0.3", "webhook": URL}, []),
        ):
            self.description["alert"] = given
            assert_that([warning.place for warning in self.load().warnings], equal_to(places))

    def test_node_only_warns_until_it_can_run_the_program(self):
        self.alert(run="./page")
        host = LocalHost(str(self.path))

        def warnings():
            config = host.configure(host.read(), "flip")
            host.programs(config)  # raises for a program that a node cannot do without
            return [str(warning) for warning in config.warnings]

        assert_that(warnings(), contains_exactly(string_contains_in_order("alert.run", "exist")))
        program = self.path.with_name("page")
        program.write_text("#!/bin/sh\n")
        assert_that(warnings(), contains_exactly(string_contains_in_order("alert.run", "chmod")))
        program.chmod(0o700)
        assert_that(warnings(), equal_to([]))
