"""Exclusive systems: at most one machine serves a data point, under any fault.

Every simulation checks that invariant continuously (`flip.simulation.invariants`). These tests
inject the faults, and bound the resulting outages.
"""

from __future__ import annotations

import copy
import statistics
from collections.abc import Callable

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    less_than,
    less_than_or_equal_to,
    none,
)
from msgspec import structs
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.cluster.leases.lease import DRIFT
from flip.cluster.wire.claims import claims_hash
from flip.cluster.wire.messages import Update
from flip.monitoring.reports import lease_status
from flip.simulation.faults.detector import BlindDetector
from flip.simulation.world import World
from tests.simulated.laws import changes, states
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    DETECTION,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    kinds,
    larger,
    system,
)
from tests.simulated.steps import await_served, cut_all
from tests.support.marks import first_tier, quick
from tests.support.matchers import has_item, is_not
from tests.support.samples import sampled

LEASE = 5.0  # 2 x ping_timeout + 2 x hook_timeout
WAIT = LEASE * (1 + DRIFT) / (1 - DRIFT)  # seconds for which a voter keeps a grant
HOOK = 0.04  # seconds that a hook takes, at most
TWO_ROUND_TRIPS = 4 * 0.04  # seconds at the network's longest latency


class ExclusiveTestCase(ClusterTestCase):
    """The example cluster with an exclusive system."""

    def exclusive(self, seed: int = 1, **settings: object) -> World:
        """Start the cluster, and let it run for a moment after it has converged."""
        world = self.example_cluster(seed, exclusive=True, **settings)
        world.run(world.rng.uniform(1, 3))
        return world

    def owner(self, world: World, datum: str) -> str | None:
        """Return the machine that serves a data point, if any."""
        owners = [id for id, data in holdings(world).items() if datum in data]
        assert_that(len(owners), less_than(2))
        return owners[0] if owners else None

    def number(self, world: World, id: str, datum: str) -> tuple[int, int] | None:
        """Return the number of a node's current claim."""
        return world[id].running_node.parts.lease_client.permits["ip"].claimant.number(datum)

    def alarms(self, world: World, id: str) -> list[str]:
        """Return the codes of a node's active alarms."""
        return [one.code.value for one in world[id].running_node.parts.alarms.active()]

    def granted(self, world: World, voter: str, datum: str) -> str | None:
        """Return the node to which a voter has granted a data point, if any."""
        granted = world[voter].running_node.parts.lease_server.voter.granted()
        return granted["ip", datum][0].node if ("ip", datum) in granted else None


@quick
class StartTests(ExclusiveTestCase):
    """A first start, and restarts."""

    def test_new_voters_grant_nothing_during_their_hold_down(self) -> None:
        """The hold-down lasts as long as the grants of an earlier run could be valid."""
        world = self.cluster(system(exclusive=True))
        world.start()
        world.run(WAIT - 0.1)
        assert_that([world["flip"].held(), world["flip1"].held()], equal_to([set(), set()]))
        world.run(1)
        self.expect(world, ALL_ACTIVE)

    def test_restart_during_the_hold_down_starts_it_again(self) -> None:
        world = self.cluster(system(exclusive=True))
        world.start()
        world.run(WAIT - 1)
        for id in world.machines:
            world[id].kill()
            world[id].start()
        world.run(WAIT - 0.1)
        assert_that([world["flip"].held(), world["flip1"].held()], equal_to([set(), set()]))

    def test_restarted_owner_cleans_up_and_reacquires_with_a_new_claim(self) -> None:
        world = self.exclusive()
        before = self.number(world, "flip1", TWO)
        world["flip1"].kill()
        world.run(0.2)
        began = world.now
        world["flip1"].start()
        world.run_until(lambda: world["flip1"].held() == {TWO}, DETECTION)
        runs = [(event, datum) for at, event, datum in world["flip1"].hooks.runs if at >= began]
        assert_that(sorted(runs[:2]), equal_to([("down", ONE), ("down", TWO)]))
        assert_that(runs[2:], equal_to([("alive", TWO)]))
        assert before is not None
        assert_that(self.number(world, "flip1", TWO) or (0, 0), greater_than(before))

    def test_owner_reacquires_after_a_quick_reboot(self) -> None:
        world = self.exclusive()
        world["flip1"].reboot()
        world.run(0.2)
        world["flip1"].start()
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)

    @sampled(range(5))
    def test_earlier_grants_do_not_delay_a_mass_restart(self, seeds) -> None:
        for seed in seeds:
            world = self.exclusive(seed)
            for id in world.machines:
                world[id].kill()
            world.run(world.rng.uniform(0, 2))
            world.start()
            self.await_holdings(world, ALL_ACTIVE, DETECTION)


