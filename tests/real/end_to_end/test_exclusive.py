"""At most one owner, with real processes: daemons and guards are killed and stopped.

The evidence is the hooks' own records, which share one clock.
"""

from __future__ import annotations

import itertools
import os
import signal
import sys
import time

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_length,
    less_than,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from flip.guard.core import LOST
from flip.guard.interface import RESOLUTION
from flip.guard.running import PASSED
from tests.real.end_to_end.exclusive import (
    DATA,
    HOOK_TIMEOUT,
    ExclusiveCluster,
    Record,
    Span,
    format_measurements,
    now,
    overlaps,
    spans,
)
from tests.support.marks import first_tier
from tests.support.quiet import quiet_nodes

MARGIN = HOOK_TIMEOUT / 1000 + RESOLUTION


class SpanTests(SynchronousTestCase):
    """The evaluation of the hooks' records."""

    def test_span_lasts_from_the_start_of_alive_to_the_end_of_down(self) -> None:
        lines = [
            Record(1, "flip", "alive", "a", "begin"),
            Record(2, "flip", "alive", "a", "end"),
            Record(3, "flip", "alive", "a", "begin"),
            Record(5, "flip", "down", "a", "begin"),
            Record(6, "flip", "down", "a", "end"),
            Record(6, "flip1", "down", "a", "end"),
            Record(7, "flip1", "alive", "a", "begin"),
        ]
        assert_that(
            spans(lines),
            equal_to([Span(1, 6, "flip", "a"), Span(7, float("inf"), "flip1", "a")]),
        )

    def test_only_simultaneous_owners_of_one_data_point_overlap(self) -> None:
        one = Span(1, 6, "flip", "a")
        assert_that(overlaps([one, Span(5, 7, "flip1", "a")]), has_length(1))
        assert_that(overlaps([one, Span(0, float("inf"), "flip1", "a")]), has_length(1))
        assert_that(overlaps([one, Span(6, 7, "flip1", "a")]), empty())
        assert_that(overlaps([one, Span(5, 7, "flip1", "b")]), empty())
        assert_that(overlaps([one, Span(5, 7, "flip", "a")]), empty())


class ExclusiveTestCase(SynchronousTestCase):
    """An exclusive system of three nodes; each holds one data point."""

    if not sys.platform.startswith("linux"):
        skip = "needs /proc"

    def setUp(self) -> None:
        self.cluster = ExclusiveCluster()
        self.addCleanup(self.cluster.close)
        self.addCleanup(self.assert_no_traceback)
        self.cluster.start()
        self.cluster.await_default_placement()

    def assert_no_traceback(self) -> None:
        for id in IDS:
            self.assertNotIn(TRACEBACK, self.cluster.logged(id))

    def assert_stable(self, seconds: float) -> None:
        """Assert that nothing moves, and flip1 releases nothing, for `seconds`."""
        before = self.cluster.holders()
        at = now()
        time.sleep(seconds)
        released = self.cluster.records_since(at, "flip1", "down", "begin")
        assert_that((self.cluster.holders(), released), equal_to((before, [])))

    def assert_one_owner(self) -> None:
        assert_that(overlaps(self.cluster.spans()), empty())

    def assert_hooks_serialized(self, node: str) -> None:
        """Assert that hooks for one data point never overlapped on a node, except killed ones."""
        lines = [line for line in sorted(self.cluster.lines()) if line.node == node]
        for datum in {line.datum for line in lines}:
            phases = [line.phase for line in lines if line.datum == datum]
            assert_that(("end", "end") in itertools.pairwise(phases), equal_to(False), str(lines))

    def report(self, **values: float | int | str) -> None:
        """Print measurements."""
        print(self.id().rsplit(".", 1)[-1], format_measurements(**values), file=sys.__stdout__)


