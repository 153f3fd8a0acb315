"""Tests for comment removal in `flip.config.parsing.encoding`, with Python's json as the oracle."""

from __future__ import annotations

import json
import re
from typing import Any

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.encoding import plain
from tests.support.samples import examples
from tests.unit.config.strategies import anything

BETWEEN = ("", " ", "\n", '// a "comment", [\n', "# it's\n", "/* {,} */", "/**/", "/* *\n/ ***/")
TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[\[\]{},:]|[^\s\[\]{},:"]+')


@st.composite
def commented(draw: st.DrawFn) -> tuple[Any, str]:
    """Draw a value, and its JSON with comments, whitespace and trailing commas."""
    value = draw(anything)
    written, last = "", ""
    for token in TOKEN.findall(json.dumps(value)):
        comma = token in ("]", "}") and last not in ("[", "{") and draw(st.booleans())
        for part in (",", token) if comma else (token,):
            written += part + draw(st.sampled_from(BETWEEN))
        last = token
    return value, written


class PlainTests(SynchronousTestCase):
    """`plain` blanks out comments and trailing commas."""

    @examples(100)
    @given(commented())
    def test_removing_comments_preserves_the_value(self, written: tuple[Any, str]) -> None:
        value, text = written
        assert_that(json.dumps(json.loads(plain(text))), equal_to(json.dumps(value)))

    @examples(100)
    @given(anything)
    def test_standard_json_is_unchanged(self, value: Any) -> None:
        for text in (json.dumps(value), json.dumps(value, indent=1, ensure_ascii=False)):
            assert_that(plain(text), equal_to(text))

    @given(st.text('"\\/*#,[]{}:1 \n', max_size=30))
    def test_remaining_characters_keep_their_positions(self, text: str) -> None:
        left = plain(text)
        assert_that(len(left), equal_to(len(text)))
        moved = [new for old, new in zip(text, left, strict=True) if new not in (old, " ")]
        assert_that(moved, equal_to([]))

    def test_comment_markers_in_strings_are_kept(self) -> None:
        for text in ('["http://a/#b"]', '["/*", "*/"]', r'["\"//", "\\", "#"]', '[",]"]'):
            assert_that(plain(text), equal_to(text))

    def test_stray_commas_and_unterminated_comments_stay_invalid(self) -> None:
        for text in ("[,]", "{ ,}", "[1,,]", "[1, /* 2]", "[1, /*/ 2]"):
            with self.assertRaises(json.JSONDecodeError):
                json.loads(plain(text))