class VoterAlarmTests(ExclusiveTestCase):
    """`voters-unreachable` is about voters that should have responded."""

    def unreachable(self, world: World) -> bool:
        nodes = (one.node for one in world.machines.values() if one.node is not None)
        found = (alarm for node in nodes for alarm in lease_status.alarms(node.parts))
        return any(alarm.code is AlarmCode.VOTERS_UNREACHABLE for alarm in found)

    def test_hold_down_of_a_new_cluster_raises_no_alarm(self) -> None:
        """This also holds if one voter starts later than the others."""
        for late in 0, 3:
            world = self.cluster(system(exclusive=True))
            world.start("flip", "flip1")
            world.schedule(late, world["flip2"].start)
            world.run_until(lambda w=world, end=late + 8: self.unreachable(w) or w.now > end, 12)
            assert_that(self.unreachable(world), equal_to(False), f"{late} s late")

    def test_voter_that_dies_in_hold_down_is_reported_when_it_ends(self) -> None:
        world = self.cluster(system(exclusive=True))
        world.start()
        world.run(1)
        world["flip2"].kill()
        world.run_until(lambda: self.unreachable(world), WAIT + 2)


class TakeoverTests(ExclusiveTestCase):
    """The owner fails, and a peer takes over once the lease has certainly expired."""

    def takeover(self, fault: Callable[[World], None], seed: int, **settings: object) -> float:
        """Return the seconds from a fault of flip1 until flip serves everything."""
        world = self.example_cluster(seed, **settings)
        world.run(world.rng.uniform(1, 3))
        fault(world)
        began = world.now
        await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT + 1)
        return world.now - began

    @sampled(range(20))
    def test_failover_after_a_kill_takes_at_most_one_lease_longer(self, seeds) -> None:
        ordinary = [self.takeover(lambda w: w["flip1"].kill(), seed) for seed in seeds]
        later = [self.takeover(lambda w: w["flip1"].kill(), seed, exclusive=True) for seed in seeds]
        assert_that(max(later), less_than(WAIT + TWO_ROUND_TRIPS + HOOK))
        more = statistics.median(later) - statistics.median(ordinary)
        assert_that(more, less_than_or_equal_to(LEASE))

    def test_watchdog_releases_at_once_when_the_daemon_is_killed(self) -> None:
        world = self.exclusive()
        world["flip1"].kill()
        await_served(world, "flip1", set(), 0.5)

    @sampled(range(10))
    def test_failover_after_power_loss_waits_only_for_the_lease(self, seeds) -> None:
        for seed in seeds:
            taken = self.takeover(lambda w: w["flip1"].reboot(), seed, exclusive=True)
            assert_that(taken, less_than(WAIT + TWO_ROUND_TRIPS + HOOK))

    @sampled(range(10))
    def test_watchdog_releases_for_a_stalled_daemon_before_failover(self, seeds) -> None:
        for seed in seeds:
            world = self.exclusive(seed)
            world["flip1"].freeze()
            await_served(world, "flip1", set(), LEASE)
            await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)
            world.run(world.rng.uniform(0, 5))
            world["flip1"].thaw()
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)

    def test_stall_shorter_than_the_lease_moves_nothing(self) -> None:
        world = self.exclusive()
        world["flip1"].freeze()
        world.run(1)
        world["flip1"].thaw()
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)
        assert_that(
            [event for _, event, _ in world["flip1"].hooks.runs[3:]], is_not(has_item("down"))
        )

    @sampled(range(10))
    def test_isolated_owner_releases_and_reacquires_after_healing(self, seeds) -> None:
        for seed in seeds:
            world = self.exclusive(seed)
            world.cut(("flip1",), ("flip", "flip2"))
            await_served(world, "flip1", set(), LEASE)
            await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)
            world.run(world.rng.uniform(0, 10))
            world.heal()
            world.run(SETTLING)
            self.expect(world, ALL_ACTIVE)

    def test_total_partition_releases_everything_until_it_heals(self) -> None:
        world = self.exclusive()
        cut_all(world)
        world.run(LEASE)
        assert_that(set.union(*holdings(world).values()), empty())
        world.run(20)
        world.heal()
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)

    @sampled(range(5))
    def test_cluster_recovers_from_a_one_way_partition_of_the_owner(self, seeds) -> None:
        for seed in seeds:
            for one, other in ((("flip1",), ("flip", "flip2")), (("flip", "flip2"), ("flip1",))):
                world = self.exclusive(seed)
                world.cut(one, other, one_way=True)
                world.run(15)
                world.heal()
                world.run(SETTLING)
                self.expect(world, ALL_ACTIVE)

    @sampled(range(10))
    def test_slowest_allowed_hooks_finish_within_the_lease(self, seeds) -> None:
        for seed in seeds:
            world = self.exclusive(seed)
            for event in ("alive", "down"):
                world["flip1"].faults.slow_hooks.add((event, TWO))
            world["flip1"].running_node.parts.reconciler.systems["ip"].announce((TWO,))
            world.run(world.rng.uniform(0, 1))
            world.cut(("flip1",), ("flip", "flip2"))
            await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)

    @sampled(range(10))
    def test_hanging_alive_is_killed_in_time_for_down(self, seeds) -> None:
        for seed in seeds:
            world = self.exclusive(seed)
            world["flip1"].faults.hanging_hooks.add(("alive", TWO))
            world["flip1"].faults.slow_hooks.add(("down", TWO))
            world.run(world.rng.uniform(0, 1))
            world["flip1"].running_node.parts.reconciler.systems["ip"].announce((TWO,))
            world.cut(("flip1",), ("flip", "flip2"))
            await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)

    def test_slow_releases_all_finish_by_the_deadline(self) -> None:
        """Fifty data points are released despite a hook concurrency of four."""
        description = larger(3, 50)
        description["cluster"]["system"]["ip"] |= {"exclusive": True}
        world = self.cluster(description)
        world.start()
        everything = {f"d{n}" for n in range(50)}
        world.run_until(lambda: set.union(*holdings(world).values()) == everything, 20)
        world.run(2)
        for datum in everything:
            world["n0"].faults.slow_hooks.add(("down", datum))
        world.cut(("n0",), ("n1", "n2"))
        world.run_until(lambda: holdings(world)["n1"] | holdings(world)["n2"] == everything, 15)

    @sampled(range(20))
    def test_worst_case_clock_drift_causes_no_split_brain(self, seeds) -> None:
        """The owner's clock is as slow as allowed, and the voters' clocks as fast."""
        for seed in seeds:
            world = self.cluster(system(exclusive=True), seed)
            for id in world.machines:
                world[id].drift = -DRIFT if id == "flip1" else DRIFT
            world.start()
            self.await_holdings(world, ALL_ACTIVE)
            world["flip1"].faults.slow_hooks.add(("down", TWO))
            world.run(world.rng.uniform(1, 3))
            world.cut(("flip1",), ("flip", "flip2"))
            await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)


