"""The webhook's requests, and its payload."""

import json
from dataclasses import replace

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_length, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.monitoring.alerts.destinations.payload import LONGEST_TEXT, chat_text, payload
from flip.monitoring.alerts.destinations.webhook import WebhookDestination
from flip.monitoring.alerts.report import ReportedProblem
from tests.monitoring.alerts.destinations.case import REPORT, ConnectionCase


class WebhookTests(ConnectionCase):
    def post(self, *response, url="http://user:secret@127.0.0.1/secret"):
        self.start(lambda *parts: WebhookDestination(*parts, url))
        self.accept()
        self.reply(*response)

    def test_request(self):
        self.post(url="http://a:b%40@[::1]:81?ö=%2F#part")
        request = self.transport.value().decode()
        for line in ("POST /?%C3%B6=%2F HTTP/1.1", "Host: [::1]:81", "Basic YTpiQA=="):
            assert_that(request, contains_string(f"{line}\r\n"))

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

    def test_oversized_lists_are_left_out(self):
        fields = json.loads(payload(replace(REPORT, unserved=("x" * 100,) * 3000)))
        assert_that(fields, has_entries(truncated=True, unserved=[], text=REPORT.text))
