"""Finding the gateways that get their own announcement; test_neighbours.py covers the frames."""

from __future__ import annotations

import ipaddress
import socket
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.arp_ndp import announcement


def little(address: str) -> str:
    """Format an IPv4 address as /proc/net/route does on this machine."""
    return f"{socket.ntohl(int.from_bytes(socket.inet_aton(address), 'big')):08X}"


ROUTES = (
    "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
    f"eth0\t00000000\t{little('192.0.2.254')}\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
    f"eth1\t00000000\t{little('192.0.2.1')}\t0003\t0\t0\t9\t00000000\t0\t0\t0\n"
    f"eth0\t{little('198.51.100.0')}\t{little('192.0.2.254')}\t0003\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
    f"eth0\t{little('192.0.2.0')}\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n"
)
NOTHING = "0" * 32
ROUTES6 = (
    f"{NOTHING} 00 {NOTHING} 00 fe8000000000000000000000000000fe 400 1 0 00000003     eth0\n"
    f"20010db8{'0' * 24} 40 {NOTHING} 00 {NOTHING} 100 1 0 00000001     eth0\n"
)


class GatewayTests(SynchronousTestCase):
    """The routing tables of a fake host."""

    def setUp(self) -> None:
        self.files = {"/proc/net/route": ROUTES, "/proc/net/ipv6_route": ROUTES6}
        self.patch(
            announcement, "_lines", lambda path: self.files.get(path, "").splitlines(keepends=True)
        )

    def test_gateways_of_an_interface_are_listed_once(self) -> None:
        assert_that(announcement.gateways4("eth0"), equal_to([socket.inet_aton("192.0.2.254")]))
        assert_that(announcement.gateways4("eth2"), equal_to([]))
        gateway = ipaddress.ip_address("fe80::fe").packed
        assert_that(announcement.gateways6("eth0"), equal_to([gateway]))

    def test_missing_route_files_mean_no_gateways(self) -> None:
        """A kernel without IPv6 lacks one of the files."""
        self.files.clear()
        assert_that(announcement.gateways6("eth0"), equal_to([]))
        assert_that(announcement.gateways4("eth0"), equal_to([]))


class RouteFileTests(SynchronousTestCase):
    def test_other_interface_may_have_any_bytes_in_its_name(self) -> None:
        """Its routes must not prevent the announcements on all interfaces."""
        routes = Path(self.mktemp())
        routes.write_bytes(ROUTES.encode().replace(b"eth1", b"b\xc3\xbcro\xff"))
        read = announcement._lines
        self.patch(announcement, "_lines", lambda path: read(str(routes)))
        assert_that(announcement.gateways4("eth0"), equal_to([socket.inet_aton("192.0.2.254")]))
