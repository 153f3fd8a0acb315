"""The settings `routes` and `rules`, in the words of `ip route` and `ip rule`."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_entries, has_length

from flip.config.sections.routes import former, outliving
from flip.config.values import RouteOrRule
from tests.config.test_address_provider import PLACE, ProviderCase

DATA = ["192.0.2.10", "FD00:0::10", {"id": "192.0.2.11/24", "config": {"interface": "eth1"}}]


class CompanionCase(ProviderCase):
    """The system "ip" has addresses on two interfaces."""

    def setUp(self) -> None:
        super().setUp()
        self.system["data"] = DATA
        self.config["interface"] = "eth0"

    def read(self, setting: str, text: str) -> RouteOrRule:
        """What a good one comes to."""
        self.config[setting] = [text]
        (found,) = self.addressing().companions
        return found

    def complaint(self, setting: str, text: str) -> str:
        """What is wrong with a bad one."""
        self.config[setting] = [text]
        (problem,) = self.problems()
        begin = f'{PLACE}.config.{setting}[0]: "{text}": '
        assert_that(problem[: len(begin)], equal_to(begin))
        return problem[len(begin) :]


class CompanionTests(CompanionCase):
    """Good ones."""

    def test_none(self) -> None:
        """Nothing is there by itself."""
        assert_that(self.addressing().companions, empty())

    def test_route(self) -> None:
        """It is where its source is, on that interface, and comes before the host's own."""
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

    def test_shared(self) -> None:
        """Without an address of the system it is where any of them is."""
        self.system["data"] = [*DATA, "10.0.0.1"]
        assert_that(self.read("routes", "10.0.0.1").spots, has_length(4))
        self.system["data"] = DATA
        text = "to 10.0.0.0/8 via 10.9.9.9 dev eth7 table 1000 metric 5 onlink"
        found = self.read("routes", text)
        wanted = {"dev": "eth7", "table": 1000, "metric": 5, "onlink": True}
        assert_that(found.words, has_entries(wanted))
        spots = {("eth0", "192.0.2.10"), ("eth0", "fd00::10"), ("eth1", "192.0.2.11")}
        assert_that(found.spots, equal_to(spots))

    def test_ipv6(self) -> None:
        """A gateway says what "default" is; 1 is the first metric that IPv6 has."""
        found = self.read("routes", "default via fe80::1")
        assert_that(found.words, has_entries({"to": "::/0", "dev": "eth0", "metric": 1}))

    def test_of_keepalived(self) -> None:
        """Its files have the destination anywhere."""
        found = self.read("routes", "src 192.0.2.10 10.0.0.0/8 gw 192.0.2.1 dev eth0")
        assert_that(found, equal_to(self.read("routes", "10.0.0.0/8 via 192.0.2.1 src 192.0.2.10")))

    def test_rule(self) -> None:
        """It is where the address is that it names; `ip rule` has other words for some."""
        found = self.read("rules", "from fd00::10 lookup 100")
        words = {"from": "fd00::10/128", "table": 100, "priority": 32765}
        assert_that(found, equal_to(RouteOrRule("rules", words, frozenset({("eth0", "fd00::10")}))))
        found = self.read("rules", "from all to 192.0.2.10 table main pref 7")
        words = {"to": "192.0.2.10/32", "table": 254, "priority": 7}
        assert_that(
            found, equal_to(RouteOrRule("rules", words, frozenset({("eth0", "192.0.2.10")})))
        )

    def test_outliving(self) -> None:
        """A route with `src` outside table main matters only if other traffic can reach it."""
        self.config["routes"] = [f"default src 192.0.2.10 table {one}" for one in ("main", 1, 2)]
        self.config["rules"] = [
            "to 10.0.0.0/8 table main",
            "from 192.0.2.10 table 1",
            "to 10.0.0.0/8 table 2",
        ]
        assert_that(list(outliving(self.addressing().companions)), equal_to([2]))

    def test_former(self) -> None:
        """Of what the journal has, that is read which can be."""
        text = '{"interface": "eth0", "routes": ["default", "x"], "rules": ["from me"]}'
        (found,) = former(text)
        assert_that([found.words["dev"], *found.spots], contains_exactly("eth0"))
        assert_that([*former('{"interface": "eth0"}')], empty())


class CompanionFaultTests(CompanionCase):
    """Bad ones, each with what is wrong."""

    def test_routes(self) -> None:
        """Of routes."""
        for text, complaint in (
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
            assert_that(self.complaint("routes", text), equal_to(complaint))

    def test_rules(self) -> None:
        """Of rules."""
        del self.config["interface"]
        self.system["data"] = [{"id": "192.0.2.10", "config": {"interface": "eth1"}}]
        for text, complaint in (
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
            assert_that(self.complaint("rules", text), equal_to(complaint))
        del self.config["rules"]
        missing = "the interface is missing; add dev NAME"
        assert_that(self.complaint("routes", "10.0.0.0/8"), equal_to(missing))

    def test_same_metric(self) -> None:
        """Of two routes of IPv6 the kernel would refuse the second one; IPv4 can have both."""
        default = ["default via 192.0.2.1 src 192.0.2.10", "default via 192.0.2.1 src 192.0.2.11"]
        self.config["routes"] = [*default, "::/0 dev a", "::/0 dev b metric 1", "::/0 metric 2"]
        message = f"{PLACE}.config.routes[2] has the same IPv6 destination, table and metric"
        self.expect(
            f'{PLACE}.config.routes[3]: "::/0 dev b metric 1": {message}; set a different metric'
        )

    def test_no_list(self) -> None:
        """One alone is in a list, too."""
        values: dict[str, Any] = {"routes": "default", "rules": [3]}
        self.config |= values
        self.expect(
            f'{PLACE}.config.routes: expected a list of strings, not "default"',
            f"{PLACE}.config.rules: expected a list of strings, not a list",
        )
