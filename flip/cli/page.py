"""Command output: escaped text and tables that fit the terminal, in colour where supported."""

from __future__ import annotations

import os
import shutil
import sys
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any, NamedTuple, TextIO, cast
lazy from datetime import datetime

from flip.base.escaping import escape_line, escape_text

NARROWEST = 8  # minimum width of a truncated table column
_NARROWEST_PARAGRAPH = 40  # columns, even on a narrower terminal
GAP = "  "  # between table columns
# ANSI escape sequences.
HOME = "\x1b[H"
CLEAR_LINE = "\x1b[K"
CLEAR_REST = "\x1b[J"

# The ANSI codes of styles.
EFFECTS = {"bold": 1, "dim": 2, "italic": 3, "underline": 4, "reverse": 7}
COLOURS = {"red": 31, "green": 32, "yellow": 33, "blue": 34, "magenta": 35, "cyan": 36}


class Cell(NamedTuple):
    """A piece of text with a style, which consists of words from `EFFECTS` and `COLOURS`.

    :ivar data: set only by `listing`: the items that `text` enumerates. With them, a table can drop
        whole items from a cell that is too wide.
    :ivar lead: the part of `text` before those items.
    """

    text: str
    style: str = ""
    data: Sequence[str] = ()
    lead: str = ""


Row = Sequence[Cell | str]


