"""Tests for `flip.cli.installation.keygen`."""

from __future__ import annotations

import base64
import os
import stat
import sys

from hamcrest import assert_that, equal_to

from flip.cli.installation import private_files
from flip.cluster.wire.seal import stretch
from flip.config.validation.insecure_keys import is_weak
from tests.unit.cli.case import CommandCase


class KeygenTests(CommandCase):
    """The command generates keys."""

    def key(self) -> str:
        self.out.truncate(0)
        self.out.seek(0)
        assert_that(self.flip("keygen"), equal_to(0))
        return self.out.getvalue().removesuffix("\n")

    def test_keys_are_32_unique_bytes_that_need_no_stretching(self) -> None:
        keys = {self.key() for _ in range(20)}
        assert_that(len(keys), equal_to(20))
        for key in keys:
            assert_that(stretch(key), equal_to(base64.b64decode(key)))
            assert_that(len(stretch(key)), equal_to(32))

    def test_generated_key_is_not_weak(self) -> None:
        assert_that(is_weak(self.key()), equal_to(False))

    def redirected(self, mode: int) -> os.stat_result:
        """Run the command with its output in a file of this mode; return the file's status."""
        with self.path.open("w") as file:
            self.path.chmod(mode)
            self.patch(sys, "stdout", file)
            assert_that(self.flip("keygen"), equal_to(0))
        assert_that((len(self.path.read_text()), self.err.getvalue()), equal_to((45, "")))
        return self.path.stat()

    def test_output_file_becomes_private_unless_it_is_closed_to_others_already(self) -> None:
        self.patch(private_files, "service_group", lambda: None)
        for before, after in ((0o644, 0o600), (0o666, 0o600), (0o640, 0o640)):
            assert_that(stat.S_IMODE(self.redirected(before).st_mode), equal_to(after))

    def test_service_can_read_the_output_file_only_in_its_own_directory(self) -> None:
        group = 54321 if os.geteuid() == 0 else os.getegid()
        self.patch(private_files, "service_group", lambda: group)
        assert_that(stat.S_IMODE(self.redirected(0o644).st_mode), equal_to(0o600))
        self.patch(private_files, "SYSTEM_FILE", self.path.with_name("flip.json"))
        status = self.redirected(0o644)
        assert_that((stat.S_IMODE(status.st_mode), status.st_gid), equal_to((0o640, group)))
