"""Tests for `flip key --save`."""

import io
import json
import os
import stat
import sys
from contextlib import redirect_stdout

from hamcrest import assert_that, contains_string, equal_to

import flip.control.client
from flip.cli.installation import private_files
from flip.config import paths
from tests.unit.cli.case import CommandCase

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

    def mode_after(self, mode, *words):
        with self.key.open("w") as file, redirect_stdout(file):
            self.key.chmod(mode)
            assert_that(self.flip(*words, "--socket", str(self.socket)), equal_to(0))
        return stat.S_IMODE(self.key.stat().st_mode)

    def test_webhook_makes_the_file_private_although_the_key_is_omitted(self):
        file = {"key": "secret", "alert": {"webhook": "http://127.0.0.1/token"}}
        answer = {"file": file, "revision": 1, "key_file": "cluster.key"}
        self.patch(flip.control.client, "request", lambda *_, **__: answer)
        assert_that(self.mode_after(0o644, "config"), equal_to(0o600))
        assert "alert.webhook is a secret" in self.err.getvalue()

    def test_only_a_file_that_is_open_to_others_changes(self):
        for words in (("key", "--show"), ("config",)):
            found = [self.mode_after(mode, *words) for mode in (0o644, 0o640)]
            assert_that(found, equal_to([0o600, 0o640]), words[0])
        assert "warning" not in self.err.getvalue()

    def test_file_of_a_different_user_causes_a_warning(self):
        def refuse(_descriptor, _mode):
            raise PermissionError

        self.patch(os, "fchmod", refuse)
        assert_that(self.mode_after(0o644, "config"), equal_to(0o644))
        assert "world-readable" in self.err.getvalue()

    def test_configuration_without_a_secret_stays_readable(self):
        self.loaded = str(self.key)
        assert_that(self.mode_after(0o644, "config"), equal_to(0o644))
