"""Changes to a cluster that has no revision yet."""

import copy

from hamcrest import (
    all_of,
    assert_that,
    contains_string,
    equal_to,
    has_key,
    is_not,
    string_contains_in_order,
)

from flip.config.values import ERA
from flip.errors import ConfigError
from flip.simulation.echo import SimulatedEcho
from flip.simulation.faults import read, schedule_faults
from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.case import confirm, holdings, larger
from tests.support import phrases
from tests.support.marks import first_tier, slow
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    with_data,
    with_servers,
    with_system,
)

MARKS = [slow, first_tier]  # safety

IDS = ("n0", "n1", "n2")


def without(file, id):
    return file | {"servers": {one: at for one, at in file["servers"].items() if one != id}}


def replacements(file):
    """Yield files with one data point replaced, with digests above and below the original's."""
    for name in "uvwx":
        yield with_data(file, "d0", "d1", name), ["d0", "d1", name]


class FoundersCase(ReconfigurationCase):
    def with_nodes_down(self, file=None, *dead):
        """Start a cluster, and then switch off some of its machines, by default the last."""
        world = self.running(file, founded=False)
        for id in dead or [*world.machines][-1:]:
            world[id].reboot()
        world.run(8)
        return world


class MajorityTests(FoundersCase):
    def test_founders_are_recorded_without_committing_a_revision(self):
        """Until a change, the state directory is one that every older release can use."""
        self.running(founded=False)
        for id in IDS:
            consensus = self.node(id).parts.consensus
            assert_that((consensus.number, {*consensus.founders.disks}), equal_to((0, {*IDS})))

    def test_first_revision_moves_nothing(self):
        """The placement also stays that of the file when the dead node returns."""
        world = self.running(larger(3, 7), founded=False)
        complete = holdings(world)
        world["n2"].reboot()
        world.run(8)
        before = holdings(world)
        assert_that(self.result(self.node().parts.config_commands.first_revision({})), equal_to(1))
        world.run(3)
        assert_that(holdings(world), equal_to(before))
        self.restart("n2")
        assert_that(holdings(world), equal_to(complete))

    def test_restarted_majority_can_remove_a_dead_server(self):
        for exclusive in (False, True):
            self.with_nodes_down(with_system(larger(3, 3), exclusive=exclusive))
            for id in IDS[:2]:
                self.restart(id)
            self.world.run(8)
            assert_that(self.apply(without(self.file, "n2"))["outcome"], equal_to("decided"))
            self.world.run_until(lambda: len(self.node().committed.members) == 2, 20)

    def test_majority_commits_a_reload_and_the_returning_node_can_edit(self):
        self.with_nodes_down()
        report = self.reload("n0", with_data(self.file, "d0", "d1", "new"))
        assert_that(report, contains_string(phrases.COMMITTED))
        self.restart("n2")
        self.reload("n2", self.file | {"ping_timeout": 1600})
        assert_that(self.served(), equal_to(["d0", "d1", "new"]))

    def test_undetected_failure_is_not_attributed_to_a_firewall(self):
        for founded in (False, True):
            world = self.running(larger(2, 2, ping_timeout=60_000), founded=founded)
            world["n1"].kill()
            changed = self.file | {"max_packet": 1000}
            outcome = (
                self.apply(changed, force=True) if founded else self.refused(self.apply, changed)
            )
            assert_that(
                str(outcome), all_of(contains_string("n1"), is_not(contains_string("firewall")))
            )

    def test_reload_in_a_minority_is_refused(self):
        """The majority could commit a different change."""
        world = self.running(founded=False)
        world.cut(["n0"], ["n1", "n2"])
        world.run(8)
        error = self.refused(self.reload, "n0", self.file | {"config_version": 1})
        assert_that(error, contains_string("needs a majority"))

    def test_node_with_lost_state_does_not_count_towards_the_majority(self):
        """The node may have forgotten a promise."""
        world = self.with_nodes_down()
        self.restart("n1", lose_state=True)
        world.run(5)
        for id in IDS[:2]:
            self.refused(self.apply, self.file | {"ping_timeout": 1600}, id)
            error = self.refused(self.reload, id, self.file | {"ping_timeout": 1600})
            assert_that(error, contains_string("needs a majority"))

    def test_replaced_host_with_a_different_file_follows_the_majority(self):
        self.running(founded=False)
        self.restart("n2", self.file | {"max_packet": 1000}, lose_state=True)
        self.reload("n0", self.file | {"ping_timeout": 1600})
        assert_that(self.committed("n2"), equal_to(self.file | {"ping_timeout": 1600}))

    def test_returning_nodes_old_file_does_not_undo_a_restart_edit(self):
        self.with_nodes_down()
        for id in IDS[:2]:
            self.restart(id, with_data(self.file, "d0", "d1", "new"))
        self.restart("n2")
        assert_that(self.committed("n2"), equal_to(self.world["n0"].file))
        assert_that(self.served(), equal_to(["d0", "d1", "new"]))


