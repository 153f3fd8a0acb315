"""Tests for the keeper's turns, and for what waits for them: `flip.reconciler.hook_queue`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.hook_queue import SHARE, PassScheduler, UniqueQueue
from tests.samples import examples


class DueTests(SynchronousTestCase):
    """What is marked is taken once, in order, in shares."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.shares: list[list[str]] = []
        self.turn = PassScheduler(self.clock, lambda: self.shares.append(self.due.take()))
        self.due = UniqueQueue(self.turn)

    def taken(self) -> list[str]:
        """All that has been taken when no turn is asked for any more."""
        self.clock.advance(0)
        return [datum for share in self.shares for datum in share]

    def test_once(self) -> None:
        """However often something is marked, it is decided about once, in one turn."""
        self.due.mark(["b", "a"])
        self.due.mark(["a", "c"])
        self.clock.advance(0)
        assert_that(self.shares, equal_to([["b", "a", "c"]]))
        assert_that(self.due.take(), empty())

    def test_nothing(self) -> None:
        """Where nothing has changed nobody needs a turn."""
        self.due.mark([])
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_share(self) -> None:
        """Many are spread over turns, each of which asks for the next one."""
        data = [f"d{n}" for n in range(2 * SHARE + 1)]
        self.due.mark(data)
        assert_that(self.taken(), equal_to(data))
        assert_that([len(share) for share in self.shares], equal_to([SHARE, SHARE, 1]))

    def test_nobody_starves(self) -> None:
        """What is marked over and over does not keep others from their turn."""
        restless, patient = [f"r{n}" for n in range(SHARE)], ["p"]
        self.due.mark(restless + patient)
        self.due.take()
        self.due.mark(restless)
        assert_that(self.due.take()[0], equal_to("p"))

    def test_stopped(self) -> None:
        """After its end there is no turn, whoever asks."""
        self.due.mark("a")
        self.turn.stop()
        self.due.mark("b")
        assert_that([self.taken(), self.clock.getDelayedCalls()], equal_to([[], []]))

    @settings(max_examples=examples(100))
    @given(st.lists(st.lists(st.integers(0, 3 * SHARE).map(str), max_size=40), max_size=20))
    def test_nothing_lost(self, marks: list[list[str]]) -> None:
        """Everything that was marked is taken."""
        self.setUp()
        for data in marks:
            self.due.mark(data)
        assert_that(set(self.taken()), equal_to({datum for data in marks for datum in data}))