@first_tier  # guarantees
class DaemonTests(ExclusiveTestCase):
    """The owner's daemon dies or stalls."""

    def test_guard_of_a_killed_daemon_releases_before_the_takeover(self) -> None:
        cluster = self.cluster
        datum, at = cluster.held_by("flip1"), now()
        cluster.kill("flip1")
        cluster.await_served(without="flip1")
        released = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="end")
        taken = cluster.seconds_until(at, node=None, event="alive", datum=datum, phase="begin")
        self.report(released=released, taken=taken, gap=taken - released, lease=cluster.lease)
        assert_that(released, less_than(taken))
        cluster.wait(lambda: not cluster.guards("flip1"), 2, "the guard ends")
        assert_that(cluster.logged("flip1"), contains_string(f"because {LOST}"))
        self.assert_one_owner()

    def test_hooks_of_a_new_daemon_wait_for_the_old_guard(self) -> None:
        cluster = self.cluster
        datum = cluster.held_by("flip1")
        cluster.delay("down", "flip1", 0.15)
        at = now()
        cluster.kill("flip1")
        cluster.start("flip1")
        cluster.wait(
            lambda: len(cluster.records_since(at, "flip1", "down", "end")) >= len(DATA),
            10,
            "the new daemon has released everything",
        )
        cluster.delay("down", "flip1", 0)
        cluster.await_default_placement()
        back = cluster.seconds_until(at, node="flip1", event="alive", datum=datum, phase="begin")
        self.report(back=back)
        self.assert_hooks_serialized("flip1")
        self.assert_one_owner()

    def test_guard_of_a_stopped_daemon_releases_at_the_deadline(self) -> None:
        """After SIGCONT the daemon logs the release."""
        cluster = self.cluster
        datum, at = cluster.held_by("flip1"), now()
        cluster.nodes["flip1"].send(signal.SIGSTOP)
        cluster.await_served(without="flip1")
        acted = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="begin")
        released = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="end")
        taken = cluster.seconds_until(at, node=None, event="alive", datum=datum, phase="begin")
        self.report(
            acted=acted, released=released, taken=taken, gap=taken - released, lease=cluster.lease
        )
        assert_that(released, less_than(taken))
        cluster.nodes["flip1"].send(signal.SIGCONT)
        cluster.await_default_placement()
        why = f"forcing the release of {datum}: {PASSED}"
        assert_that(cluster.logged("flip1"), contains_string(why))
        self.assert_one_owner()

    def test_guard_kills_a_running_alive_hook_and_runs_down(self) -> None:
        cluster = self.cluster
        datum = cluster.held_by("flip1")
        cluster.delay("alive", "flip1", 0.8 * HOOK_TIMEOUT / 1000)  # the time left for the kill
        cluster.nodes["flip1"].send(signal.SIGTERM)
        cluster.nodes["flip1"].wait(10)
        cluster.await_served(without="flip1")
        began = now()
        cluster.start("flip1")
        cluster.wait(
            lambda: any(
                x.at > began and x[1:] == ("flip1", "alive", datum, "begin")
                for x in cluster.lines()
            ),
            20,
            "alive runs",
        )
        at = now()
        cluster.kill("flip1")
        cluster.await_served(without="flip1")
        released = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="end")
        ended = [
            x for x in cluster.lines() if x.at > at and x[1:] == ("flip1", "alive", datum, "end")
        ]
        self.report(released=released)
        assert_that(ended, empty())
        assert_that(cluster.logged("flip1"), contains_string(f"because {LOST}"))
        self.assert_one_owner()


@first_tier
class GuardTests(ExclusiveTestCase):
    """Resources are unaffected by the guard's fate while the daemon runs."""

    def test_killed_guard_is_replaced_by_an_armed_one_without_a_move(self) -> None:
        cluster = self.cluster
        old = cluster.guard("flip1")
        os.kill(old, signal.SIGKILL)
        took = cluster.wait(lambda: cluster.guards("flip1") not in ([], [old]), 2, "another guard")
        self.assert_stable(cluster.lease)
        # The new guard enforces the deadline too.
        datum, at = cluster.held_by("flip1"), now()
        cluster.nodes["flip1"].send(signal.SIGSTOP)
        cluster.await_served(without="flip1")
        acted = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="begin")
        self.report(replaced=took, acted=acted)
        self.assert_one_owner()

    def test_stopped_guard_is_replaced_without_a_move(self) -> None:
        cluster = self.cluster
        old = cluster.guard("flip1")
        os.kill(old, signal.SIGSTOP)
        took = cluster.wait(lambda: old not in cluster.guards("flip1"), 60, "another guard")
        self.assert_stable(cluster.lease)
        self.report(replaced=took)
        assert_that(cluster.guards("flip1"), has_length(1))
        assert_that(cluster.logged("flip1"), contains_string("starting a standby"))

    def test_armed_guard_ignores_termination_signals(self) -> None:
        cluster = self.cluster
        guard = cluster.guard("flip1")
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGTSTP):
            os.kill(guard, number)
        time.sleep(0.5)
        assert_that(cluster.guard("flip1"), equal_to(guard))

    def test_graceful_shutdown_hands_over_and_ends_the_guard(self) -> None:
        cluster = self.cluster
        datum, at = cluster.held_by("flip1"), now()
        with quiet_nodes(cluster):
            cluster.nodes["flip1"].send(signal.SIGTERM)
            cluster.nodes["flip1"].wait(10)
            cluster.await_served(without="flip1")
        cluster.wait(lambda: not cluster.guards("flip1"), 2, "the guard ends")
        released = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="end")
        taken = cluster.seconds_until(at, node=None, event="alive", datum=datum, phase="begin")
        self.report(released=released, taken=taken, gap=taken - released)
        assert_that(released, less_than(taken))
        self.assert_one_owner()


class UnguardedTests(ExclusiveTestCase):
    """The exception to the guarantee: both the daemon and its guard are dead."""

    def test_restart_releases_leftovers_before_acquiring_again(self) -> None:
        cluster = self.cluster
        datum, at = cluster.held_by("flip1"), now()
        guard = cluster.guard("flip1")
        cluster.nodes["flip1"].send(signal.SIGSTOP)
        os.kill(guard, signal.SIGKILL)
        cluster.kill("flip1")
        cluster.wait(lambda: len(cluster.holders()[datum]) == 2, 10, "another node takes it")
        taken = cluster.seconds_until(at, node=None, event="alive", datum=datum, phase="begin")
        cluster.start("flip1")
        cluster.wait(
            lambda: cluster.records_since(at, "flip1", "alive", "begin"), 10, "flip1 has it again"
        )
        cluster.await_default_placement()
        cleaned = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="end")
        again = cluster.seconds_until(at, node="flip1", event="alive", datum=datum, phase="begin")
        self.report(taken=taken, cleaned=cleaned, again=again, two_owners=cleaned - taken)
        assert_that(taken, greater_than(cluster.lease - MARGIN))
        assert_that(cleaned, less_than(again))
