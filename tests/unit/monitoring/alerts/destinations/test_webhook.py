"""The webhook's requests, and its payload."""

import json
from dataclasses import replace

from hamcrest import (
    all_of,
    assert_that,
    contains_string,
    equal_to,
    has_entries,
    has_length,
    not_,
    starts_with,
)
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.destinations.connection import DeliveryConnection
from flip.monitoring.alerts.destinations.payload import LONGEST_TEXT, chat_text, payload
from flip.monitoring.alerts.destinations.tunnel import TunnelEndpoint
from flip.monitoring.alerts.destinations.webhook import WebhookDestination
from flip.monitoring.alerts.report import ReportedProblem
from tests.unit.monitoring.alerts.destinations.case import REPORT, ConnectionCase


class WebhookTests(ConnectionCase):
    def post(self, *response, url="http://user:secret@127.0.0.1/secret", proxy=None):
        self.start(lambda *parts: WebhookDestination(*parts, url, proxy))
        self.accept()
        self.reply(*response)

    def test_request(self):
        self.post(url="http://a:b%40@[::1]:81?%C3%B6=%2F#part")
        request = self.transport.value().decode()
        for line in ("POST /?%C3%B6=%2F HTTP/1.1", "Host: [::1]:81", "Basic YTpiQA=="):
            assert_that(request, contains_string(f"{line}\r\n"))

    def test_proxy_gets_the_whole_url_and_its_own_login(self):
        self.post(url="http://a:b@chat/hook#part", proxy="http://c:d@127.0.0.1:3128")
        request = self.transport.value().decode()
        assert_that(request, starts_with("POST http://chat/hook HTTP/1.1\r\n"))
        for line in ("Host: chat", "Authorization: Basic YTpi", "Proxy-Authorization: Basic Yzpk"):
            assert_that(request, contains_string(f"\n{line}\r\n"))

    def test_retry_after_is_a_number_or_a_date(self):
        for value, seconds in (
            ("120", 120),
            ("Thu, 01 Jan 1970 00:01:30 GMT", 90),  # the report's time is 0
            ("Thu, 01 Jan 99999999999999999999 00:01:30 GMT", 0),
            *((invalid, 0) for invalid in ("", "-5", "nan", "sö ön")),
        ):
            self.post("HTTP/1.1 429 Too Many Requests", f"Retry-After: {value}", "")
            self.close()
            error = self.failureResultOf(self.sent, DeliveryFailed).value
            assert_that(error.retry_after, equal_to(seconds), value)

    def test_refusal_by_a_service_with_its_own_format_names_the_remedy(self):
        self.post("HTTP/1.1 400 Bad", "", url="http://ntfy.sh/secret", proxy="http://127.0.0.1:1")
        self.close()
        assert_that(self.reason(), contains_string('use "send"'))

    def test_success_does_not_wait_for_the_body(self):
        self.post("HTTP/1.1 202 Accepted", "Cookie: " + "x" * 20000, "")
        self.successResultOf(self.sent)

    def test_other_statuses_fail_without_quoting_the_response(self):
        for status in ("302", "404", "500", "secret"):
            self.post(f"HTTP/1.1 {status} secret", "Location: /secret", "")
            self.close()
            assert_that(self.reason(), not_(contains_string("secret")))
            assert_that(self.reactor.tcpClients, has_length(1))

    def test_cancellation_closes_the_connection(self):
        self.post()
        self.sent.cancel()
        assert_that(self.reason(), contains_string("in time"))
        assert_that(self.transport.disconnected)
        self.close()

    def test_endless_headers_are_cut_off(self):
        self.post("HTTP/1.1 200 OK", *["Cookie: " + "x" * 1000] * 100)
        self.close()
        assert_that(self.reason(), contains_string("more than"))


class TunnelTests(ConnectionCase):
    def open(self, *response):
        self.reactor = MemoryReactorClock()
        proxy = DeliveryConnection(self.reactor, AddressBook(self.reactor), "127.0.0.1", 3128)
        self.sent = TunnelEndpoint(proxy, "chat:443", None).connect(Factory.forProtocol(Protocol))
        self.factory = self.reactor.tcpClients[0][2]
        self.accept()
        self.reply(*response)

    def test_response_may_arrive_in_parts(self):
        self.open("HTTP/1.0 200 Connection established", "Via: proxy")
        self.assertNoResult(self.sent)
        self.reply("")
        self.successResultOf(self.sent)

    def test_other_responses_fail_without_being_quoted(self):
        for response in (("HTTP/1.1 407 secret", ""), ("220 secret", ""), ("secret",), ()):
            self.open(*response)
            self.close()
            assert_that(
                self.reason(), all_of(starts_with("the proxy"), not_(contains_string("secret")))
            )


class PayloadTests(SynchronousTestCase):
    def test_facts_are_fields(self):
        problem = ReportedProblem("node-down", "a", "warning", "<\ud800>", None)
        fields = json.loads(payload(replace(REPORT, problems=(problem,), owners={"b": ("x",)})))
        assert_that(fields, has_entries(text=REPORT.text, served="yes", owners={"b": ["x"]}))
        assert_that(fields["problems"][0], has_entries(code="node-down", message="<?>"))

    def test_text_has_no_mentions_or_links(self):
        for text, inert in (
            ("<!channel> &#64;", "&lt;!channel&gt; &amp;#64;"),
            ("@ann _@bob x@ALL", "@|ann _@|bob x@|ALL"),
            ("![a](http://www.b)", "![a]|(http:|//www|.b)"),
            ("start flip@a.service", "start flip@a.service"),
        ):
            sent = json.loads(payload(replace(REPORT, body=text)))["text"]
            assert_that(sent.splitlines()[-1].replace("\u200b", "|"), equal_to(inert))

    def test_limit_applies_to_the_escaped_text(self):
        assert_that(chat_text("&" * 1000), has_length(LONGEST_TEXT))

    def test_long_text_keeps_its_beginning(self):
        text = json.loads(payload(replace(REPORT, body="line\n" * 1000)))["text"]
        assert_that(text, all_of(has_length(2000), starts_with(REPORT.subject)))

    def test_oversized_lists_are_left_out(self):
        fields = json.loads(payload(replace(REPORT, unserved=("x" * 100,) * 3000)))
        assert_that(fields, has_entries(truncated=True, unserved=[], text=REPORT.text))
