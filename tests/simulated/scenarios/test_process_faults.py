"""Processes that stall, flap, step their clock, fail their hooks or exist twice."""

from __future__ import annotations

import random
from dataclasses import replace

from hamcrest import assert_that, contains_string, equal_to, greater_than, less_than, only_contains

from flip.base.alarms import AlarmCode
from flip.cluster.membership.member import State
from flip.simulation.disk import MemoryDisk
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
    kinds,
    larger,
)
from tests.simulated.steps import await_end, await_quorum, await_served
from tests.support.marks import first_tier, quick
from tests.support.matchers import has_item
from tests.support.samples import sampled
from tests.unit.reconciler.exclusions import exclude


class OrphanTests(ClusterTestCase):
    """Hooks that outlive the process that ran them."""

    @sampled(range(10))
    def test_orphaned_down_hook_does_not_undo_the_next_runs_alive(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            flip1 = world["flip1"]
            flip1.faults.slow_hooks.add(("down", TWO))
            flip1.leave()
            world.run(world.rng.uniform(0.1, 5))
            flip1.faults.slow_hooks.clear()
            flip1.kill()
            flip1.start()
            world.run(SETTLING + 10)
            self.expect(world, ALL_ACTIVE)

    @sampled(range(10))
    def test_graceful_stop_leaves_no_hook_running(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            flip1 = world["flip1"]
            flip1.faults.slow_hooks.add(("down", TWO))
            left = flip1.leave()
            world.run(11)
            self.successResultOf(left)
            assert_that(flip1.hooks.running, equal_to({}))
            assert_that(flip1.held(), equal_to(set()))
            flip1.faults.slow_hooks.clear()
            flip1.start()
            world.run(SETTLING + 10)
            self.expect(world, ALL_ACTIVE)


@quick
class StallTests(ClusterTestCase):
    """SIGSTOP and SIGCONT."""

    @sampled(range(10))
    def test_node_keeps_and_reannounces_its_resources_after_a_long_stall(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            self.invariants.overlaps.limit = 0.3
            world["flip1"].freeze()
            await_served(world, "flip", {ONE, TWO}, SETTLING)
            world.run(world.rng.uniform(0, 10))
            world["flip1"].thaw()
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)
            releases = [at for at, event, _ in world["flip"].hooks.runs if event == "down"]
            announcements = [at for at, event, _ in world["flip1"].hooks.runs if event == "alive"]
            assert_that(max(announcements), greater_than(max(releases)), f"seed {seed}")

    @first_tier  # rule D5
    @sampled(range(20))
    def test_stalled_node_regains_quorum_promptly_from_fresh_responses(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            world.run(world.rng.uniform(0, 3))
            world["flip1"].freeze()
            world.run(10 + world.rng.uniform(0, 1))
            world["flip1"].thaw()
            membership = world["flip1"].running_node.parts.membership
            assert_that(membership.has_quorum, equal_to(False), f"seed {seed}")
            took = await_quorum(world, "flip1", 1)
            assert_that(took, less_than(0.02), f"seed {seed}")

    @sampled(range(10))
    def test_slow_node_becomes_ready_although_a_distant_peer_keeps_refuting(self, seeds) -> None:
        """Only n1 reaches n0, and a slow helper relays no probes. So n0 gets vote after vote."""
        description = larger(5, 4)
        description["servers"]["n0"]["systems"] = []  # a quorum votes it down while it runs
        for seed in seeds:
            world = self.cluster(description, seed)
            world.start()
            world.run(SETTLING)
            helper, slow = (world[id].running_node.parts.membership for id in ("n1", "n4"))
            world.cut(["n0"], ["n2", "n3", "n4"])
            world["n4"].freeze()
            world.run(3)
            for _ in range(3):
                helper.health.late(0.2)
                slow.health.late(0.2)
            world["n4"].thaw()
            for _ in range(20):  # seconds for three probes of 6 s, and one timeout
                world.run(1)
                helper.health.late(0.2)
                slow.health.late(0.2)
            assert_that(slow.ready, f"seed {seed}")

    @sampled(range(10))
    def test_stall_shorter_than_the_probe_timeout_is_not_a_failure(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            for _ in range(5):
                world["flip1"].freeze()
                world.run(1.2)
                world["flip1"].thaw()
                world.run(1.0)
            assert_that(
                [kinds(m) for m in world.machines.values() if "down" in kinds(m)], equal_to([])
            )
            self.expect(world, ALL_ACTIVE)

    @sampled(range(10))
    def test_stalled_node_does_not_suspect_peers_with_unread_responses(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            world["flip2"].freeze()
            world.run(1.4)
            world["flip2"].thaw()
            world.run(SETTLING)
            assert_that(
                [id for id in ("flip", "flip1") if world["flip2"].state(id) is not State.ALIVE],
                equal_to([]),
            )
            assert_that("probably-down" in kinds(world["flip2"]), equal_to(False))


class SnapshotTests(ClusterTestCase):
    """A virtual machine that is reverted to a snapshot of its memory."""

    def test_reverted_node_recovers_from_reused_packet_numbers(self) -> None:
        world = self.example_cluster()
        seal = world["flip1"].running_node.parts.membership.protocol._seal
        known, seal._counter = seal._counter, 1_000_000
        world.run(5)
        world["flip1"].freeze()
        seal._counter = known
        world.run(0.1)
        world["flip1"].thaw()
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)
        refused = world["flip"].running_node.parts.membership.protocol.traffic
        before = refused["dropped_ReplayedPacket"]
        assert_that(before, greater_than(0))
        world.run(5)
        assert_that(refused["dropped_ReplayedPacket"], equal_to(before))


class FlappingTests(ClusterTestCase):
    """Members that fail and return repeatedly."""

    @first_tier  # rule R8
    def test_flapping_member_is_ineligible_for_increasing_periods(self) -> None:
        """Rule R8."""
        world = self.example_cluster()
        absences = []
        for _ in range(4):
            world.cut(["flip1"], world.others("flip1"))
            await_served(world, "flip", {ONE, TWO}, SETTLING)
            world.run(5)
            world.heal()
            healed = world.now
            world.run_until(lambda: holdings(world) == ALL_ACTIVE and is_converged(world), 60)
            absences.append(world.now - healed)
            world.run(5)
        assert_that(absences[3], greater_than(absences[0] + 2))
        assert_that(kinds(world["flip1"]), has_item("flapping"))


class ClockTests(ClusterTestCase):
    """The wall clock is used only to number incarnations."""

    def test_wall_clock_step_moves_nothing(self) -> None:
        world = self.example_cluster()
        for offset in (-3600.0, 7200.0, 0.0):
            world["flip1"].faults.wall_offset = offset
            world.run(20)
            self.expect(world, ALL_ACTIVE)

    def test_node_rejoins_without_its_disk_and_with_an_earlier_clock(self) -> None:
        """Scenario M4."""
        world = self.example_cluster()
        world["flip1"].reboot()
        world["flip1"].lose_disk()
        world["flip1"].faults.wall_offset = -86400.0
        world.run(0.3)
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE, 6)
        world.run(5)
        self.expect(world, ALL_ACTIVE)

    def test_stopped_node_rejoins_with_an_earlier_clock(self) -> None:
        world = self.example_cluster()
        world["flip1"].leave()
        world.run(5)
        world["flip1"].lose_disk()
        world["flip1"].faults.wall_offset = -86400.0
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE, 6)


class FullDiskTests(ClusterTestCase):
    """A node with a full disk still takes over."""

    def test_node_killed_with_a_full_disk_distrusts_its_database(self) -> None:
        """This holds whether or not the disk has space again."""
        for room in (False, True):
            world = self.example_cluster()
            flip = world["flip"]
            flip.disk.writable = False
            world["flip1"].kill()
            await_served(world, "flip", {ONE, TWO}, SETTLING)
            flip.kill()
            flip.disk.writable = room
            flip.start()
            assert_that(
                flip.running_node.parts.reconciler.claims()["ip"].keys(), equal_to({ONE, TWO})
            )
            world["flip1"].start()
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)


@quick
class HookTests(ClusterTestCase):
    """A broken node must not be a black hole (R3)."""

    def test_node_whose_alive_keeps_failing_hands_over_until_retry(self) -> None:
        world = self.cluster()
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world.start()
        self.await_holdings(world, FLIP1_DOWN, 15)
        world.run(20)
        self.expect(world, FLIP1_DOWN)
        record = world["flip"].running_node.parts.membership.roster["flip1"].record
        assert record is not None
        assert_that(record.ineligible, equal_to(("ip",)))
        world["flip1"].faults.failing_hooks.clear()
        world["flip1"].running_node.parts.reconciler.retry()
        self.await_holdings(world, ALL_ACTIVE, 5)

    def test_quarantined_node_is_eligible_again_after_retry_after(self) -> None:
        world = self.example_cluster(retry_after=5000)
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world["flip1"].reboot()
        world.run(0.3)
        world["flip1"].start()
        await_served(world, "flip", {ONE, TWO}, 20)
        world["flip1"].faults.failing_hooks.clear()
        self.await_holdings(world, ALL_ACTIVE, 10)

    def test_only_remaining_server_keeps_retrying_alive(self) -> None:
        world = self.example_cluster()
        world["flip1"].reboot()
        self.await_holdings(world, FLIP1_DOWN)
        world["flip"].faults.failing_hooks.add(("alive", TWO))
        world["flip"].reboot()
        world.run(1)
        world["flip"].start()
        world.run(60)
        assert_that(world["flip"].held(), has_item(ONE))
        world["flip"].faults.failing_hooks.clear()
        self.await_holdings(world, FLIP1_DOWN, 35)

    def test_first_node_to_recover_serves_when_alive_fails_on_all(self) -> None:
        world = self.cluster()
        for id in ("flip", "flip1"):
            world[id].faults.failing_hooks.add(("alive", TWO))
        world.start()
        world.run(60)
        world["flip"].faults.failing_hooks.clear()
        world.run_until(lambda: TWO in world["flip"].held() and is_converged(world), 120)

    def test_hanging_down_blocks_the_handover_until_it_succeeds(self) -> None:
        world = self.example_cluster(hook_timeout=3000)
        world["flip1"].faults.hanging_hooks.add(("down", TWO))
        exclude(
            world["flip1"].running_node.parts.reconciler.eligibility, "excluded by the test", None
        )
        world.run(10)
        assert_that(world["flip"].held(), equal_to({ONE}))
        world["flip1"].faults.hanging_hooks.clear()
        await_served(world, "flip", {ONE, TWO}, 40)
        assert_that(self.invariants.overlaps.longest, equal_to(0.0))


class DuplicateIdTests(ClusterTestCase):
    """Two processes with the same ID (M5)."""

    @first_tier  # rule M5
    @sampled(range(5))
    def test_younger_duplicate_exits_and_the_older_raises_an_alarm(self, seeds) -> None:
        for seed in seeds:
            world = self.example_cluster(seed)
            twin = Machine(world, world["flip1"].config, MemoryDisk("twin"))
            me = replace(twin.config.me, ip="10.0.0.9")
            servers = {**twin.config.servers, "flip1": me}
            world.machines["twin"] = twin
            twin.start(replace(twin.config, servers=servers))
            await_end(world, twin, 30)
            assert_that(twin.stopped, equal_to(True))
            assert_that(twin.held(), equal_to(set()))
            del world.machines["twin"]
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)
            (alarm,) = world["flip1"].running_node.parts.alarms.active()
            assert_that(alarm.code, equal_to(AlarmCode.DUPLICATE_ID))
            assert_that(alarm.message, contains_string("flip1"))
            incarnation_before = world["flip1"].running_node.parts.membership.own.record.incarnation
            world.run(30)
            assert_that(
                world["flip1"].running_node.parts.membership.own.record.incarnation,
                equal_to(incarnation_before),
            )


