"""Tests for `flip.addresses.neighbours.conflicts`."""

from __future__ import annotations

from dataclasses import replace

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_length,
    is_in,
    none,
    not_,
    string_contains_in_order,
)

from flip.addresses.neighbours import conflicts
from flip.addresses.neighbours.conflicts import REPORT_DELAY, SILENT_PROBES
from flip.cluster.wire.claims import Phase
from tests.unit.addresses.case import addresses
from tests.unit.addresses.conflict_case import ConflictsCase
from tests.unit.kernel.fake import on


class TakeTests(ConflictsCase):
    """`on_conflict`: take, the default."""

    system = addresses()

    def test_addresses_are_probed_once_at_the_first_vote(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        assert_that(self.kernel.probed, equal_to([on("10.0.0.1"), on("10.0.0.2")]))
        self.clock.advance(0.2)
        self.others.accuse("flip1", "flip2", "me")
        assert_that(self.kernel.probed, has_length(2))

    def test_reply_for_a_down_node_is_reported_with_the_mac(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.clock.advance(0.2)
        assert_that(self.notes, empty())
        self.declare_down()
        self.clock.advance(REPORT_DELAY)
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, string_contains_in_order("02:00:00:00:00:99", "10.0.0.1", "flip1"))

    def test_reply_after_the_quorum_is_reported_but_does_not_block(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.declare_down()
        assert_that(self.conflicts.obstacle("ip", "10.0.0.1"), none())
        self.clock.advance(0.1)
        self.clock.advance(REPORT_DELAY)
        assert_that(self.notes, has_length(1))

    def test_replies_of_one_host_are_one_event(self) -> None:
        self.kernel.neighbours |= dict.fromkeys(("10.0.0.1", "10.0.0.2"), "02:00:00:00:00:99")
        self.suspect()
        self.clock.advance(0.2)
        self.declare_down()
        self.clock.advance(REPORT_DELAY)
        ((_, text),) = self.notes
        assert_that(text, contains_string("10.0.0.1, 10.0.0.2"))

    def test_reply_of_a_node_that_refutes_suspicion_is_no_conflict(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:01"
        self.suspect()
        self.clock.advance(0.2)
        self.others.publish("flip1", {"ip": {"10.0.0.1": Phase.HELD}}, incarnation=2)
        self.clock.advance(10)
        assert_that([self.notes, self.conflicts.answered], equal_to([[], {}]))


class AcquiredTests(ConflictsCase):
    """A host outside the cluster may also have an address that was acquired without a vote."""

    system = addresses()

    def take(self, *ips: str) -> None:
        self.held.update(ips)
        self.conflicts.acquired([("ip", ip) for ip in ips])

    def test_reply_from_before_the_acquisition_is_no_duplicate(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.clock.advance(0.2)
        self.kernel.neighbours.clear()
        self.take("10.0.0.1")
        assert_that(self.conflicts.duplicates, empty())
        self.clock.advance(2)
        assert_that(self.conflicts.answered, empty())

    def test_conflict_is_reported_once_and_reannounced_until_it_ends(self) -> None:
        self.kernel.neighbours["10.0.0.3"] = "02:00:00:00:00:99"
        self.take("10.0.0.3", "10.0.0.4")
        assert_that(self.kernel.probed, empty(), "the probe must not delay the acquisition")
        self.clock.pump([0.5] * 140)
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, string_contains_in_order("02:00:00:00:00:99", "10.0.0.3", "this node"))
        assert_that(self.reminded, equal_to(["10.0.0.3"] * 2))
        assert_that(self.cleared, empty())
        self.kernel.neighbours.clear()
        self.clock.pump([0.1] * 50)  # shorter than the interval between re-announcements
        assert_that([len(self.reminded), self.conflicts.answered], equal_to([2, {}]))
        ((kind, text),) = self.cleared
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, contains_string("10.0.0.3"))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_vip_is_reannounced_while_the_host_of_a_dead_node_answers(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.declare_down()
        self.clock.advance(0.2)
        self.take("10.0.0.1")
        self.clock.pump([0.5] * 140)
        assert_that([len(self.notes), len(self.reminded)], equal_to([1, 2]))

    def test_lost_probes_do_not_end_the_conflict_of_a_held_address(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.take("10.0.0.1")
        self.clock.pump([0.5] * 8)
        self.kernel.neighbours.clear()
        self.kernel.probed.clear()
        for _ in range(100):
            if len(self.kernel.probed) == SILENT_PROBES - 1:
                self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
            self.clock.advance(0.05)
            assert_that(self.conflicts.duplicates, has_length(1))

    def test_conflict_can_end_through_a_probe_between_checks(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.take("10.0.0.1")
        self.clock.pump([0.5] * 8)
        self.kernel.neighbours.clear()
        self.suspect()
        self.clock.pump([0.5] * 20)
        assert_that([len(self.cleared), self.conflicts.answered], equal_to([1, {}]))

    def test_probes_are_batched_and_skip_released_addresses(self) -> None:
        self.take(*(f"10.1.0.{n}" for n in range(100)))
        self.clock.advance(3)
        assert_that(self.kernel.probed, has_length(10))
        self.clock.advance(0.2)
        assert_that(self.kernel.probed, has_length(20))
        self.held.clear()
        self.clock.pump([0.2] * 20)
        assert_that(self.kernel.probed, has_length(20))


class WaitTests(ConflictsCase):
    """`on_conflict`: wait."""

    system = addresses(on_conflict="wait")

    def obstacle(self) -> str:
        """Return the reason why the address must not be acquired, or an empty string."""
        return self.conflicts.obstacle("ip", "10.0.0.1") or ""

    def test_address_whose_release_was_called_off_is_not_blocked(self) -> None:
        """It is still on its interface, and a probe of such an address permits no acquisition."""
        self.held.add("10.0.0.1")
        self.wanted.add("10.0.0.1")
        assert_that(self.obstacle(), equal_to(""))

    def test_failover_is_not_delayed_if_the_probe_ends_before_the_quorum(self) -> None:
        self.suspect()
        self.clock.advance(0.2)
        self.declare_down()
        assert_that(self.obstacle(), empty())

    def test_probing_ends_when_the_system_or_data_point_is_removed(self):
        for systems in ({}, {"ip": replace(self.system, data=("10.0.0.9",))}):
            self.setUp()
            self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:01"
            self.declare_down()
            self.clock.advance(0.2)
            assert_that(self.obstacle(), contains_string("02:00:00:00:00:01"))
            self.conflicts.switch(systems)
            self.clock.advance(REPORT_DELAY)
            assert_that(self.conflicts.answered, empty())
            assert_that(self.clock.getDelayedCalls(), empty())

    def test_failover_waits_only_for_the_pending_probe(self) -> None:
        self.suspect()
        self.declare_down()
        assert_that(self.obstacle(), contains_string("probing"))
        self.clock.advance(0.2)
        assert_that(self.obstacle(), empty())
        assert_that("10.0.0.1" in self.marked, equal_to(True))

    def test_address_is_blocked_and_probed_each_second_while_a_host_answers(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.clock.advance(0.2)
        self.declare_down()
        self.kernel.probed.clear()
        for _ in range(50):
            self.clock.advance(0.1)
            assert_that(self.obstacle(), contains_string("02:00:00:00:00:99"))
        assert_that(len(self.kernel.probed), is_in((4, 5)))
        del self.kernel.neighbours["10.0.0.1"]
        self.marked.clear()
        self.clock.pump([0.1] * 20)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["10.0.0.1"]]))

    def test_two_lost_probes_do_not_permit_an_acquisition(self):
        self.wanted.add("10.0.0.1")
        self.obstacle()
        self.clock.advance(conflicts.REPEAT_PAUSE)
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.clock.pump([0.01] * 20)
        assert_that(self.obstacle(), contains_string("02:00:00:00:00:99"))

    def test_lost_probes_do_not_end_a_conflict(self):
        self.wanted.add("10.0.0.1")
        for lost in (0, *range(1, SILENT_PROBES), 1, 0):
            self.kernel.neighbours.clear()
            self.kernel.probed.clear()
            while len(self.kernel.probed) <= lost:
                if len(self.kernel.probed) == lost:
                    self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
                self.clock.advance(0.05)
                assert_that(self.obstacle(), not_(empty()), lost)
            self.clock.advance(0.3)
            assert_that(self.obstacle(), contains_string("02:00:00:00:00:99"), lost)

    def test_address_that_is_found_twice_is_reported_once(self):
        self.wanted.add("10.0.0.1")
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.patch(conflicts, "REPORT_DELAY", 1)
        for claims in ((), ("10.0.0.1",)):
            self.claim("flip1", *claims)
            self.obstacle()
            self.clock.advance(0.2)
        self.clock.advance(1)
        assert_that(self.notes, contains_exactly(has_item(contains_string("for 10.0.0.1;"))))

    def test_previously_held_address_is_probed_until_no_host_answers(self) -> None:
        self.held.add("10.0.0.1")
        self.conflicts.acquired([("ip", "10.0.0.1")])
        self.clock.advance(2.5)
        self.held.clear()
        self.wanted.add("10.0.0.1")
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.conflicts.obstacle("ip", "10.0.0.1")
        self.clock.pump([0.1] * 10)
        self.kernel.neighbours.clear()
        self.marked.clear()
        self.clock.pump([0.1] * 15)
        assert_that(self.marked, equal_to(["10.0.0.1"]))
        assert_that(self.conflicts.obstacle("ip", "10.0.0.1"), none())

    def test_two_failing_owners_do_not_double_the_probe_rate(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.patch(self, "inherited", lambda name, member: ("10.0.0.1",))
        self.suspect()
        self.clock.advance(0.2)
        self.others.publish("flip2", {})
        self.others.accuse("flip2", "me")
        self.clock.advance(0.2)
        self.kernel.probed.clear()
        self.clock.pump([0.1] * 50)
        assert_that(len(self.kernel.probed), is_in((4, 5)))

    def test_probe_result_stays_current_during_a_long_suspicion(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.clock.pump([0.1] * 65)
        self.declare_down()
        assert_that(self.obstacle(), contains_string("02:00:00:00:00:99"))

    def test_first_acquisition_is_probed_only_if_assigned_here(self) -> None:
        assert_that([self.obstacle(), self.kernel.probed], equal_to(["", []]))
        self.wanted.add("10.0.0.1")
        assert_that(self.obstacle(), contains_string("probing"))
        self.clock.advance(0.2)
        assert_that(self.obstacle(), empty())

    def test_peer_that_acquires_the_address_during_a_probe_is_no_conflict(self) -> None:
        self.wanted.add("10.0.0.3")
        self.kernel.neighbours["10.0.0.3"] = "02:00:00:00:00:99"
        self.conflicts.obstacle("ip", "10.0.0.3")
        self.claim("flip2", "10.0.0.3")
        self.clock.pump([0.1, REPORT_DELAY])
        assert_that(self.notes, empty())

    def test_probing_ends_when_the_address_is_assigned_elsewhere(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.wanted.add("10.0.0.1")
        self.obstacle()
        self.clock.advance(0.2)
        self.wanted.clear()
        self.kernel.probed.clear()
        self.clock.pump([0.5] * 20)
        assert_that([self.kernel.probed, self.conflicts.answered], equal_to([[], {}]))
