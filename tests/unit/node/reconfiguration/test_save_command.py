"""A simulated node's side of ``flip config --save``."""

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_key,
    has_length,
    none,
)

from flip.cluster.consensus.revision import file_digest
from flip.config.validation.readable_secrets import readable_secret
from flip.simulation.host import SimulatedHost
from tests.simulated.steps import await_end
from tests.support.marks import first_tier, slow
from tests.unit.node.reconfiguration.case import data_of, with_data, with_servers
from tests.unit.node.reconfiguration.disable_case import DisableCase

MARKS = [slow]

NEW_KEY = {"key": "q3Zr8LwT1vXk5NbYc0HsJd7GmPa2UeRf9OiVt4KxWn8="}


class SaveTests(DisableCase):
    def behind(self):
        """Start a cluster, and add the data point x by a command."""
        self.running()
        self.added = with_data(self.file, *data_of(self.file), "x")
        self.apply(self.added)

    def test_note_is_gone_at_once(self):
        self.behind()
        consensus = self.node("n1").parts.consensus
        assert_that(consensus.file_note, contains_string("flip config --save"))
        self.save("n1")
        assert_that(consensus.file_note, none())

    @first_tier
    def test_first_secret_is_not_saved_in_a_readable_file(self):
        def in_new_content(host, config, content=None):
            setup = readable_secret(config, ("alert",), config.path, "chmod o-r flip.json")
            return [setup] if content else []

        self.behind()
        self.patch(SimulatedHost, "readable_secrets", in_new_content)
        assert_that(self.refused(self.save, "n1"), contains_string("chmod o-r flip.json"))

    def test_saved_change_is_no_edit_after_the_cluster_has_undone_it(self):
        self.behind()
        self.save("n1")
        self.apply(self.file)
        self.reload("n1")
        assert_that(self.committed(), equal_to(self.file))

    def test_saving_repairs_a_file_that_was_only_rewritten(self):
        self.behind()
        self.world["n1"].file = self.added
        self.world.run(10)
        self.save("n1")
        self.apply(self.file)
        self.reload("n1")
        assert_that(self.committed(), equal_to(self.file))

    def test_change_between_the_two_requests_is_kept(self):
        self.behind()
        plan = self.prepare_save("n1")
        self.apply(self.file)
        self.finish_save("n1", plan)
        self.reload("n1")
        assert_that(self.committed(), equal_to(self.file))

    def assert_undo_is_refused(self, file):
        before = self.committed()
        assert_that(self.refused(self.reload, "n1", file), contains_string("flip apply"))
        assert_that(self.committed(), equal_to(before))

    def test_reload_of_the_replaced_file_is_refused_until_it_is_applied(self):
        self.behind()
        self.save("n1")
        self.assert_undo_is_refused(self.file)
        self.apply(self.file)
        self.reload("n1")
        assert_that(self.alarms("n1"), empty())
        self.reload("n1", self.added)
        self.reload("n1", self.file)
        assert_that(self.committed(), equal_to(self.file))

    def test_restarts_do_not_commit_a_file_that_one_node_has_replaced(self):
        self.behind()
        self.save("n1")
        for id in ("n0", "n2"):
            self.reload(id, self.added)
        for id in ("n0", "n1", "n2"):
            self.restart(id, self.file)
        self.world.run(30)
        assert_that(self.committed(), equal_to(self.added))
        (alarm,) = self.node("n1").parts.alarms.active()
        assert_that(alarm.remedy, contains_string("flip apply"))
        self.assert_undo_is_refused(self.file)

    def test_replaced_file_is_refused_after_later_saves_and_edits(self):
        self.behind()
        self.save("n1")
        self.apply(self.added | {"max_packet": 1100})
        self.save("n1")
        self.save("n1")
        self.reload("n1", self.added | {"max_packet": 1000})
        self.assert_undo_is_refused(self.file)
        self.assert_undo_is_refused(self.added)

    def test_replaced_file_is_refused_with_and_without_its_dropped_edits(self):
        self.behind()
        edited = self.world["n1"].file = self.file | {"max_packet": 1100}
        self.save("n1")
        self.assert_undo_is_refused(edited)
        self.assert_undo_is_refused(self.file)

    def test_replaced_file_is_refused_after_an_interrupted_save_is_repeated(self):
        self.behind()
        self.world["n1"].file = self.prepare_save("n1")["file"]
        self.world.run(10)
        self.save("n1")
        self.assert_undo_is_refused(self.file)

    def test_replaced_file_is_refused_with_the_key_of_a_newer_key_file(self):
        self.behind()
        self.apply(self.added | NEW_KEY)
        self.save("n1")
        self.assert_undo_is_refused(self.file | NEW_KEY)

    def test_replaced_file_is_refused_if_only_the_key_was_saved(self):
        self.running()
        self.apply(self.file | NEW_KEY)
        self.save("n1")
        self.assert_undo_is_refused(self.file)

    def test_dropped_edit_can_be_restored_if_no_change_was_saved(self):
        self.running()
        edited = self.world["n1"].file = self.file | {"max_packet": 1100}
        self.save("n1")
        self.reload("n1", edited)
        assert_that(self.committed(), equal_to(edited))

    def test_value_that_was_given_up_before_the_save_can_be_edited_in_again(self):
        self.behind()
        self.apply(self.file)
        self.save("n1")
        self.reload("n1", self.added)
        assert_that(self.committed(), equal_to(self.added))

    def test_only_uncommitted_differences_are_edits(self):
        self.behind()
        self.world["n1"].file = self.file | {"max_packet": 1100}
        edits = self.prepare_save("n1")["edits"]
        assert_that(edits, contains_exactly(contains_string("max_packet")))

    def test_conflict_does_not_hide_other_edits(self):
        self.running()
        self.apply(self.file | {"max_packet": 1000})
        self.world["n1"].file = self.file | {"max_packet": 1100, "ping_timeout": 1600}
        assert_that(self.prepare_save("n1")["edits"], has_length(2))

    def test_edit_back_to_an_earlier_revision_is_found_without_state(self):
        self.behind()
        self.apply(self.added | {"max_packet": 1100})
        self.restart("n1", self.added, lose_state=True)
        self.world["n1"].file = self.file
        edits = self.prepare_save("n1")["edits"]
        assert_that(edits, contains_exactly(contains_string("x removed")))

    def test_invalid_setting_is_reported(self):
        self.behind()
        self.world["n1"].file = self.file | {"max_pakket": 1100}
        errors = self.prepare_save("n1")["errors"]
        assert_that(errors, contains_exactly(contains_string("max_pakket")))

    def test_disabled_flag_stays_out_of_the_file(self):
        self.behind()
        self.disable()
        self.save("n1")
        assert_that(self.world["n1"].file, equal_to(self.added))
        assert_that((self.reload("n1"), self.flag()), equal_to(("", True)))

    def test_edit_before_the_first_revision_is_found(self):
        self.running(founded=False)
        self.world["n1"].file = self.file | {"max_packet": 1100}
        plan = self.save("n1")
        assert_that(plan["edits"], contains_exactly(contains_string("max_packet")))
        assert_that(self.node("n1").committed, none())

    def test_node_local_edit_is_not_activated(self):
        self.behind()
        self.world["n1"].file = self.file | {"log_level": "debug"}
        assert_that(self.save("n1")["inactive"], equal_to(["log_level"]))
        assert_that(self.reload("n1"), contains_string("log_level"))

    def test_dropped_edit_no_longer_counts_towards_a_commit_by_restarts(self):
        self.running()
        edited = self.file | {"max_packet": 1100}
        self.restart("n1", edited)
        assert_that(self.alarms("n1"), has_key("config-uncommitted"))
        self.world["n1"].file = edited | {"log_level": "debug"}  # which keeps the alarm
        self.save("n1")
        self.restart("n0", edited)
        self.restart("n2", edited)
        self.world.run(15)
        assert_that(self.committed(), equal_to(self.file))

    def test_earlier_file_of_a_node_without_state_has_no_edits(self):
        self.behind()
        self.restart("n1", lose_state=True)
        assert_that(self.save("n1")["edits"], empty())
        assert_that(self.reload("n1"), equal_to(""))

    def test_save_waits_for_an_invited_node_to_join(self):
        self.behind()
        servers = self.file["servers"].items()
        addresses = {id: {"ip": server["ip"], "port": server["port"]} for id, server in servers}
        machine = self.world["n1"]
        machine.leave()
        await_end(self.world, machine, 15)
        machine.lose_disk()
        machine.file = {"key": self.file["key"], "servers": addresses}
        machine.start()
        assert_that(self.save("n1")["edits"], empty())
        assert_that(machine.file, equal_to(self.added))

    def test_node_that_no_majority_answers_refuses(self):
        self.behind()
        self.world.fault("partition")
        self.world.cut(["n1"], ["n0", "n2"])
        assert_that(self.refused(self.prepare_save, "n1"), contains_string("No majority"))

    def test_node_that_cannot_run_the_revision_refuses(self):
        self.behind()
        self.outdate("n1")
        self.apply(self.added | {"max_packet": 1100})
        assert_that(self.refused(self.prepare_save, "n1"), contains_string("not activated"))

    def test_removed_node_refuses(self):
        self.running()
        self.apply(with_servers(self.file, n2=None))
        assert_that(self.refused(self.prepare_save, "n2"), contains_string("was removed"))

    def test_node_that_needs_the_address_in_its_file_refuses(self):
        self.running()
        self.patch(SimulatedHost, "has_address", lambda host, ip: ip != "10.0.0.99")
        self.world.fault("wrong address")
        self.apply(with_servers(self.file, n1={"ip": "10.0.0.99"}), "n1", force=True)
        assert_that(self.refused(self.prepare_save, "n1"), contains_string("could not start"))

    def test_address_is_not_reverted_without_its_bind(self):
        self.running()
        moved = with_servers(self.file, n1={"ip": "10.0.0.99"})
        self.world["n1"].file = moved | {"bind": "10.0.0.99"}
        assert_that(self.refused(self.prepare_save, "n1"), contains_string("'bind'"))

    def test_edit_between_the_two_requests_is_not_taken_as_committed(self):
        self.behind()
        plan = self.prepare_save("n1")
        edited = self.added | {"max_packet": 1100}
        self.refused(self.finish_save, "n1", plan | {"seen": file_digest(edited)})
        self.refused(self.finish_save, "n1", plan | {"file": edited})
        self.reload("n1")
        assert_that(self.committed(), equal_to(edited))

    def test_base_that_cannot_be_stored_is_an_error(self):
        self.behind()
        plan = self.prepare_save("n1")
        self.world["n1"].disk.writable = False
        assert_that(self.refused(self.finish_save, "n1", plan), contains_string("cannot write"))
