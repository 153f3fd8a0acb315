"""The setting `virtual_mac`."""

from __future__ import annotations

from hamcrest import all_of, assert_that, contains_exactly, contains_string, starts_with

from tests.unit.config.provider_case import PLACE, ProviderCase

MAC, OTHER = "00:00:5e:00:01:33", "00:00:5e:00:01:34"


class VirtualMacTests(ProviderCase):
    """One MAC address has one owner."""

    def setUp(self) -> None:
        super().setUp()
        self.system |= {"type": "failover", "data": ["192.0.2.10", "2001:db8::10"]}
        self.config["virtual_mac"] = MAC

    def refused(self, place: str, reason: str) -> None:
        """Assert that the file has exactly this error."""
        problem = all_of(starts_with(f"{place}: "), contains_string(reason))
        assert_that(self.problems(), contains_exactly(problem))

    def test_failover_data_points_may_share_a_mac(self) -> None:
        """All data points of a failover system are on one node."""
        self.load()

    def test_sharded_data_points_cannot_share_a_mac_in_any_spelling(self) -> None:
        self.system["type"] = "shard"
        self.system["data"][1] = {"id": "2001:db8::10", "config": {"virtual_mac": MAC.upper()}}
        self.refused(f"{PLACE}.data[1].config.virtual_mac", '"192.0.2.10" and "2001:db8::10"')

    def test_sharded_data_points_may_each_have_their_own_mac(self) -> None:
        """A group is one data point, and the others override or disable the system's address."""
        self.system["type"] = "shard"
        self.system["data"] = [
            ["192.0.2.10", "2001:db8::10"],
            {"id": "192.0.2.11", "config": {"virtual_mac": OTHER}},
            {"id": "192.0.2.12", "config": {"virtual_mac": False}},
        ]
        self.load()

    def test_replicated_system_cannot_have_a_mac(self) -> None:
        self.system["type"] = "replicate"
        self.refused(f"{PLACE}.config.virtual_mac", "would be on every node")

    def test_two_systems_cannot_share_an_inherited_mac(self) -> None:
        """Systems fail over independently."""
        self.description["cluster"]["config"] = {"virtual_mac": self.config.pop("virtual_mac")}
        self.systems["web"] = self.system | {"data": ["192.0.2.20"]}
        for server in self.servers.values():
            server["systems"] = ["ip", "web"]
        self.refused("cluster.config.virtual_mac", f"{PLACE} and cluster.system.web")

    def test_mac_must_be_six_colon_separated_bytes(self) -> None:
        for value in ("00-00-5e-00-01-33", "00:00:5e:00:01", f"{MAC}\n", "", True, 51, None, [MAC]):
            self.config["virtual_mac"] = value
            self.refused(f"{PLACE}.config.virtual_mac", "expected false, or a MAC address")

    def test_multicast_and_zero_macs_are_rejected(self) -> None:
        for value in ("01:00:5e:00:00:12", "00:00:00:00:00:00"):
            self.config["virtual_mac"] = value
            self.refused(f"{PLACE}.config.virtual_mac", "is not a unicast address")

    def test_label_limit_depends_on_the_macvlan_name_not_its_parent(self) -> None:
        self.config |= {"interface": "enp0s31f6.1000", "label": "vip1"}
        self.load()
        self.config |= {"interface": "lo", "label": "vip10"}
        self.refused(f"{PLACE}.config.label", "at most 4 bytes")
