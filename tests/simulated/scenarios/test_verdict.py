"""The health verdict of every node, compared with what the simulated machines serve."""

import copy
import itertools

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, matches_regexp

from flip.base.steps import at_once
from flip.kernel.interface import Address
from flip.monitoring.assessment.cluster_model import ADD_VOTE
from flip.monitoring.reports.availability import availability
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import status
from flip.simulation.distributions import Uniform
from flip.simulation.method import Method
from tests.simulated.scenarios import stable_states
from tests.simulated.scenarios.case import ONE, TWO, larger, system
from tests.simulated.scenarios.verdict_case import VerdictCase, codes, troubles
from tests.simulated.steps import await_quorum, await_served
from tests.support.marks import first_tier, quick
from tests.support.samples import sampled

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


def data(world, id):
    return status(world[id].running_node.parts)["data"]["ip"]


def text(world, id, code):
    return next(one["text"] for one in troubles(world, id) if one["code"] == code)


class PropertyTests(VerdictCase):
    @sampled(range(100), range(4))
    def test_ok_means_that_any_host_can_be_stopped(self, seeds):
        """See `stable_states`. Conversely, if nothing is wrong, every node reports OK."""
        for seed in seeds:
            assert_that(stable_states.judge(seed)[1], empty(), f"seed {seed}")


@quick
class LossTests(VerdictCase):
    """Warnings that the loss of a host would cause an outage."""

    def test_stopped_standby_is_reported_as_no_standby(self):
        world = self.healthy(PAIR)
        world["n1"].leave()
        world.run(5)
        assert_that(codes(world, "n0"), equal_to({"node-stopped", "no-standby"}))
        assert_that(text(world, "n0", "no-standby"), matches_regexp(r"n1 [a-z ]*stopped"))

    def test_five_nodes_are_at_risk_with_two_stopped_but_not_with_one(self):
        world = self.healthy(trio(5))
        world["n4"].leave()
        world.run(5)
        assert_that(codes(world, "n0"), empty())
        world["n3"].leave()
        world.run(5)
        assert_that(codes(world, "n0"), equal_to({"node-stopped", "quorum-at-risk"}))

    def test_standby_that_is_not_ready_does_not_count(self):
        world = self.healthy(PAIR)
        world["n1"].running_node.parts.reconciler.readiness.suspend(True)
        world.run(2)
        assert_that(text(world, "n0", "no-standby"), matches_regexp(r"n1 [a-z ]*not ready"))

    def test_pair_without_a_witness_is_advised_to_add_an_arbiter(self):
        world = self.cluster(larger(2, 2, quorum=2))
        world.start()
        world.run(5)
        assert_that(troubles(world, "n0")[0]["cure"], contains_string(ADD_VOTE))

    def test_advice_omits_what_an_exclusive_system_forbids(self):
        for count, advice in ((2, "Add an arbiter"), (3, "Lower 'quorum' to a majority")):
            world = self.cluster(trio(count, exclusive=True) | {"quorum": count})
            world.start()
            world.run(60)
            cures = {one["code"]: one["cure"] for one in troubles(world, "n0")}
            assert_that(cures["quorum-at-risk"].rstrip("."), equal_to(advice))

    def test_peer_without_its_witness_puts_quorum_at_risk(self):
        world = self.healthy(PAIR)
        self.inject(world, "no-witness n1")
        world.run(10)
        assert_that(text(world, "n0", "quorum-at-risk"), matches_regexp(r"n1 [a-z ]*witness"))

    def test_node_that_bridges_two_peers_reports_quorum_at_risk(self):
        world = self.healthy(trio())
        world.cut(["n1"], ["n2"])
        world.run(10)
        assert_that(text(world, "n0", "quorum-at-risk"), contains_string("n1 cannot reach n2"))
        world.heal()
        world.run(4)
        assert_that(codes(world, "n0"), empty())

    def test_voter_in_hold_down_puts_the_voters_at_risk(self):
        world = self.healthy(trio(exclusive=True, lease=15000))
        world["n2"].leave()
        world.run(3)
        world["n2"].lose_disk()
        world.start("n2")
        world.run(6)
        assert_that(text(world, "n0", "voters-at-risk"), matches_regexp(r"n2 [a-z ]*leases"))

    def test_dead_server_is_still_reported_after_a_forced_reconfiguration(self):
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

    def test_standby_with_an_outdated_configuration_does_not_count(self):
        """Such a node would not acquire the data point that has been added."""
        world = self.healthy(system(type="failover"))
        extended = system(type="failover", data=[ONE, "192.168.0.3"])
        newer = world.configure(extended | {"config_version": 1})
        for id in ("flip1", "flip2"):
            world.reload(id, newer)
        world.run(3)
        assert_that(text(world, "flip2", "no-standby"), matches_regexp(r"flip [a-z ]*outdated"))

    def test_system_configured_without_a_standby_is_healthy(self):
        description = system()
        description["servers"]["flip1"]["systems"] = []
        assert_that(self.healthy(description)["flip"].held(), equal_to({ONE, TWO}))


