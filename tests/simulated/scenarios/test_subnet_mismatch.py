"""A node warns about a VIP that is in a subnet of a peer, but in none of its own host."""

from ipaddress import ip_network

from hamcrest import assert_that, empty, equal_to

from flip.addresses.diagnosis.subnet_mismatch import SETTLING
from flip.cluster.wire.subnets import MAX_SUBNETS, decode_subnets
from flip.kernel.interface import Address
from flip.simulation.kernel import SimulatedKernel
from tests.simulated.scenarios.peer_probe_case import VIP, PeerProbeCase, described
from tests.simulated.steps import await_served

LATER = SETTLING + 6
INSIDE = Address("eth0", "192.168.0.2", 24)


def two_subnets(world):
    world["n0"].stack.configure(Address("eth0", "192.168.0.1", 24), Address("eth0", "fd00::1", 64))
    world["n1"].stack.configure(Address("eth0", "192.168.1.2", 24), Address("eth0", "fd01::2", 64))


class SubnetMismatchTests(PeerProbeCase):
    def setUp(self):
        super().setUp()

        def watch_settings(kernel, changed):
            def poll():
                if kernel._running:
                    watch_settings(kernel, changed)
                    changed()

            kernel._reactor.callLater(2, poll)

        self.patch(SimulatedKernel, "watch_settings", watch_settings)

    def run_with(self, vip, seconds):
        world = self.begin(described([vip]), prepare=two_subnets)
        world.run(seconds)
        return world

    def record(self):
        return self.world["n0"].running_node.parts.membership.own.record

    def reports(self):
        return [
            (id, event.kind)
            for id, machine in self.world.machines.items()
            for event in machine.running_node.journal.events_after(0, 1000)
            if event.about.code == "subnet-mismatch"
        ]

    def test_standby_warns_once_through_restarts_until_it_has_the_subnet(self):
        world = self.run_with(VIP, LATER)
        for id in ("n0", "n1"):
            self.inject(f"upgrade {id}")
            world.run(15)
        assert_that(self.reports(), equal_to([("n1", "alarm")]))
        world["n1"].stack.configure(INSIDE)
        world.run(LATER)
        assert_that(self.reports()[1:], equal_to([("n1", "alarm-ended")]))

    def test_ipv6_vip_still_moves_and_its_removal_ends_the_alarm(self):
        world = self.run_with("fd00::101", LATER)
        self.inject("drain n0")
        await_served(world, "n1", {"fd00::101"}, 10)
        self.change(described(["fd00::101"], serving=1))
        world.run(10)
        assert_that(self.reports(), equal_to([("n1", "alarm"), ("n1", "alarm-ended")]))

    def test_prefix_lengths_and_routes_hide_nothing(self):
        for description in (
            described([f"{VIP}/24"]),
            described(["fd00::101/64"]),
            described([VIP, "10.98.0.1/29"]),
            described([VIP], routes=["10.55.0.0/24 dev eth0"]),
        ):
            world = self.begin(description, prepare=two_subnets)
            world.run(LATER)
            assert_that(self.reports(), equal_to([("n1", "alarm")]))
            assert_that(self.record().subnets, equal_to(b""))  # it would affect eligibility

    def test_record_omits_link_local_subnets_and_those_of_other_interfaces(self):
        own = Address("eth0", "fe80::1", 64), Address("eth1", "172.17.0.1", 16), INSIDE
        description = described(["fe80::101/64", "172.17.5.5/24"])
        systems = description["cluster"]["system"]
        systems["other"] = systems["ip"] | {"data": ["10.9.0.1"], "config": {"interface": "eth1"}}
        description["servers"]["n0"]["systems"] = [*systems]
        self.begin(description, prepare=lambda world: world["n0"].stack.configure(*own))
        assert_that(self.record().other_subnets, equal_to(b""))

    def test_other_subnets_get_the_remaining_room_in_the_record(self):
        numbers = range(1, MAX_SUBNETS + 1)
        own = INSIDE, *(Address("eth0", f"fd00:{number}::1", 64) for number in numbers)
        description = described([VIP, *(f"fd00:{number}::101/64" for number in numbers)])
        self.begin(description, prepare=lambda world: world["n0"].stack.configure(*own))
        expected = {ip_network(f"fd00:{number}::/64") for number in numbers[:-1]}
        assert_that(decode_subnets(self.record().other_subnets), equal_to(expected))

    def test_late_address_is_quiet(self):
        world = self.run_with(VIP, 20)
        world["n1"].stack.configure(INSIDE)
        world.run(20)
        assert_that(self.reports(), empty())

    def test_link_that_is_down_or_has_no_route_is_not_reported_twice(self):
        world = self.run_with(VIP, 0)
        world["n1"].stack.set_link("eth0", up=False)
        world.run(LATER)
        self.patch(SimulatedKernel, "has_route", lambda kernel, *_: kernel._machine.id != "n1")
        world["n1"].stack.set_link("eth0", up=True)
        world.run(LATER)
        assert_that(self.reports(), empty())
