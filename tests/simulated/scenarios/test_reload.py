"""Nodes that switch to a different configuration at run time."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_inanyorder, equal_to, less_than

from flip.monitoring.reports.status import status
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, holdings, larger
from tests.simulated.scenarios.recorders import OutageTimer
from tests.simulated.scenarios.reload_case import ReloadTestCase, planned
from tests.simulated.steps import await_end
from tests.support.marks import first_tier, quick
from tests.support.matchers import has_item

MARKS = [first_tier]


@quick
class DataTests(ReloadTestCase):
    """Data points that are added, removed or changed."""

    def change(self, before: dict[str, Any], after: dict[str, Any]) -> list[tuple[str, str, str]]:
        """Switch from one file to another, and return the hooks that ran."""
        world = self.running(before)
        ran = len(self.hooks(world))
        base = self.reload(world, after)
        self.await_holdings(world, planned(base))
        world.run(5)
        assert_that(holdings(world), equal_to(planned(base)))
        return self.hooks(world)[ran:]

    def test_added_data_point_is_acquired_once_and_cleaned_up_elsewhere(self) -> None:
        assert_that(
            self.change(larger(3, 6), larger(3, 7, config_version=1)),
            contains_inanyorder(("n0", "alive", "d6"), ("n1", "down", "d6"), ("n2", "down", "d6")),
        )

    def test_removed_data_point_is_released_only_by_its_owner(self) -> None:
        assert_that(
            self.change(larger(3, 7), larger(3, 6, config_version=1)),
            equal_to([("n0", "down", "d6")]),
        )

    def test_changed_config_releases_and_reacquires_the_data_point(self) -> None:
        after = larger(3, 6)
        after["cluster"]["system"]["ip"]["data"][4] = {"id": "d4", "config": {"interface": "b"}}
        assert_that(
            self.change(larger(3, 6), after),
            equal_to([("n1", "down", "d4"), ("n1", "alive", "d4")]),
        )

    def test_changed_alive_program_runs_once_per_held_data_point(self) -> None:
        after = larger(3, 3)
        after["cluster"]["system"]["ip"]["alive"] = "other"
        world = self.running(larger(3, 3))
        ran = len(self.hooks(world))
        self.reload(world, after)
        world.run(5)
        expected = [(f"n{n}", "alive", f"d{n}") for n in range(3)]
        assert_that(self.hooks(world)[ran:], equal_to(expected))

    def test_remaining_owner_of_a_former_replica_reannounces(self) -> None:
        """Rule R6."""
        before = larger(3, 3)
        before["cluster"]["system"]["ip"]["type"] = "replicate"
        self.change(before, larger(3, 3, config_version=1))
        owners = {datum: id for (_, datum), id in self.invariants.neighbours.pointing.items()}
        assert_that(owners, equal_to({"d0": "n0", "d1": "n1", "d2": "n2"}))

    def test_changed_timing_settings_run_no_hook(self) -> None:
        after = larger(3, 6, gossip_interval=200, ping_timeout=400)
        after["cluster"]["system"]["ip"] |= {"hook_timeout": 3000, "delay": 100}
        assert_that(self.change(larger(3, 6), after), equal_to([]))


class ServerTests(ReloadTestCase):
    """Servers that are added or removed."""

    def test_adding_a_server_interrupts_no_longer_than_a_handover(self) -> None:
        world = self.cluster(larger(4, 8, config_version=1))
        former = world.configure(larger(3, 8))
        for id in former.servers:
            world[id].start(world.configuration_of(id, former))
        self.await_holdings(world, planned(former) | {"n3": set()})
        world.run(3)
        outages = OutageTimer(world, [f"d{n}" for n in range(8)])
        world.observe(outages)
        for id in former.servers:
            world.reload(id, world.base)
            world.run(0.1)
        world.run(3)
        world["n3"].start()
        self.await_holdings(world, planned(world.base))
        world.run(5)
        self.expect(world, planned(world.base))
        assert_that(outages.longest, less_than(0.1))

    def test_removing_a_stopped_server_interrupts_no_longer_than_a_handover(self) -> None:
        world = self.running(larger(4, 8))
        world["n3"].leave()
        await_end(world, world["n3"], 10)
        world.run(5)
        outages = OutageTimer(world, [f"d{n}" for n in range(8)])
        world.observe(outages)
        base = world.configure(larger(3, 8, config_version=1))
        for id in base.servers:
            world.reload(id, base)
            world.run(0.1)
        self.await_holdings(world, planned(base) | {"n3": set()})
        assert_that(outages.longest, less_than(0.1))


class SystemTests(ReloadTestCase):
    """Systems that are added or removed, or change their mode."""

    def two(self, **other: Any) -> dict[str, Any]:
        """Return a configuration with a second system, `job`."""
        description = larger(3, 3, config_version=1)
        hooks = {"alive": "up", "down": "off", "type": "failover", "data": ["x", "y"]}
        description["cluster"]["system"]["job"] = hooks | other
        for server in description["servers"].values():
            server["systems"] = ["ip", "job"]
        return description

    def serving(self, world: World) -> list[str]:
        """Return the data points of `job`, once for each node that serves them."""
        return sorted(datum for id in world.machines for datum in world[id].held("job"))

    def test_added_system_is_served_and_a_removed_one_forgotten(self) -> None:
        world = self.running(larger(3, 3))
        self.reload(world, self.two())
        world.run_until(lambda: self.serving(world) == ["x", "y"], SETTLING)
        self.reload(world, larger(3, 3, config_version=2))
        world.run_until(lambda: self.serving(world) == [], SETTLING)
        world.run(1)
        for machine in world.machines.values():
            assert_that([*machine.running_node.parts.reconciler.systems], equal_to(["ip"]))
            assert_that(machine.running_node.parts.config, equal_to(machine.config))
        self.expect(world, planned(world.base))

    def test_surplus_replicas_are_reported_as_released_not_unserved(self) -> None:
        world = self.running(self.two(type="replicate"))
        self.reload(world, self.two() | {"config_version": 2})
        world.run(15)
        assert_that(self.serving(world), equal_to(["x", "y"]))
        for machine in world.machines.values():
            events = machine.running_node.parts.journal.events(100)
            kinds = {event.kind for event in events if event.about.system == "job"}
            assert_that(kinds & {"released", "unserved"}, equal_to({"released"}))

    def assert_status_of_removed(self, **other: Any) -> None:
        """Remove the system while its `down` hook fails, and check the owner's status."""
        world = self.running(self.two(**other))
        world.run_until(lambda: self.serving(world) == ["x", "y"], SETTLING)
        world["n0"].faults.failing_hooks.add(("down", "x"))
        self.reload(world, larger(3, 3, config_version=2))
        world.run(2)
        answer = status(world["n0"].running_node.parts)
        assert_that(list(answer["systems"]["job"]["failed"]), equal_to(["x"]))
        assert_that([one["code"] for one in answer["troubles"]], has_item("release-failed"))

    def test_status_shows_a_removed_system_until_it_is_released(self) -> None:
        self.assert_status_of_removed()

    def test_status_shows_a_removed_exclusive_system_until_released(self) -> None:
        self.assert_status_of_removed(exclusive=True)

    def test_system_becomes_exclusive_and_back_without_two_owners(self) -> None:
        world = self.running(self.two())
        for version, exclusive in ((2, True), (3, False)):
            changed = self.two(exclusive=exclusive) | {"config_version": version}
            self.reload(world, changed)
            world.run(10)
            assert_that(self.serving(world), equal_to(["x", "y"]), "\n".join(world.history))
            grants = [*world["n0"].running_node.parts.lease_client.permits]
            assert_that(grants, equal_to(["job"] if exclusive else []))
