"""Discovery of the local node by commands that do not name one."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, matches_regexp

import flip.control.client
from flip.cli import command_line
from flip.cli.arguments import control_socket
from flip.config import identity, paths
from flip.control.socket_discovery import VARIABLE
from flip.errors import ControlUnavailable
from tests.unit.cli.case import CommandCase


class StoppedTests(CommandCase):
    """A host that has a configuration, but no running node."""

    def setUp(self) -> None:
        super().setUp()
        self.directory = Path(mkdtemp())
        self.addCleanup(rmtree, self.directory)
        os.environ[VARIABLE] = str(self.directory)
        self.path = paths.SYSTEM_FILE
        self.path.parent.mkdir()
        self.write()

    def test_stopped_node_is_reported_with_a_systemctl_hint(self) -> None:
        assert_that((self.flip("status"), self.flip("health")), equal_to((2, 3)))
        for stream in (self.err, self.out):
            assert_that(stream.getvalue(), matches_regexp("flip is not running.*systemctl status"))

    def test_killed_node_is_reported_with_a_systemctl_hint(self) -> None:
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(self.directory / "web1.sock"))
        assert_that((self.flip("status"), self.flip("health")), equal_to((1, 2)))
        for stream in (self.err, self.out):
            assert_that(stream.getvalue(), contains_string("systemctl status flip"))

    def test_check_and_plan_read_the_system_file_by_default(self) -> None:
        assert_that((self.flip("check"), self.flip("plan")), equal_to((0, 0)))


class RunningTests(CommandCase):
    """`flip retry` selects among the running nodes."""

    def setUp(self) -> None:
        super().setUp()
        self.directory = Path(mkdtemp())  # socket paths are limited in length
        self.addCleanup(rmtree, self.directory)
        os.environ[VARIABLE] = str(self.directory)
        self.ids: dict[str, str] = {}
        self.files: dict[str, str] = {}
        self.contacted: list[str] = []
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: Path, command: str, **_: Any) -> Any:
        """Return the answer of the fake node behind a socket."""
        if command != "status":
            self.contacted.append(path.name)
            return None
        if not self.ids[path.name]:
            raise ControlUnavailable("No answer.") from TimeoutError()
        file = self.files.get(path.name, f"/etc/{path.name}.json")
        return {"id": self.ids[path.name], "config": {"path": file}}

    def run_node(self, name: str, id: str) -> None:
        """Listen on a control socket for a fake node."""
        listening = socket.socket(socket.AF_UNIX)
        self.addCleanup(listening.close)
        listening.bind(str(self.directory / f"{name}.sock"))
        listening.listen()
        self.ids[f"{name}.sock"] = id

    def test_only_running_node_is_selected(self) -> None:
        self.run_node("a", "web1")
        assert_that(self.flip("retry"), equal_to(0))
        assert_that(self.contacted, equal_to(["a.sock"]))

    def test_no_running_node_is_an_error_with_a_remedy(self) -> None:
        assert_that(self.flip("retry"), equal_to(2))
        assert_that(self.err.getvalue(), matches_regexp("^No node (is running )?on this host"))
        assert_that(self.err.getvalue(), contains_string("-c FILE"))

    def test_several_running_nodes_are_listed_and_one_must_be_named(self) -> None:
        for name, id in (("a", "web1"), ("b", "web2"), ("c", "web2"), ("d", "")):
            self.run_node(name, id)
        assert_that(self.flip("retry"), equal_to(2))
        errors = self.err.getvalue()
        assert_that(errors, contains_string("Several nodes are running on this host"))
        assert_that(errors, contains_string("  --id web1    (/etc/a.sock.json)"))
        assert_that(errors, contains_string(f"  --socket {self.directory}/c.sock    (/etc/c"))
        assert_that(
            errors, contains_string(f"  --socket {self.directory}/d.sock    (status unavailable)")
        )
        assert_that(self.flip("retry", "--id", "web1"), equal_to(0))
        os.environ["FLIP_ID"] = "web1"
        assert_that(self.flip("retry"), equal_to(0))
        assert_that(self.contacted, equal_to(["a.sock", "a.sock"]))

    def test_id_that_is_not_running_does_not_select_another_node(self) -> None:
        self.run_node("a", "web1")
        assert_that(self.flip("retry", "--id", "web9"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("web9 is not running on this host"))
        assert_that(self.contacted, equal_to([]))

    def test_id_does_not_select_another_node_behind_the_socket_in_the_file(self) -> None:
        self.description["control"] = str(self.directory / "a.sock")
        self.run_node("a", "flip1")
        for command, id in (("retry", "flip2"), ("retry", "web9"), ("reload", "flip2")):
            assert_that(self.flip(command, "-c", self.write(), "--id", id), equal_to(2))
            assert_that(self.err.getvalue(), contains_string(f"flip1, not {id}"))
        os.environ["FLIP_ID"] = "flip2"
        assert_that(self.flip("retry", "-c", self.write()), equal_to(2))
        assert_that(self.flip("retry", "-c", self.write(), "--id", "flip1"), equal_to(0))
        assert_that(self.contacted, equal_to(["a.sock"]))

    def test_hung_node_is_critical_and_gets_no_command_for_an_id(self) -> None:
        self.run_node("a", "")
        assert_that(self.flip("health", "--id", "web1"), equal_to(2))
        assert_that(self.flip("retry", "--id", "web1"), equal_to(1))
        self.description["control"] = str(self.directory / "a.sock")
        assert_that(self.flip("retry", "-c", self.write(), "--id", "flip1"), equal_to(1))
        assert_that(self.contacted, equal_to([]))

    def test_killed_node_is_selected_only_by_its_id(self) -> None:
        self.run_node("web2", "web2")
        with socket.socket(socket.AF_UNIX) as dead:
            dead.bind(str(self.directory / "web1.sock"))
        self.ids["web1.sock"] = ""
        self.flip("retry", "--id", "web1")
        self.flip("retry")
        assert_that(self.contacted, equal_to(["web1.sock", "web2.sock"]))

    def test_file_without_an_id_selects_its_running_server(self) -> None:
        self.description["control"] = "/nowhere/{id}"
        del self.description["id"]
        first, *_ = self.description["servers"]
        self.run_node("a", first)
        self.run_node("b", "of another cluster")
        assert_that(self.flip("retry", "-c", self.write()), equal_to(0))
        assert_that(self.contacted, equal_to([first]))

    def test_file_selects_its_node_although_that_listens_on_a_different_path(self) -> None:
        """The default path depends on the user and the environment, and `control` can be edited."""
        self.description |= {"control": "/nowhere/{id}", "id": "flip1"}
        file = self.write()
        for name, id in (("other-cluster", "flip1"), ("peer", "flip2"), ("wanted", "flip1")):
            self.run_node(name, id)
        self.files = dict.fromkeys(("peer.sock", "wanted.sock"), os.path.abspath(file))
        for command in ("retry", "reload"):
            args = command_line().parse_args([command, "-c", file])
            assert_that(control_socket(args).name, equal_to("wanted.sock"), command)

    def selected_by_file(self, *running: str) -> list[str]:
        """Return the socket that ``-c`` selects, if the server flip1 matches this host."""
        self.patch(identity, "is_local", lambda ip: False)
        self.patch(socket, "gethostname", lambda: "flip1")
        self.description["control"] = str(self.directory / "{id}.sock")
        for id in self.description["servers"]:
            self.run_node(id, id if id in running else "")
        self.flip("retry", "-c", self.write())
        return self.contacted

    def test_running_server_overrides_the_one_that_matches_the_host(self) -> None:
        del self.description["id"]
        assert_that(self.selected_by_file("flip2"), equal_to(["flip2.sock"]))

    def test_invalid_file_selects_the_server_that_matches_the_host(self) -> None:
        del self.description["id"]
        self.description["quorum"] = "many"
        assert_that(self.selected_by_file("flip2"), equal_to(["flip1.sock"]))

    def test_several_running_servers_do_not_override_the_one_that_matches_the_host(self) -> None:
        del self.description["id"]
        assert_that(self.selected_by_file("flip", "flip2"), equal_to(["flip1.sock"]))

    def test_id_in_the_file_overrides_the_running_server(self) -> None:
        self.description["id"] = "flip"
        assert_that(self.selected_by_file("flip2"), equal_to(["flip.sock"]))
