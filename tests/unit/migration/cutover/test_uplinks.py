"""VIPs that stay source addresses during a cutover."""

from contextlib import ExitStack

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import CutoverFailed
from flip.kernel.interface import Address
from flip.kernel.netlink.rtnetlink import (
    DELETE_ADDRESS,
    NEW_ADDRESS,
    RequestResult,
)
from flip.migration.cutover.uplinks import LoopbackCopy, only_sources, yielding
from tests.unit.migration.cutover.fakes import OWN, SHARED, VIP, VIP6, host


class Kernel:
    def __init__(self, errno=0):
        self.errno, self.kinds = errno, []

    def execute(self, requests):
        self.kinds += [one.kind for one in requests]
        return [RequestResult(self.errno)]


class UplinkTests(SynchronousTestCase):
    def test_vips_are_sources_only_on_a_link_without_a_host_address(self):
        inside = [Address(name, "10.0.0.10", 32) for name in ("eth0", "vrrp.1", "lo")]
        vips = [*inside, VIP, VIP6]
        table = host(OWN, Address("eth1", "fe80::1", 64), *vips)
        assert_that(only_sources(table, vips), equal_to([VIP, VIP6]))

    def test_ip_versions_are_considered_separately(self):
        table = host(Address("eth1", "2001:db8::1", 64), VIP, VIP6)
        assert_that(only_sources(table, [VIP, VIP6]), equal_to([VIP]))

    def test_vip_that_yields_to_a_shared_loopback_address_is_reported(self):
        """keepalived makes the VIP the source regardless, so the change under flip is reported."""
        table = host(SHARED, Address("lo", "fd09::1", 128), VIP, VIP6)
        assert_that(only_sources(table, [VIP, VIP6]), equal_to([VIP, VIP6]))
        assert_that(yielding(table, [VIP, VIP6]), equal_to([VIP.ip]))

    def test_vip_does_not_yield_with_a_prefix_or_to_another_vip(self):
        wide = VIP._replace(prefix=24)
        assert_that(yielding(host(SHARED, wide), [wide]), empty())
        assert_that(yielding(host(SHARED, VIP), [SHARED, VIP]), empty())

    def test_loopback_copy_is_added_and_deleted_only_for_ipv4(self):
        with ExitStack() as cleanup:
            LoopbackCopy(kernel := Kernel(), host(VIP), [VIP6, VIP], cleanup).renew()
        assert_that(kernel.kinds, equal_to([NEW_ADDRESS, DELETE_ADDRESS]))

    def test_hosts_own_loopback_address_is_left_alone(self):
        """An LVS real server's own address on `lo` is neither given a lifetime nor deleted."""
        table = host(VIP, VIP._replace(interface="lo"))
        with ExitStack() as cleanup:
            LoopbackCopy(kernel := Kernel(), table, [VIP], cleanup).renew()
        assert_that(kernel.kinds, empty())

    def test_refused_loopback_copy_fails_the_cutover(self):
        copy = LoopbackCopy(Kernel(errno=1), host(VIP), [VIP], ExitStack())
        self.assertRaises(CutoverFailed, copy.renew)
