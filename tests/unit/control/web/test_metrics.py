"""Tests for `flip.control.web.metrics`, on real nodes in virtual time."""

from __future__ import annotations

import re
import sys
from inspect import getsource
from unittest import mock

from hamcrest import assert_that, close_to, contains_string, equal_to, greater_than

from flip.base.alarms import Severity
from flip.base.durations import BOUNDS, Durations
from flip.cluster.journal.store import EventDetails
from flip.control.web.metric_catalog import Metric
from flip.monitoring.movement import move_causes, moves
from flip.monitoring.reports.status import health
from flip.simulation.faults import read
from tests.simulated.scenarios.case import (
    ADDRESSES,
    CHECK,
    ONE,
    TWO,
    ClusterTestCase,
    is_converged,
    larger,
)
from tests.simulated.scenarios.draining_case import DrainingCase
from tests.support.matchers import has_entries
from tests.unit.control.web.client import get
from tests.unit.control.web.sites import scrape, site_of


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
        world["flip1"].faults.failing_hooks |= {("alive", ONE)}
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

    def test_planned_move_adds_time_only_if_it_was_reported_as_unserved(self) -> None:
        world = self.example_cluster()
        site = site_of(world, "flip")
        site.begin()
        self.addCleanup(site.close)
        about = EventDetails("ip", (ONE,), "flip1", "flip", "drained", 25.0)
        for kind, seconds in (("taken", 0), ("unserved", 0), ("taken", 25), ("taken", 25)):
            world["flip"].running_node.parts.journal.note_event(kind, "", about)
            world.run(1)
            found = scrape(world, "flip", site)
            assert_that(found['flip_unserved_seconds_total{system="ip"}'], equal_to(seconds))

    def test_removed_system_has_no_series(self):
        world = self.example_cluster()
        site = site_of(world, "flip")
        site.begin()
        self.addCleanup(site.close)
        about = EventDetails("removed", (ONE,), "flip1", "flip", "down", 1.5)
        world["flip"].running_node.parts.journal.note_event("taken", "", about)
        world.run(1)
        series = [name for name in scrape(world, "flip", site) if 'system="removed"' in name]
        assert_that(series, equal_to([]))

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
        sys.modules.pop("flip.control.web.metrics", None)
        site = site_of(self.example_cluster(), "flip")
        answer = get(site, "/metrics")
        assert_that(answer.code, equal_to(501))
        assert_that(answer.json["error"], contains_string("pip install prometheus_client"))


def owners(samples: dict[str, float]) -> dict[tuple[str, ...], float]:
    """Return the values of `flip_owner`, by data point and node."""
    pattern = re.compile(r'flip_owner{datum="(.*)",member="(.*)",')
    return {
        match.groups(): value for name, value in samples.items() if (match := pattern.match(name))
    }


