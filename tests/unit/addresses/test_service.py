"""The provider with a real reconciler: addresses in the kernel, and the node's claims."""

from __future__ import annotations

import json

from hamcrest import all_of, assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.assignment.repair import RECHECK
from flip.addresses.service import RETRY
from flip.base.alarms import AlarmCode
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.config.values import RouteOrRule
from flip.kernel.fib.routing import Route
from flip.process.programs.call import Hook
from tests.support.configuration import system
from tests.support.matchers import has_item
from tests.unit.addresses.service_case import ONE, THREE, TWO, AddressesCase
from tests.unit.kernel.fake import ETH0, on
from tests.unit.reconciler.fakes import (
    phases,
)

CONFIG = json.dumps({"interface": "eth0"}, sort_keys=True)


class LifecycleTests(AddressesCase):
    """Acquisition, release, and changes in the kernel."""

    def test_node_acquires_its_assigned_address(self) -> None:
        self.build()
        (mine,) = self.claims()
        assert_that([self.claims(), self.kernel.ips()], equal_to([{mine: "HELD"}, [mine]]))

    def test_kernel_lease_that_ran_out_in_a_stall_is_an_event(self) -> None:
        self.build(kernel_lease=3)
        self.clock.advance(4)
        assert_that(self.notes, equal_to(["address-expired"]))

    def test_kernel_learns_the_vips(self) -> None:
        self.build()
        assert_that(self.kernel.expected_vips, equal_to({ONE, TWO, THREE}))

    def test_failover_adds_all_addresses_in_one_batch(self) -> None:
        self.build()
        self.others.publish("flip1", {"ip": dict.fromkeys((ONE, TWO, THREE), Phase.HELD)})
        self.kernel.batches.clear()
        self.others.accuse("flip1", "me", "flip2")
        self.others.accuse("flip2", "me", "flip1")
        self.settle()
        assert_that(self.kernel.ips(), equal_to([ONE, TWO, THREE]))
        assert_that(len(self.kernel.batches), equal_to(1))

    def test_address_is_handed_over_while_the_link_is_down(self) -> None:
        self.build()
        (mine,) = self.claims()
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.settle()
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))
        assert_that([self.claims(), self.kernel.ips()], equal_to([{}, []]))
        self.kernel.link("eth0", ETH0)
        self.settle()
        assert_that(self.claims(), equal_to({mine: "HELD"}))

    def test_route_is_installed_and_removed_with_its_address(self) -> None:
        route = Route("10.9.0.0/16", "eth0")
        located = frozenset(("eth0", ip) for ip in (ONE, TWO, THREE))
        self.build(routes_and_rules=(RouteOrRule("routes", route._asdict(), located),))
        assert_that(self.kernel.routes.installed, equal_to([route._replace(metric=1)]))
        self.reconciler.release_all()
        self.settle()
        assert_that([*self.kernel.ips(), *self.kernel.routes.installed], empty())

    def test_failures_without_an_interface_are_forgotten_when_it_returns(self) -> None:
        self.kernel.link("eth0", None)
        self.build()
        for other in ("flip1", "flip2"):  # no node is healthy, so all of them try
            self.others.publish(other, ineligible=("ip",))
        self.settle(10)
        self.kernel.link("eth0", ETH0)
        self.settle()
        assert_that(self.membership.own.record.ineligible, empty())
        assert_that(self.kernel.ips(), equal_to([ONE, TWO, THREE]))

    def test_node_is_ineligible_until_it_has_the_capabilities(self) -> None:
        self.kernel.start_error = "CAP_NET_RAW missing"
        self.build()
        assert_that(
            self.raised(AlarmCode.KERNEL_UNAVAILABLE), has_item(contains_string("CAP_NET_RAW"))
        )
        assert_that(self.membership.own.record.ineligible, equal_to(("ip",)))
        assert_that(self.claims(), empty())
        self.kernel.start_error = None
        self.settle(RETRY + 0.3)
        assert_that(self.alarms[-1], equal_to((AlarmCode.KERNEL_UNAVAILABLE, None)))
        assert_that(list(self.claims().values()), equal_to(["HELD"]))

    def test_address_conflict_is_an_event_and_shown_in_status(self) -> None:
        self.kernel.neighbours |= dict.fromkeys((ONE, TWO, THREE), "02:00:00:00:00:99")
        self.build()
        (mine,) = self.claims()
        self.settle(4)
        assert_that(self.notes, equal_to(["address-conflict"]))
        status = self.addresses.status("ip", mine)
        assert_that(status and status["conflict"], equal_to("02:00:00:00:00:99"))
        self.kernel.announced.clear()
        self.settle(90)
        assert_that(self.kernel.announced[-1][0] > 1070)

    def test_link_state_reaches_the_peers_although_logging_fails(self) -> None:
        self.build()
        self.notes = ()  # every event raises
        for link, ineligible in (ETH0._replace(up=False), ("ip",)), (ETH0, ()):
            self.kernel.link("eth0", link)
            self.settle()
            assert_that(self.membership.own.record.ineligible, equal_to(ineligible))
        assert_that(len(self.flushLoggedErrors(AttributeError)), equal_to(2))

    def test_announcements_are_not_repeated_while_a_peer_claims_the_address(self) -> None:
        """Only the remaining owner re-announces it."""
        self.build()
        (mine,) = self.claims()
        self.settle(2)
        assert_that(len(self.kernel.announced), equal_to(2))
        self.membership.become(has_quorum=True, ready=False)
        self.others.publish("flip1", {"ip": {mine: Phase.HELD}})
        before = len(self.kernel.announced)
        self.settle(8)
        late = [time for time, _ in self.kernel.announced[before:] if time > 1004]
        assert_that(late, empty())

    def test_release_all_leaves_no_claim_or_address(self) -> None:
        self.build()
        self.reconciler.release_all()
        self.settle()
        assert_that([self.claims(), self.kernel.ips()], equal_to([{}, []]))


