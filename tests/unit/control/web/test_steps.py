"""A large page of metrics is formatted in several turns of the event loop."""

from __future__ import annotations

import gc
from types import SimpleNamespace

from hamcrest import assert_that, equal_to, has_length
from prometheus_client import generate_latest

from flip.base.steps import at_once
from flip.control.web import metrics
from flip.control.web.response import BRIEF
from flip.monitoring.reports.status import status
from tests.simulated.scenarios.case import ClusterTestCase
from tests.support.steps import one_step_per_turn
from tests.unit.control.web.client import GET, Client, get
from tests.unit.control.web.sites import site_of


def without_process(body: bytes) -> list[bytes]:
    return [line for line in body.splitlines() if not line.startswith(b"process_")]


class StepTests(ClusterTestCase):
    """Steps are so short here that they divide the families of a small cluster."""

    def setUp(self) -> None:
        self.patch(metrics, "STEP", 7)
        one_step_per_turn(self)
        self.world = self.example_cluster()
        self.site = site_of(self.world, "flip")

    def request(self) -> Client:
        client = Client(self.site)
        client.send(GET % b"/metrics")
        return client

    def test_steps_yield_the_same_page(self) -> None:
        parts = self.world["flip"].running_node.parts
        collector = metrics.Metrics(SimpleNamespace(parts=parts))
        self.patch(metrics, "HISTOGRAM_SYSTEMS", 1)
        in_parts = at_once(collector.steps(status(parts))).body
        self.patch(metrics, "STEP", 10_000)
        self.patch(metrics, "HISTOGRAM_SYSTEMS", 10_000)
        whole = generate_latest(SimpleNamespace(collect=lambda: collector._families(status(parts))))
        assert_that(without_process(in_parts), equal_to(without_process(whole)))

    def test_clients_share_a_page_until_it_expires_even_if_the_first_leaves(self) -> None:
        begun = []
        steps = metrics.Metrics.steps
        self.patch(metrics.Metrics, "steps", lambda *args: begun.append(args) or steps(*args))
        first, second = self.request(), self.request()
        first.abortConnection()
        self.world.run(BRIEF / 2)
        assert_that(first.value(), equal_to(b""))
        gc.collect()  # an attempt to answer it would be logged as an unhandled error
        assert_that(get(self.site, "/metrics").body, equal_to(second.answer().body))
        assert_that(begun, has_length(1))
        self.world.run(BRIEF)
        self.request()
        self.world.run(BRIEF / 2)
        assert_that(begun, has_length(2))

    def test_failed_step_is_reported_and_not_cached(self) -> None:
        failing = self.request()
        fault = self.patch(metrics, "generate_latest", lambda part: 1 / 0)
        self.world.run(BRIEF / 2)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        fault.restore()
        working = self.request()
        self.world.run(BRIEF / 2)
        assert_that([failing.answer().code, working.answer().code], equal_to([500, 200]))