class ClusterStateTests(ClusterTestCase):
    """The verdict, the owners, and the nodes in maintenance."""

    def after(self, world, *faults, seconds=10):
        """Impose faults, and return the arbiter's metrics; its verdict must be `flip health`'s."""
        for fault in faults:
            read(f"{fault}@0").impose(world)
        world.run(seconds)
        found = scrape(world, "flip2")
        problems = health(world["flip2"].running_node.parts).problems
        worst = max((problem.severity for problem in problems), default=Severity.OK)
        assert_that(found["flip_verdict"], equal_to(worst))
        return found

    def test_verdict_and_owners_follow_failures(self) -> None:
        world = self.example_cluster()
        for faults, verdict, expected in (
            ((), 0, {(ONE, "flip"): 1, (TWO, "flip1"): 1}),
            (("kill flip1",), 1, {(ONE, "flip"): 1, (TWO, "flip"): 1}),
            (("kill flip",), 2, {}),
        ):
            found = self.after(world, *faults)
            assert_that(found, has_entries(flip_verdict=verdict, flip_owners_omitted=0))
            assert_that(owners(found), equal_to(expected))

    def test_primary_that_does_not_answer_is_not_shown_as_serving(self) -> None:
        description = larger(3, 1)
        role = {"type": "failover", "check": CHECK | {"role": True}}
        description["cluster"]["system"]["ip"] |= role
        world = self.cluster(description)
        world.start()
        world.run(5)
        read("hang-check n0@0").impose(world)
        world.run(5)
        assert_that(owners(scrape(world, "n1")), equal_to({("d0", "n0"): 0}))

    def test_failing_service_is_critical_and_not_served(self) -> None:
        found = self.after(self.example_cluster(check=CHECK), "fail-check flip,flip1")
        assert_that(found, has_entries({"flip_verdict": 2, 'flip_service_down{system="ip"}': 2}))
        assert_that(list(owners(found).values()), equal_to([0, 0]))

    def test_vip_on_a_dead_link_is_held_but_not_served(self) -> None:
        world = self.example_cluster(**ADDRESSES, alive="start", down="stop")
        found = self.after(world, "link flip,flip1")
        assert_that(list(owners(found).values()), equal_to([0, 0]))

    def test_slow_drain_is_a_move_and_neither_served_nor_unserved(self) -> None:
        world = self.example_cluster(hook_timeout=15_000)
        site = site_of(world, "flip2")
        site.begin()
        self.addCleanup(site.close)
        found = self.after(world, "slow-hook flip1/down", "slow-hook flip/alive", "drain flip1")
        expected = {'flip_moving{system="ip"}': 1, 'flip_unserved{system="ip"}': 0}
        assert_that(found, has_entries(expected | {"flip_verdict": 0}))
        assert_that(owners(found), equal_to({(ONE, "flip"): 1, (TWO, "flip1"): 0}))
        world.run(25)
        expected = {
            'flip_moves_total{reason="drained",system="ip"}': 1,
            'flip_unserved_seconds_total{system="ip"}': 0,
        }
        assert_that(scrape(world, "flip2", site), has_entries(expected))

    def test_drained_and_paused_nodes_are_named(self) -> None:
        world = self.example_cluster(check=CHECK)
        expected = {
            'flip_member_drained{member="flip"}': 0,
            'flip_member_drained{member="flip1"}': 1,
            'flip_member_paused{member="flip"}': 1,
            'flip_member_paused{member="flip1"}': 0,
        }
        assert_that(self.after(world, "drain flip1/ip", "pause flip"), has_entries(expected))
        self.after(world, "fail-check flip1")
        assert_that(scrape(world, "flip1"), has_entries(expected))
        found = self.after(world, "kill flip")
        assert_that(found['flip_member_paused{member="flip"}'], equal_to(0))

    def test_owners_are_limited_to_500_series_and_small_systems_come_first(self) -> None:
        description = larger(2, 260)
        systems = description["cluster"]["system"]
        systems["small"] = systems["ip"] | {"data": ['a"b']}
        systems["ip"] |= {"type": "replicate", "hook_concurrency": 1000}
        description["servers"]["n1"]["systems"].append("small")
        world = self.cluster(description)
        world.start()
        world.run(5)
        self.assertTrue(is_converged(world))
        found = scrape(world, "n0")
        assert_that((len(owners(found)), found["flip_owners_omitted"]), equal_to((500, 21)))
        assert_that(owners(found), has_entries({(r"a\"b", "n1"): 1}))


class CatalogTests(DrainingCase):
    """The catalog, from which the manual's table is generated."""

    def test_node_exports_exactly_the_declared_metrics(self) -> None:
        self.draining()
        text = get(site_of(self.world, "n0"), "/metrics").body.decode()
        exported = re.findall(r"(?m)^# TYPE (flip_\w+) (\w+)$", text)
        declared = [(metric.family_name, metric.type) for metric in Metric]
        assert_that(sorted(exported), equal_to(sorted(declared)))


class DurationsTests(ClusterTestCase):
    """`flip.base.durations`."""

    def test_duration_is_counted_in_its_bucket_including_the_upper_bound(self) -> None:
        took = Durations()
        for seconds in (0.0, BOUNDS[0], BOUNDS[1], 100.0):
            took.add(seconds)
        assert_that(took.counts, equal_to([2, 1, *[0] * (len(BOUNDS) - 2), 1]))
        assert_that(took.total, close_to(100.0 + BOUNDS[0] + BOUNDS[1], 1e-9))
