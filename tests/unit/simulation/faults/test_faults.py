"""Tests for `flip.simulation.faults`."""

from __future__ import annotations

import json
from itertools import permutations
from pathlib import Path

from hamcrest import (
    assert_that,
    calling,
    contains_string,
    empty,
    equal_to,
    has_string,
    none,
    same_instance,
)
from hypothesis import given
from twisted.trial.unittest import SynchronousTestCase

from flip.config import Config, load
from flip.errors import BadFault
from flip.simulation.faults import KINDS, Fault, check, parse, read, schedule_faults
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    EXAMPLE_CONFIG,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
)
from tests.support.matchers import all_of, is_not, raises
from tests.unit.simulation.strategies import faults


class SyntaxTests(SynchronousTestCase):
    """Parsing and formatting faults."""

    @given(faults())
    def test_formatted_fault_parses_to_an_equal_fault(self, fault: Fault) -> None:
        assert_that(read(str(fault)), equal_to(fault))

    def test_help_examples_are_valid_and_canonical(self) -> None:
        for kind, cls in KINDS.items():
            assert_that(str(parse(kind, cls.example)), equal_to(f"{kind} {cls.example}"))

    def test_units_and_spaces_after_commas_are_accepted(self) -> None:
        assert_that(str(read("kill flip, flip1@5.50s")), equal_to("kill flip,flip1@5.5"))
        assert_that(str(read("latency 5ms@0s-10s")), equal_to("latency 5-5ms@0-10"))

    def test_names_may_contain_separator_characters(self) -> None:
        assert_that(read("kill a@b:c d@5").named, equal_to(("a@b:c d",)))
        fault = read("fail-hook a:b/down/x/y@1@2-3")
        assert_that((fault.named, str(fault)), equal_to((("a:b",), "fail-hook a:b/down/x/y@1@2-3")))


class SyntaxErrorTests(SynchronousTestCase):
    """An invalid fault is rejected with the reason and the expected syntax."""

    def assert_refused(self, text: str, *reasons: str) -> None:
        matchers = [has_string(contains_string(reason)) for reason in reasons]
        assert_that(calling(read).with_args(text), raises(BadFault, matching=all_of(*matchers)))

    def test_error_gives_input_reason_syntax_and_example(self) -> None:
        self.assert_refused(
            "kill flip1",
            'Invalid fault: "kill flip1": the time is missing: append @ and a time'
            " in seconds; expected NODE[,NODE]@TIME[-TIME], such as flip1@5",
        )

    def test_unknown_kind_is_rejected_with_a_suggestion(self) -> None:
        self.assert_refused("kil flip1@5", 'unknown fault kind "kil"; did you mean "kill"?')
        self.assert_refused("", 'unknown fault kind ""; available: kill, restart')

    def test_invalid_times_and_spans_are_rejected(self) -> None:
        self.assert_refused("kill flip1@soon", '"soon" is not a time in seconds')
        self.assert_refused("kill flip1@-5", '"-5" is not a time in seconds')
        self.assert_refused("kill flip1@", '"" is not a time')
        self.assert_refused("freeze flip@58-50", "end time, 50 s, must be after the start time, 58")
        self.assert_refused("freeze flip@5-5", "must be after")
        self.assert_refused("restart flip@5-10", "is a single event and takes no end time")

    def test_excessive_times_and_durations_are_rejected(self) -> None:
        """No input can make a run endless."""
        digits = "9" * 400  # more than a float holds
        for time in ("2592001", "5-1700000000", digits):
            self.assert_refused(f"kill flip1@{time}", "exceeds the maximum simulation time")
        for fault in (
            "latency 0-86400001ms",
            f"slow flip:{digits}ms",
            f"slow-disk flip:{digits}ms",
        ):
            self.assert_refused(f"{fault}@5", "exceeds the limit of one day")
        self.assert_refused(f"step flip:-{digits}s@5", "exceeds the limit of 50 years")
        read("kill flip1@2592000")

    def test_missing_empty_and_repeated_nodes_are_rejected(self) -> None:
        self.assert_refused("kill @5", "no node is given")
        self.assert_refused("kill flip,,flip1@5", "a node ID is empty")
        self.assert_refused("kill flip,flip@5", '"flip" is listed twice')

    def test_malformed_partitions_are_rejected(self) -> None:
        self.assert_refused("cut flip,flip1/flip@5", '"flip" is on more than one side')
        self.assert_refused("cut /flip@5", "no node is given")
        self.assert_refused("cut-one-way a/b/c@5", "3 groups given, but at most two are allowed")

    def test_invalid_percentages_are_rejected(self) -> None:
        for text in ("20", "101%", "-1%", "%", "many%"):
            self.assert_refused(f"loss {text}@5", f'"{text}" is not a percentage from 0% to 100%')

    def test_latency_without_a_unit_or_with_a_reversed_range_is_rejected(self) -> None:
        self.assert_refused("latency 5@5", '"5" is not a duration such as 5ms')
        self.assert_refused("latency 9-5ms@5", "the maximum, 5 ms, is below the minimum, 9 ms")

    def test_missing_or_invalid_slowness_drift_and_step_are_rejected(self) -> None:
        self.assert_refused("slow flip@5", "the value is missing")
        self.assert_refused(
            "slow flip:1-20ms@5", '"1-20ms" is a range, not a single duration such as 20ms'
        )
        self.assert_refused("slow flip:fast@5", '"fast" is not a duration such as 5ms')
        self.assert_refused("drift flip:+51%@5", '"+51%" is not a percentage from -50% to +50%')
        self.assert_refused("step flip:soon@5", '"soon" is not a number of seconds')

    def test_missing_or_unknown_hook_is_rejected(self) -> None:
        self.assert_refused("fail-hook flip@5", 'add "/alive" or "/down"')
        self.assert_refused("hang-hook flip/dwn@5", '"dwn" is not a hook; did you mean "down"?')


