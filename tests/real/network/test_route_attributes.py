"""The attributes of routes and rules, compared with what `ip` makes of the same words."""

import random

from hamcrest import assert_that, contains_string, equal_to

from flip.kernel.fib.routing import WHOLE_MARK, Route, Rule
from tests.real.network.host import NODE, HostTestCase
from tests.real.network.kernel_case import KernelTestCase

ROUTES = (
    "blackhole 10.1.0.0/16 metric 5",
    "unreachable 10.2.0.0/16 metric 5 table uplink",
    "prohibit 10.3.0.0/16 metric 5 scope link",
    "10.4.0.0/16 dev eth0 metric 5 scope global mtu 1400",
    "10.5.0.0/16 via 10.77.0.9 metric 5 scope site mtu lock 1300 src {four}",
    "10.6.0.0/16 dev eth0 metric 5 scope link table default",
    "blackhole fd01::/64 metric 5",
    "unreachable fd02::/64 metric 5 table uplink",
    "prohibit fd03::/64 metric 5",
    "fd04::/64 dev eth0 metric 5 scope link mtu 1400",
    "fd05::/64 via fd77::9 metric 5 mtu lock 1300 src {six}",
)
RULES = (
    "fwmark 0x10 lookup uplink pref 10",
    "fwmark 0/0xf0 iif eth0 table 7 pref 10",
    "oif eth0 to 10.8.0.0/16 prohibit pref 11",
    "from fd08::/64 fwmark 3/7 iif lo oif eth0 table uplink pref 10",
    "to fd09::/64 blackhole pref 11",
    "from fd0a::/64 unreachable pref 12",
)


class AttributeTests(HostTestCase):
    def setUp(self):
        super().setUp()
        self.names = self.cluster.root / "iproute2" / "rt_tables.d" / "test.conf"
        self.names.parent.mkdir(parents=True)
        self.names.write_text("1000 uplink\n")
        # `ip netns exec` gives each command a mount namespace of its own.
        mount = ("sh", "-ec", 'mount --bind "$0" /etc/iproute2; exec "$@"')
        command = self.host.command
        self.host.command = lambda *args: command(*mount, str(self.names.parents[1]), *args)

    def listed(self):
        """Return flip's routes and rules as `ip` lists them."""
        found = []
        for family in ("-4", "-6"):
            found += self.ip(f"{family} -N -d route show table all proto 241")
            found += [one for one in self.ip(f"{family} -N -d rule") if one["protocol"] == "241"]
        return sorted(found, key=str)

    def flush(self):
        for family in ("-4", "-6"):
            self.ip(f"{family} route flush table all proto 241")
            self.ip(f"{family} rule flush protocol 241")

    def test_flip_installs_restores_and_removes_what_ip_would(self):
        routes = [one.format(four=self.host.address, six=self.host.address6) for one in ROUTES]
        for kind, entries in (("route", routes), ("rule", RULES)):
            for one in entries:
                self.ip(f"-{6 if ':' in one else 4} {kind} add {one} protocol 241")
        expected = self.listed()
        assert_that(len(expected), equal_to(len(ROUTES + RULES)))
        self.flush()
        self.start(routes=routes, rules=RULES)
        self.eventually(self.listed, expected)
        self.flush()
        self.eventually(self.listed, expected)
        self.ip("link set eth0 mtu 1350")  # Linux lowers the MTU of the IPv6 route
        self.eventually(self.listed, expected)
        self.eventually(self.alarms, [])
        self.reload(routes=[], rules=[])
        self.eventually(self.listed, [])

    def test_unknown_table_name_raises_an_alarm_and_is_refused_in_a_change(self):
        self.start(routes=["blackhole 10.1.0.0/16 table later"])
        self.eventually(self.alarms, ["route-failed"])
        self.names.write_text("5 later\n")
        self.eventually(lambda: [one["table"] for one in self.listed()], ["5"])
        self.eventually(self.alarms, [])
        self.reload(routes=["default table never", "10.2.0.0/16 src 10.77.0.99"])
        self.eventually(lambda: 'table named "never"' in self.cluster.logged(NODE), True)
        assert_that(self.cluster.logged(NODE), contains_string("src 10.77.0.99 is neither"))
        assert_that([one["table"] for one in self.listed()], equal_to(["5"]))


class TransitionTests(KernelTestCase):
    def test_deletion_spares_entries_that_differ_in_one_attribute(self):
        agent, rng = self.agent(), random.Random(0)
        routes = [
            Route("10.9.0.0/16", dev, None, None, 1000, 1, False, kind, scope, *mtu)
            for dev, kind in (("eth0", "unicast"), (None, "blackhole"), (None, "prohibit"))
            for scope in (None, 200)
            for mtu in ((0, False), (1400, False), (1400, True))
        ]
        rules = [
            Rule("0.0.0.0/0", "10.9.0.0/16", table, 100, kind, *mark, iif, oif)
            for table, kind in ((7, "unicast"), (0, "blackhole"))
            for mark in ((0, 0), (0, 15), (1, 15), (1, WHOLE_MARK))
            for iif in (None, "eth0")
            for oif in (None, "eth0")
        ]
        for _ in range(300):
            wanted = [rng.sample(pool, rng.randrange(9)) for pool in (routes, rules)]
            expected = [list(one) for some in wanted for one in some]
            assert_that(agent.ask("route", *wanted), equal_to(expected))
