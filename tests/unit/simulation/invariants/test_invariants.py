"""Invariants that depend on no single design rule detect planted faults."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

from hamcrest import (
    assert_that,
    close_to,
    empty,
    equal_to,
    greater_than_or_equal_to,
)
from twisted.trial.unittest import SynchronousTestCase

import flip.reconciler.per_system.situations
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.health import WORST
from flip.cluster.wire.claims import Phase
from flip.process.programs.call import Hook, HookCall
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_state import Activity, HookState
from flip.reconciler.per_system.decision import Step
from flip.simulation.distributions import Uniform
from flip.simulation.hook_runs import HOOK_TIME
from flip.simulation.invariants.bounds import queueing
from flip.simulation.invariants.claims import BreakBeforeMake
from flip.simulation.invariants.exclusive import Exclusive
from flip.simulation.invariants.overlaps import SCHEDULING
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation, World
from tests.simulated.mutations.rules_off import switched_off
from tests.simulated.oracles.convergence import Convergence, ConvergenceLimit
from tests.simulated.oracles.detection import SLACK
from tests.simulated.oracles.former_leases import FormerLeases
from tests.simulated.oracles.play import play
from tests.simulated.oracles.recorded_runs import record_run
from tests.simulated.oracles.served import Served
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    EXAMPLE_CONFIG,
    FLIP1_DOWN,
    ONE,
    TWO,
    ClusterTestCase,
    holdings,
    system,
)
from tests.support.checkout import ROOT
from tests.support.marks import first_tier
from tests.unit.reconciler.exclusions import exclude
from tests.unit.simulation.violations import violation_of

MARKS = [first_tier]  # the invariants notice planted faults


class InvariantTests(ClusterTestCase):
    """Faults planted in a converged cluster."""

    def setUp(self) -> None:
        self.world = self.example_cluster()

    def test_handover_to_a_long_dead_node_is_a_violation(self) -> None:
        """Rule K7."""
        world = self.world
        world["flip1"].reboot()
        world.run(30)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        reconciler = world["flip"].running_node.parts.reconciler.systems["ip"]
        reconciler.owners[TWO] = "flip1"
        reconciler.holdings[TWO].claim.phase = Phase.RELEASING
        with self.assertRaises(Violation) as caught:
            world["flip"].hook_started(self.call("down", TWO))
        assert_that(caught.exception, violation_of("LiveNextOwner", "to flip1"))

    def test_voting_a_responsive_node_down_is_a_violation(self) -> None:
        """This holds although the node refutes the votes immediately."""
        self.world.run(10)
        roster = self.world["flip"].running_node.parts.membership.roster
        roster.accuse("flip1", roster["flip1"].incarnation, ("flip", "flip2"))
        with self.assertRaises(Violation) as caught:
            self.world.run(1)
        self.flushLoggedErrors(Violation)  # to the roster, it was a subscriber's error
        assert_that(caught.exception, violation_of("FalseDown", "flip .*flip1"))

    def test_overlap_beyond_the_limit_is_a_violation(self) -> None:
        overlaps = self.invariants.overlaps
        overlaps.limit = 0.1
        self.world["flip"].resources.serve(("ip", TWO))
        overlaps.stepped(self.world.now)
        self.world.agenda.now += 0.2
        with self.assertRaises(Violation) as caught:
            overlaps.stepped(self.world.now)
        assert_that(caught.exception, violation_of("Overlaps", f"{TWO} for 0.200 s"))

    def test_overlap_bound_allows_for_the_backlog_of_a_slow_machine(self) -> None:
        world, overlaps, slow = self.world, self.invariants.overlaps, self.world["flip"]
        self.patch(overlaps, "_known", lambda pair: True)
        slow.processes.slowness = 0.01
        reactor = slow.reactor
        assert reactor is not None
        for _ in range(10):
            reactor.deliver(lambda: None)
        slow.resources.serve(("ip", TWO))
        overlaps.stepped(world.now)
        hooks = 2 * HOOK_TIME.longest + world.base.systems["ip"].delay
        assert_that(reactor.waiting, greater_than_or_equal_to(10))
        waits = (reactor.waiting + CALLS) * 0.01
        world.agenda.now += overlaps.truth.round_trip + hooks + waits
        overlaps.stepped(world.now)
        world.agenda.now += 2 * SCHEDULING
        with self.assertRaises(Violation) as caught:
            overlaps.stepped(world.now)
        assert_that(caught.exception, violation_of("Overlaps", f"{TWO} .* noticing"))

    def claim(self, phase: Phase) -> Machine:
        """Make the node "flip" claim and serve the data point of flip1."""
        machine = self.world["flip"]
        parts = machine.running_node.parts
        holding = Holding(hook=HookState(Activity.DOWN))
        parts.reconciler.systems["ip"]._resource_table.claim(TWO, holding, phase)
        parts.membership.own.amend(claims=parts.reconciler.claims())
        machine.resources.serve(("ip", TWO))
        return machine

    def test_serving_on_while_claiming_to_release_is_a_violation(self) -> None:
        self.claim(Phase.RELEASING)
        with self.assertRaises(Violation) as caught:
            self.world.run(1)
        assert_that(caught.exception, violation_of("Overlaps", f"{TWO} .* noticing"))

    def test_recent_drain_does_not_excuse_acquiring_a_served_resource(self) -> None:
        """Rule R2."""
        self.world.run(5)
        self.world.fault("drain flip1@0-1")
        self.patch(BreakBeforeMake, "_check_known_claims", lambda *args, **kwargs: None)
        machine = self.claim(Phase.TAKING)
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("alive", TWO))
        assert_that(caught.exception, violation_of("BreakBeforeMake", f"{TWO} .*flip1 serves"))

    def test_leftover_known_only_to_a_lost_disk_is_no_violation(self) -> None:
        """The configuration no longer lists the resource, so no node can know of it."""
        machine = self.world["flip1"]
        fewer = self.world.configure(system(data=[ONE]))
        machine.kill()
        machine.lose_disk()
        machine.start(self.world.configuration_of("flip1", fewer))
        self.world.run(0.1)
        assert_that(TWO in machine.held(), equal_to(True))

    def test_serving_without_a_claim_is_a_violation(self) -> None:
        self.world["flip"].resources.serve(("ip", TWO))
        with self.assertRaises(Violation) as caught:
            self.world.run(1)
        assert_that(caught.exception, violation_of("ClaimsPersisted", f"{TWO} .* claim"))

    def test_cluster_has_not_converged_while_a_penalty_runs(self) -> None:
        """The end of the penalty will move resources."""
        self.world.run(1)
        rest = Convergence(self.world, self.invariants.neighbours)
        assert_that(list(rest.missing()), empty())
        exclude(self.world["flip1"].running_node.parts.reconciler.eligibility, "it flaps", 1.0)
        assert_that([*rest.missing()][-1], equal_to("flip1 is ineligible for ip: it flaps"))

    def test_convergence_limit_is_extended_by_a_running_penalty(self) -> None:
        world, eligibility = (
            self.world,
            self.world["flip1"].running_node.parts.reconciler.eligibility,
        )
        exclude(eligibility, "it flaps", 20.0)
        began, patience = (
            world.now,
            ConvergenceLimit(world, self.invariants.truth, self.invariants.former_leases),
        )
        world.run_until(patience.over, 60)
        expected = 20.0 + self.invariants.truth.settling
        assert_that(world.now - began, close_to(expected, 2 * PACE))

    def test_reporting_quorum_while_isolated_is_a_violation(self) -> None:
        """Rule R1, on a fast network."""
        config = self.world.base
        knows = rotation(config) + 6 * config.ping_timeout + SLACK
        assert_that(self.unnoticed(), close_to(knows, config.ping_timeout))  # at the next event

    def test_isolation_bound_allows_for_late_acks_and_a_slow_clock(self) -> None:
        """A probe sent before the partition can be answered until it times out."""
        config = self.world.base
        self.world["flip1"].drift = -0.05
        self.world.network.latency = Uniform(2.0, 2.0)
        self.world.fault("latency 2000ms")
        self.world.run(0.001)
        self.world.network.latency = Uniform(0.001, 0.001)
        knows = (rotation(config) + 8 * config.ping_timeout) / 0.95 + SLACK
        assert_that(self.unnoticed(), close_to(knows, config.ping_timeout))  # at the next event

    def unnoticed(self) -> float:
        """Isolate flip1 with the worst health score and no quorum check; time the violation."""
        membership = self.world["flip1"].running_node.parts.membership
        membership.health.score = WORST
        self.patch(membership.quorum_tracker, "judge", lambda: False)
        self.world.cut(("flip1",), ("flip", "flip2"))
        began = self.world.now
        with self.assertRaises(Violation) as caught:
            self.world.run(20)
        assert_that(caught.exception, violation_of("Isolated", "flip1 .*quorum"))
        found: float = caught.exception.at
        return found - began

    def test_acquiring_before_being_ready_is_a_violation(self) -> None:
        """Rule R1."""
        machine = self.not_ready(Phase.TAKING)
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("alive", TWO))
        assert_that(
            caught.exception,
            violation_of("Minority", f"flip1 .*{TWO} .* ready"),
        )

    def test_running_alive_for_a_leftover_counts_as_acquiring(self) -> None:
        """Rules R1 and R2."""
        world, machine = self.world, self.world["flip1"]
        machine.kill()
        world.run_until(lambda: holdings(world)["flip"] == {ONE, TWO}, 12)
        machine.start()
        cluster_view = machine.running_node.parts.reconciler.cluster_view
        world.run_until(lambda: cluster_view.claims("ip", TWO) == {"flip": Phase.HELD}, 1)
        assert_that(machine.resources.served, equal_to({("ip", TWO)}))
        for settled, expected in (
            (False, violation_of("Minority", f"{TWO} .* ready")),
            (True, violation_of("BreakBeforeMake", f"{TWO}.* flip claims")),
        ):
            machine.running_node.parts.membership.quorum_tracker.ready = settled
            with self.assertRaises(Violation) as caught:
                machine.hook_started(self.call("alive", TWO))
            assert_that(caught.exception, expected)

    def test_reannouncing_a_held_resource_while_not_ready_is_allowed(self) -> None:
        """This holds even if the resource is currently missing."""
        machine = self.not_ready(Phase.HELD)
        machine.hook_started(self.call("alive", TWO))

    def test_restoring_an_expired_address_counts_as_acquiring(self) -> None:
        machine = self.not_ready(Phase.HELD)
        for lapsed in self.world.observers.lapsed:
            lapsed(machine, ("ip", TWO))
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("alive", TWO))
        assert_that(caught.exception, violation_of("Minority", "ready"))

    def not_ready(self, phase: Phase) -> Machine:
        """Return the owner of TWO, made not ready and no longer serving it."""
        machine = self.world["flip1"]
        parts = machine.running_node.parts
        parts.membership.quorum_tracker.ready = False
        machine.resources.cease(("ip", TWO))
        parts.reconciler.systems["ip"].holdings[TWO].claim.phase = phase
        return machine

    def call(self, event: str, datum: str) -> HookCall:
        """Return a hook call on the node "flip"."""
        return HookCall(Hook(event, (event,)), event, "ip", datum, "{}", "flip", 10.0, (datum,))

    def test_needless_lease_lapse_is_a_violation(self) -> None:
        """Rule E8."""
        schedule = Schedule.load(ROOT / "tests/simulated/schedules/E8.json")
        with switched_off("E8"), self.assertRaises(Violation) as caught:
            play(schedule)
        self.flushLoggedErrors(Violation)
        assert_that(caught.exception.invariant, equal_to("LeaseStability"))

    def test_down_retried_long_after_the_lease_is_not_a_new_lapse(self) -> None:
        faults = ("fail-hook flip/down@20", "kill flip1,flip2@25")
        found = record_run(Schedule(exclusive_config(), 1, 60, faults))
        assert_that(found.answers.violation, equal_to(None))


class PersistentOverlapTests(SynchronousTestCase):
    """Lasting faults are violations, whether or not the nodes know of them."""

    def test_lasting_overlap_unknown_to_both_nodes_is_a_violation(self) -> None:
        world = World(EXAMPLE_CONFIG, 1)
        self.addCleanup(world.close)
        truth = GroundTruth(world)
        world.observe(truth)
        world.observe(Served(world, truth, FormerLeases(world, lambda: truth.calm)))
        world.start()
        world.run(5)
        world["flip"].resources.serve(("ip", TWO))
        hooks = queueing(world.base.systems["ip"], world.machines.values())
        with self.assertRaises(Violation) as caught:
            world.run(truth.settling + hooks + 4 * PACE)
        expected = violation_of("Served", f"{TWO} .* flip1 and flip")
        assert_that(caught.exception, expected)


class UnguardedOverlapTests(SynchronousTestCase):
    """A second owner is excused only on a machine that runs neither daemon nor guard."""

    def test_restarted_holder_must_release_within_its_down_timeouts(self) -> None:
        world = World(exclusive_config(), 1)
        self.addCleanup(world.close)
        truth = GroundTruth(world)
        exclusive = Exclusive(world, truth)
        world.observe(exclusive)
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE, 20)
        owner = world["flip1"]
        owner.processes.kill_guard()
        owner.kill()
        owner.processes.kill_guard()
        world["flip"].resources.serve(("ip", TWO))
        world.run(1)
        assert_that(exclusive.unguarded, close_to(1.0, 0.1))
        self.patch(flip.reconciler.per_system.situations, "decide", lambda now: Step.REST)
        owner.start()
        began = world.now
        with self.assertRaises(Violation) as caught:
            world.run(20)
        assert_that(caught.exception, violation_of("Exclusive", f"flip and flip1 .*{TWO}"))
        timeout = world.base.systems["ip"].hook_timeout
        assert_that(world.now - began, greater_than_or_equal_to(2 * timeout))


def exclusive_config() -> dict[str, Any]:
    """Return the example configuration with an exclusive system."""
    config = deepcopy(EXAMPLE_CONFIG)
    config["cluster"]["system"]["ip"]["exclusive"] = True
    return config
