"""Tests for the pure parts of the failover lab: measures, probes, configurations and tables."""

from __future__ import annotations

import os
import socket
import struct
from pathlib import Path
from typing import Any

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_length, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.failover.contenders import PROGRAMS
from benchmarks.failover.faults import FAULTS
from benchmarks.failover.flip_program import Flip
from benchmarks.failover.goals import verdicts
from benchmarks.failover.grid import Results, backlog_advice, dropped_frames, trials
from benchmarks.failover.intervals import TARGETS, Scenario, idle_trials, verdict
from benchmarks.failover.leak import steady
from benchmarks.failover.measures import (
    Costs,
    Event,
    Holders,
    Outcome,
    Spread,
    Window,
    gap,
    host_stall,
    measure,
    owned,
    within,
)
from benchmarks.failover.network import Network, addresses
from benchmarks.failover.prober import PERIOD, Record, Schedule, silences
from benchmarks.failover.programs import missing, owner_order
from benchmarks.failover.responder import GONE, LOOPBACK, NEW, changes
from benchmarks.failover.serf import Serf
from benchmarks.failover.service_check import report_lines
from benchmarks.failover.table import lines, seconds
from benchmarks.failover.traces import page, stamped
from benchmarks.failover.trial import Trial, probing
from benchmarks.failover.vrrp import FastKeepalived, Keepalived
from tests.real.network.namespaces import Lan

ONE, TWO, THREE = addresses(3)
WINDOW = Window(10.0, 14.0, 20.0)


def outcome(**fields: Any) -> Outcome:
    """Return an outcome that is all zeros except for these fields."""
    nothing = Spread(0.0, 0.0)
    plain: dict[str, Any] = {
        "gap": nothing, "gap_after": nothing, "others": 0.0, "two": nothing, "none": nothing,
        "two_at_end": 0, "dark_at_end": 0, "moves": 0, "needless": 0, "measured": 10.0,
    }  # fmt: skip
    return Outcome(**{**plain, **fields})


class OwnedTests(SynchronousTestCase):
    """The owners of one address over time."""

    def test_handover_counts_the_time_without_an_owner(self) -> None:
        events = [Event(11.0, 0, ONE, False), Event(11.5, 1, ONE, True)]
        assert_that(owned(events, {0}, 10.0, 20.0), equal_to((0.0, 0.5, 1)))

    def test_overlap_counts_the_time_with_two_owners(self) -> None:
        events = [Event(11.0, 1, ONE, True), Event(13.0, 0, ONE, False)]
        assert_that(owned(events, {0}, 10.0, 20.0), equal_to((2.0, 0.0, 1)))

    def test_unresolved_overlap_counts_until_the_end(self) -> None:
        assert_that(owned([Event(11.0, 1, ONE, True)], {0}, 10.0, 20.0), equal_to((9.0, 0.0, 2)))


class GapTests(SynchronousTestCase):
    """Outages as the client sees them."""

    def test_gap_is_the_longest_silence_not_the_sum(self) -> None:
        assert_that(gap([(11.0, 12.0), (13.0, 13.5)], 10.0, 20.0), close_to(1.0, 1e-9))

    def test_silences_are_clipped_to_the_window(self) -> None:
        assert_that(gap([(8.0, 10.5)], 10.0, 20.0), close_to(0.5, 1e-9))
        assert_that(gap([(17.0, None)], 10.0, 20.0), close_to(3.0, 1e-9))
        assert_that(gap([(7.0, 9.0)], 10.0, 20.0), equal_to(0.0))

    def test_address_that_always_answered_has_no_gap(self) -> None:
        assert_that(gap([], 10.0, 20.0), equal_to(0.0))


