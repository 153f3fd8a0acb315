"""The benchmark of connection draining counts every failure, and trusts no unverified move."""

import asyncio
import itertools
import re
import threading
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_item
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.failover.draining import trial
from benchmarks.failover.draining.backend import ANSWER
from benchmarks.failover.draining.clients import HttpClient, curl_response
from benchmarks.failover.draining.load import judge
from benchmarks.failover.draining.proxies import PROXIES
from benchmarks.failover.draining.results import (
    DRAINING,
    InvalidTrial,
    Outcome,
    Scenario,
    Tally,
    Traffic,
    problems,
    table,
)
from benchmarks.failover.draining.schedule import Move, rounds
from benchmarks.failover.measures import Event
from tests.support.checkout import ROOT

RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\nX-Served-By: node1\r\n\r\nok\n"
CURL_REQUEST = b"> GET /1 HTTP/2\r\n"
SCENARIO = Scenario("nginx", 1, 20)


def stream(data, end=True):
    reader = asyncio.StreamReader()
    reader.feed_data(data)
    if end:
        reader.feed_eof()
    return reader


class ScheduleTests(SynchronousTestCase):
    def test_each_of_the_wanted_moves_begins_where_the_previous_one_ended(self):
        for count in range(1, 21):
            moves = list(itertools.chain(*rounds(count)))
            assert_that(len(moves), equal_to(count))
            owners = [0, *(move.target for move in moves)]
            assert_that([move.source for move in moves], equal_to(owners[:-1]))


class ProxyTests(SynchronousTestCase):
    def test_age_limits_are_the_lines_of_the_guide_except_for_their_numbers(self):
        guide = (ROOT / "docs/guides/draining.md").read_text()
        for proxy in PROXIES.values():
            block = "\n".join(["```text", *proxy.age_limit, "```"])
            self.assertIn(re.sub(r"\d+", "N", block), re.sub(r"\d+", "N", guide))


class HttpTests(SynchronousTestCase):
    def tally(self, received, *, requests=1, end=True, patience=60):
        """Return the tally of requests to a server that sends these bytes on each connection."""
        tally = Tally()
        writer = SimpleNamespace(write=len, close=list, get_extra_info=lambda name: ("", 1))

        async def connect(address, port):
            return stream(received, end), writer

        async def run():
            client = HttpClient("vip")
            for _ in range(requests):
                request = client.get("/", ANSWER, keep=True)
                await judge(tally, client, request, node="node1", patience=patience)

        self.patch(asyncio, "open_connection", connect)
        asyncio.run(run())
        return tally.requests, len(tally.failures), tally.hung

    def test_wrong_status_body_length_or_node_is_a_failure(self):
        for right, wrong in ((b"200", b"502"), (b"ok", b"no"), (b"ok", b""), (b"node1", b"node2")):
            assert_that(self.tally(RESPONSE.replace(right, wrong)), equal_to((1, 1, 0)))

    def test_hang_is_a_failure(self):
        assert_that(self.tally(RESPONSE[:-1], end=False, patience=0), equal_to((1, 1, 1)))

    def test_unannounced_close_fails_the_next_request(self):
        assert_that(self.tally(RESPONSE, requests=3), equal_to((3, 1, 0)))

    def test_announced_close_is_no_failure(self):
        closing = RESPONSE.replace(b"OK", b"OK\r\nConnection: close")
        assert_that(self.tally(closing, requests=3), equal_to((3, 0, 0)))


class CurlTests(SynchronousTestCase):
    def succeeds(self, log):
        async def run():
            return await judge(Tally(), "vip", curl_response(stream(log), ANSWER))

        return asyncio.run(run())

    def test_request_succeeds_only_at_the_first_attempt(self):
        result = b"result:0 2 200 3|node1|\n"
        self.assertTrue(self.succeeds(CURL_REQUEST + result))
        self.assertFalse(self.succeeds(CURL_REQUEST * 2 + result))

    def test_error_or_wrong_version_status_or_size_is_a_failure(self):
        for outcome in (b"56 2 200 3", b"0 1.1 200 3", b"0 2 502 3", b"0 2 200 2"):
            self.assertFalse(self.succeeds(CURL_REQUEST + b"result:%s|node1|\n" % outcome))


class RoundTests(SynchronousTestCase):
    def play(self, owners, unopened=0, seconds=5):
        """Plan a move from node 0 to node 1, in which these nodes acquire the VIP in turn."""
        events = [Event(0, 0, "vip", True)]
        program = SimpleNamespace(
            name=str,
            move=lambda move: events.extend(Event(0, node, "vip", True) for node in owners),
        )
        lab = SimpleNamespace(
            program=program, events=events, owners=lambda: {"vip": {events[-1].node}}
        )
        self.patch(trial, "Lab", lambda *args: lab)
        self.patch(trial, "time", SimpleNamespace(monotonic=lambda: seconds))
        self.patch(trial, "MOVE_LIMIT", 0)
        directory = Path(self.mktemp())
        directory.mkdir()
        subject = trial.Trial(DRAINING, SCENARIO, directory, threading.Event())
        self.patch(subject, "_ask", lambda command: unopened)
        self.patch(subject, "_sleep", lambda seconds: None)
        subject._play([Move("drain", 0, 1)])

    def test_only_the_planned_move_is_valid(self):
        self.play([1])
        for owners in ([], [2], [2, 1]):
            self.assertRaises(InvalidTrial, self.play, owners)

    def test_move_without_all_downloads_open_is_invalid(self):
        self.assertRaises(InvalidTrial, self.play, [1], unopened=1)

    def test_round_that_outlasts_the_drain_time_is_invalid(self):
        self.assertRaises(InvalidTrial, self.play, [1], seconds=10)


class VerdictTests(SynchronousTestCase):
    def outcome(self, traffic, tally):
        return Outcome({other: Tally(1000) for other in Traffic} | {traffic: tally})

    def test_any_failure_fails_the_benchmark_only_with_the_setting(self):
        for traffic in Traffic:
            outcome = self.outcome(traffic, Tally(1000, ["reset"]))
            assert_that(
                problems(SCENARIO, DRAINING, outcome), contains_exactly(f"reset ({traffic})")
            )
            assert_that(problems(SCENARIO, "keepalived", outcome), empty())
            assert_that(table(SCENARIO, {"flip": outcome}), has_item(contains_string("1 of 1,000")))

    def test_missing_traffic_fails_the_benchmark(self):
        outcome = self.outcome(Traffic.UDP, Tally())
        assert_that(problems(SCENARIO, DRAINING, outcome), contains_exactly("no UDP queries"))

    def test_invalid_trial_fails_the_benchmark_and_shows_no_counts(self):
        outcome = Outcome(invalid="no move")
        assert_that(
            problems(SCENARIO, "keepalived", outcome), contains_exactly("invalid trial: no move")
        )
        outcomes = {"keepalived": outcome, "flip": self.outcome(Traffic.UDP, Tally(1))}
        assert_that(table(SCENARIO, outcomes), has_item(contains_string("invalid")))

    def test_only_http2_requests_to_haproxy_are_shown_apart(self):
        scenario = Scenario("haproxy", 1, 20)
        for traffic in Traffic:
            outcome = self.outcome(traffic, Tally(1000, ["reset"]))
            passed = not problems(scenario, DRAINING, outcome)
            assert_that(passed, equal_to(traffic is Traffic.HTTP2))
            assert_that(table(scenario, {"flip": outcome}), has_item(contains_string("1 of 1,000")))
