"""Tests for `flip.allocation.plan`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_exactly, contains_inanyorder, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.allocation import Move, moves, plan
from flip.config import Config, load


class ClusterTestCase(SynchronousTestCase):
    """Three servers, of which flip2 is an arbiter, and two systems."""

    def cluster(self, **systems: dict[str, Any]) -> Config:
        hooks = {"alive": "ip_up", "down": "ip_down"}
        description = {
            "id": "flip",
            "key": "secret",
            "servers": {
                "flip": {"ip": "127.0.0.1", "port": 2200, "systems": list(systems)},
                "flip1": {"ip": "127.0.0.1", "port": 2201, "priority": 1, "systems": ["ip"]},
                "flip2": {"ip": "127.0.0.1", "port": 2202},
            },
            "cluster": {"system": {name: hooks | system for name, system in systems.items()}},
        }
        path = Path(self.mktemp())
        path.write_text(json.dumps(description))
        return load(path, environ={})

    def setUp(self) -> None:
        self.config = self.cluster(
            ip={"type": "sharded", "data": ["2", "1"]}, job={"type": "replicate", "data": ["a"]}
        )


class PlanTests(ClusterTestCase):
    """`plan` computes the placement of every system."""

    def test_every_system_lists_all_servers_in_priority_order(self) -> None:
        answer = plan(self.config)
        expected = {
            "ip": {"flip1": ["2"], "flip": ["1"], "flip2": []},
            "job": {"flip1": [], "flip": ["a"], "flip2": []},
        }
        assert_that(answer, equal_to(expected))
        assert_that([*answer["job"]], equal_to(["flip1", "flip", "flip2"]))

    def test_unavailable_server_gets_nothing(self) -> None:
        answer = plan(self.config, {"flip"})
        assert_that(answer["ip"], equal_to({"flip1": ["2", "1"], "flip": [], "flip2": []}))
        assert_that(answer["job"], equal_to({"flip1": [], "flip": [], "flip2": []}))

    def test_single_id_is_not_read_as_a_collection_of_characters(self) -> None:
        assert_that(plan(self.config, "flip"), equal_to(plan(self.config, {"flip"})))

    def test_server_can_be_unavailable_for_one_system_only(self) -> None:
        answer = plan(self.config, {"ip": ["flip"]})
        assert_that(answer["ip"]["flip"], empty())
        assert_that(answer["job"]["flip"], equal_to(["a"]))

    def test_nothing_is_placed_if_only_the_arbiter_remains(self) -> None:
        for placement in plan(self.config, ["flip", "flip1"]).values():
            assert_that([*placement.values()], equal_to([[], [], []]))


class MovesTests(ClusterTestCase):
    """`moves` is the difference between two plans."""

    def test_equal_plans_have_no_moves(self) -> None:
        assert_that(moves(plan(self.config), plan(self.config)), empty())
        # Losing an arbiter moves nothing.
        assert_that(moves(plan(self.config), plan(self.config, ["flip2"])), empty())

    def test_failover_and_failback_are_opposite_moves(self) -> None:
        before, after = plan(self.config), plan(self.config, ["flip1"])
        there = Move("ip", "2", "flip1", "flip")
        back = Move("ip", "2", "flip", "flip1")
        assert_that(moves(before, after), contains_exactly(there))
        assert_that(moves(after, before), contains_exactly(back))

    def test_move_has_no_target_or_source_without_an_available_server(self) -> None:
        before, after = plan(self.config), plan(self.config, ["flip", "flip1"])
        lost = [Move("ip", "2", "flip1", None), Move("ip", "1", "flip", None)]
        assert_that(moves(before, after)[:2], equal_to(lost))
        found = [Move(system, datum, None, source) for system, datum, source, _ in lost]
        assert_that(moves(after, before)[:2], contains_inanyorder(*found))

    def test_replicated_data_is_gained_and_lost_per_server(self) -> None:
        config = self.cluster(ip={"type": "replicate", "data": ["a", "b"]})
        before, after = plan(config, ["flip1"]), plan(config)
        gained = [Move("ip", "a", None, "flip1"), Move("ip", "b", None, "flip1")]
        assert_that(moves(before, after), equal_to(gained))
        lost = [Move("ip", "a", "flip1", None), Move("ip", "b", "flip1", None)]
        assert_that(moves(after, before), equal_to(lost))

    def test_removed_data_has_no_target_and_added_data_no_source(self) -> None:
        other = self.cluster(ip={"type": "shard", "data": ["2", "3"]})
        expected = [
            Move("ip", "1", "flip", None),
            Move("ip", "3", None, "flip"),
            Move("job", "a", "flip", None),
        ]
        assert_that(moves(plan(self.config), plan(other)), equal_to(expected))
