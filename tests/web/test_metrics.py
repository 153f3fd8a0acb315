"""Tests for `flip.web.metrics`, on real nodes in virtual time."""

from __future__ import annotations

import re
import sys
from inspect import getsource
from unittest import mock

from hamcrest import assert_that, close_to, contains_string, equal_to, greater_than

from flip.durations import BOUNDS, Durations
from flip.journal.journal import EventDetails
from flip.monitoring import move_causes, moves
from tests.cluster.case import ONE, ClusterTestCase
from tests.matchers import has_entries
from tests.web.client import get
from tests.web.sites import scrape, site_of


class MetricsTests(ClusterTestCase):
    """The metrics of a node."""

    def test_healthy_cluster_reports_no_alarms_or_unserved_resources(self) -> None:
        found = scrape(self.example_cluster(), "flip")
        expected = {
            "flip_in_touch": 1,
            "flip_settled": 1,
            "flip_alarms": 0,
            'flip_troubles{severity="critical"}': 0,
            'flip_members{state="alive"}': 3,
            'flip_members{state="down"}': 0,
            'flip_wanted{system="ip"}': 1,
            'flip_held{system="ip"}': 1,
            'flip_unserved{system="ip"}': 0,
            'flip_data_points{system="ip"}': 2,
            "flip_revision": 0,
        }
        assert_that(found, has_entries(expected))

    def test_failover_updates_member_hook_and_datagram_metrics(self) -> None:
        world = self.example_cluster()
        before = scrape(world, "flip")
        world["flip1"].kill()
        world.run(10)
        found = scrape(world, "flip")
        expected = {
            'flip_members{state="down"}': 1,
            'flip_member_votes{member="flip1"}': 2,
            'flip_held{system="ip"}': 2,
            'flip_troubles{severity="warning"}': 3,
            'flip_alarm{code="no-standby",severity="warning",subject="ip"}': 1,
        }
        assert_that(found, has_entries(expected))
        for name in (
            'flip_hook_duration_seconds_count{event="alive",result="ok",system="ip"}',
            "flip_probe_round_trip_seconds_count",
            "flip_event_loop_lag_seconds_count",
            "flip_datagrams_sent_total",
            "flip_datagrams_received_total",
        ):
            assert_that(found[name], greater_than(before[name]), name)
        assert_that(found["flip_event_loop_lag_seconds_sum"], close_to(0, 0.001))

    def test_failed_hooks_are_counted_separately(self) -> None:
        world = self.example_cluster()
        world["flip1"].failing |= {("alive", ONE)}
        world["flip"].kill()
        world.run(10)
        name = 'flip_hook_duration_seconds_count{event="alive",result="failed",system="ip"}'
        assert_that(scrape(world, "flip1")[name], greater_than(0))

    def test_moves_are_counted_with_their_cause_and_unserved_time(self) -> None:
        world = self.example_cluster()
        parts = world["flip"].running_node.parts
        site = site_of(world, "flip")
        site.begin()
        about = EventDetails("ip", (ONE, "b"), "flip1", "flip", "down", 1.5)
        for kind in ("taken", "unserved"):
            parts.journal.note_event(kind, "", about)
        world.run(1)
        found = scrape(world, "flip", site)
        assert_that(found['flip_moves_total{reason="down",system="ip"}'], equal_to(2))
        assert_that(found['flip_unserved_seconds_total{system="ip"}'], equal_to(3))
        site.close()

    def test_counters_start_at_zero(self):
        """A series exists before its first occurrence, so increase() counts that one."""
        reasons = re.findall(r'Cause\(\s*"([^"]+)"', getsource(move_causes) + getsource(moves))
        reasons.remove(move_causes.REANNOUNCED.reason)  # not a move
        self.assertIn("down", reasons)
        names = (
            *(f'flip_moves_total{{reason="{reason}",system="ip"}}' for reason in reasons),
            'flip_unserved_seconds_total{system="ip"}',
            'flip_hook_duration_seconds_count{event="down",result="failed",system="ip"}',
            'flip_datagrams_dropped_total{reason="unauthentic_packet"}',
        )
        assert_that(scrape(self.example_cluster(), "flip"), has_entries(dict.fromkeys(names, 0)))

    def test_missing_library_gets_501_with_the_install_command(self) -> None:
        missing = mock.patch.dict(sys.modules, {"prometheus_client": None})
        missing.start()
        self.addCleanup(missing.stop)
        sys.modules.pop("flip.web.metrics", None)
        site = site_of(self.example_cluster(), "flip")
        answer = get(site, "/metrics")
        assert_that(answer.code, equal_to(501))
        assert_that(answer.json["error"], contains_string("pip install prometheus_client"))


class DurationsTests(ClusterTestCase):
    """`flip.durations`."""

    def test_duration_is_counted_in_its_bucket_including_the_upper_bound(self) -> None:
        took = Durations()
        for seconds in (0.0, BOUNDS[0], BOUNDS[1], 100.0):
            took.add(seconds)
        assert_that(took.counts, equal_to([2, 1, *[0] * (len(BOUNDS) - 2), 1]))
        assert_that(took.total, close_to(100.0 + BOUNDS[0] + BOUNDS[1], 1e-9))
