"""Clusters with VIPs, and the base class of tests that plant a fault in them."""

from hamcrest import assert_that

from flip.kernel.interface import Address
from flip.simulation.world import Violation
from tests.simulated.scenarios.case import ClusterTestCase, system


def vip_config(**settings: object) -> dict[str, object]:
    """Return the example configuration with the address provider in place of hooks."""
    described = system(provider="address", **settings)
    for event in ("alive", "down"):
        del described["cluster"]["system"]["ip"][event]
    return described


def address(datum: str) -> Address:
    """Return the kernel address of a data point."""
    return Address("eth0", datum, 32)


def vips(**config):
    return vip_config(config={"interface": "eth0", **config})


class PlantedFaultCase(ClusterTestCase):
    def begin(self, description):
        self.world = world = self.cluster(description)
        world.start()
        world.run(5)
        return world

    def change(self, description, *ids):
        """Give these machines, or all, a newer configuration."""
        world = self.world
        base = world.configure(description | {"config_version": len(world.configurations)})
        for id in ids or world.machines:
            (world.reload if world[id].node else world.offer)(id, base)

    def assert_violated(self, expected, action, *arguments):
        violation = self.assertRaises(Violation, action, *arguments)
        self.flushLoggedErrors(Violation)  # a node may have caught it first
        assert_that(violation, expected)
