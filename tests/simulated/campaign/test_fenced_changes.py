"""The schedules with changes during a fenced stop reach that window, and find its faults."""

import gc

from hamcrest import assert_that, empty, equal_to, greater_than_or_equal_to, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus import barriers
from flip.cluster.leases.outgoing import OutgoingClaims
from flip.simulation.scaling import configured
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation
from tests.simulated.campaign.fenced_changes import EDITS, edited, fenced_cluster
from tests.simulated.campaign.generator import FENCED_CHANGES, generate
from tests.simulated.campaign.runs import Tally, play_seeds
from tests.simulated.oracles import stop_window
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.fence_case import without_stop_rule


def slow_stop(first, *faults, second="rename", seconds=4):
    """Return a schedule whose `first` change, at 7 s, begins a stop of almost `seconds`."""
    file = fenced_cluster(3)
    file["cluster"]["system"]["s"]["hook_timeout"] = 1000 * seconds
    files = {"first": edited(file, [first]), "second": edited(file, [first, second])}
    faults = ("slow-hook n0/down@6.9-8.5", "apply first@7", *faults)
    return Schedule(file, 1, 10 + seconds, faults, files=files)


class SampleTests(SynchronousTestCase):
    def test_sample_passes_and_at_least_half_of_it_reaches_the_window(self):
        first = FENCED_CHANGES + 1000  # `make schedules` plays those before
        tally = Tally()
        tally += play_seeds(range(first, first + 20))
        assert_that([failure.report for failure in tally.failures], empty())
        assert_that(tally.in_window, greater_than_or_equal_to(10))

    def test_isolated_owner_may_finish_a_stop_that_outlasts_its_fault(self):
        play(generate(9100647))

    def test_fenced_system_need_not_start_while_one_of_its_two_voters_is_exiting(self):
        play(generate(9731019))

    def test_generator_covers_every_edit_and_size_with_valid_files(self):
        schedules = [generate(FENCED_CHANGES + number) for number in range(60)]
        edits = set()
        for schedule in schedules:
            for name, file in schedule.files.items():
                configured(file)
                edits.update(name.partition("-")[2].split("+"))
        assert_that(edits, equal_to(EDITS.keys()))
        sizes = {len(schedule.config["servers"]) for schedule in schedules}
        assert_that(sizes, equal_to({3, 4, 5}))


class StopWindowTests(SynchronousTestCase):
    def test_events_before_and_after_the_stop_do_not_count(self):
        schedule = slow_stop("rename", "cut n2@5.5-5.6", "restart n2@13", "apply second@13.5")
        assert_that(play(schedule).window_events, empty())

    def test_stop_without_a_change_does_not_count(self):
        schedule = slow_stop("voter", "drain n0@7.5-13", "restart n2@9")
        assert_that(play(schedule).window_events, empty())

    def test_each_kind_of_event_during_the_stop_counts(self):
        for fault, second, event in (
            ("upgrade n2@8", "rename", stop_window.PEER_EXIT),
            ("kill n0@9-12", "rename", stop_window.OWNER_EXIT),
            ("cut n0/n2@9-10", "rename", stop_window.PARTITION),
            ("apply second@9", "rename", stop_window.REFUSAL),
            ("apply second@9", "unlist", stop_window.CHANGE),
        ):
            result = play(slow_stop("regroup", fault, second=second))
            assert_that(result.window_events, equal_to((event,)))


class PlantedFaultTests(SynchronousTestCase):
    """The ordinary invariants see what can go wrong in the window."""

    def assert_violates(self, schedule, invariant):
        violation = self.assertRaises(Violation, play, schedule)
        gc.collect()
        self.flushLoggedErrors(Violation)
        assert_that(violation, has_properties(invariant=invariant))

    def test_second_owner_under_a_new_name_is_found(self):
        self.patch(barriers, "_has_cleared", lambda answer, barrier: True)
        for move in ("rename", "regroup"):
            self.assert_violates(slow_stop(move, "kill n0@8-20", seconds=15), "Exclusive")

    def test_reset_by_a_single_change_is_found(self):
        self.patch(OutgoingClaims, "renewable_by", lambda *arguments: set())
        for change in ("rename", "regroup", "unlist", "remove-owner"):
            self.assert_violates(slow_stop(change, seconds=15), "Fenced")

    def test_reset_by_a_second_change_is_found(self):
        without_stop_rule(self)
        self.assert_violates(slow_stop("remove-owner", "apply second@13", seconds=15), "Fenced")
