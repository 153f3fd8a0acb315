"""`flip.cluster.consensus.host.LocalHost` on a real kernel."""

import json
import os
import subprocess
import sys

from hamcrest import assert_that, equal_to, has_entries
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.marks import first_tier
from tests.support.required import require

SETUP = """
echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind; echo 1 > /proc/sys/net/ipv6/ip_nonlocal_bind
ip link add eth0 up type veth peer name port; ip link add br0 up type bridge
ip link set port master br0 up; ip link set lo up; ip link add off type veth peer name off2
ip addr add 192.0.2.1/24 dev eth0; ip addr add 192.0.2.2/24 dev eth0
ip addr add 2001:db8::1/64 dev eth0 nodad; ip addr add 2001:db8::2/64 dev eth0 nodad
"""
# A neighbour in a namespace of its own.
NEIGHBOUR = """
exec 3< <(unshare --net sh -c 'echo $$; exec sleep 60' 2>/dev/null); read -u 3 neighbour
trap 'kill $neighbour' EXIT
ip link add eth0 up type veth peer name eth0 address 02:00:00:00:00:99 netns $neighbour
ip addr add 192.0.2.1/24 dev eth0; ip link set lo up
nsenter -t $neighbour -n sh -ec 'ip link set eth0 up; ip addr add 192.0.2.4/24 dev eth0
    ip addr add 2001:db8::4/64 dev eth0 nodad'
until ip link show eth0 | grep -q 'state UP'; do sleep 0.05; done
"""


class InspectionTests(SynchronousTestCase):
    def evaluate(self, expression, setup=SETUP):
        """Evaluate an expression about `host` in a new network namespace."""
        require("ip", "nsenter", "unshare")
        if os.geteuid():
            raise SkipTest("network namespaces need root")
        code = (
            "import json; from flip.cluster.consensus.host import LocalHost; host = LocalHost('');"
            " from flip.kernel.interface import Address;"
            f" print(json.dumps({expression}))"
        )
        args = ["unshare", "--net", "bash", "-ec", f'{setup} "$0" -c "$1"', sys.executable, code]
        return json.loads(subprocess.run(args, capture_output=True, check=True).stdout)

    def test_secondary_addresses_are_local_but_nonlocal_binds_are_not(self):
        own = ["192.0.2.1", "192.0.2.2", "127.0.0.2", "2001:db8::1", "2001:db8::2"]
        foreign = ["192.0.2.3", "198.51.100.1", "2001:db8::3", "2001:db9::1"]
        found = self.evaluate(f"[ip for ip in {own + foreign} if host.has_address(ip)]")
        assert_that(found, equal_to(own))

    @first_tier
    def test_probes_find_only_the_addresses_of_a_neighbour(self):
        ips = ["192.0.2.1", "192.0.2.4", "192.0.2.5", "2001:db8::4", "2001:db8::5"]
        asked = f"[Address(name, ip, 24) for name in ('eth0', 'lo', 'absent') for ip in {ips}]"
        macs = f"{{str(at): mac for at, mac in host.responders({asked}).items()}}"
        expected = ["192.0.2.4/24 on eth0", "2001:db8::4/24 on eth0"]
        found = self.evaluate(macs, NEIGHBOUR)
        assert_that(found, equal_to(dict.fromkeys(expected, "02:00:00:00:00:99")))

    def test_port_and_down_link_cannot_carry_addresses(self):
        found = self.evaluate("host.interfaces()")
        assert_that(found, has_entries(lo=None, off="is down", port="is a bridge port"))

    def test_address_without_a_route_is_reported(self):
        found = self.evaluate("[host.route_error(ip) for ip in ('192.0.2.9', '198.51.100.1')]")
        assert_that(found, equal_to([None, "Network is unreachable"]))