class StallTests(AddressesCase):
    """The process stalled until the kernel leases of its addresses had expired."""

    def setUp(self) -> None:
        super().setUp()
        self.build(kernel_lease=3)
        (self.mine,) = self.claims()
        for address in list(self.kernel.addresses()):
            self.kernel.remove(address)
        self.kernel.take_changes()

    def test_address_now_held_by_a_peer_is_released(self) -> None:
        """Restoring it would violate R2."""
        holder = {"ip": {self.mine: Phase.HELD}}
        self.others.publish("flip1", holder)
        self.clock.advance(8)
        self.settle()
        assert_that(self.kernel.ips(), empty())
        assert_that(self.claims(), equal_to({}))

    def test_unclaimed_address_is_acquired_again(self) -> None:
        self.clock.advance(8)
        self.settle()
        assert_that(self.kernel.ips(), equal_to([self.mine]))
        assert_that(self.claims(), equal_to({self.mine: "HELD"}))

    def test_address_stays_unsure_until_the_node_is_ready(self) -> None:
        self.membership.become(has_quorum=False, ready=False)
        self.clock.advance(8)
        self.settle()
        assert_that(self.kernel.ips(), empty())
        assert_that(self.claims(), equal_to({self.mine: "UNSURE"}))
        assert_that(phases(self.journal), equal_to({self.mine: "UNSURE"}))


class WaitTests(AddressesCase):
    """`wait_for_lease`."""

    def test_failover_waits_until_the_dead_owners_lease_has_expired(self) -> None:
        self.build(kernel_lease=3, wait_for_lease=True)
        (mine,) = self.claims()
        rest = [ip for ip in (ONE, TWO, THREE) if ip != mine]
        self.others.publish("flip1", {"ip": dict.fromkeys(rest, Phase.HELD)})
        self.settle()
        self.others.accuse("flip1", "me", "flip2")
        self.others.accuse("flip2", "me", "flip1")
        self.settle(4.0)
        assert_that(self.kernel.ips(), equal_to([mine]))
        reason = self.reconciler.cluster_view.obstacle("ip", rest[0])
        assert_that(
            str(reason), all_of(contains_string("flip1"), contains_string("wait_for_lease"))
        )
        self.settle(0.3)
        assert_that(self.kernel.ips(), equal_to([ONE, TWO, THREE]))


