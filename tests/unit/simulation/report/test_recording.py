"""Tests for `flip.simulation.playback`, and for recordings of whole clusters."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than,
    less_than,
    none,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.detector import Detector
from flip.simulation.distributions import Uniform
from flip.simulation.observer import WorldObserver
from flip.simulation.playback import LARGE, RECOVERY, RecordedRun, replay
from flip.simulation.report.answers import Ownership
from flip.simulation.report.events import ProcessState
from flip.simulation.report.series import Interval, total
from flip.simulation.report.timeline import timeline
from flip.simulation.schedules import Schedule
from tests.simulated.oracles.play import play
from tests.simulated.oracles.recorded_runs import record_run
from tests.simulated.scenarios.case import DETECTION, EXAMPLE_CONFIG, ONE, TWO, larger, system
from tests.support.matchers import contains_exactly, has_item, has_properties, is_not


class StepTimes(WorldObserver):
    """Records the time of each step up to `end`."""

    def __init__(self, end: float) -> None:
        self.end = end
        self.times: list[float] = []

    def stepped(self, now: float) -> None:
        if now <= self.end:
            self.times.append(now)


class RecordingTests(SynchronousTestCase):
    """Recordings of a real cluster under faults."""

    def run_example(self, *faults: str, duration: float = 60, **settings: object) -> RecordedRun:
        config = system(**settings) if settings else EXAMPLE_CONFIG
        return record_run(Schedule(config, 1, duration, faults))

    def point(self, recorded: RecordedRun, datum: str) -> Ownership:
        (found,) = [point for point in recorded.answers.data if point.datum == datum]
        return found

    def test_faultless_run_has_staggered_starts_and_no_gaps_or_moves(self) -> None:
        found = self.run_example()
        starts = [series.changes[1][0] for series in found.recording.process_states.values()]
        assert_that(max(starts), less_than(1.0))
        assert_that(len(set(starts)), equal_to(3))
        quiet = has_properties(gaps=[], together=[], apart=[], leftover=[], moves=0)
        assert_that(found.answers.data, contains_exactly(quiet, quiet))
        assert_that(found.answers.failures, empty())
        assert_that(found.answers.violation, none())
        assert_that(found.answers.traffic["flip"].packets, greater_than(2.0))

    def test_kill_records_detection_gap_and_leftover(self) -> None:
        found = self.run_example("kill flip1@20")
        (failure,) = found.answers.failures
        assert_that(failure, has_properties(node="flip1", at=20.0, how="killed", lasted=none()))
        assert_that(failure.down_everywhere, less_than(DETECTION + 0.1))
        point = self.point(found, TWO)
        (gap,) = point.gaps
        assert_that(gap.begin, equal_to(20.0))
        assert_that(gap.length, less_than(DETECTION + 0.2))
        assert_that(total(point.leftover), close_to(60 - gap.end, 0.1))
        assert_that(point, has_properties(moves=1, unnecessary=0, nowhere=[], live_at_end=True))

    def test_unanswered_time_depends_on_the_fault_and_the_provider(self) -> None:
        """A host answers clients without flip, but not without power or a link."""
        addresses = {
            "alive": None, "down": None, "provider": "address", "config": {"interface": "eth0"}
        }  # fmt: skip
        leased = addresses | {"config": {"interface": "eth0", "kernel_lease": 2000}}
        for fault, settings, seconds in (
            ("kill flip1@20", {}, 0.0),  # the job keeps running
            ("reboot flip1@20", {}, DETECTION - 0.5),  # on average
            ("kill flip1@20", addresses, 0.0),
            ("freeze flip1@20", addresses, 0.0),
            ("kill flip1@20", leased, DETECTION - 2.0),  # answers until its lease ends
            ("link flip1@20", addresses, 0.0),  # gossip uses a separate link: immediate handover
        ):
            config = system(**settings)
            ip = config["cluster"]["system"]["ip"]
            for event in [event for event in ("alive", "down") if ip[event] is None]:
                del ip[event]
            point = self.point(record_run(Schedule(config, 1, 40, (fault,))), TWO)
            assert_that(total(point.unanswered), close_to(seconds, 0.55), f"{fault} {settings}")

    def test_uplink_failure_isolates_the_node_until_it_is_detected(self) -> None:
        """The node cannot report the link failure, because the link carries the gossip."""
        config = system(provider="address", config={"interface": "eth0"})
        for event in ("alive", "down"):
            del config["cluster"]["system"]["ip"][event]
        found = record_run(Schedule(config, 1, 60, ("link flip1@20-40",)), uplink="eth0")
        (failure,) = found.answers.failures
        assert_that(failure, has_properties(how="cut off", lasted=20.0))
        away, _ = self.point(found, TWO).unanswered
        assert_that(away.length, close_to(DETECTION - 0.25, 0.5))

    def test_survivor_of_two_serves_only_while_it_reaches_the_witness(self) -> None:
        pair = system()
        del pair["servers"]["flip2"]
        pair |= {"quorum": 2, "witness": {"ping": ["10.9.9.9"]}}
        served = has_properties(moves=1, unnecessary=0, live_at_end=True)
        for faults, expected in (
            ((), served),
            (("no-witness flip@10",), has_properties(moves=0, live_at_end=False)),
        ):
            found = record_run(Schedule(pair, 1, 60, ("kill flip1@20", *faults)))
            assert_that(self.point(found, TWO), expected)
            assert_that(self.point(found, ONE), has_properties(live_at_end=not faults))

    def test_gap_ends_when_the_operator_confirms_nodes_down(self) -> None:
        found = self.run_example("kill flip1,flip2@20", "confirm-down flip1,flip2@30")
        point = self.point(found, TWO)
        assert_that(point, has_properties(moves=1, unnecessary=0, live_at_end=True))
        assert_that(point.gaps[-1].end, close_to(30, 0.2))

    def test_verify_hook_detects_a_removed_resource_within_its_interval(self) -> None:
        found = self.run_example("vanish flip1@20", verify="look", check_interval=20_000)
        assert_that(found.answers.violation, none())
        (gap,) = self.point(found, TWO).gaps
        assert_that(gap.length, less_than(20.1))
        missing = f"flip1 is missing {TWO}: verify failed"
        assert_that(timeline(found.recording), has_item(has_properties(text=missing)))

    def test_reboot_leaves_no_leftover(self) -> None:
        point = self.point(self.run_example("reboot flip1@20"), TWO)
        assert_that(point, has_properties(leftover=[], moves=1))
        assert_that(point.nowhere[0].begin, equal_to(20.0))

    def test_partition_records_split_brain_until_it_heals(self) -> None:
        found = self.run_example("cut flip,flip2/flip1@20-40")
        point = self.point(found, TWO)
        (apart,) = point.apart
        assert_that(apart.end, equal_to(40.0))
        assert_that(total(point.together), less_than(0.3))
        assert_that(point, has_properties(moves=2, unnecessary=0, owners=["flip1"]))
        (failure,) = found.answers.failures
        assert_that(failure, has_properties(how="cut off", lasted=20.0))
        has_quorum_in_partition = found.recording.has_quorum["flip1"].at(35)
        assert_that(has_quorum_in_partition, equal_to(False))

    def test_graceful_shutdown_records_a_short_handover(self) -> None:
        found = self.run_example("leave flip1@20")
        (failure,) = found.answers.failures
        assert_that(failure.how, equal_to("left"))
        assert_that(total(self.point(found, TWO).nowhere), less_than(0.1))
        assert_that(self.point(found, TWO).unnecessary, equal_to(0))
        states = [life for _, life in found.recording.process_states["flip1"].changes]
        assert_that(
            states,
            equal_to(
                [
                    ProcessState.STOPPED,
                    ProcessState.RUNNING,
                    ProcessState.LEAVING,
                    ProcessState.STOPPED,
                ]
            ),
        )

    def test_total_partition_records_a_gap_without_moves_or_downs(self) -> None:
        found = self.run_example("cut flip/flip1/flip2@20-40")
        point = self.point(found, ONE)
        assert_that(point, has_properties(gaps=[Interval(20.0, 40.0)], nowhere=[], moves=0))
        assert_that(found.answers.false_downs, equal_to(0))

    def test_failed_hooks_are_recorded(self) -> None:
        found = self.run_example(f"fail-hook flip/alive/{ONE}@0")
        failed = {(run.id, run.event) for run in found.recording.hooks if run.good is False}
        assert_that(failed, equal_to({("flip", "alive")}))
        assert_that(self.point(found, ONE).owners, equal_to(["flip1"]))

    def test_slow_alive_hook_delays_placement_by_its_duration(self) -> None:
        slow = record_run(Schedule(EXAMPLE_CONFIG, 1, 20, ()), hook_time=Uniform(2.0, 2.0))
        fast = record_run(Schedule(EXAMPLE_CONFIG, 1, 20, ()))
        late = self.point(slow, ONE).placed, self.point(fast, ONE).placed
        assert_that((late[0] or 0) - (late[1] or 0), close_to(1.98, 0.05))

    def test_node_killed_at_time_zero_never_starts(self) -> None:
        found = self.run_example("kill flip1@0")
        assert_that(found.recording.process_states["flip1"].at(10), equal_to(ProcessState.STOPPED))
        assert_that(self.point(found, TWO), has_properties(owners=["flip"], gaps=[]))

    def test_seed_determines_the_recording(self) -> None:
        one, two = (self.run_example("kill flip1@20", "loss 10%@30-50") for _ in range(2))
        assert_that(one.answers.as_json(), equal_to(two.answers.as_json()))
        assert_that(one.recording.views, equal_to(two.recording.views))
        other = record_run(Schedule(EXAMPLE_CONFIG, 2, 60, ("kill flip1@20", "loss 10%@30-50")))
        assert_that(other.answers.failures, is_not(equal_to(one.answers.failures)))

    def test_error_logged_by_a_node_is_reported_as_a_violation(self) -> None:

        def fail(detector: Detector, *verdict: object) -> None:
            raise RuntimeError("a bug")

        self.patch(Detector, "_ended", fail)
        found = self.run_example(duration=5)
        assert_that(found.answers.violation or "", contains_string("RuntimeError: a bug"))
        self.flushLoggedErrors(RuntimeError)

    def test_very_slow_node_is_voted_down_without_a_violation(self) -> None:
        found = self.run_example("slow flip1:200ms@20-40", duration=70)
        assert_that(found.answers.violation, none())
        assert_that(found.answers.false_downs, greater_than(0))
        assert_that(self.point(found, TWO).owners, equal_to(["flip1"]))

    def test_large_cluster_starts_with_quorum(self) -> None:
        found = record_run(Schedule(larger(LARGE + 1, 2), 1, 2, ()))
        assert_that(
            {series.at(0.0) for series in found.recording.has_quorum.values()}, equal_to({True})
        )
        assert_that(found.answers.data[0].placed or 9, less_than(1.0))

    def test_replay_runs_like_a_campaign_and_ends_faults_at_the_end(self) -> None:
        schedule = Schedule(EXAMPLE_CONFIG, 5, 30, ("kill flip1@10", "loss 10%@5"))
        replayed, played = StepTimes(schedule.duration), StepTimes(schedule.duration)
        found = replay(schedule, watch=lambda world: world.observe(replayed))
        play(schedule, lambda world: world.observe(played))
        assert_that(replayed.times, equal_to(played.times))
        assert_that(found.answers.duration, equal_to(schedule.duration + RECOVERY))
        assert_that(found.answers.violation, none())
        assert_that(self.point(found, TWO).owners, equal_to(["flip1"]))
