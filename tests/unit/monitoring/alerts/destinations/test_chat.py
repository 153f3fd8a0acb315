"""Chats and pagers, against mocks. The courier's part runs in this process."""

import logging
import socket
from dataclasses import replace
from unittest import mock

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    matches_regexp,
    none,
    not_,
    string_contains_in_order,
)
from twisted.internet.defer import succeed

from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.chat import ChatDestination
from flip.monitoring.alerts.destinations.courier import services, transport
from flip.monitoring.alerts.destinations.courier.job import JobOutcome, ServiceJob
from tests.unit.monitoring.alerts.destinations.case import REPORT
from tests.unit.monitoring.alerts.destinations.servers import SECRET, URLS, Internet, ServersCase

PAGER = URLS["events.pagerduty.com"]
NTFY = URLS["ntfy.sh"]


def only_loopback(host, *arguments, lookup=transport._getaddrinfo):
    if host != "127.0.0.1":
        raise socket.gaierror(socket.EAI_NONAME, "the test resolves no name")
    return lookup(host, *arguments)


class ChatCase(ServersCase):
    """The test is the dispatcher and the address book."""

    def setUp(self):
        super().setUp()
        self.patch(transport, "_getaddrinfo", only_loopback)
        self.addCleanup(setattr, socket, "getaddrinfo", socket.getaddrinfo)
        self.internet = Internet(self)
        self.proxy = self.internet.proxy
        self.watched = []
        self.known = {}

    def watch(self, host):
        self.watched.append(host)

    def addresses(self, host):
        return succeed(self.known.get(host, ()))

    async def run_job(self, job):
        outcome = JobOutcome()
        try:
            services.notify(job, outcome.hosts)
        except DeliveryFailed as error:
            outcome.error = error.details
        return outcome

    def destination(self, url):
        job = ServiceJob(url=url, proxy=self.proxy, directory=str(self.folder))
        destination = ChatDestination("chat", job, mock.Mock(run=self.run_job), self)
        self.faults = []
        destination.prepare().addErrback(lambda failure: self.faults.append(failure.value.details))
        return destination

    def send(self, url, **fields):
        """Return why the delivery has failed, or None."""
        sent = self.destination(url).send(replace(REPORT, **fields))
        return self.successResultOf(sent.addErrback(lambda failure: failure.value.details))


class FormatTests(ChatCase):
    def text(self, url, **fields):
        self.internet.texts.clear()
        assert_that(self.send(url, severity="critical", **fields), none(), url)
        (text,) = self.internet.texts
        return text

    def test_each_service_gets_the_report_in_one_message(self):
        for url in URLS.values():
            assert_that(self.text(url), string_contains_in_order("flip a is down", "Start it."))
        assert_that(str(self.internet.requests), not_(contains_string("github")))

    def test_long_report_keeps_its_beginning(self):
        for url in URLS.values():
            for filler in ("x", "<&", "\\", "ö", "\U0001f525", "\ud800\n"):
                text = self.text(url, subject=f"down {filler * 900}", body=f"Own {filler * 50_000}")
                assert_that(text, string_contains_in_order("flip down", "Own"))

    def test_report_of_ordinary_length_is_complete(self):
        for url in URLS.values():
            assert_that(self.text(url, body="a line.\n" * 200 + "end"), contains_string("end"))

    def test_thread_of_discord_is_kept(self):
        service = services._service(f"{URLS['discord.com']}?thread_id=123")
        assert_that(service.thread_id, equal_to("123"))

    def test_mentions_and_links_are_inert(self):
        active = "@everyone <@1> <!channel> <at>ann</at> [a](http://b)"
        for url in URLS.values():
            text = self.text(url, subject=active, body=active)
            assert_that(text, not_(matches_regexp(r"@everyone|<@1|\]\(|://")))
        assert_that(str(self.internet.requests), not_(contains_string("mentioned")))