@first_tier  # guarantees
class VoterTests(ExclusiveTestCase):
    """Faults of lease voters."""

    def test_loss_of_one_of_three_voters_moves_nothing(self) -> None:
        world = self.exclusive()
        world["flip2"].kill()
        world.run(3 * LEASE)
        self.expect(world, ALL_ACTIVE)
        assert_that(
            [event for _, event, _ in world["flip1"].hooks.runs[3:]], is_not(has_item("down"))
        )

    def test_voter_restarts_move_nothing(self) -> None:
        world = self.exclusive()
        for _ in range(5):
            world["flip2"].kill()
            world["flip2"].start()
            world.run(2)
        self.expect(world, ALL_ACTIVE)
        assert_that(
            [event for _, event, _ in world["flip1"].hooks.runs[3:]], is_not(has_item("down"))
        )

    @sampled(range(10))
    def test_voter_that_lost_its_disk_waits_out_its_former_grants(self, seeds) -> None:
        """Scenario E-d."""
        for seed in seeds:
            world = self.exclusive(seed)
            # flip1's lease depends on itself and on flip2, which forgets it and could grant to
            # flip.
            world.cut(("flip1",), ("flip",))
            world.run(2 * LEASE)
            world["flip2"].kill()
            world["flip2"].lose_disk()
            world["flip2"].start()
            world.cut(("flip1",), ("flip2",))
            await_served(world, "flip", {ONE, TWO}, DETECTION + 2 * WAIT)

    def test_full_disks_keep_existing_leases_but_block_new_grants(self) -> None:
        world = self.exclusive()
        for id in ("flip", "flip2"):
            world[id].disk.writable = False
        world.run(2 * LEASE)
        self.expect(world, ALL_ACTIVE)
        world["flip1"].kill()
        world.run(2 * WAIT)
        assert_that(self.owner(world, TWO), none())
        for id in ("flip", "flip2"):
            world[id].disk.writable = True
        await_served(world, "flip", {ONE, TWO}, SETTLING)

    def test_slow_disks_only_delay_new_grants(self) -> None:
        for slow in (("flip", "flip2"), ("flip2",)):
            world = self.exclusive()
            for id in slow:
                world[id].disk.latency = 3.0
            world.run(2 * LEASE)
            self.expect(world, ALL_ACTIVE)
            world["flip1"].kill()
            await_served(world, "flip", {ONE, TWO}, DETECTION + 3 * WAIT)
            for id in ("flip", "flip2"):
                events = world[id].running_node.journal.events(100)
                suspicions = {event.text for event in events if event.kind == "probably-down"}
                wrong = {text for text in suspicions if "flip1" not in text}
                assert_that(wrong, empty())

    def test_record_without_claims_frees_no_grant(self) -> None:
        """The record may be older than the grant (E-c)."""
        world = self.exclusive()
        for voter in ("flip", "flip2"):
            roster = world[voter].running_node.parts.membership.roster
            record = roster["flip1"].record
            assert record is not None
            bare = structs.replace(record, version=record.version + 1, claims_hash=claims_hash(b""))
            roster.merge((Update("flip1", bare, b""),), "flip1")
            assert_that(roster["flip1"].claims, equal_to({}))
        world.cut(["flip1"], world.others("flip1"))  # or flip1 would correct the record
        BlindDetector.parse("flip@0").inject(world["flip"])
        world.run(LEASE / 2)
        assert_that(self.owner(world, TWO), equal_to("flip1"))
        assert_that(self.granted(world, "flip2", TWO), equal_to("flip1"))

    @sampled(600, small=120)
    def test_leases_survive_twenty_percent_packet_loss(self, seconds) -> None:
        world = self.exclusive()
        world.network.loss = 0.2
        world.run(seconds)
        assert_that(
            [event for _, event, _ in world["flip1"].hooks.runs[3:]], is_not(has_item("down"))
        )
        assert_that(
            [event for _, event, _ in world["flip"].hooks.runs[3:]], is_not(has_item("down"))
        )

    def test_node_with_a_different_voter_list_gets_no_grants(self) -> None:
        world = self.exclusive()
        other = world.configure(system(exclusive=True, voters=["flip", "flip2"]))
        world["flip1"].kill()
        world["flip1"].start(world.configuration_of("flip1", other))
        world.run(2 * WAIT)
        right = world["flip1"].running_node.parts.lease_client.permits["ip"]
        assert_that(right.claimant.grants(TWO), equal_to({}))

    def test_five_voters_tolerate_two_failures_but_not_three(self) -> None:
        description = larger(5, 5)
        description["cluster"]["system"]["ip"] |= {"exclusive": True}
        world = self.cluster(description)
        world.start()
        everything = {f"d{n}" for n in range(5)}
        world.run_until(lambda: set.union(*holdings(world).values()) == everything, 20)
        for id in ("n3", "n4"):
            world[id].kill()
        world.run_until(
            lambda: set.union(*(holdings(world)[id] for id in ("n0", "n1", "n2"))) == everything, 20
        )
        world["n2"].kill()
        world.run(2 * WAIT)
        assert_that(set.union(*holdings(world).values()), empty())


