"""Tests for `flip.cli.demo.scenario`: its checks must fail wherever a row differs."""

from __future__ import annotations

import json
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo import scenario
from flip.cli.demo.scenario import DATA, IDS, Observation
from tests.support.checkout import ROOT
from tests.support.matchers import contains_exactly, has_item
from tests.unit.cli.demo.records import perfect

EXAMPLE = ROOT / "etc" / "flip.json"


def status(seen: Observation, id: str) -> dict[str, Any]:
    """Return the status of a running node."""
    answer = seen.statuses[id]
    assert isinstance(answer, dict)
    return answer


class ConfigurationTests(SynchronousTestCase):
    """The scenario's configuration."""

    def test_configuration_equals_the_shipped_example(self) -> None:
        assert_that(scenario.CONFIGURATION, equal_to(json.loads(EXAMPLE.read_text())))

    def test_every_row_gives_each_resource_one_owner_and_the_arbiter_none(self) -> None:
        rows = (
            scenario.ALL_ACTIVE,
            scenario.FLIP1_KILLED,
            scenario.FLIP1_BACK,
            scenario.PARTITIONED,
        )
        for row in rows:
            assert_that(tuple(row.holds), equal_to(IDS))
            held = [datum for data in row.holds.values() for datum in data or ()]
            assert_that(sorted(held), equal_to(sorted(DATA)))
            assert_that(row.holds["flip2"], equal_to(frozenset()))

    def test_partition_outlasts_every_timeout(self) -> None:
        """These are the longest probe, the wait for isolation and an exchange over TCP."""
        assert_that(scenario.LONGEST_PROBE, equal_to(6.0))
        assert_that(scenario.PARTITION_TIME > scenario.LONGEST_TIMEOUT >= 10.0)


class DifferencesTests(SynchronousTestCase):
    """`Row.differences`."""

    def test_matching_observation_has_no_differences(self) -> None:
        for row in (scenario.ALL_ACTIVE, scenario.FLIP1_KILLED, scenario.PARTITIONED):
            assert_that(row.differences(perfect(row)), empty())

    def test_wrong_reported_resources_are_a_difference(self) -> None:
        seen = perfect(scenario.ALL_ACTIVE)
        status(seen, "flip")["systems"]["ip"]["held"] = ["192.168.0.2"]
        expected = "flip must hold 192.168.0.1; it reports 192.168.0.2"
        assert_that(scenario.ALL_ACTIVE.differences(seen), contains_exactly(expected))

    def test_wrong_hook_files_are_a_difference(self) -> None:
        right = perfect(scenario.ALL_ACTIVE)
        seen = Observation(right.statuses, {**right.files, "flip1": frozenset()})
        expected = "flip1 must hold 192.168.0.2; its hooks have files for nothing"
        assert_that(scenario.ALL_ACTIVE.differences(seen), contains_exactly(expected))

    def test_arbiter_with_a_hook_file_is_a_difference(self) -> None:
        right = perfect(scenario.ALL_ACTIVE)
        seen = Observation(right.statuses, {**right.files, "flip2": frozenset(DATA)})
        assert_that(len(scenario.ALL_ACTIVE.differences(seen)), equal_to(1))

    def test_silent_live_node_or_answering_dead_node_is_a_difference(self) -> None:
        seen = perfect(scenario.FLIP1_KILLED)
        dead = "flip1 must hold 192.168.0.2, but it does not answer"
        assert_that(scenario.ALL_ACTIVE.differences(seen), has_item(dead))
        undead = "flip1 must be dead, but it answers"
        seen = perfect(scenario.ALL_ACTIVE)
        assert_that(scenario.FLIP1_KILLED.differences(seen), has_item(undead))

    def test_unexpected_quorum_state_is_a_difference(self) -> None:
        seen = perfect(scenario.ALL_ACTIVE)
        assert_that(len(scenario.PARTITIONED.differences(seen)), equal_to(3))
        seen = perfect(scenario.PARTITIONED)
        assert_that(len(scenario.ALL_ACTIVE.differences(seen)), equal_to(3))

    def test_node_that_is_not_ready_is_a_difference(self) -> None:
        """Such a node may still move a resource."""
        seen = perfect(scenario.ALL_ACTIVE)
        status(seen, "flip2")["settled"] = False
        assert_that(scenario.ALL_ACTIVE.differences(seen), contains_exactly("flip2 is not ready"))

    def test_wrong_view_of_a_peer_is_a_difference(self) -> None:
        seen = perfect(scenario.FLIP1_KILLED)
        members = status(seen, "flip2")["members"]
        members["flip1"]["state"] = "probably_down"
        members["flip"]["systems"]["ip"]["held"] = ["192.168.0.1"]
        found = scenario.FLIP1_KILLED.differences(seen)
        assert_that(
            found,
            contains_exactly(
                contains_string("flip2 must see flip hold 192.168.0.1, 192.168.0.2"),
                contains_string("flip2 must see flip1 as down; it reports probably_down"),
            ),
        )
