"""Overhearing VRRP."""

from ipaddress import ip_address

from hamcrest import assert_that, empty, equal_to, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.migration.cutover.vrrp import MARGIN, Advertisement, Advertisers, read_advertisement

PEER, VIP, PEER6, VIP6 = "10.0.0.2", "10.0.0.100", "fe80::2", "fd00::100"
MASTER = Advertisement(PEER, 100, 2, frozenset([VIP]))
VERSION_2 = bytes((0x21, 51, 100, 1, 0, 2, 0, 0)) + ip_address(VIP).packed + bytes(8)
VERSION_3 = bytes((0x31, 51, 100, 1, 1, 44, 0, 0)) + ip_address(VIP6).packed
AUTHENTICATION = bytes((112, 4)) + bytes(22)


def ipv4(protocol, payload):
    return bytes((0x45, *bytes(8), protocol, 0, 0)) + ip_address(PEER).packed + bytes(4) + payload


class PacketTests(SynchronousTestCase):
    def test_version_2_is_read_with_or_without_an_authentication_header(self):
        for packet in (ipv4(112, VERSION_2), ipv4(51, AUTHENTICATION + VERSION_2)):
            assert_that(read_advertisement(packet), equal_to(MASTER))

    def test_version_3_has_its_interval_in_centiseconds(self):
        header = bytes((0x60, *bytes(5), 112, 255)) + ip_address(PEER6).packed + bytes(16)
        expected = Advertisement(PEER6, 100, 3, frozenset([VIP6]))
        assert_that(read_advertisement(header + VERSION_3), equal_to(expected))

    def test_truncated_packets_and_other_protocols_are_ignored(self):
        whole = ipv4(112, VERSION_2[:-8])
        for packet in (ipv4(17, VERSION_2), *(whole[:size] for size in range(len(whole)))):
            assert_that(read_advertisement(packet), none())


class AdvertisersTests(SynchronousTestCase):
    def setUp(self):
        self.advertisers = Advertisers([VIP, "fe80::1"], Clock().seconds)

    def test_master_on_a_different_host_is_reported_once(self):
        self.advertisers.hear(MASTER, own=False)
        assert_that(self.advertisers.take(), equal_to({PEER: {VIP}}))
        assert_that(self.advertisers.take(), empty())

    def test_own_resigning_and_unrelated_masters_are_not_reported(self):
        self.advertisers.hear(MASTER, own=True)
        self.advertisers.hear(MASTER._replace(priority=0), own=False)
        self.advertisers.hear(MASTER._replace(ips=frozenset(["10.0.0.7", "fe80::1"])), own=False)
        assert_that(self.advertisers.take(), empty())

    def test_backup_is_due_sooner_after_a_master_resigns(self):
        self.advertisers.hear(MASTER, own=True)
        assert_that(self.advertisers.due, equal_to(8 + MARGIN))
        self.advertisers.hear(MASTER._replace(priority=0), own=True)
        assert_that(self.advertisers.due, equal_to(2 + MARGIN))
