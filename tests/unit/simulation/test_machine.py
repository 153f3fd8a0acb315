"""A machine of the simulation: its processes, its clocks, its hooks, its disk."""

from __future__ import annotations

import random
from typing import Any

from hamcrest import assert_that, close_to, equal_to, greater_than, less_than, none
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import State
from flip.errors import HookFailed
from flip.process.programs.call import Hook, HookCall, HookResult
from flip.simulation.distributions import Uniform
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    EXAMPLE_CONFIG,
    ONE,
    TWO,
    ClusterTestCase,
    larger,
)
from tests.simulated.steps import await_served
from tests.unit.simulation.log_normal import LogNormal

TIMEOUT = 2.0


class HookTests(SynchronousTestCase):
    """Hooks on virtual time."""

    def setUp(self) -> None:
        self.world = World(EXAMPLE_CONFIG, 1)
        self.addCleanup(self.world.close)
        self.machine = self.world["flip1"]
        self.hooks = SimulatedHooks(self.machine, self.machine.processes.spawn("daemon"))

    def call(self, event: str) -> HookCall:
        """Return a hook call for `TWO`."""
        return HookCall(Hook(event, (event,)), event, "ip", TWO, "{}", "flip1", TIMEOUT, (TWO,))

    def run_hook(self, event: str) -> tuple[float, object]:
        """Run a hook to completion, and return its duration and its result or error."""
        began = self.world.now
        results: list[object] = []
        done = self.hooks.run(self.call(event))
        done.addCallbacks(results.append, lambda failure: results.append(failure.value))
        self.world.run_until(lambda: bool(results), 100)
        return self.world.now - began, results[0]

    def test_resource_is_served_from_alive_until_down_succeeds(self) -> None:
        self.run_hook("alive")
        assert_that(self.machine.held(), equal_to({TWO}))
        self.machine.faults.failing_hooks.add(("down", TWO))
        self.run_hook("down")
        assert_that(self.machine.held(), equal_to({TWO}))
        self.machine.faults.failing_hooks.clear()
        self.run_hook("down")
        assert_that(self.machine.held(), equal_to(set()))

    def test_hook_durations_follow_the_machines_distribution(self) -> None:
        self.machine.hooks.duration = LogNormal(0.1, 0.5, 1.0)
        taken = sorted(self.run_hook("alive")[0] for _ in range(101))
        assert_that(taken[50], close_to(0.1, 0.03))
        assert_that(taken[-1], greater_than(0.2))

    def test_failing_hanging_and_overlong_hooks_fail_but_slow_ones_succeed(self) -> None:
        cases = {
            "failing": (0.5, False),
            "hanging": (TIMEOUT, False),
            "slow": (TIMEOUT * 0.99, True),
        }
        self.machine.hooks.duration = Uniform(0.5, 0.5)
        for name, (seconds, good) in cases.items():
            getattr(self.machine.faults, f"{name}_hooks").add(("alive", TWO))
            took, result = self.run_hook("alive")
            assert_that(took, close_to(seconds, 0.001), name)
            assert_that(isinstance(result, HookResult if good else HookFailed), equal_to(True))
            getattr(self.machine.faults, f"{name}_hooks").clear()
        self.machine.hooks.duration = Uniform(5.0, 5.0)
        took, result = self.run_hook("alive")
        assert_that(took, close_to(TIMEOUT, 0.001))
        assert_that(isinstance(result, HookFailed), equal_to(True))

    def test_hook_timeout_is_measured_on_the_machines_clock(self) -> None:
        self.machine.drift = 0.05
        self.machine.faults.hanging_hooks.add(("alive", TWO))
        took, _ = self.run_hook("alive")
        assert_that(took, close_to(TIMEOUT / 1.05, 0.001))

    def test_hook_outlives_a_killed_parent_and_reports_no_result(self) -> None:
        self.run_hook("alive")
        done = self.hooks.run(self.call("down"))
        self.machine.processes.end("daemon")
        self.world.run(1)
        assert_that(self.machine.held(), equal_to(set()))
        self.assertNoResult(done)


