"""Committing the edits of a file by reload or restart, on simulated nodes."""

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
    string_contains_in_order,
)

from flip.cluster.consensus.acceptor_store import AGREEMENT, read
from flip.cluster.consensus.history import MOST
from flip.cluster.consensus.revision import file_digest
from flip.monitoring.reports.status import status
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.steps import cut_all
from tests.support import phrases
from tests.support.marks import first_tier, slow
from tests.unit.node.reconfiguration.case import ReconfigurationCase, data_of, with_data

MARKS = [slow, first_tier]

IDS = ("n0", "n1", "n2")
MORE = ["d0", "d1", "d2", "new"]


def downgrade(machine, file):
    """Rewrite a machine's consensus state as the previous release stored it."""
    page = msgspec.to_builtins(read(machine.disk.saved[AGREEMENT], str))
    del page["base"]
    machine.disk.saved[AGREEMENT] = msgspec.json.encode(page | {"own_file": file_digest(file)})


class ReloadTests(ReconfigurationCase):
    def test_reload_commits_its_edit_and_keeps_applied_changes(self):
        self.running()
        self.apply(with_data(self.file, *MORE), "n1")
        report = self.reload("n0", self.file | {"ping_timeout": 1600})
        assert_that(report, all_of(contains_string("committed"), contains_string("is behind")))
        expected = with_data(self.file, *MORE) | {"ping_timeout": 1600}
        assert_that(self.committed("n2"), equal_to(expected))

    def test_outdated_file_is_a_note_that_clears_without_a_reload(self):
        world = self.running(larger(3, 3) | {"key": "not from the manual"})
        self.apply(with_data(self.file, *MORE))
        found = status(self.node("n1").parts)
        assert_that(found["config"]["notes"][0], contains_string("new added"))
        assert_that(found["troubles"], equal_to([]))
        world["n1"].file = with_data(self.file, *MORE)
        world.run(5)
        assert_that(status(self.node("n1").parts)["config"]["notes"], equal_to([]))

    def test_reloading_an_earlier_file_reverts_the_change(self):
        self.running()
        for file in (with_data(self.file, "d1"), self.file):
            for id in IDS:
                self.reload(id, file)
            assert_that(self.served(), equal_to(data_of(file)))

    def test_reloading_an_earlier_file_reverts_an_applied_file(self):
        world = self.running()
        world["n0"].file = with_data(self.file, *MORE)
        self.apply(world["n0"].file)
        self.reload("n0", self.file)
        assert_that(self.served(), equal_to(data_of(self.file)))

    def test_conflict_changes_nothing_and_raises_an_alarm_until_undone(self):
        world = self.running()
        self.apply(self.file | {"ping_timeout": 1400})
        edited = self.file | {"ping_timeout": 1600, "log_level": "debug"}
        values = string_contains_in_order("ping_timeout: 1600", "file", "1400", "cluster")
        assert_that(
            self.refused(self.reload, "n1", edited), all_of(values, contains_string("flip apply"))
        )
        world.run(2)
        assert_that(self.node("n1").config.log_level, equal_to("info"))
        assert_that(self.alarms("n1"), has_key("config-uncommitted"))
        world["n1"].file = self.file
        world.run(2)
        assert_that(self.alarms("n1"), equal_to({}))

    def test_edit_that_is_invalid_only_when_merged_is_a_conflict(self):
        self.running()
        self.apply(with_data(self.file, ["d0", "new"], "d1", "d2"))
        error = self.refused(self.reload, "n1", with_data(self.file, *MORE))
        assert_that(error, all_of(contains_string("conflict"), contains_string('"new"')))

    def test_isolated_node_does_not_acknowledge_an_already_committed_edit(self):
        """Its revision may be outdated."""
        world = self.running()
        self.apply(with_data(self.file, *MORE))
        world.cut(["n2"], ["n0", "n1"])
        world.run(5)
        self.apply(self.file)
        more = with_data(self.file, *MORE)
        assert_that(self.apply(more, "n2")["outcome"], equal_to("unchanged"))
        assert_that(self.refused(self.reload, "n2", more), contains_string("Too few"))
        world.heal()
        world.run(10)
        assert_that(self.refused(self.reload, "n2"), contains_string("undone"))

    def test_node_without_state_must_match_the_cluster_before_it_edits(self):
        self.running()
        self.apply(with_data(self.file, *MORE))
        self.restart("n2", self.file | {"ping_timeout": 1600}, lose_state=True)
        assert_that(self.alarms("n2"), has_key("config-uncommitted"))
        assert_that(self.refused(self.reload, "n2"), contains_string("earlier version"))
        self.reload("n2", self.committed())
        self.reload("n2", self.committed() | {"ping_timeout": 1600})
        assert_that(self.committed(), has_entry("ping_timeout", 1600))
        assert_that(self.served(), equal_to(MORE))

    def test_digest_from_an_older_release_identifies_an_unedited_file(self):
        world = self.running()
        self.apply(with_data(self.file, "d0"))
        self.apply(with_data(self.file, *MORE))
        edited = self.file | {"ping_timeout": 1600}
        for id, file in (("n1", self.file), ("n2", edited)):
            world[id].kill()
            downgrade(world[id], self.file)
            self.restart(id, file)
        assert_that(self.refused(self.reload, "n2"), contains_string("earlier version"))
        self.reload("n1", edited)
        assert_that(self.committed(), equal_to(with_data(edited, *MORE)))

    def test_digest_from_an_older_release_identifies_the_committed_file(self):
        world = self.running()
        world["n1"].kill()
        downgrade(world["n1"], self.file)
        self.restart("n1", self.file | {"ping_timeout": 1600})
        self.reload("n1")
        assert_that(self.committed(), has_entry("ping_timeout", 1600))

    def test_node_local_settings_change_only_by_reload_and_need_no_quorum(self):
        world = self.running()
        world["n1"].file = self.file | {"log_level": "debug"}
        answer = self.apply(self.file | {"ping_timeout": 1600, "log_level": "warn"})
        assert_that(answer["ignored"], equal_to(["log_level"]))
        assert_that(self.node("n1").config.log_level, equal_to("info"))
        cut_all(world)
        self.reload("n1")
        assert_that(self.node("n1").config.log_level, equal_to("debug"))

    def test_schema_link_is_neither_committed_nor_reported(self):
        self.running()
        linked = self.file | {"$schema": "flip.schema.json"}
        assert_that(self.reload("n1"), equal_to(self.reload("n1", linked)))
        answer = self.apply(linked | {"ping_timeout": 1600})
        assert_that((answer["outcome"], answer["ignored"]), equal_to(("decided", [])))
        self.assertNotIn("$schema", self.committed())