class MeasureTests(SynchronousTestCase):
    """From events and silences to one outcome."""

    def test_crash_separates_required_moves_from_needless_ones(self) -> None:
        owners = {ONE: {0}, TWO: {1}, THREE: {0}}
        events = [
            Event(12.0, 1, ONE, True),
            Event(12.5, 2, THREE, True),
            Event(13.0, 1, TWO, False),
            Event(13.5, 2, TWO, True),
        ]
        silent = {ONE: [(10.0, 12.0)], TWO: [(13.0, 13.5)], THREE: [(10.0, 12.5)]}
        counted = within(events, WINDOW, {0: 10.0}, owners)
        found = measure(WINDOW, counted, silent, owners, [ONE, THREE], 2)
        assert_that(found.gap, equal_to(Spread(2.25, 2.5)))
        assert_that(found.others, close_to(0.5, 1e-9))
        assert_that(found.two, equal_to(Spread(0.0, 0.0)))
        assert_that(found.none, equal_to(Spread(2.25, 2.5)))
        assert_that((found.moves, found.needless), equal_to((3, 1)))

    def test_gap_after_counts_from_the_end_of_the_fault(self) -> None:
        silent = {ONE: [(11.0, 15.0)]}
        found = measure(WINDOW, [], silent, {ONE: {0}}, [ONE], 0)
        assert_that(found.gap.median, close_to(4.0, 1e-9))
        assert_that(found.gap_after.median, close_to(1.0, 1e-9))

    def test_silence_of_unmoved_addresses_counts_as_a_host_stall(self) -> None:
        assert_that(host_stall(outcome(others=1.5)), equal_to(1.5))
        assert_that(host_stall(outcome(others=1.5, needless=1)), equal_to(0.0))
        assert_that(host_stall(outcome(costs=Costs(blurred=0.5))), equal_to(0.5))

    def test_kernel_events_of_a_crashed_node_are_ignored(self) -> None:
        events = [Event(9.0, 1, ONE, True), Event(12.0, 0, ONE, False), Event(21.0, 2, ONE, True)]
        counted = within(events, WINDOW, {0: 11.0}, {ONE: {0}})
        assert_that(counted, equal_to([Event(11.0, 0, ONE, False)]))

    def test_crashed_node_does_not_count_as_an_owner(self) -> None:
        holders = Holders()
        holders.see(Event(1.0, 0, ONE, True))
        holders.see(Event(2.0, 1, ONE, True))
        holders.dead.add(0)
        assert_that(holders.of(ONE), equal_to({1}))
        assert_that(holders.has(0, ONE), equal_to(True))


class ScheduleTests(SynchronousTestCase):
    """The probe schedule."""

    @given(st.integers(1, 300), st.integers(1, 60), st.integers(1, 10))
    def test_reported_tick_and_period_match_the_actual_probes(
        self, count: int, sample: int, slower: int
    ) -> None:
        schedule = Schedule(addresses(count), sample, slower)
        assert_that(sorted(schedule.order), equal_to(sorted(addresses(count))))
        asked: dict[int, list[int]] = {row: [] for row in range(count)}
        for tick in range(3 * slower):
            for begin, end in schedule.slices(tick):
                for row in range(begin, end):
                    asked[row].append(tick)
        for row, ticks in asked.items():
            first, step = schedule.ticks(row)
            assert_that(ticks, equal_to(list(range(first, 3 * slower, step))))

    def test_only_the_sample_is_probed_at_every_tick(self) -> None:
        (often, _) = Schedule(addresses(1000), 50, 10).slices(0)
        assert_that(often, equal_to((0, 50)))


class SilencesTests(SynchronousTestCase):
    """From answers to silences."""

    def test_silence_lasts_from_the_first_lost_probe_to_the_next_answer(self) -> None:
        times = [float(n) for n in range(6)]
        assert_that(silences(b"\1\1\0\0\1\1", times, 0, 1), equal_to([(2.0, 4.0)]))

    def test_ongoing_silence_has_no_end(self) -> None:
        assert_that(silences(b"\1\0\0\0\0\0", [0.0, 1.0, 2.0], 0, 1), equal_to([(1.0, None)]))

    def test_ticks_without_a_probe_are_ignored(self) -> None:
        times = [float(n) for n in range(9)]
        answers = bytes([0, 1, 0, 0, 0, 0, 0, 1, 0])
        assert_that(silences(answers, times, 1, 3), equal_to([(4.0, 7.0)]))

    def test_late_answer_counts_as_lost(self) -> None:
        record = Record(Schedule([ONE], 1, 1), 100)
        address = socket.inet_aton(ONE)
        record.add(address, 0, 1, 2)
        record.add(address, 1, 1, 1 + round(0.1 / PERIOD))
        record.add(address, 2, 1, 3 + round(0.1 / PERIOD))
        assert_that(record.silences([0.0, 0.005, 0.01]), equal_to({ONE: [(0.01, None)]}))
        assert_that((record.silent(1), record.silent(2)), equal_to((0, 1)))


