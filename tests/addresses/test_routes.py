"""Routes and rules that go where their addresses go."""

from __future__ import annotations

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.routes import AGAIN, Routes
from flip.config.values import RouteOrRule
from flip.kernel.fib.routing import Reroute, Route, Rule
from flip.kernel.interface import Assigned, Link
from tests.addresses.case import addresses
from tests.kernel.fake import ETH0, FakeKernel, on

ONE, TWO, SIX = "10.0.0.1", "10.0.0.2", "fd00::1"
EVERY = frozenset({("eth0", ONE), ("eth0", TWO), ("eth0", SIX)})
OWN = Route("0.0.0.0/0", "eth0", "10.0.0.254", ONE, metric=5)
OWN6 = Route("::/0", "eth0", "fe80::1", SIX, metric=1)
SHARED = Route("10.9.0.0/16", "eth0", "10.0.0.254", metric=5)
RULE = Rule(f"{ONE}/32", None, 100, 32765)


def companion(entry: Route | Rule, *ips: str) -> RouteOrRule:
    """One that belongs to these addresses, or to all."""
    spots = frozenset(("eth0", ip) for ip in ips) or EVERY
    if isinstance(entry, Route):
        return RouteOrRule("routes", entry._asdict(), spots)
    words = {"from": entry.source, "table": entry.table, "priority": entry.priority}
    return RouteOrRule("rules", words, spots)


ALL = (companion(OWN, ONE), companion(OWN6, SIX), companion(SHARED), companion(RULE, ONE))


class RoutesCase(SynchronousTestCase):
    """Those of one system, over a fake kernel."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        self.host = self.kernel.routes
        self.notes: list[str] = []
        self.troubles: list[str | None] = []

    def build(self, *companions: RouteOrRule, configs: tuple[str, ...] = ()) -> None:
        """Begin, with what is there."""
        self.routes = Routes(
            self.clock,
            self.kernel,
            {"ip": addresses(companions=companions)},
            configs,
            note=lambda kind, text: self.notes.append(text),
            trouble=self.troubles.append,
        )
        self.routes.look()
        self.clock.advance(0)

    def switch(self, *companions: RouteOrRule) -> list[Reroute]:
        """Go by another configuration; what that was told to the kernel."""
        self.host.told.clear()
        self.routes.switch({"ip": addresses(companions=companions)})
        self.routes.look()
        self.clock.advance(0)
        return self.host.told

    def add(self, *ips: str) -> None:
        """Addresses are here."""
        for ip in ips:
            self.kernel.add(on(ip))
        self.clock.advance(0)

    def take(self, *ips: str) -> None:
        """Addresses are gone."""
        for ip in ips:
            self.kernel.take(on(ip))
        self.clock.advance(0)


class MovingTests(RoutesCase):
    """With their addresses."""

    def test_none(self) -> None:
        """Who has none has nothing that would hear, ask or wait."""
        self.build()
        self.add(ONE)
        assert_that([*self.kernel._observers, *self.host.told], empty())
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_moves(self) -> None:
        """One that names an address is there with it, another one with any."""
        self.build(*ALL)
        assert_that(self.host.there, empty())
        self.add(TWO)
        assert_that(self.host.there, equal_to([SHARED]))
        self.add(ONE, SIX)
        assert_that(set(self.host.there), equal_to({OWN, OWN6, SHARED, RULE}))
        self.take(ONE, TWO)
        assert_that(set(self.host.there), equal_to({OWN6, SHARED}))
        self.take(SIX)
        assert_that(self.host.there, empty())

    def test_idle(self) -> None:
        """Without any address there is nothing to wait for."""
        self.build(*ALL)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_elsewhere(self) -> None:
        """The same address on another interface is somebody else's: a server behind LVS has it."""
        self.build(*ALL)
        self.kernel.add(on(ONE, interface="lo"))
        self.clock.advance(0)
        assert_that(self.host.there, empty())

    def test_switch(self) -> None:
        """Of another configuration only that is told to the kernel which differs."""
        self.build(*ALL)
        self.add(ONE, SIX)
        other = OWN._replace(via="10.0.0.253")
        told = self.switch(companion(other, ONE), *ALL[1:])
        assert_that(told, contains_exactly(Reroute(OWN, False), Reroute(other, True)))
        assert_that(self.switch(companion(other, ONE), *ALL[1:]), empty())
        self.switch()
        assert_that(self.host.there, empty())

    def test_stop(self) -> None:
        """What is there stays, as addresses do, and nobody looks any more."""
        self.build(*ALL)
        self.add(ONE, SIX)
        del self.kernel._there[on(SIX)]  # a moment ago
        self.routes.stop()
        self.take(ONE)
        assert_that(self.host.closed, equal_to(True))
        assert_that(set(self.host.there), equal_to({OWN, SHARED, RULE}))
        assert_that(self.clock.getDelayedCalls(), empty())


