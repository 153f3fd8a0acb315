"""Link monitoring, lease waits, address conflicts, announcements and assignments."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import pairwise
from typing import Any
from unittest.mock import patch

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, is_in, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.announcer import LARGE, NEXT_BATCH, Announcer
from flip.addresses.conflicts import TOGETHER, ConflictDetector
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.links import LinkMonitor, interfaces
from flip.addresses.managed import Assignment, ManagedPoint, assignment
from flip.config import System
from flip.config.values import Point
from flip.errors import HookFailed
from flip.kernel.interface import Address, AnnouncementKind
from flip.membership.roster import State
from flip.reconciler.eligibility import Eligibility
from flip.reconciler.hook_queue import PassScheduler
from flip.wire.claims import Phase
from flip.wire.messages import Status
from tests.addresses.case import addresses
from tests.configuration import config
from tests.kernel.fake import ETH0, FakeKernel, on
from tests.reconciler.fakes import FakeMembership, FakePeers, roster_of

LATENESS = 1.2


class LinkMonitorTests(SynchronousTestCase):
    """A node is ineligible for a system whose interface is unusable."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        other = addresses(name="other", config={"interface": "eth1"})
        self.eligibility = Eligibility(
            self.clock,
            PassScheduler(self.clock, lambda: None),
            FakeMembership(config(addresses(), other)).as_membership(),
            ("ip", "other"),
        )
        self.recovered: list[str] = []
        systems = {"ip": addresses(), "other": other}
        self.notes: list[str] = []
        self.links = LinkMonitor(
            self.clock,
            self.kernel,
            systems,
            self.eligibility,
            self.recovered.append,
            note=lambda kind, text: self.notes.append(text),
            ended=lambda kind, text: self.notes.append(text),
        )
        self.kernel.observe(self.links)
        self.links.look()

    def test_missing_interface_makes_the_node_ineligible_at_start(self) -> None:
        assert_that(self.eligibility.ineligible, equal_to(("other",)))
        assert_that(self.eligibility.reasons("other"), equal_to("there is no interface eth1"))

    def test_node_is_ineligible_while_the_link_is_down(self) -> None:
        self.kernel.link("eth0", ETH0._replace(up=False))
        assert_that(self.eligibility.reasons("ip"), equal_to("link down: eth0"))
        assert_that(self.recovered, empty())
        self.kernel.link("eth0", ETH0)
        assert_that([self.eligibility.reasons("ip"), self.recovered], equal_to([None, ["ip"]]))

    def test_link_outage_is_reported_once_with_its_duration(self) -> None:
        self.notes.clear()
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.links.look()
        self.clock.advance(1)
        self.kernel.link("eth0", ETH0)
        self.kernel.link("eth7", ETH0._replace(up=False))
        expected = ["link down: eth0", "link up again: eth0, after 1.0 s"]
        assert_that([text for text in self.notes if "eth1" not in text], equal_to(expected))

    def test_reason_follows_a_link_from_down_to_missing_to_up(self) -> None:
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.kernel.link("eth0", None)
        assert_that(self.eligibility.reasons("ip"), equal_to("there is no interface eth0"))
        self.kernel.link("eth0", ETH0)
        assert_that(self.eligibility.reasons("ip"), none())

    def test_interfaces_include_those_of_data_points(self) -> None:
        own = Point("10.0.0.1", ("10.0.0.1",), None, {"interface": "eth7"})
        system = addresses(special={"10.0.0.1": own})
        assert_that(interfaces(system), equal_to(frozenset(("eth0", "eth7"))))

    def test_system_interface_is_ignored_if_no_data_point_uses_it(self) -> None:
        own = Point("10.0.0.1", ("10.0.0.1",), None, {"interface": "eth7"})
        system = addresses(("10.0.0.1",), special={"10.0.0.1": own})
        assert_that(interfaces(system), equal_to({"eth7"}))

    def test_link_flap_that_is_never_notified_leaves_the_node_eligible(self) -> None:
        with patch.object(self.kernel, "links", lambda: {"eth0": ETH0._replace(up=False)}):
            self.links.look()  # the configuration changes in that moment
        assert_that(self.eligibility.reasons("ip"), none())


