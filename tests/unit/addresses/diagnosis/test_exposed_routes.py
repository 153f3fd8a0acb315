"""Interfaces that lose their last IPv4 address when a kernel lease expires."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.diagnosis.exposed_routes import leased_only
from flip.kernel.blocking import table_of
from flip.kernel.netlink.rtnetlink import AddressMessage, LinkMessage
from tests.unit.addresses.case import addresses

LEASE = {"kernel_lease": 5000}


class LeasedOnlyTests(SynchronousTestCase):
    def test_interface_with_only_leased_ipv4_addresses_is_reported(self):
        link = LinkMessage(2, "eth0", bytes(6), 0, 1, None)
        for vip, config, present, expected in (
            ("10.0.0.1", LEASE, (), True),
            ("10.0.0.1", LEASE, ("10.0.0.1", "127.128.0.1", "fd00::2"), True),
            ("10.0.0.1", LEASE, ("10.0.0.2",), False),
            ("10.0.0.1", LEASE, ("127.0.0.2",), False),
            ("10.0.0.1", {}, (), False),
            ("fd00::1", LEASE, (), False),
            ("10.0.0.1", {**LEASE, "virtual_mac": "02:00:00:00:00:01"}, (), False),
            ("10.0.0.1", {**LEASE, "interface": "eth9"}, (), False),
        ):
            lease = 5 if "kernel_lease" in config else 0
            system = addresses((vip,), config={"interface": "eth0", **config}, kernel_lease=lease)
            table = table_of(
                [link], (AddressMessage(2, ip, 32, 0, None, "", False) for ip in present)
            )
            found = leased_only([system], table)
            assert_that(bool(found), equal_to(expected), str((vip, config, present)))