class FileByFileTests(FoundersCase):
    def test_survivors_remove_a_dead_server_by_restarting_without_it(self):
        for count, exclusive in ((3, False), (3, True), (2, False), (2, True)):
            file = with_system(larger(count, 3), exclusive=exclusive)
            world = self.with_nodes_down(file)
            *alive, dead = world.machines
            for id in alive:
                self.restart(id, without(file, dead))
            world.run(20)
            assert_that([*self.node().config.servers], equal_to(alive))
            assert_that(self.served(), equal_to(["d0", "d1", "d2"]))

    def test_local_reload_outranks_the_old_file_of_an_absent_node(self):
        """This holds for any digest, and after a restart."""
        for file, data in replacements(larger(3, 3)):
            self.incomplete()
            for id in IDS[:2]:
                assert_that(self.reload(id, file), contains_string(phrases.LOCAL_ONLY))
            for id in IDS:
                self.restart(id)
            assert_that(
                self.node("n2").parts.reconciler.cluster_view.ranks.planning(), equal_to(False)
            )
            assert_that(self.served(), equal_to(data))

    def test_survivor_of_two_nodes_reloads_locally(self):
        """Its peer cannot commit anything alone."""
        self.with_nodes_down(larger(2, 2))
        report = self.reload("n0", self.file | {"ping_timeout": 1600})
        assert_that(report, contains_string(phrases.LOCAL_ONLY))

    def test_majority_cannot_override_the_reload_of_a_node_without_state(self):
        """Such a node knows no founders, so its reload is local."""
        self.with_nodes_down(larger(5, 3))
        self.restart("n3", lose_state=True)
        report = self.reload("n3", self.file | {"ping_timeout": 1600})
        assert_that(report, contains_string(phrases.LOCAL_ONLY))
        self.world.run(3)
        self.refused(self.apply, self.file | {"max_packet": 1000})

    def test_founders_are_forgotten_while_one_runs_a_different_file(self):
        world = self.running(founded=False)
        world.cut(["n2"], ["n0", "n1"])
        self.restart("n2", self.file | {"max_packet": 1000})
        world.run(15)
        world.heal()
        world.run(10)
        assert_that(self.node().parts.consensus.founders.disks, equal_to({}))
        self.reload("n2", self.file)
        world.run(10)
        assert_that(self.node().parts.consensus.founders.disks, has_key("n2"))


