"""Tests for `flip.control.socket_discovery`."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from shutil import rmtree
from tempfile import gettempdir, mkdtemp

from hamcrest import assert_that, empty, equal_to
from twisted.internet import reactor
from twisted.internet.defer import inlineCallbacks
from twisted.trial.unittest import SynchronousTestCase, TestCase

from flip.control.server import ControlService
from flip.control.socket_discovery import (
    VARIABLE,
    DiscoveredSockets,
    create_link,
    directories,
    discover,
)

USER = os.geteuid()


class DirectoriesTests(SynchronousTestCase):
    """The directories that hold links to control sockets."""

    def test_user_directory_is_searched_before_the_system_directory(self) -> None:
        """Without XDG_RUNTIME_DIR, the user's directory is in the temporary directory."""
        common = directories({}, 0)
        assert_that(len(common), equal_to(1))
        found = directories({"XDG_RUNTIME_DIR": "/run/user/7"}, 7)
        assert_that(found, equal_to([Path("/run/user/7/flip"), *common]))
        assert_that(directories({}, 7), equal_to([Path(gettempdir(), "flip-7"), *common]))

    def test_variable_overrides_or_disables_the_directories(self) -> None:
        assert_that(directories({VARIABLE: "/there"}, 0), equal_to([Path("/there")]))
        assert_that(directories({VARIABLE: ""}, 7), empty())


class LookTests(SynchronousTestCase):
    """Discovery of real sockets, some of them stale."""

    def setUp(self) -> None:
        self.root = Path(mkdtemp())  # short, as a socket's path must be
        self.addCleanup(rmtree, self.root)
        self.directory = self.root / "run"

    def socket(self, path: Path, *, listens: bool = True) -> Path:
        """Create a control socket; one that does not listen stands for a killed node."""
        path.parent.mkdir(exist_ok=True)
        listening = socket.socket(socket.AF_UNIX)
        self.addCleanup(listening.close)
        listening.bind(str(path))
        if listens:
            listening.listen()
        return path

    def test_missing_directory_yields_no_sockets(self) -> None:
        assert_that(discover([self.directory], USER), equal_to(DiscoveredSockets([], [])))

    def test_sockets_and_links_are_found_once_and_stale_ones_set_apart(self) -> None:
        here = self.socket(self.directory / "web1.sock")
        there = self.socket(self.root / "control")
        killed = self.socket(self.root / "killed", listens=False)
        for control in (here, there, there, killed, self.root / "gone"):
            create_link(self.directory, control)
        (self.directory / "README").touch()
        answering, silent = discover([self.directory, self.directory], USER)
        assert_that({*answering}, equal_to({here, there}))
        assert_that(silent, equal_to([killed]))
        assert_that(len(answering), equal_to(2))

    def test_adding_a_link_removes_only_dangling_links(self) -> None:
        killed = self.socket(self.root / "killed", listens=False)
        for control in (self.root / "gone", killed, self.socket(self.root / "control")):
            create_link(self.directory, control)
        left = {link.readlink() for link in self.directory.iterdir()}
        assert_that(left, equal_to({killed, self.root / "control"}))

    def test_other_users_directory_in_a_shared_parent_is_ignored(self) -> None:
        self.socket(self.directory / "web1.sock")
        self.root.chmod(0o1777)
        assert_that(len(discover([self.directory], USER).answering), equal_to(1))
        if USER == 0:  # only root can change a directory's owner
            os.chown(self.directory, 12345, -1)
            assert_that(discover([self.directory], 7), equal_to(DiscoveredSockets([], [])))


class ServiceLinkTests(TestCase):
    """The link that a node maintains."""

    @inlineCallbacks
    def test_link_follows_the_socket_and_is_removed_on_stop(self) -> object:
        root = Path(mkdtemp())
        self.addCleanup(rmtree, root)
        service = ControlService(reactor, root / "one", {}, root / "run")
        service.startService()
        assert_that(discover([root / "run"], USER).answering, equal_to([root / "one"]))
        with service.moving(root / "two"):
            pass
        assert_that(discover([root / "run"], USER).answering, equal_to([root / "two"]))
        yield service.stopService()
        assert_that([*(root / "run").iterdir()], empty())

    @inlineCallbacks
    def test_unusable_link_directory_does_not_prevent_startup(self) -> object:
        root = Path(mkdtemp())
        self.addCleanup(rmtree, root)
        (root / "run").touch()
        service = ControlService(reactor, root / "one", {}, root / "run")
        service.startService()
        assert_that((root / "one").is_socket(), equal_to(True))
        yield service.stopService()
