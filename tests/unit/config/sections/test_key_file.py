"""Tests for `flip.config.sections.key_file`."""

import json
import os
from pathlib import Path

from hamcrest import assert_that, contains_exactly, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config import load
from flip.errors import ConfigError
from tests.simulated.scenarios.case import larger

KEY = "c2l4dGVlbiBieXRlcyBhbmQgc2l4dGVlbiBtb3JlISE="


class KeyFileTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()
        self.key = self.directory / "flip.key"
        self.file = larger(3, 1, key_file="flip.key", state_dir="/tmp/s", control="/tmp/c")
        del self.file["key"]

    def load(self):
        path = self.directory / "flip.json"
        path.write_text(json.dumps(self.file))
        path.chmod(0o644)
        return load(path, id="n0")

    def problems(self):
        return [*map(str, self.assertRaises(ConfigError, self.load).problems)]

    def test_whitespace_and_byte_order_mark_are_not_part_of_the_key(self):
        for text in (KEY, f"{KEY}\n", f" {KEY} \r\n\r\n"):
            for encoding in ("utf-8", "utf-8-sig", "utf-16"):
                self.key.write_bytes(text.encode(encoding))
                assert_that(self.load().keys, equal_to((KEY,)))

    def test_each_line_is_a_key(self):
        self.key.write_text(f"{KEY}\nthe previous passphrase\n")
        assert_that(self.load().keys, equal_to((KEY, "the previous passphrase")))

    def test_unusable_file_is_one_error_that_names_it(self):
        for prepare, cause in (
            (lambda: None, "No such file"),
            (lambda: self.key.write_text("\n"), "the file is empty"),
            (lambda: self.key.write_text("k" * 70_000), "larger than 64 KiB"),
            (lambda: self.key.write_bytes(b"\xe4\xf6\xfc\xe4"), "invalid UTF-8"),
            (lambda: self.key.write_bytes(bytes(44)), "contains only NUL bytes"),
            (lambda: os.mkfifo(self.key), "not a regular file"),
        ):
            self.key.unlink(missing_ok=True)
            prepare()
            expected = contains_string(f"key_file: {self.key}: {cause}")
            assert_that(self.problems(), contains_exactly(expected))

    def test_key_and_key_file_together_are_rejected(self):
        self.key.write_text(KEY)
        self.file["key"] = KEY
        assert_that(self.problems(), contains_exactly(contains_string("remove one of the two")))

    def test_key_in_place_of_the_path_is_not_quoted(self):
        self.file["key_file"] = KEY
        (problem,) = self.problems()
        assert_that(problem, contains_string("a key, not a path"))
        self.assertNotIn(KEY, problem)

    def test_name_that_may_be_a_passphrase_is_quoted_only_if_the_file_exists(self):
        self.file["key_file"] = "tulips"
        assert_that(self.problems(), contains_exactly(contains_string("(hidden): No such file")))
        (self.directory / "tulips").touch()
        assert_that(self.problems(), contains_exactly(contains_string("tulips: the file is empty")))

    def test_existing_file_may_have_a_name_like_a_key(self):
        self.file["key_file"] = KEY
        (self.directory / KEY).write_text(KEY)
        assert_that(self.load().keys, equal_to((KEY,)))
