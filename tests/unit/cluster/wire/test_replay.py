"""Tests for `ReplayWindow` in `flip.cluster.wire.seal`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.seal import WIDTH, ReplayWindow

BIGGEST = 2**64 - 1  # the counter has eight bytes in the header

near = st.integers(0, 3 * WIDTH)
counters = st.lists(near | st.integers(BIGGEST - 2 * WIDTH, BIGGEST), max_size=60)
# Steps around the highest counter find the edges of the window.
steps = st.lists(
    st.sampled_from([-WIDTH - 1, -WIDTH, -WIDTH + 1, -1, 0, 1, 2, WIDTH - 1, WIDTH, WIDTH + 1]),
    max_size=60,
)


class NaiveWindow:
    """A reference implementation that stores every counter."""

    def __init__(self) -> None:
        self.seen: set[int] = set()

    def admit(self, counter: int) -> bool:
        highest = max(self.seen, default=-1)
        if counter in self.seen or counter <= highest - WIDTH:
            return False
        self.seen.add(counter)
        return True


class ReplayWindowTests(SynchronousTestCase):
    """Each counter passes once."""

    @given(counters)
    def test_window_matches_the_reference_implementation(self, counters: list[int]) -> None:
        window, naive = ReplayWindow(), NaiveWindow()
        for counter in counters:
            assert_that(window.admit(counter), equal_to(naive.admit(counter)), str(counter))

    @given(steps)
    def test_window_matches_the_reference_at_its_edges(self, steps: list[int]) -> None:
        window, naive = ReplayWindow(), NaiveWindow()
        for step in steps:
            counter = max(0, max(naive.seen, default=5 * WIDTH) + step)
            assert_that(window.admit(counter), equal_to(naive.admit(counter)), str(counter))

    def test_reordering_is_accepted_only_within_the_width(self) -> None:
        window = ReplayWindow()
        late_first = [WIDTH, *range(1, WIDTH)]
        assert_that([window.admit(counter) for counter in late_first], equal_to([True] * WIDTH))
        assert_that(window.admit(0), equal_to(False))

    def test_window_stores_at_most_one_bit_per_counter_of_its_width(self) -> None:
        window = ReplayWindow()
        for counter in (0, 1, WIDTH, BIGGEST - 1, BIGGEST):
            window.admit(counter)
            assert_that(window._seen.bit_length() <= WIDTH)
