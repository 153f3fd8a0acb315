"""The clock, conditions and options of a simulated world."""

from __future__ import annotations

from hamcrest import assert_that, calling, close_to, empty, equal_to

from flip.simulation.world import Violation, World
from tests.simulated.scenarios.case import ALL_ACTIVE, EXAMPLE_CONFIG, TWO, ClusterTestCase, system
from tests.support.matchers import raises


class TimeTests(ClusterTestCase):
    """Advancing virtual time."""

    def setUp(self) -> None:
        self.world = self.cluster()

    def test_run_advances_to_its_end_even_without_events(self) -> None:
        self.world.run(2.5)
        self.world.schedule(1.0, lambda: None)
        self.world.run(2.5)
        assert_that(self.world.now, equal_to(5.0))

    def test_scheduled_call_runs_once_after_its_delay(self) -> None:
        times: list[float] = []
        self.world.run(1.0)
        self.world.schedule(0.5, lambda: times.append(self.world.now))
        self.world.run(3.0)
        assert_that(times, equal_to([1.5]))

    def test_run_until_stops_as_soon_as_the_condition_holds(self) -> None:
        happened: list[float] = []
        self.world.schedule(1.5, lambda: happened.append(self.world.now))
        took = self.world.run_until(lambda: bool(happened), limit=10)
        assert_that((took, self.world.now), equal_to((1.5, 1.5)))

    def test_run_until_raises_with_recent_events_at_its_limit(self) -> None:
        self.world.start()
        waiting = calling(self.world.run_until).with_args(lambda: False, limit=2)
        assert_that(waiting, raises(Violation, r"condition not met within 2 s[\s\S]+ flip1 starts"))
        assert_that(self.world.now, close_to(2.0, 1e-9))


class ConfigurationTests(ClusterTestCase):
    """Isolation between worlds, and invariant checking."""

    def test_worlds_of_one_configuration_share_no_state(self) -> None:
        one, two = self.cluster(), self.cluster()
        assert_that(one.base, equal_to(two.base))
        one.start()
        self.await_holdings(one, ALL_ACTIVE)
        one.run(1)
        assert_that(one["flip1"].disk.recorded(), equal_to({("ip", TWO)}))
        assert_that((two["flip1"].disk.recorded(), two.now), equal_to((None, 0.0)))

    def test_different_configuration_is_loaded_separately(self) -> None:
        delays = [self.cluster(system(delay=delay)).base.systems["ip"].delay for delay in (0, 900)]
        assert_that(delays, equal_to([0.0, 0.9]))

    def test_world_without_invariants_allows_several_owners(self) -> None:
        world = World(EXAMPLE_CONFIG, 1)
        self.addCleanup(world.close)
        assert_that(world.observers.stepped, empty())
        for machine in world.machines.values():
            machine.resources.serve(("ip", TWO))
        world.run(60)

    def test_world_with_invariants_raises_on_a_second_owner(self) -> None:
        world = self.example_cluster()
        world["flip"].resources.serve(("ip", TWO))
        assert_that(calling(world.run).with_args(60), raises(Violation))


class WarmStartTests(ClusterTestCase):
    """`warm_start`."""

    def test_warm_start_restores_the_network_settings(self) -> None:
        world = self.cluster()
        world.network.loss = 0.25
        world.warm_start()
        assert_that(world.network.loss, equal_to(0.25))
        world.network.loss = 0.0
        self.await_holdings(world, ALL_ACTIVE, limit=2)
