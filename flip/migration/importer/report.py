"""Formats the report of `flip import`: the actions, the differences, and every directive."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import groupby

from flip.base.escaping import escape_line
from flip.base.plurals import quantity
from flip.migration.importer.model import Conversion, Disposition, ReportEntry, ReportNote
from flip.migration.importer.source import Location

WIDTH = 100
DIRECTIVE_WIDTH = 36  # of the column; a longer directive moves its detail to the right
MOST_NAMED = 4  # directives in the heading of a paragraph


def totals(conversion: Conversion) -> str:
    """Return a sentence with the number of directives by outcome."""
    counts = Counter(entry.outcome for entry in conversion.entries)
    parts = ", ".join(f"{counts[outcome]} {outcome.value}" for outcome in Disposition)
    return (
        f"Read {quantity(len(conversion.entries), 'directive')} of {conversion.program}: {parts}."
    )


def summary(conversion: Conversion, width: int = WIDTH) -> str:
    """Return the actions and the differences."""
    actions = merged([*conversion.actions, *_unsupported(conversion.entries)])
    lines = [totals(conversion)]
    if actions:
        lines += ("", "Before the cutover")
    for number, note in enumerate(actions, 1):
        lines += _paragraph(f"{number:3}. ", note, width)
    if conversion.differences:
        lines += ("", f"Differences from {conversion.program}")
    for note in merged(conversion.differences):
        lines += _paragraph("   - ", note, width)
    return "\n".join(lines) + "\n"


def full(conversion: Conversion) -> str:
    """Return the summary, followed by the outcome of each directive."""
    files = [*dict.fromkeys(entry.location.file for entry in conversion.entries)]
    position = {file: at for at, file in enumerate(files)}
    entries = sorted(
        conversion.entries, key=lambda entry: (position[entry.location.file], entry.location.line)
    )
    lines: list[str] = []
    for file, file_entries in groupby(entries, key=lambda entry: entry.location.file):
        lines += ("", escape_line(f"Directives in {file}"), *map(_row, file_entries))
    return summary(conversion) + "\n".join(lines) + "\n"


def _row(entry: ReportEntry) -> str:
    detail = "see above" if entry.outcome is Disposition.UNSUPPORTED else entry.detail
    directive = " ".join(entry.directive.split())
    row = f"{entry.location.line:5}  {entry.outcome.value:11}  {directive:{DIRECTIVE_WIDTH}}"
    return escape_line(f"{row}  {detail}".rstrip())


def _unsupported(entries: Iterable[ReportEntry]) -> Iterator[ReportNote]:
    """Yield one note for each advice. The contents of an unsupported block have none."""
    by_advice: dict[str, list[ReportEntry]] = {}
    for entry in entries:
        if entry.outcome is Disposition.UNSUPPORTED and entry.detail:
            by_advice.setdefault(entry.detail, []).append(entry)
    for advice, group in by_advice.items():
        names = [*dict.fromkeys(" ".join(entry.directive.split()) for entry in group)]
        topic = ", ".join(names[:MOST_NAMED]) + (", ..." if len(names) > MOST_NAMED else "")
        yield ReportNote(f"unsupported: {topic}", advice, tuple(entry.location for entry in group))


def merged(notes: Iterable[ReportNote]) -> list[ReportNote]:
    """Combine the notes that differ only in their locations."""
    locations: dict[tuple[str, str], list[Location]] = {}
    for note in notes:
        locations.setdefault((note.topic, note.text), []).extend(note.locations)
    return [
        ReportNote(topic, text, tuple(combined)) for (topic, text), combined in locations.items()
    ]


def heading(note: ReportNote) -> str:
    """Return the topic of a note, followed by its files and lines."""
    places = "; ".join(
        f"{file}:{', '.join(str(location.line) for location in locations)}"
        for file, locations in groupby(
            sorted({*note.locations}), key=lambda location: location.file
        )
    )
    return note.topic + (f" ({places})" if places else "")


def _paragraph(lead: str, note: ReportNote, width: int) -> Iterator[str]:
    """Yield the wrapped lines of a note's heading, which follows `lead`, and of its text."""
    title = heading(note)
    indent = " " * len(lead)
    for text, start in ((title[:1].upper() + title[1:], lead), (note.text, indent)):
        yield from textwrap.wrap(
            escape_line(text),
            width,
            initial_indent=start,
            subsequent_indent=indent,
            break_long_words=False,
            break_on_hyphens=False,
        )
