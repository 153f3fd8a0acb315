"""The driver for Hetzner Cloud, through its SDK, against the mock."""

from hamcrest import assert_that, contains_string, equal_to, has_entries

from tests.real.cloud.lab.hetzner import READ_ONLY_TOKEN, TOKEN, HetznerApi
from tests.unit.cloud.worker.case import DriverCase
from tests.unit.cloud.worker.contract import DriverContract


class HetznerTests(DriverContract, DriverCase):
    api_class = HetznerApi
    read_calls = ("GET /floating_ips",)

    def assert_assigns_to(self, server, **fields):
        self.worker(**fields).do("assign", self.vip)
        assert_that(self.api.floating_ips[0]["server"], equal_to(server["id"]))

    def test_server_without_a_private_network_is_found_by_its_public_address(self):
        del self.api.servers[0]
        self.assert_assigns_to(self.api.add_server(None, self.host.address))

    def test_server_is_found_by_an_address_in_its_ipv6_network(self):
        del self.api.servers[0]
        self.add_address("2001:db8:1::1/64")
        self.assert_assigns_to(self.api.add_server(None, "2001:db8:1::/64"), ip="2001:db8:1::1")

    def test_servers_with_the_same_private_address_differ_by_mac_address(self):
        twin = self.api.add_server(self.host.address)
        self.assert_fails(self.worker().call("read"), "more than one server", is_lasting=True)
        twin["private_net"][0]["mac_address"] = self.host.mac()
        self.assert_assigns_to(twin)

    def test_later_pages_are_read(self):
        for number in range(100, 160):
            self.api.add_server(f"10.77.0.{number}")
            self.api.add_floating_ip(f"198.51.100.{number}")
        self.api.servers.reverse()
        self.api.floating_ips.reverse()
        worker = self.worker()
        worker.do("assign", self.vip)
        reply = worker.do("read")
        assert_that((reply.routed, reply.calls), equal_to(([self.vip], 2)))

    def test_ipv6_vip_moves_its_network(self):
        self.api.add_floating_ip("2001:db8:7::/64")
        vips = ["2001:db8:7::1", "2001:db8:7::2"]
        worker = self.worker(addresses=vips)
        for vip in vips:
            worker.do("assign", vip)
        assert_that(worker.routed(), equal_to(vips))
        assert_that(self.gateway.targets(), has_entries({"2001:db8:7::/64": self.host.address}))

    def test_blocked_address_and_different_zone_are_faults(self):
        blocked, distant, _ = self.api.floating_ips
        blocked["blocked"] = True
        distant["home_location"]["network_zone"] = "us-east"
        faults = self.worker(addresses=self.vips).do("read").faults
        expected = {self.vips[0]: contains_string("blocked"), self.vips[1]: contains_string("east")}
        assert_that(faults, has_entries(expected))

    def test_running_action_is_a_passing_error(self):
        self.api.action_time = 600
        worker = self.worker(addresses=self.vips)
        worker.do("assign", self.vip)
        self.assert_fails(worker.call("assign", self.vips[1]), "(locked)", is_lasting=False)

    def test_read_only_token_fails_only_the_rehearsal(self):
        worker = self.worker(environ={"HCLOUD_TOKEN": READ_ONLY_TOKEN})
        worker.routed()
        self.assert_fails(worker.call("rehearse", self.vip), "(token_readonly)", is_lasting=True)

    def test_token_with_foreign_characters_is_named_but_not_quoted(self):
        for token in (f"\u201c{TOKEN}\u201d", f"{TOKEN}\u200b", f"{TOKEN[:9]} {TOKEN[9:]}"):
            self.write_variables({"HCLOUD_TOKEN": token})
            reply = self.worker().call("read")
            self.assert_fails(reply, "HCLOUD_TOKEN", is_lasting=True)
            self.assertNotIn(TOKEN[9:], reply.error)
