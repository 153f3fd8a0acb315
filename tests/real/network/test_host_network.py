"""Routes, rules and addresses on a real kernel, while the host configures its network too."""

from __future__ import annotations

import random
import signal

from hamcrest import assert_that, empty, equal_to, has_entries

from flip.kernel.fib.routing import Route, Rule
from tests.real.network.host import NODE, VIP, HostTestCase
from tests.real.network.kernel_case import KernelTestCase

OURS, HOSTS, OTHER = "10.77.0.250", "10.77.0.251", "10.77.0.252"  # gateways


class RoutePlanTests(KernelTestCase):
    def test_one_pass_turns_any_set_of_routes_and_rules_into_any_other(self):
        agent, rng = self.agent(), random.Random(0)
        agent.ask("add", [["eth0", VIP, 32]])
        routes = [
            Route("10.9.0.0/16", "eth0", via, src, 1000, 1, onlink)
            for via, onlink in ((None, False), (OURS, False), (OURS, True), (OTHER, False))
            for src in (None, VIP, self.one.address)
        ]
        families = [
            [
                Rule(one, to, table, 100)
                for one in sources
                for to in (None, net)
                for table in (7, 1000)
            ]
            for *sources, net in (
                ("0.0.0.0/0", f"{VIP}/32", "10.9.0.0/16"),
                ("::/0", "fd77::9/128", "fd09::/64"),
            )
        ]
        for _ in range(300):
            some, four, six = (rng.sample(pool, rng.randrange(7)) for pool in (routes, *families))
            expected = [list(one) for one in some + four + six]
            assert_that(agent.ask("route", some, four + six), equal_to(expected))


class HostRouteTests(HostTestCase):
    def await_gateway(self, target, expected):
        def gateway():
            words = self.host.run("ip", "route", "get", *target.split(), check=False).stdout.split()
            return words[words.index("via") + 1] if "via" in words else None

        self.eventually(gateway, expected)

    def test_flips_routes_override_the_hosts_without_disturbing_them(self):
        """The host's commands succeed, flip's routes win, and the host's apply again afterwards."""
        targets = {"default": "203.0.113.1", "10.9.0.0/16": "10.9.0.1"}
        self.start(routes=[f"{to} via {OURS} src {VIP}" for to in targets])
        for to, target in targets.items():
            self.await_gateway(target, OURS)
            for command in (
                f"add {to} via {OTHER}",
                f"del {to}",
                f"add {to} via {OTHER}",
                f"replace {to} via {HOSTS}",
            ):
                self.ip(f"route {command}")
                self.await_gateway(target, OURS)
        assert_that(self.cluster.event_texts(NODE, "route-removed"), empty())
        self.reload(routes=[])
        for target in targets.values():
            self.await_gateway(target, HOSTS)

    def test_32_route_overrides_the_hosts_until_a_graceful_stop(self):
        self.ip(f"route add 10.9.0.1 via {HOSTS}")
        self.start(routes=[f"10.9.0.1 via {OURS}"])
        self.await_gateway("10.9.0.1", OURS)
        self.cluster.nodes[NODE].send(signal.SIGTERM)
        self.await_gateway("10.9.0.1", HOSTS)

    def test_vpn_rules_still_override_the_default_route(self):
        """The rules are like those of wg-quick."""
        self.ip(f"route add default via {HOSTS}")
        self.start(routes=[f"default via {OURS}"])
        self.await_gateway("203.0.113.1", OURS)
        self.ip(f"route add default via {OTHER} table 9")
        self.ip("rule add table 9")
        self.ip("rule add table main suppress_prefixlength 0")
        self.await_gateway("203.0.113.1", OTHER)

    def test_rule_inserted_by_a_reload_takes_precedence(self):
        rule, target = f"from {VIP} table 100", f"10.77.0.9 from {VIP}"
        self.start(routes=[f"default via {OURS} table 100"], rules=[rule])
        self.await_gateway(target, OURS)
        self.reload(rules=[f"from {VIP} to 10.77.0.0/24 table main", rule])
        self.await_gateway(target, None)
        self.await_gateway(f"10.9.0.1 from {VIP}", OURS)

    def test_after_a_crash_the_lease_ends_main_routes_and_a_restart_the_rest(self):
        self.ip(f"route add default via {HOSTS}")
        route = f"default via {OURS} src {VIP}"
        self.start(kernel_lease=3000, routes=[route, f"{route} table 100"])
        self.eventually(lambda: len(self.ip("route show table all proto 241")), 4)
        self.cluster.kill(NODE)
        self.await_gateway("203.0.113.1", HOSTS)
        self.start(routes=[])
        self.eventually(lambda: self.ip("route show table all proto 241"), [])


class HostAlarmTests(HostTestCase):
    def test_route_raises_an_alarm_while_its_link_is_down(self):
        self.ip("link add eth1 up type veth peer name cable")
        self.ip("link set cable up")
        self.start(routes=["10.9.0.0/16 dev eth1"])
        for name in ("eth1", "cable"):
            self.ip(f"link set {name} down")
            self.eventually(self.alarms, ["route-failed"])
            self.ip(f"link set {name} up")
            self.eventually(self.alarms, [])
            assert_that(self.ip("route get 10.9.0.1")[0], has_entries(dev="eth1"))

    def test_ipv6_route_raises_an_alarm_while_its_metric_is_taken(self):
        self.ip("route add fd09::/64 via fd77::8 metric 1")
        self.start(routes=["fd09::/64 via fd77::9"])
        self.eventually(self.alarms, ["route-failed"])
        self.ip("route del fd09::/64 via fd77::8")
        self.eventually(self.alarms, [])

    def test_ipv6_addresses_leave_an_interface_while_it_is_a_bridge_port(self):
        self.cluster.system["all_unfit"] = "release"
        self.start(["fd77::101"])
        self.ip("link add br0 up type bridge")
        for master, port in (("master br0", True), ("nomaster", False)):
            self.ip(f"link set eth0 {master}")
            self.eventually(lambda: "interface-is-port" in (self.alarms() or ()), port)
            self.eventually(lambda: "fd77::101" not in self.addresses(), port)

    def test_lease_not_shared_alarm_follows_promote_secondaries(self):
        self.start(kernel_lease=30000, shared_lease=True)
        for value in (1, 0, 1):
            self.promote_secondaries(value)
            self.eventually(self.alarms, ["lease-not-shared"] * value)
        self.reload(shared_lease=False)
        self.eventually(self.alarms, [])
