"""Data points: their three forms, and the constraints between them."""

from __future__ import annotations

import json
from typing import Any

from hamcrest import assert_that, contains_inanyorder, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.points import id_of, members_of
from flip.config.values import Point, Points
from tests.unit.config.case import ConfigurationCase

GOOD_DIGEST = "48b20b77c797a374"  # of the example configuration, in every release
DATA = "cluster.system.ip.data"


class PointsCase(ConfigurationCase):
    """The example system, whose data each test replaces."""

    def setUp(self) -> None:
        super().setUp()
        self.ip = self.systems["ip"]

    def points(self, *data: Any) -> list[Point]:
        self.ip["data"] = list(data)
        return list(self.load().systems["ip"].points.values())

    def errors(self, *data: Any) -> list[str]:
        self.ip["data"] = list(data)
        return self.problems()

    def digest(self, *data: Any) -> str:
        if data:
            self.ip["data"] = list(data)
        return self.load().digest.hex()


class FormTests(PointsCase):
    """A data point is a string, a list or an object."""

    def test_string_is_its_own_id_and_only_member(self) -> None:
        assert_that(self.points("a"), equal_to([Point("a", ("a",), None, {"dev": "lo"})]))

    def test_list_is_a_group_named_after_its_first_member(self) -> None:
        assert_that(
            self.points(["b", "a"]), equal_to([Point("b", ("b", "a"), None, {"dev": "lo"})])
        )

    def test_object_has_its_own_id_preference_and_config(self) -> None:
        self.description["cluster"]["config"] = {"mtu": 1500}
        written = {
            "id": "web",
            "members": ["a", "b"],
            "prefer": "flip1",
            "config": {"dev": "eth1", "x": 1},
        }
        config = {"mtu": 1500, "dev": "eth1", "x": 1}
        assert_that(self.points(written), equal_to([Point("web", ("a", "b"), "flip1", config)]))

    def test_object_without_members_is_its_own_only_member(self) -> None:
        assert_that(
            self.points({"id": "a", "prefer": "flip"}),
            equal_to([Point("a", ("a",), "flip", {"dev": "lo"})]),
        )

    def test_data_lists_the_ids_in_order(self) -> None:
        """Plain strings need no `Point` object."""
        self.ip["data"] = ["c", ["b", "a"], {"id": "web", "members": ["d"]}]
        system = self.load().systems["ip"]
        assert_that(system.data, equal_to(("c", "b", "web")))
        assert_that([*system.points], equal_to(["c", "b", "web"]))
        assert_that([*system.special], equal_to(["b", "web"]))

    def test_object_may_be_named_after_one_of_its_members(self) -> None:
        (point,) = self.points({"id": "b", "members": ["a", "b"]})
        assert_that([point.id, point.members], equal_to(["b", ("a", "b")]))

    def test_points_are_looked_up_by_id_not_by_member(self) -> None:
        points = Points(("a",), {"a": Point("a", ("a", "b"), None, {})}, {})
        assert_that([*map(points.__contains__, ("a", "b"))], equal_to([True, False]))
        self.assertRaises(KeyError, points.__getitem__, "b")


class ShapeTests(PointsCase):
    """An error refers to the form that was probably intended."""

    def test_group_must_be_a_non_empty_list_of_unique_strings(self) -> None:
        text = "expected a string of at most 4096 characters, without NUL"
        group = "expected a non-empty list of unique strings without NUL"
        assert_that(
            self.errors([], ["a", 7], ["b", "b"], [["c"]]),
            contains_inanyorder(
                f"{DATA}[0]: {group}, not a list",
                f"{DATA}[1][1]: {text}, not 7",
                f'{DATA}[2][1]: "b" is already listed at {DATA}[2][0]',
                f"{DATA}[3][0]: {text}, not a list",
            ),
        )

    def test_object_needs_an_id_and_valid_settings(self) -> None:
        assert_that(
            self.errors({"members": ["a"]}, {"id": "b", "member": ["c"]}, {"id": "d", "config": 1}),
            contains_inanyorder(
                f"{DATA}[0].id: missing; expected a string of at most 4096 characters, without NUL",
                f'{DATA}[1].member: unknown setting; did you mean "members"?',
                f"{DATA}[2].config: expected an object, not this number",
            ),
        )

    def test_misplaced_system_setting_gets_a_hint(self) -> None:
        (problem,) = self.errors({"id": "a", "hook_timeout": 5})
        there = "unknown setting; it belongs in cluster.system.NAME"
        assert_that(problem, equal_to(f"{DATA}[0].hook_timeout: {there}"))

    def test_error_for_any_other_type_lists_all_three_forms(self) -> None:
        (problem,) = self.errors(True)
        expected = (
            "a string of at most 4096 characters without NUL, a list of such strings, or an object"
        )
        assert_that(problem, equal_to(f'{DATA}[0]: expected {expected} with "id", not true'))


class UniqueTests(PointsCase):
    """Members and IDs are unique within a system."""

    def test_duplicate_members_are_rejected(self) -> None:
        """The same address could otherwise have two owners."""
        assert_that(
            self.errors("a", ["b", "a"], {"id": "x", "members": ["c", "b"]}, {"id": "c"}),
            contains_inanyorder(
                f'{DATA}[1][1]: "a" is already listed at {DATA}[0]',
                f'{DATA}[2].members[1]: "b" is already listed at {DATA}[1][0]',
                f'{DATA}[3].id: "c" is already listed at {DATA}[2].members[0]',
            ),
        )

    def test_id_used_by_another_data_point_is_rejected(self) -> None:
        assert_that(
            self.errors(
                {"id": "b", "members": ["a"]},
                ["b", "c"],
                {"id": "web", "members": ["d"]},
                {"id": "web", "members": ["e"]},
            ),
            contains_inanyorder(
                f'{DATA}[0].id: "b" is also used by {DATA}[1]; choose a different ID',
                f'{DATA}[3].id: "web" is also used by {DATA}[2]; choose a different ID',
            ),
        )