class ProcessTests(ClusterTestCase):
    """The effects of faults on the separate processes of a machine."""

    def setUp(self) -> None:
        self.world = self.example_cluster()
        self.machine = self.world["flip1"]
        self.ticks: list[float] = []
        self.other = self.machine.processes.spawn("other")
        self.tick()

    def tick(self) -> None:
        self.ticks.append(self.world.now)
        self.other.callLater(1.0, self.tick)

    def ticked(self, seconds: float) -> int:
        """Run for this many seconds, and return how often the other process's timer fired."""
        before = len(self.ticks)
        self.world.run(seconds)
        return len(self.ticks) - before

    def test_other_process_outlives_a_killed_daemon(self) -> None:
        self.machine.kill()
        assert_that((self.ticked(5.5), self.machine.running), equal_to((5, False)))

    def test_processes_freeze_independently(self) -> None:
        self.machine.freeze()
        assert_that(self.ticked(5.5), equal_to(5))
        self.machine.thaw()
        self.machine.processes.freeze("other")
        assert_that((self.ticked(5), self.machine.running), equal_to((0, True)))
        self.machine.processes.thaw("other")
        assert_that(self.ticked(5), close_to(5, 1))

    def test_reboot_ends_all_processes_and_clears_resources(self) -> None:
        self.machine.reboot()
        assert_that((self.ticked(5), self.machine.resources.served), equal_to((0, set())))
        assert_that(list(self.machine.processes.reactors), equal_to([]))

    def test_drift_affects_process_timers_and_wall_time(self) -> None:
        wall = self.machine.wall()
        self.machine.drift = 0.05
        assert_that(self.ticked(20.2), equal_to(21))
        assert_that(self.machine.wall() - wall, close_to(21.21, 0.001))
        self.machine.drift = 0.0
        self.machine.faults.wall_offset = -5.0
        assert_that(self.machine.wall() - wall, close_to(16.21, 0.001))

    def test_drift_change_moves_pending_timers(self) -> None:
        over: list[float] = []
        began = self.world.now
        waiting = self.machine.processes.spawn("waiting")  # has no other timers
        waiting.callLater(10.5, lambda: over.append(self.world.now - began))
        self.machine.drift = 0.05
        self.world.run(20)
        assert_that(over[0], close_to(10.0, 0.001))

    def test_process_started_on_a_slow_machine_is_slow(self) -> None:
        over: list[float] = []
        self.machine.processes.slowness = 0.5
        began = self.world.now
        self.machine.processes.spawn("third").callLater(
            1.0, lambda: over.append(self.world.now - began)
        )
        self.world.run(2)
        assert_that(over[0], close_to(1.5, 0.001))


class DegradedMachineTests(ClusterTestCase):
    """Real nodes on degraded machines."""

    def example_cluster(self, seed: int = 1, **settings: Any) -> World:
        """Return the converged example cluster, without invariant checks."""
        world = World(EXAMPLE_CONFIG, seed)
        self.addCleanup(world.close)
        world.start()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(3)
        return world

    def test_five_percent_drift_leaves_all_members_alive(self) -> None:
        world = self.example_cluster()
        world["flip"].drift, world["flip1"].drift = 0.05, -0.05
        world.run(60)
        self.expect(world, ALL_ACTIVE)
        states = {machine.state(id) for machine in world.machines.values() for id in world.machines}
        assert_that(states, equal_to({State.ALIVE}))

    def test_slow_node_keeps_its_resource_until_it_cannot_answer(self) -> None:
        world = self.example_cluster()
        world["flip1"].processes.slowness = 0.01
        world.run(30)
        self.expect(world, ALL_ACTIVE)
        world["flip1"].processes.slowness = 3.0
        await_served(world, "flip", {ONE, TWO}, 30)

    def test_failover_to_a_slow_machine_takes_longer(self) -> None:
        seconds = []
        for slowness in (0.0, 0.05):
            world = self.example_cluster()
            world["flip"].processes.slowness = slowness
            world["flip1"].kill()
            seconds.append(await_served(world, "flip", {ONE, TWO}, 30))
        assert_that(seconds[0], less_than(seconds[1]))

    def test_node_with_a_lost_disk_rejoins_and_reacquires(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world["flip1"].lose_disk()
        assert_that(world["flip1"].disk.recorded(), none())
        await_served(world, "flip", {ONE, TWO}, 10)
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(1)
        assert_that(world["flip1"].disk.recorded(), equal_to({("ip", TWO)}))


class WarmStartTests(ClusterTestCase):
    """A large cluster that starts with its membership already synchronized."""

    def test_nodes_are_ready_and_hold_their_share_within_two_seconds(self) -> None:
        world = World(larger(30, 30), 1)
        self.addCleanup(world.close)
        world.warm_start()
        world.run(2.0)
        nodes = [machine.running_node.parts for machine in world.machines.values()]
        assert_that(all(node.membership.ready for node in nodes), equal_to(True))
        assert_that(
            {len(machine.resources.served) for machine in world.machines.values()}, equal_to({1})
        )

    def test_nodes_send_only_small_packets(self) -> None:
        world = World(larger(30, 0), 1)
        self.addCleanup(world.close)
        world.warm_start()
        world.run(3)
        sent, sent_bytes = world.network.sent, world.network.sent_bytes
        assert_that(sum(sent_bytes.values()) / sum(sent.values()), less_than(200))

    def test_killed_nodes_resource_fails_over(self) -> None:
        world = World(larger(30, 30), 1)
        self.addCleanup(world.close)
        world.warm_start()
        world.run(5)
        victim = random.Random(1).choice(list(world.machines))
        orphan = world[victim].held()
        world[victim].kill()

        def taken() -> bool:
            others = (machine for id, machine in world.machines.items() if id != victim)
            return any(orphan <= machine.held() for machine in others)

        assert_that(world.run_until(taken, 10), less_than(4.0))
