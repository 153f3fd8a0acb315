"""Groups, preferences, weights and the topology `failover` in whole clusters."""

from __future__ import annotations

import copy
from typing import Any

from hamcrest import assert_that, equal_to

from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    DETECTION,
    EXAMPLE_CONFIG,
    SETTLING,
    ClusterTestCase,
    holdings,
    is_converged,
    system,
)
from tests.support.marks import first_tier, quick

MARKS = [first_tier]

HOOK = 0.04  # seconds that a hook takes, at most
MEMBERS = ("10.1.0.1", "10.1.0.2", "10.1.0.3")
WEB = {"id": "web", "members": list(MEMBERS)}


class GroupTestCase(ClusterTestCase):
    """The example cluster with a group of three members on flip1, and a single data point."""

    def grouped(self, seed: int = 1, **settings: Any) -> World:
        world = self.cluster(system(data=[WEB, "10.1.0.9"], **settings), seed)
        world.start()
        self.await_holdings(world, {"flip": {"10.1.0.9"}, "flip1": {"web"}, "flip2": set()})
        world.run_until(lambda: is_converged(world), SETTLING)
        return world

    def live(self, world: World, id: str) -> list[str]:
        """Return the group members that are active on a machine."""
        return [member for member in MEMBERS if world[id].resources.has(("ip", "web"), member)]


@quick
class GroupTests(GroupTestCase):
    """An ordinary system."""

    exclusive = False

    def setUp(self) -> None:
        super().setUp()
        self.world = self.grouped(exclusive=self.exclusive)

    def test_group_fails_over_and_back_as_a_whole(self) -> None:
        world = self.world
        assert_that(self.live(world, "flip1"), equal_to([*MEMBERS]))
        world["flip1"].reboot()
        self.await_holdings(world, {"flip": {"10.1.0.9", "web"}, "flip1": set(), "flip2": set()})
        world.run(3 * HOOK)
        assert_that(self.live(world, "flip"), equal_to([*MEMBERS]))
        world["flip1"].start()
        self.await_holdings(world, {"flip": {"10.1.0.9"}, "flip1": {"web"}, "flip2": set()})
        world.run(3 * HOOK)
        assert_that(
            [self.live(world, "flip"), self.live(world, "flip1")], equal_to([[], [*MEMBERS]])
        )

    def test_group_is_rolled_back_if_one_member_fails_to_start(self) -> None:
        world = self.world
        world["flip"].faults.failing_hooks.add(("alive", MEMBERS[1]))
        world["flip1"].reboot()
        world.run(DETECTION + 8)
        assert_that(self.live(world, "flip"), equal_to([]))
        world["flip1"].start()
        self.await_holdings(world, {"flip": {"10.1.0.9"}, "flip1": {"web"}, "flip2": set()})
        world.run(3 * HOOK)
        assert_that(self.live(world, "flip1"), equal_to([*MEMBERS]))

    def test_member_that_fails_to_stop_blocks_the_whole_group(self) -> None:
        world = self.world
        world["flip1"].faults.failing_hooks.add(("down", MEMBERS[1]))
        world["flip1"].leave()
        world.run(5)
        assert_that(self.live(world, "flip1"), equal_to([MEMBERS[1]]))
        assert_that(self.live(world, "flip"), equal_to([]))


class ExclusiveGroupTests(GroupTests):
    """An exclusive system, whose hooks the lease watchdog runs."""

    exclusive = True

    def test_watchdog_releases_all_members_of_a_killed_daemon(self) -> None:
        world = self.world
        world["flip1"].kill()
        world.run(4 * HOOK)
        assert_that(self.live(world, "flip1"), equal_to([]))

    def test_group_of_a_stalled_daemon_fails_over_as_a_whole(self) -> None:
        world = self.world
        world["flip1"].freeze()
        self.await_holdings(world, {"flip": {"10.1.0.9", "web"}, "flip1": set(), "flip2": set()})
        world.run(3 * HOOK)
        assert_that(self.live(world, "flip"), equal_to([*MEMBERS]))


class ChangedTests(GroupTestCase):
    """Nodes that are restarted with a different file."""

    def test_replaced_member_is_released_and_the_new_one_acquired(self) -> None:
        world = self.grouped()
        grown = {"id": "web", "members": [*MEMBERS[:2], "10.1.0.4"]}
        new = world.configure(system(data=[grown, "10.1.0.9"]))
        for id in ("flip1", "flip", "flip2"):
            world[id].kill()
            world[id].start(world.configuration_of(id, new))
            world.run(SETTLING)
        assert_that(self.live(world, "flip1"), equal_to([*MEMBERS[:2]]))
        assert_that(world["flip1"].resources.has(("ip", "web"), "10.1.0.4"), equal_to(True))
        assert_that(is_converged(world), equal_to(True))

    def test_members_of_a_split_group_are_served_individually(self) -> None:
        world = self.grouped()
        new = world.configure(system(data=[*MEMBERS, "10.1.0.9"]))
        for id in ("flip1", "flip", "flip2"):
            world[id].kill()
            world[id].start(world.configuration_of(id, new))
            world.run(SETTLING)
        served = {datum for data in holdings(world).values() for datum in data}
        assert_that(served, equal_to({*MEMBERS, "10.1.0.9"}))
        assert_that(self.live(world, "flip1"), equal_to([]))


class FailoverTests(ClusterTestCase):
    """The topology `failover`, which places a whole system on one server."""

    def test_all_data_points_follow_the_first_live_server(self) -> None:
        data = [f"d{n}" for n in range(6)]
        for exclusive in (False, True):
            world = self.cluster(system(data=data, type="failover", exclusive=exclusive))
            world.start()
            all_on_first = {"flip": set(), "flip1": set(data), "flip2": set()}
            self.await_holdings(world, all_on_first)
            world["flip1"].reboot()
            self.await_holdings(world, {"flip": set(data), "flip1": set(), "flip2": set()})
            world["flip1"].start()
            self.await_holdings(world, all_on_first)


class UnevenTests(ClusterTestCase):
    """Placement by weights and preferences."""

    def test_double_weight_gets_a_double_share_also_after_failback(self) -> None:
        description = copy.deepcopy(EXAMPLE_CONFIG)
        description["servers"]["flip"]["weight"] = 2
        data = [f"d{n}" for n in range(6)]
        description["cluster"]["system"]["ip"]["data"] = data
        world = self.cluster(description)
        world.start()
        shares = {"flip": 4, "flip1": 2, "flip2": 0}
        world.run_until(lambda: counts(world) == shares, SETTLING)
        world["flip"].reboot()
        world.run_until(lambda: counts(world) == {"flip": 0, "flip1": 6, "flip2": 0}, SETTLING)
        world["flip"].start()
        world.run_until(lambda: counts(world) == shares, SETTLING)

    def test_preferred_server_owns_its_data_points_whenever_it_is_up(self) -> None:
        data = ["a", {"id": "b", "prefer": "flip"}, {"id": "c", "prefer": "flip"}, "d"]
        world = self.cluster(system(data=data))
        world.start()
        home = {"flip": {"b", "c"}, "flip1": {"a", "d"}, "flip2": set()}
        self.await_holdings(world, home)
        world["flip"].reboot()
        self.await_holdings(world, {"flip": set(), "flip1": set("abcd"), "flip2": set()})
        world["flip"].start()
        self.await_holdings(world, home)


def counts(world: World) -> dict[str, int]:
    return {id: len(data) for id, data in holdings(world).items()}
