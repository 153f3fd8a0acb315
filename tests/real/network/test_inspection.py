"""`flip.cluster.consensus.host.LocalHost` on a real kernel."""

import json
import os
import subprocess
import sys

from hamcrest import assert_that, equal_to, has_entries
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.required import require

SETUP = """
echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind; echo 1 > /proc/sys/net/ipv6/ip_nonlocal_bind
ip link add eth0 up type veth peer name port; ip link add br0 up type bridge
ip link set port master br0 up; ip link set lo up; ip link add off type veth peer name off2
ip addr add 192.0.2.1/24 dev eth0; ip addr add 192.0.2.2/24 dev eth0
ip addr add 2001:db8::1/64 dev eth0 nodad; ip addr add 2001:db8::2/64 dev eth0 nodad
"""


class InspectionTests(SynchronousTestCase):
    def evaluate(self, expression):
        """Evaluate an expression about `host` in a new network namespace."""
        require("ip", "unshare")
        if os.geteuid():
            raise SkipTest("network namespaces need root")
        code = (
            "import json; from flip.cluster.consensus.host import LocalHost; host = LocalHost('');"
            f" print(json.dumps({expression}))"
        )
        args = ["unshare", "--net", "sh", "-ec", f'{SETUP} "$0" -c "$1"', sys.executable, code]
        return json.loads(subprocess.run(args, capture_output=True, check=True).stdout)

    def test_secondary_addresses_are_local_but_nonlocal_binds_are_not(self):
        own = ["192.0.2.1", "192.0.2.2", "127.0.0.2", "2001:db8::1", "2001:db8::2"]
        foreign = ["192.0.2.3", "198.51.100.1", "2001:db8::3", "2001:db9::1"]
        found = self.evaluate(f"[ip for ip in {own + foreign} if host.has_address(ip)]")
        assert_that(found, equal_to(own))

    def test_port_and_down_link_cannot_carry_addresses(self):
        found = self.evaluate("host.interfaces()")
        assert_that(found, has_entries(lo=None, off="is down", port="is a bridge port"))

    def test_address_without_a_route_is_reported(self):
        found = self.evaluate("[host.route_error(ip) for ip in ('192.0.2.9', '198.51.100.1')]")
        assert_that(found, equal_to([None, "Network is unreachable"]))
