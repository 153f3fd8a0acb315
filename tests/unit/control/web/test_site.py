"""Tests for `flip.control.web.site`, on real nodes in virtual time."""

from __future__ import annotations

import json
from functools import partial
from itertools import pairwise
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, greater_than, has_length
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock

from flip.base.steps import Stepper, Steps, at_once
from flip.control.web.response import BRIEF, SHARE, AnswerQueue, Response, TimedCache
from flip.monitoring.reports.status import status
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.steps import await_quorum
from tests.support.matchers import has_entries
from tests.unit.control.web.client import Client, get
from tests.unit.control.web.sites import site_of


class SiteTests(ClusterTestCase):
    """The endpoints of a node."""

    def test_status_equals_the_json_output_of_flip_status(self) -> None:
        world = self.example_cluster()
        answer = get(site_of(world, "flip"), "/v1/status")
        assert_that(answer.code, equal_to(200))
        assert_that(answer.headers, has_entries({"Content-Type": "application/json"}))
        expected = json.loads(json.dumps(status(world["flip"].running_node.parts)))
        assert_that(answer.json, equal_to(expected))

    def test_ready_is_503_without_quorum_and_200_with_it(self) -> None:
        world = self.cluster()
        world.start("flip")
        world.run(0.1)
        site = site_of(world, "flip")
        answer = get(site, "/v1/ready")
        assert_that((answer.code, answer.json), equal_to((503, {"ready": False})))
        world.start("flip1")
        world.run(10)
        answer = get(site, "/v1/ready")
        assert_that((answer.code, answer.json), equal_to((200, {"ready": True})))

    def test_not_ready_before_the_initial_sync(self):
        """A quorum alone is not enough: every peer must have answered or timed out."""
        world = self.cluster()
        world.start("flip", "flip1")
        await_quorum(world, "flip", 5)
        assert_that(world["flip"].running_node.parts.membership.ready, equal_to(False))
        assert_that(get(site_of(world, "flip"), "/v1/ready").code, equal_to(503))

    def test_health_is_503_with_the_problems_when_a_node_is_down(self) -> None:
        world = self.example_cluster()
        world.run(10)
        site = site_of(world, "flip")
        answer = get(site, "/v1/health")
        assert_that((answer.code, answer.json), equal_to((200, {"well": True, "troubles": []})))
        world["flip1"].kill()
        world.run(10)
        answer = get(site, "/v1/health")
        assert_that((answer.code, answer.json["well"]), equal_to((503, False)))
        trouble = answer.json["troubles"][0]
        assert_that(trouble, has_entries(kind="down", severity="warning"))
        assert_that(trouble["cure"], contains_string("flip1"))

    def test_where_returns_the_owner_and_next_owner_and_checks_its_query(self) -> None:
        site = site_of(self.example_cluster(), "flip2")
        answer = get(site, "/v1/where?what=192.168.0.2")
        (point,) = answer.json["points"]
        expected = {"servers": {"flip1": "held"}, "next": "flip"}
        assert_that(point, has_entries(datum="192.168.0.2", **expected))
        for query in ("", "?what=", "?what=a&what=b", "?what=a&more=b", "?what=%FF", "?who=a"):
            answer = get(site_of(self.example_cluster(), "flip2"), f"/v1/where{query}")
            assert_that(answer.code, equal_to(200 if query == "?what=" else 400), query)

    def test_unknown_path_or_method_gets_the_valid_alternatives(self) -> None:
        site = site_of(self.example_cluster(), "flip")
        assert_that(get(site, "/v2").code, equal_to(404))
        assert_that(get(site, "/v2").json["error"], contains_string("/v1/status"))
        answer = get(site, "/v1/status", method="POST")
        assert_that((answer.code, answer.headers["Allow"]), equal_to((405, "GET, HEAD")))

    def test_http_1_0_needs_no_host_header_but_a_given_one_is_checked(self):
        """Load balancers send such requests."""
        site = site_of(self.example_cluster(), "flip")
        for head, code in (
            (b"GET /v1/ready HTTP/1.0", 200),
            (b"OPTIONS /v1/ready HTTP/1.0", 200),
            (b"GET /v1/ready HTTP/1.0\r\nHost: evil.example", 421),
        ):
            client = Client(site)
            client.send(head + b"\r\n\r\n")
            assert_that(client.answer().code, equal_to(code), head.decode())

    def test_unknown_host_header_gets_421(self) -> None:
        """This prevents DNS rebinding attacks from a web page."""
        site = site_of(self.example_cluster(), "flip", "web.example")
        for host, code in (
            ("localhost", 200),
            ("127.0.0.1:2280", 200),
            ("[::1]:2280", 200),
            ("[::1]", 200),
            ("FLIP:2280", 200),
            ("web.example", 200),
            ("evil.example", 421),
            ("127.0.0.1.evil.example:2280", 421),
            ("", 421),
            (None, 421),
            ("localhost\r\nHost: evil.example", 421),
        ):
            assert_that(get(site, "/v1/ready", host=host).code, equal_to(code), str(host))


def one_step(make):
    yield from ()
    return make()


class TimedCacheTests(ClusterTestCase):
    """Clients that poll continuously."""

    def test_slow_response_is_cached_in_proportion_to_its_cost(self) -> None:
        clock, made = Clock(), []

        def make() -> Steps[Response]:
            clock.advance(0.1)
            yield
            made.append(clock.seconds())
            return Response(b"")

        page = TimedCache(clock, make)
        for _ in range(100):
            at_once(page.steps())
            clock.advance(0.01)
        assert_that(made, has_length(1))
        clock.advance(SHARE * 0.1)
        at_once(page.steps())
        assert_that(made, has_length(2))

    def test_fast_response_is_cached_only_briefly(self) -> None:
        clock = Clock()
        page = TimedCache(clock, lambda: one_step(lambda: Response(str(clock.seconds()).encode())))
        at_once(page.steps())
        clock.advance(BRIEF)
        assert_that(at_once(page.steps()).body, equal_to(str(BRIEF).encode()))
        clock.advance(BRIEF)
        assert_that(clock.calls, equal_to([]))


class AnswerQueueTests(ClusterTestCase):
    """Many clients with different requests."""

    def test_responses_are_paced_and_abandoned_requests_are_skipped(self) -> None:
        clock, made, delivered = Clock(), [], []
        queue = AnswerQueue(clock, partial(Stepper(clock).run, queue="where"))

        def make() -> Response:
            clock.rightNow += 0.1
            made.append(clock.seconds())
            return Response(b"")

        requests = [Deferred[None]() for _ in range(4)]
        for request in requests:
            asked: Any = SimpleNamespace(notifyFinish=lambda request=request: request)
            queue.answer(asked, one_step(make)).addCallback(delivered.append)
        assert_that((len(made), len(delivered)), equal_to((1, 1)))
        requests[1].errback(ConnectionDone())
        clock.pump([0.05] * 100)
        assert_that(delivered, has_length(3))
        pauses = [later - sooner for sooner, later in pairwise(made)]
        assert_that(min(pauses), greater_than(SHARE * 0.1))

    def test_failed_response_does_not_block_the_next(self) -> None:
        clock = Clock()
        queue = AnswerQueue(clock, partial(Stepper(clock).run, queue="where"))
        asked: Any = SimpleNamespace(notifyFinish=Deferred)
        self.failureResultOf(queue.answer(asked, one_step(lambda: 1 / 0)), ZeroDivisionError)
        answer = queue.answer(asked, one_step(lambda: Response(b"")))
        clock.advance(0)
        self.successResultOf(answer)
