"""The health verdict of every node, compared with what the simulated machines serve."""

import copy
import itertools

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries

from flip.kernel.interface import Address
from flip.monitoring import problems
from flip.monitoring.availability import availability
from flip.monitoring.ownership import where
from flip.monitoring.status import status
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.method import Method
from flip.simulation.world import World
from tests.cluster import stable_states
from tests.cluster.case import ONE, TWO, ClusterTestCase, larger, system
from tests.samples import sampled

PAIR = larger(2, 2, witness={"ping": ["10.0.0.254"]})
SLOW = Uniform(3.0, 3.0)
MANY = [f"d{number}" for number in range(12)]
EDITS = (  # the settings of a system, before and after
    ({"data": MANY}, {"data": [*MANY, "new"]}),
    ({"data": MANY}, {"data": MANY[1:]}),
    ({"type": "replicate"}, {}),
    ({}, {"type": "replicate"}),
    ({}, {"exclusive": True}),
)


def trio(count=3, **settings):
    description = larger(count, 3)
    description["cluster"]["system"]["ip"] |= settings
    return description


def vip_trio(**config):
    """Return a trio with one VIP, which n0 holds."""
    description = trio()
    address = {"provider": "address", "config": {"interface": "eth0", **config}}
    description["cluster"]["system"]["ip"] = {"type": "failover", "data": [ONE], **address}
    return description


def troubles(world, id):
    return status(world[id].running_node.parts)["troubles"]


def codes(world, id, severity=None):
    return {one["code"] for one in troubles(world, id) if severity in (None, one["severity"])}


def data(world, id):
    return status(world[id].running_node.parts)["data"]["ip"]


def text(world, id, code):
    return next(one["text"] for one in troubles(world, id) if one["code"] == code)


class VerdictCase(ClusterTestCase):
    def healthy(self, description, seed=1, **files):
        """Return a cluster in which every node reports OK."""
        world = World(description, seed, files)
        self.addCleanup(world.close)
        if files:
            world.agree(description)
        world.start()
        for _ in range(120):
            world.run(1)
            if not any(codes(world, id) for id in world.machines):
                return world
        raise AssertionError({id: troubles(world, id) for id in world.machines})

    def inject(self, world, *faults):
        schedule_faults(world, [read(f"{fault}@{world.now + 0.01:.2f}") for fault in faults])

    def watch(self, world, seconds, severity=None):
        """Return every code that a running node reports during a period."""
        seen = set()
        for _ in range(int(seconds * 5)):
            world.run(0.2)
            for machine in world.machines.values():
                seen |= codes(world, machine.id, severity) if machine.running else set()
        return seen


class PropertyTests(VerdictCase):
    @sampled(range(100), range(4))
    def test_ok_means_that_any_host_can_be_stopped(self, seeds):
        """See `stable_states`; and if nothing is wrong, every node reports OK."""
        for seed in seeds:
            assert_that(stable_states.judge(seed)[1], empty(), f"seed {seed}")


