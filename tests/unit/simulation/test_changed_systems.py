"""The invariants judge a changed system by its active configuration, and detect planted faults."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item

import flip.reconciler.per_system.situations
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.vips.lifetimes import Lifetimes
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config.resources import ResourceSlot
from flip.kernel.interface import AddAddress
from flip.process.programs.call import Hook, HookCall
from flip.reconciler.changes.former_holders import FormerHolders
from flip.reconciler.changes.succession import Succession
from flip.reconciler.outdated.caretaking import Caretaking
from flip.reconciler.per_system.decision import Step
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.invariants.exclusive import Exclusive
from tests.simulated.mutations.rule import nothing
from tests.simulated.oracles.convergence import state_hook_mismatches
from tests.simulated.scenarios.case import ALL_ACTIVE, ONE, TWO, system
from tests.simulated.steps import await_served
from tests.unit.node.reconfiguration.case import renamed
from tests.unit.simulation.planted_faults import PlantedFaultCase, address, vips
from tests.unit.simulation.violations import violation_of

STATE_HOOKS = {"on_acquire": "acquire", "on_release": "release"}


def with_arbiter(description):
    description["servers"]["flip2"]["systems"] = []
    return description


class AddressTests(PlantedFaultCase):
    def test_skipping_a_newly_configured_lease_wait_is_a_violation(self):
        self.patch(LeaseWait, "obstacle", nothing)
        world = self.begin(vips(kernel_lease=5000))
        self.change(vips(kernel_lease=5000, wait_for_lease=True))
        world["flip1"].kill()
        self.assert_violated(violation_of("WaitForLease", f"flip .*{TWO}"), world.run, 5)

    def test_wait_need_not_cover_a_longer_former_lease(self):
        """Only the address that was last renewed under the longer lease may outlast the wait."""
        world = self.begin(vips(kernel_lease=20000, wait_for_lease=True))
        world["flip1"].kill()
        self.change(vips(kernel_lease=2000, wait_for_lease=True))
        await_served(world, "flip", {ONE, TWO}, 10)
        assert_that(world["flip1"].held(), equal_to({TWO}))
        world.run(20)

    def test_renewing_with_the_former_longer_lifetime_is_a_violation(self):
        for before in ({}, {"kernel_lease": 20000}):
            world = self.begin(vips(**before))
            self.change(vips(kernel_lease=2000))
            world.run(5)
            world["flip1"].kill()
            world["flip1"].stack.change(AddAddress(address(TWO), 20))
            self.assert_violated(violation_of("LeaseExpiry", "flip1 still"), world.run, 4)

    def test_own_lease_binds_a_machine_while_a_peer_has_none(self):
        world = self.begin(vips(kernel_lease=2000))
        self.change(vips(), "flip")
        world["flip1"].kill()
        world["flip1"].stack.change(AddAddress(address(TWO), 20))
        self.assert_violated(violation_of("LeaseExpiry", "flip1 still"), world.run, 4)

    def test_not_renewing_a_newly_configured_lease_is_a_violation(self):
        world = self.begin(vips())
        self.patch(Lifetimes, "interval", lambda lifetimes, system: 0.0)
        self.change(vips(kernel_lease=2000))
        world.run(1)
        world["flip1"].stack.change(AddAddress(address(TWO), 2))
        self.assert_violated(violation_of("LeaseExpiry", "not renew"), world.run, 5)


class FailbackTests(PlantedFaultCase):
    def reboot_and_rejoin(self):
        world = self.world
        world["flip1"].reboot()
        await_served(world, "flip", {ONE, TWO}, 5)
        world.run(3)
        world["flip1"].start()
        world.run(2)

    def end_wait(self):
        """End the wait as a stray timer would, without an operator's command."""
        self.world["flip1"].running_node.parts.reconciler.failback.undrain(["ip"])

    def test_failback_setting_changed_before_a_reboot_is_enforced(self):
        world = self.begin(system())
        self.change(system(failback="manual"))
        self.reboot_and_rejoin()
        self.end_wait()
        self.assert_violated(violation_of("FailbackRespected", "flip releases"), world.run, 2)

    def test_failback_wait_lengthened_while_it_runs_is_enforced(self):
        """The timer of the earlier setting must not move the resource."""
        world = self.begin(system(failback={"after": 6000}))
        self.reboot_and_rejoin()
        self.change(system(failback="manual"))
        world.run(3.5)
        self.end_wait()
        self.assert_violated(violation_of("FailbackRespected", "flip releases"), world.run, 2)

    def test_failback_wait_shortened_while_it_runs_may_end_early(self):
        world = self.begin(system(failback="manual"))
        self.reboot_and_rejoin()
        self.change(system(failback={"after": 1000}))
        self.end_wait()
        self.await_holdings(world, ALL_ACTIVE)

    def test_release_by_the_watchdog_is_not_a_failback(self):
        world = self.begin(system(failback="manual", exclusive=True))
        world["flip1"].kill()
        self.await_holdings(world, {"flip": {ONE, TWO}, "flip1": set(), "flip2": set()})


