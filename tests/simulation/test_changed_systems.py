"""The invariants judge a changed system by the configuration in force, and find planted faults."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item

import flip.reconciler.situations
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.lifetimes import Lifetimes
from flip.config.resources import ResourceSlot
from flip.kernel.interface import AddAddress
from flip.membership.roster import Roster
from flip.programs.call import Hook, HookCall
from flip.reconciler.decision import Step
from flip.reconciler.former_holders import FormerHolders
from flip.reconciler.succession import Succession
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.invariants.owners import Exclusive
from flip.simulation.invariants.state_hooks import state_hook_mismatches
from flip.simulation.world import Violation
from flip.wire.eligibility import ExclusionCause
from tests.cluster.case import ALL_ACTIVE, ONE, TWO, ClusterTestCase, system
from tests.reconfiguration.case import renamed
from tests.simulation.rule import nothing
from tests.simulation.test_address_invariants import address, story

STATE_HOOKS = {"on_acquire": "acquire", "on_release": "release"}


def vips(**config):
    return story(config={"interface": "eth0", **config})


class PlantedFaultCase(ClusterTestCase):
    def begin(self, description):
        self.world = world = self.cluster(description)
        world.start()
        world.run(5)
        return world

    def change(self, description, *ids):
        """Give these machines, or all, a newer configuration."""
        world = self.world
        base = world.configure(description | {"config_version": len(world.configurations)})
        for id in ids or world.machines:
            (world.reload if world[id].node else world.offer)(id, base)

    def assert_violated(self, text, action, *arguments):
        violation = self.assertRaises(Violation, action, *arguments)
        self.flushLoggedErrors(Violation)  # a node may have caught it first
        assert_that(str(violation).partition("\n")[0], contains_string(text))


class AddressTests(PlantedFaultCase):
    def test_wait_after_a_change(self):
        self.patch(LeaseWait, "obstacle", nothing)
        world = self.begin(vips(kernel_lease=5000))
        self.change(vips(kernel_lease=5000, wait_for_lease=True))
        world["flip1"].kill()
        self.assert_violated(f"WaitForLease: flip acquires {TWO}", world.run, 5)

    def test_former_lease_is_not_awaited(self):
        """Only the address that was last renewed under the longer lease may outlast the wait."""
        world = self.begin(vips(kernel_lease=20000, wait_for_lease=True))
        world["flip1"].kill()
        self.change(vips(kernel_lease=2000, wait_for_lease=True))
        world.await_served("flip", {ONE, TWO}, 10)
        assert_that(world["flip1"].held(), equal_to({TWO}))
        world.run(20)

    def test_shorter_lease(self):
        """The node goes on renewing with the lifetime of the earlier configuration."""
        for before in ({}, {"kernel_lease": 20000}):
            world = self.begin(vips(**before))
            self.change(vips(kernel_lease=2000))
            world.run(5)
            world["flip1"].kill()
            world["flip1"].stack.change(AddAddress(address(TWO), 20))
            self.assert_violated("LeaseExpiry: flip1 still has", world.run, 4)

    def test_lease_of_another_machine(self):
        """A machine is bound by its own lease, also while a different one has none."""
        world = self.begin(vips(kernel_lease=2000))
        self.change(vips(), "flip")
        world["flip1"].kill()
        world["flip1"].stack.change(AddAddress(address(TWO), 20))
        self.assert_violated("LeaseExpiry: flip1 still has", world.run, 4)

    def test_not_renewed(self):
        world = self.begin(vips())
        self.patch(Lifetimes, "pause", lambda lifetimes, system: 0.0)
        self.change(vips(kernel_lease=2000))
        world.run(1)
        world["flip1"].stack.change(AddAddress(address(TWO), 2))
        self.assert_violated("did not renew it", world.run, 5)


class FailbackTests(PlantedFaultCase):
    def come_back(self):
        world = self.world
        world["flip1"].reboot()
        world.await_served("flip", {ONE, TWO}, 5)
        world.run(3)
        world["flip1"].start()
        world.run(2)

    def end_wait(self):
        """End the wait as a stray timer would, without an operator's command."""
        self.world["flip1"].running_node.parts.reconciler.failback.undrain(["ip"])

    def test_set_before_the_return(self):
        world = self.begin(system())
        self.change(system(failback="manual"))
        self.come_back()
        self.end_wait()
        self.assert_violated("FailbackRespected: flip releases", world.run, 2)

    def test_lengthened_during_the_wait(self):
        """The timer of the earlier setting must not move the resource."""
        world = self.begin(system(failback={"after": 6000}))
        self.come_back()
        self.change(system(failback="manual"))
        world.run(3.5)
        self.end_wait()
        self.assert_violated("FailbackRespected: flip releases", world.run, 2)

    def test_shortened_during_the_wait(self):
        world = self.begin(system(failback="manual"))
        self.come_back()
        self.change(system(failback={"after": 1000}))
        self.end_wait()
        self.await_holdings(world, ALL_ACTIVE)

    def test_release_by_the_watchdog(self):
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
        self.assert_violated(f"flip1 was drained for {name}", self.world.run, 1)

    def test_added_to_a_drained_node(self):
        self.drained("flip1")
        self.change(self.with_systems(ip=[TWO, ONE], job=["x"]))
        self.assert_required("job")

    def test_renamed(self):
        self.drained("flip1/ip")
        self.change(self.with_systems(vips=[TWO, ONE], job=["x"]))
        self.assert_required("vips")


