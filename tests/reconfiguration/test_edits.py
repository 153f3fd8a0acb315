"""The rule for reloads and restarts, on simulated nodes."""

import msgspec
from hamcrest import (
    all_of,
    assert_that,
    contains_string,
    equal_to,
    has_entry,
    has_key,
    none,
    not_,
)

from flip.consensus.acceptor_store import AGREEMENT, read
from flip.consensus.history import MOST
from flip.consensus.revision import file_digest
from flip.monitoring.status import status
from tests.cluster.case import holdings, larger
from tests.reconfiguration.case import ReconfigurationCase, data_of, with_data

IDS = ("n0", "n1", "n2")
MORE = ["d0", "d1", "d2", "new"]


def downgrade(machine, file):
    """Rewrite a machine's consensus state as the previous release stored it."""
    page = msgspec.to_builtins(read(machine.disk.saved[AGREEMENT], str))
    del page["base"]
    machine.disk.saved[AGREEMENT] = msgspec.json.encode(page | {"own_file": file_digest(file)})


class ReloadTests(ReconfigurationCase):
    def test_keeps_commands(self):
        """A reload submits its edit, and does not undo what the file has never had."""
        self.running()
        self.apply(with_data(self.file, *MORE), "n1")
        report = self.reload("n0", self.file | {"ping_timeout": 1600})
        assert_that(report, all_of(contains_string("committed"), contains_string("is behind")))
        expected = with_data(self.file, *MORE) | {"ping_timeout": 1600}
        assert_that(self.committed("n2"), equal_to(expected))

    def test_behind_is_a_note(self):
        """It is not an alarm, and ends when the file catches up, even without a reload."""
        world = self.running()
        self.apply(with_data(self.file, *MORE))
        found = status(self.node("n1").parts)
        assert_that(found["config"]["notes"][0], contains_string("new added"))
        assert_that(found["troubles"], equal_to([]))
        world["n1"].file = with_data(self.file, *MORE)
        world.run(5)
        assert_that(status(self.node("n1").parts)["config"]["notes"], equal_to([]))

    def test_revert(self):
        """Returning to an earlier file is an edit."""
        self.running()
        for file in (with_data(self.file, "d1"), self.file):
            for id in IDS:
                self.reload(id, file)
            assert_that(self.served(), equal_to(data_of(file)))

    def test_revert_of_an_applied_file(self):
        """That also holds if the file was committed by `flip apply`."""
        world = self.running()
        world["n0"].file = with_data(self.file, *MORE)
        self.apply(world["n0"].file)
        self.reload("n0", self.file)
        assert_that(self.served(), equal_to(data_of(self.file)))

    def test_conflict(self):
        """Nothing changes, node-local settings included, and an alarm lasts until it is undone."""
        world = self.running()
        self.apply(self.file | {"ping_timeout": 1400})
        edited = self.file | {"ping_timeout": 1600, "log_level": "debug"}
        values = contains_string("ping_timeout: 1600 in the file, 1400 in the cluster")
        assert_that(
            self.refused(self.reload, "n1", edited), all_of(values, contains_string("flip apply"))
        )
        world.run(2)
        assert_that(self.node("n1").config.log_level, equal_to("info"))
        assert_that(self.alarms("n1"), has_key("config-uncommitted"))
        world["n1"].file = self.file
        world.run(2)
        assert_that(self.alarms("n1"), equal_to({}))

    def test_invalid_together(self):
        """Edits that are valid alone can conflict with a change of a different setting."""
        self.running()
        self.apply(with_data(self.file, ["d0", "new"], "d1", "d2"))
        error = self.refused(self.reload, "n1", with_data(self.file, *MORE))
        assert_that(
            error, all_of(contains_string("conflict"), contains_string('"new" is already listed'))
        )

    def test_already_committed_needs_a_quorum(self):
        """An isolated node does not acknowledge anything by its outdated revision."""
        world = self.running()
        self.apply(with_data(self.file, *MORE))
        world.cut(["n2"], ["n0", "n1"])
        world.run(5)
        self.apply(self.file)
        more = with_data(self.file, *MORE)
        assert_that(self.apply(more, "n2")["outcome"], equal_to("unchanged"))
        assert_that(self.refused(self.reload, "n2", more), contains_string("no quorum"))
        world.heal()
        world.run(10)
        assert_that(self.refused(self.reload, "n2"), contains_string("has undone"))

    def test_lost_state(self):
        """Without a base, a differing file is refused until it matches the cluster."""
        self.running()
        self.apply(with_data(self.file, *MORE))
        self.restart("n2", self.file | {"ping_timeout": 1600}, lose_state=True)
        assert_that(self.alarms("n2"), has_key("config-uncommitted"))
        assert_that(self.refused(self.reload, "n2"), contains_string("no earlier version"))
        self.reload("n2", self.committed())
        self.reload("n2", self.committed() | {"ping_timeout": 1600})
        assert_that(self.committed(), has_entry("ping_timeout", 1600))
        assert_that(self.served(), equal_to(MORE))

    def test_older_state(self):
        """An earlier version stored a digest, which identifies a base that is still at hand."""
        world = self.running()
        self.apply(with_data(self.file, "d0"))
        self.apply(with_data(self.file, *MORE))
        edited = self.file | {"ping_timeout": 1600}
        for id, file in (("n1", self.file), ("n2", edited)):
            world[id].kill()
            downgrade(world[id], self.file)
            self.restart(id, file)
        assert_that(self.refused(self.reload, "n2"), contains_string("no earlier version"))
        self.reload("n1", edited)
        assert_that(self.committed(), equal_to(with_data(edited, *MORE)))

    def test_older_state_and_a_new_file(self):
        """The digest may be that of the committed file."""
        world = self.running()
        world["n1"].kill()
        downgrade(world["n1"], self.file)
        self.restart("n1", self.file | {"ping_timeout": 1600})
        self.reload("n1")
        assert_that(self.committed(), has_entry("ping_timeout", 1600))

    def test_node_local(self):
        """A revision does not activate them; their reload needs no quorum."""
        world = self.running()
        world["n1"].file = self.file | {"log_level": "debug"}
        answer = self.apply(self.file | {"ping_timeout": 1600, "log_level": "warn"})
        assert_that(answer["ignored"], equal_to(["log_level"]))
        assert_that(self.node("n1").config.log_level, equal_to("info"))
        world.cut_all()
        self.reload("n1")
        assert_that(self.node("n1").config.log_level, equal_to("debug"))


