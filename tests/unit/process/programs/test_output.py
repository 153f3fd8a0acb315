"""A hook's output as lines: complete if it is moderate, and bounded otherwise."""

from __future__ import annotations

import itertools

from hamcrest import assert_that, contains_exactly, equal_to, has_length
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs.output import LINE_BYTES, LINES, Lines


def lines_of(*pieces: bytes) -> tuple[list[str], Lines]:
    emitted: list[str] = []
    lines = Lines(emitted.append)
    for piece in pieces:
        lines.received(piece)
    lines.ended()
    return emitted, lines


class LinesTests(SynchronousTestCase):
    """`Lines` splits fragmented output into lines."""

    def test_non_blank_lines_are_emitted_in_order(self) -> None:
        """The last line needs no newline."""
        emitted, lines = lines_of(b"one\n\n  \ntwo", b"\r\nthr", b"ee")
        assert_that(emitted, contains_exactly("one", "two", "three"))
        assert_that((lines.last, lines.dropped), equal_to(("three", 0)))

    def test_empty_output_gives_no_line(self) -> None:
        emitted, lines = lines_of()
        assert_that((emitted, lines.last), equal_to(([], "")))

    def test_invalid_bytes_and_control_characters_are_escaped(self) -> None:
        emitted, _ = lines_of(b"\xff\x00\x1b[31mred\x07\tend\n", "grün\n".encode())
        assert_that(emitted, contains_exactly(r"\xff\x00\x1b[31mred\x07\tend", "grün"))

    def test_unicode_line_separators_are_escaped(self) -> None:
        emitted, _ = lines_of("a\u2028b\x85c\n".encode())
        assert_that(emitted, contains_exactly(r"a\u2028b\x85c"))

    def test_long_line_is_truncated_and_the_loss_is_counted(self) -> None:
        emitted, lines = lines_of(*[b"x" * 1000] * 5, b"\nnext\n")
        assert_that(emitted, contains_exactly("x" * LINE_BYTES, "next"))
        assert_that(lines.dropped, equal_to(5000 - LINE_BYTES))

    def test_line_count_is_limited_but_the_last_line_is_kept(self) -> None:
        emitted, lines = lines_of(*[b"line\n" * 20000] * 2, b"the reason", b"\n")
        assert_that(emitted, has_length(LINES))
        assert_that(lines.last, equal_to("the reason"))
        assert_that(lines.dropped, equal_to(5 * (40000 - LINES) + len(b"the reason\n")))

    def test_last_line_of_a_flood_is_truncated(self) -> None:
        _, lines = lines_of(b"y\n" * LINES, *[b"z" * 65536] * 10)
        assert_that(lines.last, equal_to("z" * LINE_BYTES))

    def test_blank_lines_are_skipped_in_bulk(self) -> None:
        """Handling them one by one would take a quarter of a second per read."""
        ended: list[Lines] = []
        self.patch(Lines, "_end_line", lambda lines: ended.append(lines))
        for blank in (b"\n", b" \r\n"):
            lines_of(blank * 20_000)
        assert_that(len(ended) < 10, f"{len(ended)} lines")

    @given(st.binary(max_size=300), st.lists(st.integers(0, 300)))
    def test_fragmentation_does_not_change_the_lines(self, data: bytes, cuts: list[int]) -> None:
        edges = [0, *sorted(cuts), len(data)]
        pieces = [data[a:b] for a, b in itertools.pairwise(edges)]
        whole, cut = lines_of(data), lines_of(*pieces)
        assert_that((cut[0], cut[1].last, cut[1].dropped), equal_to((whole[0], whole[1].last, 0)))