class LossTests(VerdictCase):
    """Would everything still be served after the loss of a host?"""

    def test_standby_stopped(self):
        world = self.healthy(PAIR)
        world["n1"].leave()
        world.run(5)
        assert_that(codes(world, "n0"), equal_to({"node-stopped", "no-standby"}))
        assert_that(text(world, "n0", "no-standby"), contains_string("n1 is stopped"))

    def test_status_of_an_older_node(self):
        """It lacks the answer to the third question, but the last node has no standby."""
        world = self.healthy(PAIR)
        world["n1"].leave()
        world.run(5)
        older = status(world["n0"].running_node.parts)
        del older["risks"]
        assert_that([one.code for one in problems.troubles(older)], equal_to(["node-stopped"]))

    def test_spare_nodes(self):
        """Five nodes tolerate a failure with one stopped, but not with two."""
        world = self.healthy(trio(5))
        world["n4"].leave()
        world.run(5)
        assert_that(codes(world, "n0"), empty())
        world["n3"].leave()
        world.run(5)
        assert_that(codes(world, "n0"), equal_to({"node-stopped", "quorum-at-risk"}))

    def test_standby_not_ready(self):
        world = self.healthy(PAIR)
        world["n1"].running_node.parts.reconciler.readiness.suspend(True)
        world.run(2)
        assert_that(text(world, "n0", "no-standby"), contains_string("n1 is not ready"))

    def test_pair_without_witness(self):
        world = self.cluster(larger(2, 2, quorum=2))
        world.start()
        world.run(5)
        assert_that(troubles(world, "n0")[0]["cure"], contains_string("Add an arbiter"))

    def test_peer_without_witness(self):
        world = self.healthy(PAIR)
        self.inject(world, "no-witness n1")
        world.run(10)
        assert_that(text(world, "n0", "quorum-at-risk"), contains_string("n1 reaches no witness"))

    def test_peers_cut_from_each_other(self):
        """The node that bridges the two learns that it cannot be stopped, until that ends."""
        world = self.healthy(trio())
        world.cut(["n1"], ["n2"])
        world.run(10)
        assert_that(text(world, "n0", "quorum-at-risk"), contains_string("n1 cannot reach n2"))
        world.heal()
        world.run(4)
        assert_that(codes(world, "n0"), empty())

    def test_voter_in_hold_down(self):
        world = self.healthy(trio(exclusive=True, lease=15000))
        world["n2"].leave()
        world.run(3)
        world["n2"].lose_disk()
        world.start("n2")
        world.run(6)
        assert_that(text(world, "n0", "voters-at-risk"), contains_string("n2 grants no leases"))

    def test_forced_reconfiguration(self):
        """A dead server is still missing when it is no longer a member."""
        changed = copy.deepcopy(PAIR)
        changed["cluster"]["system"]["ip"]["data"].append("new")
        world = self.healthy(PAIR, changed=changed)
        world.run(5)
        self.inject(world, "reboot n1")
        world.run(5)
        self.inject(world, "confirm-down n1")
        world.change(Method.APPLY, "changed")
        world.run_until(lambda: "new" in world["n0"].held(), 60)
        world.run(2)
        assert_that(list(world["n0"].config.servers), equal_to(["n0"]))
        assert_that(codes(world, "n0"), equal_to({"node-down", "no-standby"}))

    def test_standby_with_outdated_configuration(self):
        """It acquires nothing, long before the mismatch itself is an alarm."""
        world = self.healthy(system(type="failover"))
        newer = world.configure(system(type="failover", data=[ONE]) | {"config_version": 1})
        for id in ("flip1", "flip2"):
            world.reload(id, newer)
        world.run(3)
        assert_that(text(world, "flip2", "no-standby"), contains_string("flip runs an outdated"))

    def test_no_standby_configured(self):
        description = system()
        description["servers"]["flip1"]["systems"] = []
        assert_that(self.healthy(description)["flip"].held(), equal_to({ONE, TWO}))


