"""Nodes that run different configurations, temporarily or by mistake (R7)."""

from __future__ import annotations

import copy
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_key, less_than

from flip.allocation import plan
from flip.config import Config
from flip.simulation.distributions import Uniform
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    EXAMPLE_CONFIG,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
    larger,
)
from tests.simulated.scenarios.recorders import OutageTimer
from tests.simulated.steps import await_end
from tests.support.marks import first_tier
from tests.support.matchers import has_item, not_
from tests.support.samples import sampled

MARKS = [first_tier]

THREE = "192.168.0.3"


def changed(**changes: Any) -> dict[str, Any]:
    """Return the example configuration with different data, priorities or top-level settings."""
    description = copy.deepcopy(EXAMPLE_CONFIG)
    if "data" in changes:
        description["cluster"]["system"]["ip"]["data"] = changes.pop("data")
    for id, priority in changes.pop("priorities", {}).items():
        description["servers"][id]["priority"] = priority
    return description | changes


def planned(config: Config) -> dict[str, set[str]]:
    return {id: set(data) for id, data in plan(config)["ip"].items()}


class RollingChangeTests(ClusterTestCase):
    """An operator changes the file and restarts the nodes one by one."""

    def rolling_restart(self, world: World, description: dict[str, Any], *, clean: bool) -> Config:
        """Restart each node in turn with a new configuration, and return that configuration."""
        base = world.configure(description)
        for id in world.machines:
            machine = world[id]
            if clean:
                machine.leave()
                await_end(world, machine, 10)
            else:
                machine.kill()
                world.run(0.5)
            machine.start(world.configuration_of(id, base))
            world.run(6)
        return base

    def test_added_data_point_is_served_after_a_rolling_restart(self) -> None:
        for clean in (True, False):
            world = self.example_cluster()
            base = self.rolling_restart(
                world, changed(data=[TWO, ONE, THREE], config_version=1), clean=clean
            )
            self.await_holdings(world, planned(base))
            assert_that(is_converged(world), equal_to(True))
            assert_that(self.invariants.overlaps.longest, equal_to(0.0))

    def test_outdated_node_keeps_what_the_new_file_does_not_reassign(self) -> None:
        """Until its claims are known, the restarted node might hold anything. That blocks
        acquisitions, but does not make an owner yield.
        """
        for clean in (True, False):
            world = self.example_cluster()
            machine = world["flip1"]
            if clean:
                machine.leave()
                await_end(world, machine, 10)
            else:
                machine.kill()
                world.run(0.5)
            base = world.configure(changed(data=[TWO, ONE, THREE], config_version=1))
            machine.start(world.configuration_of("flip1", base))
            for _ in range(60):
                world.run(0.1)
                assert_that(holdings(world)["flip"], has_item(ONE), "\n".join(world.history))

    def test_removed_data_point_is_released_after_a_rolling_restart(self) -> None:
        """The release uses the recorded hooks (K5)."""
        for clean in (True, False):
            world = self.example_cluster()
            base = self.rolling_restart(world, changed(data=[ONE], config_version=1), clean=clean)
            self.await_holdings(world, planned(base))
            assert_that(holdings(world), equal_to({"flip": set(), "flip1": {ONE}, "flip2": set()}))

    def test_changed_priorities_swap_owners_without_overlap(self) -> None:
        for clean in (True, False):
            world = self.example_cluster()
            description = changed(priorities={"flip": 0, "flip1": 1}, config_version=1)
            base = self.rolling_restart(world, description, clean=clean)
            self.await_holdings(world, {"flip": {TWO}, "flip1": {ONE}, "flip2": set()})
            assert_that(planned(base), equal_to({"flip": {TWO}, "flip1": {ONE}, "flip2": set()}))
            assert_that(self.invariants.overlaps.longest, equal_to(0.0))

    def test_rolling_change_converges_without_config_version(self) -> None:
        world = self.example_cluster()
        base = self.rolling_restart(world, changed(data=[TWO, ONE, THREE]), clean=True)
        self.await_holdings(world, planned(base))
        world.run(5)
        assert_that(holdings(world), equal_to(planned(base)))


