"""The interface of a VIP is detected from the host's subnets, and follows them."""

import json
from dataclasses import replace

from hamcrest import (
    all_of,
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entry,
    has_item,
    has_key,
    none,
    same_instance,
)

from flip.addresses.vips.detection import GRACE, RECHECK, with_interfaces, without_interface
from flip.base.alarms import AlarmCode
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config.sections.routes import routes_and_rules
from flip.config.values import Cloud, Point
from flip.kernel.interface import Assigned
from tests.unit.addresses.case import ADDRESS, addresses
from tests.unit.addresses.service_case import ONE, AddressesCase
from tests.unit.kernel.fake import ETH0, on

FAR = "fd00:1::1"
HOST = on("10.0.0.200", 24)
ELSEWHERE = HOST._replace(interface="eth1")


class DetectionTests(AddressesCase):
    def setUp(self):
        super().setUp()
        self.kernel.link("eth1", ETH0._replace(number=3, name="eth1"))

    def start(self, *present, data=(ONE,), left=(), routes=(), **settings):
        for address in present:
            self.kernel.add(address)
        entries = routes_and_rules({"data": data}, {"routes": routes})
        system = addresses(data, config={}, type="failover", routes_and_rules=entries, **settings)
        self.build(system, left=left)
        self.settle(1)

    def vips(self):
        return {one for one, assigned in self.kernel.addresses().items() if assigned.marked}

    def assert_refused(self, *details):
        """Check that no VIP is held, and that the reason and the alarm name the details."""
        reason = all_of(*map(contains_string, details))
        assert_that(self.vips(), empty())
        assert_that(self.reconciler.eligibility.reasons("ip"), reason)
        assert_that(self.raised(AlarmCode.INTERFACE_UNDETECTED), has_item(reason))

    def test_interface_is_detected_per_vip(self):
        self.start(HOST, on("fd00:1::200", 64, "eth1"), data=(ONE, FAR))
        assert_that(self.vips(), equal_to({on(ONE), on(FAR, interface="eth1")}))

    def test_each_detected_link_is_watched(self):
        for name, link in (("eth0", ETH0), ("eth1", ETH0._replace(number=3, name="eth1"))):
            self.setUp()
            self.start(HOST, on("fd00:1::200", 64, "eth1"), data=(ONE, FAR))
            self.kernel.link(name, link._replace(up=False))
            assert_that(self.reconciler.eligibility.reasons("ip"), equal_to(f"link down: {name}"))

    def test_unchanged_system_keeps_its_result_in_a_switch(self):
        self.start(HOST)
        detected = self.host.detector.systems["ip"]
        self.host.detector.switch(self.host.systems)
        assert_that(self.host.detector.systems["ip"], same_instance(detected))

    def test_unchanged_system_keeps_its_problem_in_a_switch(self):
        self.start()
        self.host.detector.switch(self.host.systems)
        assert_that(self.host.detector.problems, has_key("ip"))

    def test_held_vip_keeps_its_interface_without_its_subnet(self):
        self.start(HOST)
        self.kernel.remove(HOST)
        self.host.detector.switch(self.host.systems)
        assert_that(self.host.detector.systems["ip"].config, has_entry("interface", "eth0"))

    def test_switch_detects_a_group_whose_members_have_changed(self):
        self.start(HOST, on("fd00:1::200", 64, "eth1"))
        for member, interface in ((ONE, "eth0"), (FAR, "eth1")):
            special = {"web": Point("web", (member,), None, {})}
            system = replace(self.host.systems["ip"], data=("web",), special=special)
            self.host.detector.switch({"ip": system})
            detected = self.host.detector.systems["ip"].points["web"]
            assert_that(detected.config, has_entry("interface", interface))

    def test_undetected_group_beside_detected_vips_still_lacks_its_interface(self):
        self.start(HOST)
        special = {"web": Point("web", (FAR,), None, {})}
        system = replace(self.host.systems["ip"], data=(ONE, "web"), special=special)
        detected = with_interfaces(system, {ONE: "eth0"})
        assert_that([*without_interface(detected)], equal_to(["web"]))

    def test_switch_detects_again_if_the_subnets_have_just_changed(self):
        self.start(HOST)
        self.kernel.remove(HOST)
        self.kernel.add(ELSEWHERE)
        self.host.detector.switch(self.host.systems)
        assert_that(self.host.detector.systems["ip"].config, has_entry("interface", "eth1"))

    def test_node_is_ineligible_until_the_subnet_appears(self):
        self.start()
        self.assert_refused("no interface", ONE)
        assert_that(
            self.reconciler.eligibility.advertised_cause("ip"), equal_to(ExclusionCause.UNDETECTED)
        )
        self.kernel.add(ELSEWHERE)
        self.settle(1)
        assert_that(self.vips(), equal_to({on(ONE, interface="eth1")}))
        assert_that(self.reconciler.eligibility.reasons("ip"), none())

    def test_several_matching_interfaces_are_refused(self):
        """The more specific subnet has no precedence."""
        self.start(HOST, on("10.1.0.200", 8, "eth1"))
        self.assert_refused("eth0 and eth1", "each", ONE)

    def test_vips_do_not_count_as_subnets(self):
        """Neither the VIP itself nor an address that flip has added shows the subnet."""
        self.kernel.add(on("10.0.0.9", 24), Assigned(label="other", marked=True))
        self.start(on(ONE, 24, "eth1"))
        self.kernel.remove(on("10.0.0.9", 24))
        self.assert_refused("no interface", ONE)

    def test_keepalived_macvlan_is_ignored(self):
        mac = bytes.fromhex("00005e000133")
        self.kernel.link("vrrp.51", ETH0._replace(number=4, name="vrrp.51", mac=mac))
        self.start(HOST, on("10.0.0.9", 24, "vrrp.51"))
        assert_that(self.vips(), equal_to({on(ONE)}))

    def test_vip_is_released_only_if_the_subnet_stays_absent(self):
        self.start(HOST)
        self.kernel.remove(HOST)
        self.settle(GRACE / 2)
        self.kernel.add(HOST)
        self.settle(GRACE)
        assert_that(any(message for _, message in self.alarms), equal_to(False))
        self.kernel.remove(HOST)
        self.settle(GRACE + 1)
        self.assert_refused("no interface", ONE)

    def test_vip_and_routes_follow_the_subnet(self):
        self.start(HOST, routes=["default via 10.0.0.254"])
        assert_that([one.dev for one in self.kernel.routes.installed], equal_to(["eth0"]))
        self.kernel.remove(HOST)
        self.kernel.add(ELSEWHERE)
        self.settle(1)
        assert_that(self.vips(), equal_to({on(ONE, interface="eth1")}))
        assert_that([one.dev for one in self.kernel.routes.installed], equal_to(["eth1"]))

    def test_detected_link_going_down_makes_the_node_ineligible(self):
        self.start(HOST)
        self.kernel.link("eth0", ETH0._replace(up=False))
        assert_that(self.reconciler.eligibility.reasons("ip"), equal_to("link down: eth0"))

    def test_leftover_is_released_without_a_detected_interface(self):
        self.kernel.add(on(ONE, interface="eth1"), Assigned(marked=True))
        self.start(left=(Held("ip", ONE, Phase.HELD, ADDRESS.recorded, json.dumps({}), (ONE,)),))
        assert_that(self.vips(), empty())
        assert_that(self.claims(), empty())

    def start_in_cloud(self, *present):
        """Start on a host that routes everything through the interface `self.exit`."""
        self.kernel.outgoing = lambda ip: 1 if self.kernel.places(ip) else self.exit
        self.start(*present, cloud=Cloud("hetzner", None, 35, 15))

    def test_vip_of_a_cloud_needs_no_subnet_and_stays_when_the_route_changes(self):
        self.exit = 3
        self.start_in_cloud(on("10.0.0.0"), on("10.0.0.3", interface="eth1"))
        self.assert_serves_on("eth1")
        self.exit = ETH0.number
        self.set_link("eth0")
        self.assert_serves_on("eth1")

    def test_subnet_precedes_the_route_in_a_cloud(self):
        self.exit = 3
        self.start_in_cloud(HOST)
        self.assert_serves_on("eth0")

    def test_node_in_a_cloud_is_ineligible_until_it_has_a_route(self):
        self.exit = None
        self.start_in_cloud(on("10.0.0.3"))
        self.assert_refused("no route", ONE)
        self.exit = ETH0.number
        self.settle(RECHECK)
        self.assert_serves_on("eth0")

    def test_route_needs_dev_if_vips_span_interfaces(self):
        present = HOST, on("fd00:1::200", 64, "eth1")
        self.start(*present, data=(ONE, FAR), routes=["default via 10.0.0.254"])
        self.assert_refused("0.0.0.0/0", "dev")

    def set_link(self, name, **state):
        """Change a link; by default, bring it up."""
        state = {"up": True, "enabled": True, "port": None} | state
        self.kernel.link(name, self.kernel.links()[name]._replace(**state))

    def assert_serves_on(self, name):
        self.settle(GRACE + 1)
        assert_that(self.vips(), equal_to({on(ONE, interface=name)}))
        assert_that(self.reconciler.eligibility.reasons("ip"), none())

    def test_unusable_spare_interface_is_ignored(self):
        """A spare that is down, lacks carrier or is a port does not count."""
        self.set_link("eth1", up=False, enabled=False)
        self.start(HOST, ELSEWHERE._replace(prefix=16))
        self.assert_serves_on("eth0")
        for state in ({"up": False}, {"port": "bridge"}):
            self.set_link("eth1", **state)
            self.assert_serves_on("eth0")
        self.set_link("eth1")  # a different subnet may be the right one
        self.settle(GRACE + 1)
        self.assert_refused("eth0 and eth1", "each")

    def test_flapping_spare_does_not_disturb_the_owner(self):
        """A spare in the same subnet does not disturb the owner, but it cannot acquire again."""
        self.set_link("eth1", up=False)
        self.start(HOST, ELSEWHERE)
        for up in (True, False, True):
            self.set_link("eth1", up=up)
            self.assert_serves_on("eth0")
        assert_that(any(message for _, message in self.alarms), equal_to(False))
        self.reconciler.eligibility.add(ExclusionCause.KERNEL, ("ip",))
        self.settle(GRACE + 1)
        self.assert_refused("eth0 and eth1", "each")

    def test_held_vip_does_not_decide_between_different_subnets(self):
        self.start(HOST)
        self.kernel.add(ELSEWHERE)
        self.kernel.add(ELSEWHERE._replace(prefix=16))
        self.settle(GRACE + 1)
        self.assert_refused("eth0 and eth1", "each")

    def test_only_match_is_reported_down_until_another_comes_up(self):
        self.set_link("eth1", up=False)
        self.start(ELSEWHERE)
        assert_that(self.reconciler.eligibility.reasons("ip"), equal_to("link down: eth1"))
        self.kernel.add(HOST)
        self.assert_serves_on("eth0")

    def test_node_is_ineligible_while_all_matches_are_down(self):
        for name in ("eth0", "eth1"):
            self.set_link(name, up=False)
        self.start(HOST, ELSEWHERE)
        self.assert_refused("none", "usable")
        self.set_link("eth1")
        self.assert_serves_on("eth1")

    def test_spare_is_used_only_after_the_dead_link_is_disabled(self):
        """Linux would send the replies to the dead link, until that is set down."""
        self.set_link("eth1", up=False)
        self.start(HOST, ELSEWHERE)
        self.set_link("eth0", up=False)
        self.set_link("eth1")
        self.settle(GRACE + 1)
        assert_that(self.reconciler.eligibility.reasons("ip"), equal_to("link down: eth0"))
        self.set_link("eth0", up=False, enabled=False)
        self.assert_serves_on("eth1")

    def test_node_is_ineligible_while_linux_prefers_a_dead_spare(self):
        self.kernel.outgoing = lambda ip: 3
        self.set_link("eth1", up=False)
        self.start(HOST, ELSEWHERE)
        assert_that(self.reconciler.eligibility.reasons("ip"), equal_to("link down: eth1"))
        self.kernel.outgoing = lambda ip: ETH0.number
        self.assert_serves_on("eth0")

    def test_dead_spare_in_a_wider_subnet_is_ignored(self):
        """The route to the rest of its subnet does not matter."""
        self.kernel.outgoing = lambda ip: ETH0.number if ip.startswith("10.0.0.") else 3
        self.set_link("eth1", up=False)
        self.start(HOST, ELSEWHERE._replace(prefix=16))
        self.assert_serves_on("eth0")