class SurvivorTests(FoundersCase):
    """An edit that a reload refuses does not take effect through a restart either."""

    def upgrade(self, id, file):
        self.world[id].file = file
        schedule_faults(self.world, [read(f"upgrade {id}@{self.world.now + 0.1:.2f}")])
        self.world.run(20)

    def survivor(self):
        file = larger(2, 2, witness={"ping": ["10.0.0.254"]})
        world = self.running(file, founded=False)
        world["n1"].reboot()
        world.run(6)
        return file

    def test_restart_does_not_apply_an_edit_that_causes_an_outage(self):
        edited = copy.deepcopy(self.survivor())
        edited["servers"]["n0"]["systems"] = []
        self.upgrade("n0", edited)
        assert_that(self.served(), equal_to(["d0", "d1"]))
        assert_that(self.alarms("n0")["config-uncommitted"], contains_string("unsafe"))

    def test_removing_a_needed_witness_requires_a_lower_quorum(self):
        file = self.survivor()
        without = {name: value for name, value in file.items() if name != "witness"}
        error = self.assertRaises(ConfigError, self.reload, "n0", without)
        assert_that(str(error), contains_string(phrases.WITNESS_NEEDED))
        self.reload("n0", without | {"quorum": 1})

    def test_witness_change_must_keep_an_address_that_answers(self):
        """Adding an address does not interrupt the quorum."""
        file, good, typo = self.survivor(), "10.0.0.254", "10.0.0.253"
        membership = self.node("n0").parts.membership
        since = membership.quorum_tracker.quorum_since
        ask = SimulatedEcho.ask
        self.patch(SimulatedEcho, "ask", lambda echo, to, nonce: to == typo or ask(echo, to, nonce))
        self.reload("n0", file | {"witness": {"ping": [good, typo]}})
        assert_that(membership.quorum_tracker.quorum_since, equal_to(since))
        error = self.assertRaises(
            ConfigError, self.reload, "n0", file | {"witness": {"ping": [typo]}}
        )
        assert_that(str(error), string_contains_in_order(phrases.WITNESS_NEEDED, good))

    def test_bind_address_that_peers_cannot_reach_is_refused(self):
        self.running()
        error = self.assertRaises(ConfigError, self.reload, "n0", self.file | {"bind": "10.9.0.1"})
        assert_that(str(error), string_contains_in_order(phrases.BIND_UNREACHABLE, "10.9.0.1"))

    def test_new_address_is_refused_while_its_node_is_bound_to_the_old_one(self):
        self.running()
        self.reload("n1", self.file | {"bind": "10.0.0.2"})
        self.patch(SimulatedHost, "has_address", lambda host, ip: True)
        moved = with_servers(self.file, n1={"ip": "10.0.0.99"})
        refusals = self.apply(moved, dry=True)["refusals"]
        assert_that(str(refusals), string_contains_in_order("n1", phrases.BIND_UNREACHABLE))
        self.reload("n1", self.file)
        assert_that(self.apply(moved, dry=True)["refusals"], equal_to([]))

    def test_restart_cannot_make_a_system_exclusive_while_an_owner_is_away(self):
        """This includes n1, which holds nothing."""
        file = larger(3, 3)
        file["servers"]["n1"]["systems"] = []
        world = self.running(file, founded=False)
        world.cut(["n2"], ["n0", "n1"])
        world.run(6)
        for id in ("n0", "n1"):
            self.upgrade(id, with_system(self.file, exclusive=True))
        assert_that([one.exclusive("ip") for one in world.machines.values()], equal_to([False] * 3))


class ForcedTests(FoundersCase):
    """An operator has confirmed that most nodes are down."""

    def forced(self, file, *dead):
        """Commit a change on n0, and return the number of its revision."""
        confirm(self.world, "n0", *dead)
        return self.apply(with_data(file, "d0", "d1", "forced"))["revision"]

    def test_forced_revision_outranks_later_changes_of_the_majority(self):
        world = self.with_nodes_down(None, "n1", "n2")
        assert_that(self.forced(self.file, "n1", "n2"), equal_to(ERA))
        world["n0"].reboot()
        for id in ("n1", "n2"):
            self.restart(id)
        for name in "xy":
            self.apply(with_data(self.file, "d0", "d1", name), "n1")
        self.restart("n0")
        world.run(30)
        assert_that(self.served(), equal_to(["d0", "d1", "forced"]))
        assert_that(self.node("n1").committed.members.keys(), equal_to({*IDS}))

    def test_node_that_never_ran_joins_after_a_forced_revision(self):
        self.file = larger(2, 2)
        self.world = world = self.cluster(self.file)
        world.agree(self.file)
        world["n0"].start()
        world.run(10)
        assert_that(self.forced(self.file, "n1"), equal_to(ERA))
        self.restart("n1")
        world.run_until(lambda: len(self.node().committed.members) == 2, 20)