class DrainTests(PlantedFaultCase):
    def drained(self, target):
        world = self.begin(system())
        schedule_faults(world, [read(f"drain {target}@6")])
        world.run(2)
        return world

    def with_systems(self, **systems):
        description = system()
        found = description["cluster"]["system"]
        description["cluster"]["system"] = {
            name: found["ip"] | {"data": data} for name, data in systems.items()
        }
        for id in ("flip", "flip1"):
            description["servers"][id]["systems"] = [*systems]
        return description

    def assert_required(self, name):
        self.world.run(2)
        eligibility = self.world["flip1"].running_node.parts.reconciler.eligibility
        eligibility.remove(ExclusionCause.DRAINED, name)
        self.assert_violated(
            violation_of("DrainHonoured", f"flip1 .* drained .*{name}"), self.world.run, 1
        )

    def test_node_drain_is_enforced_for_an_added_system(self):
        self.drained("flip1")
        self.change(self.with_systems(ip=[TWO, ONE], job=["x"]))
        self.assert_required("job")

    def test_system_drain_is_enforced_after_a_rename(self):
        self.drained("flip1/ip")
        self.change(self.with_systems(vips=[TWO, ONE], job=["x"]))
        self.assert_required("vips")


class ServedTests(PlantedFaultCase):
    def stop_deciding(self):
        self.patch(flip.reconciler.per_system.situations, "decide", lambda now: Step.REST)

    def test_newer_file_on_a_dead_node_excuses_no_unserved_resource(self):
        world = self.begin(system())
        self.stop_deciding()
        world["flip1"].reboot()
        self.change(system(data=[TWO]), "flip1")
        self.assert_violated(violation_of("Served", f"{TWO} .* unserved"), world.run, 15)

    def test_outdated_node_excuses_no_unserved_resource(self):
        """The nodes with the prevailing configuration serve what it adds (R7)."""
        world = self.begin(system())
        self.stop_deciding()
        self.change(system(data=[TWO, ONE, "d3"]), "flip", "flip2")
        self.assert_violated(violation_of("Served", "d3 .* unserved"), world.run, 15)

    def test_unrelated_changes_excuse_no_unserved_resource(self):
        world = self.begin(system())
        self.stop_deciding()
        world["flip1"].reboot()

        def keep_changing():
            for _ in range(15):
                self.change(system())
                world.run(1)

        self.assert_violated(violation_of("Served", f"{TWO} .* unserved"), keep_changing)

    def test_waiting_for_a_node_that_held_nothing_is_a_violation(self):
        """Only a failed holder excuses a resource that has become exclusive."""
        former = {"flip2": ResourceSlot(ONE, "ip", ONE)}
        world = self.begin(system())
        self.change(system(exclusive=True))
        world.run(15)
        self.patch(FormerHolders, "awaited", lambda *_: former)
        self.stop_deciding()
        world["flip2"].reboot()
        world["flip"].running_node.parts.reconciler.systems["ip"].force_release(ONE)
        world["flip"].resources.cease(("ip", ONE))
        self.assert_violated(violation_of("Served", f"{ONE} .* unserved"), world.run, 30)


class OutdatedNodeTests(PlantedFaultCase):
    """The arbiter flip2 has a newer file, which adds d3."""

    def beside_newer_arbiter(self, **changes):
        world = self.begin(with_arbiter(system()))
        world.network.udp_only = True
        self.change(with_arbiter(system(data=[TWO, ONE, "d3"], **changes)), "flip2")
        world.run(5)
        return world

    def test_neither_a_newer_arbiter_nor_blocked_tcp_excuses_an_unserved_resource(self):
        world = self.beside_newer_arbiter()
        self.patch(Caretaking, "may_acquire", lambda *_: False)
        world["flip1"].reboot()
        self.assert_violated(violation_of("Served", f"{TWO} .* unserved"), world.run, 15)

    def test_changed_resource_may_stay_unserved(self):
        world = self.beside_newer_arbiter(alive="another")
        world["flip1"].reboot()
        world.run(15)
        assert_that(world["flip"].held(), equal_to({ONE}))

    def test_acquiring_a_changed_resource_is_a_violation(self):
        for changes in ({"alive": "another"}, {"config": {"interface": "eth1"}}):
            world = self.beside_newer_arbiter(**changes)
            allowed = self.patch(Caretaking, "may_acquire", lambda *_: True)
            world["flip1"].reboot()
            self.assert_violated(violation_of("OnlyUnchanged", f"acquires {TWO}"), world.run, 15)
            allowed.restore()


