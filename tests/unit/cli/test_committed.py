"""`flip plan` and `flip simulate` with the committed placement of a local node."""

import json
import os
import socket
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from hamcrest import assert_that, contains_string, equal_to, not_

from flip.cli import committed
from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.cluster.consensus.revision import encode, first, shared
from flip.cluster.consensus.successors import with_file
from flip.config.paths import Paths
from flip.control import client
from flip.errors import RequestRefused
from tests.simulated.scenarios.case import larger
from tests.unit.cli.case import CommandCase
from tests.unit.node.reconfiguration.case import data_of, with_data


class CommittedTests(CommandCase):
    """A command has removed the first of six data points; the file still has it."""

    def setUp(self):
        super().setUp()
        self.state = Path(self.mktemp()).resolve()
        self.state.mkdir()
        self.description = larger(3, 6, state_dir=str(self.state), control="/tmp/none")
        file = shared(self.description)
        before = first(file, dict.fromkeys(file["servers"], "disk"))
        self.revision = with_file(before, encode(before), with_data(file, *data_of(file)[1:]))
        page = AcceptorState("disk", 2, encode(self.revision), base=encode(file))
        (self.state / AGREEMENT).write_bytes(serialized(page))

    def output(self, command, *words):
        self.out.truncate(0)
        self.out.seek(0)
        assert_that(
            self.flip(command, "-c", self.write(), *words), equal_to(0), self.err.getvalue()
        )
        return self.out.getvalue()

    def owners(self, *words):
        shares = json.loads(self.output("plan", "--json", *words))["ip"]
        return {datum: id for id, data in shares.items() for datum in data}

    def test_outdated_and_updated_files_both_give_the_committed_owners(self):
        for data in (data_of(self.description), data_of(self.revision.file)):
            self.description = with_data(self.description, *data)
            assert_that(self.owners(), equal_to(self.revision.homes["ip"]))
            assert_that(self.output("plan"), contains_string("Placement: revision 2"))
        assert_that(self.owners("--file-only"), not_(equal_to(self.revision.homes["ip"])))

    def test_added_data_point_leaves_the_committed_owners_unchanged(self):
        self.description = with_data(self.description, "new", *data_of(self.revision.file))
        owners = self.owners()
        del owners["new"]
        assert_that(owners, equal_to(self.revision.homes["ip"]))

    def test_revision_with_the_same_ids_at_other_addresses_is_ignored(self):
        for server in self.description["servers"].values():
            server["ip"] = server["ip"].replace("10.", "11.")
        assert_that(self.output("plan"), contains_string("from the file alone"))

    def test_simulation_starts_with_the_committed_placement(self):
        answer = json.loads(self.output("simulate", "--duration", "5", "--json"))
        assert_that(answer["placement"], contains_string("revision 2"))
        owners = {one["datum"]: one["owners"][0] for one in answer["data"]}
        assert_that(owners, equal_to(self.revision.homes["ip"]))

    def text(self):
        return " ".join(self.output("plan").split())

    def test_plan_says_what_an_edit_of_units_starts_and_stops(self):
        system = {"type": "failover", "data": ["db"], "units": ["db.service"]}
        self.description["cluster"]["system"]["ip"] = system
        file = shared(self.description)
        revision = first(file, dict.fromkeys(file["servers"], "disk"))
        state = AcceptorState("disk", 1, encode(revision), base=encode(file))
        (self.state / AGREEMENT).write_bytes(serialized(state))
        assert_that(self.text(), not_(contains_string("Note:")))
        system["units"] = ["db.service", "backup.timer"]
        assert_that(self.text(), contains_string("starts only backup.timer"))
        system["units"] = ["backup.timer", "db.service"]
        assert_that(self.text(), contains_string("first stops db.service"))

    def use_default_state_dir(self, of_service):
        """Run as an ordinary user, whose default `state_dir` is not that of the system service."""
        del self.description["state_dir"]
        self.patch(os, "geteuid", lambda: 1234)
        self.patch(
            Paths, "_state_dir", lambda paths: self.state / "user" if paths._user else of_service
        )

    def run_node(self, journal, **answers):
        status = {"id": "n0", "config": {"path": self.write()}, "journal": {"path": journal}}
        answers["status"] = status

        def request(path, command, **fields):
            if command not in answers:
                raise RequestRefused("Unknown command")
            return answers[command]

        self.patch(committed, "answering_sockets", lambda: [Path("n0")])
        self.patch(client, "request", request)

    def test_service_user_finds_the_revision_of_the_stopped_service(self):
        self.use_default_state_dir(of_service=self.state)
        assert_that(self.owners(), equal_to(self.revision.homes["ip"]))

    def test_revision_of_a_node_with_a_different_environment_is_found(self):
        self.use_default_state_dir(of_service=self.state / "service")
        self.run_node(str(self.state / "journal.db"))
        assert_that(self.owners(), equal_to(self.revision.homes["ip"]))

    def test_database_in_memory_does_not_make_the_working_directory_a_state_dir(self):
        self.use_default_state_dir(of_service=self.state / "service")
        self.path = self.path.absolute()
        self.run_node(":memory:")
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.state)
        assert_that(self.text(), contains_string("no local node has a revision"))

    def test_edited_file_is_told_apart_from_a_node_that_does_not_answer(self):
        self.description = with_data(self.description, "new", *data_of(self.description))
        self.run_node(":memory:", config={"revision": 2, "file": self.revision.file})
        text = self.text()
        assert_that(text, contains_string("the file differs from what it runs"))
        assert_that(text, contains_string("--dry-run"))
        assert_that(text, not_(contains_string("No node")))

    def test_node_of_another_cluster_is_not_said_to_differ_from_the_file(self):
        self.run_node(
            ":memory:", config={"revision": 2, "file": json.loads(encode(self.revision.file))}
        )
        for server in self.description["servers"].values():
            server["ip"] = server["ip"].replace("10.", "11.")
        assert_that(self.text(), contains_string("No node with this configuration answers"))

    def use_join_file(self):
        del self.description["cluster"]
        servers = self.description["servers"]
        self.description["servers"] = {
            id: {"ip": server["ip"], "port": server["port"]} for id, server in servers.items()
        }

    def test_join_file_gives_the_committed_placement(self):
        self.use_join_file()
        assert_that(self.owners(), equal_to(self.revision.homes["ip"]))
        answer = json.loads(self.output("simulate", "--duration", "5", "--json"))
        assert_that(answer["placement"], contains_string("revision 2"))

    def expect_refusal(self, text, *words):
        with self.assertRaises(SystemExit) as raised:
            raise SystemExit(self.flip("plan", "-c", self.write(), *words))
        assert_that(raised.exception.code, equal_to(2))
        assert_that(self.err.getvalue(), contains_string(text))

    def test_join_file_without_a_revision_is_refused(self):
        self.use_join_file()
        self.expect_refusal("only be used to join", "--file-only")
        (self.state / AGREEMENT).unlink()
        self.expect_refusal("only be used to join")

    def test_join_file_with_hidden_state_is_refused_with_the_remedy(self):
        self.use_join_file()
        self.deny(self.state.parent)
        self.expect_refusal("with sudo")

    def deny(self, directory):
        """Make a directory unsearchable, even for root."""
        stat = os.stat

        def checked(path, **options):
            if directory in Path(path).parents:
                raise PermissionError
            return stat(path, **options)

        self.patch(os, "stat", checked)
        self.patch(os, "lstat", lambda path: checked(path, follow_symlinks=False))

    def test_hidden_state_is_not_said_to_have_no_revision(self):
        self.deny(self.state.parent)
        assert_that(self.text(), contains_string("alone; this user may not read"))

    def expect_denial(self, path):
        with patch.object(socket.socket, "connect", side_effect=PermissionError):
            text = self.text()
        assert_that(text, contains_string(f"may not open {path}, "))
        assert_that(text, contains_string("with sudo"))

    def runtime_directory(self):
        directory = TemporaryDirectory(dir="/tmp")
        self.addCleanup(directory.cleanup)
        return Path(directory.name)

    def test_forbidden_socket_is_named_with_the_remedy(self):
        control = self.runtime_directory() / "n0.sock"
        with socket.socket(socket.AF_UNIX) as stale:
            stale.bind(str(control))
        os.environ["FLIP_RUNTIME_DIR"] = str(control.parent)
        assert_that(self.text(), contains_string("No node with this configuration answers"))
        with patch.object(socket.socket, "connect", side_effect=OSError):
            assert_that(self.text(), not_(contains_string("may not open")))
        self.expect_denial(control)
        os.environ["FLIP_RUNTIME_DIR"] = ""
        self.description["control"] = str(control)
        self.expect_denial(control)

    def test_forbidden_socket_directory_is_named_with_the_remedy(self):
        directory = self.runtime_directory()
        self.deny(directory)
        os.environ["FLIP_RUNTIME_DIR"] = str(directory)
        self.expect_denial(directory)
        os.environ["FLIP_RUNTIME_DIR"] = ""
        self.description["control"] = str(directory / "{id}.sock")
        self.expect_denial(directory)
