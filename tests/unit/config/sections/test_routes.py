"""The settings `routes` and `rules`, in the syntax of `ip route` and `ip rule`."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_entries, has_length

from flip.config.sections.routes import former, outliving
from flip.config.values import RouteOrRule
from tests.unit.config.provider_case import DATA, PLACE, RouteCase


class ValidRouteTests(RouteCase):
    """Valid routes and rules."""

    def test_no_routes_or_rules_by_default(self) -> None:
        assert_that(self.addressing().routes_and_rules, empty())

    def test_route_follows_its_source_vip_and_uses_its_interface(self) -> None:
        """Metric 0 gives it precedence over the host's own routes."""
        found = self.read("routes", "default via 192.0.2.1 src 192.0.2.11")
        words = {
            "to": "0.0.0.0/0",
            "via": "192.0.2.1",
            "src": "192.0.2.11",
            "dev": "eth1",
            "table": 254,
            "metric": 0,
            "onlink": False,
        }
        assert_that(
            found, equal_to(RouteOrRule("routes", words, frozenset({("eth1", "192.0.2.11")})))
        )

    def test_route_without_a_source_follows_all_vips(self) -> None:
        self.system["data"] = [*DATA, "10.0.0.1"]
        assert_that(self.read("routes", "10.0.0.1").addresses, has_length(4))
        self.system["data"] = DATA
        text = "to 10.0.0.0/8 via 10.9.9.9 dev eth7 table 1000 metric 5 onlink"
        found = self.read("routes", text)
        wanted = {"dev": "eth7", "table": 1000, "metric": 5, "onlink": True}
        assert_that(found.words, has_entries(wanted))
        located = {("eth0", "192.0.2.10"), ("eth0", "fd00::10"), ("eth1", "192.0.2.11")}
        assert_that(found.addresses, equal_to(located))

    def test_ipv6_gateway_makes_the_default_route_ipv6(self) -> None:
        """The lowest IPv6 metric is 1."""
        found = self.read("routes", "default via fe80::1")
        assert_that(found.words, has_entries({"to": "::/0", "dev": "eth0", "metric": 1}))

    def test_destination_may_be_anywhere_as_in_keepalived(self) -> None:
        found = self.read("routes", "src 192.0.2.10 10.0.0.0/8 gw 192.0.2.1 dev eth0")
        assert_that(found, equal_to(self.read("routes", "10.0.0.0/8 via 192.0.2.1 src 192.0.2.10")))

    def test_rule_follows_the_vip_that_it_names(self) -> None:
        found = self.read("rules", "from fd00::10 lookup 100")
        words = {"from": "fd00::10/128", "table": 100, "priority": 32765}
        assert_that(found, equal_to(RouteOrRule("rules", words, frozenset({("eth0", "fd00::10")}))))
        found = self.read("rules", "from all to 192.0.2.10 table main pref 7")
        words = {"to": "192.0.2.10/32", "table": 254, "priority": 7}
        assert_that(
            found, equal_to(RouteOrRule("rules", words, frozenset({("eth0", "192.0.2.10")})))
        )

    def test_route_outlives_its_source_only_if_other_traffic_reaches_its_table(self) -> None:
        self.config["routes"] = [f"default src 192.0.2.10 table {one}" for one in ("main", 1, 2)]
        self.config["rules"] = [
            "to 10.0.0.0/8 table main",
            "from 192.0.2.10 table 1",
            "to 10.0.0.0/8 table 2",
        ]
        assert_that(list(outliving(self.addressing().routes_and_rules)), equal_to([2]))

    def test_invalid_stored_routes_are_skipped(self) -> None:
        text = '{"interface": "eth0", "routes": ["default", "x"], "rules": ["from me"]}'
        (found,) = former(text)
        assert_that([found.words["dev"], *found.addresses], contains_exactly("eth0"))
        assert_that([*former('{"interface": "eth0"}')], empty())


class InvalidRouteTests(RouteCase):
    """Invalid routes and rules."""

    def test_invalid_routes_are_explained(self) -> None:
        for text, error in (
            (
                "default gateway 10.0.0.1",
                'unknown keyword "gateway"; available: to, via, dev, src, table, metric, onlink,'
                " scope, mtu, blackhole, unreachable, prohibit",
            ),
            ("default 10.0.0.0/8", "to is specified twice"),
            ("default via", "via requires a value"),
            ("default dev a dev b", "dev is specified twice"),
            ("via 10.0.0.1", "the destination is missing; begin with a network or default"),
            ("default via router", 'expected an address after via, not "router"'),
            (
                "10.1.0.5/16",
                "10.1.0.5/16 has host bits set; write 10.1.0.0/16, or omit the prefix length",
            ),
            ("10.0.0.0/8 via fe80::1", "IPv4 and IPv6 addresses cannot be mixed"),
            (
                "default dev enterprise-eth01",
                "the interface name enterprise-eth01 is longer than 15 bytes",
            ),
            ("default table 0", 'expected a number from 1 to 4294967295 after table, not "0"'),
        ):
            assert_that(self.error("routes", text), equal_to(error))

    def test_invalid_rules_and_a_missing_interface_are_explained(self) -> None:
        del self.config["interface"]
        self.system["data"] = [{"id": "192.0.2.10", "config": {"interface": "eth1"}}]
        for text, error in (
            ("from 192.0.2.10", "the table is missing; add table NUMBER"),
            (
                "from 192.168.100./24 table 2",
                'expected an address or a network after from, not "192.168.100./24"',
            ),
            (
                "table 2",
                "the rule matches every packet; add from, to, fwmark, iif or oif",
            ),
        ):
            assert_that(self.error("rules", text), equal_to(error))
        del self.config["rules"]
        missing = "the interface is missing; add dev NAME"
        assert_that(self.error("routes", "10.0.0.0/8"), equal_to(missing))

    def test_ipv6_routes_to_one_destination_need_different_metrics(self) -> None:
        """The kernel would refuse the second route; it accepts both for IPv4."""
        default = ["default via 192.0.2.1 src 192.0.2.10", "default via 192.0.2.1 src 192.0.2.11"]
        self.config["routes"] = [*default, "::/0 dev a", "::/0 dev b metric 1", "::/0 metric 2"]
        message = f"{PLACE}.config.routes[2] has the same IPv6 destination, table and metric"
        self.expect(
            f'{PLACE}.config.routes[3]: "::/0 dev b metric 1": {message}; set a different metric'
        )

    def test_routes_and_rules_must_be_lists_of_strings(self) -> None:
        values: dict[str, Any] = {"routes": "default", "rules": [3]}
        self.config |= values
        self.expect(
            f"{PLACE}.config.routes: expected a list of strings, not this string",
            f"{PLACE}.config.rules: expected a list of strings, not a list",
        )
