"""The manual's Markdown as text for a terminal. Each link becomes a command in a footnote."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable

from flip.cli.manual.pages import Passage, linked_topic, table_rows
from flip.cli.page import Cell, Page

NARROWEST = 40  # columns
WIDEST = 100
INDENT = "  "
_MARKER = r" *(?:-|\d+\.) "  # of an item in a list
_BLOCK = re.compile(
    r"^<!--(?s:.*?)-->"
    r"|^ *```.*\n(?P<fenced>(?s:.*?))\n *```$"
    r"|^#+ (?P<heading>.*)"
    r"|(?P<table>(?:^ *\|.*\n?)+)"
    r"|(?P<indented>^ {4}.*(?:\n+ {4}.*)*)"
    rf"|^(?P<marker>{_MARKER}| *)(?P<prose>\S.*(?:\n(?!{_MARKER}| *```).+)*)",
    re.M,
)
_INLINE = re.compile(
    r"`(?P<code>[^`]+)`"
    r"|!?\[(?P<label>[^\]]+)\]\((?P<link>[^)\s]+)\)"
    r"|(?P<stars>\*\*?)(?P<stressed>\S.*?)(?P=stars)"
)


def show(passages: Iterable[Passage], page: Page) -> None:
    """Print passages, each followed by the commands that print what it links to."""
    for number, passage in enumerate(passages):
        if number:
            page.line()
        _Printer(passage, page).print()


class _Printer:
    """Prints one passage, and numbers its links."""

    def __init__(self, passage: Passage, page: Page) -> None:
        self._passage = passage
        self._page = page
        self._footnotes: dict[str, int] = {}

    def print(self) -> None:
        for block in _BLOCK.finditer(self._passage.text):
            if block.lastgroup is None:  # a comment
                continue
            if block.string.endswith("\n\n", 0, block.start()):
                self._page.line()
            self._block(block)
        if self._footnotes:
            self._page.line()
        for target, number in self._footnotes.items():
            self._page.line(f"{INDENT}[{number}] {target}")

    def _block(self, block: re.Match[str]) -> None:
        if block["heading"]:
            self._page.line(Cell(self._plain(block["heading"]), "bold"))
        elif block["table"]:
            self._table(block["table"])
        elif block["prose"]:
            self._wrap(block["marker"], block["prose"])
        else:  # code is not wrapped, so that it can be copied
            for line in textwrap.dedent(block["indented"] or block["fenced"]).splitlines():
                self._page.line(3 * INDENT + line.expandtabs())

    def _table(self, text: str) -> None:
        """Print each row as a list, because cells with whole sentences do not fit side by side."""
        columns, *rows = table_rows(text)
        for number, (term, *cells) in enumerate(rows):
            if number:
                self._page.line()
            self._wrap("", f"{columns[0]}: {term}" if columns[0] else term)
            for column, cell in zip(columns[1:], cells, strict=False):
                if cell:
                    self._wrap("- ", f"{column}: {cell}" if column else cell)

    def _wrap(self, marker: str, text: str) -> None:
        for line in textwrap.wrap(
            self._plain(" ".join(text.split())),
            min(max(self._page.width, NARROWEST), WIDEST),
            initial_indent=INDENT + marker,
            subsequent_indent=INDENT + " " * len(marker),
            break_long_words=False,
            break_on_hyphens=False,
        ):
            self._page.line(line)

    def _plain(self, text: str) -> str:
        return _INLINE.sub(self._replacement, text)

    def _replacement(self, markup: re.Match[str]) -> str:
        if code := markup["code"]:
            is_json = re.fullmatch(r'["\[{].*|[\d.]+|true|false', code)
            return code if is_json else f"'{code}'"
        if markup["stressed"]:
            return self._plain(markup["stressed"])
        topic = linked_topic(self._passage.page, markup["link"])
        target = f"flip explain {topic}" if topic else markup["link"].replace("../", "")
        number = self._footnotes.setdefault(target, len(self._footnotes) + 1)
        return f"{self._plain(markup['label'])} [{number}]"
