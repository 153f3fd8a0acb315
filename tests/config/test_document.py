"""Tests for `flip.config.parsing.document`."""

from __future__ import annotations

import builtins
import json
import os
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_length
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.document import MAX_SIZE, UnparsableDocument, parse, read
from tests.config.strategies import anything
from tests.samples import examples


def problem_in(content: bytes | str) -> str:
    """Why there is no JSON value in these bytes."""
    try:
        parse(content if isinstance(content, bytes) else content.encode())
    except UnparsableDocument as error:
        return str(error.problem)
    return ""


def faults_in(text: str) -> list[str]:
    """What is wrong inside of the JSON value."""
    return [str(fault.problem) for fault in parse(text.encode())[1]]


class ReadTests(SynchronousTestCase):
    """`read` says why a file cannot be read, and what to do."""

    def problem(self, path: str) -> str:
        with self.assertRaises(UnparsableDocument) as caught:
            read(path)
        return str(caught.exception.problem)

    def test_missing(self) -> None:
        """There is no such file."""
        expected = "no such file; specify the configuration file with -c FILE"
        assert_that(self.problem(self.mktemp()), equal_to(expected))

    def test_directory(self) -> None:
        """A directory is not a file."""
        path = self.mktemp()
        os.mkdir(path)
        assert_that(
            self.problem(path), equal_to("is a directory; specify the configuration file in it")
        )

    def test_not_a_directory(self) -> None:
        """Other reasons are told in the system's words."""
        path = Path(self.mktemp())
        path.write_text("{}")
        expected = "cannot be read: Not a directory (ENOTDIR)"
        assert_that(self.problem(str(path / "flip.json")), equal_to(expected))

    def test_null_in_name(self) -> None:
        """A name that no file can have is no reason for a traceback."""
        expected = "cannot be read: embedded null byte"
        assert_that(self.problem("flip\0json"), equal_to(expected))

    def test_not_permitted(self) -> None:
        """A file of somebody else: who tried, and what to change."""

        def refuse(path: str, mode: str) -> None:
            raise PermissionError(13, "Permission denied", path)

        self.patch(builtins, "open", refuse)  # root may read everything
        expected = f"permission denied for user {os.geteuid()}; change the file's owner or mode"
        assert_that(self.problem("flip.json"), equal_to(expected))

    def test_endless(self) -> None:
        """Of what never ends, no more is read than a configuration can have."""
        expected = (
            f"larger than the limit of {MAX_SIZE // 1024 // 1024} MiB; is this the right file?"
        )
        path = self.mktemp()
        with open(path, "wb") as file:
            file.truncate(MAX_SIZE + 2)
        assert_that(self.problem(path), equal_to(expected))

    def test_mode(self) -> None:
        """A file comes with its permissions, of which one may be too many."""
        path = Path(self.mktemp())
        path.write_text("[1]")
        path.chmod(0o640)
        document = read(str(path))
        assert_that((document.value, document.mode & 0o777), equal_to(([1], 0o640)))


class ParseTests(SynchronousTestCase):
    """Bytes that are a value, and bytes that are none."""

    def test_empty(self) -> None:
        """Nothing is no JSON."""
        for content in ("", "  \n\t\n"):
            assert_that(problem_in(content), equal_to("the file is empty; expected a JSON object"))
        assert_that(problem_in("// all of it is a comment"), contains_string("the file ends here"))

    def test_no_text(self) -> None:
        """Bytes that are no text are refused for what they are."""
        assert_that(problem_in(b"\x1f\x8b\x08"), equal_to("compressed with gzip; decompress it"))

    def test_comments(self) -> None:
        """A file may say what it means."""
        text = '{ // why\n "a": "# // /*", # this\n "b": [1, /* 2, */ 3,],\n}'
        expected = {"a": "# // /*", "b": [1, 3]}
        assert_that(parse(text.encode())[0], equal_to(expected))
        assert_that(faults_in('{"a": 1, /* again */ "a": 2,}'), has_length(1))

    def test_line_after_comments(self) -> None:
        """Places are those of the file, which is shown as it is."""
        expected = 'line 4, column 4: expecting value (enclose strings in double quotes: "...")\n'
        text = "/* two\n lines */ [ # and\r\n 1, // more\r\n 2,x /* here */]"
        problem = problem_in(text)
        assert_that(problem, equal_to(f"{expected}     2,x /* here */]\n       ^"))

    def test_deep(self) -> None:
        """Deeper than anybody nests by hand is refused, not recursed into."""
        expected = "lists and objects are nested more than 64 levels deep"
        for depth in (70, 1000, 200_000):
            for opening, closing in (("[", "]"), ('{"a":', "}"), ("/**/[", ",]")):
                text = opening * depth + "1" + closing * depth
                assert_that(problem_in(text), contains_string(expected))
        assert_that(problem_in("[" * 60 + "]" * 60), equal_to(""))


class InnerTests(SynchronousTestCase):
    """What JSON's grammar allows and flip does not."""

    def test_repeated_name(self) -> None:
        """A name twice in an object: one of the values would be lost without a word."""
        text = '{"a": {"b": 1, "c": 2, "b": 3}, "d": [{"e": 1, "e": 2}]}'
        expected = [
            "d[0].e: duplicate key; remove all but one",
            "a.b: duplicate key; remove all but one",
        ]
        assert_that(faults_in(text), equal_to(expected))

    def test_constants(self) -> None:
        """What Python calls JSON and nobody else."""
        expected = [
            f"[{at}]: {name} is not a valid JSON number"
            for at, name in enumerate(("NaN", "Infinity", "-Infinity"))
        ]
        assert_that(faults_in("[NaN, Infinity, -Infinity]"), equal_to(expected))

    def test_huge_numbers(self) -> None:
        """Numbers that no computer has are neither converted nor printed."""
        expected = [f"[{at}]: the number is too large" for at in range(2)]
        assert_that(faults_in(f"[1e999, {'9' * 5000}]"), equal_to(expected))

    def test_half_characters(self) -> None:
        """Texts must be such that they can be sent and stored."""
        text = '{"a": "\\ud800", "b\\udfff": 1, "c": "\\ud83d\\ude00", "d": ["\\udc80"]}'
        half = "contains an unpaired surrogate, which is not valid Unicode"
        expected = [f"a: {half}", f'"b\\udfff": the name {half}', f"d[0]: {half}"]
        assert_that(faults_in(text), equal_to(expected))

    @settings(max_examples=200)
    @given(st.binary(max_size=40))
    def test_any_bytes(self, content: bytes) -> None:
        """Whatever a file holds, there is a value, or a reason why there is none."""
        problem_in(content)

    @settings(max_examples=examples(100))
    @given(anything)
    def test_json(self, value: Any) -> None:
        """What is JSON is read as json reads it."""
        text = json.dumps(value)
        assert_that(json.dumps(parse(text.encode())[0]), equal_to(text))
