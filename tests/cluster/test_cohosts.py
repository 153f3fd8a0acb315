"""Nodes that share a host leave each other's VIPs alone when they clean up (R4)."""

from __future__ import annotations

from itertools import product

from hamcrest import assert_that, empty, equal_to, has_item

from flip.simulation.host import SimulatedHost
from tests.cluster.case import ALL_ACTIVE, FLIP1_DOWN, ONE, TWO, ClusterTestCase, system


class CohostTests(ClusterTestCase):
    """The machines only believe that they are one host, so the hook calls are judged."""

    def setUp(self):
        self.patch(SimulatedHost, "has_address", lambda host, ip: True)

    def started(self, description):
        world = self.cluster(description)
        world.start()
        self.await_holdings(world, ALL_ACTIVE)
        return world

    def downs(self, world, id):
        return [datum for _, event, datum in world[id].runs if event == "down"]

    def test_first_start(self):
        """A cleanup would race with the owner's `alive`."""
        world = self.started(system())
        assert_that(self.downs(world, "flip") + self.downs(world, "flip1"), empty())

    def test_return(self):
        """Its own record names the VIP, or it has no record at all."""
        for exclusive, disk in product((False, True), repeat=2):
            world = self.started(system(exclusive=exclusive, failback="manual"))
            world.run(1)
            world["flip1"].kill()
            world["flip1"].cease(("ip", TWO))  # on one host, it becomes the peer's address
            self.await_holdings(world, FLIP1_DOWN, 60)
            if not disk:
                world["flip1"].lose_disk()
            world["flip1"].runs.clear()
            world["flip1"].start()
            world.run(3)
            assert_that(self.downs(world, "flip1"), empty())

    def test_cleanup_is_only_postponed(self):
        """It runs once the VIP has left the host."""
        description = system()
        description["servers"]["flip2"]["systems"] = ["ip"]
        self.patch(SimulatedHost, "has_address", lambda host, ip: ip != "10.0.0.3")
        world = self.cluster(description)
        world.start()
        world.run(3)
        (vip,) = world["flip1"].held()
        assert_that([one for one in self.downs(world, "flip") if one == vip], empty())
        world["flip"].running_node.parts.reconciler.failback.drain()
        world["flip1"].leave()
        world.run(3)
        assert_that(self.downs(world, "flip"), has_item(vip))

    def test_stop_before_the_peer_is_heard(self):
        """A node cannot wait then, and releases what its own record names."""
        world = self.started(system())
        world.run(1)
        for id in ("flip", "flip1", "flip2"):
            world[id].kill()
        world["flip1"].start()
        world.run(0.1)
        world["flip1"].leave()
        world.run(3)
        assert_that(self.downs(world, "flip1"), equal_to([TWO]))

    def test_own_resources(self):
        """A different interface, or a hook that flip does not know, is cleaned up as anywhere."""
        elsewhere = system()
        elsewhere["servers"]["flip1"]["config"] = {"interface": "eth1"}
        for description in (elsewhere, system(down="other")):
            assert_that(self.downs(self.started(description), "flip1"), has_item(ONE))