class ServedTests(PlantedFaultCase):
    def stop_deciding(self):
        self.patch(flip.reconciler.situations, "decide", lambda now: Step.REST)

    def test_newer_file_on_a_dead_node(self):
        world = self.begin(system())
        self.stop_deciding()
        world["flip1"].reboot()
        self.change(system(data=[TWO]), "flip1")
        self.assert_violated(f"Served: {TWO} of ip has been unserved", world.run, 15)

    def test_outdated_node(self):
        """The nodes with the prevailing configuration serve what it adds (R7)."""
        world = self.begin(system())
        self.stop_deciding()
        self.change(system(data=[TWO, ONE, "d3"]), "flip", "flip2")
        self.assert_violated("Served: d3 of ip has been unserved", world.run, 15)

    def test_unrelated_changes(self):
        world = self.begin(system())
        self.stop_deciding()
        world["flip1"].reboot()

        def keep_changing():
            for _ in range(15):
                self.change(system())
                world.run(1)

        self.assert_violated(f"Served: {TWO} of ip has been unserved", keep_changing)

    def test_wait_for_a_node_that_held_nothing(self):
        """Only a failed holder excuses a resource that has become exclusive."""
        former = {"flip2": ResourceSlot(ONE, "ip", ONE)}
        world = self.begin(system())
        self.change(system(exclusive=True))
        world.run(15)
        self.patch(FormerHolders, "awaited", lambda *_: former)
        self.stop_deciding()
        world["flip2"].reboot()
        world["flip"].running_node.parts.reconciler.systems["ip"].forsake(ONE)
        world["flip"].cease(("ip", ONE))
        self.assert_violated(f"Served: {ONE} of ip has been unserved", world.run, 30)


class OwnerTests(PlantedFaultCase):
    def alone(self, description):
        """Return a world without processes, in which only `Exclusive` judges what hosts serve."""
        self.world = world = self.cluster(description)
        found = world.observers.served_changed
        found[:] = [one for one in found if isinstance(one.__self__, Exclusive)]
        self.patch(type(world["flip"]), "guarded", True)
        return world

    def test_single_owner_beside_an_old_file(self):
        """A dead node that still replicates excuses no others."""
        world = self.begin(system(type="replicate"))
        world["flip2"].reboot()
        self.change(system(), "flip", "flip1")
        self.await_holdings(world, ALL_ACTIVE)
        world.run(5)
        self.patch(flip.reconciler.situations, "decide", lambda now: Step.TAKE)
        world["flip"].running_node.parts.reconciler.systems["ip"].division.deputed = frozenset(
            {TWO}
        )
        world["flip"].running_node.parts.reconciler.systems["ip"].mark([TWO])
        self.assert_violated(f"BreakBeforeMake: flip acquires {TWO}", world.run, 1)

    def test_acquired_under_a_new_name(self):
        self.patch(Succession, "_obstacle", nothing)
        world = self.begin(system(data=[ONE]))
        world["flip1"].hook_time = Uniform(2, 2)
        self.change(renamed(system(data=[ONE], order=["flip"])))
        self.assert_violated(f"BreakBeforeMake: flip acquires {ONE} while flip1", world.run, 2)

    def test_exclusive_beside_an_old_file(self):
        world = self.alone(system())
        self.change(system(exclusive=True), "flip", "flip1")
        world["flip"].serve(("ip", ONE))
        self.assert_violated("split brain", world["flip1"].serve, ("ip", ONE))

    def test_exclusive_under_a_new_name(self):
        world = self.alone(system(exclusive=True))
        world["flip"].serve(("ip", ONE))
        self.change(system(exclusive=True, data=[{"id": "both", "members": [ONE, TWO]}]))
        self.assert_violated(f"holds it as {ONE} of ip", world["flip1"].serve, ("ip", "both"))

    def test_held_before_it_was_exclusive(self):
        """The exemption ends once a running node has had the time to release."""
        world = self.alone(system())
        self.patch(type(world["flip"]), "running", True)
        world.observers.stepped.clear()
        world["flip"].serve(("ip", ONE))
        self.change(system(exclusive=True))
        world["flip1"].serve(("ip", ONE))
        world.run(1)
        self.assert_violated("split brain", world.run, 30)

    def test_lease_beside_an_old_file(self):
        """A lease must not run out just because one voter still has a different file."""
        world = self.begin(system(exclusive=True))
        world["flip2"].reboot()
        self.change(system(exclusive=True, data=[TWO, ONE, "d3"]), "flip", "flip1")
        world.run(20)
        permit = world["flip"].running_node.parts.grants.rights["ip"]
        self.patch(permit, "lapsed", lambda datum: True)
        call = HookCall(Hook("down", ("down",)), "down", "ip", ONE, "{}", "flip", 1.0, (ONE,))
        self.assert_violated("LeaseStability", world["flip"].hook_started, call)


class TimingTests(PlantedFaultCase):
    def test_shorter_timeout(self):
        """A failure must be detected within the bound of the new `ping_timeout`."""
        world = self.begin(system() | {"ping_timeout": 5000})
        self.change(system() | {"ping_timeout": 500})
        world.run(60)
        self.patch(Roster, "accuse", nothing)
        world["flip1"].reboot()
        self.assert_violated("MissedDown", world.run, 6)


class StateHookTests(PlantedFaultCase):
    def test_added(self):
        world = self.begin(system())
        self.change(system(**STATE_HOOKS))
        world.run(5)
        world["flip"].state_calls["ip", TWO] = "acquire"
        found = [*state_hook_mismatches(world)]
        assert_that(found, has_item(contains_string("flip does not serve")))

    def test_released_without_a_hook(self):
        world = self.begin(system(on_acquire="acquire"))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(2)
        self.change(system(**STATE_HOOKS))
        world.run(5)
        assert_that([*state_hook_mismatches(world)], empty())
