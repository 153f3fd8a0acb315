"""The prediction of the addresses that the kernel would reject."""

from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.addressing import scope
from flip.kernel.interface import AddAddress, Address, Assigned, Link, Macvlan
from flip.kernel.obstacles import obstacles

V4, V6 = "192.0.2.10", "fd00::10"
ETH0 = Link(2, "eth0", b"\x02\0\0\0\0\x01", True, True)
MACVLAN = Macvlan("eth0", b"\0\0\x5e\0\x01\x33")


class ObstacleTests(SynchronousTestCase):
    def setUp(self):
        self.root = Path(self.mktemp())
        (self.root / "4" / "eth0").mkdir(parents=True)
        (self.root / "4" / "eth0" / "forwarding").write_text("0")
        self.patch(scope, "CONF", str(self.root / "4"))
        self.patch(scope, "CONF6", str(self.root / "6"))
        self.table = SimpleNamespace(
            links={"eth0": ETH0}, addresses={}, other_prefix=lambda address: None
        )

    def disable_ipv6(self, **values):
        for name, value in values.items():
            (self.root / "6" / name).mkdir(parents=True, exist_ok=True)
            (self.root / "6" / name / "disable_ipv6").write_text(str(value))

    def reason(self, ip, macvlan=None, ours=()):
        address = Address(macvlan.name if macvlan else "eth0", ip, 32)
        return obstacles([AddAddress(address, macvlan=macvlan)], self.table, ours).get(address, "")

    def test_missing_or_disabled_ipv6_blocks_ipv6_addresses(self):
        assert_that(self.reason(V6), contains_string("eth0 has no IPv6"))
        self.disable_ipv6(eth0=1)
        assert_that(self.reason(V6), contains_string("conf.eth0.disable_ipv6"))
        assert_that(self.reason(V4), equal_to(""))
        self.disable_ipv6(eth0=0, default=1)
        assert_that(self.reason(V6), equal_to(""))

    def test_hidden_sysctls_are_no_obstacle(self):
        (self.root / "4" / "eth0" / "forwarding").unlink()
        assert_that(self.reason(V6), equal_to(""))

    def test_new_macvlan_uses_the_default_ipv6_setting_not_its_parents(self):
        self.disable_ipv6(eth0=1, default=0)
        assert_that(self.reason(V6, MACVLAN), equal_to(""))
        self.disable_ipv6(eth0=0, default=1)
        assert_that(self.reason(V6, MACVLAN), contains_string("conf.default.disable_ipv6"))
        self.table.links[MACVLAN.name] = ETH0._replace(lower=2)
        self.disable_ipv6(**{MACVLAN.name: 0})
        assert_that(self.reason(V6, MACVLAN), equal_to(""))

    def test_unsuitable_parent_or_taken_name_blocks_a_virtual_mac(self):
        for links, reason in (
            ({"eth0": ETH0._replace(mac=bytes(6))}, "not an Ethernet"),
            ({"eth0": ETH0._replace(mac=b"\x01" * 20)}, "not an Ethernet"),
            ({"eth0": ETH0._replace(port="bond")}, "bond port"),
            ({"eth0": ETH0._replace(mac=MACVLAN.mac)}, "its own MAC"),
            ({"eth0": ETH0, MACVLAN.name: ETH0}, "is taken"),
        ):
            self.table.links = links
            assert_that(self.reason(V4, MACVLAN), contains_string(reason))
            assert_that(self.reason(V4), equal_to(""))

    def test_missing_interface_is_not_reported_here(self):
        """The link monitor reports it."""
        self.table.links = {}
        assert_that(self.reason(V6, MACVLAN), equal_to(""))

    def test_only_an_unmanaged_address_with_another_prefix_conflicts(self):
        self.disable_ipv6(eth0=0)
        there = Address("eth0", V6, 64)
        self.table.other_prefix, self.table.addresses = lambda address: there, {there: Assigned()}
        assert_that(self.reason(V6), contains_string(str(there)))
        assert_that(self.reason(V6, ours={V6}), equal_to(""))
        self.table.addresses[there] = Assigned(marked=True)
        assert_that(self.reason(V6), equal_to(""))
