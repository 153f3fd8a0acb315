"""The host checks of `flip check` for routes and rules."""

from hamcrest import assert_that, contains_string, equal_to

from tests.cli.case import CommandCase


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
