"""Tests for `Sweep` in `flip.cluster.membership.triggered_probes`."""

from __future__ import annotations

import random
from collections.abc import Iterable

from hamcrest import assert_that, empty, equal_to, has_item, has_length
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.triggered_probes import FIRST, Sweep
from tests.support.matchers import is_not
from tests.support.samples import examples


class SweepFixture:
    """A sweep over fake members, whose probes end when the test calls `finish`."""

    def __init__(self, count: int, seed: int = 1) -> None:
        self.members = [f"n{number}" for number in range(count)]
        self.rounds: list[list[str]] = []
        self.running: list[str] = []
        self.sweep = Sweep(random.Random(seed), lambda: list(self.members), self.probe)

    def probe(self, members: Iterable[str]) -> None:
        self.rounds.append(list(members))
        self.running += self.rounds[-1]

    @property
    def probed(self) -> list[str]:
        return [member for members in self.rounds for member in members]

    def finish(self, dead: Iterable[str] = ()) -> None:
        """End all probes; those of dead members raise a suspicion and then fail."""
        while self.running:
            member = self.running.pop(0)
            if member in dead:
                self.sweep.start(member)
            self.sweep.ended(member, missed=member in dead)


class SweepTests(SynchronousTestCase):
    """One member is silent."""

    def test_sweep_ends_when_five_other_members_respond(self) -> None:
        fixture = SweepFixture(100)
        fixture.sweep.start("n0")
        fixture.finish()
        assert_that([len(members) for members in fixture.rounds], equal_to([FIRST]))
        assert_that(fixture.probed, is_not(has_item("n0")))

    def test_sweep_doubles_while_probes_fail_and_repeats_no_member(self) -> None:
        fixture = SweepFixture(100)
        fixture.sweep.start("n0")
        fixture.finish(dead=fixture.members)
        assert_that([len(members) for members in fixture.rounds], equal_to([5, 10, 20, 40, 24]))
        assert_that(set(fixture.probed), has_length(99))

    def test_failure_within_a_sweep_widens_it_but_starts_no_other(self) -> None:
        fixture = SweepFixture(50)
        fixture.sweep.start("n0")
        first = fixture.rounds[0][0]
        fixture.finish(dead=(first,))
        assert_that([len(members) for members in fixture.rounds], equal_to([5, 10]))

    def test_second_suspect_starts_no_concurrent_sweep(self) -> None:
        fixture = SweepFixture(50)
        fixture.sweep.start("n0")
        fixture.sweep.start("n1")
        assert_that(fixture.rounds, has_length(1))

    def test_next_sweep_starts_with_five_again(self) -> None:
        fixture = SweepFixture(100)
        fixture.sweep.start("n0")
        fixture.finish(dead=fixture.members)
        fixture.rounds.clear()
        fixture.sweep.start("n1")
        assert_that([len(members) for members in fixture.rounds], equal_to([FIRST]))

    def test_sweep_without_other_members_probes_nothing(self) -> None:
        fixture = SweepFixture(1)
        fixture.sweep.start("n0")
        fixture.sweep.start("n0")
        assert_that(fixture.rounds, empty())

    def test_unrelated_probe_results_are_ignored(self) -> None:
        fixture = SweepFixture(50)
        fixture.sweep.ended("n7", missed=True)
        fixture.sweep.start("n0")
        fixture.running.clear()
        for member in fixture.members:
            if member not in fixture.probed:
                fixture.sweep.ended(member, missed=True)
        assert_that(fixture.rounds, has_length(1))

    @examples(100)
    @given(st.integers(0, 300), st.randoms(use_true_random=False), st.floats(0, 1))
    def test_sweep_always_ends_and_repeats_no_member(
        self, count: int, rng: random.Random, dead_share: float
    ) -> None:
        fixture = SweepFixture(count, rng.randrange(1000))
        dead = {member for member in fixture.members if rng.random() < dead_share}
        fixture.sweep.start("suspect")
        fixture.finish(dead)
        assert_that(len(fixture.probed), equal_to(len(set(fixture.probed))))
        fixture.rounds.clear()
        fixture.finish(dead)
        assert_that(fixture.rounds, empty())
