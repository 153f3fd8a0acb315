"""Tests for `flip key --save`."""

import errno
import io
import json
import os
import stat
import sys
from contextlib import redirect_stdout

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SkipTest

import flip.control.client
from flip.cli.installation import private_files
from flip.config import paths
from tests.cli.case import CommandCase

INLINE = """\
// "key": "a comment"\r
{"servers": {"key": {"key": "}"}}, /* "key" */ "key" /* : */ : %s, # caf\u00e9\r
 "cluster": {},}
"""
USER, GROUP = 1234, 2345


class SaveCase(CommandCase):
    """A node whose file names flip.key, in a cluster that has rotated its key."""

    def setUp(self):
        super().setUp()
        self.file = paths.SYSTEM_FILE
        self.file.parent.mkdir()
        self.key, self.socket = self.file.with_name("flip.key"), self.file.with_name("socket")
        self.configure(key_file="flip.key")
        self.key.write_text("old\n")
        self.socket.touch()
        self.keys, self.outcomes, self.loaded = ["new"], ["in force"], None
        self.patch(flip.control.client, "request", self.answer)
        self.patch(private_files, "service_group", lambda: None)

    def configure(self, **settings):
        self.file.write_text(json.dumps({"servers": {}, **settings}))

    def answer(self, path, command, **request):
        if command == "status":
            return {"config": {"path": str(self.file)}}
        if command == "config":
            return {
                "file": {"key": self.keys[0]},
                "key_file": self.loaded,
                "revision": 1,
                "seen": "that file",
            }
        assert request["dry"]
        if len(self.outcomes) == 1:
            return {"outcome": self.outcomes[0]}
        del self.keys[0]
        return {"outcome": self.outcomes.pop(0)}

    def save(self, *words):
        return self.flip("key", "--save", "--socket", str(self.socket), *words)

    def piped(self, text, *words):
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
        return self.flip("key", "--save", "--stdin", *words)

    def contents(self):
        return {one: one.read_bytes() for one in self.file.parent.iterdir() if one.is_file()}

    def assert_refused(self, reason, command=None, status=1):
        before = self.contents()
        assert_that(((command or self.save)(), self.contents()), equal_to((status, before)))
        assert_that(self.err.getvalue(), contains_string(reason))


class PlaceTests(SaveCase):
    """What is written, and where."""

    def test_key_file_that_the_file_names_now_is_created(self):
        self.configure(key_file="other")
        self.loaded = str(self.key)
        assert_that(self.save("--json"), equal_to(0))
        other = self.file.with_name("other")
        assert_that(json.loads(self.out.getvalue()), equal_to({"path": str(other)}))
        assert_that((other.read_text(), self.key.read_text()), equal_to(("new\n", "old\n")))
        assert_that(stat.S_IMODE(other.stat().st_mode), equal_to(0o600))

    def test_no_file_is_named_after_a_key(self):
        for key in (self.keys[0], "A" * 43 + "="):
            self.configure(key_file=key)
            self.assert_refused("a key, not a path")

    def test_link_stays_and_its_target_is_replaced(self):
        target = self.key.rename(self.key.with_name("target"))
        self.key.symlink_to(target.name)
        assert_that(self.save(), equal_to(0))
        assert_that((self.key.is_symlink(), target.read_text()), equal_to((True, "new\n")))

    def test_home_directory_is_that_of_the_node(self):
        self.configure(key_file="~/flip.key")
        self.assert_refused("depends on the user")
        self.loaded = str(self.key)
        assert_that((self.save(), self.key.read_text()), equal_to((0, "new\n")))

    def test_inline_key_is_replaced_and_every_other_byte_stays(self):
        for encoding in ("utf-8", "utf-8-sig", "utf-16"):
            for old, new in (('"old"', "new"), ('["a", "b",]', 'n"w'), ('"old"', ["a", "b"])):
                self.file.write_bytes((INLINE % old).encode(encoding))
                self.keys = [new]
                assert_that(self.save(), equal_to(0), self.err.getvalue())
                expected = (INLINE % json.dumps(new)).encode(encoding)
                assert_that(self.file.read_bytes(), equal_to(expected))

    def test_piped_key_needs_no_node(self):
        self.patch(flip.control.client, "request", None)
        assert_that((self.piped(" one\r\ntwo"), self.key.read_text()), equal_to((0, "one\ntwo\n")))

    def test_rotation_that_the_node_had_missed_is_saved(self):
        self.keys, self.outcomes = ["old", "newer"], ["overtaken", "in force"]
        assert_that((self.save(), self.key.read_text()), equal_to((0, "newer\n")))


