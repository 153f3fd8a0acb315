"""Tests for `flip.config.parsing.excerpt`: the line that a syntax error shows."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.excerpt import MOST_SCANNED
from tests.support.matchers import is_not
from tests.unit.config.case import problem_in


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

    def test_blank_that_json_does_not_accept_is_made_visible(self) -> None:
        shown = problem_in('{\n\t\u00a0"id": 1}\r\n').splitlines()[1:]
        assert_that(shown, equal_to(['     ?"id": *}', "     ^"]))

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
