"""Tests for `flip.config.parsing.encoding`, which have Python's json to compare with."""

from __future__ import annotations

import json
import re
from typing import Any

from hamcrest import assert_that, equal_to
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.encoding import plain
from tests.config.strategies import anything
from tests.samples import examples

BETWEEN = ("", " ", "\n", '// a "comment", [\n', "# it's\n", "/* {,} */", "/**/", "/* *\n/ ***/")
TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[\[\]{},:]|[^\s\[\]{},:"]+')


@st.composite
def commented(draw: st.DrawFn) -> tuple[Any, str]:
    """A value, and JSON of it with something between all tokens."""
    value = draw(anything)
    written, last = "", ""
    for token in TOKEN.findall(json.dumps(value)):
        comma = token in ("]", "}") and last not in ("[", "{") and draw(st.booleans())
        for part in (",", token) if comma else (token,):
            written += part + draw(st.sampled_from(BETWEEN))
        last = token
    return value, written


class PlainTests(SynchronousTestCase):
    """What is left of a file."""

    @settings(max_examples=examples(100))
    @given(commented())
    def test_comments(self, written: tuple[Any, str]) -> None:
        """Without comments it is JSON of the same value."""
        value, text = written
        assert_that(json.dumps(json.loads(plain(text))), equal_to(json.dumps(value)))

    @settings(max_examples=examples(100))
    @given(anything)
    def test_json(self, value: Any) -> None:
        """JSON is left as it is, whatever its texts look like."""
        for text in (json.dumps(value), json.dumps(value, indent=1, ensure_ascii=False)):
            assert_that(plain(text), equal_to(text))

    @given(st.text('"\\/*#,[]{}:1 \n', max_size=30))
    def test_places(self, text: str) -> None:
        """Whatever a file holds, each sign that is left stays in its place."""
        left = plain(text)
        assert_that(len(left), equal_to(len(text)))
        moved = [new for old, new in zip(text, left, strict=True) if new not in (old, " ")]
        assert_that(moved, equal_to([]))

    def test_texts(self) -> None:
        """In a text nothing is a comment."""
        for text in ('["http://a/#b"]', '["/*", "*/"]', r'["\"//", "\\", "#"]', '[",]"]'):
            assert_that(plain(text), equal_to(text))

    def test_no_item(self) -> None:
        """A comma ends an item, and is none; nor is a comment that does not end."""
        for text in ("[,]", "{ ,}", "[1,,]", "[1, /* 2]", "[1, /*/ 2]"):
            with self.assertRaises(json.JSONDecodeError):
                json.loads(plain(text))