class PagerTests(ChatCase):
    def report(self, *severities, url=PAGER, **fields):
        for severity in severities:
            assert_that(self.send(url, severity=severity, **fields), none())

    def test_ok_resolves_everything_and_pages_nobody(self):
        self.report("ok", "warning", "critical", "ok", "ok")
        assert_that(self.internet.alerts, empty())
        assert_that(self.internet.pages, has_length(2))

    def test_critical_pages_although_a_warning_is_open(self):
        self.report("warning", "critical", "critical")
        assert_that(self.internet.pages, equal_to(["warning", "critical"]))

    def test_warning_ends_the_critical_alert_so_that_a_relapse_pages(self):
        self.report("critical", "warning")
        assert_that(self.internet.alerts, equal_to({"flip-1-warning"}))
        self.report("critical")
        assert_that(self.internet.pages, equal_to(["critical", "warning", "critical"]))

    def test_outage_pages_although_a_node_that_is_cut_off_has_paged(self):
        self.report("critical", served="unknown")
        self.report("critical", served="no")
        assert_that(self.internet.pages, has_length(2))
        self.report("ok")
        assert_that(self.internet.alerts, empty())

    def test_test_neither_pages_nor_resolves(self):
        self.report("warning", "critical", "test")
        assert_that(self.internet.alerts, has_length(2))
        assert_that(self.internet.pages, has_length(2))

    def test_only_the_same_cluster_resolves(self):
        self.report("critical", node="a")
        self.report("ok", incident="flip-2")
        assert_that(self.internet.alerts, has_length(1))
        self.report("ok", node="b")
        assert_that(self.internet.alerts, empty())

    def test_options_of_the_url_do_not_change_that(self):
        self.report("critical", "ok", url=f"{PAGER}?action=trigger&dedup=own")
        assert_that((self.internet.alerts, self.internet.pages), equal_to((set(), ["critical"])))


class FailureTests(ChatCase):
    def test_refusal_or_redirect_fails_at_once_without_a_secret(self):
        logged = mock.Mock(level=0)
        logging.root.addHandler(logged)
        self.addCleanup(logging.root.removeHandler, logged)
        for url in URLS.values():
            for self.internet.status in (302, 429, 503):
                self.internet.requests.clear()
                reason = self.send(f"{url}{'&' if '?' in url else '?'}optional=yes&retry=2")
                assert_that(reason, contains_string(f"status {self.internet.status}"))
                assert_that(reason, not_(contains_string(SECRET)))
                assert_that(self.internet.requests, has_length(1))
        assert_that(logged.handle.call_args_list, empty())

    def test_untrusted_server_gets_nothing(self):
        self.issuer = None
        assert_that(self.send(NTFY), contains_string("not trusted"))
        assert_that(self.internet.requests, empty())

    def test_proxy_gets_its_login_from_a_file(self):
        (self.folder / "proxy.url").write_text(self.proxy.replace("//", "//a:b%40@"))
        self.proxy = "file:proxy.url"
        self.internet.proxy_status = 407
        reason = self.send(NTFY)
        assert_that(reason, contains_string("the proxy returned status 407"))
        assert_that(reason, not_(contains_string(SECRET)))
        assert_that(self.internet.proxy_logins, equal_to(["Basic YTpiQA=="]))

    def test_file_works_once_it_is_installed(self):
        destination = self.destination("file:chat.url")
        assert_that(self.faults[0], contains_string("chat.url"))
        (self.folder / "chat.url").write_text(f"{NTFY}\n")
        self.successResultOf(destination.send(REPORT))
        assert_that(self.watched, equal_to(["127.0.0.1"]))

    def test_unusable_urls_are_found_offline(self):
        template = self.folder / "template.json"
        template.write_text('{"content": "local"}')
        for url in (
            f"syslog://{SECRET}",
            f"json://127.0.0.1/{SECRET}",
            f"https://chat.example.org/{SECRET}",
            f"https://api.ciscospark.com/v1/webhooks/incoming/{SECRET * 10}",
            f"slack://{SECRET}",
            f"slack://xoxb-1234-{SECRET}",
            f"pagerduty://{SECRET}",
            f"tgram://123:{SECRET}",
            f"ntfys://ntfy.test/{SECRET}!",
            f"{NTFY}?verify=no",
            f"{URLS['discord.com']}?template={template}",
        ):
            problem = services.url_problem(url)
            assert_that(problem, not_(empty()), url)
            assert_that(problem, not_(contains_string(SECRET)))
        assert_that({*map(services.url_problem, URLS.values())}, equal_to({""}))


class AddressTests(ChatCase):
    def setUp(self):
        super().setUp()
        self.proxy = None

    def test_only_the_real_host_is_looked_up_in_advance(self):
        for url in (*URLS.values(), f"ntfy://{SECRET}", f"slack://T1/B1/{SECRET}"):
            self.destination(url)
        assert_that(self.watched, equal_to([*URLS, "ntfy.sh", "hooks.slack.com"]))

    def test_known_address_is_used_and_the_name_is_verified(self):
        server = Internet(self, tls_name="ntfy.test")
        url = f"ntfys://ntfy.test:{server.port}/topic"
        assert_that(self.send(url), contains_string("resolves no name"))
        self.known["ntfy.test"] = ("127.0.0.1",)
        assert_that(self.send(url), none())
        server.tls_name = "other.test"
        assert_that(self.send(url), contains_string("mismatch"))
