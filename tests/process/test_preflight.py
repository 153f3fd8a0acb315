"""What keeps a node from its state directory or its control socket."""

from __future__ import annotations

import os
import shutil
import socket
import tempfile
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process.preflight import complaints
from tests.matchers import has_entries

NOBODY = 65534


class PlacesTests(SynchronousTestCase):
    """As the user that runs the node: root takes that of the state directory's owner."""

    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        self.root.chmod(0o755)
        self.state, self.run = self.root / "state", self.root / "run"
        for path in (self.state, self.run):
            path.mkdir()
        self.control = self.run / "node.sock"

    def complaints(self) -> dict[str, str]:
        return complaints(self.state, self.control)

    def leave_socket(self) -> socket.socket:
        """What a node that was killed leaves behind, unless somebody listens."""
        one = socket.socket(socket.AF_UNIX)
        self.addCleanup(one.close)
        one.bind(str(self.control))
        return one

    def test_good(self) -> None:
        """All is there, or nothing is yet, or a node runs, or was killed; no trace is left."""
        assert_that(self.complaints(), empty())
        self.leave_socket().listen()
        assert_that(self.complaints(), empty())
        self.control.unlink()
        self.leave_socket()
        assert_that(self.complaints(), empty())
        assert_that(os.listdir(self.run), equal_to(["node.sock"]))
        nowhere = self.root / "not" / "yet"
        assert_that(complaints(nowhere / "state", nowhere / "control"), empty())
        assert_that((self.root / "not").exists(), equal_to(False))

    def test_in_the_way(self) -> None:
        """Something else has the name, or a part of it."""
        self.control.touch()
        assert_that(self.complaints(), has_entries(control=contains_string("not a socket")))
        found = complaints(self.control / "state", self.control / "control")
        told = contains_string(f"{self.control} is not a directory")
        assert_that(found, has_entries(state_dir=told, control=told))

    def test_not_permitted(self) -> None:
        """The directories are root's, and the node is not."""
        if os.geteuid() != 0:
            self.skipTest("needs root")
        os.chown(self.state, NOBODY, NOBODY)
        told = contains_string(f"cannot write to {self.run}")
        assert_that(self.complaints(), equal_to({"control": self.complaints()["control"]}))
        assert_that(self.complaints(), has_entries(control=told))
        os.chown(self.run, NOBODY, NOBODY)
        assert_that(self.complaints(), empty())
        (self.state / "lock").touch(0o600)
        told = contains_string("lock belongs to a different user")
        assert_that(self.complaints(), has_entries(state_dir=told))

    def test_left_by_another(self) -> None:
        """In a directory like /tmp only its owner can remove a socket."""
        if os.geteuid() != 0:
            self.skipTest("needs root")
        os.chown(self.state, NOBODY, NOBODY)
        self.run.chmod(0o1777)
        left = self.leave_socket()
        self.control.chmod(0o600)
        left.listen()
        told = contains_string("belongs to a different user: Permission denied")
        assert_that(self.complaints(), has_entries(control=told))
        left.close()
        self.control.chmod(0o666)
        told = contains_string("stale socket of a different user")
        assert_that(self.complaints(), has_entries(control=told))