class RosterCase(SynchronousTestCase):
    """The node me, with flip1 and flip2 whose records the test writes."""

    system: System

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.config = config(self.system)
        self.roster = roster_of(self.config)
        self.others = FakePeers(self.config, self.roster)
        self.marked: list[Any] = []

    def claim(self, member: str, *data: str) -> None:
        """Make a member claim the data points."""
        self.others.say(member, {"ip": dict.fromkeys(data, Phase.HELD)})


class LeaseWaitTests(RosterCase):
    """`wait_for_lease` with a kernel lease of 3 seconds."""

    system = addresses(kernel_lease=3, wait_for_lease=True)

    def setUp(self) -> None:
        super().setUp()
        self.lease_wait = LeaseWait(
            self.config, self.clock, self.roster, {"ip": self.system}, self.marked.append
        )
        self.roster.subscribe(self.lease_wait.learn)
        self.addCleanup(self.lease_wait.stop)

    def obstacle(self, datum: str = "10.0.0.1") -> str:
        """Return the reason why the address must not be acquired, or an empty string."""
        return self.lease_wait.obstacle("ip", datum) or ""

    def test_address_of_a_down_node_is_blocked_until_its_lease_expires(self) -> None:
        self.claim("flip1", "10.0.0.1")
        assert_that(self.obstacle(), empty())
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.obstacle(), contains_string("flip1 is down"))
        self.clock.advance(3 + LATENESS - 0.01)
        assert_that(self.obstacle(), contains_string("wait_for_lease"))
        assert_that(self.marked, empty())
        self.clock.advance(0.01)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["ip"]]))

    def test_unclaimed_address_is_not_blocked(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.obstacle("10.0.0.2"), empty())

    def test_down_node_with_unknown_claims_blocks_any_address(self) -> None:
        self.others.accuse("flip1", "me", "flip2", incarnation=0)
        assert_that(self.roster.state("flip1"), equal_to(State.DOWN))
        assert_that(self.obstacle(), contains_string("flip1"))

    def test_graceful_leave_blocks_nothing(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.say("flip1", {}, status=Status.LEFT)
        assert_that(self.obstacle(), empty())

    def test_wait_starts_again_when_a_returned_node_fails_again(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        self.clock.advance(2)
        self.others.say("flip1", {"ip": {"10.0.0.1": Phase.HELD}}, incarnation=2)
        assert_that(self.obstacle(), empty())
        self.others.accuse("flip1", "me", "flip2", incarnation=2)
        self.clock.advance(4)
        assert_that(self.obstacle(), contains_string("flip1"))
        self.clock.advance(0.2)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["ip"]]))

    def test_system_without_wait_for_lease_is_not_blocked(self) -> None:
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.lease_wait.obstacle("other", "10.0.0.1"), none())


