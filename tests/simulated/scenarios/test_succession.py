"""Moves that must wait for a slow or failing release, mostly after a live change."""

import itertools
from unittest.mock import patch

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, less_than

from flip.cluster.journal.disk import REGISTER
from flip.monitoring.reports.status import status
from flip.simulation.distributions import Uniform
from flip.simulation.method import Method
from tests.simulated.scenarios import change_sequences
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.verdict_case import VerdictCase, codes, troubles
from tests.support.marks import first_tier
from tests.support.samples import sampled

HOOK = 2.0  # seconds; within `hook_timeout` also for a group of two
STEP = 0.1


def cluster(data, systems=("ip",), servers=4, **settings):
    """Return some servers, of which n0 owns everything; `data` is that of each system."""
    description = larger(servers, 0)
    template = description["cluster"]["system"].pop("ip") | {"type": "failover", **settings}
    for name, points in zip(systems, data, strict=True):
        description["cluster"]["system"][name] = template | {"data": points, "hook_timeout": 6000}
    for priority, server in enumerate(description["servers"].values()):
        server |= {"priority": priority, "systems": list(systems)}
    return description


def demoted(description):
    description["servers"]["n0"]["priority"] = 9
    return description


def unlisted(description):
    description["servers"]["n0"]["systems"] = []
    return description


def removed(description):
    del description["servers"]["n0"]
    return description


# The data and the systems, before and after a change. The resource of interest is "x".
SAME = ([["x"]],), ([["x"]],)
RENAMED = ([["x"]],), ([["x"]], ["web"])
MOVED = ([["x", "y"], ["z"]], ["ip", "web"]), ([["y"], ["z", "x"]], ["ip", "web"])
GROUPED = ([["x"]],), ([[["y", "x"]]],)
UNGROUPED = ([[["y", "x"]]],), ([["y", "x"]],)
REORDERED = ([[["x", "y"]]],), ([[["y", "x"]]],)
CHANGES = SAME, RENAMED, MOVED, GROUPED, UNGROUPED, REORDERED
CASES = list(itertools.product(CHANGES, (demoted, unlisted, removed), (False, True)))
FEW = [(SAME, unlisted, True), (RENAMED, demoted, False), (UNGROUPED, demoted, False)]


def hosts(world):
    """Return the machines on which the resource runs."""
    return [
        machine.id
        for machine in world.machines.values()
        if any(machine.resources.has(point, "x") for point in machine.resources.served)
    ]