class CrashTests(RoutesCase):
    """What an earlier life has left."""

    def test_left(self) -> None:
        """What has its address stays, without a gap; the rest goes."""
        self.kernel._there[on(TWO)] = Assigned()
        self.host.there += [OWN, SHARED, RULE]
        self.build(*ALL)
        assert_that(self.host.there, equal_to([SHARED]))
        self.assertNotIn(Reroute(SHARED, False), self.host.told)

    def test_of_another_configuration(self) -> None:
        """What only the journal knows goes, too."""
        self.kernel._there[on(ONE)] = Assigned()
        self.host.there += [OWN, RULE]
        text = f'{{"interface": "eth0", "routes": ["default via 10.0.0.254 src {ONE} metric 5"]}}'
        self.build(companion(RULE, ONE), configs=(text,))
        assert_that(self.host.there, equal_to([RULE]))


class RouteRepairTests(RoutesCase):
    """What others do to them."""

    def setUp(self) -> None:
        super().setUp()
        self.build(*ALL)
        self.add(ONE, SIX)
        self.clock.advance(1)

    def test_removed(self) -> None:
        """What somebody removes is put back, and told; more of that a second later."""
        self.host.take(RULE)
        self.clock.advance(0.1)
        self.assertIn(RULE, self.host.there)
        assert_that(self.notes, contains_exactly(contains_string(f"removed the {RULE}; restoring")))
        self.host.take(OWN)
        self.clock.advance(0.1)
        self.assertNotIn(OWN, self.host.there)
        self.clock.advance(0.9)
        self.assertIn(OWN, self.host.there)
        assert_that(len(self.notes), equal_to(1))

    def test_in_silence(self) -> None:
        """What Linux does not tell is found after a while."""
        self.host.there.remove(OWN)
        self.clock.advance(AGAIN)
        self.assertIn(OWN, self.host.there)

    def test_source(self) -> None:
        """A route of IPv6 has lost its source when its address was away: it is made anew."""
        self.kernel.take(on(SIX))
        bare = self.host.there[self.host.there.index(OWN6)] = OWN6._replace(src=None)
        self.host.told.clear()
        self.add(SIX)
        assert_that(self.host.told, equal_to([Reroute(bare, False), Reroute(OWN6, True)]))

    def test_link(self) -> None:
        """While the interface is down no route can be put, and all are when it is up."""
        self.host.there[:] = [RULE]
        self.host.refused = dict.fromkeys((OWN, OWN6, SHARED), "Network is down")
        self.kernel.link("eth0", eth0(False))
        self.clock.advance(0)
        self.host.refused.clear()
        self.kernel.link("eth0", eth0(True))
        self.clock.advance(0)
        self.assertIn(OWN, self.host.there)
        assert_that([*self.notes, *filter(None, self.troubles)], empty())

    def test_refused(self) -> None:
        """What the kernel refuses is told with its reason, until it is there."""
        other = OWN._replace(via="10.7.7.7")
        self.host.refused[other] = "Nexthop has invalid gateway"
        self.switch(companion(other, ONE))
        reason = f"cannot apply the {other}: Nexthop has invalid gateway"
        assert_that(self.troubles[-1], equal_to(reason))
        self.host.refused.clear()
        self.clock.advance(1)
        assert_that(self.troubles[-1], none())
        self.assertIn(other, self.host.there)

    def test_no_interface(self) -> None:
        """Where the interface of a route is missing the kernel would take another one."""
        other = SHARED._replace(dev="eth7")
        self.switch(companion(other, ONE))
        assert_that(self.troubles[-1], contains_string(f"{other}: there is no such interface"))
        self.kernel.link("eth7", eth0(True)._replace(name="eth7"))
        self.clock.advance(0)
        assert_that([self.troubles[-1], *self.host.there], equal_to([None, other]))

    def test_no_interface_for_rule(self) -> None:
        """The rule is installed, but is an alarm because it cannot match."""
        rule = companion(RULE, ONE)
        self.switch(rule._replace(words={**rule.words, "iif": "eth7"}))
        assert_that(self.host.there, equal_to([RULE._replace(iif="eth7")]))
        assert_that(self.troubles[-1], contains_string("iif eth7 table 100: there is no interface"))

    def test_verified(self) -> None:
        """A change that the kernel accepts but does not list afterwards is an alarm."""
        self.patch(self.host, "_change", lambda change: True)
        self.switch(*ALL, companion(OWN6._replace(metric=1024), SIX))
        assert_that(self.troubles[-1], contains_string("does not persist"))

    def test_retry_is_isolated(self) -> None:
        """Retrying a refused route does not touch the routes around it."""
        bad, good = OWN._replace(via="10.7.7.7"), OWN._replace(via="10.0.0.253")
        self.host.refused[bad] = "Nexthop has invalid gateway"
        self.switch(*map(companion, (OWN, bad, good))).clear()
        self.clock.advance(1)
        assert_that(self.host.told, equal_to([Reroute(bad, True)]))

    def test_neighbour_untouched(self) -> None:
        """A route stays installed while one that differs only in `src` comes and goes."""
        other = OWN._replace(src=TWO)
        for step in (1, -1):
            self.switch(*[companion(OWN, ONE), companion(other, TWO)][::step]).clear()
            self.add(TWO)
            self.take(TWO)
            assert_that([change.what for change in self.host.told], equal_to([other, other]))

    def test_other_cluster(self) -> None:
        """An entry with flip's mark that this node never configured stays."""
        foreign = RULE._replace(table=7)
        self.host.there.append(foreign)
        self.switch()
        assert_that(self.host.there, equal_to([foreign]))