class UndoneTests(ReconfigurationCase):
    """A host that reloads late does not commit an edit that was rolled back."""

    def undone(self, edited):
        self.reload("n0", edited)
        self.apply(self.file, force=True)

    def test_late_reload_of_any_undone_edit_is_a_conflict(self):
        """This also holds together with a new edit."""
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
                assert_that(self.refused(self.reload, "n1", late), contains_string("undone"))
            assert_that(self.committed(), equal_to(self.file))
            for id in IDS:
                self.reload(id, self.file)

    def test_undone_edit_deployed_before_the_first_reload_is_a_conflict(self):
        """The base has followed the file, but the reload must not report success."""
        world = self.running()
        edited = world["n1"].file = world["n2"].file = with_data(self.file, *MORE)
        self.undone(edited)
        for late in (edited, edited, edited | {"max_packet": 1000}):
            assert_that(self.refused(self.reload, "n1", late), contains_string("undone"))
        assert_that(self.committed(), equal_to(self.file))
        self.reload("n1", self.file)
        self.apply(edited)
        self.reload("n2")

    def test_only_a_reload_before_the_rollback_avoids_the_conflict(self):
        """A restart does not count as that reload."""
        world = self.running()
        edited = world["n1"].file = world["n2"].file = with_data(self.file, *MORE)
        self.reload("n0", edited)
        self.reload("n2")
        self.apply(self.file, force=True)
        self.restart("n1")
        assert_that(self.refused(self.reload, "n1"), contains_string("undone"))
        assert_that(self.reload("n2"), contains_string("is behind"))

    def test_undone_edit_is_refused_after_it_has_left_the_history(self):
        """The node was offline during both revisions."""
        world = self.running()
        world["n2"].reboot()
        world.run(5)
        self.apply(with_data(self.file, *MORE))
        for size in range(1000, 1000 + MOST + 1):
            self.apply(self.file | {"max_packet": size})
        self.restart("n2")
        error = self.refused(self.reload, "n2", with_data(self.file, *MORE))
        assert_that(error, contains_string("revision 4 has undone"))

    def test_restarting_all_nodes_does_not_overrule_a_rollback(self):
        self.running()
        self.apply(with_data(self.file, *MORE))
        self.apply(self.file)
        for id in IDS:
            self.restart(id, with_data(self.file, *MORE))
        assert_that(self.committed(), equal_to(self.file))
        assert_that(self.alarms("n0"), has_key("config-uncommitted"))

    def test_reloading_an_earlier_file_does_not_permit_the_undone_edit(self):
        self.running()
        first = self.file = self.file | {"ping_timeout": 1600}
        self.reload("n0", first)
        self.undone(with_data(first, *MORE))
        self.reload("n1", first)
        self.refused(self.reload, "n1", with_data(first, *MORE))

    def test_host_that_followed_the_rollback_may_repeat_the_edit(self):
        """Any host may make a different edit."""
        self.running()
        edited = self.file | {"ping_timeout": 1600}
        for file in (edited, self.file):
            for id in IDS[:2]:
                self.reload(id, file)
        assert_that(self.reload("n1", edited), contains_string(phrases.COMMITTED))
        self.apply(self.file)
        self.reload("n2", self.file | {"ping_timeout": 1700})
        assert_that(self.committed(), has_entry("ping_timeout", 1700))