@first_tier
class ServiceTests(VerdictCase):
    """Reports of resources that have too few or too many owners."""

    def test_resource_waiting_for_a_lease_is_unserved(self):
        world = self.healthy(trio(exclusive=True, lease=15000))
        world["n0"].reboot()
        world.run(8)
        assert_that(codes(world, "n1", "critical"), equal_to({"unserved"}))
        problem, *_ = troubles(world, "n1")
        assert_that(problem["text"], contains_string("or waits for a lease"))

    def test_resource_is_unserved_while_alive_runs_after_a_failure(self):
        world = self.healthy(system())
        world["flip"].hooks.duration = Uniform(8.0, 8.0)
        world["flip1"].reboot()
        world.run(5)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_claim_with_failed_alive_and_stuck_down_is_unserved(self):
        world = self.healthy(system())
        world["flip"].faults.failing_hooks |= {("alive", TWO), ("down", TWO)}
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(30)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_vips_without_a_usable_interface_are_unserved(self):
        description = system(provider="address", config={"interface": "eth0"})
        for event in ("alive", "down"):
            del description["cluster"]["system"]["ip"][event]
        world = self.healthy(description)
        self.inject(world, "link flip,flip1")
        world.run(5)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_replica_that_fails_to_start_is_reported_missing(self):
        world = self.healthy(system(type="replicate"))
        world["flip1"].reboot()
        world["flip1"].faults.failing_hooks.add(("alive", ONE))
        world.start("flip1")
        world.run(20)
        assert_that(text(world, "flip2", "replica-missing"), contains_string("on flip1"))

    def test_failed_cleanup_of_a_failed_over_resource_is_split_brain(self):
        world = self.healthy(system())
        world["flip1"].kill()
        world.run(5)
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world.start("flip1")
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(20)
        assert_that(codes(world, "flip2", "critical"), equal_to({"split-brain"}))

    def test_partitioned_pair_that_hears_a_conflict_reports_split_brain(self):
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

    def test_unmanaged_address_is_split_brain_except_on_the_owner(self):
        """Every node reports the unmanaged address."""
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

    def test_conflict_counts_as_a_second_owner_only_if_a_server_is_absent(self):
        """While all servers are present, the host that answers may be a router."""
        world = self.healthy(vip_trio())
        self.inject(world, f"conflict {ONE}")
        world.run(12)
        assert_that(codes(world, "n2"), equal_to({"address-conflict"}))
        world["n0"].kill()
        world.run(12)
        assert_that(data(world, "n2")["twice"], equal_to([ONE]))

    def test_waiting_for_a_conflict_to_end_is_not_split_brain(self):
        """The host that answers is the only one with the VIP."""
        world = self.healthy(vip_trio(on_conflict="wait"))
        world["n0"].kill()
        assert_that(self.watch(world, 10) & {"split-brain", "address-conflict"}, empty())

    def test_held_resource_is_unserved_while_it_is_restored(self):
        """A claim stays held while `alive` restores what `verify` has found missing."""
        world = self.healthy(system(verify="verify", check_interval=1000))
        world["flip"].hooks.duration = Uniform(6.0, 6.0)
        world["flip"].resources.take_away(("ip", ONE))
        world.run_until(lambda: ONE in world["flip"].held(), 20)  # `alive` has started
        world.run(4)
        for id in ("flip", "flip2"):
            assert_that(codes(world, id, "critical"), equal_to({"unserved"}), id)
            assert_that(data(world, id)["unserved"], equal_to([ONE]), id)
        world.run(4)
        assert_that(data(world, "flip2")["unserved"], empty())
        world.run(8)  # until a verification has passed
        assert_that(codes(world, "flip2"), empty())

    def test_lost_replica_is_missing_even_during_the_startup_allowance(self):
        settings = {"verify": "verify", "check_interval": 1000, "hook_timeout": 30000}
        world = self.healthy(system(type="replicate", **settings))
        world["flip"].hooks.duration = Uniform(3.0, 3.0)
        world["flip"].resources.take_away(("ip", ONE))
        world.run_until(lambda: ONE in world["flip"].held(), 20)  # `alive` has started
        assert_that(codes(world, "flip", "critical"), equal_to({"replica-missing"}))

    def test_address_that_cannot_be_restored_is_unserved(self):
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

    def test_failed_release_after_a_partition_is_split_brain(self):
        """Only a node that has just started is given time to clean up."""
        world = self.healthy(system(failback="manual"))
        world.cut(["flip1"], ["flip", "flip2"])
        world.run(8)
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world.heal()
        world.run(6)
        assert_that(codes(world, "flip2", "critical"), equal_to({"split-brain"}))

    def test_leftover_of_a_killed_daemon_counts_as_a_second_owner(self):
        """Unlike a precautionary cleanup, it counts until `down` has ended."""
        world = self.healthy(system(failback="manual", hook_timeout=30000))
        world["flip1"].hooks.duration = Uniform(20.0, 20.0)
        world["flip1"].kill()
        await_served(world, "flip", {ONE, TWO}, 10)
        world.start("flip1")
        world.run(1)
        for id in world.machines:
            assert_that(data(world, id)["twice"], equal_to([TWO]), id)

    def test_recent_change_does_not_excuse_two_owners_after_a_partition(self):
        settings = {"failback": "manual", "hook_timeout": 30000}
        world = self.healthy(system(**settings), changed=system(**settings, delay=1))
        world.change(Method.APPLY, "changed")
        world.run(1)
        world["flip1"].hooks.duration = Uniform(20.0, 20.0)
        world.cut(["flip1"], ["flip", "flip2"])
        world.run(8)
        world.heal()
        world.run(5)
        assert_that(data(world, "flip2")["twice"], equal_to([TWO]))

    def test_failed_state_hook_is_reported_by_peers_until_it_succeeds(self):
        world = self.healthy(system(on_acquire="acquire"))
        world["flip"].faults.failing_hooks.add(("acquire", TWO))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(15)
        assert_that(text(world, "flip2", "hook-failed"), contains_string("failed on flip"))
        world["flip"].faults.failing_hooks.clear()
        world.run(40)
        assert_that(codes(world, "flip2"), empty())

    def test_failed_release_of_an_orphan_is_reported_by_peers(self):
        """The peer restarted with a configuration that no longer has the data point."""
        world = self.healthy(system(), changed=system(data=[ONE]))
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world.change(Method.APPLY, "changed")
        world.run(2)
        world["flip1"].kill()
        world.start("flip1")
        world.run(15)
        assert_that(codes(world, "flip2"), equal_to({"hook-failed"}))

    def test_removed_node_does_not_judge_data_points(self):
        """Its former peers no longer send it their state."""
        without = trio(4)
        del without["servers"]["n0"]
        world = self.healthy(trio(4), without=without)
        world.change(Method.APPLY, "without")
        world.run_until(lambda: "node-removed" in codes(world, "n0"), 10)
        assert_that(status(world["n0"].running_node.parts)["data"], empty())

    def test_node_without_data_points_differs_from_an_unknown_one(self):
        node = self.healthy(system())["flip"].running_node.parts
        assert_that(at_once(where(node, "flip2")), has_entries(points=[], known=True))
        assert_that(at_once(where(node, "flip3")), has_entries(points=[], known=False))