class TableNameTests(RoutesCase):
    """A rule names the table "uplink"."""

    def setUp(self) -> None:
        super().setUp()
        self.tables = {"uplink": 100}
        self.patch(self.host, "table_number", self.tables.get)
        rule = companion(RULE, ONE)
        self.named = rule._replace(words={**rule.words, "table": "uplink"})

    def test_unknown(self) -> None:
        """It is an alarm before the node needs the rule, and other entries are not affected."""
        self.tables.clear()
        self.build(self.named, companion(SHARED))
        assert_that(self.troubles[-1], contains_string('no routing table named "uplink"'))
        self.add(ONE)
        assert_that(self.host.there, equal_to([SHARED]))

    def test_redefined(self) -> None:
        """The rule follows a new number, and stays when the definition disappears."""
        self.build(self.named)
        self.add(ONE)
        self.tables["uplink"] = 7
        self.clock.advance(AGAIN)
        self.tables.clear()
        self.clock.advance(AGAIN)
        assert_that(self.host.there, equal_to([RULE._replace(table=7)]))
        assert_that(self.troubles[-1], contains_string("uplink"))
        self.switch()
        assert_that([self.troubles[-1], *self.host.there], equal_to([None]))

    def test_left_by_earlier_run(self) -> None:
        self.host.there.append(RULE)
        self.build(configs=(f'{{"rules": ["from {ONE} table uplink"]}}',))
        assert_that([self.troubles[-1], *self.host.there], equal_to([None]))


def eth0(up: bool) -> Link:
    return ETH0._replace(up=up)
