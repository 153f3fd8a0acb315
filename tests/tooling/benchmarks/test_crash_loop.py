"""Tests for the pure parts of the crash loop benchmark."""

from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, is_not, string_contains_in_order
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.failover.crash_loop import CONTENDERS, Result, crash_times, moves, table
from benchmarks.failover.measures import Event
from benchmarks.failover.network import Network, addresses
from flip.simulation.host import validated
from tests.real.network.namespaces import Lan

(VIP,) = addresses(1)


def program(title):
    return CONTENDERS[title](Network(Lan(4)), [VIP], Path("/lab"))


class CrashLoopTests(SynchronousTestCase):
    def test_service_crashes_every_twelve_seconds(self):
        assert_that(list(crash_times(36)), equal_to([0, 12, 24]))

    def test_only_a_new_owner_during_the_loop_is_a_move(self):
        changes = [(1, 2, True), (11, 0, True), (12, 1, True), (13, 0, False), (14, 0, True)]
        events = [Event(at, node, VIP, present) for at, node, present in [*changes, (21, 1, True)]]
        assert_that(moves(events, 10, 20), equal_to(2))

    def test_table_has_moves_and_failed_connections(self):
        *_, row = table({"flip": Result(3, 300, 30_000)})
        assert_that(row, equal_to("| flip | 3 | 300 of 30,000 (1.0 %) |"))

    def test_keepalived_checks_as_fast_as_flip(self):
        (check,) = validated(program("flip").configuration()).systems["ip"].checks
        timing = string_contains_in_order(
            f"interval {check.interval:g}\n",
            f"timeout {check.timeout:g}\n",
            f"fall {check.fall}\n",
            f"rise {check.rise}\n",
            "track_script",
        )
        for title in ("keepalived", "keepalived, nopreempt"):
            assert_that(program(title).configuration(0), timing)

    def test_only_one_contender_does_not_preempt(self):
        assert_that(program("keepalived").configuration(0), is_not(contains_string("nopreempt")))
        text = program("keepalived, nopreempt").configuration(0)
        assert_that(text, string_contains_in_order("state BACKUP", "nopreempt"))