class ChangesTests(SynchronousTestCase):
    """Parsing the kernel's address notifications."""

    def message(self, kind: int, address: str, interface: int = 2) -> bytes:
        """Build a netlink message with a label, and the address as IFA_LOCAL."""
        attributes = struct.pack("=HH5s3x", 9, 3, b"eth0\0")
        attributes += struct.pack("=HH4s", 8, 2, socket.inet_aton(address))
        body = struct.pack("=BBBBI", socket.AF_INET, 32, 0, 0, interface) + attributes
        return struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body

    def test_all_messages_in_a_datagram_are_reported_in_order(self) -> None:
        data = self.message(NEW, ONE) + struct.pack("=IHHII", 16, 3, 0, 0, 0)
        data += self.message(GONE, TWO)
        assert_that(list(changes(data)), equal_to([(True, ONE), (False, TWO)]))

    def test_copy_on_loopback_is_not_reported(self) -> None:
        data = self.message(NEW, ONE) + self.message(GONE, ONE, LOOPBACK)
        assert_that(list(changes(data)), equal_to([(True, ONE)]))

    def test_copy_on_loopback_is_marked_on_request(self) -> None:
        data = self.message(NEW, ONE, LOOPBACK) + self.message(GONE, ONE)
        assert_that([*changes(data, loopback=True)], equal_to([(True, f"{ONE}%lo"), (False, ONE)]))

    def test_zero_length_message_is_an_error_not_an_endless_loop(self) -> None:
        with self.assertRaises(ValueError):
            list(changes(bytes(32)))


class ConfigurationTests(SynchronousTestCase):
    """The configuration files of the compared programs."""

    def network(self) -> Network:
        """Return a network of three nodes, without creating it."""
        return Network(Lan(4))

    @given(st.integers(1, 100), st.integers(2, 5))
    def test_shares_are_even_and_each_address_ranks_every_node(
        self, count: int, nodes: int
    ) -> None:
        orders = [owner_order(count, nodes, number) for number in range(count)]
        owners = [order[0] for order in orders]
        shares = [owners.count(node) for node in range(nodes)]
        assert_that(max(shares) - min(shares) <= 1, equal_to(True))
        assert_that({tuple(sorted(order)) for order in orders}, equal_to({tuple(range(nodes))}))

    def test_keepalived_instances_advertise_at_most_20_addresses(self) -> None:
        directory = Path(self.mktemp())
        many = Keepalived(self.network(), addresses(75), directory).configuration(0)
        assert_that(many.count("vrrp_instance"), equal_to(3))
        assert_that(many.count("state MASTER"), equal_to(1))
        assert_that(many.count("virtual_ipaddress_excluded"), equal_to(3))
        first = many.partition("virtual_ipaddress {")[2].partition("}")[0]
        assert_that(first.split(), has_length(20))
        assert_that(many.count("/32"), equal_to(75))

    def test_subsecond_advertisements_use_vrrp_version_3(self) -> None:
        text = FastKeepalived(self.network(), [ONE], Path(self.mktemp())).configuration(1)
        assert_that(text, contains_string("vrrp_version 3"))
        assert_that(text, contains_string("advert_int 0.1\n"))
        assert_that(text, contains_string("state BACKUP"))

    def test_serf_plan_lists_the_default_owner_first(self) -> None:
        directory = Path(self.mktemp())
        directory.mkdir()
        Serf(self.network(), [ONE, TWO, THREE], directory).configure()
        plan = (directory / "plan").read_text().splitlines()
        assert_that(plan[1], equal_to(f"{TWO} node2 node3 node1"))

    def test_flip_uses_the_default_timers_and_all_servers(self) -> None:
        found = Flip(self.network(), [ONE], Path(self.mktemp())).configuration()
        assert_that((found["gossip_interval"], found["ping_timeout"]), equal_to((1000, 1500)))
        assert_that(found["servers"], has_length(3))

    def test_missing_tools_are_named_by_their_apt_packages(self) -> None:
        directory = self.mktemp()
        self.patch_path(directory)
        assert_that(
            missing(["serf", "arping", "nft"]),
            equal_to("apt install iputils-arping nftables serf"),
        )
        assert_that(missing([]), equal_to(None))

    def patch_path(self, directory: str) -> None:
        """Restrict PATH to one directory for this test."""
        self.patch(os, "environ", {**os.environ, "PATH": directory})


