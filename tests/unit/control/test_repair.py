"""A control socket whose files are deleted while the node runs."""

import socket
import stat
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from flip.control.listener import file_id
from flip.control.server import CHECK_INTERVAL, ControlService
from flip.control.socket_discovery import discover


class RepairTests(SynchronousTestCase):
    def setUp(self):
        self.root = Path(mkdtemp())  # a socket's path must be short
        self.addCleanup(rmtree, self.root)
        self.path = self.root / "run" / "control"
        self.path.parent.mkdir()
        self.path.parent.chmod(0o750)
        self.registry = self.root / "links"
        self.reactor = MemoryReactorClock()
        self.jobs = []
        self.service = ControlService(self.reactor, self.path, {}, self.registry, self.in_thread)
        self.service.startService()
        self.addCleanup(self.stop)

    def in_thread(self, work, *args):
        self.jobs.append(Deferred().addCallback(lambda _: work(*args)))
        return self.jobs[-1]

    def stop(self):
        self.service.stopService()
        self.reactor.advance(0)

    def check(self, times=1):
        for _ in range(times):
            self.reactor.advance(CHECK_INTERVAL)
            while self.jobs:
                self.jobs.pop().callback(None)
            self.reactor.advance(0)

    def discovered(self):
        return discover([self.registry], self.root.stat().st_uid).answering

    def rival(self):
        self.path.unlink()
        rival = socket.socket(socket.AF_UNIX)
        self.addCleanup(rival.close)
        rival.bind(str(self.path))
        return rival

    def freeze_during_repair(self):
        self.path.unlink()
        self.reactor.advance(CHECK_INTERVAL)
        self.jobs.pop().callback(None)

    def test_deleted_files_return_with_their_permissions(self):
        for deleted in (self.path, self.path.parent, self.registry, self.root):
            (rmtree if deleted.is_dir() else Path.unlink)(deleted)
            self.check()
            assert_that(self.discovered(), equal_to([self.path]))
            paths = self.path, self.path.parent, self.registry
            modes = [stat.S_IMODE(path.stat().st_mode) for path in paths]
            assert_that(modes, equal_to([0o600, 0o750, 0o700]))
            assert_that(self.reactor.getReaders(), has_length(1))

    def test_socket_of_a_different_node_is_neither_taken_nor_removed(self):
        rival = self.rival()
        file = file_id(self.path)
        self.check()
        rival.listen()
        self.check(3)
        self.stop()
        assert_that(file_id(self.path), equal_to(file))

    def test_path_is_taken_back_after_the_other_node_is_killed(self):
        with self.rival() as rival:
            rival.listen()
            self.check(3)
        self.check()
        assert_that(self.discovered(), equal_to([self.path]))

    def test_frozen_disk_occupies_one_thread_and_not_the_event_loop(self):
        self.freeze_during_repair()
        self.reactor.pump([CHECK_INTERVAL] * 5)
        assert_that((len(self.jobs), self.path.exists()), equal_to((1, False)))

    def test_repair_that_ends_after_the_stop_leaves_nothing(self):
        self.freeze_during_repair()
        self.stop()
        self.check()
        assert_that([*self.path.parent.iterdir(), *self.registry.iterdir()], empty())
        assert_that([*self.reactor.getReaders(), *self.reactor.getDelayedCalls()], empty())

    def test_repair_follows_a_move(self):
        self.freeze_during_repair()
        moved = self.root / "moved"
        with self.service.moving(moved):
            pass
        moved.unlink()
        self.check(2)
        assert_that((self.discovered(), self.path.exists()), equal_to(([moved], False)))