class CheckTests(SynchronousTestCase):
    """Validating faults against a cluster's configuration."""

    def setUp(self) -> None:
        path = Path(self.mktemp())
        path.write_text(json.dumps({"id": "flip", **EXAMPLE_CONFIG}))
        self.config: Config = load(path, environ={})

    def check(self, *texts: str, duration: float = 60) -> None:
        check([read(text) for text in texts], self.config, duration)

    def assert_refused(self, text: str, *reasons: str) -> None:
        matchers = [has_string(contains_string(reason)) for reason in (text, *reasons)]
        refusal = raises(BadFault, matching=all_of(*matchers))
        assert_that(calling(self.check).with_args(text), refusal)

    def test_faults_up_to_the_last_moment_are_accepted(self) -> None:
        self.check("kill flip1@60", "cut flip/flip1@30-60", f"fail-hook flip/alive/{ONE}@1")

    def test_unknown_node_is_rejected_with_a_suggestion(self) -> None:
        self.assert_refused("kill flp1@5", 'no server "flp1"; did you mean "flip1"?')
        self.assert_refused("cut flip/x@5", 'no server "x"; available: flip1, flip, flip2')

    def test_fault_after_the_end_of_the_simulation_is_rejected(self) -> None:
        self.assert_refused("kill flip1@61", "61 s is after the end of the simulation, 60 s")
        self.assert_refused("freeze flip1@5-61", "61 s is after the end")

    def test_partition_with_all_nodes_on_one_side_is_rejected(self) -> None:
        self.assert_refused("cut flip,flip1,flip2@5", "the partition has no other side")

    def test_hook_that_the_node_cannot_run_is_rejected(self) -> None:
        self.assert_refused("fail-hook flip2/down@5", '"flip2" has no data points that use hooks')
        self.assert_refused(
            "hang-hook flip/alive/192.168.0.9@5", "cannot hold data point", "did you mean"
        )

    def test_all_problems_are_reported_together(self) -> None:
        refusal = has_string(all_of(contains_string("flp"), contains_string("flop")))
        assert_that(
            calling(self.check).with_args("kill flp@5", "kill flip@5", "freeze flop@5"),
            raises(BadFault, matching=refusal),
        )