class ChangeTests(AddressesCase):
    """The configuration changed while the node was stopped."""

    def test_address_added_by_a_hook_is_released_by_that_hook(self) -> None:
        old = Held("ip", ONE, Phase.HELD, ("/hooks/old",), '{"path": "/srv"}', (ONE,))
        self.build(left=(old,))
        assert_that(self.hooks.take_started(), equal_to([f"down {ONE}"]))
        self.assertNotIn(ONE, self.kernel.ips())
        self.hooks.succeed(ONE)
        self.settle()
        assert_that(self.kernel.ips() in ([ONE], [TWO], [THREE]), equal_to(True))

    def test_address_added_by_flip_is_removed_by_flip_after_a_switch_to_hooks(self) -> None:
        self.kernel.add(on(ONE))
        old = Held("ip", ONE, Phase.HELD, ("address",), CONFIG, (ONE,))
        self.build(system(data=(ONE, TWO, THREE), config={}, remove_on_start=False), left=(old,))
        assert_that(self.kernel.ips(), empty())
        self.assertNotIn(f"down {ONE}", self.hooks.take_started())

    def test_leftover_is_removed_from_its_former_interface(self) -> None:
        self.kernel.link("eth1", ETH0._replace(name="eth1", number=3))
        self.kernel.add(on(ONE, interface="eth1"))
        old = Held("ip", ONE, Phase.HELD, ("address",), '{"interface": "eth1"}', (ONE,))
        self.build(left=(old,))
        self.assertNotIn(on(ONE, interface="eth1"), self.kernel.addresses())

    def test_leftover_of_a_removed_system_is_removed(self) -> None:
        self.kernel.add(on("10.0.9.9"))
        old = Held("old", "10.0.9.9", Phase.HELD, ("address",), CONFIG, ("10.0.9.9",))
        self.build(left=(old,))
        self.assertNotIn("10.0.9.9", self.kernel.ips())
        self.assertNotIn("old", self.reconciler.claims())


class RecordTests(SynchronousTestCase):
    """The state database's record of the hook that releases a data point."""

    def test_record_distinguishes_the_provider_from_a_program(self) -> None:
        for hook in (Hook("address", ()), Hook("/hooks/down", ("/usr/bin/python3", "/hooks/down"))):
            again = Hook.of_record(hook.recorded)
            assert_that([again.argv, again.provided], equal_to([hook.argv, hook.provided]))
        assert_that(Hook.of_record(()).provided, equal_to(False))
        # A program with the provider's name has a path.
        assert_that(Hook("address", ("/hooks/address",)).provided, equal_to(False))


class OrderRepairTests(AddressesCase):
    def test_misplaced_address_is_added_again_until_it_is_in_place(self):
        self.build()
        self.kernel.out_of_order = held = list(self.kernel.addresses())
        self.kernel.take_changes()
        self.kernel.order_changed()
        for seconds in (0, RECHECK):
            self.clock.advance(seconds)
            assert_that(
                [added.address for added in self.kernel.take_changes()], equal_to([held[0]])
            )
        self.kernel.out_of_order = []
        self.clock.advance(RECHECK)
        assert_that(self.kernel.take_changes(), empty())


class SharedLeaseTests(AddressesCase):
    def anchored(self) -> set[bool]:
        """Return whether the renewals of the next seconds use an anchor."""
        self.clock.pump([0.5] * 10)
        self.kernel.take_changes()
        self.clock.pump([0.5] * 4)
        return {added.anchor is not None for added in self.kernel.take_changes()}

    def test_sharing_is_suspended_while_it_would_silence_vips(self) -> None:
        self.build(kernel_lease=3.0, shared_lease=True)
        self.settle()
        assert_that(self.anchored(), equal_to({True}))
        self.kernel.sharing_obstacle = lambda vips: "no ARP"
        assert_that(self.anchored(), equal_to({False}))
        assert_that(self.raised(AlarmCode.LEASE_NOT_SHARED), has_item(contains_string("no ARP")))
        self.kernel.sharing_obstacle = lambda vips: None
        assert_that(self.anchored(), equal_to({True}))
