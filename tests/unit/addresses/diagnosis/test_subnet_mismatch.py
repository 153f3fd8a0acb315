"""Which VIPs count as outside a server's subnets, on a node and in commands."""

from ipaddress import ip_network
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_exactly, contains_string, empty, none
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.diagnosis.links import vips_by_interface
from flip.addresses.diagnosis.subnet_mismatch import HostNetwork, mismatch
from flip.cli.installation import subnet_warnings
from flip.cli.installation.keygen import new_key
from flip.config.loading import assemble
from flip.kernel.interface import Assigned
from tests.unit.kernel.fake import ETH0, on

LINKS = {"eth0": ETH0, "lo": ETH0._replace(name="lo", announces=False)}
OWN = on("10.2.0.1", 24), on("fd02::1", 64)
REPORTED = {
    "a": [ip_network(subnet) for subnet in ("10.1.0.0/24", "fd01::/64", "fe80::/64")],
    "arbiter": [ip_network("10.3.0.0/24")],
}


def configured(*vips, cloud=None, **config):
    """Return the configuration of b, in a cluster whose servers are in three subnets."""
    servers = {
        "a": {"ip": "10.1.0.1", "port": 2200, "systems": ["ip"]},
        "b": {"ip": "10.2.0.1", "port": 2200, "systems": ["ip"]},
        "arbiter": {"ip": "10.3.0.1", "port": 2200, "systems": []},
    }
    config = {"interface": "eth0", **config}
    system = {"provider": "address", "type": "failover", "data": [*vips], "config": config}
    if cloud:
        system["cloud"] = cloud
    settings = {"key": new_key(), "servers": servers, "cluster": {"system": {"ip": system}}}
    return assemble(Path("flip.json"), settings, id="b")


class MismatchTests(SynchronousTestCase):
    def found(self, vip, *present, **settings):
        config = configured(vip, **settings)
        system = config.systems["ip"]
        host = HostNetwork.of(dict.fromkeys((*OWN, *present), Assigned()), LINKS, {vip})
        vips = list(host.lan_vips(system, vips_by_interface(system)))
        return mismatch(config, "ip", vips, host, REPORTED)

    def test_vip_in_the_subnet_of_a_peer_is_named_even_while_it_is_held(self):
        for vip in ("10.1.0.10", "fd01::10"):
            assert_that(self.found(vip, on(vip)), contains_string(vip))

    def test_routed_link_local_and_unwatched_vips_are_quiet(self):
        for vip in ("10.9.0.10", "10.9.0.10/24", "fd09::10", "10.3.0.10", "fe80::10"):
            assert_that(self.found(vip), none(), vip)
        assert_that(self.found("10.1.0.10", interface="lo"), none())
        assert_that(self.found("10.1.0.10", unwatched_links=["eth0"]), none())
        assert_that(self.found("10.1.0.10", cloud="aws"), none())

    def test_narrower_subnet_counts_only_if_it_contains_the_vip(self):
        assert_that(self.found("10.1.0.10", on("10.1.0.2", 25)), none())
        assert_that(self.found("10.1.0.200", on("10.1.0.2", 25)), contains_string("10.1.0.200"))

    def test_address_from_dhcpv6_shows_that_the_host_is_in_the_subnet(self):
        assert_that(self.found("fd01::10", on("fd01::2", 128)), none())


class CommandWarningTests(SynchronousTestCase):
    def warnings(self, *vips, present=()):
        table = SimpleNamespace(addresses=dict.fromkeys((*OWN, *present), Assigned()), links=LINKS)
        self.patch(subnet_warnings, "listed", lambda: table)
        return [issue.message for issue in subnet_warnings.subnet_warnings(configured(*vips))]

    def test_peer_behind_a_router_is_named(self):
        assert_that(self.warnings("10.2.0.10"), contains_exactly(contains_string("'ip' of a is")))
        assert_that(self.warnings("10.2.0.10", present=[on("10.1.0.2", 24)]), empty())

    def test_prefix_length_shows_the_subnet_of_a_peer(self):
        assert_that(self.warnings("10.1.0.10/24"), contains_exactly(contains_string("/24 of a")))

    def test_vips_that_may_be_routed_or_on_a_second_lan_are_quiet(self):
        assert_that(self.warnings("10.1.0.10", "10.9.0.10/24", "fd02::10", "fd09::10/64"), empty())
