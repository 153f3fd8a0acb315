"""Routes and rules that move with their addresses."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    none,
    string_contains_in_order,
)
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.assignment.routes import CHECK_INTERVAL, Routes
from flip.config.values import RouteOrRule
from flip.kernel.fib.routing import Reroute, Route, Rule
from flip.kernel.interface import Assigned, Link
from tests.unit.addresses.case import addresses
from tests.unit.kernel.fake import ETH0, FakeKernel, on

ONE, TWO, SIX = "10.0.0.1", "10.0.0.2", "fd00::1"
EVERY = frozenset({("eth0", ONE), ("eth0", TWO), ("eth0", SIX)})
OWN = Route("0.0.0.0/0", "eth0", "10.0.0.254", ONE, metric=5)
OWN6 = Route("::/0", "eth0", "fe80::1", SIX, metric=1)
SHARED = Route("10.9.0.0/16", "eth0", "10.0.0.254", metric=5)
RULE = Rule(f"{ONE}/32", None, 100, 32765)


def companion(entry: Route | Rule, *ips: str) -> RouteOrRule:
    """Return a route or rule that belongs to the given addresses, by default to all."""
    located = frozenset(("eth0", ip) for ip in ips) or EVERY
    if isinstance(entry, Route):
        return RouteOrRule("routes", entry._asdict(), located)
    words = {"from": entry.source, "table": entry.table, "priority": entry.priority}
    return RouteOrRule("rules", words, located)


ALL = (companion(OWN, ONE), companion(OWN6, SIX), companion(SHARED), companion(RULE, ONE))


class RoutesCase(SynchronousTestCase):
    """The routes and rules of one system, over a fake kernel."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        self.host = self.kernel.routes
        self.notes: list[str] = []
        self.problems: list[str | None] = []

    def build(self, *routes_and_rules: RouteOrRule, configs: tuple[str, ...] = ()) -> None:
        """Start with the kernel's current state."""
        self.routes = Routes(
            self.clock,
            self.kernel,
            {"ip": addresses(routes_and_rules=routes_and_rules)},
            configs,
            note=lambda kind, text: self.notes.append(text),
            alarm=self.problems.append,
        )
        self.routes.evaluate()
        self.clock.advance(0)

    def switch(self, *routes_and_rules: RouteOrRule) -> list[Reroute]:
        """Apply a different configuration, and return the resulting kernel requests."""
        self.host.requests.clear()
        self.routes.switch({"ip": addresses(routes_and_rules=routes_and_rules)})
        self.routes.evaluate()
        self.clock.advance(0)
        return self.host.requests

    def add(self, *ips: str) -> None:
        """Add addresses to the kernel."""
        for ip in ips:
            self.kernel.add(on(ip))
        self.clock.advance(0)

    def take(self, *ips: str) -> None:
        """Remove addresses from the kernel."""
        for ip in ips:
            self.kernel.remove(on(ip))
        self.clock.advance(0)


class MovingTests(RoutesCase):
    """Routes and rules follow their addresses."""

    def test_system_without_routes_has_no_observer_request_or_timer(self) -> None:
        self.build()
        self.add(ONE)
        assert_that([*self.kernel.observers, *self.host.requests], empty())
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_entries_are_installed_while_one_of_their_addresses_is_present(self) -> None:
        self.build(*ALL)
        assert_that(self.host.installed, empty())
        self.add(TWO)
        assert_that(self.host.installed, equal_to([SHARED]))
        self.add(ONE, SIX)
        assert_that(set(self.host.installed), equal_to({OWN, OWN6, SHARED, RULE}))
        self.take(ONE, TWO)
        assert_that(set(self.host.installed), equal_to({OWN6, SHARED}))
        self.take(SIX)
        assert_that(self.host.installed, empty())

    def test_no_timer_runs_without_an_address(self) -> None:
        self.build(*ALL)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_same_ip_on_another_interface_installs_nothing(self) -> None:
        """A real server behind LVS has the VIP on `lo`."""
        self.build(*ALL)
        self.kernel.add(on(ONE, interface="lo"))
        self.clock.advance(0)
        assert_that(self.host.installed, empty())

    def test_reconfiguration_sends_only_the_differences(self) -> None:
        self.build(*ALL)
        self.add(ONE, SIX)
        other = OWN._replace(via="10.0.0.253")
        requests = self.switch(companion(other, ONE), *ALL[1:])
        assert_that(requests, contains_exactly(Reroute(OWN, False), Reroute(other, True)))
        assert_that(self.switch(companion(other, ONE), *ALL[1:]), empty())
        self.switch()
        assert_that(self.host.installed, empty())

    def test_stop_keeps_installed_entries_and_ends_monitoring(self) -> None:
        self.build(*ALL)
        self.add(ONE, SIX)
        self.kernel.stack.remove(on(SIX))  # removed, but not yet notified
        self.routes.stop()
        self.take(ONE)
        assert_that(self.host.closed, equal_to(True))
        assert_that(set(self.host.installed), equal_to({OWN, SHARED, RULE}))
        assert_that(self.clock.getDelayedCalls(), empty())


