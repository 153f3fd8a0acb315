"""Tests for the answers in `flip.simulation.report`, on handwritten recordings."""

from __future__ import annotations

import json

from hamcrest import assert_that, close_to, empty, equal_to, none

from flip.cluster.membership.member import State
from flip.simulation.playback import answer
from flip.simulation.report.answers import Answers, NodeFailure, Ownership
from flip.simulation.report.events import ProcessState, View
from flip.simulation.report.failures import Opinion, detect
from flip.simulation.report.recording import Recording
from flip.simulation.report.series import Interval, Series
from tests.simulated.scenarios.case import EXAMPLE_CONFIG, ONE, TWO, ClusterTestCase, system
from tests.support.matchers import contains_exactly, has_properties

ALL = frozenset({"flip", "flip1", "flip2"})
POINT = "ip", TWO  # owned by flip1, or by flip while flip1 is down


class RecordingCase(ClusterTestCase):
    """A 100 s recording of the example cluster, in which all nodes run and are seen as alive."""

    def setUp(self) -> None:
        self.recording = self.blank()

    def blank(self, **settings: object) -> Recording:
        recording = Recording(self.cluster(system(**settings) if settings else EXAMPLE_CONFIG))
        recording.end = 100.0
        self._sound(recording, 0.5, ALL)
        for life in recording.process_states.values():
            life.set(0.5, ProcessState.RUNNING)
        return recording

    def _sound(self, recording: Recording, at: float, ids: frozenset[str]) -> None:
        """Record these nodes as operational, and those with a system as eligible."""
        recording.sound.set(at, ids)
        recording.able["ip"].set(at, ids & {"flip", "flip1"})

    def see(self, at: float, by: str, member: str, after: State) -> None:
        self.recording.views.append(View(at, by, member, State.ALIVE, after))

    def lose(self, id: str, at: float, life: ProcessState = ProcessState.STOPPED) -> None:
        self.recording.process_states[id].set(at, life)
        self._sound(self.recording, at, self.recording.sound.now - {id})
        live = self.recording.availability.live.get((id, POINT))
        if live is not None and life is ProcessState.STOPPED:
            live.set(at, False)

    def recover(self, id: str, at: float) -> None:
        self.recording.process_states[id].set(at, ProcessState.RUNNING)
        self._sound(self.recording, at, self.recording.sound.now | {id})

    def own(self, id: str, begin: float, end: float | None = None) -> None:
        """Record a machine as the live owner of TWO from `begin`, until `end` if given."""
        for where in (
            self.recording.availability.served,
            self.recording.availability.live,
            self.recording.availability.answering,
        ):
            series = where.setdefault((id, POINT), Series(False))
            series.set(begin, True)
            if end is not None:
                series.set(end, False)

    def answers(self) -> Answers:
        return answer(self.recording, seed=7)

    def point(self) -> Ownership:
        (found,) = [point for point in self.answers().data if point.datum == TWO]
        return found


class FailureTests(RecordingCase):
    """Failure detection times."""

    def failure(self) -> NodeFailure:
        (found,) = self.answers().failures
        return found

    def test_detection_times_are_measured_from_the_failure(self) -> None:
        self.lose("flip1", 20)
        self.see(21, "flip", "flip1", State.PROBABLY_DOWN)
        self.see(22, "flip2", "flip1", State.DOWN)
        self.see(23, "flip", "flip1", State.DOWN)
        assert_that(
            self.failure(),
            equal_to(
                NodeFailure("flip1", 20, "killed", None, suspected=1, down=2, down_everywhere=3)
            ),
        )

    def test_recovered_failure_has_a_duration_and_a_rejoin_time(self) -> None:
        self.lose("flip1", 20, ProcessState.FROZEN)
        for by in ("flip", "flip2"):
            self.see(22, by, "flip1", State.DOWN)
        self.recover("flip1", 30)
        self.see(31, "flip2", "flip1", State.ALIVE)
        self.see(34, "flip", "flip1", State.ALIVE)
        found = has_properties(how="frozen", lasted=10.0, down_everywhere=2.0, back=4.0)
        assert_that(self.failure(), found)

    def test_down_verdict_after_recovery_is_not_a_detection(self) -> None:
        self.lose("flip1", 20, ProcessState.FROZEN)
        self.see(21, "flip", "flip1", State.PROBABLY_DOWN)
        self.recover("flip1", 21.5)
        self.see(22, "flip2", "flip1", State.DOWN)
        found = has_properties(suspected=1.0, down=none(), down_everywhere=none(), lasted=1.5)
        assert_that(self.failure(), found)

    def test_views_of_an_isolated_node_are_ignored(self) -> None:
        self.lose("flip2", 10, ProcessState.RUNNING)
        self.lose("flip1", 20)
        self.see(21, "flip2", "flip1", State.DOWN)
        self.see(25, "flip", "flip1", State.DOWN)
        first, second = self.answers().failures
        assert_that(first, has_properties(node="flip2", how="cut off", down=none()))
        assert_that(second, has_properties(node="flip1", down=5.0, down_everywhere=5.0))

    def test_graceful_shutdown_is_reported_as_left(self) -> None:
        self.lose("flip1", 20, ProcessState.LEAVING)
        for by in ("flip", "flip2"):
            self.see(21, by, "flip1", State.LEFT)
        assert_that(self.failure(), has_properties(how="left", down_everywhere=1.0))

    def test_no_failure_is_reported_when_no_node_has_quorum(self) -> None:
        self._sound(self.recording, 20, frozenset())
        assert_that(self.answers().failures, empty())

    def test_views_from_before_a_restart_are_discarded(self) -> None:
        self.lose("flip1", 20)
        self.see(21, "flip", "flip1", State.DOWN)
        self.lose("flip", 22)
        self.recover("flip", 25)
        self.see(26, "flip2", "flip1", State.DOWN)
        first, second = self.answers().failures
        assert_that(first, has_properties(node="flip1", down=1.0, down_everywhere=none()))
        assert_that(second, has_properties(node="flip", lasted=3.0))

    def test_only_votes_against_operational_nodes_count_as_false(self) -> None:
        self.see(10, "flip", "flip1", State.PROBABLY_DOWN)
        self.see(11, "flip", "flip1", State.DOWN)
        self.lose("flip1", 20)
        self.see(21, "flip2", "flip1", State.DOWN)
        counts = has_properties(false_suspicions=1, false_downs=1)
        assert_that(self.answers(), counts)

    def test_opinions_progress_from_alive_to_down_everywhere(self) -> None:
        self.lose("flip1", 20)
        self.see(21, "flip", "flip1", State.PROBABLY_DOWN)
        self.see(22, "flip2", "flip1", State.DOWN)
        self.see(23, "flip", "flip1", State.DOWN)
        changes = detect(self.recording).opinions["flip1"].changes
        assert_that(
            changes,
            contains_exactly(
                (0.0, Opinion.ALIVE),
                (21, Opinion.SUSPECTED),
                (22, Opinion.DOWN_AT_SOME),
                (23, Opinion.DOWN_AT_ALL),
            ),
        )


