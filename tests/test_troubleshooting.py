"""Tests for docs/operations/troubleshooting.md: whatever flip complains of can be looked up there."""

from __future__ import annotations

import re
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, has_entries
from twisted.trial.unittest import SynchronousTestCase

import flip.errors
from flip.alarms import AlarmCode
from tests.told import FEW, GAP, STATUS, Source

DOCS = Path(__file__).parent.parent / "docs"
ERRORS = [
    f"{(error.__doc__ or '').splitlines()[0]} {GAP}"
    for error in vars(flip.errors).values()
    if isinstance(error, type)
]
told = {
    re.sub(r"^(\.\.\.: )+", "", text): levels  # without the system that most begin with
    for text, levels in Source().told().items()
}


def looked_up(page: str) -> list[str]:
    """The words in the first column of a page's tables."""
    return re.findall(
        r"^\| `([^`]+)` \|(?! (?:warning|critical) \|)", (DOCS / page).read_text(), re.M
    )


def alike(one: str, other: str) -> bool:
    """Whether one text is the other, with something in place of its gaps."""
    pattern = ".*".join(map(re.escape, one.split(GAP)))
    return re.fullmatch(pattern, other) is not None


class TroubleshootingTests(SynchronousTestCase):
    """The page, and the log calls and alarms of the source."""

    def test_lines(self) -> None:
        """It has every line above the level info, and all that ``flip status`` complains of.

        Missing ones: give each a row with its words, what it means and what to do; what needs
        nobody belongs into the last table.
        """
        rows = looked_up("operations/troubleshooting.md")
        missing = [
            text
            for text, levels in told.items()
            if levels - {"info"} and not any(alike(row, text) or alike(text, row) for row in rows)
        ]
        assert_that(missing, empty(), "docs/operations/troubleshooting.md has no row for these")

    def test_alarm_codes(self) -> None:
        """It lists exactly the alarm codes of the catalog, each with its severity."""
        page = (DOCS / "operations/troubleshooting.md").read_text()
        listed = dict(re.findall(r"^\| `([^`]+)` \| (warning|critical) \|", page, re.M))
        assert_that(listed, equal_to({one.value: one.severity.name.lower() for one in AlarmCode}))

    def test_rows(self) -> None:
        """It has nothing that flip does not say; nor has the page of the log.

        Such a row has old words, or can go; or `tests.told.SHOWN` lacks the function that says it.
        """
        texts = [*told, *ERRORS]
        clear = [text for text in texts if len(re.findall(r"[\w']+", text)) > FEW]
        for page in ("operations/troubleshooting.md", "operations/monitoring.md"):
            old = [
                row
                for row in looked_up(page)
                if not any(alike(row, text) for text in texts)
                and not any(alike(text, row) for text in clear)
            ]
            assert_that(old, empty(), f"no line of flip's source says what docs/{page} has")

    def test_reading(self) -> None:
        """The source is read as it should be: a line that is not found would need no row."""
        lines = {
            "cannot ping ...: ...": {"warn"},  # as the call has it
            "isolated, so it lets go of everything": {"warn"},  # in a variable
            "the guard: it died; another one is started": {"error"},  # whoever calls it says why
            "it has no guard": {STATUS},  # why a node is not eligible
            "a witness answers: ...": {"info"},
        }
        assert_that(told, has_entries(lines))