class CrashTests(RoutesCase):
    """Entries left by an earlier run."""

    def test_leftovers_are_kept_only_if_their_address_is_present(self) -> None:
        self.kernel.stack.assign(on(TWO), Assigned())
        self.host.installed += [OWN, SHARED, RULE]
        self.build(*ALL)
        assert_that(self.host.installed, equal_to([SHARED]))
        self.assertNotIn(Reroute(SHARED, False), self.host.requests)

    def test_leftover_of_an_earlier_configuration_is_removed(self) -> None:
        self.kernel.stack.assign(on(ONE), Assigned())
        self.host.installed += [OWN, RULE]
        text = f'{{"interface": "eth0", "routes": ["default via 10.0.0.254 src {ONE} metric 5"]}}'
        self.build(companion(RULE, ONE), configs=(text,))
        assert_that(self.host.installed, equal_to([RULE]))


class RouteRepairTests(RoutesCase):
    """External changes to routes and rules."""

    def setUp(self) -> None:
        super().setUp()
        self.build(*ALL)
        self.add(ONE, SIX)
        self.clock.advance(1)

    def test_removed_entries_are_restored_with_backoff_and_reported_once(self) -> None:
        self.host.remove(RULE)
        self.clock.advance(0.1)
        self.assertIn(RULE, self.host.installed)
        assert_that(self.notes, contains_exactly(contains_string(str(RULE))))
        self.host.remove(OWN)
        self.clock.advance(0.1)
        self.assertNotIn(OWN, self.host.installed)
        self.clock.advance(0.9)
        self.assertIn(OWN, self.host.installed)
        assert_that(len(self.notes), equal_to(1))

    def test_unnotified_removal_is_found_by_polling(self) -> None:
        self.host.installed.remove(OWN)
        self.clock.advance(CHECK_INTERVAL)
        self.assertIn(OWN, self.host.installed)

    def test_ipv6_route_that_lost_its_source_is_replaced(self) -> None:
        self.kernel.remove(on(SIX))
        bare = self.host.installed[self.host.installed.index(OWN6)] = OWN6._replace(src=None)
        self.host.requests.clear()
        self.add(SIX)
        assert_that(self.host.requests, equal_to([Reroute(bare, False), Reroute(OWN6, True)]))

    def test_routes_are_silently_restored_when_the_link_comes_up(self) -> None:
        self.host.installed[:] = [RULE]
        self.host.refused = dict.fromkeys((OWN, OWN6, SHARED), "Network is down")
        self.kernel.link("eth0", eth0(False))
        self.clock.advance(0)
        self.host.refused.clear()
        self.kernel.link("eth0", eth0(True))
        self.clock.advance(0)
        self.assertIn(OWN, self.host.installed)
        assert_that([*self.notes, *filter(None, self.problems)], empty())

    def test_refused_route_is_reported_until_it_is_installed(self) -> None:
        other = OWN._replace(via="10.7.7.7")
        self.host.refused[other] = "Nexthop has invalid gateway"
        self.switch(companion(other, ONE))
        assert_that(
            self.problems[-1], string_contains_in_order(str(other), self.host.refused[other])
        )
        self.host.refused.clear()
        self.clock.advance(1)
        assert_that(self.problems[-1], none())
        self.assertIn(other, self.host.installed)

    def test_route_waits_for_its_missing_interface(self) -> None:
        """Otherwise the kernel would choose a different interface."""
        other = SHARED._replace(dev="eth7")
        self.switch(companion(other, ONE))
        assert_that(self.problems[-1], string_contains_in_order(str(other), "interface"))
        self.kernel.link("eth7", eth0(True)._replace(name="eth7"))
        self.clock.advance(0)
        assert_that([self.problems[-1], *self.host.installed], equal_to([None, other]))

    def test_rule_for_a_missing_interface_is_installed_and_reported(self) -> None:
        rule = companion(RULE, ONE)
        self.switch(rule._replace(words={**rule.words, "iif": "eth7"}))
        assert_that(self.host.installed, equal_to([RULE._replace(iif="eth7")]))
        assert_that(self.problems[-1], string_contains_in_order("iif eth7", "no interface"))

    def test_accepted_route_that_is_not_listed_is_reported(self) -> None:
        self.patch(self.host, "_change", lambda change: True)
        self.switch(*ALL, companion(OWN6._replace(metric=1024), SIX))
        assert_that(self.problems[-1], contains_string("persist"))

    def test_retry_of_a_refused_route_leaves_others_untouched(self) -> None:
        bad, good = OWN._replace(via="10.7.7.7"), OWN._replace(via="10.0.0.253")
        self.host.refused[bad] = "Nexthop has invalid gateway"
        self.switch(*map(companion, (OWN, bad, good))).clear()
        self.clock.advance(1)
        assert_that(self.host.requests, equal_to([Reroute(bad, True)]))

    def test_route_is_unaffected_by_one_that_differs_only_in_src(self) -> None:
        other = OWN._replace(src=TWO)
        for step in (1, -1):
            self.switch(*[companion(OWN, ONE), companion(other, TWO)][::step]).clear()
            self.add(TWO)
            self.take(TWO)
            assert_that([change.what for change in self.host.requests], equal_to([other, other]))

    def test_marked_entry_of_another_cluster_is_kept(self) -> None:
        foreign = RULE._replace(table=7)
        self.host.installed.append(foreign)
        self.switch()
        assert_that(self.host.installed, equal_to([foreign]))