class Page:
    """An output stream that is styled on a colour terminal and plain otherwise."""

    def __init__(self, file: TextIO | None = None) -> None:
        # None if stdout is closed (`>&-`); print() then does nothing.
        self._file = unescaped(sys.stdout if file is None else file)
        terminal = self._file is not None and self._file.isatty()
        # Whether the stream understands escape sequences, both for styles and for redrawing.
        self._is_ansi = terminal and os.environ.get("TERM", "dumb") != "dumb"
        self._codes = _style_codes()
        self.width = shutil.get_terminal_size().columns
        # The free lines on the screen during a redraw; None until the first `begin`.
        self._lines_left: int | None = None

    def begin(self) -> None:
        """Start redrawing the screen from the top; do nothing on a dumb terminal or in a file."""
        if self._file is None or not self._is_ansi:
            return
        self.width, height = shutil.get_terminal_size()
        if self._lines_left is None:
            self._file.write("\n" * height)  # scroll earlier output out of the way
        self._lines_left = height - 1  # keep the last line for the cursor
        self._file.write(HOME)

    def end(self) -> None:
        """Finish a redraw: clear the rest of the screen and flush."""
        if self._file is not None:
            self._file.write(CLEAR_REST if self._is_ansi else "")
            self._file.flush()

    def line(self, *cells: Cell | str) -> None:
        """Print the cells on one line; during a redraw, drop it if the screen is full."""
        if self._lines_left is not None and self._file is not None:
            if self._lines_left <= 0:
                return
            self._lines_left -= 1
            self._file.write(CLEAR_LINE)
        parts = [_printable(cell) for cell in cells]
        if self._is_ansi:
            text = "".join(_with_style(part, self._codes) for part in parts)
        else:
            text = "".join(part.text for part in parts).rstrip()
        # Escape the characters that the stream cannot encode.
        encoding = getattr(self._file, "encoding", None) or "utf-8"
        text = text.encode(encoding, "backslashreplace").decode(encoding)
        print(text, file=self._file, flush=self._is_ansi)

    def paragraph(self, lead: Cell, text: str) -> None:
        """Print `lead` followed by `text`, wrapped with a hanging indent."""
        lead_text = _printable(lead).text
        # Align with the text after the lead, but use at most half of the width for that.
        indent = " " * min(len(lead_text) + 1, self.width // 2)
        text = f"{lead_text} {_printable(text).text}"
        first, *others = textwrap.wrap(
            text,
            max(self.width, _NARROWEST_PARAGRAPH),
            subsequent_indent=indent,
            break_on_hyphens=False,
        )
        end = len(lead_text)
        self.line(Cell(first[:end], lead.style), first[end:])
        for other in others:
            self.line(other)

    def fits(self, rows: Sequence[Row]) -> bool:
        """Return whether a table fits the terminal without truncation."""
        return _table_width(_widths(rows)) <= self.width

    def table(self, rows: Sequence[Row], *, header: bool = True) -> None:
        """Print aligned columns with an optional header row, truncating the widest to fit."""
        widths = [min(width, self.width) for width in _widths(rows)]
        while _table_width(widths) > self.width and max(widths) > NARROWEST:
            widths[widths.index(max(widths))] -= 1
        for number, row in enumerate(rows):
            cells: list[Cell] = []
            for cell, width in zip(map(_printable, row), widths, strict=True):
                text = cell.text
                if cell.data:
                    text = cell.lead + listed(cell.data, width - len(cell.lead))
                style = "bold" if header and number == 0 else cell.style
                cells += [Cell(_truncate(text, width).ljust(width), style), Cell(GAP)]
            self.line(*cells)


def _style_codes() -> dict[str, int]:
    """Return the codes of the styles that the environment permits on a terminal."""
    if os.environ.get("TERM") == "unknown" or os.environ.get("TTY_COMPATIBLE") == "0":
        return {}
    return EFFECTS if os.environ.get("NO_COLOR") else EFFECTS | COLOURS


def _with_style(cell: Cell, style_codes: Mapping[str, int]) -> str:
    codes = ";".join(str(style_codes[word]) for word in cell.style.split() if word in style_codes)
    return f"\x1b[{codes}m{cell.text}\x1b[0m" if codes and cell.text else cell.text


def _widths(rows: Sequence[Row]) -> list[int]:
    return [
        max(len(_printable(cell).text) for cell in column) for column in zip(*rows, strict=True)
    ]


def _table_width(widths: Sequence[int]) -> int:
    return sum(widths) + len(GAP) * (len(widths) - 1)


def _printable(cell: Cell | str) -> Cell:
    """Return the cell with control characters escaped, because hook output is untrusted."""
    cell = Cell(cell) if isinstance(cell, str) else cell
    return cell if cell.text.isprintable() else cell._replace(text=escape_line(cell.text))


def _truncate(text: str, width: int) -> str:
    return text if len(text) <= width else text[: width - len("...")] + "..."


def listing(data: Sequence[str], lead: str = "") -> Cell:
    """Return a cell that shows `lead` and as much of the list as fits."""
    text = f"{lead}{', '.join(data)}" if data else "-"
    return Cell(text, data=data, lead=lead)


def listed(data: Sequence[str], width: int) -> str:
    """Return the whole list if it fits `width`, or else its length and the first items that fit.

    With less and less room: "red, green, blue", "3: red, ...", "3".
    """
    whole = ", ".join(data)
    if len(whole) <= width:
        return whole
    text = f"{len(data)}:"
    for datum in data:
        longer = f"{text} {datum},"
        if len(longer) + len(" ...") > width:
            break
        text = longer
    has_items = text.endswith(",")
    return f"{text} ..." if has_items else str(len(data))


def when(seconds: float, form: str = "%d %b %H:%M:%S") -> str:
    """Format a Unix timestamp in local time."""
    try:
        return datetime.fromtimestamp(seconds).strftime(form)
    except ValueError, OverflowError, OSError:  # outside the range of datetime
        return "at an unknown time"


def lasted(seconds: float) -> str:
    """Format a duration in the smallest unit in which it is below 100, or else in days."""
    if seconds < 10:
        return f"{seconds:.1f} s"
    for unit, length in (("s", 1), ("min", 60), ("h", 3600)):
        if seconds < 100 * length:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds / 86400:.0f} d"


class _EscapingStream:
    """A proxy for a text stream that escapes what is written to it."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream

    def write(self, text: str) -> int:
        self.stream.write(escape_text(text))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextmanager
def escaped_output() -> Iterator[None]:
    """Escape control characters in everything that is printed within the block."""
    with redirect_stdout(_escaping(sys.stdout)), redirect_stderr(_escaping(sys.stderr)):
        yield


def unescaped(stream: TextIO) -> TextIO:
    """Return the underlying stream, for callers that draw on the terminal and escape their text."""
    return stream.stream if isinstance(stream, _EscapingStream) else stream


def _escaping(stream: TextIO | None) -> TextIO | None:
    # A stream that the shell has closed (`>&-`) is None.
    return None if stream is None else cast(TextIO, _EscapingStream(stream))
