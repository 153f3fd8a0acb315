"""Tests for `flip.simulation.report.timeline`, on handwritten recordings."""

from __future__ import annotations

from hamcrest import assert_that, equal_to

from flip.cluster.membership.member import State
from flip.simulation.faults.language import read
from flip.simulation.report.events import FaultMark, HookChange, PenaltyChange, Sharing, View
from flip.simulation.report.recording import Recording
from flip.simulation.report.series import Series
from flip.simulation.report.timeline import Tone, timeline
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase, larger
from tests.support.matchers import contains_exactly


class TimelineTests(ClusterTestCase):
    """The timeline of a small cluster."""

    def setUp(self) -> None:
        self.recording = Recording(self.cluster())
        self.recording.end = 100.0

    def lines(self) -> list[str]:
        return [f"{line.when}: {line.text}" for line in timeline(self.recording)]

    def see(self, at: float, by: str, member: str, after: State) -> None:
        self.recording.views.append(View(at, by, member, State.ALIVE, after))

    def hold(self, at: float, id: str, datum: str) -> None:
        series = self.recording.availability.live.setdefault((id, ("ip", datum)), Series(False))
        series.set(at, True)

    def test_single_event_gets_one_line_with_its_time(self) -> None:
        self.see(21.005, "flip", "flip1", State.DOWN)
        assert_that(self.lines(), contains_exactly("21.00 s: flip sees flip1 down"))

    def test_nodes_with_the_same_event_at_close_times_share_a_line(self) -> None:
        self.see(21, "flip", "flip1", State.PROBABLY_DOWN)
        self.see(21.5, "flip2", "flip1", State.PROBABLY_DOWN)
        assert_that(self.lines(), contains_exactly("21.00-21.50 s: flip, flip2 suspect flip1"))

    def test_much_later_event_gets_its_own_line(self) -> None:
        self.see(21, "flip", "flip1", State.DOWN)
        self.see(22.5, "flip2", "flip1", State.DOWN)
        expected = "21.00 s: flip sees flip1 down", "22.50 s: flip2 sees flip1 down"
        assert_that(self.lines(), contains_exactly(*expected))

    def test_data_points_with_the_same_event_share_a_line(self) -> None:
        self.hold(2, "flip", TWO)
        self.hold(2.25, "flip", ONE)
        assert_that(self.lines(), contains_exactly(f"2.00-2.25 s: flip holds {TWO}, {ONE}"))

    def test_events_are_not_merged_across_a_fault(self) -> None:
        self.hold(2, "flip", TWO)
        self.recording.faults.append(FaultMark(2.1, "kill flip1@2.1", True))
        self.hold(2.25, "flip", ONE)
        expected = (
            f"2.00 s: flip holds {TWO}",
            "2.10 s: FAULT kill flip1",
            f"2.25 s: flip holds {ONE}",
        )
        assert_that(self.lines(), contains_exactly(*expected))

    def test_fault_start_and_end_precede_simultaneous_events(self) -> None:
        for at, began in ((30, True), (45, False)):
            self.recording.faults.append(FaultMark(at, "cut flip/flip1@30-45", began))
        self.see(45, "flip", "flip1", State.ALIVE)
        expected = (
            "30.00 s: FAULT cut flip/flip1",
            "45.00 s: END OF cut flip/flip1",
            "45.00 s: flip sees flip1 alive again",
        )
        assert_that(self.lines(), contains_exactly(*expected))

    def test_nodes_view_of_itself_is_omitted(self) -> None:
        self.see(21, "flip1", "flip1", State.DOWN)
        assert_that(self.lines(), equal_to([]))

    def test_suspicion_withdrawn_immediately_is_omitted(self) -> None:
        for at, back in ((10, 10.05), (20, 20.2)):
            for when, before, after in (
                (at, State.ALIVE, State.PROBABLY_DOWN),
                (back, State.PROBABLY_DOWN, State.ALIVE),
            ):
                self.recording.views.append(View(when, "flip", "flip1", before, after))
        expected = "20.00 s: flip suspects flip1", "20.20 s: flip sees flip1 alive again"
        assert_that(self.lines(), contains_exactly(*expected))

    def test_failed_hook_is_listed_with_its_node_and_data_point(self) -> None:
        run = HookChange(5, "flip", "alive", ("ip", ONE), False)
        self.recording.hooks += [run, run._replace(at=6, good=True)]
        assert_that(
            self.lines(), contains_exactly(f"5.00 s: flip cannot acquire {ONE}: alive failed")
        )

    def test_split_brain_is_listed_but_a_momentary_overlap_is_not(self) -> None:
        sharing = self.recording.sharing[("ip", TWO)] = Series(Sharing.NONE)
        for id in ("flip", "flip1"):
            served = self.recording.availability.served[id, ("ip", TWO)] = Series(False)
            served.set(1, True)
        for at, how in ((20, Sharing.APART), (30, Sharing.TOGETHER), (30.05, Sharing.NONE)):
            sharing.set(at, how)
        (line,) = timeline(self.recording)
        assert_that(
            line.text,
            equal_to(
                f"{TWO} has two owners that cannot reach each other (split brain): flip, flip1"
            ),
        )
        assert_that(line.tone, equal_to(Tone.BAD))

    def test_starts_and_only_unexplained_exits_are_listed(self) -> None:
        world = self.cluster(seed=2)
        recording = Recording(world)
        world.start()
        world.run(5)
        world.fault("kill flip1@5")
        world["flip1"].kill()
        world.run(0.01)
        world["flip2"].kill()
        recording.finish()
        lines = [
            line.text for line in timeline(recording) if "start" in line.text or "exit" in line.text
        ]
        assert_that(lines, equal_to(["flip1, flip, flip2 start", "flip2 exits unexpectedly"]))

    def test_graceful_restart_is_an_expected_exit_and_keeps_the_owner(self) -> None:
        world = self.cluster(seed=2)
        recording = Recording(world)
        world.start()
        world.run(10)
        read("upgrade flip1@10").inject(world["flip1"])
        world.run(10)
        lines = [line.text for line in timeline(recording) if "exit" in line.text]
        assert_that(lines, equal_to(["flip1 exits for a graceful restart"]))
        held = [one.now for (id, _), one in recording.availability.live.items() if id == "flip1"]
        assert_that(held[-1:], equal_to([True]))

    def test_penalty_is_listed_with_its_amount_and_its_end(self) -> None:
        change = PenaltyChange(5, "flip", "ip", 10)
        self.recording.penalties += [change, change._replace(at=9, penalty=0)]
        expected = "5.00 s: flip has a penalty of 10 for ip", "9.00 s: flip has no penalty for ip"
        assert_that(self.lines(), contains_exactly(*expected))


