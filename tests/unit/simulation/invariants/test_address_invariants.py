"""The address and eligibility invariants detect planted faults."""

from __future__ import annotations

from unittest.mock import patch

from hamcrest import assert_that, empty, equal_to, greater_than
from hamcrest.core.matcher import Matcher

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.addresses.assignment.repair import Repair
from flip.cluster.leases.lease import LeaseTerms
from flip.cluster.membership.member import State
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.kernel.interface import AddAddress
from flip.process.programs.call import Hook, HookCall
from flip.reconciler.candidacy.failback import Failback
from flip.simulation.faults import schedule_faults
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.faults.hooks import FailHook
from flip.simulation.faults.operators import Drain
from flip.simulation.invariants.addresses import SLACK
from flip.simulation.invariants.bounds import diagnosis_bound
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.lifetimes import LATEST
from flip.simulation.machine import Machine
from flip.simulation.world import Violation, World
from tests.simulated.mutations.rule import nothing
from tests.simulated.mutations.rules_off import switched_off
from tests.simulated.oracles.addresses import RESTORE_TIME
from tests.simulated.oracles.convergence import Convergence
from tests.simulated.oracles.eligibility import NoNeedlessMove
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    ONE,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
    system,
)
from tests.support.marks import first_tier
from tests.unit.simulation.planted_faults import address, vip_config
from tests.unit.simulation.violations import violation_of

MARKS = [first_tier]  # the invariants notice planted faults

LEASE = 3
CHECK = {"tcp": "127.0.0.1:80", "interval": 500, "timeout": 200, "rise": 1, "fall": 2}


