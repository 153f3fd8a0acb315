"""Tests for `flip.reconfiguration.restart_command`, and for the state that it moves."""

import os
import socket
import sys
from pathlib import Path
from types import SimpleNamespace

import msgspec
from hamcrest import assert_that, equal_to, has_length, less_than
from twisted.internet.defer import fail
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip.errors import CannotRestart, StateDirectoryInUse
from flip.journal.disk import StateDirectory
from flip.journal.relocation import move, must_move
from flip.process.predecessor import Predecessor
from flip.reconciler.restart_ticket import RestartTicket
from flip.reconfiguration import restart_command
from flip.reconfiguration.restart_command import decode_ticket, encode_ticket


class TicketTests(SynchronousTestCase):
    def test_of_an_older_version(self):
        ticket = decode_ticket('{"deadline": 12.5, "eligible": ["ip"], "muted": null}')
        assert_that(ticket, equal_to(RestartTicket(12.5, frozenset({"ip"}))))

    def test_large(self):
        """The kernel would refuse to execute a program with so long a variable."""
        ticket = RestartTicket(1.0, memories={"large": msgspec.Raw(b'"%s"' % (b"x" * 200_000))})
        encoded = encode_ticket(ticket)
        assert_that(encoded, has_length(less_than(1000)))
        assert_that(decode_ticket(encoded), equal_to(ticket))


class ReleasedSignatureTests(SynchronousTestCase):
    def test_check_comes_first(self):
        config = SimpleNamespace(path=Path("file"), key_file=None, id="a", state_dir="state")
        parts = SimpleNamespace(config=config, reconciler=SimpleNamespace(claims=dict))
        command = restart_command.RestartCommand(
            lambda: parts, self.fail, self.fail, lambda *call: fail(CannotRestart()), None
        )
        self.failureResultOf(command({}), CannotRestart)


class RelocationTests(SynchronousTestCase):
    def setUp(self):
        self.source, self.target = Path(self.mktemp()), Path(self.mktemp())
        (self.source / "revisions").mkdir(parents=True)
        for name in ("register.json", "revisions/1", "unrelated"):
            (self.source / name).write_text("current")

    def files(self, directory):
        found = (one for one in directory.rglob("*") if one.is_file() and one.name != "lock")
        return {str(one.relative_to(directory)): one.read_text() for one in found}

    def test_outdated_state_is_set_aside(self):
        self.target.mkdir()
        (self.target / "agreement.json").write_text("old")
        move(self.source, self.target, "1")
        moved = {"register.json": "current", "revisions/1": "current"}
        assert_that(self.files(self.target), equal_to(moved | {"replaced-1/agreement.json": "old"}))
        assert_that(self.files(self.source), equal_to({"unrelated": "current"}))

    def test_directory_of_a_running_node(self):
        directory = StateDirectory(self.target)
        directory.lock()
        self.addCleanup(directory.unlock)
        self.assertRaises(StateDirectoryInUse, move, self.source, self.target, "1")

    def test_same_directory(self):
        self.target.symlink_to(self.source.absolute())
        assert not must_move(self.source, self.target)


class PredecessorTests(SynchronousTestCase):
    def setUp(self):
        if sys.platform != "linux":
            raise SkipTest("needs /proc")

    def test_sockets(self):
        """Only the daemon's own sockets are closed by its restart."""
        with socket.create_server(("127.0.0.1", 0)) as server:
            port = server.getsockname()[1]
            own, other = Predecessor(os.getpid(), "", ()), Predecessor(os.getppid(), "", ())
            assert own.frees("0.0.0.0", port)
            assert other.frees("127.0.0.2", port)
            assert not other.frees("127.0.0.1", port)
            assert not other.frees("::", port)

    def test_options(self):
        running = Predecessor(1, "", ("python", "twistd", "-n", "-l", "log", "flip", "--id=a"))
        found = [running.option("--id"), running.option("-l"), running.option("--pidfile")]
        assert_that(found, equal_to(["a", "log", None]))
