"""A node without a route for replies serves only if no other node can."""

from hamcrest import assert_that, empty, equal_to, has_item
from twisted.internet.defer import succeed

from flip.kernel.interface import Address
from flip.monitoring.reports.status import status
from flip.simulation.kernel import SimulatedKernel
from tests.simulated.scenarios.peer_probe_case import VIP, PeerProbeCase, described
from tests.simulated.steps import await_served

GLOBAL_SIX = "fd00::101"


def address_peer(world):
    """Give only n1 addresses in the subnets of the VIPs."""
    world["n1"].stack.configure(Address("eth0", "192.168.0.2", 24), Address("eth0", "fd00::2", 64))


class ReplyRouteTests(PeerProbeCase):
    def setUp(self):
        super().setUp()
        self.unrouted = set()  # IP versions, on n0

        def has_route(kernel, interface, version):
            return kernel._machine.id != "n0" or version not in self.unrouted

        def poll(kernel, changed):
            kernel._reactor.callLater(0.5, poll, kernel, changed)
            changed()

        self.patch(SimulatedKernel, "has_route", has_route)
        self.patch(SimulatedKernel, "watch_settings", poll)

    def lose_routes(self, description, versions=(4,), prepare=address_peer):
        self.unrouted = set()
        world = self.begin(description, prepare=prepare)
        self.unrouted = set(versions)
        world.run(8)
        return world

    def codes(self, id):
        return [alarm["code"] for alarm in status(self.world[id].running_node.parts)["troubles"]]

    def assert_stays(self, id, seconds):
        for _ in range(20 * seconds):
            self.world.run(0.05)
            assert_that(self.world[id].held(), equal_to({VIP}))

    def test_vip_moves_away_until_the_route_returns(self):
        for vip, version in ((VIP, 4), (GLOBAL_SIX, 6)):
            world = self.lose_routes(described([vip]), [version])
            assert_that(world["n1"].held(), equal_to({vip}))
            assert_that(self.codes("n0"), has_item("not-eligible"))
            self.unrouted.clear()
            await_served(world, "n0", {vip}, 10)

    def test_working_owner_keeps_the_vip_through_starts_and_its_own_drain(self):
        world = self.lose_routes(described([VIP]))
        world["n0"].kill()
        world.run(5)
        world["n0"].start()
        self.assert_stays("n1", 8)
        for fault in ("upgrade n0", "drain n1"):
            self.inject(fault)
            self.assert_stays("n1", 8)

    def test_last_node_serves_and_health_says_so(self):
        world = self.lose_routes(described([VIP]))
        world["n1"].kill()
        await_served(world, "n0", {VIP}, 10)
        assert_that(self.codes("n0"), has_item("unserved"))

    def test_subnet_is_remembered_across_a_restart_when_no_peer_reports_it(self):
        world = self.lose_routes(described([VIP]))
        world["n1"].running_node.parts.membership.own.amend(subnets=b"")
        self.assert_stays("n1", 3)
        self.inject("upgrade n0")
        self.assert_stays("n1", 8)

    def test_starting_node_does_not_wait_for_a_poll(self):
        world = self.lose_routes(described([VIP]))
        self.patch(SimulatedKernel, "watch_settings", lambda kernel, changed: None)
        world["n0"].kill()
        world.run(5)
        world["n0"].start()
        self.assert_stays("n1", 8)

    def test_restarted_node_stays_ineligible_if_the_kernel_answers_at_once(self):
        self.lose_routes(described([VIP]))
        start = SimulatedKernel.start

        def start_at_once(kernel):
            start(kernel)
            return succeed(None)

        self.patch(SimulatedKernel, "start", start_at_once)
        self.patch(SimulatedKernel, "watch_settings", lambda kernel, changed: None)
        self.inject("upgrade n0")
        self.assert_stays("n1", 8)

    def test_uplink_whose_route_comes_with_the_vip_follows_a_drain(self):
        self.patch(SimulatedKernel, "has_route", lambda kernel, *_: bool(kernel.places(VIP)))
        world = self.begin(described([VIP]), prepare=lambda world: None)
        self.assert_stays("n0", 12)
        assert_that(self.codes("n0") + self.codes("n1"), empty())
        self.inject("drain n0")
        await_served(world, "n1", {VIP}, 10)
        world["n0"].running_node.parts.reconciler.failback.undrain()
        await_served(world, "n0", {VIP}, 10)

    def test_addresses_in_other_subnets_or_on_other_interfaces_move_nothing(self):
        def prepare(world):
            stack = world["n1"].stack
            stack.plug_in("eth1")
            stack.configure(Address("eth0", "10.9.0.2", 30), Address("eth1", "192.168.0.2", 24))

        self.lose_routes(described([VIP]), prepare=prepare)
        self.assert_stays("n0", 1)

    def test_owner_on_a_link_without_addresses_warns_only_without_any_route(self):
        self.lose_routes(described([VIP]), prepare=lambda world: None)
        assert_that(self.codes("n0"), empty())
        self.assert_stays("n0", 4)
        assert_that(self.codes("n0"), equal_to(["host-setting"]))
        self.patch(SimulatedKernel, "outgoing", lambda kernel, ip: 7)
        self.assert_stays("n0", 1)
        assert_that(self.codes("n0"), empty())

    def test_brief_losses_move_nothing(self):
        self.begin(described([VIP]))
        for _ in range(3):
            self.unrouted = {4}
            self.assert_stays("n0", 1)
            self.unrouted = set()
            self.assert_stays("n0", 2)

    def test_brief_loss_of_the_route_together_with_the_vip_moves_nothing(self):
        """NetworkManager removes both, and a poll can come before the VIP is restored."""
        polls = {}

        def watch_settings(kernel, changed):
            polls[kernel._machine.id] = changed

        self.patch(SimulatedKernel, "watch_settings", watch_settings)
        world = self.begin(described([VIP]), prepare=address_peer)
        for _ in range(2):  # the second time, the VIP is restored only after a pause
            self.unrouted = {4}
            world["n0"].stack.remove(Address("eth0", VIP, 32))
            world.run(0.05)
            polls["n0"]()
            self.unrouted = set()
            world.run(0.5)
            self.assert_stays("n0", 2)
            polls["n0"]()

    def test_tolerated_loss_of_carrier_is_no_recovery(self):
        description = described([VIP])
        description["cluster"]["system"]["ip"]["check"] = {"link": "eth0", "fall_after": 5000}
        world = self.lose_routes(description)
        world["n0"].stack.set_link("eth0", up=False)
        self.assert_stays("n1", 8)

    def test_vips_that_need_no_route_of_the_host_stay(self):
        def prepare(world):
            address_peer(world)
            world["n1"].stack.configure(Address("eth0", "10.9.0.2", 24))
            for machine in world.machines.values():
                machine.stack.plug_in("lo")
                machine.stack.plug_in("eth1")
                machine.stack.configure(Address("eth1", "10.9.0.1", 24))

        for description in (
            described([f"{VIP}/24", "192.168.0.102"]),
            described([VIP], routes=["default via 192.168.0.254 onlink"]),
            described([VIP], unwatched_links=["eth0"]),
            described([VIP], interface="lo"),
            described(["fe80::101"]),
            described(["10.9.0.101"]),
        ):
            world = self.lose_routes(description, (4, 6), prepare=prepare)
            assert_that(world["n1"].held(), empty(), str(description))
            assert_that(self.codes("n0"), empty())