class HandoverTests(VerdictCase):
    """Planned moves with slow hooks."""

    def slow(self, description, **files):
        world = self.healthy(description, **files)
        for machine in world.machines.values():
            machine.hooks.duration = SLOW
        return world

    def test_drain_and_undrain_report_no_problem(self):
        exclusive = {"exclusive": True, "hook_timeout": 4000}
        for settings in ({}, {"type": "replicate"}, exclusive):
            world = self.slow(system(**settings))
            failback = world["flip1"].running_node.parts.reconciler.failback
            for command, held in ((failback.drain, False), (failback.undrain, True)):
                command(["ip"])
                assert_that(self.watch(world, 8), empty(), str(settings))
                assert_that(TWO in world["flip1"].held(), equal_to(held))

    def test_stop_and_cleanup_with_a_new_disk_are_not_critical(self):
        world = self.slow(system())
        world["flip1"].leave()
        assert_that(self.watch(world, 8, "critical"), empty())
        world["flip1"].lose_disk()
        world.start("flip1")
        assert_that(self.watch(world, 14, "critical"), empty())
        assert_that(world["flip1"].held(), equal_to({TWO}))

    def test_node_started_during_a_handover_reports_no_outage(self):
        """The node has not seen the handover begin, but the owner's record shows that it is
        planned.
        """
        world = self.healthy(trio(5, type="failover", hook_timeout=20000))
        world["n0"].hooks.duration = Uniform(15.0, 15.0)
        world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
        world["n4"].kill()
        world.run(1)
        world.start("n4")
        await_quorum(world, "n4", 5)
        world.run(2)
        assert_that(self.watch(world, 14, "critical"), empty())

    def test_node_started_during_a_cleanup_reports_the_outage(self):
        """A node that cleans up after a failed `alive` serves nothing."""
        world = self.healthy(trio(5, type="failover", hook_timeout=20000, alive_attempts=1))
        for machine in world.machines.values():
            machine.faults.failing_hooks |= {("alive", "d0"), ("down", "d0")}
        world["n0"].reboot()
        world["n4"].kill()
        world.run(5)
        world.start("n0", "n4")
        world.run(5)
        assert_that("d0" in data(world, "n4")["unserved"])

    def test_cleanup_of_a_rebooted_drained_node_is_not_a_handover(self):
        """A node that starts at the same time sees only the release."""
        settings = {"type": "failover", "hook_timeout": 20000, "exclusive": True}
        world = self.healthy(trio(**settings))
        world["n0"].hooks.duration = Uniform(15.0, 15.0)
        world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(6)
        for machine in world.machines.values():
            machine.reboot()
        world.start()
        world.run(3)
        assert_that("d0" in data(world, "n2")["unserved"])

    def test_added_data_point_is_not_critical_while_it_is_acquired(self):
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

    def test_cleanup_under_a_newer_configuration_is_not_a_second_owner(self):
        """The standby runs `down` for a system that became exclusive, before the arbiter knows."""
        world = self.healthy(system(type="failover"))
        world["flip"].hooks.duration = Uniform(0.9, 0.9)
        newer = system(type="failover", exclusive=True) | {"config_version": 1}
        world.run(15)
        world.reload("flip", world.configure(newer))
        world.run(0.5)
        assert_that(data(world, "flip2")["twice"], empty())

    def test_replica_released_under_a_newer_configuration_is_not_missing(self):
        world = self.healthy(system(type="replicate"))
        world.run(15)
        world.reload("flip", world.configure(system() | {"config_version": 1}))
        await_served(world, "flip", {ONE}, 1)
        world.run(0.1)
        assert_that(data(world, "flip2")["incomplete"], empty())

    def flashes(self, world, seconds):
        """Return each kind of availability problem that any node has after any simulation step."""
        seen, end = set(), world.now + seconds

        def look():
            for machine in world.machines.values():
                found = at_once(availability(machine.running_node.parts)).verdict.data["ip"]
                seen.update(key for key in ("unserved", "twice", "incomplete") if found[key])
            return world.now >= end

        world.run_until(look, seconds + 5)
        return seen

    def test_node_that_activates_a_change_late_causes_no_outage_report(self):
        """The next owner of a new data point is on schedule, although it is briefly outdated."""
        world = self.healthy(system(type="failover"))
        newer = world.configure(
            system(type="failover", data=[TWO, ONE, "x"]) | {"config_version": 1}
        )
        world.reload("flip2", newer)
        assert_that(self.watch(world, 1) - {"config-mismatch"}, empty())

    def test_surplus_replica_being_released_is_not_split_brain(self):
        world = self.slow(system(type="replicate"), changed=system())
        world.change(Method.APPLY, "changed")
        assert_that(self.watch(world, 8), empty())

    def test_surplus_replica_that_cannot_be_released_is_a_second_owner(self):
        world = self.healthy(system(type="replicate"), changed=system())
        world["flip"].faults.failing_hooks.add(("down", TWO))
        world.change(Method.APPLY, "changed")
        world.run(4)
        assert_that(data(world, "flip2")["twice"], equal_to([TWO]))

    def test_peers_learn_of_a_failure_at_once(self):
        """During a handover, a node does not wait for its periodic report."""
        for delay in (0, 1, 2):
            world = self.healthy(trio(type="failover", data=["d0"]))
            world.run(delay)
            world["n1"].faults.failing_hooks.add(("alive", "d0"))
            world["n1"].hooks.duration = Uniform(0.6, 0.6)
            world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
            world.run(1.2)
            assert_that(data(world, "n2")["unserved"], equal_to(["d0"]))

    def test_replicas_are_released_one_by_one(self):
        """Each drained replica depends on a peer's claim on that data point."""
        world = self.healthy(system(type="replicate", alive_attempts=100))
        first, second = (world[id].running_node.parts.reconciler for id in ("flip", "flip1"))
        first.failback.drain(["ip"])
        world.run(2)
        world["flip"].faults.failing_hooks.add(("alive", ONE))
        first.failback.undrain(["ip"])
        world.run(1)
        second.failback.drain(["ip"])
        world.run(2)
        assert_that(world["flip1"].held(), equal_to({ONE}))

    def test_overdue_handover_becomes_an_outage_on_every_node(self):
        world = self.healthy(trio(5, type="failover", hook_timeout=1000, alive_attempts=100))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        world["n0"].leave()
        world.run(1)
        assert_that(codes(world, "n1", "critical"), equal_to({"unserved"}))
        world.run(5)
        assert_that(codes(world, "n4", "critical"), equal_to({"unserved"}))

    def test_failed_alive_ends_the_allowance_of_a_handover_or_replica(self):
        for type, code in (("failover", "unserved"), ("replicate", "replica-missing")):
            world = self.healthy(trio(type=type, hook_timeout=30000, alive_attempts=100))
            drained = world["n0" if type == "failover" else "n1"].running_node.parts.reconciler
            world["n1"].faults.failing_hooks.add(("alive", "d0"))
            drained.failback.drain(["ip"])
            if type == "replicate":
                world.run(1)
                drained.failback.undrain(["ip"])
            world.run(5)
            assert_that(codes(world, "n2", "critical"), equal_to({code}))

    def test_failed_alive_of_an_added_replica_is_critical(self):
        settings = {"type": "replicate", "hook_timeout": 30000, "alive_attempts": 100}
        world = self.healthy(trio(**settings), changed=trio(**settings, data=["d0", "new"]))
        world["n1"].faults.failing_hooks.add(("alive", "new"))
        world.change(Method.APPLY, "changed")
        world.run(6)
        assert_that(codes(world, "n2", "critical"), equal_to({"replica-missing"}))

    def test_failed_release_of_a_group_is_an_outage_at_once(self):
        """Some members are already released, so the allowance for a slow release does not apply."""
        world = self.healthy(system(data=[[TWO, ONE]], hook_timeout=30000))
        world["flip1"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
        world.run(5)
        assert_that(codes(world, "flip2", "critical"), equal_to({"unserved"}))

    def test_drained_replica_stays_until_replaced_unless_unhealthy(self):
        check = {"tcp": "127.0.0.1:5432", "interval": 500, "fall": 1, "rise": 1}
        for unhealthy in (False, True):
            world = self.healthy(system(type="replicate", check=check))
            first, second = (world[id].running_node.parts.reconciler for id in ("flip", "flip1"))
            first.failback.drain(["ip"])
            world.run(2)
            world["flip"].hooks.duration = Uniform(6.0, 6.0)
            first.failback.undrain(["ip"])
            world.run(0.5)
            second.failback.drain(["ip"])
            self.inject(world, *["fail-check flip1"] * unhealthy)
            assert_that(
                self.watch(world, 4, "critical"), equal_to({"unserved"} if unhealthy else set())
            )
            assert_that(bool(world["flip1"].held()), equal_to(not unhealthy))
            await_served(world, "flip1", set(), 10)

    def test_stuck_release_is_reported_by_peers(self):
        """For a group it is also an outage, because a member is already released."""
        for points, critical in (([TWO], set()), ([[TWO, ONE]], {"unserved"})):
            world = self.healthy(system(data=points, hook_timeout=1000))
            world["flip1"].faults.failing_hooks.add(("down", TWO))
            world["flip1"].running_node.parts.reconciler.failback.drain(["ip"])
            world.run(8)
            assert_that(
                codes(world, "flip2"), equal_to({"release-failed", "hook-failed"} | critical)
            )

    def test_restart_is_reported_as_restarting_not_as_a_failure(self):
        world = self.healthy(system(exclusive=True))
        self.inject(world, "upgrade flip1")
        await_served(world, "flip", {ONE, TWO}, 5)
        world.run(2)
        events = world["flip"].running_node.parts.journal.events(50)
        reasons = [one.about.reason for one in events if one.about.source == "flip1"]
        assert_that(set(reasons) - {None}, equal_to({"restarting"}))