class LargeClusterTests(ClusterTestCase):
    """Failure detection and its cost in large clusters."""

    def ready_cluster(self, count: int) -> World:
        """Return a cluster of `count` ready nodes."""
        world = self.cluster(larger(count, 0))
        world.start()
        nodes = [machine.running_node for machine in world.machines.values()]
        world.run_until(
            lambda: all(node.parts.membership.ready for node in nodes) and is_converged(world),
            60,
        )
        return world

    @first_tier  # rule S1
    @sampled(50, small=20)
    def test_one_failure_causes_no_lasting_probe_storm(self, count) -> None:
        """Scenario S1."""
        world = self.ready_cluster(count)
        world.run(5)
        idle = packets(world, 5)
        world["n7"].kill()
        death = packets(world, 10) - 2 * idle
        assert_that(
            [m.state("n7") for m in world.machines.values() if m.node], only_contains(State.DOWN)
        )
        assert_that(death, less_than((count - 1) * 150))
        # The only remaining cost is the regular probe of the dead member.
        assert_that(packets(world, 5), less_than(1.3 * idle))

    @sampled(50, small=15)
    def test_mass_failure_is_detected_without_false_positives(self, count) -> None:
        world = self.ready_cluster(count)
        dead = random.Random(1).sample(sorted(world.machines), count // 3)
        for id in dead:
            world[id].kill()
        live = [m for m in world.machines.values() if m.node]
        world.run_until(lambda: all(m.state(id) is State.DOWN for m in live for id in dead), 40)
        world.run(5)
        assert_that(
            [m.id for m in live for other in live if m.state(other.id) is not State.ALIVE],
            equal_to([]),
        )


def packets(world: World, seconds: float) -> int:
    """Run for some seconds, and return the number of datagrams that all nodes sent."""
    before = world.network.sent.total()
    world.run(seconds)
    return world.network.sent.total() - before
