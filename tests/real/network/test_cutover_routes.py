"""Which of the kernel's routes and rules a cutover accepts in place of keepalived's."""

import json
import sys

from hamcrest import assert_that, contains_inanyorder, empty
from twisted.trial.unittest import SynchronousTestCase

from tests.real.network.namespaces import Lan, unavailable

DESCRIBE = """
import json
from flip.migration.cutover.routes import keepalived_routes, lasting_routes
print(json.dumps({"keepalived": [*keepalived_routes()], "lasting": [*lasting_routes()]}))
"""


class ComparisonTests(SynchronousTestCase):
    skip = unavailable()

    def setUp(self):
        lan = Lan(1, alone=False)
        self.addCleanup(lan.close)
        (self.host,) = lan.__enter__().hosts
        self.ip("link add eth1 type veth peer name eth2")
        for name in ("old", "new"):
            self.ip(f"link add {name} link eth0 type macvlan")
        for name in ("eth1", "eth2", "old", "new"):
            self.ip(f"link set {name} up")

    def ip(self, command):
        self.host.run("ip", *command.split())

    def described(self, key):
        return set(json.loads(self.host.run(sys.executable, "-c", DESCRIBE).stdout)[key])

    def lost(self, *pairs):
        """Replace the first command of each pair, as keepalived's, with the second."""
        for old, _ in pairs:
            self.ip(f"{old} protocol 18")
        before = self.described("keepalived")
        for old, new in pairs:
            self.ip(old.replace(" add ", " del "))
            self.ip(new)
        return before - self.described("lasting")

    def test_entry_with_a_different_gateway_interface_or_mark_is_no_replacement(self):
        lost = self.lost(
            ("route add default via 10.77.0.8", "route add default via 10.77.0.9 metric 100"),
            ("route add 10.1.0.0/16 dev eth0", "route add 10.1.0.0/16 dev eth1"),
            ("rule add fwmark 1 table 7", "rule add fwmark 2 table 7"),
            ("rule add fwmark 1/3 table 8", "rule add fwmark 1 table 8"),
            ("rule add iif eth0 table 9", "rule add iif eth1 table 9"),
            ("rule add oif eth0 table 10", "rule add iif eth0 table 10"),
        )
        expected = contains_inanyorder(
            "the IPv4 route to default via 10.77.0.8",
            "the IPv4 route to 10.1.0.0/16 dev eth0",
            "the IPv4 rule fwmark 0x1 of table 7",
            "the IPv4 rule fwmark 0x1/0x3 of table 8",
            "the IPv4 rule iif eth0 of table 9",
            "the IPv4 rule oif eth0 of table 10",
        )
        assert_that(lost, expected)

    def test_metric_priority_and_macvlan_may_differ(self):
        lost = self.lost(
            ("route add default via fd77::8", "route add default via fd77::8 metric 1"),
            ("route add 10.1.0.0/16 dev old", "route add 10.1.0.0/16 dev new"),
            ("route add 10.2.0.0/16 dev old", "route add 10.2.0.0/16 dev eth0"),
            ("route add blackhole 10.3.0.0/16", "route add blackhole 10.3.0.0/16 metric 1"),
            ("rule add fwmark 1 table 7 priority 1", "rule add fwmark 1 table 7 priority 2"),
            ("rule add iif old table 8", "rule add iif new table 8"),
            ("rule add iif absent table 9", "rule add iif absent table 9"),
        )
        assert_that(lost, empty())

    def test_host_bits_of_a_rule_are_ignored(self):
        """Linux stores them as given, and the import removes them."""
        pair = ("rule add from 10.1.0.5/16 table 7", "rule add from 10.1.0.0/16 table 7")
        assert_that(self.lost(pair), empty())