class TableNameTests(RoutesCase):
    """A rule names the table "uplink"."""

    def setUp(self) -> None:
        super().setUp()
        self.tables = {"uplink": 100}
        self.patch(self.host, "table_number", self.tables.get)
        rule = companion(RULE, ONE)
        self.named = rule._replace(words={**rule.words, "table": "uplink"})

    def test_unknown_table_is_reported_early_and_spares_other_entries(self) -> None:
        self.tables.clear()
        self.build(self.named, companion(SHARED))
        assert_that(self.problems[-1], contains_string('"uplink"'))
        self.add(ONE)
        assert_that(self.host.installed, equal_to([SHARED]))

    def test_rule_follows_a_renumbered_table_and_outlasts_its_name(self) -> None:
        self.build(self.named)
        self.add(ONE)
        self.tables["uplink"] = 7
        self.clock.advance(CHECK_INTERVAL)
        self.tables.clear()
        self.clock.advance(CHECK_INTERVAL)
        assert_that(self.host.installed, equal_to([RULE._replace(table=7)]))
        assert_that(self.problems[-1], contains_string("uplink"))
        self.switch()
        assert_that([self.problems[-1], *self.host.installed], equal_to([None]))

    def test_leftover_rule_with_a_named_table_is_removed(self) -> None:
        self.host.installed.append(RULE)
        self.build(configs=(f'{{"rules": ["from {ONE} table uplink"]}}',))
        assert_that([self.problems[-1], *self.host.installed], equal_to([None]))


def eth0(up: bool) -> Link:
    return ETH0._replace(up=up)