class RedeploymentTests(ReconfigurationCase):
    """A rollout reaches only n0, and is rolled back with the former file."""

    def roll_back(self, *ids):
        edited = with_data(self.file, *MORE)
        self.reload("n0", edited)
        for id in ids:
            self.reload(id, self.file)
        return edited

    def test_any_host_accepts_the_file_again(self):
        for reloaded in (IDS, ["n0"]):
            self.running()
            edited = self.roll_back(*reloaded)
            assert_that(self.reload("n1", edited), contains_string(phrases.COMMITTED))
            for id in IDS:
                self.reload(id, edited)
                assert_that(self.alarms(id), equal_to({}))
            assert_that(self.served(), equal_to(MORE))

    def test_host_that_got_the_file_but_no_rollback_commits_it_again(self):
        world = self.running()
        world["n1"].file = with_data(self.file, *MORE)
        self.roll_back("n0")
        assert_that(self.reload("n1"), contains_string(phrases.COMMITTED))
        assert_that(self.served(), equal_to(MORE))

    def test_restarts_commit_the_file_again(self):
        self.running()
        edited = self.roll_back("n0")
        for id in reversed(IDS):
            self.restart(id, edited)
        assert_that(self.committed(), equal_to(edited))

    def test_later_rollback_by_a_command_stands(self):
        self.running()
        edited = self.roll_back("n0")
        self.reload("n1", edited)
        self.apply(self.file)
        assert_that(self.refused(self.reload, "n2", edited), contains_string("undone"))


class NewClusterTests(ReconfigurationCase):
    def test_first_reload_commits_for_all_nodes_and_moves_nothing(self):
        world = self.running(larger(3, 6), founded=False)
        before = holdings(world)
        self.reload("n1", with_data(self.file, "new", *data_of(self.file)))
        assert_that({id: held - {"new"} for id, held in holdings(world).items()}, equal_to(before))
        assert_that(self.committed("n2"), equal_to(world["n1"].file))

    def test_reload_is_local_while_a_node_has_never_started(self):
        """The report gives the reason, and an alarm lasts until the peers are reloaded."""
        world = self.incomplete()
        edited = self.file | {"ping_timeout": 1600}
        report = self.reload("n0", edited)
        assert_that(
            report, all_of(contains_string(phrases.LOCAL_ONLY), contains_string("n2: unreachable"))
        )
        assert_that(self.alarms("n0"), has_entry("config-mismatch", contains_string("n1")))
        self.reload("n1", edited)
        world.run(15)
        assert_that(self.alarms("n0"), not_(has_key("config-mismatch")))

    def test_last_local_reload_reports_that_all_nodes_match(self):
        self.incomplete()
        edited = self.file | {"ping_timeout": 1600}
        for id in IDS[:2]:
            self.reload(id, edited)
        self.restart("n2")
        assert_that(self.reload("n2", edited), contains_string("all nodes run this file"))

    def test_no_revision_is_committed_while_files_differ_by_host(self):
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

    def test_rolling_restart_commits_the_first_revision_at_the_last_node(self):
        self.running(founded=False)
        self.deploy()
        assert_that(self.node().committed.file, equal_to(with_data(self.file, *MORE)))

    def test_rolling_restart_commits_its_edit_and_keeps_applied_changes(self):
        self.running()
        self.apply(with_data(self.file, "d0", "d1", "d2", "other"))
        self.deploy()

    def test_node_that_missed_a_reload_does_not_redo_it_by_restarting(self):
        self.running()
        for id in IDS[:2]:
            self.reload(id, with_data(self.file, *MORE))
        self.apply(self.file)
        for id in IDS:
            self.restart(id, with_data(self.file, *MORE))
        assert_that(self.served(), equal_to(data_of(self.file)))

    def test_one_of_two_nodes_cannot_remove_the_other_by_restarting(self):
        self.running(larger(2, 2))
        self.restart("n0", self.file | {"servers": {"n0": self.file["servers"]["n0"]}})
        assert_that(self.committed("n1"), equal_to(self.file))

    def test_one_restart_commits_nothing_if_no_peer_reports_its_file(self):
        self.running(founded=False)
        for id in IDS[1:]:
            self.patch(self.node(id).parts.reload, "annotate", lambda answer: answer)
        self.restart("n0", with_data(self.file, *MORE))
        assert_that(self.node("n1").committed, none())

    def test_cold_start_uses_the_new_file_without_all_nodes(self):
        world = self.running(founded=False)
        for id in IDS:
            world[id].reboot()
        for id in IDS[:2]:
            self.restart(id, with_data(self.file, *MORE))
        world.run(20)
        assert_that(self.served(), equal_to(MORE))