class AddressInvariantTests(ClusterTestCase):
    """A converged cluster with VIPs and a kernel lease."""

    def setUp(self) -> None:
        self.world = self.converged_cluster(kernel_lease=LEASE * 1000, wait_for_lease=True)

    def converged_cluster(self, **config: object) -> World:
        """Start a cluster and run it until it has converged."""
        world = self.cluster(vip_config(config={"interface": "eth0", **config}))
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE, 12)
        world.run_until(lambda: is_converged(world), 12)
        return world

    def assert_broken(self, seconds: float, expected: Matcher) -> None:
        """Assert that an invariant is violated within this many seconds."""
        with self.assertRaises(Violation) as caught:
            self.world.run(seconds)
        assert_that(caught.exception, expected)

    def test_address_that_outlives_its_kernel_lease_is_a_violation(self) -> None:
        machine = self.world["flip1"]
        machine.kill()
        machine.stack.change(AddAddress(address(TWO), 2 * LEASE))
        self.world.run(LEASE + LATEST)
        self.assert_broken(2 * SLACK, violation_of("LeaseExpiry", rf"flip1 .*{TWO}.* 4\.1"))

    def test_address_of_a_killed_node_expires_without_a_violation(self) -> None:
        self.world["flip1"].kill()
        self.world.run(LEASE + LATEST + 1)
        assert_that(self.world["flip1"].resources.served, empty())

    def test_only_the_refusals_of_a_kernel_excuse_an_expiry(self) -> None:
        def report_every_second(kind: str) -> None:
            for _ in range(2 * LEASE):
                self.world.fault("not a fail-hook", facts=FaultFacts(kind))
                self.world.run(1)

        with switched_off("A-renew"), self.assertRaises(Violation) as caught:
            report_every_second(Drain.kind)
        assert_that(caught.exception, violation_of("LeaseExpiry", "did not renew"))

    def test_slow_node_that_keeps_up_must_renew(self) -> None:
        self.world["flip1"].processes.slowness = 0.01
        self.world.fault("flip1 is slow")
        with switched_off("A-renew"):
            self.assert_broken(2 * LEASE, violation_of("LeaseExpiry", "did not renew"))

    def test_acquiring_before_the_dead_owners_lease_ends_is_a_violation(self) -> None:
        self.world["flip1"].kill()
        with self.assertRaises(Violation) as caught:
            self.world["flip"].stack.change(AddAddress(address(TWO)))
        assert_that(caught.exception, violation_of("WaitForLease", f"flip .*{TWO}.* flip1"))

    def test_no_wait_is_required_for_an_owner_voted_down_before_it_died(self) -> None:
        """The wait began while the owner was still running."""
        self.world.cut(("flip1",), ("flip", "flip2"))
        self.world.run_until(lambda: self.world["flip"].state("flip1") is State.DOWN, 5)
        self.world["flip1"].kill()
        self.world["flip"].stack.change(AddAddress(address(TWO)))

    def test_restoring_an_address_that_expired_in_a_stall_is_a_violation(self) -> None:
        machine = self.world["flip1"]
        machine.freeze()
        self.world.run(LEASE + LATEST)
        assert_that(machine.resources.served, empty())
        with self.assertRaises(Violation) as caught:
            machine.stack.change(AddAddress(address(TWO)))
        assert_that(caught.exception, violation_of("RegainAfterStall", f"flip1 .*{TWO}"))

    def test_removed_address_that_is_not_restored_is_a_violation(self) -> None:
        self.world = self.converged_cluster(kernel_lease=False)  # a renewal would restore it
        with patch.object(Repair, "vanished", lambda self, address: None):
            self.world["flip1"].resources.take_away(("ip", TWO))
            self.assert_broken(
                RESTORE_TIME + 0.1, violation_of("AddressRestored", f"flip1 .*{TWO}")
            )

    def test_giving_up_after_the_kernel_refused_an_address_is_a_violation(self) -> None:
        self.world = self.converged_cluster(kernel_lease=False)
        with patch.object(AddressMaintainer, "_try_again", lambda self: None):
            self.refuse(3.2)
            self.world["flip1"].resources.take_away(("ip", TWO))
            self.world.run(3.2 + RESTORE_TIME - 0.1)
            self.assert_broken(0.2, violation_of("AddressRestored", f"flip1 .*{TWO}"))

    def test_address_not_restored_after_a_link_flap_is_a_violation(self) -> None:
        self.world = self.converged_cluster(kernel_lease=False)
        machine = self.world["flip1"]
        off = (
            patch.object(Repair, "vanished", nothing),
            patch.object(Repair, "link_changed", nothing),
        )
        with off[0], off[1]:
            machine.resources.take_away(("ip", TWO))
            machine.stack.set_link("eth0", up=False)
            machine.stack.set_link("eth0", up=True)
            self.assert_broken(
                RESTORE_TIME + 0.1, violation_of("AddressRestored", f"flip1 .*{TWO}")
            )

    def test_missing_address_is_excused_while_the_kernel_refuses_it(self) -> None:
        self.world = self.converged_cluster(kernel_lease=False)
        self.refuse(RESTORE_TIME - 0.2)
        self.world["flip1"].resources.take_away(("ip", TWO))
        self.world.run(RESTORE_TIME - 0.1)
        assert_that(
            self.world["flip1"].resources.served, empty()
        )  # the retry follows the first check
        self.world.run(RESTORE_TIME)
        assert_that(self.world["flip1"].resources.served, equal_to({("ip", TWO)}))

    def refuse(self, seconds: float) -> None:
        """Make flip1's kernel refuse to add addresses for this many seconds."""
        now = self.world.now
        schedule_faults(self.world, [FailHook.parse(f"flip1/alive@{now:.3f}-{now + seconds:.3f}")])
        self.world.run(0.001)

    def test_cluster_converges_after_a_removed_address_is_restored(self) -> None:
        self.world["flip1"].resources.take_away(("ip", TWO))
        assert_that(self.world["flip1"].resources.served, empty())
        self.world.run(RESTORE_TIME + 0.1)
        assert_that(list(Convergence(self.world, self.invariants.neighbours).missing()), empty())

    def test_cluster_has_not_converged_while_an_owners_link_is_down(self) -> None:
        self.world["flip1"].stack.set_link("eth0", up=False)
        rest = Convergence(self.world, self.invariants.neighbours)
        assert_that(next(rest.missing()), equal_to(f"flip1 serves only part of {TWO} of ip"))


class ExclusiveTests(ClusterTestCase):
    """Exclusive VIPs, for which the kernel acts as the lease watchdog."""

    def test_address_left_by_a_dead_daemon_counts_as_a_second_owner(self) -> None:
        world = self.cluster(vip_config(config={"interface": "eth0"}, exclusive=True, lease=4000))
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE, 20)
        world["flip1"].kill()
        with self.assertRaises(Violation) as caught:
            world["flip"].stack.change(AddAddress(address(TWO)))
        assert_that(caught.exception, violation_of("Exclusive", f"flip and flip1 .*{TWO}"))

    def test_lease_margin_exceeds_the_kernels_lateness(self) -> None:
        world = self.cluster(vip_config(config={"interface": "eth0"}, exclusive=True, lease=4000))
        assert_that(LeaseTerms.of(world.base.systems["ip"]).margin, greater_than(LATEST))


