"""Nodes that share a host leave each other's VIPs alone when they clean up (R4)."""

from __future__ import annotations

from itertools import product

from hamcrest import assert_that, empty, equal_to, has_item

from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.case import ALL_ACTIVE, FLIP1_DOWN, ONE, TWO, ClusterTestCase, system
from tests.support.marks import first_tier

MARKS = [first_tier]


class CohostTests(ClusterTestCase):
    """The machines only believe that they share a host, so the tests check the hook calls."""

    def setUp(self):
        self.patch(SimulatedHost, "has_address", lambda host, ip: True)

    def started(self, description):
        world = self.cluster(description)
        world.start()
        self.await_holdings(world, ALL_ACTIVE)
        return world

    def downs(self, world, id):
        return [datum for _, event, datum in world[id].hooks.runs if event == "down"]

    def test_first_start_runs_no_cleanup(self):
        """A cleanup would race with the owner's `alive`."""
        world = self.started(system())
        assert_that(self.downs(world, "flip") + self.downs(world, "flip1"), empty())

    def test_returning_node_does_not_clean_up_a_cohosts_vip(self):
        """Either its state database names the VIP, or it has no database."""
        for exclusive, disk in product((False, True), repeat=2):
            world = self.started(system(exclusive=exclusive, failback="manual"))
            world.run(1)
            world["flip1"].kill()
            world["flip1"].resources.cease(
                ("ip", TWO)
            )  # on one host, it becomes the peer's address
            self.await_holdings(world, FLIP1_DOWN, 60)
            if not disk:
                world["flip1"].lose_disk()
            world["flip1"].hooks.runs.clear()
            world["flip1"].start()
            world.run(3)
            assert_that(self.downs(world, "flip1"), empty())

    def test_postponed_cleanup_runs_once_the_vip_has_left_the_host(self):
        description = system()
        description["servers"]["flip2"]["systems"] = ["ip"]
        self.patch(
            SimulatedHost,
            "has_address",
            lambda host, ip: ip != "10.0.0.3" or ip == host._machine.address,
        )
        world = self.cluster(description)
        world.start()
        world.run(3)
        (vip,) = world["flip1"].held()
        assert_that([one for one in self.downs(world, "flip") if one == vip], empty())
        world["flip"].running_node.parts.reconciler.failback.drain()
        world["flip1"].leave()
        world.run(3)
        assert_that(self.downs(world, "flip"), has_item(vip))

    def test_early_stop_releases_the_recorded_vip(self):
        """The node has not heard from its peer yet, and cannot wait."""
        world = self.started(system())
        world.run(1)
        for id in ("flip", "flip1", "flip2"):
            world[id].kill()
        world["flip1"].start()
        world.run(0.1)
        world["flip1"].leave()
        world.run(3)
        assert_that(self.downs(world, "flip1"), equal_to([TWO]))

    def test_different_interface_or_unknown_hook_is_cleaned_up_as_usual(self):
        other_interface = system()
        other_interface["servers"]["flip1"]["config"] = {"interface": "eth1"}
        for description in (other_interface, system(down="other")):
            assert_that(self.downs(self.started(description), "flip1"), has_item(ONE))

    def test_peer_that_a_reload_adds_to_the_system_becomes_a_cohost(self):
        world = self.started(system())
        cohosts = world["flip"].running_node.parts.reconciler.cluster_view.cohosts
        assert_that(cohosts.of("ip"), equal_to(["flip1"]))
        description = system()
        description["servers"]["flip2"]["systems"] = ["ip"]
        world.reload("flip", world.configure(description))
        assert_that(cohosts.of("ip"), equal_to(["flip1", "flip2"]))
