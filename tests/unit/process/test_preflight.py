"""Problems that keep a node from using its state directory or its control socket."""

from __future__ import annotations

import os
import shutil
import socket
import tempfile
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process.preflight import problems
from tests.support.matchers import has_entries

NOBODY = 65534


class PathTests(SynchronousTestCase):
    """The check runs as the node's user; root switches to the owner of the state directory."""

    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        self.root.chmod(0o755)
        self.state, self.run = self.root / "state", self.root / "run"
        for path in (self.state, self.run):
            path.mkdir()
        self.control = self.run / "node.sock"

    def problems(self) -> dict[str, str]:
        """Return the problems, by setting."""
        return problems(self.state, self.control)

    def leave_socket(self) -> socket.socket:
        """Bind the control socket; unless it listens, it looks like that of a killed node."""
        one = socket.socket(socket.AF_UNIX)
        self.addCleanup(one.close)
        one.bind(str(self.control))
        return one

    def test_usable_paths_pass_and_the_check_leaves_no_trace(self) -> None:
        """The paths may exist or not, and the socket may be in use or stale."""
        assert_that(self.problems(), empty())
        self.leave_socket().listen()
        assert_that(self.problems(), empty())
        self.control.unlink()
        self.leave_socket()
        assert_that(self.problems(), empty())
        assert_that(os.listdir(self.run), equal_to(["node.sock"]))
        nowhere = self.root / "not" / "yet"
        assert_that(problems(nowhere / "state", nowhere / "control"), empty())
        assert_that((self.root / "not").exists(), equal_to(False))

    def test_file_in_place_of_a_socket_or_directory_is_reported(self) -> None:
        self.control.touch()
        assert_that(self.problems(), has_entries(control=contains_string("not a socket")))
        found = problems(self.control / "state", self.control / "control")
        expected = contains_string(f"{self.control} is not a directory")
        assert_that(found, has_entries(state_dir=expected, control=expected))

    def test_paths_that_belong_to_root_are_reported(self) -> None:
        if os.geteuid() != 0:
            self.skipTest("needs root")
        os.chown(self.state, NOBODY, NOBODY)
        expected = contains_string(f"cannot write to {self.run}")
        assert_that(self.problems(), equal_to({"control": self.problems()["control"]}))
        assert_that(self.problems(), has_entries(control=expected))
        os.chown(self.run, NOBODY, NOBODY)
        assert_that(self.problems(), empty())
        (self.state / "lock").touch(0o600)
        expected = contains_string("lock belongs to a different user")
        assert_that(self.problems(), has_entries(state_dir=expected))

    def test_socket_of_a_different_user_is_reported(self) -> None:
        """In a directory like /tmp only its owner can remove a socket."""
        if os.geteuid() != 0:
            self.skipTest("needs root")
        os.chown(self.state, NOBODY, NOBODY)
        self.run.chmod(0o1777)
        left = self.leave_socket()
        self.control.chmod(0o600)
        left.listen()
        expected = contains_string("belongs to a different user: Permission denied")
        assert_that(self.problems(), has_entries(control=expected))
        left.close()
        self.control.chmod(0o666)
        expected = contains_string("stale socket of a different user")
        assert_that(self.problems(), has_entries(control=expected))
