"""A witness that a node would lose together with its peer is a warning beforehand."""

from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_item

from flip.addresses.diagnosis.witness_routes import WitnessRoutes
from flip.kernel.interface import SelectedRoute
from flip.monitoring.reports.impairments import impairments
from tests.simulated.scenarios.verdict_case import VerdictCase, codes, troubles
from tests.simulated.scenarios.witness_pair import FOUR, GATEWAY, OWNER, STANDBY, VIPS, described

ALARM = "witness-dependent"
AT_RISK = "quorum-at-risk"
SECOND = "10.0.0.253"


class WitnessRouteTests(VerdictCase):
    def begin(self, *witnesses, **settings):
        description = described(data=[*sorted(VIPS), "fe80::1"]) | settings
        self.world = world = self.cluster(description | {"witness": {"ping": [*witnesses]}})
        world.start()
        world.run(12)
        self.routes = {}
        world[STANDBY].running_node.parts.witness_routes = WitnessRoutes(self.routes.get)
        return world

    def route(self, gateway, interface="eth0"):
        self.routes[GATEWAY] = SelectedRoute(interface, gateway)
        self.world.run(5)

    def assert_warns(self, text):
        alarm = has_entries(code=ALARM, severity="warning", text=contains_string(text))
        assert_that(troubles(self.world, STANDBY), has_item(alarm))

    def test_both_nodes_warn_while_the_next_hop_is_a_vip_or_the_peer(self):
        world = self.begin(GATEWAY)
        hops = {vip: f"the VIP {vip}" for vip in (*VIPS, "fe80::1")} | {"10.0.0.1": "its peer a"}
        for gateway, text in hops.items():
            self.route(gateway)
            self.assert_warns(f"through {text}, so this node cannot take over")
            assert_that(codes(world, OWNER), equal_to({AT_RISK}))
        for route in ((None,), ("10.0.0.9",), ("10.0.0.2",), ("fe80::1", "eth1")):
            self.route(*route)
            assert_that(codes(world, OWNER) | codes(world, STANDBY), empty(), str(route))

    def test_failover_is_at_risk_only_while_no_other_witness_answers(self):
        world = self.begin(GATEWAY, SECOND)
        self.route(FOUR)
        self.assert_warns("relies on the other witnesses")
        assert_that(codes(world, OWNER), empty())
        passes = world.network.passes
        self.patch(world.network, "passes", lambda *ends: SECOND not in ends and passes(*ends))
        world.run(10)
        self.assert_warns("cannot take over")
        assert_that(codes(world, OWNER), equal_to({AT_RISK}))

    def test_witness_that_answers_without_the_peer_still_counts_in_the_verdict(self):
        world = self.begin(GATEWAY)
        self.route(FOUR)
        world[OWNER].kill()
        world.run(15)
        self.assert_warns("through the VIP")
        assert_that(world[STANDBY].running_node.parts.membership.has_quorum)
        assert not impairments(world[STANDBY].running_node.parts).no_witness

    def test_witness_that_is_a_vip_is_reported_until_the_vip_is_removed(self):
        world = self.begin(GATEWAY, FOUR)
        self.assert_warns(f"{FOUR} is a VIP")
        parts = world[STANDBY].running_node.parts
        assert_that(parts.witness_routes.dependent(replace(parts.config, systems={})), empty())

    def test_witness_that_breaks_no_tie_is_ignored(self):
        arbiter = {"ip": "10.0.0.3", "port": 2200, "systems": []}
        world = self.begin(GATEWAY, servers=described()["servers"] | {"c": arbiter})
        self.route(FOUR)
        assert ALARM not in codes(world, STANDBY)
