"""Tests for `flip.simulation.rollout`: an administrator who changes a file on all machines."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, less_than

from flip.errors import ConfigError
from flip.simulation.invariants import Invariants
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.cluster.case import SETTLING, ClusterTestCase, larger
from tests.cluster.test_reload import planned


class Log(WorldObserver):
    """Who took a file, and who refused one, in order."""

    def __init__(self, world: World) -> None:
        self.taken: list[str] = []
        self.refusals: list[str] = []
        world.observe(self)

    def reconfigured(self, machine: Machine) -> None:
        self.taken.append(machine.id)

    def refused(self, machine: Machine, why: str) -> None:
        self.refusals.append(why)


def exclusive(**voters: Any) -> dict[str, Any]:
    """Three servers, one exclusive system."""
    description = larger(3, 3)
    description["cluster"]["system"]["ip"] |= {"exclusive": True, "hook_timeout": 500} | voters
    return description


class RolloutTests(ClusterTestCase):
    """One file after another."""

    def changing(self, before: dict[str, Any], **files: dict[str, Any]) -> World:
        """A cluster at rest that has other files at hand."""
        world = World(before, 1, files)
        Invariants(world)
        self.addCleanup(world.close)
        self.log = Log(world)
        world.start()
        self.await_holdings(world, planned(world.base), 20)
        world.run(3)
        return world

    def roll_out(self, world: World, file: str) -> float:
        """Seconds until all go by a file."""
        world.roll_out(file)
        return world.run_until(lambda: not world.changing, 30)

    def test_all(self) -> None:
        """All take it within a second or so, who only votes at last."""
        before, after = larger(4, 4), larger(4, 5, config_version=1)
        for description in (before, after):
            del description["servers"]["n0"]["systems"]
        world = self.changing(before, more=after)
        assert_that(self.roll_out(world, "more"), less_than(1.2))
        assert_that(sorted(self.log.taken), equal_to(["n0", "n1", "n2", "n3"]))
        assert_that(self.log.taken[-1], equal_to("n0"))
        self.await_holdings(world, planned(world.base))

    def test_away(self) -> None:
        """Who does not run has it at the next start; who is frozen takes it when that is over."""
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

    def test_servers(self) -> None:
        """Who is new is started at last, who is taken out is stopped first, and stays so."""
        world = self.changing(larger(3, 6), more=larger(4, 6), less=larger(3, 6))
        self.roll_out(world, "more")
        self.await_holdings(world, planned(world.base))
        self.roll_out(world, "less")
        world["n3"].start()
        assert_that(world["n3"].node, equal_to(None))
        self.await_holdings(world, planned(world.base) | {"n3": set()})
        self.roll_out(world, "more")
        self.await_holdings(world, planned(world.base))

    def test_asked_again(self) -> None:
        """Who refuses because it is too soon takes it later."""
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

    def test_obstacle(self) -> None:
        """What can never follow is refused at once, in the words of `flip reload`."""
        world = self.changing(larger(3, 3), many=larger(5, 3))
        with self.assertRaises(ConfigError) as caught:
            world.roll_out("many")
        assert_that(str(caught.exception), contains_string("could form separate quorums"))
        assert_that(self.log.taken, empty())

    def test_last_one_counts(self) -> None:
        """A change of data alone does not wait until the one before it is everywhere."""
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
