"""What goes by more than the kernel: links, dead owners' leases, conflicts; and announcements."""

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


class LinksTests(SynchronousTestCase):
    """A system whose interface cannot serve is none of this node's."""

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

    def test_start(self) -> None:
        """An interface that does not exist is a reason from the start."""
        assert_that(self.eligibility.ineligible, equal_to(("other",)))
        assert_that(self.eligibility.reasons("other"), equal_to("there is no interface eth1"))

    def test_down_and_up(self) -> None:
        """Down is a reason, up takes it back; other systems are not concerned."""
        self.kernel.link("eth0", ETH0._replace(up=False))
        assert_that(self.eligibility.reasons("ip"), equal_to("link down: eth0"))
        assert_that(self.recovered, empty())
        self.kernel.link("eth0", ETH0)
        assert_that([self.eligibility.reasons("ip"), self.recovered], equal_to([None, ["ip"]]))

    def test_told(self) -> None:
        """A link that was away for a second is told of, once, and for how long."""
        self.notes.clear()
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.links.look()
        self.clock.advance(1)
        self.kernel.link("eth0", ETH0)
        self.kernel.link("eth7", ETH0._replace(up=False))
        expected = ["link down: eth0", "link up again: eth0, after 1.0 s"]
        assert_that([text for text in self.notes if "eth1" not in text], equal_to(expected))

    def test_vanishes(self) -> None:
        """From down to gone and back there is always one reason."""
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.kernel.link("eth0", None)
        assert_that(self.eligibility.reasons("ip"), equal_to("there is no interface eth0"))
        self.kernel.link("eth0", ETH0)
        assert_that(self.eligibility.reasons("ip"), none())

    def test_interfaces(self) -> None:
        """Those of data points with an interface of their own count, too."""
        own = Point("10.0.0.1", ("10.0.0.1",), None, {"interface": "eth7"})
        system = addresses(special={"10.0.0.1": own})
        assert_that(interfaces(system), equal_to(frozenset(("eth0", "eth7"))))

    def test_unused_interface(self) -> None:
        """The system's own does not where every data point has another."""
        own = Point("10.0.0.1", ("10.0.0.1",), None, {"interface": "eth7"})
        system = addresses(("10.0.0.1",), special={"10.0.0.1": own})
        assert_that(interfaces(system), equal_to({"eth7"}))

    def test_never_told(self) -> None:
        """A link that is back before observers hear that it was down is no news: so no reason."""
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
        """A member holds these."""
        self.others.say(member, {"ip": dict.fromkeys(data, Phase.HELD)})


class OrphansTests(RosterCase):
    """`wait_for_lease` with a kernel lease of 3 seconds."""

    system = addresses(kernel_lease=3, wait_for_lease=True)

    def setUp(self) -> None:
        super().setUp()
        self.orphans = LeaseWait(
            self.config, self.clock, self.roster, {"ip": self.system}, self.marked.append
        )
        self.roster.subscribe(self.orphans.learn)
        self.addCleanup(self.orphans.stop)

    def obstacle(self, datum: str = "10.0.0.1") -> str:
        """Why it must not be taken; empty when it may be."""
        return self.orphans.obstacle("ip", datum) or ""

    def test_down(self) -> None:
        """What a server claimed is left alone until its kernel must have removed it."""
        self.claim("flip1", "10.0.0.1")
        assert_that(self.obstacle(), empty())
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.obstacle(), contains_string("flip1 is down"))
        self.clock.advance(3 + LATENESS - 0.01)
        assert_that(self.obstacle(), contains_string("wait_for_lease"))
        assert_that(self.marked, empty())
        self.clock.advance(0.01)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["ip"]]))

    def test_not_claimed(self) -> None:
        """What it did not claim is free at once."""
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.obstacle("10.0.0.2"), empty())

    def test_never_heard_of(self) -> None:
        """A server that is down and of whom nothing is known may have anything."""
        self.others.accuse("flip1", "me", "flip2", incarnation=0)
        assert_that(self.roster.state("flip1"), equal_to(State.DOWN))
        assert_that(self.obstacle(), contains_string("flip1"))

    def test_left(self) -> None:
        """Who leaves has let go of everything: nobody waits."""
        self.claim("flip1", "10.0.0.1")
        self.others.say("flip1", {}, status=Status.LEFT)
        assert_that(self.obstacle(), empty())

    def test_returns(self) -> None:
        """One that is back speaks for itself; the next time is counted anew."""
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

    def test_other_systems(self) -> None:
        """A system that does not wait is not concerned."""
        self.claim("flip1", "10.0.0.1")
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.orphans.obstacle("other", "10.0.0.1"), none())