class PreferenceTests(PointsCase):
    """A preferred server must be able to own the data point."""

    def test_unknown_preferred_server_gets_a_suggestion(self) -> None:
        assert_that(
            self.errors({"id": "a", "prefer": "flip3"}),
            equal_to([f'{DATA}[0].prefer: unknown server "flip3"; did you mean "flip"?']),
        )

    def test_preferred_server_must_list_the_system(self) -> None:
        (problem,) = self.errors({"id": "a", "prefer": "flip2"})
        remedy = "add it to that server's systems, or prefer a different server"
        expected = f'{DATA}[0].prefer: server "flip2" does not list the system "ip"; {remedy}'
        assert_that(problem, equal_to(expected))

    def test_prefer_requires_a_sharded_system(self) -> None:
        for type in ("replicated", "failover"):
            self.ip["type"] = type
            (problem,) = self.errors({"id": "a", "prefer": "flip"})
            expected = f"requires type shard, but the system's type is {type}"
            assert_that(problem, equal_to(f"{DATA}[0].prefer: {expected}"))

    def test_preferences_beyond_a_fair_share_warn(self) -> None:
        self.ip["data"] = ["a", *({"id": id, "prefer": "flip"} for id in "bcde")]
        message = (
            "4 of 5 data points prefer flip, whose fair share is 3, so placement will be uneven"
        )
        assert_that(self.warnings(), equal_to([f"{DATA}: {message}"]))
        self.servers["flip"]["weight"] = 2
        assert_that(self.warnings(), empty())


class WeightTests(PointsCase):
    """The `weight` of a server."""

    def test_weight_defaults_to_one(self) -> None:
        self.servers["flip1"]["weight"] = 3
        servers = self.load().servers
        assert_that([servers[id].weight for id in ("flip", "flip1")], equal_to([1, 3]))

    def test_weight_must_be_an_integer_from_1_to_10000(self) -> None:
        for weight in (0, 1.5, 10_001):
            self.servers["flip"]["weight"] = weight
            expected = "expected an integer from 1 to 10000 (to give a server no share of a system,"
            expected += f" remove the system from its list), not {weight}"
            assert_that(self.problems(), equal_to([f"servers.flip.weight: {expected}"]))


class LimitTests(PointsCase):
    """Limits that hooks and packets impose."""

    def test_data_point_config_must_fit_a_hook_argument(self) -> None:
        (problem,) = self.errors({"id": "a", "config": {"x": "y" * 100_000}})
        assert_that(problem.startswith(f"{DATA}[0].config: is 1000"), equal_to(True))

    def test_exclusive_size_limit_applies_to_ids_but_not_members(self) -> None:
        """Only the ID is sent to the lease voters."""
        self.ip["exclusive"] = True
        assert_that(self.errors(["a", "b" * 300]), empty())
        (problem,) = self.errors(["b" * 300, "a"])
        assert_that(problem.startswith(f"{DATA}[0]: is 300 bytes"), equal_to(True))

    def test_large_group_with_a_short_hook_timeout_warns(self) -> None:
        self.ip["hook_timeout"] = 500
        self.ip["data"] = ["z", [f"10.0.0.{n}" for n in range(6)]]
        message = "each of the 6 hooks of group 10.0.0.0 gets only 83 ms; raise hook_timeout to 600"
        assert_that(self.warnings(), equal_to([f"{DATA}[1]: {message}"]))


class DigestTests(PointsCase):
    """The digest covers placement, and is unchanged for files that earlier releases accept."""

    def test_forms_equivalent_to_a_string_keep_the_digest(self) -> None:
        for data in (
            ["192.168.0.2", "192.168.0.1"],
            [["192.168.0.2"], "192.168.0.1"],
            [{"id": "192.168.0.2", "config": {"dev": "eth1"}}, {"id": "192.168.0.1"}],
        ):
            assert_that(self.digest(*data), equal_to(GOOD_DIGEST))
        self.servers["flip"]["weight"] = 1
        assert_that(self.digest(), equal_to(GOOD_DIGEST))

    def test_members_preferences_and_weights_change_the_digest(self) -> None:
        one, two = "192.168.0.2", "192.168.0.1"
        digests = [
            self.digest(one, two),
            self.digest([one, "x"], two),
            self.digest([one, "x", "y"], two),
            self.digest([one, "y", "x"], two),
            self.digest(one, [two, "x"]),
            self.digest({"id": one, "members": ["x"]}, two),
            self.digest({"id": one, "prefer": "flip"}, two),
            self.digest({"id": one, "prefer": "flip1"}, two),
        ]
        self.servers["flip"]["weight"] = 2
        digests.append(self.digest(one, two))
        self.servers["flip"]["weight"] = 3
        digests.append(self.digest(one, two))
        self.ip["type"] = "failover"
        digests.append(self.digest(one, two))
        assert_that(len(set(digests)), equal_to(len(digests)))


texts = st.text(max_size=3)
groups = st.lists(texts, min_size=1, max_size=4, unique=True)
written = texts | groups | st.fixed_dictionaries({"id": texts}, optional={"members": groups})


class PropertyTests(SynchronousTestCase):
    """Properties of generated data points."""

    @given(written)
    def test_id_and_members_survive_a_json_round_trip(self, one: Any) -> None:
        again = json.loads(json.dumps(one))
        assert_that([id_of(again), members_of(again)], equal_to([id_of(one), members_of(one)]))
        assert_that(len(members_of(one)) > 0, equal_to(True))
