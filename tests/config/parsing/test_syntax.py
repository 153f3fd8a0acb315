"""Tests for `flip.config.parsing.syntax`: the messages for invalid JSON."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to, starts_with
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.excerpt import MOST_SCANNED
from tests.config.case import problem_in
from tests.matchers import is_not

# The input, the reported line and column, and part of the hint.
CAUSES = (
    # look-alike characters
    ("{“id”: 1}", 1, 2, 'U+201C (LEFT DOUBLE QUOTATION MARK) only looks like "'),
    ('{"id”: 1,\n "a": 2}', 1, 10, "U+201D (RIGHT DOUBLE QUOTATION MARK), which does not close it"),
    ('{"id”: "a"}', 1, 9, "U+201D"),
    ('{"id": "a”}', 1, 8, "U+201D"),
    ('{\n\u00a0"id": 1}', 2, 1, "U+00A0 (NO-BREAK SPACE) only looks like a space"),
    ('{\u200b"id": 1}', 1, 2, "U+200B (ZERO WIDTH SPACE) is invisible; remove it"),
    ('{"id": \u20131}', 1, 8, "U+2013 (EN DASH) only looks like -"),
    ('{"id"\uff1a 1}', 1, 6, "U+FF1A (FULLWIDTH COLON) only looks like :"),
    ('{"id": 1}\x1a', 1, 10, "U+001A (a control character) is invisible"),
    ('{"id": 1}\0\0', 1, 10, "NUL bytes, probably after a crash or a full disk"),
    # other languages
    ("---\nid: a", 1, 1, 'this looks like YAML; flip reads JSON, which begins with "{"'),
    ("# mine\nid: a", 2, 1, "YAML"),
    ('id = "a"', 1, 1, "TOML or INI"),
    ("[servers]\nid=a", 1, 2, "TOML or INI"),
    ("! Mine\n\nvrrp_instance A {\n}", 1, 1, "such as keepalived"),
    ("<!DOCTYPE html>", 1, 1, "XML or HTML"),
    ("hello", 1, 1, "flip reads JSON"),
    ("```json\n{}\n```", 1, 1, "remove the lines with ```"),
    ('{\n-- mine\n"a": 1}', 2, 1, "comments begin with // or #"),
    ('{\n ; mine\n"a": 1}', 2, 2, "comments begin with // or #"),
    ('{"a": 1 <!-- mine -->}', 1, 9, "comments begin with // or #"),
    ("{'a': 1}", 1, 2, 'JSON uses double quotes: "..."'),
    ("{a: 1}", 1, 2, "enclose keys in double quotes"),
    ("{1: 1}", 1, 2, "enclose keys in double quotes"),
    ('{"a": 10.0.0.1/24}', 1, 11, "enclose strings in double quotes"),
    ('{"a": web-1}', 1, 7, "enclose strings in double quotes"),
    ('{"a": True}', 1, 7, "write true"),
    ('{"a": off}', 1, 7, "write false"),
    ('{"a": None}', 1, 7, "write null"),
    ('{"quorum": 02200}', 1, 13, "write this number as 2200"),
    ('{"quorum": .5}', 1, 12, "write this number as 0.5"),
    ('{"key": 0123}', 1, 10, "write a plain decimal number"),
    ('{"quorum": 0x10}', 1, 13, "write this number as 16"),
    ('{"a"= 1}', 1, 5, "write a colon"),
    ('{"a": 1; "b": 2}', 1, 8, "write a comma"),
    ('{"a": "C:\\dir"}', 1, 10, r"write a backslash in a string as \\"),
    ('{"a": "b\tc"}', 1, 9, r"write a tab in a string as \t"),
    # leftovers of other tools
    ('{"a": ${PORT}}', 1, 7, "an unexpanded placeholder"),
    ('{"a": {{ port }}}', 1, 8, "an unexpanded placeholder"),
    ('{"a": 1,\n<<<<<<< HEAD\n"b": 2}', 2, 1, "a git merge conflict marker"),
    ("{&quot;a&quot;: 1}", 1, 2, "probably an HTML entity"),
    # commas, colons, brackets, quotes
    ('{"a": 1\n "b": 2}', 2, 2, "a comma is missing before it"),
    ('{"a": 1,, "b": 2}', 1, 9, "an extra comma; remove it"),
    ('{"a": 1},', 1, 9, "an extra comma; remove it"),
    ('{"a" 1}', 1, 6, "a colon is missing before it"),
    ('{"a": }', 1, 7, "a value is missing before it"),
    ('["a": 1]', 1, 5, "keys belong in objects"),
    ('{"a": (1)}', 1, 7, "( is not allowed here"),
    ('{"a": [1, 2', 1, 12, "the file ends here, and the [ on line 1 is not closed"),
    ('{\n"a": [1]\n\n', 2, 9, "the file ends here, and the { on line 1 is not closed"),
    ('{"a": [1}', 1, 9, "the [ on line 1 must be closed first"),
    ('{"a": 1}}', 1, 9, "is there an extra closing bracket?"),
    ('"a": 1', 1, 4, "enclose the whole configuration in { and }"),
    ('{"a": "b\n}', 1, 9, "a string cannot span lines"),
    ('{"a": "b', 1, 7, "this string is not terminated"),
    ('{"a": "say "hi""}', 1, 13, r"Write a quote inside a string as \""),
    ('{"a": 1 /* b}', 1, 9, "this comment is not terminated"),
)


class CauseTests(SynchronousTestCase):
    """The position and the remedy."""

    def test_common_mistakes_are_located_and_explained(self) -> None:
        for text, line, column, cause in CAUSES:
            message = problem_in(text).splitlines()[0]
            assert_that(message, starts_with(f"line {line}, column {column}: "), text)
            assert_that(message.partition(" (")[2], contains_string(cause), text)

    @given(st.text("{}[]\":,'“ a1.-\\\n\t/*#$&\0\x85é", max_size=12))
    def test_arbitrary_text_raises_only_parse_errors(self, text: str) -> None:
        problem_in("{" + text)
        problem_in(text)


class ExcerptTests(SynchronousTestCase):
    """The excerpt of the offending line."""

    def test_caret_marks_the_error_position(self) -> None:
        problem = problem_in('{"a": 1,\n "id": 2 "bind": 3\n}')
        assert_that(
            problem.splitlines()[1:], equal_to(['     "id": 2 "bind": *', "             ^"])
        )

    def test_long_line_is_trimmed_around_the_error(self) -> None:
        text = f'{{"a": "{"x" * 5000}", "b": 2 "id": 3}}'
        shown, mark = problem_in(text).splitlines()[1:]
        assert_that(len(shown) <= 104, equal_to(True))
        assert_that(shown[mark.index("^") :], starts_with('"id"'))

    def test_control_characters_are_replaced_with_spaces(self) -> None:
        shown = problem_in('\t\x1b[2J"a"').splitlines()[1]
        assert_that(shown, equal_to('     *[**"*"'))

    def test_only_public_names_and_values_up_to_the_error_are_shown(self) -> None:
        for text, expected in (
            ('{"servers": {"a": {"ip": 10.0.0.1}}}', '{"servers": {"a": {"ip": 10.0.0.1}}}'),
            ('{"notify": ["a", "b"], "id": "c" 1}', '{"notify": ["a", "*"], "id": "c" *}'),
            ('{"key": "a", "b", "id": "c"}', '{"key": "*", "*", "id": "*"}'),
            ('{"key": {"a": {"id": "b" "c": 1', '{"key": {"*": {"id": "*" "*": *'),
            ('{"id": "a, // b', '{"id": "*, ** *'),
            ('{"id": "a”, “key”: “b"x', '{"id": "**, *****: **"*'),
        ):
            assert_that(problem_in(text).splitlines()[1].strip(), equal_to(expected))

    def test_values_far_into_a_file_are_masked(self) -> None:
        text = "{" + "\n" * MOST_SCANNED + '"id": web1}'
        assert_that(problem_in(text), contains_string('"id": ****}'))

    def test_cluster_key_is_masked_however_it_is_written(self) -> None:
        for text in (
            '{"key": "tulips" "id": 1}',
            '{"key": "tul\\"ips" "id": 1}',
            '{"key": "tulips',
            '{"key" "tulips"}',
            '{"key": tulips}',
            '{"key": ["aaa", "tulips" "bbb"]}',
            '{"key": ["aaa",\n "tulips" "bbb"]}',
            '{"key": ["aaa",\n "tulips", ;',
            "{'key': 'open tulips'}",
            "{“key”: “open tulips”}",
            "key: open tulips",
            'Key = "open tulips"',
            '{"id": x # the key was tulips\n}',
        ):
            problem = problem_in(text)
            assert_that(problem, contains_string("^"))
            assert_that(problem, is_not(contains_string("tulips")))
            assert_that(problem, is_not(contains_string("tul")))
