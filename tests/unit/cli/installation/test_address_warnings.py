"""``flip init`` and ``flip check`` warn of a server address that may not last."""

from hamcrest import assert_that, contains_string, empty, equal_to, is_not

from flip.addresses.diagnosis import witness_routes
from flip.cli.installation.address_warnings import address_warnings
from flip.config import load
from flip.kernel.interface import Address, Assigned, SelectedRoute
from tests.unit.cli.init_case import PAIR, THREE, InitCommandCase
from tests.unit.kernel.fake import ETH0, on

CABLE = "--node web1=198.51.100.1 --node web2=198.51.100.2 --vip 192.0.2.10"


class AddressWarningTests(InitCommandCase):
    def warnings(self, options):
        """Return the warnings about the address, which ``flip check`` must print too."""
        self.move_to(self.address)
        assert_that(self.init(options), equal_to(0), self.err.getvalue())
        start = "warning: servers.web1.ip: "
        found = [line for line in self.err.getvalue().splitlines() if line.startswith(start)]
        self.file.write_text(self.file.read_text().replace("{", self.opening, 1))
        assert_that(self.flip("check", "-c", str(self.file)), equal_to(0))
        checked = [line for line in self.out.getvalue().splitlines() if line.startswith(start)]
        return "".join(found), "".join(checked)

    opening = '{"bind": "0.0.0.0",'  # lets `flip check` take this machine for the node's host

    def connect_cable(self, link=None, gateway=None):
        self.address = "198.51.100.1"
        self.table.links["eth1"] = link or ETH0._replace(number=3, name="eth1")
        self.table.addresses[Address("eth1", self.address, 30)] = Assigned()

        def route(ip):
            if ip.startswith("198.51.100."):
                return SelectedRoute("eth1", gateway, self.address)
            return SelectedRoute("eth0", None, "192.0.2.1")

        self.patch(witness_routes, "host_route", route)

    def test_lease_is_reported_but_a_static_address_is_not(self):
        self.table.addresses[on("192.0.2.10", 32)] = Assigned(until=3)
        self.table.addresses[on("192.0.2.1", 24)] = Assigned()
        assert_that(self.warnings(THREE), equal_to(("", "")))
        self.table.addresses[on("192.0.2.1", 24)] = Assigned(until=86400)
        for warning in self.warnings(THREE):
            assert_that(warning, contains_string("DHCP reservation"))

    def test_lease_without_a_lifetime_is_reported(self):
        self.table.addresses[on("192.0.2.1", 24)] = Assigned()
        self.leased.add("192.0.2.1")
        for warning in self.warnings(THREE):
            assert_that(warning, contains_string("DHCP reservation"))

    def test_link_of_a_pair_is_reported_unless_the_node_binds_a_different_address(self):
        self.connect_cable()
        of_init, of_check = self.warnings(CABLE)
        assert_that(of_init, contains_string("ConfigureWithoutCarrier"))
        assert_that(of_check, empty())

    def test_three_nodes_a_router_a_tunnel_or_a_witness_on_the_link_are_no_direct_cable(self):
        self.connect_cable()
        assert_that(self.warnings(f"{CABLE} --node web3=198.51.100.3")[0], empty())
        assert_that(self.warnings(f"{CABLE} --witness 198.51.100.9")[0], empty())
        self.connect_cable(gateway="198.51.100.9")
        assert_that(self.warnings(CABLE)[0], empty())
        self.connect_cable(link=ETH0._replace(number=3, name="eth1", announces=False))
        assert_that(self.warnings(CABLE)[0], empty())

    def test_pair_on_the_lan_of_its_vips_is_not_reported(self):
        self.connect_cable()
        self.address = "192.0.2.1"
        self.table.addresses[on("192.0.2.1", 24)] = Assigned()
        assert_that(self.warnings(f"{PAIR} --witness 198.51.100.9")[0], empty())

    def test_link_is_not_reported_if_flip_knows_no_other(self):
        self.connect_cable()
        self.description["servers"] = {"a": {"ip": self.address}, "b": {"ip": "198.51.100.2"}}
        self.description["servers"]["a"]["systems"] = ["ip"]
        system = {"provider": "address", "type": "failover", "data": ["192.0.2.10"]}
        self.description["cluster"] = {"system": {"ip": system | {"config": {"interface": "gone"}}}}
        assert_that([*address_warnings(load(self.write(), id="a"))], empty())

    def test_check_names_the_causes_only_on_the_host_that_has_lost_its_address(self):
        self.description["servers"] = {"a": {"ip": "198.51.100.1"}, "host": {"ip": "198.51.100.2"}}
        self.description["cluster"] = {"system": {}}
        for id, is_named in (("a", False), ("host", True)):
            assert_that(self.flip("check", "-c", self.write(), "--id", id), equal_to(0))
            assert_that("direct cable" in self.out.getvalue(), equal_to(is_named))

    def test_host_that_matches_no_server_is_told_how_addresses_get_lost(self):
        for options, is_pair in ((PAIR, True), (THREE, False)):
            self.move_to("192.0.2.1")
            self.init(options)
            self.address = "192.0.2.101"
            assert_that(self.flip("check", "-c", str(self.file)), equal_to(2))
            assert_that(self.err.getvalue(), contains_string("make a reservation"))
            cable = contains_string("direct cable")
            assert_that(self.err.getvalue(), cable if is_pair else is_not(cable))