class UndoneTests(ReconfigurationCase):
    """An edit that the cluster has had and given up is not committed again by a late host."""

    def undone(self, edited):
        self.reload("n0", edited)
        self.apply(self.file, force=True)

    def test_every_kind_of_edit(self):
        """The late reload is a conflict, also together with a new edit, and changes nothing."""
        self.running()
        system = self.file["cluster"]["system"]["ip"]
        second = self.file | {"cluster": {"system": {"ip": system, "web": system | {"data": []}}}}
        second["servers"] = {
            id: one | {"systems": ["ip", "web"]} for id, one in self.file["servers"].items()
        }
        for edited in (
            with_data(self.file, *MORE),
            with_data(self.file, "d0", "d1"),
            with_data(self.file, "d2", "d1", "d0"),
            with_data(self.file, "d0", "d1", {"id": "d2", "prefer": "n0"}),
            self.file | {"ping_timeout": 1600},
            second,
        ):
            self.undone(edited)
            for late in (edited, edited | {"max_packet": 1000}):
                assert_that(self.refused(self.reload, "n1", late), contains_string("has undone"))
            assert_that(self.committed(), equal_to(self.file))
            for id in IDS:
                self.reload(id, self.file)

    def test_deployed_before_the_first_reload(self):
        """The base has followed the file, but the reload must not report success."""
        world = self.running()
        edited = world["n1"].file = world["n2"].file = with_data(self.file, *MORE)
        self.undone(edited)
        for late in (edited, edited, edited | {"max_packet": 1000}):
            assert_that(self.refused(self.reload, "n1", late), contains_string("has undone"))
        assert_that(self.committed(), equal_to(self.file))
        self.reload("n1", self.file)
        self.apply(edited)
        self.reload("n2")

    def test_restart_before_the_late_reload(self):
        """A restart does not count as the reload; a reload before the rollback does."""
        world = self.running()
        edited = world["n1"].file = world["n2"].file = with_data(self.file, *MORE)
        self.reload("n0", edited)
        self.reload("n2")
        self.apply(self.file, force=True)
        self.restart("n1")
        assert_that(self.refused(self.reload, "n1"), contains_string("has undone"))
        assert_that(self.reload("n2"), contains_string("is behind"))

    def test_long_ago_and_while_away(self):
        """The node has seen neither revision, and the history no longer has them."""
        world = self.running()
        world["n2"].reboot()
        world.run(5)
        self.apply(with_data(self.file, *MORE))
        for size in range(1000, 1000 + MOST + 1):
            self.apply(self.file | {"max_packet": size})
        self.restart("n2")
        error = self.refused(self.reload, "n2", with_data(self.file, *MORE))
        assert_that(error, contains_string("revision 4 has undone"))

    def test_restart(self):
        """Restarting every node with the edit does not overrule the rollback."""
        self.running()
        self.apply(with_data(self.file, *MORE))
        self.apply(self.file)
        for id in IDS:
            self.restart(id, with_data(self.file, *MORE))
        assert_that(self.committed(), equal_to(self.file))
        assert_that(self.alarms("n0"), has_key("config-uncommitted"))

    def test_late_by_two_files(self):
        """Accepting an earlier file after the rollback does not make a host up to date."""
        self.running()
        first = self.file = self.file | {"ping_timeout": 1600}
        self.reload("n0", first)
        self.undone(with_data(first, *MORE))
        self.reload("n1", first)
        self.refused(self.reload, "n1", with_data(first, *MORE))

    def test_made_again(self):
        """A host whose file has followed the rollback may repeat the edit; any may make another."""
        self.running()
        edited = self.file | {"ping_timeout": 1600}
        for file in (edited, self.file):
            for id in IDS[:2]:
                self.reload(id, file)
        assert_that(self.reload("n1", edited), contains_string("committed for all nodes"))
        self.apply(self.file)
        self.reload("n2", self.file | {"ping_timeout": 1700})
        assert_that(self.committed(), has_entry("ping_timeout", 1700))