class ServiceTests(VerdictCase):
    """Is everything served, by the right number of nodes?"""

    def test_waiting_for_lease(self):
        world = self.healthy(trio(exclusive=True, lease=15000))
        world["n0"].reboot()
        world.run(8)
        assert_that(codes(world, "n1", "critical"), equal_to({"unserved"}))

    def test_alive_running_after_failure(self):
        world = self.healthy(system())
        world["flip"].hook_time = Uniform(8.0, 8.0)
        world["flip1"].reboot()
        world.run(5)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_cleanup_is_no_service(self):
        """A claim whose `alive` failed and whose `down` is stuck serves nothing."""
        world = self.healthy(system())
        world["flip"].failing |= {("alive", TWO), ("down", TWO)}
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(30)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_no_usable_interface(self):
        description = system(provider="address", config={"interface": "eth0"})
        for event in ("alive", "down"):
            del description["cluster"]["system"]["ip"][event]
        world = self.healthy(description)
        self.inject(world, "link flip,flip1")
        world.run(5)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_replica_missing(self):
        world = self.healthy(system(type="replicate"))
        world["flip1"].reboot()
        world["flip1"].failing.add(("alive", ONE))
        world.start("flip1")
        world.run(20)
        assert_that(text(world, "flip2", "replica-missing"), contains_string("on flip1"))

    def test_two_owners(self):
        """A restarted node cannot release what its peer has acquired."""
        world = self.healthy(system())
        world["flip1"].kill()
        world.run(5)
        world["flip1"].failing.add(("down", TWO))
        world.start("flip1")
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(20)
        assert_that(codes(world, "flip2", "critical"), equal_to({"split-brain"}))

    def test_both_halves_of_a_pair(self):
        """Each node has voted the other down, and hears it answer for the VIP."""
        description = copy.deepcopy(PAIR)
        description["cluster"]["system"]["ip"] = {
            "type": "failover",
            "provider": "address",
            "config": {"interface": "eth0"},
            "data": [ONE],
        }
        world = self.healthy(description)
        self.inject(world, "cut n0/n1", f"conflict {ONE}")
        world.run_until(lambda: ONE in world["n1"].held(), 10)
        world.run(10)
        assert_that(codes(world, "n1", "critical"), equal_to({"split-brain"}))

    def test_address_that_flip_did_not_add(self):
        """It is a second copy on any node but the owner. Every node reports it."""
        for id, expected in (("n1", {"split-brain"}), ("n0", set())):
            world = self.healthy(vip_trio())
            world[id].stack.configure(Address("eth0", ONE, 24))
            world.run(6)
            for observer in world.machines:
                assert_that(codes(world, observer, "critical"), equal_to(expected), observer)
                assert_that("address-unmanaged" in codes(world, observer), observer)
            world[id].stack.remove(Address("eth0", ONE, 24))
            world.run(8)
            assert_that(codes(world, "n2"), empty())

    def test_other_host_answers(self):
        """It may be a router while all servers are present; otherwise it may be the absent one."""
        world = self.healthy(vip_trio())
        self.inject(world, f"conflict {ONE}")
        world.run(12)
        assert_that(codes(world, "n2"), equal_to({"address-conflict"}))
        world["n0"].kill()
        world.run(12)
        assert_that(data(world, "n2")["twice"], equal_to([ONE]))

    def test_waiting_for_a_conflict_to_end(self):
        """The host that answers is the only one with the VIP."""
        world = self.healthy(vip_trio(on_conflict="wait"))
        world["n0"].kill()
        assert_that(self.watch(world, 10) & {"split-brain", "address-conflict"}, empty())

    def test_held_but_missing(self):
        """A claim stays held while `alive` restores what `verify` has found missing."""
        world = self.healthy(system(verify="verify", check_interval=1000))
        world["flip"].hook_time = Uniform(6.0, 6.0)
        world["flip"].take_away(("ip", ONE))
        world.run_until(lambda: ONE in world["flip"].held(), 20)  # `alive` has started
        world.run(4)
        for id in ("flip", "flip2"):
            assert_that(codes(world, id, "critical"), equal_to({"unserved"}), id)
            assert_that(data(world, id)["unserved"], equal_to([ONE]), id)
        world.run(4)
        assert_that(codes(world, "flip2"), empty())

    def test_new_replica_goes_missing(self):
        """The time that a returning node gets to acquire does not cover what it has lost since."""
        settings = {"verify": "verify", "check_interval": 1000, "hook_timeout": 30000}
        world = self.healthy(system(type="replicate", **settings))
        world["flip"].hook_time = Uniform(3.0, 3.0)
        world["flip"].take_away(("ip", ONE))
        world.run_until(lambda: ONE in world["flip"].held(), 20)  # `alive` has started
        assert_that(codes(world, "flip", "critical"), equal_to({"replica-missing"}))

    def test_address_that_cannot_be_restored(self):
        """The only server of an exclusive system keeps its claim and its lease."""
        description = trio()
        for id in ("n1", "n2"):
            description["servers"][id]["systems"] = []
        address = {"provider": "address", "config": {"interface": "eth0"}, "exclusive": True}
        description["cluster"]["system"]["ip"] = {"type": "shard", "data": [ONE], **address}
        world = self.healthy(description)
        self.inject(world, "fail-hook n0/alive")
        world.run(20)
        assert_that(world["n0"].held(), empty())
        assert_that(codes(world, "n1", "critical"), equal_to({"unserved"}))

    def test_two_owners_after_a_partition(self):
        """Only a node that has just started is given time to clean up."""
        world = self.healthy(system(failback="manual"))
        world.cut(["flip1"], ["flip", "flip2"])
        world.run(8)
        world["flip1"].failing.add(("down", TWO))
        world.heal()
        world.run(6)
        assert_that(codes(world, "flip2", "critical"), equal_to({"split-brain"}))

    def test_leftover_of_a_killed_daemon(self):
        """Unlike a precautionary cleanup, it is a second copy until `down` has ended."""
        world = self.healthy(system(failback="manual", hook_timeout=30000))
        world["flip1"].hook_time = Uniform(20.0, 20.0)
        world["flip1"].kill()
        world.await_served("flip", {ONE, TWO}, 10)
        world.start("flip1")
        world.run(1)
        for id in world.machines:
            assert_that(data(world, id)["twice"], equal_to([TWO]), id)

    def test_partition_just_after_a_change(self):
        settings = {"failback": "manual", "hook_timeout": 30000}
        world = self.healthy(system(**settings), changed=system(**settings, delay=1))
        world.change(Method.APPLY, "changed")
        world.run(1)
        world["flip1"].hook_time = Uniform(20.0, 20.0)
        world.cut(["flip1"], ["flip", "flip2"])
        world.run(8)
        world.heal()
        world.run(5)
        assert_that(data(world, "flip2")["twice"], equal_to([TWO]))

    def test_failed_program_on_a_peer(self):
        world = self.healthy(system(on_acquire="acquire"))
        world["flip"].failing.add(("acquire", TWO))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(15)
        assert_that(text(world, "flip2", "hook-failed"), contains_string("failed on flip"))
        world["flip"].failing.clear()
        world.run(40)
        assert_that(codes(world, "flip2"), empty())

    def test_failed_release_of_an_orphan(self):
        """The peer restarted with a configuration that no longer has the data point."""
        world = self.healthy(system(), changed=system(data=[ONE]))
        world["flip1"].failing.add(("down", TWO))
        world.change(Method.APPLY, "changed")
        world.run(2)
        world["flip1"].kill()
        world.start("flip1")
        world.run(15)
        assert_that(codes(world, "flip2"), equal_to({"hook-failed"}))

    def test_removed_node(self):
        """Its former peers tell it nothing, so it does not judge their data points."""
        without = trio(4)
        del without["servers"]["n0"]
        world = self.healthy(trio(4), without=without)
        world.change(Method.APPLY, "without")
        world.run_until(lambda: "node-removed" in codes(world, "n0"), 10)
        assert_that(status(world["n0"].running_node.parts)["data"], empty())

    def test_node_without_data_points(self):
        node = self.healthy(system())["flip"].running_node.parts
        assert_that(where(node, "flip2"), has_entries(points=[], known=True))
        assert_that(where(node, "flip3"), has_entries(points=[], known=False))


