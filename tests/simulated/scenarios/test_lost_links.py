"""A link over which peers have verified VIPs stops carrying frames, but keeps its carrier."""

from random import Random

from hamcrest import assert_that, empty, equal_to, has_entries, string_contains_in_order

from flip.addresses.peers.duplicates import SWEEP
from flip.base.alarms import AlarmCode
from flip.monitoring.reports.status import status
from flip.simulation import kernel
from tests.simulated.scenarios.peer_probe_case import (
    OTHER,
    SIX,
    VIP,
    PeerProbeCase,
    described,
    give_addresses,
)
from tests.simulated.steps import await_served
from tests.support.marks import first_tier

MARKS = [first_tier]

LIMIT = 45  # seconds for which health may be OK


class LostLinkTests(PeerProbeCase):
    def setUp(self):
        super().setUp()
        self.drops = lambda asker, address: False
        replies = kernel.replies

        def filtered(asker, address):
            return () if self.drops(asker.id, address) else replies(asker, address)

        self.patch(kernel, "replies", filtered)

    def alarms(self, id):
        troubles = status(self.world[id].running_node.parts)["troubles"]
        return [alarm for alarm in troubles if alarm["code"] == AlarmCode.ADDRESS_UNREACHABLE]

    def warning_nodes(self):
        return [id for id in self.world.machines if self.alarms(id)]

    def cut(self, description=None, drops=lambda asker, address: True, **options):
        """Cut the link just after a pass, and expect the warning on every node."""
        world = self.begin(description or described([VIP]), **options)
        world.run(31)
        self.drops = drops
        world.run(LIMIT)
        assert_that(self.warning_nodes(), equal_to(["n0", "n1", "n2"]))
        return world

    def assert_never_lost(self, seconds):
        addresses = self.world["n0"].running_node.parts.addresses
        for _ in range(seconds):
            self.stay_silent(1)
            assert_that(addresses.lost_paths(), empty())

    def test_warning_names_the_link_and_both_nodes_and_nothing_moves(self):
        for vip in (VIP, SIX):
            world = self.cut(described([vip]))
            names = string_contains_in_order("n1", "n0", vip, "eth0")
            for id in world.machines:
                assert_that(self.alarms(id)[0], has_entries(severity="warning", text=names))
            assert_that(world["n0"].held(), equal_to({vip}))
            self.drops = lambda asker, address: False
            world.run(SWEEP + 2)
            assert_that(self.warning_nodes(), empty())

    def test_uplink_without_a_control_address_is_reported(self):
        self.cut(prepare=lambda world: None)

    def test_unwatched_link_without_carrier_is_reported(self):
        world = self.begin(described([VIP], unwatched_links=["eth0"]))
        world.run(5)
        world["n0"].stack.set_link("eth0", up=False)
        world.run(LIMIT)
        assert_that(self.alarms("n0"))

    def test_many_vips_on_a_different_link_do_not_delay_the_warning(self):
        description = described([f"192.168.0.{number}" for number in range(10, 250)])
        second = described(["192.168.0.9"], interface="eth1")["cluster"]["system"]["ip"]
        description["cluster"]["system"]["second"] = second
        for id in ("n0", "n1"):
            description["servers"][id]["systems"] = ["ip", "second"]
        interfaces = ("eth0", "eth1")
        world = self.begin(description, prepare=lambda world: give_addresses(world, interfaces))
        world.run(20)
        self.asked.clear()
        world.run_until(lambda: ("n1", "192.168.0.9", "192.168.0.2") in self.asked, 200)
        self.drops = lambda asker, address: address.interface == "eth1"
        world.run(LIMIT)
        assert_that(self.warning_nodes(), equal_to(["n0", "n1", "n2"]))

    def test_standby_that_is_cut_off_is_reported_until_it_stops(self):
        world = self.cut(described([VIP], serving=3), lambda asker, address: asker == "n1")
        world["n1"].kill()
        world.run(LIMIT)
        assert_that(self.alarms("n0"), empty())

    def test_warning_follows_the_vip_to_the_former_verifier(self):
        """The operator may have drained the wrong node."""
        world = self.cut()
        self.inject("drain n0")
        world.run(20)
        assert_that([alarm["subject"] for alarm in self.alarms("n0")], equal_to(["n1"]))

    def test_restart_keeps_the_warning(self):
        world = self.cut()
        before = world["n0"].running_node
        self.inject("upgrade n0")
        world.run_until(lambda: world["n0"].node not in (None, before), 10)
        for _ in range(15):
            assert_that(self.alarms("n0"))
            world.run(1)

    def test_owner_that_has_lost_its_memory_learns_from_a_peer_that_the_link_has_worked(self):
        for serving in (2, 3):
            self.drops = lambda asker, address: False
            world = self.cut(described([VIP], serving=serving))
            self.drops = lambda asker, address, owner=world["n0"]: asker == "n0" or owner.held()
            world["n0"].kill()
            world.run(15)
            world["n0"].start()
            await_served(world, "n0", {VIP}, 10)
            world.run(20)
            assert_that(self.warning_nodes(), equal_to(["n0", "n1", "n2"]))

    def test_switching_the_probes_off_makes_all_nodes_forget_the_link(self):
        world = self.cut()
        self.change(described([VIP], peer_probes=False))
        world.run(5)
        self.change(described([VIP]))
        self.assert_never_lost(LIMIT)

    def test_warning_clears_when_a_change_ends_the_probing(self):
        for after in (described([VIP], peer_probes=False), described([VIP], serving=1)):
            self.drops = lambda asker, address: False
            world = self.cut()
            self.change(after)
            world.run(5)
            assert_that(self.warning_nodes(), empty())

    def test_peer_that_never_shared_the_link_raises_nothing(self):
        self.drops = lambda asker, address: asker == "n2"
        world = self.begin(described(serving=3))
        world.run(5)
        world["n1"].kill()
        self.assert_never_lost(90)

    def test_filtered_vip_is_not_a_lost_link(self):
        world = self.begin(described([VIP]))
        world.run(5)
        world["n0"].stack.filtered.add(VIP)
        world.run(LIMIT)
        assert_that(self.warning_nodes(), empty())

    def test_loss_of_a_fifth_in_each_direction_raises_nothing(self):
        rng = Random(1)
        self.drops = lambda asker, address: rng.random() > 0.8**2
        self.begin(described([OTHER]), prepare=lambda world: None)
        self.assert_never_lost(600)
        assert_that(self.verified(), equal_to({OTHER}))