class ResultsTests(SynchronousTestCase):
    """Stored results."""

    def test_stored_results_are_found_by_a_later_run(self) -> None:
        path = Path(self.mktemp(), "results.jsonl")
        done, to_do = trials(["flip"], ["crash", "stop"], [50], 1)
        found = outcome(gap=Spread(1.5, 2.5), moves=17)
        Results(path).add(done, found)
        again = Results(path)
        assert_that(again.missing([done, to_do]), equal_to([to_do]))
        assert_that(list(again.of([done, to_do])), equal_to([(done, found)]))


class HostTests(SynchronousTestCase):
    """The host's capacity for labs."""

    def test_dropped_frames_are_summed_over_all_cpus(self) -> None:
        text = "10373648 0001af7d 000009dc 00000000\n0c0a4f20 00000003 00000351 00000000\n"
        assert_that(dropped_frames(text), equal_to(0x1AF7D + 3))

    def test_backlog_advice_is_given_only_for_a_short_queue(self) -> None:
        assert_that(backlog_advice(20_000), equal_to(""))
        assert_that(backlog_advice(1000), contains_string("netdev_max_backlog=20000"))


class TableTests(SynchronousTestCase):
    """Faults are rows, programs are columns."""

    def test_cell_shows_the_median_and_the_worst_value(self) -> None:
        results = [
            (Trial("flip", "crash", 50, run), outcome(gap=Spread(middle, worst)))
            for run, (middle, worst) in enumerate([(0.25, 0.3), (2.0, 2.5), (1.0, 1.1)], 1)
        ]
        text = "\n".join(lines(results))
        assert_that(text, contains_string("50 addresses"))
        assert_that(text, contains_string("1.00 s (2.50 s)"))

    def test_unresolved_overlap_is_shown_as_indefinite(self) -> None:
        results = [
            (Trial("serf", "agent", 1, 1), outcome(two=Spread(13.0, 13.0), two_at_end=1)),
            (Trial("flip", "agent", 1, 1), outcome()),
        ]
        (row,) = [line for line in lines(results) if "two owners" in line]
        assert_that(row, contains_string("indefinite"))
        assert_that(row.split("|")[-2].strip(), equal_to("0"))

    def test_untested_combinations_have_no_row_or_cell(self) -> None:
        results = [
            (Trial("serf", "crash", 1, 1), outcome()),
            (Trial("flip", "stop", 1, 1), outcome()),
        ]
        found = [line for line in lines(results) if "clean stop" in line]
        assert_that(found[0].split("|")[3].strip(), equal_to("-"))
        assert_that([line for line in lines(results) if "freeze" in line], empty())

    def test_no_results_give_no_table(self) -> None:
        assert_that(lines([]), empty())

    def test_durations_below_a_second_are_shown_in_milliseconds(self) -> None:
        assert_that([seconds(0.0094), seconds(2.0)], equal_to(["9 ms", "2.00 s"]))

    def test_every_fault_and_program_appears_with_its_title(self) -> None:
        for program in PROGRAMS:
            for fault in FAULTS:
                text = "\n".join(lines([(Trial(program, fault, 1, 1), outcome())]))
                assert_that(text, contains_string(FAULTS[fault].title))
                assert_that(text, contains_string(PROGRAMS[program].title))


class GoalsTests(SynchronousTestCase):
    """flip's performance targets."""

    def test_relative_goal_is_a_factor_of_the_other_programs_result(self) -> None:
        results = [
            (Trial("keepalived", "crash", 50, 1), outcome(gap=Spread(3.0, 3.5))),
            (Trial("flip", "crash", 50, 1), outcome(gap=Spread(2.5, 2.6))),
        ]
        assert_that(
            verdicts(results),
            equal_to(
                [
                    (
                        False,
                        "50, node crash, flip, gap: 2.50 s, at most 2.40 s"
                        " (0.8 x 3.00 s of keepalived 1 s)",
                    )
                ]
            ),
        )
        assert_that(verdicts(results[1:]), empty())

    def test_one_run_with_two_owners_fails_an_exclusive_goal(self) -> None:
        results = [
            (Trial("flip-exclusive", "freeze", 1, run), outcome(two=Spread(0.0, worst)))
            for run, worst in enumerate((0.0, 0.25, 0.0), 1)
        ]
        missed = [text for met, text in verdicts(results) if not met]
        assert_that(missed, has_length(1))
        assert_that(missed[0], contains_string("two owners: 250 ms, at most 0 ms"))

    def test_one_slow_handover_in_five_still_meets_the_goal(self) -> None:
        results = [
            (Trial("flip", "stop", 1, run), outcome(gap=Spread(gap, gap)))
            for run, gap in enumerate((0.01, 0.015, 0.3, 0.01, 0.02), 1)
        ]
        assert_that([met for met, _ in verdicts(results)], equal_to([True, True]))