@quick
class HandoverTests(ExclusiveTestCase):
    """Planned moves."""

    def handover(self, seed: int, **settings: object) -> float:
        """Return the seconds from the end of the owner's `down` to the next owner's `alive`."""
        world = self.example_cluster(seed, **settings)
        world.run(world.rng.uniform(1, 3))
        world["flip1"].leave()
        await_served(world, "flip1", set(), 1)
        released = world.now
        world.run_until(lambda: TWO in world["flip"].held(), 8)
        return world.now - released

    @sampled(range(30))
    def test_handover_at_a_stop_takes_at_most_two_more_round_trips(self, seeds) -> None:
        ordinary = [self.handover(seed) for seed in seeds]
        exclusive = [self.handover(seed, exclusive=True) for seed in seeds]
        assert_that(max(exclusive), less_than(max(ordinary) + TWO_ROUND_TRIPS))
        more = statistics.median(exclusive) - statistics.median(ordinary)
        assert_that(more, less_than(TWO_ROUND_TRIPS))

    def test_failback_does_not_wait_for_the_lease(self) -> None:
        world = self.exclusive()
        world["flip1"].kill()
        await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)
        world.run(2)
        world["flip1"].start()
        world.run_until(lambda: TWO not in world["flip"].held(), DETECTION)
        released = world.now
        await_served(world, "flip1", {TWO}, 1)
        assert_that(world.now - released, less_than(2 * TWO_ROUND_TRIPS))

    @sampled(range(20))
    def test_lost_release_message_does_not_cause_a_lease_wait(self, seeds) -> None:
        """The next owner asks for the release again."""
        for seed in seeds:
            world = self.exclusive(seed)
            world["flip1"].leave()
            world.network.loss = 0.6
            world.run(0.1)
            world.network.loss = 0.0
            began = world.now
            await_served(world, "flip", {ONE, TWO}, DETECTION + WAIT)
            assert_that(world.now - began, less_than(1.0), f"seed {seed}")