class ConflictsCase(RosterCase):
    """flip1 has 10.0.0.1 and 10.0.0.2, which this node would get."""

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
            ended=lambda kind, text: self.over.append((kind, text)),
            held=lambda point: point[1] in self.held,
            remind=lambda point: self.reminded.append(point[1]),
        )
        self.over: list[tuple[str, str]] = []
        self.held: set[str] = set()
        self.reminded: list[str] = []
        self.conflicts.ready = True
        self.roster.subscribe(self.conflicts.learn)
        self.addCleanup(self.conflicts.stop)
        self.claim("flip1", "10.0.0.1", "10.0.0.2")

    def inherited(self, name: str, member: str) -> Iterable[str]:
        return ("10.0.0.1", "10.0.0.2") if member == "flip1" else ()

    def doubt(self) -> None:
        """The first vote against flip1."""
        self.others.accuse("flip1", "flip2")

    def bury(self) -> None:
        """The quorum's last vote; from now on this node wants what it had."""
        self.others.accuse("flip1", "me", "flip2")
        self.wanted |= {"10.0.0.1", "10.0.0.2"}


class TakeTests(ConflictsCase):
    """`on_conflict`: take, the default."""

    system = addresses()

    def test_asked_at_the_first_vote(self) -> None:
        """Each address that would be taken is asked for once; nothing is told of a doubt."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        assert_that(self.kernel.probed, equal_to([on("10.0.0.1"), on("10.0.0.2")]))
        self.clock.advance(0.2)
        self.others.accuse("flip1", "flip2", "me")
        assert_that(self.kernel.probed, has_length(2))

    def test_told(self) -> None:
        """Somebody who answers for what a dead server had is an event, with the MAC."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        self.clock.advance(0.2)
        assert_that(self.notes, empty())
        self.bury()
        self.clock.advance(TOGETHER)
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, contains_string("02:00:00:00:00:99 answers for 10.0.0.1 although flip1"))

    def test_late_answer(self) -> None:
        """An answer that comes after the quorum is told as well, and stops nothing."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        self.bury()
        assert_that(self.conflicts.obstacle("ip", "10.0.0.1"), none())
        self.clock.advance(0.1)
        self.clock.advance(TOGETHER)
        assert_that(self.notes, has_length(1))

    def test_many(self) -> None:
        """What one stranger answers for is one event."""
        self.kernel.neighbours |= dict.fromkeys(("10.0.0.1", "10.0.0.2"), "02:00:00:00:00:99")
        self.doubt()
        self.clock.advance(0.2)
        self.bury()
        self.clock.advance(TOGETHER)
        ((_, text),) = self.notes
        assert_that(text, contains_string("10.0.0.1, 10.0.0.2"))

    def test_refuted(self) -> None:
        """A server that lives answers for its own addresses: that is no conflict."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:01"
        self.doubt()
        self.clock.advance(0.2)
        self.others.say("flip1", {"ip": {"10.0.0.1": Phase.HELD}}, incarnation=2)
        self.clock.advance(10)
        assert_that([self.notes, self.conflicts.answered], equal_to([[], {}]))