class ReportTests(SynchronousTestCase):
    """The traces and reports."""

    def test_only_timestamped_lines_about_vips_are_kept(self) -> None:
        output = [
            "[2026-11-25T02:57:02.158123] 2: eth0    inet 10.78.0.1/32 scope global",
            "2026-11-25 02:57:02.977001 aa > ff, ARP: Request who-has 10.78.0.2",
            "[2026-11-25T02:57:03.000000] 2: eth0 inet 10.77.0.1/24",
            "listening on eth0",
        ]
        assert_that(
            list(stamped(output)),
            equal_to(
                [
                    ("2026-11-25T02:57:02.158123", "2: eth0 inet 10.78.0.1/32 scope global"),
                    ("2026-11-25T02:57:02.977001", "aa > ff, ARP: Request who-has 10.78.0.2"),
                ]
            ),
        )

    def test_address_renewals_are_omitted(self) -> None:
        there, gone = "2: eth0 inet 10.78.0.1/32 scope", "Deleted 2: eth0 inet 10.78.0.1/32 scope"
        output = [(f"2026-11-25T02:57:0{n}.000000", "node1", there) for n in range(3)]
        output += [("2026-11-25T02:57:04.000000", "node1", gone)]
        assert_that(
            list(page(output)),
            equal_to([f"02:57:00.000  node1   {there}", f"02:57:04.000  node1   {gone}"]),
        )

    def test_report_groups_responses_by_second_and_places_the_marks(self) -> None:
        output = ["9.9 200 a", "10.1 200 a", "10.2 200 a", "11.5 503 a", "11.6 0 -", "12.5 200 b"]
        assert_that(
            report_lines(output, 10.0, 12.0, {1.25: "a breaks"}),
            equal_to(
                [
                    "     0     2 x 200 by a",
                    "     1     1 x 503 by a, 1 x no answer",
                    "     1.250 a breaks",
                    "     2     ",
                ]
            ),
        )

    def test_leak_check_ignores_warm_up_and_allows_no_extra_file(self) -> None:
        warm = (2500, [(50.0, 20)])
        assert_that(steady([(500, [(30.0, 10)]), warm, (9000, [(54.0, 20)])]), equal_to(True))
        assert_that(steady([warm, (9000, [(56.0, 20)])]), equal_to(False))
        assert_that(steady([warm, (9000, [(50.0, 21)])]), equal_to(False))


class IntervalTests(SynchronousTestCase):
    """The comparison with keepalived at three intervals."""

    def test_both_programs_are_probed_every_millisecond_only_at_the_shortest_timers(self) -> None:
        for program in ("flip", "keepalived"):
            periods = [{trial.period for trial in row.trials(program, 15)} for row in TARGETS]
            assert_that(periods, equal_to([{0.005}, {0.005}, {0.001}, {0.005}]))

    def test_idle_cost_is_measured_at_the_usual_probe_period(self) -> None:
        kinds = {(trial.period, trial.brief) for trial in idle_trials("flip", "-fastest", 15)}
        assert_that(kinds, equal_to({(PERIOD, False)}))

    def test_idle_cost_needs_no_further_trials_at_the_other_timers(self) -> None:
        for timers in ("", "-fast"):
            crashes = Scenario("crash", timers).trials("flip", 15)
            assert_that(idle_trials("flip", timers, 15), equal_to(crashes[:5]))

    def test_target_is_met_up_to_its_ratio(self) -> None:
        keepalived = [outcome(gap=Spread(0.060, 0.060))]
        for seconds_lost, expected in ((0.051, "target 0.85: met"), (0.052, "target 0.85: MISSED")):
            flip = [outcome(gap=Spread(seconds_lost, seconds_lost))]
            line = verdict(Scenario("crash", "-fastest"), flip, keepalived)
            assert_that(line, contains_string(expected))


class ProbingTests(SynchronousTestCase):
    """The probe rate."""

    def test_brief_outages_are_measured_by_probing_every_address(self) -> None:
        assert_that(probing(Trial("flip", "stop", 50, 1)), equal_to((100, 1)))

    def test_probe_rate_is_bounded_for_a_thousand_addresses(self) -> None:
        sample, slower = probing(Trial("flip", "stop", 1000, 1))
        assert_that((sample + (1000 - sample) / slower) / PERIOD, less_than(25_000))