class EligibilityInvariantTests(ClusterTestCase):
    """A converged cluster with a health check."""

    def setUp(self) -> None:
        self.world = self.example_cluster(check=CHECK)
        check = self.world.base.systems["ip"].check
        assert check is not None
        self.diagnosis = diagnosis_bound(check)
        self.moving = self.invariants.truth.settling + 2 * PACE

    def pretend(self, machine: Machine, state: EligibilityState) -> None:
        """Make a node appear to report an eligibility state."""
        self.patch(machine, "eligibility_state", lambda system: state)
        for eligibility_changed in self.world.observers.eligibility_changed:
            eligibility_changed(machine, "ip", state)

    def call(self, event: str, datum: str) -> HookCall:
        """Return a hook call on the node "flip"."""
        return HookCall(Hook(event, (event,)), event, "ip", datum, "{}", "flip", 10.0, (datum,))

    def assert_broken(self, seconds: float, expected: Matcher) -> None:
        """Assert that an invariant is violated within this many seconds."""
        with self.assertRaises(Violation) as caught:
            self.world.run(seconds)
        assert_that(caught.exception, expected)

    def test_reporting_healthy_with_a_link_down_is_a_violation(self) -> None:
        world = self.cluster(vip_config(config={"interface": "eth0"}))
        world.start()
        world.run(5)
        self.world = world
        self.pretend(world["flip1"], EligibilityState.FIT)
        world["flip1"].stack.set_link("eth0", up=False)
        self.assert_broken(2.0, violation_of("FailureDetected", "flip1 .* ip .* FIT"))

    def test_reporting_healthy_with_a_failing_check_is_a_violation(self) -> None:
        machine = self.world["flip1"]
        self.pretend(machine, EligibilityState.FIT)
        machine.faults.checks.fails.add("ip")
        self.world.fault("fail-check flip1")
        self.assert_broken(
            self.diagnosis + 0.1, violation_of("FailureDetected", "flip1 .* ip .* FIT")
        )

    def test_reporting_unhealthy_with_a_passing_check_is_a_violation(self) -> None:
        self.pretend(self.world["flip1"], EligibilityState.UNFIT)
        self.world.fault("fail-check flip1", False)
        self.assert_broken(
            self.diagnosis + 0.1, violation_of("FailureDetected", "flip1 .* ip .* UNFIT")
        )

    def without_check(self) -> Machine:
        """Fail a machine's health check, then reload it with a file that has no check."""
        config = {"interface": "eth0"}
        self.world = world = self.cluster(vip_config(check=CHECK, config=config))
        world.start()
        machine = world["flip1"]
        machine.faults.checks.fails.add("ip")
        world.fault("fail-check flip1")
        world.run(self.diagnosis)
        assert_that(machine.eligibility_state("ip"), equal_to(EligibilityState.UNFIT))
        world.reload("flip1", world.configure(vip_config(config=config)))
        return machine

    def test_node_is_healthy_once_its_failing_check_is_removed(self) -> None:
        machine = self.without_check()
        self.world.run(self.diagnosis)
        assert_that(machine.eligibility_state("ip"), equal_to(EligibilityState.FIT))

    def test_reporting_unhealthy_after_the_check_is_removed_is_a_violation(self) -> None:
        self.pretend(self.without_check(), EligibilityState.UNFIT)
        self.assert_broken(self.diagnosis, violation_of("FailureDetected", "flip1 .* ip .* UNFIT"))

    def test_failing_check_causes_handover_and_failback_without_violation(self) -> None:
        machine = self.world["flip1"]
        machine.faults.checks.fails.add("ip")
        self.world.fault("fail-check flip1")
        self.world.run(self.diagnosis + self.moving)
        assert_that(holdings(self.world)["flip"], equal_to({ONE, TWO}))
        machine.faults.checks.fails.clear()
        self.world.fault("fail-check flip1", False)
        self.world.run(self.diagnosis + self.moving)
        assert_that(holdings(self.world), equal_to(ALL_ACTIVE))

    def test_unhealthy_owner_that_does_not_hand_over_is_a_violation(self) -> None:
        self.world.run(self.moving)
        self.pretend(self.world["flip1"], EligibilityState.UNFIT)
        self.assert_broken(self.moving, violation_of("Served", f"{TWO} .* ineligible .*flip1"))

    def test_forgetting_a_drain_across_a_restart_is_a_violation(self) -> None:
        drain = Drain.parse("flip1/ip@1")
        drain.inject(self.world["flip1"], "ip")
        self.world.run(1)
        assert_that(holdings(self.world)["flip"], equal_to({ONE, TWO}))
        self.world["flip1"].kill()
        with patch.object(Failback, "start", nothing):
            self.world["flip1"].start()
        self.assert_broken(0.3, violation_of("DrainHonoured", "flip1 .* drained .*ip .* FIT"))

    def test_releasing_while_no_node_is_healthy_is_a_violation(self) -> None:
        for id in ("flip", "flip1"):
            self.world[id].faults.checks.fails.add("ip")
        self.world.run(self.diagnosis)
        machine = self.world["flip1"]
        assert_that(machine.held(), equal_to({TWO}))
        self.release(machine)
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(caught.exception, violation_of("NoNeedlessMove", "releases"))

    def test_acquiring_while_drained_is_a_violation(self) -> None:
        self.world["flip"].running_node.parts.reconciler.failback.drain(("ip",))
        self.world.run(self.moving)
        assert_that(self.world["flip"].eligibility_state("ip"), equal_to(EligibilityState.DRAINED))
        stays = NoNeedlessMove(self.world, GroundTruth(self.world))
        with self.assertRaises(Violation) as caught:
            stays.hook_started(self.world["flip"], self.call("alive", TWO))
        assert_that(caught.exception, violation_of("NoNeedlessMove", "acquires"))

    def release(self, machine: Machine) -> None:
        """Make a machine appear to be releasing TWO."""
        holding = machine.running_node.parts.reconciler.systems["ip"].holdings[TWO]
        self.patch(holding.claim, "phase", Phase.RELEASING)

    def prepare_failback(self, stop=Machine.kill, resume=Machine.start) -> Machine:
        """Interrupt a node under manual failback; return its peer, about to hand back TWO."""
        self.world = self.cluster(system(failback="manual"))
        self.world.start()
        self.world.run(5)
        stop(self.world["flip"])
        self.world.run(5)
        assert_that(self.world["flip1"].held(), equal_to({ONE, TWO}))
        resume(self.world["flip"])
        self.world.run(5)
        assert_that(self.world["flip1"].held(), equal_to({ONE, TWO}))
        machine = self.world["flip1"]
        self.release(machine)
        machine.running_node.parts.reconciler.systems["ip"].owners[TWO] = "flip"
        return machine

    def test_manual_failback_without_an_operator_is_a_violation(self) -> None:
        machine = self.prepare_failback()
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        expected = violation_of("FailbackRespected", rf"flip1 .*{TWO} to flip\b.* 5\.0")
        assert_that(caught.exception, expected)

    def test_later_partition_does_not_excuse_an_early_failback(self) -> None:
        machine = self.prepare_failback()
        self.world.cut(("flip2",), ("flip",))
        self.world.fault("cut flip2/flip")
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(caught.exception, violation_of("FailbackRespected", rf"{TWO} to flip\b"))

    def test_guard_fault_on_the_owner_does_not_excuse_an_early_failback(self) -> None:
        machine = self.prepare_failback()
        machine.processes.kill_guard()
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(caught.exception, violation_of("FailbackRespected", rf"{TWO} to flip\b"))

    def test_guard_fault_on_a_resumed_peer_does_not_excuse_an_early_failback(self) -> None:
        machine = self.prepare_failback(stop=Machine.freeze, resume=Machine.thaw)
        self.world["flip"].processes.kill_guard()
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        expected = violation_of("FailbackRespected", rf"{TWO} to flip\b.* 5\.0")
        assert_that(caught.exception, expected)

    def test_undelivered_undrain_does_not_excuse_an_early_failback(self) -> None:
        machine, next_owner = self.prepare_failback(), self.world["flip"]
        next_owner.freeze()
        command = Drain.parse("flip/ip@1-2")
        self.world.fault(str(command), False)
        command.clear(next_owner, "ip")
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(caught.exception, violation_of("FailbackRespected", rf"{TWO} to flip\b"))
