"""The owner of what root creates in a directory of the service, which is nobody's here."""

import os
import pwd
import socket
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, empty, equal_to, has_items
from twisted.internet import reactor
from twisted.trial.unittest import TestCase

from flip.base import service_files
from flip.base.service_files import hand_over_socket, make_directory, open_file
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.journal.disk import AGREEMENT, StateDirectory
from flip.cluster.journal.relocation import move
from flip.cluster.journal.store import Store
from flip.control.server import ControlService
from flip.guard.device import LinuxWatchdog
from flip.guard.fence import Arming
from flip.guard.lock import GuardLock
from flip.process.programs.running_hooks import RunningHooks


class RootTests(TestCase):
    def setUp(self):
        if os.geteuid() != 0:
            self.skipTest("needs root")
        self.patch(service_files, "ACCOUNT", "nobody")
        self.user = pwd.getpwnam("nobody").pw_uid
        temporary = TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.outside = Path(temporary.name)
        self.home = self.outside / "flip"
        self.home.mkdir()
        os.chown(self.home, self.user, -1)

    def foreign(self):
        """Return the names of the entries that do not belong to the service."""
        return [path.name for path in self.home.rglob("*") if path.lstat().st_uid != self.user]

    def test_all_state_belongs_to_the_service(self):
        state = self.home / "nodes" / "web1"
        disk = StateDirectory(state)
        disk.lock()
        self.addCleanup(disk.unlock)
        self.addCleanup(Store(disk.connect()).close)
        disk.save(b"{}", AGREEMENT)
        disk.mark_stale()
        RevisionHistory(state / "revisions", None)._write(1, b"{}")
        RunningHooks(state / "hooks").add(os.getpid())
        LinuxWatchdog(str(state)).record(Arming("unused", frozenset()))
        guard = GuardLock(str(state / "guard"), self.fail, None)
        guard.take()
        self.addCleanup(os.close, guard._fd)
        assert_that(os.listdir(state), has_items("journal.sqlite-wal", "hooks", "guard"))
        assert_that(self.foreign(), empty())

    def test_directory_for_records_in_memory_belongs_to_the_service(self):
        service_files.make_directory_like(self.outside / "records", self.home)
        assert_that((self.outside / "records").stat().st_uid, equal_to(self.user))

    def test_moved_state_belongs_to_the_service_and_keeps_its_dates(self):
        revision = self.outside / "revisions" / "1.json"
        revision.parent.mkdir()
        revision.write_text("{}")
        os.utime(revision, (1000, 1000))
        move(self.outside, self.home / "web1", "now")
        assert_that((self.home / "web1/revisions/1.json").stat().st_mtime, equal_to(1000))
        assert_that(self.foreign(), empty())

    def test_control_socket_belongs_to_the_service(self):
        control = ControlService(reactor, self.home / "run" / "web1.sock", {})
        control.startService()
        self.addCleanup(control.stopService)
        assert_that(self.foreign(), empty())

    def test_other_users_get_nothing(self):
        os.chown(self.home, self.user - 1, -1)
        os.close(open_file(self.home / "lock", os.O_RDWR))
        make_directory(self.home / "web1")
        assert_that({path.stat().st_uid for path in self.home.iterdir()}, equal_to({0}))

    def test_link_to_a_file_is_not_followed(self):
        target = self.outside / "file"
        target.write_text("intact")
        (self.home / "lock").symlink_to(target)
        self.assertRaises(OSError, open_file, self.home / "lock", os.O_WRONLY | os.O_TRUNC)
        assert_that(target.read_text(), equal_to("intact"))

    def test_existing_file_keeps_its_owner(self):
        file = self.home / "lock"
        file.touch()
        os.close(open_file(file, os.O_RDWR))
        hand_over_socket(file)
        assert_that(file.stat().st_uid, equal_to(0))

    def test_nothing_changes_its_owner_through_a_link_to_a_directory(self):
        link = self.home / "web1"
        link.symlink_to(self.outside)
        make_directory(link)
        os.close(open_file(link / "lock", os.O_RDWR))
        assert_that({link.stat().st_uid, (link / "lock").stat().st_uid}, equal_to({0}))

    def test_linked_socket_keeps_its_owner(self):
        target = self.outside / "other.sock"
        with socket.socket(socket.AF_UNIX) as other:
            other.bind(str(target))
        for create in (os.symlink, os.link):
            link = self.home / create.__name__
            create(target, link)
            hand_over_socket(link)
            assert_that(target.stat().st_uid, equal_to(0))
