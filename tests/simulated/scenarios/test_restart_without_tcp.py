"""Before the first revision, nodes that reach each other only over UDP restart with a new file."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to, has_key, is_not, less_than

from flip.base.advice import CHECK_TCP
from flip.cluster.consensus.revision import fingerprint, shared
from flip.cluster.wire.files import file_report
from flip.node.reconfiguration.file_watch import FileWatch
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.lagging import CHECK
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data, with_system

ACTIVATION = 45  # seconds: a poll and a review both wait for TCP in vain
COMMIT = 45  # seconds: a review and two Paxos rounds wait for TCP in vain


def with_arbiter():
    file = larger(3, 2)
    file["servers"]["n2"]["systems"] = []
    return file


class WithoutTcpTests(ReconfigurationCase):
    def start(self, file):
        world = self.cluster(file)
        world.network.udp_only = True
        self.begin(world, file)

    def roll_out(self, file, *ids):
        for id in ids:
            self.restart(id, file)

    def running_file(self, file):
        wanted = fingerprint(shared(file))
        nodes = {id: machine.node for id, machine in self.world.machines.items()}
        return [id for id, node in nodes.items() if node and node.fingerprint == wanted]

    def expect_active(self, file, *data):
        world = self.world
        world.run_until(lambda: self.running_file(file) == [*world.machines], ACTIVATION)
        world.run(3)
        assert_that(self.served(), equal_to([*data]))
        for id in world.machines:
            assert_that(self.alarms(id), is_not(has_key("config-uncommitted")))

    def edit(self, file, *, outranks):
        """Return a file with a third data point, and its name; its digest is greater or less."""
        digest = self.world.configure(file).digest
        for name in (f"e{number}" for number in range(1000)):
            edited = with_data(file, "d0", "d1", name)
            if (self.world.configure(edited).digest > digest) == outranks:
                return edited, name
        raise AssertionError("no such digest")

    def silence(self, *ids):
        """Make nodes gossip nothing about their files, as those that run a revision do."""
        publish = FileWatch._publish
        self.patch(
            FileWatch,
            "_publish",
            lambda watch: watch._membership.config.id in ids or publish(watch),
        )

    def test_all_nodes_activate_the_file_in_any_order(self):
        for file, order, outranks in (
            (with_arbiter(), ("n0", "n1", "n2"), False),
            (with_arbiter(), ("n2", "n1", "n0"), True),
            (larger(2, 2, witness={"ping": ["10.0.0.254"]}), ("n1", "n0"), False),
        ):
            self.start(file)
            edited, name = self.edit(file, outranks=outranks)
            self.roll_out(edited, *order)
            self.expect_active(edited, "d0", "d1", name)

    def test_rollout_raises_no_mismatch_alarm(self):
        """The nodes activate the file at slightly different times."""
        self.start(with_arbiter())
        edited, name = self.edit(self.file, outranks=False)
        self.roll_out(edited, "n0", "n1", "n2")
        raised = []
        for id in self.world.machines:
            reconciler = self.node(id).parts.reconciler
            alarm = reconciler.config_mismatch
            reconciler.mismatch.observers.append(lambda alarm=alarm: raised.append(alarm.alarm))
        self.expect_active(edited, "d0", "d1", name)
        assert_that(set(raised), equal_to({""}))

    def test_nodes_wait_for_a_peer_that_has_not_restarted(self):
        """The edit is one that the configuration digest does not show."""
        self.start(with_arbiter())
        edited = with_system(self.file, alive="other")
        self.roll_out(edited, "n0", "n1")
        self.world.run(ACTIVATION)
        assert_that(self.running_file(edited), equal_to([]))
        assert_that(self.alarms("n0")["config-uncommitted"], contains_string("n2"))
        self.roll_out(edited, "n2")
        self.expect_active(edited, "d0", "d1")

    def test_node_does_not_wait_for_a_peer_that_has_died(self):
        self.start(larger(2, 2))
        edited = with_system(self.file, alive="other")
        self.roll_out(edited, "n0")
        self.world["n1"].reboot()
        self.world.run_until(lambda: self.running_file(edited) == ["n0"], ACTIVATION)

    def test_nodes_with_separate_systems_rely_on_each_others_approval(self):
        file = larger(2, 1)
        systems = file["cluster"]["system"]
        systems["web"] = systems["ip"] | {"data": ["w0"]}
        file["servers"]["n1"]["systems"] = ["web"]
        file["servers"]["n2"] = {"ip": "10.0.0.3", "port": 2200}
        self.start(file)
        edited = with_data(file, "d0", "d1")
        self.roll_out(edited, "n0", "n1", "n2")
        self.expect_active(edited, "d0", "d1", "w0")

    def test_no_node_activates_a_file_that_no_server_approves(self):
        self.start(with_arbiter())
        edited = with_system(self.file, check=[CHECK], all_unfit="release")
        for id in ("n0", "n1"):
            self.world[id].faults.checks.fails.add("ip")
        self.roll_out(edited, "n0", "n1", "n2")
        self.world.run(ACTIVATION)
        assert_that(self.running_file(edited), equal_to([]))

    def test_node_joins_a_peer_that_already_runs_the_file(self):
        """It does not wait for the third node."""
        self.start(with_arbiter())
        edited = with_system(self.file, alive="other")
        self.restart("n0", edited, lose_state=True)
        self.roll_out(edited, "n2")
        self.world.run_until(lambda: self.running_file(edited) == ["n0", "n2"], ACTIVATION)

    def test_arbiter_follows_servers_that_report_no_file(self):
        self.silence("n0", "n1")
        self.start(with_arbiter())
        edited, name = self.edit(self.file, outranks=False)
        self.roll_out(edited, "n0", "n1")
        self.world.run(ACTIVATION)
        self.roll_out(edited, "n2")
        self.expect_active(edited, "d0", "d1", name)

    def test_unchanged_digest_does_not_show_that_silent_servers_have_the_file(self):
        self.silence("n0", "n1")
        self.start(with_arbiter())
        edited = with_system(self.file, alive="other")
        self.roll_out(edited, "n2")
        self.world.run(ACTIVATION)
        assert_that(self.running_file(edited), equal_to([]))

    def test_server_does_not_wait_for_the_arbiter_beside_a_server_that_reports_no_file(self):
        self.silence("n0")
        self.start(with_arbiter())
        edited = with_system(self.file, alive="other")
        self.roll_out(edited, "n1")
        self.world.run_until(lambda: self.running_file(edited) == ["n1"], ACTIVATION)

    def test_records_omit_the_files_once_there_is_a_revision(self):
        self.running()
        assert_that(file_report(self.node().parts.membership.own.record), equal_to(None))


class ForcedChangeWithoutTcpTests(ReconfigurationCase):
    """The node answers long before `flip apply` stops waiting for it."""

    def force_change(self):
        self.world.network.udp_only = True
        began = self.world.now
        try:
            return self.apply(with_data(self.file, "other"), force=True)
        finally:
            assert_that(self.world.now - began, less_than(COMMIT))

    def test_change_fails_and_names_the_blocked_peers(self):
        self.running()
        answer = self.force_change()
        assert_that(answer["outcome"], equal_to("unchanged"))
        for id in ("n1", "n2"):
            assert_that(answer["complaints"][id], contains_string(CHECK_TCP))

    def test_first_revision_fails_with_the_same_advice(self):
        self.running(founded=False)
        assert_that(self.refused(self.force_change), contains_string(CHECK_TCP))
