"""Tests for the conversion of `virtual_routes` and `virtual_rules`."""

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_key, not_

from tests.unit.migration.importer.case import INSTALLED, ConversionCase, instance


class RouteTests(ConversionCase):
    def entries(self, setting, lines, *, own="", **options):
        text = instance(f"{own};virtual_{setting} {{;{lines};}}", **options)
        return self.system(text)["config"].get(setting)

    def test_entries_are_those_that_keepalived_installs(self):
        for setting, entries in INSTALLED.items():
            expected = [*filter(None, entries.values())]
            assert_that(self.entries(setting, ";".join(entries)), equal_to(expected))

    def test_entries_that_keepalived_misreads_are_reported_with_the_cause(self):
        for line, cause in (
            ("10.1.0.0/16", "never installs this, because Linux refuses it without dev"),
            ("inet6 default via fd77::5", "skips the word after inet6, and flip leaves this out"),
            ("10.9.0.0/255.255.0.0 dev a", "dotted netmask, so flip has: 10.9.0.0 dev a."),
            ("append default dev a", "flip's route overrides it"),
        ):
            self.entries("routes", line)
            self.assert_reported(cause)

    def test_a_name_that_resembles_a_keyword_is_kept(self):
        line = "default dev inet table universe"
        assert_that(self.entries("routes", line), equal_to([line]))

    def test_later_rule_takes_precedence(self):
        """Each IP version is numbered downwards, across instances."""
        first = "virtual_rules {;fwmark 1 table 1;iif a table 2 inet6;oif a table 3 order 9;}"
        second = "virtual_rules {;fwmark 1 table 4;}"
        text = instance(first) + instance(second, name="W", router=2, vips="192.0.2.11")
        systems = self.convert(text).systems.values()
        assert_that(
            [rule for one in systems for rule in one.settings["config"]["rules"]],
            equal_to(
                [
                    "fwmark 1 table 1 priority 16384",
                    "iif a table 2 inet6 priority 16384",
                    "oif a table 3 order 9",
                    "fwmark 1 table 4 priority 16383",
                ]
            ),
        )

    def test_host_bits_are_cleared_only_where_keepalived_accepted_them(self):
        rules = self.entries("rules", "from 10.0.0.1/24 fwmark 8/8 table 1 priority 5")
        assert_that(rules, equal_to(["from 10.0.0.0/24 fwmark 8/8 table 1 priority 5"]))
        assert_that(
            self.entries("routes", "blackhole fd00::1/64;10.0.0.1/24 dev a"),
            equal_to(["blackhole fd00::/64 metric 1024"]),
        )
        self.assert_reported("Unsupported: 10.0.0.1/24")

    def test_ipv6_route_keeps_the_kernel_default_metric(self):
        """flip would otherwise choose 1."""
        lines = "fd01::/64 dev a;fd02::/64 dev a metric 5;fd03::/64 dev a priority 6;default dev a"
        routes = ["fd01::/64 dev a metric 1024", *lines.split(";")[1:]]
        assert_that(self.entries("routes", lines), equal_to(routes))

    def test_route_protocol_is_dropped_and_reported(self):
        routes = self.entries("routes", "blackhole default protocol static")
        assert_that(routes, equal_to(["blackhole default"]))
        self.assert_reported("with protocol 241")

    def test_macvlan_route_uses_the_parent_but_a_rule_is_dropped(self):
        """A rule on the parent interface would match other packets."""
        routes = self.entries("routes", "default dev vrrp.1", own="use_vmac")
        assert_that(routes, equal_to(["default dev eth0"]))
        assert_that(self.entries("rules", "iif vrrp.1 table 1", own="use_vmac"), equal_to(None))
        self.assert_reported("flip's macvlan is not named vrrp.1")

    def test_route_interface_follows_from_the_gateway_subnet(self):
        """keepalived leaves the choice to the kernel."""
        vips = "192.0.2.10/24;10.0.0.1/24 dev eth1"
        routes = self.entries("routes", "default via 10.0.0.9", vips=vips)
        assert_that(routes, equal_to(["default via 10.0.0.9 dev eth1"]))
        assert_that(self.report, not_(contains_string("Confirm the route")))

    def test_node_without_a_file_gets_its_own_address_as_source(self):
        lines = (
            "virtual_routes {;10.1.0.0/16 dev a src 192.0.2.1;10.2.0.0/16 dev a src 192.0.2.10;}"
        )
        assert_that(self.system(instance(lines))["config"], not_(has_key("routes")))
        routes = ["10.1.0.0/16 dev a src 192.0.2.2", "10.2.0.0/16 dev a src 192.0.2.10"]
        assert_that(self.only.overrides["b"], has_entries(routes=routes))
        self.assert_reported("Confirm the source address (a.conf:8)")