class TakenTests(ConflictsCase):
    """What was taken without any vote: somebody outside of the cluster may have it, too."""

    system = addresses()

    def take(self, *ips: str) -> None:
        self.held.update(ips)
        self.conflicts.taken([("ip", ip) for ip in ips])

    def test_reply_of_the_former_owner(self) -> None:
        """A reply from before the acquisition is no duplicate, and is verified at once."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        self.clock.advance(0.2)
        self.kernel.neighbours.clear()
        self.take("10.0.0.1")
        assert_that(self.conflicts.duplicates, empty())
        self.clock.advance(2)
        assert_that(self.conflicts.answered, empty())

    def test_told(self) -> None:
        """It is told once, and the neighbours again and again, until nobody else answers."""
        self.kernel.neighbours["10.0.0.3"] = "02:00:00:00:00:99"
        self.take("10.0.0.3", "10.0.0.4")
        assert_that(self.kernel.probed, empty(), "nobody waits for it")
        self.clock.pump([0.5] * 140)
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-conflict"))
        assert_that(text, contains_string("02:00:00:00:00:99 answers for 10.0.0.3; this node also"))
        assert_that(self.reminded, equal_to(["10.0.0.3"] * 2))
        assert_that(self.over, empty())
        self.kernel.neighbours.clear()
        self.clock.pump([0.5] * 8)  # not for as long as the neighbours are left alone
        assert_that([len(self.reminded), self.conflicts.answered], equal_to([2, {}]))
        text = "ip: no other host answers for 10.0.0.3 any more"
        assert_that(self.over, equal_to([("address-conflict", text)]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_dead_owner_answers(self) -> None:
        """So are they when the kernel of a server whose flip has died goes on answering."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        self.bury()
        self.clock.advance(0.2)
        self.take("10.0.0.1")
        self.clock.pump([0.5] * 140)
        assert_that([len(self.notes), len(self.reminded)], equal_to([1, 2]))

    def test_asked_in_between(self) -> None:
        """It may turn out before the next look that nobody else answers any more."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.take("10.0.0.1")
        self.clock.pump([0.5] * 8)
        self.kernel.neighbours.clear()
        self.doubt()
        self.clock.pump([0.5] * 20)
        assert_that([len(self.over), self.conflicts.answered], equal_to([1, {}]))

    def test_many(self) -> None:
        """A few at a time, and none that has gone by then."""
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
        """Why it must not be taken; empty when it may be."""
        return self.conflicts.obstacle("ip", "10.0.0.1") or ""

    def test_nobody_answers(self) -> None:
        """The answer is in before the quorum: a takeover waits for nothing."""
        self.doubt()
        self.clock.advance(0.2)
        self.bury()
        assert_that(self.obstacle(), empty())

    def test_removed(self):
        """Probing ends when a change removes the system or the data point."""
        for systems in ({}, {"ip": replace(self.system, data=("10.0.0.9",))}):
            self.setUp()
            self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:01"
            self.bury()
            self.clock.advance(0.2)
            assert_that(self.obstacle(), contains_string("answers for"))
            self.conflicts.switch(systems)
            self.clock.advance(TOGETHER)
            assert_that(self.conflicts.answered, empty())
            assert_that(self.clock.getDelayedCalls(), empty())

    def test_quorum_at_once(self) -> None:
        """When the quorum is faster it waits for the answer, and no longer."""
        self.doubt()
        self.bury()
        assert_that(self.obstacle(), contains_string("probing"))
        self.clock.advance(0.2)
        assert_that(self.obstacle(), empty())
        assert_that("10.0.0.1" in self.marked, equal_to(True))

    def test_somebody_answers(self) -> None:
        """It waits while somebody does, asking each second, and is told when that ends."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        self.clock.advance(0.2)
        self.bury()
        self.kernel.probed.clear()
        for _ in range(50):
            self.clock.advance(0.1)
            assert_that(self.obstacle(), contains_string("02:00:00:00:00:99"))
        assert_that(len(self.kernel.probed), is_in((4, 5)))
        del self.kernel.neighbours["10.0.0.1"]
        self.marked.clear()
        self.clock.pump([0.1] * 13)
        assert_that([self.obstacle(), self.marked], equal_to(["", ["10.0.0.1"]]))

    def test_let_go_and_wanted_again(self) -> None:
        """What was here before is asked for like any other, until nobody answers."""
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

    def test_two_owners_fail(self) -> None:
        """One that would be taken from a second member as well is asked for in one rhythm."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.patch(self, "inherited", lambda name, member: ("10.0.0.1",))
        self.doubt()
        self.clock.advance(0.2)
        self.others.say("flip2", {})
        self.others.accuse("flip2", "me")
        self.clock.advance(0.2)
        self.kernel.probed.clear()
        self.clock.pump([0.1] * 50)
        assert_that(len(self.kernel.probed), is_in((4, 5)))

    def test_doubted_for_long(self) -> None:
        """While the owner is only doubted it keeps asking, to know at the quorum."""
        self.kernel.neighbours["10.0.0.1"] = "02:00:00:00:00:99"
        self.doubt()
        self.clock.pump([0.1] * 65)
        self.bury()
        assert_that(self.obstacle(), contains_string("02:00:00:00:00:99"))

    def test_without_a_vote(self) -> None:
        """What is taken for the first time is asked for, too, but only if it is wanted here."""
        assert_that([self.obstacle(), self.kernel.probed], equal_to(["", []]))
        self.wanted.add("10.0.0.1")
        assert_that(self.obstacle(), contains_string("probing"))
        self.clock.advance(0.2)
        assert_that(self.obstacle(), empty())

    def test_not_wanted_any_more(self) -> None:
        """It stops asking for what is another node's by now."""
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
        """Many addresses are kept."""
        many = [on(f"10.1.{n // 250}.{n % 250}") for n in range(count)]
        self.kept.update(many)
        return many

    def test_series(self) -> None:
        """At the times that were asked for."""
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0, 5.0))
        self.clock.pump([0.5] * 20)
        assert_that(self.times(), equal_to([0.0, 1.0, 5.0]))
        assert_that(self.kernel.notices, equal_to([None, *AnnouncementKind, *AnnouncementKind]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_new_schedule(self) -> None:
        """The remaining rounds count from the acquisition, earlier or later than before."""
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

    def test_a_minute(self) -> None:
        """Whatever begins to forward within a minute hears of it a few seconds later."""
        assignment = Assignment((on("10.0.0.1"),), None)
        self.announcer.tell([ManagedPoint(("ip", "10.0.0.1"), assignment)])
        self.clock.pump([0.5] * 200)
        times = self.times()
        assert_that(times[:3], equal_to([0.0, 1.0, 5.0]))
        assert_that(max(b - a for a, b in pairwise(times) if a < 35) <= 5.0)
        assert_that(times[-1], equal_to(60.0))

    def test_large_batches(self) -> None:
        """Every address gets its first packet before any gets the others."""
        many = self.keep(3 * LARGE)
        for at in range(0, len(many), LARGE):
            self.announcer.begin(many[at : at + LARGE], (0.0,))
            self.clock.advance(0.6 * NEXT_BATCH)
        assert_that(self.kernel.notices, equal_to([AnnouncementKind.REQUEST] * len(many)))
        self.clock.advance(NEXT_BATCH)
        expected = [notice for notice in AnnouncementKind for _ in many]
        assert_that(self.kernel.notices == expected)

    def test_many(self) -> None:
        """All at once first; then so few a second that a strict switch passes each of them."""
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

    def test_one_beside_many(self) -> None:
        """Whatever is taken later is told at once, and takes turns with what is said."""
        self.announcer.begin(self.keep(5000), (0.0, 1.0))
        self.clock.pump([0.1] * 50)
        self.kernel.announced.clear()
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0))
        self.clock.pump([0.1] * 15)
        times = [time for time, some in self.kernel.announced if on("10.0.0.1") in some]
        assert_that(times[0] < 5.1 and times[1] < 6.4, f"told at {times}")
        self.announcer.stop()

    def test_let_go(self) -> None:
        """What is not kept any more is left out."""
        self.announcer.begin(sorted(self.kept), (0.0, 1.0))
        self.kept.discard(on("10.0.0.1"))
        self.clock.advance(1)
        assert_that(self.kernel.announced[-1], equal_to((1.0, (on("10.0.0.2"),))))

    def test_let_go_in_a_round(self) -> None:
        """Also while the others are being told."""
        many = self.keep(100)
        self.announcer.begin(many, (1.0,))
        self.clock.advance(1)
        self.kept.clear()
        before = len(self.kernel.notices)
        self.clock.pump([0.1] * 100)
        assert_that(len(self.kernel.notices), equal_to(before))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_new_series(self) -> None:
        """A new series takes the place of the old one."""
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0, 5.0))
        self.clock.advance(0.5)
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0, 5.0))
        self.clock.pump([0.5] * 20)
        assert_that(self.times(), equal_to([0.0, 0.5, 1.5, 5.5]))

    def test_reminded(self) -> None:
        """Once more, unless it is to be said again anyway."""
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0))
        self.announcer.remind(sorted(self.kept))
        self.clock.pump([0.5] * 8)
        assert_that([some for _, some in self.kernel.announced[1:]], has_length(2))
        self.announcer.remind([on("10.0.0.1")])
        self.clock.pump([0.5] * 8)
        assert_that(self.times(), equal_to([0.0, 0.5, 1.0, 4.5]))

    def test_stopped(self) -> None:
        """Nothing is said after the end."""
        self.announcer.begin([on("10.0.0.1")], (0.0, 1.0))
        self.announcer.stop()
        self.clock.advance(5)
        assert_that(self.times(), equal_to([0.0]))


class AssignmentTests(SynchronousTestCase):
    """From members and a configuration to addresses."""

    def test_normal(self) -> None:
        """An address has one spelling."""
        found = assignment(("2001:DB8:0::1",), '{"interface": "eth0"}').addresses
        assert_that(found, equal_to((Address("eth0", "2001:db8::1", 128),)))

    def test_long_interface(self) -> None:
        """The default label gives way to a long name, as far as it must."""
        for name, label in (("eth0", "flip"), ("enp129s0f1np1", "f"), ("enp129s0f1np1x", None)):
            found = assignment(("10.0.0.1",), f'{{"interface": "{name}"}}')
            assert_that(found.label, equal_to(label))

    def test_foreign_records(self) -> None:
        """What a journal may hold instead is a failure with a reason, no crash."""
        for text in ("", "[]", "null", "{}", '{"interface": 3}'):
            self.assertRaises(HookFailed, assignment, ("192.0.2.1",), text)
        self.assertRaises(HookFailed, assignment, ("a",), '{"interface": "eth0"}')