class SuccessionTests(VerdictCase):
    def slow(self, description, hook=HOOK, **files):
        world = self.healthy(description, **files)
        for machine in world.machines.values():
            machine.hooks.duration = Uniform(hook, hook)
        return world

    @sampled((*range(60), 112, 164), (7, 112, 164))
    def test_random_changes_never_put_a_resource_on_two_hosts(self, seeds):
        """See `change_sequences`."""
        for seed in seeds:
            assert_that(change_sequences.play(seed), empty(), f"seed {seed}")

    @sampled(CASES, FEW)
    def test_next_owner_waits_for_the_release_but_not_for_a_lease(self, cases):
        """No node reports an outage meanwhile."""
        for (before, after), displace, exclusive in cases:
            case = f"{before} to {after}, n0 {displace.__name__}, exclusive: {exclusive}"
            changed = displace(cluster(*after, exclusive=exclusive))
            world = self.slow(cluster(*before, exclusive=exclusive), changed=changed)
            world.change(Method.APPLY, "changed")
            gap = 0.0
            for _ in range(int(8 * HOOK / STEP)):
                world.run(STEP)
                assert_that(len(hosts(world)), less_than(2), case)
                assert_that(codes(world, "n2", "critical"), empty(), case)
                gap += 0 if hosts(world) else STEP
            assert_that(hosts(world), equal_to(["n1"]), case)
            assert_that(gap, less_than(3 * HOOK + 1), case)

    def test_release_and_acquisition_each_have_their_time(self):
        world = self.slow(cluster([["x"]]), 5.5, renamed=demoted(cluster([["x"]], ["web"])))
        world.change(Method.APPLY, "renamed")
        assert_that(self.watch(world, 13, "critical"), empty())
        assert_that(world["n1"].held("web"), equal_to({"x"}))

    def test_wait_for_a_release_outlasts_several_changes(self):
        """The status names the node that the next owner waits for, until that node fails."""
        both, without = cluster([["x"], ["y"]], ["ip", "db"]), cluster([["y"]], ["db"])
        again = demoted(cluster([["x"], ["y"]], ["web", "db"]))
        world = self.healthy(both, without=without, again=again)
        world["n0"].faults.failing_hooks.add(("down", "x"))
        for file in ("without", "again"):
            world.change(Method.APPLY, file)
            world.run(3)
        assert_that(hosts(world), equal_to(["n0"]))
        shown = str(status(world["n1"].running_node.parts)["systems"]["web"])
        assert_that(shown, contains_string("n0 must first release x of ip"))
        world["n0"].reboot()
        world.run_until(lambda: hosts(world) == ["n1"], 10)

    def test_node_that_missed_the_change_still_waits_for_the_release(self):
        """The node catches up with the revision before it knows its peers' claims."""
        world = self.healthy(cluster([["x"]]), renamed=demoted(cluster([["x"]], ["web"])))
        world["n1"].kill()
        world["n0"].faults.failing_hooks.add(("down", "x"))
        world.run(4)
        world.change(Method.APPLY, "renamed")
        world.run(3)
        world.start("n1")
        world.run(12)
        assert_that(hosts(world), equal_to(["n0"]))

    def test_unrelated_change_does_not_end_the_wait(self):
        """The change makes the old owner's claims unreadable for a moment."""
        steps = [["x", "y"], ["z"]], [["y"], ["z", "x"]], [["new", "y"], ["z", "x"]]
        first, moved, more = (cluster(data, ["ip", "web"]) for data in steps)
        for description in (first, moved, more):
            description["servers"]["n0"]["systems"] = ["ip"]
        files = {"moved": moved, "more": more}
        for seed in range(2):
            world = self.healthy(first, seed, **files)
            world["n0"].faults.failing_hooks.add(("down", "x"))
            for file in files:
                world.change(Method.APPLY, file)
                world.run(2)
            assert_that(hosts(world), equal_to(["n0"]))

    def test_restarted_next_owner_infers_the_wait_from_the_old_claim(self):
        both, without = cluster([["x"], ["y"]], ["ip", "db"]), cluster([["y"]], ["db"])
        again = demoted(cluster([["x"], ["y"]], ["web", "db"]))
        for steps in (("again", None), ("without", None, "again")):
            world = self.healthy(both, without=without, again=again)
            world["n0"].faults.failing_hooks.add(("down", "x"))
            for file in steps:
                if file is None:
                    world["n1"].kill()
                    world.start("n1")
                else:
                    world.change(Method.APPLY, file)
                world.run(5)
            assert_that(hosts(world), equal_to(["n0"]), str(steps))
            world["n0"].faults.failing_hooks.clear()
            world.run_until(lambda world=world: hosts(world) == ["n1"], 40)

    @sampled(CHANGES[1:], (RENAMED, UNGROUPED))
    def test_acquisition_waits_for_a_cleanup_under_the_former_name(self, changes):
        """The next owner's own `down` must not end after its `alive`, or it would undo it."""
        for before, after in changes:
            world = self.healthy(cluster(*before), changed=demoted(cluster(*after)))
            world["n1"].leave()
            world.run(2)
            world["n1"].hooks.duration = Uniform(2.9, 2.9)
            world.start("n1")
            world.run_until(lambda world=world: world["n1"].hooks.running, 10)
            world["n1"].hooks.duration = Uniform(STEP, STEP)
            began = world.now
            world.change(Method.APPLY, "changed")
            world.run_until(lambda world=world: "n1" in hosts(world), 15)
            assert_that(world.now - began, greater_than(2.8), f"{before} to {after}")

    def test_failback_waits_for_the_cleanup(self):
        """A node cannot request a lease before its `down` has succeeded, so the owner stays."""
        world = self.healthy(cluster([["x"]], exclusive=True))
        world["n0"].leave()
        world.run(3)
        world["n0"].faults.failing_hooks.add(("down", "x"))
        world.start("n0")
        world.run(8)
        assert_that(hosts(world), equal_to(["n1"]))
        world["n0"].faults.failing_hooks.clear()
        world.run_until(lambda: hosts(world) == ["n0"], 20)

    def test_same_name_in_an_unchanged_system_is_a_different_resource(self):
        """A failing release therefore does not block its failover."""
        both, without = cluster([["x"], ["x"]], ["ip", "db"]), cluster([["x"]], ["db"])
        for description in (both, without):
            description["servers"]["n0"]["systems"].remove("db")
        world = self.healthy(both, without=without)
        world["n0"].faults.failing_hooks.add(("down", "x"))
        world.change(Method.APPLY, "without")
        world.run(3)
        world["n1"].leave()
        world.run_until(lambda: world["n2"].held("db") == {"x"}, 5)


