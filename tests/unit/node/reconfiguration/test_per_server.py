"""Changes to per-server settings and to a system's order, on simulated nodes."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item

from tests.simulated.scenarios.case import holdings, larger
from tests.support import phrases
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    with_servers,
    with_system,
)

ENS3 = {"config": {"interface": "ens3"}}


class OverrideTests(ReconfigurationCase):
    def interfaces(self, id):
        return {one.interface for one, found in self.world[id].stack.dump().items() if found.marked}

    def test_override_moves_only_its_servers_address(self):
        """The server releases that address when it is removed."""
        world = self.running(addresses())
        file = with_servers(self.file, n1=ENS3)
        assert_that(
            self.apply(file)["changes"],
            equal_to(['servers.n1.config.interface: (not set) -> "ens3"']),
        )
        assert_that([*map(self.interfaces, ("n0", "n1"))], equal_to([{"eth0"}, {"ens3"}]))
        self.apply(with_servers(file, n1=None))
        world.run_until(lambda: len(self.served()) == 2 and not self.interfaces("n1"), 10)

    def test_review_checks_each_servers_own_interface(self):
        world = self.running(addresses(2))
        for machine in world.machines.values():
            machine.faults.lacks.add("ens3")
        answer = self.apply(with_servers(self.file, n1=ENS3), dry=True)
        assert_that(answer["refusals"], empty())
        assert_that(answer["doubts"], has_item(contains_string('n1 cannot serve ip: interface "e')))
        error = self.refused(self.apply, with_servers(self.file, n0=ENS3, n1=ENS3))
        assert_that(error, contains_string(phrases.UNSERVABLE))

    def test_omitting_the_interface_requires_a_host_that_can_detect_it(self):
        world = self.running(with_system(addresses(2), exclusive=True, **ENS3))
        detected = with_system(self.file, config={})
        for machine in world.machines.values():
            machine.faults.lacks.add("eth0")
        assert_that(
            self.refused(self.apply, detected), contains_string("no interface has a subnet")
        )
        world["n0"].faults.lacks.clear()
        self.apply(detected)
        world.run_until(lambda: len(holdings(world)["n0"]) == 2, 30)
        assert_that([*map(self.interfaces, ("n0", "n1"))], equal_to([{"eth0"}, set()]))
        assert_that(self.alarms("n1"), has_item("interface-undetected"))


class OrderTests(ReconfigurationCase):
    def test_failover_follows_the_order(self):
        world = self.running(with_system(larger(3, 1), type="failover", order=["n2", "n1"]))
        assert_that(holdings(world)["n2"], equal_to({"d0"}))
        world["n2"].reboot()
        self.await_holdings(world, {"n0": set(), "n1": {"d0"}, "n2": set()})

    def test_new_order_reassigns_shards_and_skips_unjoined_servers(self):
        world = self.running()
        file = with_servers(self.file, n3={"ip": "10.0.0.4", "port": 2200, "systems": ["ip"]})
        self.apply(with_system(file, order=["n3", "n2", "n1"]))
        self.await_holdings(world, {"n2": {"d0"}, "n1": {"d1"}, "n0": {"d2"}})