class HandoverTests(VerdictCase):
    """Planned moves with slow hooks."""

    def slow(self, description, **files):
        world = self.healthy(description, **files)
        for machine in world.machines.values():
            machine.hook_time = SLOW
        return world

    def test_drain_and_undrain(self):
        exclusive = {"exclusive": True, "hook_timeout": 4000}
        for settings in ({}, {"type": "replicate"}, exclusive):
            world = self.slow(system(**settings))
            failback = world["flip1"].running_node.parts.reconciler.failback
            for command, held in ((failback.drain, False), (failback.undrain, True)):
                command(["ip"])
                assert_that(self.watch(world, 8), empty(), str(settings))
                assert_that(TWO in world["flip1"].held(), equal_to(held))

    def test_stop_and_replace(self):
        """The cleanup of a node with a new disk is no split brain."""
        world = self.slow(system())
        world["flip1"].leave()
        assert_that(self.watch(world, 8, "critical"), empty())
        world["flip1"].lose_disk()
        world.start("flip1")
        assert_that(self.watch(world, 14, "critical"), empty())
        assert_that(world["flip1"].held(), equal_to({TWO}))

    def test_node_started_during_a_release(self):
        """It has not seen the handover begin, but the owner's record shows that it is planned."""
        world = self.healthy(trio(5, type="failover", hook_timeout=20000))
        world["n0"].hook_time = Uniform(15.0, 15.0)
        world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
        world["n4"].kill()
        world.run(1)
        world.start("n4")
        world.await_touch("n4", 5)
        world.run(2)
        assert_that(self.watch(world, 14, "critical"), empty())

    def test_node_started_during_a_cleanup(self):
        """A node that cleans up after a failed `alive` serves nothing."""
        world = self.healthy(trio(5, type="failover", hook_timeout=20000, alive_attempts=1))
        for machine in world.machines.values():
            machine.failing |= {("alive", "d0"), ("down", "d0")}
        world["n0"].reboot()
        world["n4"].kill()
        world.run(5)
        world.start("n0", "n4")
        world.run(5)
        assert_that("d0" in data(world, "n4")["unserved"])

    def test_drained_node_cleans_up_after_a_reboot(self):
        """That is no handover, although a node that starts with it sees only the release."""
        settings = {"type": "failover", "hook_timeout": 20000, "exclusive": True}
        world = self.healthy(trio(**settings))
        world["n0"].hook_time = Uniform(15.0, 15.0)
        world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(6)
        for machine in world.machines.values():
            machine.reboot()
        world.start()
        world.run(3)
        assert_that("d0" in data(world, "n2")["unserved"])

    def test_added_data_point(self):
        world = self.slow(system(), changed=system(data=[TWO, ONE, "new"]))
        world.change(Method.APPLY, "changed")
        assert_that(self.watch(world, 10, "critical"), empty())
        assert_that("new" in world["flip"].held() | world["flip1"].held())

    @sampled(list(itertools.product(range(5), EDITS)), [(0, EDITS[0]), (0, EDITS[2])])
    def test_no_moment_of_a_change_is_critical(self, cases):
        """Nodes activate a revision at different times, and cannot read each other's claims."""
        for seed, (before, after) in cases:
            world = self.healthy(system(**before), seed, changed=system(**after))
            world.change(Method.APPLY, "changed")
            seen = self.flashes(world, 0.5)
            if after.get("exclusive"):  # the voters grant nothing at first, which is an outage
                seen.discard("unserved")
            assert_that(seen, empty(), f"seed {seed}: {before} to {after}")

    def test_cleanup_under_a_newer_configuration(self):
        """The standby runs `down` for a system that became exclusive, before the arbiter knows."""
        world = self.healthy(system(type="failover"))
        world["flip"].hook_time = Uniform(0.9, 0.9)
        newer = system(type="failover", exclusive=True) | {"config_version": 1}
        world.run(15)
        world.reload("flip", world.configure(newer))
        world.run(0.5)
        assert_that(data(world, "flip2")["twice"], empty())

    def test_replica_released_under_a_newer_configuration(self):
        world = self.healthy(system(type="replicate"))
        world.run(15)
        world.reload("flip", world.configure(system() | {"config_version": 1}))
        world.await_served("flip", {ONE}, 1)
        world.run(0.1)
        assert_that(data(world, "flip2")["incomplete"], empty())

    def flashes(self, world, seconds):
        """Return the answers that were "no" on any node, after any step of the simulation."""
        seen, end = set(), world.now + seconds

        def look():
            for machine in world.machines.values():
                found = availability(machine.running_node.parts).verdict.data["ip"]
                seen.update(key for key in ("unserved", "twice", "incomplete") if found[key])
            return world.now >= end

        world.run_until(look, seconds + 5)
        return seen

    def test_node_that_activates_a_change_late(self):
        """The next owner of a new data point is on schedule, although it is briefly outdated."""
        world = self.healthy(system(type="failover"))
        newer = world.configure(
            system(type="failover", data=[TWO, ONE, "x"]) | {"config_version": 1}
        )
        world.reload("flip2", newer)
        assert_that(self.watch(world, 1) - {"config-mismatch"}, empty())

    def test_surplus_replica(self):
        """It is no split brain while a system that is no longer replicated releases it."""
        world = self.slow(system(type="replicate"), changed=system())
        world.change(Method.APPLY, "changed")
        assert_that(self.watch(world, 8), empty())

    def test_surplus_replica_that_cannot_be_released(self):
        world = self.healthy(system(type="replicate"), changed=system())
        world["flip"].failing.add(("down", TWO))
        world.change(Method.APPLY, "changed")
        world.run(4)
        assert_that(data(world, "flip2")["twice"], equal_to([TWO]))

    def test_peers_learn_of_a_failure_at_once(self):
        """During a handover, a node does not wait for its periodic report."""
        for delay in (0, 1, 2):
            world = self.healthy(trio(type="failover", data=["d0"]))
            world.run(delay)
            world["n1"].failing.add(("alive", "d0"))
            world["n1"].hook_time = Uniform(0.6, 0.6)
            world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
            world.run(1.2)
            assert_that(data(world, "n2")["unserved"], equal_to(["d0"]))

    def test_replicas_are_released_one_by_one(self):
        """Each drained replica depends on a peer's claim on that data point."""
        world = self.healthy(system(type="replicate", alive_attempts=100))
        first, second = (world[id].running_node.parts.reconciler for id in ("flip", "flip1"))
        first.failback.drain(["ip"])
        world.run(2)
        world["flip"].failing.add(("alive", ONE))
        first.failback.undrain(["ip"])
        world.run(1)
        second.failback.drain(["ip"])
        world.run(2)
        assert_that(world["flip1"].held(), equal_to({ONE}))

    def test_overdue(self):
        """A handover that the next owner never completes becomes an outage, on every node."""
        world = self.healthy(trio(5, type="failover", hook_timeout=1000, alive_attempts=100))
        world["n1"].failing.add(("alive", "d0"))
        world["n0"].leave()
        world.run(1)
        assert_that(codes(world, "n1", "critical"), equal_to({"unserved"}))
        world.run(5)
        assert_that(codes(world, "n4", "critical"), equal_to({"unserved"}))

    def test_failed_acquisition(self):
        """Every node stops excusing a handover or a new replica once its `alive` has failed."""
        for type, code in (("failover", "unserved"), ("replicate", "replica-missing")):
            world = self.healthy(trio(type=type, hook_timeout=30000, alive_attempts=100))
            drained = world["n0" if type == "failover" else "n1"].running_node.parts.reconciler
            world["n1"].failing.add(("alive", "d0"))
            drained.failback.drain(["ip"])
            if type == "replicate":
                world.run(1)
                drained.failback.undrain(["ip"])
            world.run(5)
            assert_that(codes(world, "n2", "critical"), equal_to({code}))

    def test_failed_acquisition_after_a_change(self):
        settings = {"type": "replicate", "hook_timeout": 30000, "alive_attempts": 100}
        world = self.healthy(trio(**settings), changed=trio(**settings, data=["d0", "new"]))
        world["n1"].failing.add(("alive", "new"))
        world.change(Method.APPLY, "changed")
        world.run(6)
        assert_that(codes(world, "n2", "critical"), equal_to({"replica-missing"}))

    def test_failed_release_of_a_group(self):
        """Some members are gone already, so it does not get the time of a slow release."""
        world = self.healthy(system(data=[[TWO, ONE]], hook_timeout=30000))
        world["flip1"].failing.add(("down", TWO))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(5)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_rolling_drain_of_replicas(self):
        """A drained replica stays until the next one serves, unless it is unhealthy."""
        check = {"tcp": "127.0.0.1:5432", "interval": 500, "fall": 1, "rise": 1}
        for unhealthy in (False, True):
            world = self.healthy(system(type="replicate", check=check))
            first, second = (world[id].running_node.parts.reconciler for id in ("flip", "flip1"))
            first.failback.drain(["ip"])
            world.run(2)
            world["flip"].hook_time = Uniform(6.0, 6.0)
            first.failback.undrain(["ip"])
            world.run(0.5)
            second.failback.drain(["ip"])
            self.inject(world, *["fail-check flip1"] * unhealthy)
            assert_that(
                self.watch(world, 4, "critical"), equal_to({"unserved"} if unhealthy else set())
            )
            assert_that(bool(world["flip1"].held()), equal_to(not unhealthy))
            world.await_served("flip1", set(), 10)

    def test_stuck_release(self):
        """Peers report it too. A group has already lost a member."""
        for points, critical in (([TWO], set()), ([[TWO, ONE]], {"unserved"})):
            world = self.healthy(system(data=points, hook_timeout=1000))
            world["flip1"].failing.add(("down", TWO))
            world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
            world.run(8)
            assert_that(
                codes(world, "flip2"), equal_to({"release-failed", "hook-failed"} | critical)
            )

    def test_restart_is_no_failure(self):
        world = self.healthy(system(exclusive=True))
        self.inject(world, "upgrade flip1")
        world.await_served("flip", {ONE, TWO}, 5)
        world.run(2)
        events = world["flip"].running_node.parts.journal.events(50)
        reasons = [one.about.reason for one in events if one.about.source == "flip1"]
        assert_that(set(reasons) - {None}, equal_to({"restarting"}))