@quick
class RecoveryTests(ExclusiveTestCase):
    """Failed releases, watchdog faults and clock steps."""

    def test_grants_are_renewed_while_down_keeps_failing(self) -> None:
        world = self.exclusive()
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].leave()
        world.run(6)
        assert_that(self.owner(world, TWO), equal_to("flip1"))
        assert_that(self.granted(world, "flip2", TWO), equal_to("flip1"))

    def test_forced_release_continues_when_the_lease_is_regained(self) -> None:
        """The `alive` that the watchdog would refuse does not count as a failure."""
        world = self.exclusive()
        owner = world["flip1"]
        owner.faults.failing_hooks.add(("down", TWO))
        world.fault("fail-hook flip1/down")
        world.cut(("flip1",), ("flip", "flip2"))
        world.run_until(lambda: "guarded" in kinds(owner), LEASE)
        world.heal()
        world.run(LEASE)
        assert_that(kinds(owner), is_not(has_item("gave-up")))
        assert_that(self.alarms(world, "flip1"), has_item("release-failed"))
        owner.faults.failing_hooks.clear()
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)

    def test_node_without_a_watchdog_hands_over_without_quarantine(self) -> None:
        """Its `alive` never ran, and so does not count as a failure."""
        world = self.cluster(system(exclusive=True, alive_attempts=1))
        world["flip1"].processes.starve_guards()
        world.start()
        self.await_holdings(world, FLIP1_DOWN, 30)
        assert_that(kinds(world["flip1"]), is_not(has_item("gave-up")))

    def test_release_with_force_returns_the_grants(self) -> None:
        world = self.exclusive()
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].leave()
        world.run(2)
        world["flip1"].resources.cease(("ip", TWO))
        reconciler = world["flip1"].running_node.parts.reconciler
        world.run_until(lambda: not reconciler.systems["ip"].holdings[TWO].hook.is_running, 1)
        reconciler.force_release("ip", TWO)
        await_served(world, "flip", {ONE, TWO}, 1)

    def test_owner_releases_and_reacquires_after_a_clock_step(self) -> None:
        world = self.exclusive()
        before = self.number(world, "flip1", TWO)
        world.fault("step flip1:+60s")
        world["flip1"].faults.wall_offset += 60
        await_served(world, "flip1", set(), 1)
        await_served(world, "flip1", {TWO}, 2)
        assert before is not None
        assert_that(self.number(world, "flip1", TWO) or (0, 0), greater_than(before))
        assert_that(kinds(world["flip1"]), has_item("clock"))
        world.run(SETTLING)
        self.expect(world, ALL_ACTIVE)

    def test_isolated_node_releases_only_its_exclusive_system(self) -> None:
        description = system(exclusive=True)
        description["cluster"]["system"]["job"] = {
            "alive": "up", "down": "down", "type": "shard", "data": ["x", "y"],
        }  # fmt: skip
        for id in ("flip", "flip1"):
            description["servers"][id]["systems"] = ["ip", "job"]
        world = self.cluster(description)
        world.start()
        self.await_holdings(world, ALL_ACTIVE)
        world.run(1)
        jobs = world["flip1"].held("job")
        world.cut(("flip1",), ("flip", "flip2"))
        await_served(world, "flip1", set(), LEASE)
        assert_that(world["flip1"].held("job"), equal_to(jobs))
        assert_that(len(jobs), equal_to(1))
        await_served(world, "flip", FLIP1_DOWN["flip"], DETECTION + WAIT)


class LongerLeaseTests(SynchronousTestCase):
    """The voters of a new cluster have finished their hold-down, and then the lease is raised."""

    def changed(self):
        file = larger(3, 1)
        file["cluster"]["system"]["ip"]["exclusive"] = True
        world = states.State(0, file, ()).world()
        self.addCleanup(world.close)
        world.run_until(lambda: world["n0"].held(), 20)
        longer = copy.deepcopy(file)
        longer["cluster"]["system"]["ip"]["lease"] = 60_000
        return world, longer

    def test_longer_lease_starts_no_second_hold_down(self):
        world, longer = self.changed()
        changes.apply(world, "n1", longer)
        for _ in range(15):
            world.run(1)
            assert_that(world["n0"].held(), equal_to({"d0"}))

    def test_voter_with_a_new_disk_holds_down_for_the_longer_lease(self):
        """A voter that fetches the longer lease may have granted it with its former disk."""
        world, longer = self.changed()
        changes.apply(world, "n1", longer)
        world.run(1)
        world["n2"].reboot()
        world["n2"].lose_disk()
        world["n2"].start()
        world.run(15)
        assert_that(world["n2"].running_node.parts.hold_down.alarm, contains_string("hold-down"))
