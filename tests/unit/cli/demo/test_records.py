"""Tests for `flip.cli.demo.records`."""

from __future__ import annotations

from hamcrest import assert_that, calling, contains_string, empty, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.records import Handoff, HookRun, handoffs, overlaps, parse

MS = 1_000_000  # nanoseconds


def run(node: str, event: str, began: int, ended: int, datum: str = "a") -> HookRun:
    """Return a hook run; times are in milliseconds."""
    return HookRun(node, event, datum, began * MS, ended * MS)


class ParseTests(SynchronousTestCase):
    """`parse`."""

    def test_each_line_is_one_hook_run(self) -> None:
        record = "down a 1 2\nalive b 3 4\n"
        expected = [HookRun("n", "down", "a", 1, 2), HookRun("n", "alive", "b", 3, 4)]
        assert_that(parse("n", record), equal_to(expected))

    def test_malformed_line_is_an_error(self) -> None:
        for record in ("alive a 1\n", "alive a one two\n", "alive a 1 2 3\n", "\n"):
            assert_that(calling(parse).with_args("n", record), raises(ValueError))


class OverlapsTests(SynchronousTestCase):
    """`overlaps`."""

    def test_release_before_acquire_is_no_overlap(self) -> None:
        runs = [run("x", "alive", 0, 1), run("x", "down", 10, 11), run("y", "alive", 11, 12)]
        assert_that(overlaps(runs, {}), empty())

    def test_alive_before_the_owners_down_ends_is_an_overlap(self) -> None:
        runs = [run("x", "alive", 0, 1), run("x", "down", 10, 12), run("y", "alive", 11, 13)]
        found = overlaps(runs, {})
        assert_that(len(found), equal_to(1))
        assert_that(found[0], contains_string("y acquired a, already held by x"))

    def test_acquiring_an_unreleased_resource_is_an_overlap(self) -> None:
        assert_that(
            len(overlaps([run("x", "alive", 0, 1), run("y", "alive", 5, 6)], {})), equal_to(1)
        )

    def test_order_of_the_runs_does_not_matter(self) -> None:
        runs = [run("y", "alive", 11, 13), run("x", "down", 10, 12), run("x", "alive", 0, 1)]
        assert_that(len(overlaps(runs, {})), equal_to(1))

    def test_different_resources_do_not_overlap(self) -> None:
        runs = [run("x", "alive", 0, 1, "a"), run("y", "alive", 0, 1, "b")]
        assert_that(overlaps(runs, {}), empty())

    def test_owner_may_run_alive_again(self) -> None:
        assert_that(overlaps([run("x", "alive", 0, 1), run("x", "alive", 5, 6)], {}), empty())

    def test_killed_node_owns_its_resources_only_until_its_death(self) -> None:
        runs = [run("x", "alive", 0, 1), run("y", "alive", 10, 11)]
        assert_that(overlaps(runs, {"x": [9 * MS]}), empty())
        assert_that(len(overlaps(runs, {"x": [11 * MS]})), equal_to(1))

    def test_down_on_a_different_node_does_not_release_the_resource(self) -> None:
        runs = [run("x", "alive", 0, 1), run("z", "down", 2, 3), run("y", "alive", 5, 6)]
        assert_that(len(overlaps(runs, {})), equal_to(1))


class HandoffsTests(SynchronousTestCase):
    """`handoffs`."""

    def test_gap_runs_from_the_end_of_down_to_the_end_of_alive(self) -> None:
        runs = [run("x", "alive", 0, 1), run("x", "down", 10, 11), run("y", "alive", 13, 15)]
        assert_that(handoffs(runs, 0), equal_to([Handoff("a", "x", "y", 0.004)]))

    def test_cleanup_on_the_next_owner_does_not_hide_the_handover(self) -> None:
        runs = [
            run("x", "alive", 0, 1),
            run("x", "down", 10, 11),
            run("y", "down", 11, 12),
            run("y", "alive", 13, 15),
        ]
        assert_that(handoffs(runs, 0), equal_to([Handoff("a", "x", "y", 0.004)]))

    def test_reacquisition_and_failover_are_not_handovers(self) -> None:
        runs = [run("x", "alive", 0, 1), run("x", "down", 2, 3), run("x", "alive", 4, 5)]
        assert_that(handoffs(runs, 0), empty())
        assert_that(handoffs([run("x", "alive", 0, 1), run("y", "alive", 4, 5)], 0), empty())

    def test_earlier_handovers_are_omitted(self) -> None:
        runs = [run("x", "alive", 0, 1), run("x", "down", 10, 11), run("y", "alive", 13, 15)]
        assert_that(handoffs(runs, 15 * MS), empty())
