"""The packet size that ``flip check`` estimates is enough for the record of a drained node."""

from ipaddress import ip_network

from hamcrest import assert_that, contains_string, greater_than, less_than_or_equal_to, not_
from msgspec.structs import replace

from flip.cluster.membership.datagram import piggyback_room
from flip.cluster.wire.impairments import Defects, Impairments
from flip.cluster.wire.messages import Update, encode
from flip.cluster.wire.subnets import encode_subnets
from flip.config.loading import assemble
from flip.config.packet_size import needed_packet_size
from flip.simulation.world import World
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, larger


class PacketSizeTests(ClusterTestCase):
    def assert_advice_is_true(self, count, name, vip="10.1.0.{}", prefix=24, **settings):
        """The node also has an address in the subnet of each VIP, and four kinds of defect."""
        vips = {f"{name}-{number}": vip.format(number) for number in range(100, 100 + count)}
        file = larger(3, 0)
        file["cluster"]["system"] = {
            system: {**ADDRESSES, "type": "failover", "data": [address], **settings}
            for system, address in vips.items()
        }
        for server in file["servers"].values():
            server["systems"] = [*vips]
        world = World(file, seed=1)
        self.addCleanup(world.close)
        world.start()
        world.run(SETTLING)
        node = world["n0"].running_node.parts
        node.reconciler.failback.drain()
        world.run(1)
        subnets = {ip_network((address, prefix), strict=False) for address in vips.values()}
        defects = Defects(*[frozenset(vips.items())] * 4)
        record = replace(
            node.membership.own.record,
            subnets=encode_subnets(subnets),
            impairments=Impairments(defects=defects).encode(file["servers"]),
        )
        size = len(encode(Update("n0", record)))
        config = assemble("flip.json", file, id="n0", needs_socket=False)
        needed = needed_packet_size(config)

        def room(max_packet):
            return piggyback_room(max_packet, node.membership._seal.overhead, config.servers)

        assert_that(str(config.warnings), not_(contains_string("packets")))
        assert_that(size, greater_than(room(config.max_packet)))
        assert_that(size, less_than_or_equal_to(room(needed)))

    def test_fifty_systems_fit(self):
        self.assert_advice_is_true(50, "customer-frontend-ip")

    def test_subnets_fit(self):
        self.assert_advice_is_true(20, "long" * 8, vip="2001:db8:{}::1", prefix=64)

    def test_roles_fit(self):
        check = {"http": "http://127.0.0.1:8008/primary", "role": True}
        self.assert_advice_is_true(15, "long" * 8, check=check)
