"""Tests for `flip.base.atomic_files`."""

import errno
import os
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.atomic_files import write_atomically
from flip.base.service_files import open_file


class WriteTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp())
        self.directory.mkdir()
        self.path = self.directory / "file"
        self.path.write_bytes(b"old")
        self.synced = []  # the content of the directory at each sync
        self.patch(os, "fsync", lambda descriptor: self.synced.append(self.contents()))

    def contents(self):
        return {path.name: path.read_bytes() for path in self.directory.iterdir()}

    def test_reader_of_the_old_file_is_undisturbed(self):
        with self.path.open("rb") as reader:
            write_atomically(self.path, b"new")
            assert_that(reader.read(), equal_to(b"old"))
        assert_that(self.contents(), equal_to({"file": b"new"}))
        assert_that(self.synced, empty())

    def test_durable_write_syncs_before_and_after_the_rename(self):
        write_atomically(self.path, b"new", durable=True)
        expected = [{"file": b"old", ".file.new": b"new"}, {"file": b"new"}]
        assert_that(self.synced, equal_to(expected))

    def test_opener_decides_the_mode(self):
        self.path.chmod(0o644)
        write_atomically(self.path, b"new", opener=open_file)
        assert_that(self.path.stat().st_mode & 0o777, equal_to(0o600))

    def test_leftover_of_a_killed_process_is_used_up(self):
        (self.directory / ".file.new").write_bytes(b"longer, and incomplete")
        write_atomically(self.path, b"new")
        assert_that(self.contents(), equal_to({"file": b"new"}))

    def test_failure_leaves_only_the_old_file(self):
        def refuse(*_):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

        for step in ("fsync", "replace"):
            patch = self.patch(os, step, refuse)
            self.assertRaises(OSError, write_atomically, self.path, b"new", durable=True)
            patch.restore()
            assert_that(self.contents(), equal_to({"file": b"old"}), step)
