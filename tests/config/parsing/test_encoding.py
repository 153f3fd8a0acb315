"""Tests for `flip.config.parsing.encoding`."""

from __future__ import annotations

import bz2
import gzip
import lzma

from hamcrest import assert_that, contains_string, equal_to, starts_with
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.parsing.encoding import UndecodableFile, decode

TEXT = '{\n "größe": "日本"\n}'


class DecodeTests(SynchronousTestCase):
    """Files as editors save them."""

    def reason(self, content: bytes) -> str:
        with self.assertRaises(UndecodableFile) as caught:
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

    def test_first_invalid_utf8_byte_is_reported(self) -> None:
        expected = "invalid UTF-8: line 2, byte 5 is 0xf6; save it as UTF-8"
        assert_that(self.reason(TEXT[:9].encode("latin-1")), equal_to(expected))

    def test_truncated_utf16_is_reported(self) -> None:
        expected = "invalid UTF-16 at byte 37; save it as UTF-8"
        assert_that(self.reason(TEXT.encode("utf-16")[:-1]), equal_to(expected))

    def test_nul_bytes_are_not_mistaken_for_utf16(self) -> None:
        """A crash can leave them in a file."""
        assert_that(self.reason(bytes(4096)), starts_with("contains only NUL bytes"))
        assert_that(
            self.reason(bytes(4) + b'{"a": 1}'), starts_with("not a text file: byte 1 is NUL")
        )

    def test_compression_format_is_named(self) -> None:
        content = TEXT.encode()
        for packed, name in (
            (gzip.compress(content), "gzip"),
            (bz2.compress(content), "bzip2"),
            (lzma.compress(content), "xz"),
            (b"PK\3\4\x14\0", "ZIP"),
        ):
            assert_that(self.reason(packed), contains_string(name))

    @given(st.text(st.characters(exclude_characters="\r\0", codec="utf-8"), min_size=2))
    def test_any_text_with_a_byte_order_mark_round_trips(self, text: str) -> None:
        for encoding in ("utf-8-sig", "utf-16", "utf-32"):
            assert_that(decode(text.encode(encoding)), equal_to(text))