class RedirectionTests(SaveCase):
    """Commands that print the key into a file of the shell."""

    def warns(self, mode, *words):
        self.err.seek(0)
        self.err.truncate()
        with self.key.open("w") as file, redirect_stdout(file):
            self.key.chmod(mode)
            assert_that(self.flip(*words), equal_to(0))
        return "world-readable" in self.err.getvalue()

    def test_webhook_causes_a_warning_although_the_key_is_omitted(self):
        file = {"key": "secret", "alert": {"webhook": "http://127.0.0.1/token"}}
        answer = {"file": file, "revision": 1, "key_file": "cluster.key"}
        self.patch(flip.control.client, "request", lambda *_, **__: answer)
        assert self.warns(0o644, "config", "--socket", str(self.socket))
        assert "alert.webhook is a secret" in self.err.getvalue()

    def test_only_a_world_readable_file_causes_a_warning(self):
        node = "--socket", str(self.socket)
        for words in (("key", "--show", *node), ("config", *node)):
            found = [self.warns(mode, *words) for mode in (0o644, 0o640)]
            assert_that(found, equal_to([True, False]), words[0])

    def test_configuration_without_the_key_causes_none(self):
        self.loaded = str(self.key)
        assert_that(self.warns(0o644, "config", "--socket", str(self.socket)), equal_to(False))


class RefusalTests(SaveCase):
    """Nothing changes unless the node would read the right key afterwards."""

    def test_key_that_no_majority_confirms_is_refused(self):
        self.keys, self.outcomes = ["old", "new"], ["unchanged", "in force"]  # it asks only once
        self.assert_refused("No majority")

    def test_empty_pipe_from_a_failed_command_is_refused(self):
        self.assert_refused("expected a key", lambda: self.piped("\n"), 2)

    def test_options_that_would_be_ignored_are_refused(self):
        self.assert_refused("no --dry-run", lambda: self.save("--dry-run"), 2)
        self.assert_refused("with -c", lambda: self.piped("new", "--socket", "x"), 2)
        self.assert_refused("only with --save", lambda: self.flip("key", "--rotate", "--stdin"), 2)

    def test_key_that_would_be_read_differently_is_refused(self):
        self.keys = ["padded "]
        self.assert_refused("cannot hold")

    def test_file_without_one_place_for_the_key_is_refused(self):
        os.mkfifo(self.file.with_name("fifo"))
        for text, reason in (
            ('{"key": "of a different program"}', 'no "servers"'),
            ('{"servers": {}}', "exactly one"),
            ('{"servers": {}, "key": "a", "key": "b"}', "exactly one"),
            ('{"servers": {}, "key": "a", "key_file": "flip.key"}', "both"),
            ('{"servers": {}, "key_file": 1}', "not a path"),
            ('{"servers": {}, "key_file": "fifo"}', "not a regular file"),
            ('{"servers": {}, "key_file": "no/such"}', "No such file"),
        ):
            self.file.write_text(text)
            self.assert_refused(reason)

    def test_full_disk_leaves_the_old_key_and_no_other_file(self):
        def fsync(descriptor):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

        self.patch(os, "fsync", fsync)
        self.assert_refused("No space left")


class AccessTests(SaveCase):
    """The owner, group and mode."""

    def access(self):
        found = self.key.stat()
        return found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)

    def need_root(self):
        if os.geteuid() != 0:
            raise SkipTest("only root can give files to other users")

    def test_other_users_lose_their_access(self):
        self.key.chmod(0o644)
        assert_that((self.save(), self.access()[2]), equal_to((0, 0o640)))

    def test_owner_stays_and_the_node_can_read_the_file(self):
        self.need_root()
        os.chown(self.socket, USER, GROUP)
        for before, after in (
            ((0, 0, 0o600), (0, GROUP, 0o640)),
            ((0, 0, 0o666), (0, GROUP, 0o640)),
            ((USER, 7, 0o400), (USER, 7, 0o400)),
        ):
            os.chown(self.key, *before[:2])
            self.key.chmod(before[2])
            assert_that((self.save(), self.access()), equal_to((0, after)))

    def test_new_file_from_a_pipe_has_the_group_of_the_service(self):
        self.need_root()
        self.patch(private_files, "service_group", lambda: GROUP)
        self.key.unlink()
        assert_that(self.piped("new"), equal_to(0))
        assert_that(self.access()[::2], equal_to((0, 0o640)))
        assert_that(self.access()[1], equal_to(GROUP))

    def test_file_or_link_of_a_user_cannot_direct_root_to_one_of_its_own(self):
        self.need_root()
        os.chown(self.file, USER, GROUP)
        self.assert_refused("use one owner")
        os.chown(self.file, 0, 0)
        self.key.symlink_to(self.key.rename(self.key.with_name("target")))
        os.lchown(self.key, USER, GROUP)
        self.assert_refused("use one owner")
