"""An address from DHCP is recognized without its lifetime."""

import sys

from hamcrest import assert_that, equal_to

from tests.real.network.host import HostTestCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

ASK = """
import pathlib, socket, sys
from flip.kernel import dhcp
dhcp.NETWORKD_LEASES = pathlib.Path(sys.argv[1])
print(dhcp.is_leased(socket.if_nametoindex("eth0"), sys.argv[2]))
"""


class DhcpTests(HostTestCase):
    def tearDown(self):
        """No node has run."""

    def is_leased(self, ip=None):
        arguments = (str(self.cluster.root), ip or self.host.address)
        return self.host.run(sys.executable, "-c", ASK, *arguments).stdout == "True\n"

    def test_source_of_a_dhcp_route_is_leased(self):
        self.ip(f"route add 10.78.0.0/24 dev eth0 proto static src {self.host.address}")
        assert_that(self.is_leased(), equal_to(False))
        self.ip(f"route add 10.79.0.0/24 dev eth0 proto dhcp src {self.host.address}")
        assert_that((self.is_leased(), self.is_leased("10.77.0.99")), equal_to((True, False)))

    def test_address_in_a_lease_of_networkd_is_leased(self):
        number = self.ip("link show eth0")[0]["ifindex"]
        (self.cluster.root / str(number)).write_text("ADDRESS=10.77.0.99\nNETMASK=255.255.255.0\n")
        assert_that((self.is_leased(), self.is_leased("10.77.0.99")), equal_to((False, True)))