@first_tier  # safety
class NewlyExclusiveTests(VerdictCase):
    """n0 holds x without a lease when a change makes it exclusive."""

    def releasing(self, systems=("ip",), seed=1, servers=4):
        changed = demoted(cluster([["x"]], systems, servers, exclusive=True))
        world = self.healthy(cluster([["x"]], servers=servers), seed, changed=changed)
        world["n0"].faults.failing_hooks.add(("down", "x"))
        world.change(Method.APPLY, "changed")
        world.run(3)
        return world

    def assert_waits(self, world, system="ip"):
        world.run(30)
        assert_that(hosts(world), equal_to(["n0"]))
        shown = str(status(world["n1"].running_node.parts)["systems"][system])
        assert_that(shown, contains_string("flip confirm-down n0"))

    def test_next_owner_waits_until_a_killed_holder_has_released(self):
        """The wait outlasts any lease, and a crash of the next owner."""
        world = self.releasing(["web"])
        world["n0"].kill()
        world.run(5)
        world["n1"].kill()
        world.start("n1")
        self.assert_waits(world, "web")
        world["n0"].faults.failing_hooks.clear()
        world.start("n0")
        world.run_until(lambda: hosts(world) == ["n1"], 20)

    def crash(self, world, damage=lambda disk: None):
        """Kill all nodes at once, and start all but the holder again."""
        for machine in world.machines.values():
            machine.kill()
        for id in world.others("n0"):
            damage(world[id].disk)
            world.start(id)

    def test_wait_survives_a_crash_of_all_nodes_and_names_the_way_out(self):
        world = self.releasing(["web"], servers=3)
        self.crash(world)
        self.assert_waits(world, "web")
        for id in ("n1", "n2"):
            remedies = {problem["code"]: problem["cure"] for problem in troubles(world, id)}
            assert_that(remedies["former-holder-down"], contains_string("flip confirm-down n0"))
        world["n0"].reboot()
        world["n2"].running_node.parts.membership.confirm_down(["n0"])
        world.run_until(lambda: hosts(world) == ["n1"], 10)
        assert_that(world["n1"].running_node.journal.unleased, empty())

    def test_wait_survives_in_either_store(self):
        """A power failure loses database writes, and earlier versions use only the database."""
        for damage in (
            lambda disk: disk.database().execute("DELETE FROM facts WHERE name = 'unleased'"),
            lambda disk: disk.saved.pop(REGISTER),
        ):
            world = self.releasing(servers=3)
            self.crash(world, damage)
            self.assert_waits(world)
            world["n0"].faults.failing_hooks.clear()
            world.start("n0")
            world.run_until(lambda world=world: hosts(world) == ["n1"], 20)

    def test_stored_wait_is_dropped_although_the_holder_publishes_nothing_more(self):
        """n2 misses the records of the release, as if gossip had skipped them."""
        changed = cluster([["x"]], servers=3, exclusive=True)
        world = self.healthy(cluster([["x"]], servers=3), changed=changed)
        world["n0"].hooks.duration = Uniform(HOOK, HOOK)
        world.change(Method.APPLY, "changed")
        world.run_until(lambda: world["n2"].running_node.journal.unleased, 5)
        parts = world["n2"].running_node.parts
        self.patch(parts.reconciler.former_holders, "member_changed", lambda change: [])
        world.run(25)
        assert_that(parts.journal.unleased, empty())

    def test_wait_is_not_stored_again_for_each_release(self):
        data = [[f"job{number}" for number in range(60)]]
        changed = cluster(data, servers=3, exclusive=True)
        world = self.healthy(cluster(data, servers=3), changed=changed)
        journal = world["n1"].running_node.journal
        with patch.object(journal, "remember_unleased", wraps=journal.remember_unleased) as store:
            world.change(Method.APPLY, "changed")
            world.run(5)
        assert_that(store.call_count, less_than(10))

    def test_voters_deny_a_lease_to_a_node_that_forgot_the_holder(self):
        world = self.releasing()
        world["n0"].kill()
        world["n1"].kill()
        world["n1"].disk.lose()
        world.start("n1")
        world.run(60)
        assert_that(hosts(world), equal_to(["n0"]))
        waiting = status(world["n2"].running_node.parts)["systems"]["ip"]["waiting"]
        assert_that(waiting["x"], contains_string("flip confirm-down n0"))
        world["n0"].faults.failing_hooks.clear()
        world.start("n0")
        world.run_until(lambda: hosts(world) == ["n1"], 20)

    def test_wait_for_a_partitioned_holder_ends_with_confirm_down(self):
        """The wait survives a restart of the next owner."""
        world = self.releasing()
        previous = world["n1"].running_node
        self.inject(world, "upgrade n1")
        world.run_until(lambda: world["n1"].node not in (None, previous), 20)
        world.run(3)
        world.cut(["n0"], world.others("n0"))
        self.assert_waits(world)
        world["n0"].reboot()
        world["n2"].running_node.parts.membership.confirm_down(["n0"])
        world.run_until(lambda: hosts(world) == ["n1"], 10)

    def test_holder_that_acquired_a_lease_fails_over_as_usual(self):
        """This also holds for a peer that missed its release."""
        changed = cluster([["x"]], exclusive=True)
        world = self.healthy(cluster([["x"]]), changed=changed)
        world["n0"].hooks.duration = Uniform(HOOK, HOOK)
        world.change(Method.APPLY, "changed")
        world.run(1.5)
        world.cut(["n1"], world.others("n1"))
        world.run(25)
        world.heal()
        world.run(8)
        assert_that(hosts(world), equal_to(["n0"]))
        world["n0"].kill()
        world.run_until(lambda: hosts(world) == ["n1"], 30)

    def test_outdated_stored_wait_does_not_block_a_failover(self):
        """The holder returns, gets a lease and fails again, all while the next owner is stopped."""
        world = self.releasing()
        world["n0"].reboot()
        world.run(5)
        world["n1"].leave()
        world.run_until(lambda: not world["n1"].running, 10)
        world["n0"].faults.failing_hooks.clear()
        world.start("n0")
        for id in ("n2", "n3"):
            world[id].running_node.parts.reconciler.failback.drain()
        world.run_until(lambda: hosts(world) == ["n0"], 40)
        world.run(3)
        world["n0"].reboot()
        world.start("n1")
        world.run_until(lambda: hosts(world) == ["n1"], 40)

    def test_voter_that_missed_the_change_does_not_block_a_failover(self):
        """The voter is partitioned while the holder gets a lease, and until the holder fails."""
        changed = cluster([["x"]], servers=3, exclusive=True)
        world = self.healthy(cluster([["x"]], servers=3), changed=changed)
        world.cut(["n2"], world.others("n2"))
        world.run(5)
        world["n0"].running_node.parts.config_commands.apply({"file": changed, "force": True})
        world.run(40)
        assert_that((world["n0"].exclusive("ip"), hosts(world)), equal_to((True, ["n0"])))
        world["n0"].reboot()
        world.run(3)
        world.heal()
        world.run_until(lambda: hosts(world) == ["n1"], 40)

    def test_lease_of_a_peer_ends_the_wait_without_a_confirmation(self):
        world = self.releasing(servers=5)
        world["n0"].reboot()
        world.run(5)
        world["n1"].leave()
        world.run_until(lambda: not world["n1"].running, 10)
        world["n2"].running_node.parts.membership.confirm_down(["n0"])
        world.run(10)
        for action in (
            lambda id: world[id].reboot(),
            world.start,
        ):  # the nodes forget the confirmation
            for id in ("n2", "n3", "n4"):
                action(id)
        world.run_until(lambda: hosts(world) == ["n2"], 60)
        world.start("n1")
        world.run_until(lambda: hosts(world) == ["n1"], 40)

    def test_holder_that_fails_before_it_reacts_is_still_awaited(self):
        """Its last record has the new configuration, but still the hold from before."""
        changed = demoted(cluster([["x"]], exclusive=True))
        world = self.healthy(cluster([["x"]]), changed=changed)
        membership = world["n0"].running_node.parts.membership
        self.patch(world["n0"].running_node.parts.reconciler, "_publish", lambda *_: None)
        world["n0"].faults.failing_hooks.add(("down", "x"))
        world.change(Method.APPLY, "changed")
        world.run_until(lambda: world["n0"].exclusive("ip"), 10)
        world.run(0.8)
        assert_that(membership.own.claims["ip"]["x"].name, equal_to("HELD"))
        world["n0"].kill()
        self.assert_waits(world)
        for id in world.others("n0"):  # each learns that record again from the others
            world[id].reboot()
            world.start(id)
            world.run(4)
        self.assert_waits(world)

    def test_stopping_holder_is_exempt_from_the_lower_hook_timeout(self):
        """Its successful `down` is its last hook."""
        changed = cluster([["x"]], exclusive=True)
        changed["cluster"]["system"]["ip"]["hook_timeout"] = 1000
        world = self.healthy(cluster([["x"]]), changed=changed)
        world["n0"].hooks.duration = Uniform(5, 5)
        world["n0"].leave()
        world.change(Method.APPLY, "changed")
        world.run_until(lambda: not world["n0"].running and hosts(world) == ["n1"], 15)


