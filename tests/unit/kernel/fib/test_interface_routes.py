"""Tests for `flip.kernel.fib.interface_routes`."""

import errno
import struct
from ipaddress import ip_network
from unittest.mock import Mock

from hamcrest import assert_that, is_
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.fib.interface_routes import InterfaceRoutes
from flip.kernel.netlink.route_messages import KERNEL, LOCAL, NEW_ROUTE, UNICAST, route_payload
from flip.kernel.netlink.rtnetlink import DONE
from tests.unit.kernel.scripted import message


def exist(version, *replies):
    sockets = Mock()
    sockets.netlink().recv.side_effect = replies
    return InterfaceRoutes(sockets).exist(2, version)


def done(code=0):
    return message(DONE, struct.pack("=i", -code))


class InterfaceRoutesTests(SynchronousTestCase):
    def test_only_routes_that_can_lead_to_clients_count(self):
        for destination, kind, expected in (
            ("0.0.0.0/0", UNICAST, True),
            ("fd00::/64", UNICAST, True),
            ("10.0.0.1/32", LOCAL, False),
            ("169.254.0.0/16", UNICAST, False),
            ("127.128.0.1/32", UNICAST, False),
            ("fe80::/64", UNICAST, False),
            ("ff00::/8", UNICAST, False),
            ("fd00::1/128", UNICAST, False),
        ):
            network = ip_network(destination)
            packed = network.network_address.packed
            payload = route_payload(packed, network.prefixlen, {}, protocol=KERNEL, kind=kind)
            found = exist(network.version, message(NEW_ROUTE, payload), done())
            assert_that(found, is_(expected), destination)

    def test_failed_query_is_no_evidence_of_a_missing_route(self):
        for reply in (OSError(errno.ENOBUFS, "no buffer space"), done(errno.EINVAL)):
            assert_that(exist(4, reply), is_(True))