class ConflictsCase(RosterCase):
    """flip1 holds 10.0.0.1 and 10.0.0.2, and this node is their next owner."""

    def setUp(self) -> None:
        super().setUp()
        self.kernel = FakeKernel(self.clock)
        self.notes: list[tuple[str, str]] = []
        self.wanted: set[str] = set()
        self.conflicts = ConflictDetector(
            self.clock,
            self.kernel,
            self.roster,
            {"ip": self.system},
            inherited=lambda name, member: self.inherited(name, member),
            pending=lambda name, datum: datum in self.wanted,
            configured=lambda name, datum: ((datum,), '{"interface": "eth0"}'),
            mark=lambda name, datum: self.marked.append(datum),
            note=lambda kind, text: self.notes.append((kind, text)),
            ended=lambda kind, text: self.cleared.append((kind, text)),
            held=lambda point: point[1] in self.held,
            remind=lambda point: self.reminded.append(point[1]),
        )
        self.cleared: list[tuple[str, str]] = []
        self.held: set[str] = set()
        self.reminded: list[str] = []
        self.conflicts.ready = True
        self.roster.subscribe(self.conflicts.learn)
        self.addCleanup(self.conflicts.stop)
        self.claim("flip1", "10.0.0.1", "10.0.0.2")

    def inherited(self, name: str, member: str) -> Iterable[str]:
        return ("10.0.0.1", "10.0.0.2") if member == "flip1" else ()

    def suspect(self) -> None:
        """Cast the first failure vote against flip1."""
        self.others.accuse("flip1", "flip2")

    def declare_down(self) -> None:
        """Complete the quorum against flip1, which assigns its addresses to this node."""
        self.others.accuse("flip1", "me", "flip2")
        self.wanted |= {"10.0.0.1", "10.0.0.2"}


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
        self.clock.advance(TOGETHER)
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, contains_string("02:00:00:00:00:99 answers for 10.0.0.1 although flip1"))

    def test_reply_after_the_quorum_is_reported_but_does_not_block(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.declare_down()
        assert_that(self.conflicts.obstacle("ip", "10.0.0.1"), none())
        self.clock.advance(0.1)
        self.clock.advance(TOGETHER)
        assert_that(self.notes, has_length(1))

    def test_replies_of_one_host_are_one_event(self) -> None:
        self.kernel.neighbours |= dict.fromkeys(("10.0.0.1", "10.0.0.2"), "02:00:00:00:00:99")
        self.suspect()
        self.clock.advance(0.2)
        self.declare_down()
        self.clock.advance(TOGETHER)
        ((_, text),) = self.notes
        assert_that(text, contains_string("10.0.0.1, 10.0.0.2"))

    def test_reply_of_a_node_that_refutes_suspicion_is_no_conflict(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:01"
        self.suspect()
        self.clock.advance(0.2)
        self.others.say("flip1", {"ip": {"10.0.0.1": Phase.HELD}}, incarnation=2)
        self.clock.advance(10)
        assert_that([self.notes, self.conflicts.answered], equal_to([[], {}]))


class AcquiredTests(ConflictsCase):
    """A host outside the cluster may also have an address that was acquired without a vote."""

    system = addresses()

    def take(self, *ips: str) -> None:
        self.held.update(ips)
        self.conflicts.taken([("ip", ip) for ip in ips])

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
        assert_that(self.kernel.probed, empty(), "nobody waits for it")
        self.clock.pump([0.5] * 140)
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, contains_string("02:00:00:00:00:99 answers for 10.0.0.3; this node also"))
        assert_that(self.reminded, equal_to(["10.0.0.3"] * 2))
        assert_that(self.cleared, empty())
        self.kernel.neighbours.clear()
        self.clock.pump([0.5] * 8)  # shorter than the interval between re-announcements
        assert_that([len(self.reminded), self.conflicts.answered], equal_to([2, {}]))
        text = "ip: no other host answers for 10.0.0.3 any more"
        assert_that(self.cleared, equal_to([("address-conflict", text)]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_vip_is_reannounced_while_the_host_of_a_dead_node_answers(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.suspect()
        self.declare_down()
        self.clock.advance(0.2)
        self.take("10.0.0.1")
        self.clock.pump([0.5] * 140)
        assert_that([len(self.notes), len(self.reminded)], equal_to([1, 2]))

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
            assert_that(self.obstacle(), contains_string("answers for"))
            self.conflicts.switch(systems)
            self.clock.advance(TOGETHER)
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
        self.clock.pump([0.1] * 13)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["10.0.0.1"]]))

    def test_previously_held_address_is_probed_until_no_host_answers(self) -> None:
        self.held.add("10.0.0.1")
        self.conflicts.taken([("ip", "10.0.0.1")])
        self.clock.advance(2.5)
        self.held.clear()
        self.wanted.add("10.0.0.1")
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.conflicts.obstacle("ip", "10.0.0.1")
        self.clock.pump([0.1] * 10)
        self.kernel.neighbours.clear()
        self.marked.clear()
        self.clock.pump([0.1] * 20)
        assert_that(self.marked, equal_to(["10.0.0.1"]))
        assert_that(self.conflicts.obstacle("ip", "10.0.0.1"), none())

    def test_two_failing_owners_do_not_double_the_probe_rate(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.patch(self, "inherited", lambda name, member: ("10.0.0.1",))
        self.suspect()
        self.clock.advance(0.2)
        self.others.say("flip2", {})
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

    def test_probing_ends_when_the_address_is_assigned_elsewhere(self) -> None:
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.wanted.add("10.0.0.1")
        self.obstacle()
        self.clock.advance(0.2)
        self.wanted.clear()
        self.kernel.probed.clear()
        self.clock.pump([0.5] * 20)
        assert_that([self.kernel.probed, self.conflicts.answered], equal_to([[], {}]))


class AnnouncerTests(SynchronousTestCase):
    """Series of announcements."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        self.kept: set[Address] = {on("10.0.0.1"), on("10.0.0.2")}
        self.announcer = Announcer(
            self.clock,
            self.kernel,
            {"ip": addresses()},
            self.kept.__contains__,
            lambda address: False,
        )

    def times(self) -> list[float]:
        return [round(time, 3) for time, _ in self.kernel.announced]

    def keep(self, count: int) -> list[Address]:
        """Mark `count` addresses as held, and return them."""
        many = [on(f"10.1.{n // 250}.{n % 250}") for n in range(count)]
        self.kept.update(many)
        return many

    def test_announcements_follow_the_schedule(self) -> None:
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0, 5.0))
        self.clock.pump([0.5] * 20)
        assert_that(self.times(), equal_to([0.0, 1.0, 5.0]))
        assert_that(self.kernel.notices, equal_to([None, *AnnouncementKind, *AnnouncementKind]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_changed_schedule_counts_from_the_acquisition(self) -> None:
        for old, new in ((70, 90), (3600, 80)):
            self.setUp()
            schedules = (addresses(announcements=(0.0, second)) for second in (old, new))
            self.announcer.switch({"ip": next(schedules)})
            assignment = Assignment((on("10.0.0.1"),), None)
            self.announcer.tell([ManagedPoint(("ip", "10.0.0.1"), assignment)])
            self.clock.advance(5)
            self.announcer.switch({"ip": next(schedules)})
            self.clock.pump([0.5] * 200)
            assert_that(self.times(), equal_to([0.0, new]))
            assert_that(self.clock.getDelayedCalls(), empty())

    def test_default_schedule_covers_a_minute(self) -> None:
        """A switch port that starts to forward late gets an announcement within seconds."""
        assignment = Assignment((on("10.0.0.1"),), None)
        self.announcer.tell([ManagedPoint(("ip", "10.0.0.1"), assignment)])
        self.clock.pump([0.5] * 200)
        times = self.times()
        assert_that(times[:3], equal_to([0.0, 1.0, 5.0]))
        assert_that(max(b - a for a, b in pairwise(times) if a < 35) <= 5.0)
        assert_that(times[-1], equal_to(60.0))

    def test_every_address_gets_its_first_packet_before_any_second(self) -> None:
        many = self.keep(3 * LARGE)
        for at in range(0, len(many), LARGE):
            self.announcer.begin(many[at : at + LARGE], (0.0,))
            self.clock.advance(0.6 * NEXT_BATCH)
        assert_that(self.kernel.notices, equal_to([AnnouncementKind.REQUEST] * len(many)))
        self.clock.advance(NEXT_BATCH)
        expected = [notice for notice in AnnouncementKind for _ in many]
        assert_that(self.kernel.notices == expected)

    def test_repeats_of_many_addresses_are_shuffled_and_rate_limited(self) -> None:
        """The first round is sent at once; later ones are slow enough for a strict switch."""
        many = self.keep(400)
        self.announcer.begin(many, (0.0, 1.0, 5.0, 30.0))
        self.clock.advance(NEXT_BATCH)
        assert_that([*dict.fromkeys(self.kernel.notices)], equal_to([*AnnouncementKind]))
        assert_that({some for _, some in self.kernel.announced}, equal_to({tuple(many)}))
        del self.kernel.announced[1:]
        heard: set[Address] = set()
        orders: list[list[Address]] = [[], []]
        for second in range(60):
            before = len(self.kernel.notices)
            self.clock.pump([0.1] * 10)
            assert_that(len(self.kernel.notices) - before <= 50, f"too many in second {second}")
            if second == 10:
                for _, some in self.kernel.announced[1:]:
                    heard.update(some)
                assert_that(len(heard), equal_to(400))
        for time, some in self.kernel.announced[1:]:
            orders[time >= 30].extend(some)
        assert_that(all(sorted(order) == sorted(many) for order in orders))
        assert_that(len({tuple(order) for order in (many, *orders)}), equal_to(3))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_new_address_is_not_delayed_by_a_long_round(self) -> None:
        self.announcer.begin(self.keep(5000), (0.0, 1.0))
        self.clock.pump([0.1] * 50)
        self.kernel.announced.clear()
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0))
        self.clock.pump([0.1] * 15)
        times = [time for time, some in self.kernel.announced if on("10.0.0.1") in some]
        assert_that(times[0] < 5.1 and times[1] < 6.4, f"told at {times}")
        self.announcer.stop()

    def test_released_address_is_not_announced(self) -> None:
        self.announcer.begin(sorted(self.kept), (0.0, 1.0))
        self.kept.discard(on("10.0.0.1"))
        self.clock.advance(1)
        assert_that(self.kernel.announced[-1], equal_to((1.0, (on("10.0.0.2"),))))

    def test_release_during_a_round_ends_its_announcements(self) -> None:
        many = self.keep(100)
        self.announcer.begin(many, (1.0,))
        self.clock.advance(1)
        self.kept.clear()
        before = len(self.kernel.notices)
        self.clock.pump([0.1] * 100)
        assert_that(len(self.kernel.notices), equal_to(before))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_new_series_replaces_the_old_one(self) -> None:
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0, 5.0))
        self.clock.advance(0.5)
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0, 5.0))
        self.clock.pump([0.5] * 20)
        assert_that(self.times(), equal_to([0.0, 0.5, 1.5, 5.5]))

    def test_reminder_is_skipped_if_an_announcement_is_scheduled(self) -> None:
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0))
        self.announcer.remind(sorted(self.kept))
        self.clock.pump([0.5] * 8)
        assert_that([some for _, some in self.kernel.announced[1:]], has_length(2))
        self.announcer.remind([on("10.0.0.1")])
        self.clock.pump([0.5] * 8)
        assert_that(self.times(), equal_to([0.0, 0.5, 1.0, 4.5]))

    def test_nothing_is_announced_after_stop(self) -> None:
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0))
        self.announcer.stop()
        self.clock.advance(5)
        assert_that(self.times(), equal_to([0.0]))


class AssignmentTests(SynchronousTestCase):
    """From members and a configuration to addresses."""

    def test_address_spelling_is_normalized(self) -> None:
        found = assignment(("2001:DB8:0::1",), '{"interface": "eth0"}').addresses
        assert_that(found, equal_to((Address("eth0", "2001:db8::1", 128),)))

    def test_default_label_is_shortened_for_a_long_interface_name(self) -> None:
        for name, label in (("eth0", "flip"), ("enp129s0f1np1", "f"), ("enp129s0f1np1x", None)):
            found = assignment(("10.0.0.1",), f'{{"interface": "{name}"}}')
            assert_that(found.label, equal_to(label))

    def test_invalid_stored_record_raises_hook_failed(self) -> None:
        for text in ("", "[]", "null", "{}", '{"interface": 3}'):
            self.assertRaises(HookFailed, assignment, ("192.0.2.1",), text)
        self.assertRaises(HookFailed, assignment, ("a",), '{"interface": "eth0"}')
