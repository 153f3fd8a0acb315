"""The Markdown pages of the manual, and their sections.

A *topic* names a page, as in ``guides/hooks``, or a section, as in ``guides/hooks/state-hooks``.
Unlike a link, it has no "#", which some shells would take for a pattern.

In the sources, a page has a placeholder for each table that is generated from the code: a comment
such as ``<!-- table: alarms -->``, and a quoted note for those who read the file itself. Builds
replace the placeholders, so only a checkout generates tables when it reads a page.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path
from typing import NamedTuple

import flip
from flip.errors import ManualUnavailable
lazy from flip.cli.manual.tables.markdown import markdown_table

PACKAGE = Path(flip.__file__).parent
# setup.py copies the pages into the package, because hosts may exclude /usr/share/doc.
# A checkout has them beside it.
DIRECTORY = PACKAGE / "docs" if (PACKAGE / "docs").is_dir() else PACKAGE.parent / "docs"
PLACEHOLDER = re.compile(r"^<!-- table: (.*) -->\n(?:>.*\n)*", re.M)
_FENCE_OR_HEADING = re.compile(r"^```(?s:.*?)^```$|^(#+) (.*)$", re.M)


class Passage(NamedTuple):
    """Markdown text, and the page to which its links are relative."""

    page: str
    text: str


def page_names() -> list[str]:
    """Return the topic of every page."""
    files = DIRECTORY.rglob("*.md")
    return sorted(str(file.relative_to(DIRECTORY).with_suffix("")) for file in files)


def with_tables(text: str) -> str:
    """Return the text of a page with a generated table in place of each placeholder."""
    return PLACEHOLDER.sub(lambda placeholder: markdown_table(placeholder[1]), text)


def read_page(page: str) -> str:
    """Return the text of a page, with its tables.

    :raises ManualUnavailable: the installation is damaged.
    """
    file = DIRECTORY / f"{page}.md"
    try:
        text = file.read_text(encoding="utf-8")
    except OSError as error:
        raise ManualUnavailable(f"{file}: {error.strerror}. Reinstall flip.") from error
    return with_tables(text)


def sections(page: str) -> dict[str, str]:
    """Return each section of a page by its fragment, with its heading and subsections."""
    text = read_page(page)
    headings = [match for match in _FENCE_OR_HEADING.finditer(text) if match[1]]
    found: dict[str, str] = {}
    for number, heading in enumerate(headings, 1):
        ends = (later.start() for later in headings[number:] if len(later[1]) <= len(heading[1]))
        fragment = re.sub(r"[^\w\- ]", "", heading[2].lower()).replace(" ", "-")
        found.setdefault(fragment, text[heading.start() : next(ends, len(text))])
    return found


def topics() -> dict[str, Passage]:
    """Return every page and section by its topic."""
    found = {}
    for page in page_names():
        found[page] = Passage(page, read_page(page))
        for fragment, text in sections(page).items():
            found[f"{page}/{fragment}"] = Passage(page, text)
    return found


def linked_topic(page: str, link: str) -> str | None:
    """Return the topic to which a link on `page` leads; None if it leads out of the manual."""
    file, _, fragment = link.partition("#")
    if file:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(page), file))
        if ":" in file or target.startswith("../") or not target.endswith(".md"):
            return None
        page = target.removesuffix(".md")
    return f"{page}/{fragment}" if fragment else page


def table_rows(text: str) -> list[list[str]]:
    """Return the cells of the one table in a text, beginning with the names of its columns."""
    lines = re.findall(r"^ *\|(?!:?--)(.*)\|$", text, re.M)
    return [
        [cell.strip().replace(r"\|", "|") for cell in re.split(r"(?<!\\)\|", line)]
        for line in lines
    ]
