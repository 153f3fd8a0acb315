"""The invariants judge a fault by its facts, whatever its notation."""

from hamcrest import assert_that, empty, equal_to

from flip.simulation.faults import KINDS, Fault, Span, read, schedule_faults
from flip.simulation.faults.facts import ALL_FAULTS, FaultFacts, facts_of_text
from flip.simulation.invariants import fencing
from flip.simulation.observer import WorldObserver
from flip.simulation.schedules.injection import clear_faults
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import EXAMPLE_CONFIG, ClusterTestCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # the invariants notice planted faults


class Recorder(WorldObserver):
    def __init__(self):
        self.changes = []

    def fault_changed(self, fault, began):
        self.changes.append((fault, began))


class NotificationTests(ClusterTestCase):
    def test_scheduled_faults_have_their_facts_in_any_notation(self):
        self.patch(Fault, "__str__", lambda fault: "something fails")
        world = self.example_cluster()
        recorder = Recorder()
        world.observe(recorder)
        faults = [read("freeze flip@5-7"), read("fail-hook flip1/down@6")]
        schedule_faults(world, faults)
        world.run(10)
        clear_faults(world, faults)
        freeze = FaultFacts("freeze", ("flip",), Span(5, 7))
        failure = FaultFacts("fail-hook", ("flip1",), Span(6))
        expected = [(freeze, True), (failure, True), (freeze, False), (ALL_FAULTS, False)]
        assert_that(recorder.changes, equal_to(expected))

    def test_text_alone_gives_a_kind_and_a_span(self):
        assert_that(facts_of_text("cut a/b@5-7"), equal_to(FaultFacts("cut", span=Span(5, 7))))
        assert_that(facts_of_text("all faults"), equal_to(ALL_FAULTS))

    def test_hyphen_in_a_text_is_no_end_time(self):
        assert_that(facts_of_text("fail-check web-1").has_end, equal_to(False))

    def test_no_invariant_receives_the_text(self):
        world = World(EXAMPLE_CONFIG)
        Invariants(world)
        assert_that(world.observers.fault, empty())

    def test_kinds_that_the_fence_invariant_lists_exist(self):
        assert_that({*fencing.PLANNED, *fencing._MOMENTARY} - {*KINDS}, empty())
