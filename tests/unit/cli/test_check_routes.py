"""The host checks of `flip check` for addresses, routes and rules."""

from unittest import mock

from hamcrest import assert_that, contains_string, equal_to

from flip.kernel import blocking
from tests.unit.cli.case import CommandCase


class AddressCheckTests(CommandCase):
    def listings(self, count):
        """Return how often the check of `count` systems lists the host's addresses."""
        common = {"type": "failover", "provider": "address"}
        names = ["ip", *(f"s{n}" for n in range(1, count))]
        systems = {name: {**common, "data": [f"198.51.100.{n}"]} for n, name in enumerate(names, 1)}
        self.description["cluster"] = {"config": {"interface": "lo"}, "system": systems}
        self.description["servers"]["flip"]["systems"] = names
        with mock.patch.object(blocking, "table_of", wraps=blocking.table_of) as table_of:
            assert_that(self.flip("check", "-c", self.write()), equal_to(0))
        return table_of.call_count

    def test_more_systems_need_no_more_listings(self):
        assert_that(self.listings(10), equal_to(self.listings(2)))


class RouteCheckTests(CommandCase):
    def check(self, **overrides):
        system = {"type": "failover", "provider": "address", "data": ["198.51.100.10"]}
        self.description["cluster"] = {"config": {"interface": "lo"}, "system": {"ip": system}}
        self.description["servers"]["flip"]["system_config"] = {"ip": overrides}
        return self.flip("check", "-c", self.write())

    def test_unknown_routing_table_name_is_an_error(self):
        assert_that(self.check(rules=["fwmark 1 table local", "iif lo table nil"]), equal_to(2))
        error = 'system_config.ip.rules[1]: this host has no routing table named "nil"'
        assert_that(self.err.getvalue(), contains_string(error))

    def test_foreign_source_and_missing_interface_warn(self):
        routes = ["default src 127.0.0.1", "default src 198.51.100.10", "default src 198.51.100.9"]
        assert_that(self.check(routes=routes, rules=["oif nil0 table 1"]), equal_to(0))
        output = self.out.getvalue()
        assert_that(output.count("is neither a VIP"), equal_to(1))
        assert_that(output, contains_string("routes[2]: src 198.51.100.9 is neither a VIP"))
        assert_that(output, contains_string('rules[0]: this host has no interface "nil0"'))
