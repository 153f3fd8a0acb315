"""Virtual MACs in the simulator: only the owner has the macvlan."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, empty, equal_to

from flip.simulation.faults import read
from flip.simulation.faults.schedule import schedule_faults
from flip.simulation.world import World
from tests.cluster.case import ONE, SETTLING, TWO, ClusterTestCase, at_rest, system
from tests.cluster.test_restart import Changes

MAC, OTHER = "00:00:5e:00:01:33", "00:00:5e:00:01:34"


def described(mac: str | bool = MAC, **settings: Any) -> dict[str, Any]:
    """The story with a failover system of addresses."""
    config = {"interface": "eth0", "virtual_mac": mac}
    description = system(provider="address", type="failover", config=config, **settings)
    for hook in ("alive", "down"):
        del description["cluster"]["system"]["ip"][hook]
    return description


def macs(world: World) -> list[tuple[str, str]]:
    """Each macvlan, as its machine and its MAC address."""
    return [
        (id, link.mac.hex(":"))
        for id, machine in sorted(world.machines.items())
        for link in machine.stack.links.values()
        if link.lower is not None
    ]


class VirtualMacTests(ClusterTestCase):
    """flip1 is the default owner, and flip the next."""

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
                world[id].held() == {ONE, TWO} and macs(world) == list(macvlans) and at_rest(world)
            ),
            3 * SETTLING,
        )

    def test_parent_down_and_deleted(self) -> None:
        """The MAC address moves to the next owner, and back."""
        stack = self.begin()["flip1"].stack
        for damage, repair in (
            (lambda: stack.set_link("eth0", up=False), lambda: stack.set_link("eth0", up=True)),
            (lambda: stack.pull_out("eth0"), lambda: stack.plug_in("eth0")),
        ):
            damage()
            self.world.await_served("flip", {ONE, TWO}, SETTLING)
            repair()
            self.await_owner("flip1", ("flip1", MAC))

    def test_exclusive_killed(self) -> None:
        """The kernel expires the addresses, and the next start deletes the empty macvlan."""
        world = self.begin(exclusive=True)
        world["flip1"].kill()
        self.await_owner("flip", ("flip", MAC), ("flip1", MAC))
        assert_that(world["flip1"].held(), empty())
        world["flip1"].lose_disk()
        world.start("flip1")
        world.run_until(lambda: macs(world) == [("flip", MAC)], 1)

    def test_changed_live(self) -> None:
        """A new, a removed and an added MAC address take effect, and leave nothing behind."""
        world = self.begin()
        for mac in (OTHER, False, MAC):
            base = world.configure(described(mac))
            for id in world.machines:
                world.offer(id, base)
            self.await_owner("flip1", *([("flip1", mac)] if mac else []))

    def test_restart(self) -> None:
        """A graceful restart keeps the macvlan and its addresses."""
        world = self.begin()
        world.run(10)
        links, changes = dict(world["flip1"].stack.links), Changes(world)
        schedule_faults(world, [read(f"upgrade flip1@{world.now + 0.01:.3f}")])
        world.run(SETTLING)
        assert_that([changes.seen, world["flip1"].stack.links], equal_to([[], links]))
