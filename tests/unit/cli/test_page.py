"""Tests for `flip.cli.page`."""

from __future__ import annotations

import io
import os
import sys

from hamcrest import assert_that, equal_to, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.page import Cell, Page, lasted, listed, listing
from tests.support.samples import examples


class Terminal(io.StringIO):
    """A stream that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


class PageTests(SynchronousTestCase):
    """The output, 40 columns wide."""

    def setUp(self) -> None:
        self.patch(os, "environ", {**os.environ, "COLUMNS": "40", "TERM": "xterm"})
        self.file = io.StringIO()
        self.page = Page(self.file)

    def lines(self) -> list[str]:
        return self.file.getvalue().splitlines()

    def test_columns_are_aligned_without_trailing_spaces(self) -> None:
        self.page.table([["", "one"], ["first", Cell("1", "red")], ["second", ""]])
        assert_that(self.lines(), equal_to(["        one", "first   1", "second"]))

    def test_closed_stdout_causes_no_traceback(self) -> None:
        """A script may close it with ``>&-`` and use only the exit status."""
        self.patch(sys, "stdout", None)
        page = Page()
        page.table([["one"], [Cell("1", "red")]])
        assert_that(page.fits([["one"]]), equal_to(True))

    def test_widest_columns_are_truncated_and_lists_keep_their_count(self) -> None:
        long = "a text that is longer than the column"
        self.page.table([["", "text", "list"], ["id", long, listing(["some"] * 30)]])
        expected = ["id  a text that is...  30: some, ..."]
        assert_that(self.lines()[1:], equal_to(expected))

    def test_columns_keep_a_minimum_width_even_if_lines_overflow(self) -> None:
        self.page.table([["a long word"] * 8])
        assert_that(self.lines(), equal_to(["  ".join(["a lon..."] * 8)]))

    @examples(50)
    @given(st.lists(st.lists(st.text(max_size=60), min_size=3, max_size=3), min_size=1))
    def test_any_three_column_table_fits_with_one_line_per_row(self, rows: list[list[str]]) -> None:
        file = io.StringIO()
        Page(file).table(rows)
        assert_that(file.getvalue().count("\n"), equal_to(len(rows)))
        assert_that(max(map(len, file.getvalue().split("\n"))), less_than(41))

    def test_page_is_redrawn_in_place_within_the_terminal_height(self) -> None:
        self.patch(os, "environ", {**os.environ, "LINES": "3"})
        file = Terminal()
        page = Page(file)
        for number in range(2):
            page.begin()
            for line in "abc":
                page.line(f"{line}{number}")
            page.end()
        first, second = file.getvalue().split("\x1b[H")[1:]
        assert_that(first, equal_to("\x1b[Ka0\n\x1b[Kb0\n\x1b[J"))
        assert_that(second, equal_to("\x1b[Ka1\n\x1b[Kb1\n\x1b[J"))

    def test_repeated_page_in_a_pipe_has_no_escape_sequences(self) -> None:
        for _ in range(2):
            self.page.begin()
            self.page.line("all")
            self.page.end()
        assert_that(self.file.getvalue(), equal_to("all\nall\n"))

    def test_paragraph_wraps_with_a_hanging_indent(self) -> None:
        self.page.paragraph(Cell("ALARM"), "one two three four five six seven eight nine")
        expected = ["ALARM one two three four five six seven", "      eight nine"]
        assert_that(self.lines(), equal_to(expected))

    def test_control_characters_are_escaped(self) -> None:
        self.page.line("a\x1b[31mb\rc\nd\x9be\udcfff")
        assert_that(self.lines(), equal_to([r"a\x1b[31mb\rc\nd\x9be\udcfff"]))

    def test_non_ascii_is_escaped_on_an_ascii_stream(self) -> None:
        raw = io.BytesIO()
        poor = io.TextIOWrapper(raw, "ascii", write_through=True)
        Page(poor).line("né", Cell("→", "red"))
        assert_that(raw.getvalue(), equal_to(b"n\\xe9\\u2192\n"))

    def test_colours_are_omitted_on_a_dumb_terminal(self) -> None:
        for term, expected in {"xterm": "\x1b[31mx\x1b[0m [b]y\n", "dumb": "x [b]y\n"}.items():
            os.environ["TERM"] = term
            terminal = Terminal()
            Page(terminal).line(Cell("x", "red"), " [b]y")
            assert_that(terminal.getvalue(), equal_to(expected))

    def test_no_color_removes_colours_but_keeps_emphasis(self) -> None:
        for value, codes in {"": "1;31", "1": "1"}.items():
            os.environ["NO_COLOR"] = value
            terminal = Terminal()
            Page(terminal).line(Cell("x", "bold red"), Cell("", "dim"))
            assert_that(terminal.getvalue(), equal_to(f"\x1b[{codes}mx\x1b[0m\n"))


class ListedTests(SynchronousTestCase):
    """`listed` abbreviates."""

    def test_list_that_fits_is_not_abbreviated(self) -> None:
        assert_that(listed(["a", "b"], 4), equal_to("a, b"))

    def test_long_list_shows_its_count_and_the_items_that_fit(self) -> None:
        assert_that(listed(["abc", "def", "ghi"], 12), equal_to("3: abc, ..."))
        assert_that(listed(["abc", "def", "ghi"], 11), equal_to("3: abc, ..."))
        assert_that(listed(["abc", "def", "ghi"], 10), equal_to("3"))

    @examples(100)
    @given(st.lists(st.text("ab", min_size=1), max_size=30), st.integers(8, 60))
    def test_result_never_exceeds_the_width(self, data: list[str], width: int) -> None:
        assert_that(len(listed(data, width)), less_than(width + 1))


class LastedTests(SynchronousTestCase):
    """`lasted` formats durations."""

    def test_unit_grows_with_the_duration(self) -> None:
        spans = {0.04: "0.0 s", 9.94: "9.9 s", 75: "75 s", 600: "10 min", 7200: "2 h"}
        spans |= {6 * 3600: "6 h", 30 * 86400: "30 d"}
        for seconds, text in spans.items():
            assert_that(lasted(seconds), equal_to(text))