class NewClusterTests(ReconfigurationCase):
    def test_first_reload(self):
        """It is committed for all nodes, and a data point in front moves no other."""
        world = self.running(larger(3, 6), founded=False)
        before = holdings(world)
        self.reload("n1", with_data(self.file, "new", *data_of(self.file)))
        assert_that({id: held - {"new"} for id, held in holdings(world).items()}, equal_to(before))
        assert_that(self.committed("n2"), equal_to(world["n1"].file))

    def test_node_never_started(self):
        """The reload is local and says why; an alarm lasts until the others follow."""
        world = self.incomplete()
        edited = self.file | {"ping_timeout": 1600}
        report = self.reload("n0", edited)
        assert_that(
            report, all_of(contains_string("this node only"), contains_string("n2: unreachable"))
        )
        assert_that(self.alarms("n0"), has_entry("config-mismatch", contains_string("n1")))
        self.reload("n1", edited)
        world.run(15)
        assert_that(self.alarms("n0"), not_(has_key("config-mismatch")))

    def test_last_local_reload(self):
        """It does not ask for more."""
        self.incomplete()
        edited = self.file | {"ping_timeout": 1600}
        for id in IDS[:2]:
            self.reload(id, edited)
        self.restart("n2")
        assert_that(self.reload("n2", edited), contains_string("all nodes run this file"))

    def test_files_differ_by_host(self):
        """Then no first revision is forced on them."""
        self.incomplete()
        self.restart("n2", self.file | {"max_packet": 1000})
        report = self.reload("n0", self.file | {"ping_timeout": 1600})
        assert_that(report, contains_string("n2: runs a different file"))
        assert_that(self.node().committed, none())


class RestartTests(ReconfigurationCase):
    def deploy(self):
        """Restart one node after the other with a new data point."""
        before = self.served()
        for id in IDS[:2]:
            self.restart(id, with_data(self.file, *MORE))
            assert_that(self.alarms(id), has_key("config-uncommitted"))
            assert_that(self.served(), equal_to(before))
        self.restart("n2", with_data(self.file, *MORE))
        assert_that(self.served(), equal_to(sorted({*before, "new"})))
        assert_that([self.alarms(id) for id in IDS], equal_to([{}] * 3))

    def test_before_the_first_revision(self):
        """The file is committed when the last node has restarted, and not before."""
        self.running(founded=False)
        self.deploy()
        assert_that(self.node().committed.file, equal_to(with_data(self.file, *MORE)))

    def test_after_a_command(self):
        """Only its edits are."""
        self.running()
        self.apply(with_data(self.file, "d0", "d1", "d2", "other"))
        self.deploy()

    def test_edit_that_was_undone(self):
        """A node that missed a reload does not repeat the edit by restarting."""
        self.running()
        for id in IDS[:2]:
            self.reload(id, with_data(self.file, *MORE))
        self.apply(self.file)
        for id in IDS:
            self.restart(id, with_data(self.file, *MORE))
        assert_that(self.served(), equal_to(data_of(self.file)))

    def test_one_of_two_removes_the_other(self):
        """That node alone is not every node."""
        self.running(larger(2, 2))
        self.restart("n0", self.file | {"servers": {"n0": self.file["servers"]["n0"]}})
        assert_that(self.committed("n1"), equal_to(self.file))

    def test_beside_an_older_node(self):
        """It cannot say how it was started, so one restart must not commit anything."""
        self.running(founded=False)
        for id in IDS[1:]:
            self.patch(self.node(id)._reload, "annotate", lambda answer: answer)
        self.restart("n0", with_data(self.file, *MORE))
        assert_that(self.node("n1").committed, none())

    def test_cold_start(self):
        """A new cluster that was stopped starts with the new file, even without all nodes."""
        world = self.running(founded=False)
        for id in IDS:
            world[id].reboot()
        for id in IDS[:2]:
            self.restart(id, with_data(self.file, *MORE))
        world.run(20)
        assert_that(self.served(), equal_to(MORE))