class HistoryTests(VerdictCase):
    """A change keeps the history that it does not concern."""

    def changes(self, world, *files):
        """Apply each file; return the hosts of x after each."""
        found = []
        for file in files:
            world.change(Method.APPLY, file)
            world.run(12)
            found += hosts(world)
        return found

    def quarantined(self, data, member, **files):
        world = self.healthy(cluster([data]), **files)
        world["n0"].faults.failing_hooks.add(("alive", member))
        world["n0"].reboot()
        world.start("n0")
        world.run(15)
        assert_that(hosts(world), equal_to(["n1"]))
        world["n0"].faults.failing_hooks.clear()
        return world

    def test_only_a_longer_timeout_ends_a_quarantine(self):
        files = {str(limit): cluster([["x"]]) for limit in (1000, 6000, 7000)}
        files["1000"] = cluster([["x"]], ["web"], exclusive=True)
        for limit, description in files.items():
            for system in description["cluster"]["system"].values():
                system["hook_timeout"] = int(limit)
        world = self.quarantined(["x"], "x", **files)
        assert_that(self.changes(world, *files), equal_to(["n1", "n1", "n0"]))

    def test_only_a_lost_member_ends_a_quarantine(self):
        files = {"more": cluster([[["x", "y", "z"]]]), "fewer": cluster([[["x", "z"]]])}
        world = self.quarantined([["x", "y"]], "y", **files)
        assert_that(self.changes(world, *files), equal_to(["n1", "n0"]))

    def test_drain_survives_missed_revisions(self):
        """The system gets different resources and then a different name, while the node is off."""
        for missed, expected in ((True, "n1"), (False, "n0")):
            files = {"data": cluster([["x"]]), "name": cluster([["x"]], ["web"])}
            world = self.healthy(cluster([["old"]]), **files)
            world["n0"].running_node.parts.reconciler.failback.drain(["ip"])
            world.run(2)
            world["n0"].reboot()
            world.run(5)
            self.changes(world, *(files if missed else ["name"]))
            world.start("n0")
            world.run(12)
            assert_that(hosts(world), equal_to([expected]))
            events = world["n0"].running_node.journal.events(100)
            assert_that(any("may continue" in one.text for one in events), equal_to(missed))

    def test_failback_wait_resumes_when_a_node_is_readded(self):
        """The system or the membership is taken from a returned node, and given back."""
        for displace in (unlisted, removed):
            manual = cluster([["x"]], failback="manual")
            without = displace(cluster([["x"]], failback="manual"))
            world = self.healthy(manual, without=without, again=manual)
            world["n0"].reboot()
            world.run(5)
            world.start("n0")
            world.run(5)
            assert_that(self.changes(world, "without", "again"), equal_to(["n1", "n1"]))


class ReplicationTests(VerdictCase):
    def test_owner_keeps_its_resource_when_it_becomes_replicated(self):
        """The owner applies the change last, and does not yield to the new replicas."""
        world = self.cluster(cluster([["x"]]))
        world.start()
        world.run_until(lambda: hosts(world) == ["n0"], 20)
        world.run(1)
        base = world.configure(cluster([["x"]], type="replicate") | {"config_version": 1})
        for id in ("n1", "n2", "n3", "n0"):
            world.offer(id, base)
            world.run(1)
        assert_that(hosts(world), equal_to(["n0", "n1", "n2", "n3"]))
        assert_that([run for run in world["n0"].hooks.runs if run[1] == "down"], empty())


class LocalSuccessionTests(VerdictCase):
    def test_former_down_ends_before_the_new_alive_on_the_same_host(self):
        renamed = cluster([["x"]], ["web"], alive="start", down="stop")
        world = self.healthy(cluster([["x"]]), renamed=renamed)
        owner = world["n0"]
        owner.hooks.duration = Uniform(HOOK, HOOK)
        owner.hooks.runs.clear()
        world.change(Method.APPLY, "renamed")
        world.run_until(lambda: owner.held("web"), 20)
        assert_that(owner.held("ip"), empty())
