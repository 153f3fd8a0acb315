"""Tests for `flip.config.parsing.document`."""

from __future__ import annotations

import builtins
import gzip
import json
import os
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_length, starts_with
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.document import MAX_CONTAINERS, MAX_SIZE, UnparsableDocument, parse, read
from tests.support.samples import examples
from tests.unit.config.case import problem_in
from tests.unit.config.strategies import anything


def faults_in(text: str) -> list[str]:
    """Return the errors found inside a parsed JSON value."""
    return [str(fault.problem) for fault in parse(text.encode())[1]]


class ReadTests(SynchronousTestCase):
    """`read` reports why a file cannot be read, and the remedy."""

    def problem(self, path: str) -> str:
        with self.assertRaises(UnparsableDocument) as caught:
            read(path)
        return str(caught.exception.problem)

    def test_missing_file_error_suggests_the_config_option(self) -> None:
        expected = "no such file; specify the configuration file with -c FILE"
        assert_that(self.problem(self.mktemp()), equal_to(expected))

    def test_directory_is_rejected(self) -> None:
        path = self.mktemp()
        os.mkdir(path)
        assert_that(
            self.problem(path), equal_to("is a directory; specify the configuration file in it")
        )

    def test_other_errors_quote_the_operating_system(self) -> None:
        path = Path(self.mktemp())
        path.write_text("{}")
        expected = "cannot be read: Not a directory (ENOTDIR)"
        assert_that(self.problem(str(path / "flip.json")), equal_to(expected))

    def test_nul_in_the_path_is_reported_without_a_traceback(self) -> None:
        expected = "cannot be read: embedded null byte"
        assert_that(self.problem("flip\0json"), equal_to(expected))

    def test_permission_error_names_the_user_and_the_remedy(self) -> None:

        def refuse(path: str, mode: str) -> None:
            raise PermissionError(13, "Permission denied", path)

        self.patch(builtins, "open", refuse)  # file modes do not restrict root
        expected = f"permission denied for user {os.geteuid()}; use sudo, or give this user access"
        assert_that(self.problem("flip.json"), equal_to(expected))

    def test_file_above_the_size_limit_is_rejected_unread(self) -> None:
        path = Path(self.mktemp())
        path.touch()
        os.truncate(path, MAX_SIZE + 1)
        with path.open("rb", buffering=0) as file:
            error = self.assertRaises(UnparsableDocument, read, file.fileno())
            assert_that(file.tell(), equal_to(0))
        expected = (
            "larger than the limit of 16 MiB; if this is the right file, shorten its comments and"
            " indentation, or split the cluster"
        )
        assert_that(str(error.problem), equal_to(expected))

    def test_endless_input_is_rejected(self) -> None:
        assert_that(self.problem("/dev/zero"), starts_with("larger than the limit of 16 MiB"))

    def test_file_at_the_size_limit_is_read(self) -> None:
        path = Path(self.mktemp())
        path.write_text("{}".ljust(MAX_SIZE))
        assert_that(read(str(path)).value, equal_to({}))

    def test_largest_clusters_need_less_than_half_of_the_size_limit(self) -> None:
        systems = {
            f"customer-service-{number}": {
                "type": "failover",
                "provider": "address",
                "config": {"interface": "bond0.100"},
                "check": {"http": f"http://127.0.0.1:8080/health/{number}"},
                "data": [f"2001:db8:1234:5678::{number}"],
            }
            for number in range(10_000)
        }
        servers = {f"node{number}": {"systems": [*systems]} for number in range(5)}
        text = json.dumps({"servers": servers, "cluster": {"system": systems}}, indent=4)
        self.assertLess(len(text), MAX_SIZE / 2)

    def test_file_with_millions_of_lists_is_rejected(self) -> None:
        path = self.mktemp()
        Path(path).write_text("[" + "[]," * MAX_CONTAINERS + "0]")
        self.assertIn("2,000,000 lists and objects", self.problem(path))