class LargeClusterTests(ClusterTestCase):
    """Many nodes and data points are summarized as counts."""

    def setUp(self) -> None:
        self.recording = Recording(self.cluster(larger(8, 20)))
        self.recording.end = 100.0

    def lines(self) -> list[str]:
        return [line.text for line in timeline(self.recording)]

    def test_view_shared_by_all_peers_is_listed_as_all_others(self) -> None:
        for number in range(1, 8):
            self.recording.views.append(View(20, f"n{number}", "n0", State.ALIVE, State.DOWN))
        assert_that(self.lines(), contains_exactly("all 7 others see n0 down"))

    def test_view_shared_by_many_peers_is_listed_as_a_count(self) -> None:
        for number in range(1, 7):
            self.recording.views.append(View(20, f"n{number}", "n0", State.ALIVE, State.DOWN))
        assert_that(self.lines(), contains_exactly("6 nodes see n0 down"))

    def test_many_nodes_holding_different_data_points_share_a_line(self) -> None:
        for number in range(7):
            for datum in (number, number + 7):
                series = self.recording.availability.live[f"n{number}", ("ip", f"d{datum}")] = (
                    Series(False)
                )
                series.set(3, True)
        assert_that(self.lines(), contains_exactly("7 nodes hold 14 data points"))

    def test_differing_views_are_not_presented_as_unanimous(self) -> None:
        for number in range(7):
            for other in {number + 1, number + 2} - {7, 8}:
                self.recording.views.append(
                    View(20, f"n{number}", f"n{other}", State.ALIVE, State.PROBABLY_DOWN)
                )
        assert_that(self.lines(), contains_exactly("6 nodes suspect some of 6 nodes"))
