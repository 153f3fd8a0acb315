"""Observers are notified of hooks, served resources, processes, faults and membership."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, greater_than, has_length

from flip.base.points import Point
from flip.cluster.membership.member import State
from flip.process.programs.call import HookCall
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.scenarios.case import EXAMPLE_CONFIG, ONE, TWO, ClusterTestCase
from tests.simulated.steps import await_served
from tests.support.matchers import contains_exactly, has_item, has_items, is_not


class EventRecorder(WorldObserver):
    """Records every notification."""

    def __init__(self) -> None:
        self.events: list[tuple[object, ...]] = []
        self.steps = 0

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        self.events.append(("started", machine.id, call.event, call.datum))

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        self.events.append(("ended", machine.id, call.event, call.datum, good))

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        self.events.append(("served", machine.id, point[1], serves))

    def process_changed(self, machine: Machine) -> None:
        self.events.append(("process", machine.id, machine.node is not None, machine.running))

    def fault(self, text: str, began: bool) -> None:
        self.events.append(("fault", text, began))

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        self.events.append((machine.id, member, before, after))

    def stepped(self, now: float) -> None:
        self.steps += 1


class ObserverTests(ClusterTestCase):
    """The notifications that a world sends."""

    def setUp(self) -> None:
        self.world = self.example_cluster()
        self.observer = EventRecorder()
        self.world.observe(self.observer)

    def test_failover_reports_process_membership_and_hook_events(self) -> None:
        self.world["flip1"].kill()
        await_served(self.world, "flip", {ONE, TWO}, 10)
        self.world.run(1)
        events = self.observer.events
        assert_that(events[0], equal_to(("process", "flip1", False, False)))
        assert_that(events, has_items(
            ("flip", "flip1", State.ALIVE, State.PROBABLY_DOWN),
            ("flip", "flip1", State.PROBABLY_DOWN, State.DOWN),
            ("flip2", "flip1", State.PROBABLY_DOWN, State.DOWN),
        ))  # fmt: skip
        hooks = [entry for entry in events if entry[0] in ("started", "served", "ended")]
        assert_that(hooks, contains_exactly(
            ("started", "flip", "alive", TWO),
            ("served", "flip", TWO, True),
            ("ended", "flip", "alive", TWO, True),
        ))  # fmt: skip
        assert_that(self.observer.steps, greater_than(10))

    def test_failed_down_hook_is_reported_and_the_resource_stays_served(self) -> None:
        self.world["flip1"].faults.failing_hooks.add(("down", TWO))
        self.world["flip1"].leave()
        self.world.run(1)
        assert_that(self.observer.events, has_item(("ended", "flip1", "down", TWO, False)))
        assert_that(self.observer.events, is_not(has_item(("served", "flip1", TWO, False))))

    def test_reboot_reports_resources_as_no_longer_served(self) -> None:
        self.world["flip1"].reboot()
        assert_that(self.observer.events, has_item(("served", "flip1", TWO, False)))

    def test_frozen_process_is_reported_as_present_but_not_running(self) -> None:
        self.world["flip1"].freeze()
        self.world["flip1"].thaw()
        processes = [entry for entry in self.observer.events if entry[0] == "process"]
        assert_that(processes, contains_exactly(
            ("process", "flip1", True, False), ("process", "flip1", True, True)
        ))  # fmt: skip

    def test_fault_start_and_end_are_reported(self) -> None:
        self.world.fault("loss 20%", began=True)
        self.world.fault("loss 20%", began=False)
        assert_that(self.observer.events, contains_exactly(
            ("fault", "loss 20%", True), ("fault", "loss 20%", False)
        ))  # fmt: skip

    def test_observer_is_subscribed_only_to_methods_it_overrides(self) -> None:

        class Hooks(WorldObserver):
            def hook_started(self, machine: Machine, call: HookCall) -> None:
                raise NotImplementedError

        world = World(EXAMPLE_CONFIG)
        world.observe(Hooks())
        assert_that(world.observers.stepped, empty())
        assert_that(world.observers.hook_started, has_length(1))