class DisagreementTests(ClusterTestCase):
    """The operator has not updated one node."""

    def disagreeing(self, forgotten: str, **changes: Any) -> World:
        """Start a cluster in which one node has the example file, and the others a newer one."""
        world = self.cluster()
        base = world.configure(changed(**changes))
        for id in world.machines:
            world[id].start(None if id == forgotten else world.configuration_of(id, base))
        return world

    def test_mismatch_alarm_names_the_peer_and_the_deciding_file(self) -> None:
        world = self.disagreeing("flip1", priorities={"flip": 0, "flip1": 1}, config_version=1)
        world.run(SETTLING)
        alarm = world["flip"].running_node.parts.reconciler.config_mismatch.alarm
        assert_that(alarm, contains_string("flip1"))
        assert_that(alarm, contains_string("this node's configuration"))
        alarm = world["flip1"].running_node.parts.reconciler.config_mismatch.alarm
        assert_that(alarm, contains_string("the other configuration"))

    def test_mismatch_alarm_clears_when_the_files_match_again(self) -> None:
        world = self.disagreeing("flip1", config_version=1, data=[TWO])
        world.run(SETTLING)
        base = world.configure(changed(config_version=1, data=[TWO]))
        world["flip1"].kill()
        world["flip1"].start(world.configuration_of("flip1", base))
        world.run(SETTLING)
        for machine in world.machines.values():
            assert_that(machine.running_node.parts.reconciler.config_mismatch.alarm, equal_to(""))

    def test_updated_node_serves_what_an_outdated_owner_cannot_acquire(self) -> None:
        world = self.disagreeing("flip1", config_version=1, data=[TWO])
        self.await_holdings(world, {"flip": {TWO}, "flip1": set(), "flip2": set()})

    def test_conflicting_files_never_leave_two_owners(self) -> None:
        """The two server orders name different owners for a data point (K3)."""
        for forgotten in ("flip", "flip1", "flip2"):
            for version in (0, 1):
                world = self.disagreeing(
                    forgotten, priorities={"flip": 0, "flip1": 1}, config_version=version
                )
                self.invariants.overlaps.limit = 0.2
                world.run(20)
                before = holdings(world)
                held = [datum for data in before.values() for datum in data]
                assert_that(len(held), equal_to(len(set(held))), f"{forgotten} {version}")
                for id in ("flip1", "flip"):
                    world[id].kill()
                    world.run(0.3)
                    world[id].start()
                    world.run(15)
                    held = [datum for data in holdings(world).values() for datum in data]
                    assert_that(len(held), equal_to(len(set(held))), f"{forgotten} {version} {id}")

    def test_higher_config_version_decides_the_placement(self) -> None:
        world = self.example_cluster()
        base = world.configure(changed(priorities={"flip": 0, "flip1": 1}, config_version=1))
        for id in ("flip", "flip2"):
            world[id].kill()
            world[id].start(world.configuration_of(id, base))
        world.run_until(lambda: TWO in world["flip"].held(), SETTLING)
        world.run(5)
        assert_that(TWO in world["flip1"].held(), equal_to(False))
        assert_that(self.invariants.overlaps.longest, less_than(0.2))


class ServersTests(ClusterTestCase):
    """Server lists that differ."""

    def test_unlisted_node_is_ignored_and_serves_nothing(self) -> None:
        description = copy.deepcopy(EXAMPLE_CONFIG)
        description["servers"]["unlisted"] = {"ip": "10.0.0.4", "port": 2200, "systems": ["ip"]}
        world = self.cluster(description)
        base = world.configure(EXAMPLE_CONFIG)
        for id in ("flip", "flip1", "flip2"):
            world[id].start(world.configuration_of(id, base))
        world["unlisted"].start()
        world.run(SETTLING)
        expected = ALL_ACTIVE | {"unlisted": set()}
        assert_that(holdings(world), equal_to(expected))
        roster = world["flip"].running_node.parts.membership.roster
        assert_that({member.id: member for member in roster}, not_(has_key("unlisted")))
        dropped = world["flip"].running_node.parts.membership.protocol.traffic[
            "dropped_UnknownSender"
        ]
        assert_that(dropped > 0, equal_to(True))


class AddingTests(ClusterTestCase):
    """Adding a server in the documented order: the new one first, then the others one by one."""

    def add(self, count: int, pause: float, boot: float) -> float:
        """Add a server to `count` that serve two data points each; return the longest outage.

        :param pause: seconds between steps.
        :param boot: seconds that a process needs to start.
        """
        data = [f"d{number}" for number in range(2 * count)]
        world = self.cluster(larger(count + 1, len(data), config_version=1))
        former = world.configure(larger(count, len(data)))
        for machine in world.machines.values():
            machine.hooks.duration = Uniform(
                0.025, 0.025
            )  # so that only a wait can exceed the bound
        *others, new = world.machines
        for id in others:
            world[id].start(world.configuration_of(id, former))
        world.run_until(lambda: sum(map(len, holdings(world).values())) == len(data), SETTLING)
        outages = OutageTimer(world, data)
        world.observe(outages)
        world[new].start()
        world.run(pause)
        for id in others:
            world[id].leave()
            await_end(world, world[id], 10)
            world.run(boot)
            world[id].start(world.configuration_of(id))
            world.run_until(
                lambda id=id: world[id].running_node.parts.reconciler.readiness.open, SETTLING
            )
            world.run(pause)
        self.await_holdings(world, planned(world.base))
        return outages.longest

    @sampled((2, 3), small=(2,))
    def test_adding_a_server_interrupts_no_longer_than_a_handover(self, counts) -> None:
        """This holds at any pace, and on a slow host."""
        for count in counts:
            for pause, boot in ((0.0, 0.5), (3.0, 0.5), (1.0, 4.0)):
                longest = self.add(count, pause, boot)
                assert_that(longest, less_than(0.1), f"{count} servers, {pause} s, {boot} s")
