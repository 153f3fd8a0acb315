"""Tests for `flip.control.commands`, on real nodes in virtual time."""

from __future__ import annotations

from hamcrest import assert_that, calling, contains_string, equal_to, has_entries, raises
from twisted.logger import capturedLogs, formatEvent

from flip.errors import BadRequest, CannotRelease
from flip.simulation.world import World
from tests.simulated.scenarios.case import ALL_ACTIVE, ONE, TWO, ClusterTestCase, holdings
from tests.unit.control.requests import ask


class CommandTests(ClusterTestCase):
    """`status` and `retry`."""

    def test_status_describes_the_queried_node(self) -> None:
        assert_that(ask(self.example_cluster(), "flip1", "status"), has_entries(id="flip1"))

    def test_retry_makes_a_node_that_gave_up_acquire_again(self) -> None:
        world = self.cluster()
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world.start()
        world.run(15)
        assert_that(holdings(world), equal_to({"flip": {ONE, TWO}, "flip1": set(), "flip2": set()}))
        world["flip1"].faults.failing_hooks.clear()
        ask(world, "flip1", "retry", system="ip")
        self.await_holdings(world, ALL_ACTIVE, 2)

    def test_retry_is_accepted_without_a_system(self) -> None:
        assert_that(ask(self.example_cluster(), "flip", "retry"), equal_to(None))

    def test_retry_of_an_unknown_system_lists_the_known_ones(self) -> None:
        world = self.example_cluster()
        for system in ("web", 7, ["ip"]):
            with self.assertRaises(BadRequest) as caught:
                ask(world, "flip", "retry", system=system)
            assert_that(str(caught.exception), contains_string(f"{system!r}. Its systems: ip"))


class ReleaseTests(ClusterTestCase):
    """`release`: the last resort for a `down` hook that never succeeds."""

    def stuck(self) -> World:
        """Return a cluster in which flip keeps flip1's resource because its `down` hook fails."""
        world = self.example_cluster()
        world["flip1"].kill()
        world.run(10)
        world["flip"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].start()
        world.run(10)
        return world

    def test_forced_release_is_logged_and_the_next_owner_takes_over(self) -> None:
        world = self.stuck()
        world["flip"].resources.cease(("ip", TWO))  # the operator's manual cleanup
        with capturedLogs() as logs:
            ask(world, "flip", "release", system="ip", datum=TWO, force=True)
        assert_that(formatEvent(logs[0]), contains_string("by force"))
        self.await_holdings(world, ALL_ACTIVE, 1)
        world.run(60)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_release_without_force_is_refused_and_changes_nothing(self) -> None:
        world = self.stuck()
        for force in (False, None, "yes"):
            release = calling(ask).with_args(
                world, "flip", "release", system="ip", datum=TWO, force=force
            )
            assert_that(release, raises(CannotRelease, "--force"))
        world.run(1)
        assert_that(holdings(world)["flip"], equal_to({ONE, TWO}))

    def test_release_requires_a_system_and_a_data_point(self) -> None:
        world = self.example_cluster()
        for request in ({}, {"system": "ip"}, {"system": "ip", "datum": 7}):
            release = calling(ask).with_args(world, "flip", "release", force=True, **request)
            assert_that(release, raises(BadRequest, "must be a string"))

    def test_held_resource_cannot_be_force_released(self) -> None:
        world = self.example_cluster()
        release = calling(ask).with_args(
            world, "flip", "release", system="ip", datum=ONE, force=True
        )
        assert_that(release, raises(CannotRelease, "'held' on flip,.*flip drain"))