class OwnerTests(PlantedFaultCase):
    def alone(self, description):
        """Return a world without processes, in which only `Exclusive` judges what hosts serve."""
        self.world = world = self.cluster(description)
        found = world.observers.served_changed
        found[:] = [one for one in found if isinstance(one.__self__, Exclusive)]
        self.patch(type(world["flip"]), "guarded", True)
        return world

    def test_dead_node_that_still_replicates_excuses_no_overlap(self):
        world = self.begin(system(type="replicate"))
        world["flip2"].reboot()
        self.change(system(), "flip", "flip1")
        self.await_holdings(world, ALL_ACTIVE)
        world.run(5)
        self.patch(flip.reconciler.per_system.situations, "decide", lambda now: Step.TAKE)
        reconciler = world["flip"].running_node.parts.reconciler.systems["ip"]
        caretaking = world["flip"].running_node.parts.reconciler.cluster_view.caretaking
        self.patch(caretaking, "without_macs_in_use", lambda system, data: frozenset({TWO}))
        reconciler.mark([TWO])
        self.assert_violated(violation_of("BreakBeforeMake", f"flip acquires {TWO}"), world.run, 1)

    def test_overlap_across_a_system_rename_is_a_violation(self):
        self.patch(Succession, "_obstacle", nothing)
        world = self.begin(system(data=[ONE]))
        world["flip1"].hooks.duration = Uniform(2, 2)
        self.change(renamed(system(data=[ONE], order=["flip"])))
        self.assert_violated(
            violation_of("BreakBeforeMake", f"flip .*{ONE} while flip1"), world.run, 2
        )

    def test_split_brain_is_detected_while_one_node_has_an_old_file(self):
        world = self.alone(system())
        self.change(system(exclusive=True), "flip", "flip1")
        world["flip"].resources.serve(("ip", ONE))
        self.assert_violated(violation_of("Exclusive"), world["flip1"].resources.serve, ("ip", ONE))

    def test_split_brain_is_detected_under_a_new_data_point_name(self):
        world = self.alone(system(exclusive=True))
        world["flip"].resources.serve(("ip", ONE))
        self.change(system(exclusive=True, data=[{"id": "both", "members": [ONE, TWO]}]))
        self.assert_violated(
            violation_of("Exclusive", f"as {ONE}"), world["flip1"].resources.serve, ("ip", "both")
        )

    def test_overlap_from_before_exclusivity_is_excused_only_briefly(self):
        """The exemption ends once a running node has had the time to release."""
        world = self.alone(system())
        self.patch(type(world["flip"]), "running", True)
        world.observers.stepped.clear()
        world["flip"].resources.serve(("ip", ONE))
        self.change(system(exclusive=True))
        world["flip1"].resources.serve(("ip", ONE))
        world.run(1)
        self.assert_violated(violation_of("Exclusive"), world.run, 30)

    def test_lease_lapse_is_a_violation_while_one_voter_has_an_old_file(self):
        world = self.begin(system(exclusive=True))
        world["flip2"].reboot()
        self.change(system(exclusive=True, data=[TWO, ONE, "d3"]), "flip", "flip1")
        world.run(20)
        permit = world["flip"].running_node.parts.lease_client.permits["ip"]
        self.patch(permit, "lapsed", lambda datum: True)
        call = HookCall(Hook("down", ("down",)), "down", "ip", ONE, "{}", "flip", 1.0, (ONE,))
        self.assert_violated(violation_of("LeaseStability"), world["flip"].hook_started, call)


class TimingTests(PlantedFaultCase):
    def test_detection_bound_follows_a_shortened_ping_timeout(self):
        world = self.begin(system() | {"ping_timeout": 5000})
        self.change(system() | {"ping_timeout": 500})
        world.run(60)
        self.patch(Roster, "accuse", nothing)
        world["flip1"].reboot()
        self.assert_violated(violation_of("MissedDown"), world.run, 6)


class StateHookTests(PlantedFaultCase):
    def test_mismatch_is_detected_for_newly_added_state_hooks(self):
        world = self.begin(system())
        self.change(system(**STATE_HOOKS))
        world.run(5)
        world["flip"].hooks.state_calls["ip", TWO] = "acquire"
        found = [*state_hook_mismatches(world)]
        assert_that(found, has_item(contains_string("flip does not serve")))

    def test_release_before_on_release_was_added_is_no_mismatch(self):
        world = self.begin(system(on_acquire="acquire"))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(2)
        self.change(system(**STATE_HOOKS))
        world.run(5)
        assert_that([*state_hook_mismatches(world)], empty())
