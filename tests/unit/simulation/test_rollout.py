"""Tests for `flip.simulation.rollout`, which changes the file on every machine."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, less_than

from flip.errors import ConfigError
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import SETTLING, ClusterTestCase, larger
from tests.simulated.scenarios.reload_case import planned


class Log(WorldObserver):
    """Records which machines accepted a file and the reasons for refusals, in order."""

    def __init__(self, world: World) -> None:
        self.taken: list[str] = []
        self.refusals: list[str] = []
        world.observe(self)

    def reconfigured(self, machine: Machine) -> None:
        self.taken.append(machine.id)

    def refused(self, machine: Machine, why: str) -> None:
        self.refusals.append(why)


def exclusive(**voters: Any) -> dict[str, Any]:
    """Return three servers with one exclusive system."""
    description = larger(3, 3)
    description["cluster"]["system"]["ip"] |= {"exclusive": True, "hook_timeout": 500} | voters
    return description


class RolloutTests(ClusterTestCase):
    """Rolling out successive files."""

    def changing(self, before: dict[str, Any], **files: dict[str, Any]) -> World:
        """Return a converged cluster that has these files available for rollout."""
        world = World(before, 1, files)
        Invariants(world)
        self.addCleanup(world.close)
        self.log = Log(world)
        world.start()
        self.await_holdings(world, planned(world.base), 20)
        world.run(3)
        return world

    def roll_out(self, world: World, file: str) -> float:
        """Roll out a file, and return the seconds until every node runs it."""
        world.roll_out(file)
        return world.run_until(lambda: not world.changing, 30)

    def test_rollout_takes_about_a_second_and_reaches_the_arbiter_last(self) -> None:
        before, after = larger(4, 4), larger(4, 5, config_version=1)
        for description in (before, after):
            del description["servers"]["n0"]["systems"]
        world = self.changing(before, more=after)
        assert_that(self.roll_out(world, "more"), less_than(1.2))
        assert_that(sorted(self.log.taken), equal_to(["n0", "n1", "n2", "n3"]))
        assert_that(self.log.taken[-1], equal_to("n0"))
        self.await_holdings(world, planned(world.base))

    def test_stopped_and_frozen_nodes_get_the_file_when_they_return(self) -> None:
        world = self.changing(larger(3, 3), more=larger(3, 4, config_version=1))
        world["n1"].kill()
        world["n2"].freeze()
        world.roll_out("more")
        world.run(3)
        assert_that((sorted(self.log.taken), world.changing), equal_to((["n0", "n1"], True)))
        world["n2"].thaw()
        world["n1"].start()
        self.await_holdings(world, planned(world.base))
        assert_that(world.changing, equal_to(False))

    def test_added_server_is_started_and_removed_server_stays_stopped(self) -> None:
        world = self.changing(larger(3, 6), more=larger(4, 6), less=larger(3, 6))
        self.roll_out(world, "more")
        self.await_holdings(world, planned(world.base))
        self.roll_out(world, "less")
        world["n3"].start()
        assert_that(world["n3"].node, equal_to(None))
        self.await_holdings(world, planned(world.base) | {"n3": set()})
        self.roll_out(world, "more")
        self.await_holdings(world, planned(world.base))

    def test_node_that_refuses_a_change_as_too_soon_is_retried(self) -> None:
        world = self.changing(
            exclusive(voters=["n0", "n1", "n2"]),
            one=exclusive(voters=["n0", "n1"]),
            two=exclusive(voters=["n0", "n1", "n2"]),
        )
        world.roll_out("one")
        world.roll_out("two")
        world.run_until(lambda: not world.changing, 20)
        assert_that(self.log.refusals[0], contains_string("try again in"))
        self.await_holdings(world, planned(world.base), SETTLING)

    def test_unsafe_change_is_rejected_before_any_node_gets_it(self) -> None:
        world = self.changing(larger(3, 3), many=larger(5, 3))
        with self.assertRaises(ConfigError) as caught:
            world.roll_out("many")
        assert_that(str(caught.exception), contains_string("could form separate quorums"))
        assert_that(self.log.taken, empty())

    def test_data_change_supersedes_an_unfinished_rollout(self) -> None:
        world = self.changing(
            larger(3, 3), one=larger(3, 4, config_version=1), two=larger(3, 5, config_version=2)
        )
        world["n2"].freeze()
        world.roll_out("one")
        world.run(2)
        world.roll_out("two")
        world.run(2)
        assert_that(len(world["n0"].config.systems["ip"].data), equal_to(5))
        world["n2"].thaw()
        self.await_holdings(world, planned(world.base))
        assert_that(self.log.taken.count("n2"), equal_to(1))
