"""Tests for `flip.addresses.neighbours.announcer`."""

from __future__ import annotations

from itertools import pairwise

from hamcrest import (
    assert_that,
    empty,
    equal_to,
    has_length,
)
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.neighbours.announcer import LARGE, NEXT_BATCH, Announcer
from flip.addresses.vips.managed import Assignment, ManagedPoint
from flip.kernel.interface import Address, AnnouncementKind
from tests.unit.addresses.case import addresses
from tests.unit.kernel.fake import FakeKernel, on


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
        assert_that(
            self.kernel.announced_kinds, equal_to([None, *AnnouncementKind, *AnnouncementKind])
        )
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_changed_schedule_counts_from_the_acquisition(self) -> None:
        for old, new in ((70, 90), (3600, 80)):
            self.setUp()
            schedules = (addresses(announcements=(0.0, second)) for second in (old, new))
            self.announcer.switch({"ip": next(schedules)})
            assignment = Assignment((on("10.0.0.1"),), None)
            self.announcer.announce([ManagedPoint(("ip", "10.0.0.1"), assignment)])
            self.clock.advance(5)
            self.announcer.switch({"ip": next(schedules)})
            self.clock.pump([0.5] * 200)
            assert_that(self.times(), equal_to([0.0, new]))
            assert_that(self.clock.getDelayedCalls(), empty())

    def test_default_schedule_covers_a_minute(self) -> None:
        """A switch port that starts to forward late gets an announcement within seconds."""
        assignment = Assignment((on("10.0.0.1"),), None)
        self.announcer.announce([ManagedPoint(("ip", "10.0.0.1"), assignment)])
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
        assert_that(self.kernel.announced_kinds, equal_to([AnnouncementKind.REQUEST] * len(many)))
        self.clock.advance(NEXT_BATCH)
        expected = [notice for notice in AnnouncementKind for _ in many]
        assert_that(self.kernel.announced_kinds == expected)

    def test_repeats_of_many_addresses_are_shuffled_and_rate_limited(self) -> None:
        """The first round is sent at once; later ones are slow enough for a strict switch."""
        many = self.keep(400)
        self.announcer.begin(many, (0.0, 1.0, 5.0, 30.0))
        self.clock.advance(NEXT_BATCH)
        assert_that([*dict.fromkeys(self.kernel.announced_kinds)], equal_to([*AnnouncementKind]))
        assert_that({some for _, some in self.kernel.announced}, equal_to({tuple(many)}))
        del self.kernel.announced[1:]
        heard: set[Address] = set()
        orders: list[list[Address]] = [[], []]
        for second in range(60):
            before = len(self.kernel.announced_kinds)
            self.clock.pump([0.1] * 10)
            assert_that(
                len(self.kernel.announced_kinds) - before <= 50, f"too many in second {second}"
            )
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
        assert_that(times[0] < 5.1 and times[1] < 6.4, f"announced at {times}")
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
        before = len(self.kernel.announced_kinds)
        self.clock.pump([0.1] * 100)
        assert_that(len(self.kernel.announced_kinds), equal_to(before))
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
