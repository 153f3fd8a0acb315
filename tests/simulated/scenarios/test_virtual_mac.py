"""Virtual MACs in the simulator: only the owner has the macvlan."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, empty, equal_to

from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.world import World
from tests.simulated.scenarios.case import ONE, SETTLING, TWO, ClusterTestCase, is_converged, system
from tests.simulated.scenarios.recorders import Changes
from tests.simulated.steps import await_served
from tests.support.marks import quick

MARKS = [quick]

MAC, OTHER = "00:00:5e:00:01:33", "00:00:5e:00:01:34"


def described(mac: str | bool = MAC, **settings: Any) -> dict[str, Any]:
    """Return the example configuration with a failover system of addresses."""
    config = {"interface": "eth0", "virtual_mac": mac}
    description = system(provider="address", type="failover", config=config, **settings)
    for hook in ("alive", "down"):
        del description["cluster"]["system"]["ip"][hook]
    return description


def macs(world: World) -> list[tuple[str, str]]:
    """Return the machine and the MAC address of each macvlan."""
    return [
        (id, link.mac.hex(":"))
        for id, machine in sorted(world.machines.items())
        for link in machine.stack.links.values()
        if link.lower is not None
    ]


class VirtualMacTests(ClusterTestCase):
    """flip1 is the default owner, and flip the next owner."""

    def begin(self, **settings: Any) -> World:
        self.world = self.cluster(described(**settings))
        self.world.start()
        self.await_owner("flip1", ("flip1", MAC))
        return self.world

    def await_owner(self, id: str, *macvlans: tuple[str, str]) -> None:
        """Wait until a machine serves both addresses, and exactly these macvlans exist."""
        world = self.world
        world.run_until(
            lambda: (
                world[id].held() == {ONE, TWO}
                and macs(world) == list(macvlans)
                and is_converged(world)
            ),
            3 * SETTLING,
        )

    def test_mac_moves_away_and_back_when_the_parent_link_fails(self) -> None:
        stack = self.begin()["flip1"].stack
        for damage, repair in (
            (lambda: stack.set_link("eth0", up=False), lambda: stack.set_link("eth0", up=True)),
            (lambda: stack.pull_out("eth0"), lambda: stack.plug_in("eth0")),
        ):
            damage()
            await_served(self.world, "flip", {ONE, TWO}, SETTLING)
            repair()
            self.await_owner("flip1", ("flip1", MAC))

    def test_next_start_deletes_the_empty_macvlan_of_a_killed_daemon(self) -> None:
        """The kernel has expired the addresses by then."""
        world = self.begin(exclusive=True)
        world["flip1"].kill()
        self.await_owner("flip", ("flip", MAC), ("flip1", MAC))
        assert_that(world["flip1"].held(), empty())
        world["flip1"].lose_disk()
        world.start("flip1")
        world.run_until(lambda: macs(world) == [("flip", MAC)], 1)

    def test_live_mac_changes_take_effect_and_leave_nothing_behind(self) -> None:
        world = self.begin()
        for mac in (OTHER, False, MAC):
            base = world.configure(described(mac))
            for id in world.machines:
                world.offer(id, base)
            self.await_owner("flip1", *([("flip1", mac)] if mac else []))

    def test_graceful_restart_keeps_the_macvlan_and_its_addresses(self) -> None:
        world = self.begin()
        world.run(10)
        links, changes = dict(world["flip1"].stack.links), Changes(world)
        schedule_faults(world, [read(f"upgrade flip1@{world.now + 0.01:.3f}")])
        world.run(SETTLING)
        assert_that([changes.seen, world["flip1"].stack.links], equal_to([[], links]))
