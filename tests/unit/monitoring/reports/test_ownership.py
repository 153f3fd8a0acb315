"""Tests for `flip.monitoring.reports.ownership`, on real nodes in virtual time."""

from __future__ import annotations

import json
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.base.steps import at_once
from flip.cluster.journal.store import EventDetails
from flip.monitoring.reports.ownership import where
from flip.simulation.world import World
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase, system
from tests.support.matchers import has_entries


def ask(world: World, id: str, name: str) -> dict[str, Any]:
    """Return a node's `where` response after a JSON round trip."""
    node = world[id].node
    assert node is not None
    answer: dict[str, Any] = json.loads(
        json.dumps(at_once(where(node.parts, name)), allow_nan=False)
    )
    return answer


class WhereTests(ClusterTestCase):
    """Querying the example cluster for the owners of its data points."""

    def test_every_node_reports_the_owner_and_the_next_owner(self) -> None:
        world = self.example_cluster()
        for id in ("flip", "flip1", "flip2"):
            answer = ask(world, id, TWO)
            assert_that(answer, has_entries(in_touch=True, more=0))
            (point,) = answer["points"]
            expected = has_entries(
                system="ip", datum=TWO, servers={"flip1": "held"}, unreached=[], next="flip"
            )
            assert_that(point, expected)

    def test_since_is_the_event_in_which_the_owner_acquired_it(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world.run(10)
        for id in ("flip", "flip2"):
            (moved,) = ask(world, id, TWO)["points"]
            assert_that(moved["servers"], equal_to({"flip": "held"}))
            assert_that(moved["since"]["text"], contains_string("flip1 is down"))
            assert_that(moved["since"]["reason"], equal_to("down"))
            (stayed,) = ask(world, id, ONE)["points"]
            assert_that(stayed["since"]["reason"], equal_to("vacant"))

    def test_since_is_unknown_if_the_last_event_names_a_different_owner(self) -> None:
        world = self.example_cluster()
        node = world["flip2"].node
        assert node is not None
        about = EventDetails("ip", (TWO,), None, "flip", "down")
        node.parts.journal.note_event("taken", "flip took it", about)
        (point,) = ask(world, "flip2", TWO)["points"]
        assert_that(point["since"], equal_to(None))

    def test_assigned_node_reports_why_it_cannot_serve(self) -> None:
        world = self.example_cluster()
        world["flip"].faults.failing_hooks.add(("alive", TWO))
        world["flip1"].kill()
        world.run(4)
        (point,) = ask(world, "flip", TWO)["points"]
        assert_that(point["why"], contains_string("alive: (exit status 1)"))
        assert_that(point["servers"].get("flip1"), equal_to(None))

    def test_owner_is_marked_unreached_without_quorum(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(10)
        answer = ask(world, "flip", TWO)
        assert_that(answer["in_touch"], equal_to(False))
        expected = has_entries(servers={"flip1": "held"}, unreached=["flip1"])
        assert_that(answer["points"][0], expected)

    def test_lookup_accepts_system_server_group_member_and_bare_address(self) -> None:
        group = {"id": "web", "members": [TWO, "192.168.0.3"], "prefer": "flip1"}
        world = self.cluster(system(data=[group, f"{ONE}/24"]))
        world.start()
        world.run(12)

        def found(name: str) -> list[str]:
            return [point["datum"] for point in ask(world, "flip2", name)["points"]]

        assert_that(found("ip"), equal_to(["web", f"{ONE}/24"]))
        assert_that(found("192.168.0.3"), equal_to(["web"]))
        assert_that(found(ONE), equal_to([f"{ONE}/24"]))
        assert_that(found("flip1"), equal_to(["web"]))
        assert_that(found("flip2") + found("192.168.0.9"), empty())
