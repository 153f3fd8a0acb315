"""Tests for `flip.config.parsing.encoding`."""

from __future__ import annotations

import tracemalloc

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.encoding import decode, plain

TEXT = '{\n "größe": "日本"\n}'


class DecodeTests(SynchronousTestCase):
    """Files as editors save them."""

    def reason(self, content: bytes) -> str:
        with self.assertRaises(ValueError) as caught:
            decode(content)
        return str(caught.exception)

    def test_byte_order_mark_selects_the_encoding_and_is_removed(self) -> None:
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-32"):
            assert_that(decode(TEXT.encode(encoding)), equal_to(TEXT))

    def test_utf16_and_utf32_are_detected_without_a_byte_order_mark(self) -> None:
        for encoding in ("utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"):
            assert_that(decode(TEXT.encode(encoding)), equal_to(TEXT))

    def test_line_endings_are_normalized(self) -> None:
        for end in ("\r\n", "\r"):
            assert_that(decode(TEXT.replace("\n", end).encode()), equal_to(TEXT))

    def test_line_of_the_first_invalid_byte_is_reported(self) -> None:
        expected = "invalid UTF-8 on line 2; save the file as text in UTF-8"
        assert_that(self.reason(TEXT[:9].encode("latin-1")), equal_to(expected))

    def test_truncated_utf16_is_reported(self) -> None:
        expected = "invalid UTF-16-LE on line 3; save the file as text in UTF-8"
        assert_that(self.reason(TEXT.encode("utf-16")[:-1]), equal_to(expected))

    @given(st.text(st.characters(exclude_characters="\r\0", codec="utf-8"), min_size=2))
    def test_any_text_with_a_byte_order_mark_round_trips(self, text: str) -> None:
        for encoding in ("utf-8-sig", "utf-16", "utf-32"):
            assert_that(decode(text.encode(encoding)), equal_to(text))


class LongTextTests(SynchronousTestCase):
    def test_result_does_not_depend_on_where_a_match_ends(self) -> None:
        items = '"a\\"#", [1,], {"b": [,]}, 2 /* c */, ' * 2000
        expected = items.replace("1,]", "1 ]").replace("/* c */", " " * 7)
        for shift in range(20):
            assert_that(plain("[" * shift + items), equal_to("[" * shift + expected))
        for start in ("[", "[["):
            text = start + "1," * 5000 + "1]"
            assert_that(plain(text), equal_to(text))

    def test_removing_comments_needs_a_few_copies_of_the_text(self) -> None:
        self.addCleanup(tracemalloc.stop)
        for start, piece, end in (
            ("", "#\n", ""),
            ("/*", "x", "\n*/"),
            ("/*", "*\n", "*/"),
            ("[", '"",', "]"),
            ("[", "[1,],", "]"),
            ('"', "\\n", '"'),
        ):
            text = start + piece * 400_000 + end  # Python 3.11 buffers up to 100,000 pieces
            tracemalloc.start()
            plain(text)
            _, peak = tracemalloc.get_traced_memory()
            tracemalloc.stop()
            self.assertLess(peak, 12 * len(text), piece)