class OwnershipTests(RecordingCase):
    """Owners, gaps in ownership, and unnecessary moves."""

    def test_failover_counts_as_one_gap_and_one_necessary_move(self) -> None:
        self.own("flip1", 1)
        self.lose("flip1", 20)
        self.own("flip", 23)
        found = has_properties(
            placed=1.0, gaps=[Interval(20, 23)], nowhere=[], moves=1, unnecessary=0,
            live_at_end=True,
        )  # fmt: skip
        assert_that(self.point(), found)

    def test_handover_gap_is_reported_as_served_nowhere(self) -> None:
        self.own("flip1", 1, 20)
        self.own("flip", 20.25)
        found = has_properties(gaps=[Interval(20, 20.25)], nowhere=[Interval(20, 20.25)])
        assert_that(self.point(), found)

    def test_data_point_never_acquired_is_ownerless_without_gaps(self) -> None:
        assert_that(self.point(), has_properties(placed=none(), gaps=empty(), live_at_end=False))
        assert_that([point.datum for point in self.answers().ownerless], equal_to([TWO, ONE]))

    def test_unclosed_gap_lasts_until_the_end_of_the_run(self) -> None:
        self.own("flip1", 1)
        self.lose("flip1", 20)
        found = has_properties(gaps=[Interval(20, 100)], live_at_end=False, owners=["flip1"])
        assert_that(self.point(), found)

    def test_moves_from_and_to_an_operational_owner_are_unnecessary(self) -> None:
        self.own("flip1", 1, 20)
        self.own("flip", 21, 30)
        self.own("flip1", 31)
        assert_that(self.point(), has_properties(moves=2, unnecessary=2))

    def test_failover_and_failback_are_necessary_moves(self) -> None:
        self.own("flip1", 1)
        self.lose("flip1", 20)
        self.own("flip", 22, 41)
        self.recover("flip1", 40)
        self.own("flip1", 41)
        assert_that(self.point(), has_properties(moves=2, unnecessary=0))

    def test_failover_after_the_owner_recovered_is_unnecessary(self) -> None:
        self.own("flip1", 1, 22)
        self.lose("flip1", 20, ProcessState.FROZEN)
        self.recover("flip1", 21)
        self.own("flip", 23)
        assert_that(self.point(), has_properties(moves=1, unnecessary=1))

    def test_replicated_data_point_has_no_moves_or_overlaps(self) -> None:
        self.recording = self.blank(type="replicate")
        self.own("flip1", 1, 50)
        self.own("flip", 2)
        found = has_properties(gaps=[], moves=0, unnecessary=0, together=[], live_at_end=True)
        assert_that(self.point(), found)

    def test_answers_serialize_to_json_with_microsecond_precision(self) -> None:
        self.own("flip1", 1 + 1e-9)
        self.lose("flip1", 20)
        text = json.dumps(self.answers().as_json())
        value = json.loads(text)
        assert_that(value["data"][0]["placed"], equal_to(1.0))
        assert_that(value["data"][0]["gaps"], equal_to([[20, 100]]))
        assert_that((value["moves"], value["seed"]), equal_to((0, 7)))

    def test_traffic_is_reported_per_second(self) -> None:
        self.recording.sent["flip"] = 250
        self.recording.sent_bytes["flip"] = 40_000
        assert_that(self.answers().traffic["flip"].packets, close_to(2.5, 1e-9))
        assert_that(self.answers().traffic["flip"].bytes, close_to(400, 1e-9))