class ScheduleTests(ClusterTestCase):
    """The effects of scheduled faults on a cluster."""

    def faulty(self, *texts: str) -> World:
        """Start a cluster with these faults scheduled."""
        world = self.cluster()
        schedule_faults(world, [read(text) for text in texts])
        world.start()
        return world

    def test_killed_node_leaves_its_resource_and_restarts_at_the_end_time(self) -> None:
        world = self.faulty("kill flip1@20-40")
        world.run(39)
        assert_that(holdings(world), equal_to(FLIP1_DOWN | {"flip1": {TWO}}))
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)

    def test_reboot_clears_resources_even_without_a_running_process(self) -> None:
        world = self.faulty("reboot flip1@20", "kill flip@21", "reboot flip@21.5")
        world.run(20.5)
        assert_that(world["flip1"].held(), empty())
        world.run(1.5)
        assert_that(world["flip"].held(), empty())

    def test_leaving_node_hands_over_and_restarts_at_the_end_time(self) -> None:
        world = self.faulty("leave flip1@20-40")
        world.run(22)
        assert_that((holdings(world), world["flip1"].node), equal_to((FLIP1_DOWN, None)))
        world.run(18 + SETTLING)
        self.expect(world, ALL_ACTIVE)

    def test_frozen_node_leaves_once_it_thaws(self) -> None:
        world = self.faulty("freeze flip2@20-21", "leave flip2@20.5")
        world.run(20.9)
        assert_that(world["flip2"].leaving, equal_to(False))
        world.run(2)
        assert_that(world["flip2"].node, none())

    def test_second_sigterm_ends_a_node_immediately(self) -> None:
        world = self.faulty(f"hang-hook flip1/down/{TWO}@19", "leave flip1@20", "leave flip1@20.2")
        world.run(20.1)
        assert_that(world["flip1"].node, is_not(none()))
        world.run(0.2)
        assert_that((world["flip1"].node, world["flip1"].held()), equal_to((None, {TWO})))

    def test_restart_replaces_a_running_node_and_starts_a_stopped_one(self) -> None:
        world = self.faulty("restart flip2@20", "kill flip1@20", "restart flip1@30")
        world.run(19)
        first = world["flip2"].node
        world.run(2)
        assert_that(world["flip2"].running_node, is_not(same_instance(first)))
        assert_that(world["flip1"].node, none())
        world.run(9 + SETTLING)
        self.expect(world, ALL_ACTIVE)

    def test_restart_empty_replaces_the_disk(self) -> None:
        for kind, kept in (("restart", True), ("restart-empty", False)):
            world = self.faulty(f"{kind} flip1@20")
            world.run(19)
            database = world["flip1"].disk.database()
            world.run(2)
            same = world["flip1"].disk.database() is database
            assert_that((kind, same), equal_to((kind, kept)))

    def test_overlapping_freezes_end_with_the_last_one(self) -> None:
        world = self.faulty("freeze flip1@5-20", "freeze flip1,flip2@10-30")
        for until, frozen in ((4, []), (9, ["flip1"]), (25, ["flip1", "flip2"]), (31, [])):
            world.run(until - world.now)
            found = [id for id, machine in world.machines.items() if not machine.running]
            assert_that((until, found), equal_to((until, frozen)))

    def test_freeze_of_a_stopped_node_does_not_affect_its_next_process(self) -> None:
        world = self.faulty("kill flip1@5", "freeze flip1@6-20", "restart flip1@10")
        world.run(11)
        assert_that(world["flip1"].running, equal_to(True))
        world.run(10)
        assert_that(world["flip1"].running, equal_to(True))

    def test_overlapping_partitions_each_last_for_their_own_span(self) -> None:
        world = self.faulty(
            "cut flip1@5-40", "cut flip1/flip2@10-20", "cut-one-way flip2/flip@15-30"
        )
        for until, open_paths in (
            (
                4,
                {
                    "flip>flip1",
                    "flip1>flip",
                    "flip>flip2",
                    "flip2>flip",
                    "flip1>flip2",
                    "flip2>flip1",
                },
            ),
            (12, {"flip>flip2", "flip2>flip"}),
            (16, {"flip>flip2"}),
            (25, {"flip>flip2"}),
            (35, {"flip>flip2", "flip2>flip"}),
        ):
            world.run(until - world.now)
            assert_that((until, open_now(world)), equal_to((until, open_paths)))
        world.run(6)
        assert_that(len(open_now(world)), equal_to(6))

    def test_three_way_partition_separates_every_group(self) -> None:
        world = self.faulty("cut flip/flip1/flip2@5")
        world.run(6)
        assert_that(open_now(world), empty())

    def test_latest_network_fault_applies_and_is_undone_at_its_end(self) -> None:
        world = self.faulty(
            "loss 20%@1-9",
            "loss 50%@2-4",
            "duplicate 5%@1-9",
            "latency 1-40ms@1-9",
            "block-tcp 1-9",
        )
        network = world.network
        normal = (0.0, 0.0, network.latency, False)
        for until, state in (
            (0.5, normal),
            (1.5, (0.2, 0.05, (0.001, 0.04), True)),
            (3, (0.5, 0.05, (0.001, 0.04), True)),
            (5, (0.2, 0.05, (0.001, 0.04), True)),
            (10, normal),
        ):
            world.run(until - world.now)
            now = network.loss, network.duplication, network.latency, network.udp_only
            assert_that((until, now), equal_to((until, state)))

    def test_latest_machine_fault_applies_and_is_undone_at_its_end(self) -> None:
        world = self.faulty(
            "slow flip:20ms@1-9", "drift flip:+5%@1-9", "drift flip:-5%@2-4", "step flip:+60s@1-9"
        )
        machine = world["flip"]
        normal = machine.processes.slowness, 0.0, 0.0
        for until, state in (
            (0.5, normal),
            (1.5, (0.02, 0.05, 60.0)),
            (3, (0.02, -0.05, 60.0)),
            (5, (0.02, 0.05, 60.0)),
            (10, normal),
        ):
            world.run(until - world.now)
            now = machine.processes.slowness, machine.drift, machine.faults.wall_offset
            assert_that((until, now), equal_to((until, state)))

    def test_slow_hook_succeeds_just_before_its_timeout(self) -> None:
        world = self.faulty("slow-hook flip/alive@0")
        world.run(9)
        assert_that(world["flip"].held(), equal_to({ONE}))
        claims = world["flip"].running_node.parts.reconciler.systems["ip"].claims()
        assert_that(claims[ONE].name, equal_to("TAKING"))
        world.run(5)
        claims = world["flip"].running_node.parts.reconciler.systems["ip"].claims()
        assert_that(claims[ONE].name, equal_to("HELD"))

    def test_hook_fails_while_any_fault_covers_it(self) -> None:
        world = self.faulty(
            "fail-hook flip,flip1/alive@1-9",
            f"fail-hook flip/alive/{ONE}@2-4",
            "hang-hook flip1/down@1-9",
        )
        both = {("alive", ONE), ("alive", TWO)}
        for until, expected in ((0.5, set()), (3, both), (5, both), (10, set())):
            world.run(until - world.now)
            assert_that((until, world["flip"].faults.failing_hooks), equal_to((until, expected)))
        world.run_until(lambda: not world["flip1"].faults.hanging_hooks, 1)

    def test_data_point_whose_hook_fails_moves_to_a_peer(self) -> None:
        world = self.faulty(f"fail-hook flip/alive/{ONE}@0")
        world.run(60)
        assert_that(holdings(world)["flip1"], equal_to({ONE, TWO}))

    def test_observers_are_notified_when_a_fault_begins_and_ends(self) -> None:
        events: list[tuple[float, str, bool]] = []

        class FaultRecorder(WorldObserver):
            def fault(self, text: str, began: bool) -> None:
                events.append((world.now, text, began))

        world = self.faulty("freeze flip@5-7", "kill flip2@6")
        world.observe(FaultRecorder())
        world.run(10)
        assert_that(
            events,
            equal_to(
                [
                    (5, "freeze flip@5-7", True),
                    (6, "kill flip2@6", True),
                    (7, "freeze flip@5-7", False),
                ]
            ),
        )


def open_now(world: World) -> set[str]:
    """Return the directions in which packets pass, as ``source>target``."""
    return {
        f"{one.id}>{two.id}"
        for one, two in permutations(world.machines.values(), 2)
        if world.network.passes(one.address, two.address)
    }
