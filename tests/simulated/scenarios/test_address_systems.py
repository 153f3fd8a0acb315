"""Address systems that are added or changed at run time, and large ones."""

from __future__ import annotations

import copy
from collections import Counter
from dataclasses import replace
from itertools import count, islice, permutations
from typing import Any

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local.holding import Holding
from flip.reconciler.per_system.decision import Step
from flip.reconciler.per_system.situations import Situations
from flip.simulation.world import World
from tests.simulated.campaign.clusters import crowded
from tests.simulated.campaign.generator import CHANGING, generate
from tests.simulated.laws import changes, states
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import ADDRESSES, system
from tests.support.marks import quick
from tests.support.samples import sampled


class SecondSystemTests(SynchronousTestCase):
    """A second address system alongside an existing one."""

    def test_address_system_added_by_reload_is_served(self) -> None:
        servers = {f"n{n}": {"ip": f"10.0.0.{n + 1}", "port": 2200} for n in range(3)}
        systems: dict[str, Any] = {"one": ADDRESSES | {"data": ["192.0.2.1"]}}
        description = {"key": "secret", "servers": servers, "cluster": {"system": systems}}
        for server in servers.values():
            server["systems"] = ["one"]
        world = World(description)
        self.addCleanup(world.close)
        world.start()
        world.run(8)
        changed = copy.deepcopy(description)
        changed["cluster"]["system"]["two"] = ADDRESSES | {"data": ["192.0.2.2"]}
        for server in changed["servers"].values():
            server["systems"] = ["one", "two"]
        base = world.configure(changed)
        for id in servers:
            world.offer(id, base)
        world.run(8)
        served = sorted(point for id in servers for point in world[id].resources.served)
        assert_that(served, equal_to([("one", "192.0.2.1"), ("two", "192.0.2.2")]))


class LargeSystemTests(SynchronousTestCase):
    """Hundreds of addresses."""

    @sampled(4, small=1)
    def test_cached_decisions_match_individual_ones(self, plays) -> None:
        """The cache also answers more than nine of ten requests."""
        step, calls = Situations.step, Counter()

        def compared(now: Situations, datum: str, holding: Holding) -> Step:
            known = len(now._steps)
            found = step(now, datum, holding)
            calls.update(asked=1, decided=len(now._steps) - known)
            assert_that(found, equal_to(step(replace(now, _steps={}), datum, holding)))
            return found

        self.patch(Situations, "step", compared)
        schedules = (generate(seed) for seed in count(CHANGING))
        provided = (one for one in schedules if "provider" in one.config["cluster"]["system"]["s"])
        for schedule in islice(provided, plays):
            play(replace(schedule, config=crowded(schedule.config)))
        assert_that(0 < 10 * calls["decided"] < calls["asked"], str(calls))


@quick
class InterfaceTests(SynchronousTestCase):
    """The `interface` of a held address is either named or detected; detection finds eth0."""

    def changed(self, before, after):
        """Return the interfaces that have the address afterwards, and the releases on its owner."""
        files = [
            system(provider="address", type="failover", data=["192.0.2.1"], config=config)
            for config in (before, after)
        ]
        for file in files:
            del file["cluster"]["system"]["ip"]["alive"], file["cluster"]["system"]["ip"]["down"]
        world = states.State(0, files[0], ()).world()
        self.addCleanup(world.close)
        world.run(3)
        owner = world["flip1"]
        owner.hooks.runs.clear()
        changes.apply(world, "flip", files[1])
        world.run(3)
        interfaces = [one.interface for one in owner.stack.dump() if one.ip == "192.0.2.1"]
        return interfaces, [run for run in owner.hooks.runs if run[1] == "down"]

    def test_naming_or_detecting_the_same_interface_releases_nothing(self):
        for before, after in permutations([{"interface": "eth0"}, {}]):
            assert_that(self.changed(before, after), equal_to((["eth0"], [])))

    def test_address_moves_to_a_different_interface_without_release(self):
        assert_that(self.changed({"interface": "eth1"}, {}), equal_to((["eth0"], [])))
        assert_that(self.changed({}, {"interface": "eth1"}), equal_to((["eth1"], [])))