class ParseTests(SynchronousTestCase):
    """Parsing bytes into a JSON value."""

    def test_empty_or_comment_only_file_is_rejected(self) -> None:
        for content in ("", "  \n\t\n"):
            assert_that(problem_in(content), equal_to("the file is empty; expected a JSON object"))
        assert_that(problem_in("// all of it is a comment"), contains_string("expecting value"))

    def test_binary_file_is_one_error(self) -> None:
        compressed = gzip.compress(b"{}", mtime=0)
        expected = "invalid UTF-8 on line 1; save the file as text in UTF-8"
        assert_that(problem_in(compressed), equal_to(expected))
        assert_that(problem_in(bytes(4096)), starts_with("line 1, column 1: expecting value\n"))

    @given(st.binary(max_size=12) | st.text("{}[]\":,'“ a1.-\\\n\t/*#$&\0\x85é", max_size=12))
    def test_arbitrary_content_raises_only_parse_errors(self, content: bytes | str) -> None:
        content = content.encode() if isinstance(content, str) else content
        problem_in(b"{" + content)
        problem_in(content)

    def test_syntax_error_has_its_position_and_the_message_of_json(self) -> None:
        for text, expected in (
            ("# mine\nid: a", "line 2, column 1: expecting value"),
            ('{"a": 1\n "b": 2}', "line 2, column 2: expecting ',' delimiter"),
            ('{"a": "b\n}', "line 1, column 9: invalid control character here"),
            ('{"a": 1 /* b}', "line 1, column 9: expecting ',' delimiter"),
            ('{"a": 1}}', "line 1, column 9: extra data"),
            ('{\n"a": [1]\n\n', "line 2, column 9: expecting ',' delimiter"),
        ):
            assert_that(problem_in(text).splitlines()[0], equal_to(expected), text)

    def test_comments_and_trailing_commas_are_accepted(self) -> None:
        text = '{ // why\n "a": "# // /*", # this\n "b": [1, /* 2, */ 3,],\n}'
        expected = {"a": "# // /*", "b": [1, 3]}
        assert_that(parse(text.encode())[0], equal_to(expected))
        assert_that(faults_in('{"a": 1, /* again */ "a": 2,}'), has_length(1))

    def test_error_position_and_excerpt_account_for_comments(self) -> None:
        expected = "line 4, column 4: expecting value\n"
        text = "/* two\n lines */ [ # and\r\n 1, // more\r\n 2,x /* here */]"
        problem = problem_in(text)
        assert_that(problem, equal_to(f"{expected}     *,* ** **** **]\n       ^"))

    def test_nesting_beyond_64_levels_is_rejected(self) -> None:
        expected = "lists and objects are nested more than 64 levels deep"
        for depth in (70, 1000, 200_000):
            for opening, closing in (("[", "]"), ('{"a":', "}"), ("/**/[", ",]")):
                text = opening * depth + "1" + closing * depth
                assert_that(problem_in(text), contains_string(expected))
        assert_that(problem_in("[" * 60 + "]" * 60), equal_to(""))


class StrictnessTests(SynchronousTestCase):
    """Input that Python's json accepts and flip rejects."""

    def test_duplicate_keys_are_reported(self) -> None:
        """One of the values would be lost silently."""
        text = '{"a": {"b": 1, "c": 2, "b": 3}, "d": [{"e": 1, "e": 2}]}'
        expected = [
            "d[0].e: duplicate key; remove all but one",
            "a.b: duplicate key; remove all but one",
        ]
        assert_that(faults_in(text), equal_to(expected))

    def test_nan_and_infinity_are_reported(self) -> None:
        expected = [
            f"[{at}]: {name} is not a valid JSON number"
            for at, name in enumerate(("NaN", "Infinity", "-Infinity"))
        ]
        assert_that(faults_in("[NaN, Infinity, -Infinity]"), equal_to(expected))

    def test_huge_numbers_are_reported_without_being_printed(self) -> None:
        expected = [f"[{at}]: the number is too large" for at in range(2)]
        assert_that(faults_in(f"[1e999, {'9' * 5000}]"), equal_to(expected))

    def test_unpaired_surrogates_are_reported(self) -> None:
        """Such strings can be neither sent nor stored."""
        text = '{"a": "\\ud800", "b\\udfff": 1, "c": "\\ud83d\\ude00", "d": ["\\udc80"]}'
        half = "contains an unpaired surrogate, which is not valid Unicode"
        expected = [f"a: {half}", f'"b\\udfff": the name {half}', f"d[0]: {half}"]
        assert_that(faults_in(text), equal_to(expected))

    @settings(max_examples=200)
    @given(st.binary(max_size=40))
    def test_arbitrary_bytes_raise_only_parse_errors(self, content: bytes) -> None:
        problem_in(content)

    @examples(100)
    @given(anything)
    def test_json_parses_to_the_same_value_as_with_the_json_module(self, value: Any) -> None:
        text = json.dumps(value)
        assert_that(json.dumps(parse(text.encode())[0]), equal_to(text))
