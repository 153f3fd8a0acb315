"""Tests for docs/operations/troubleshooting.md: its alarm codes and messages match the source."""

from __future__ import annotations

import re
from pathlib import Path

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip.alarms import AlarmCode
from tests.messages import messages, templates

PAGE = Path(__file__).parent.parent / "docs" / "operations" / "troubleshooting.md"


class TroubleshootingTests(SynchronousTestCase):
    """The page, compared with the alarm catalog and the messages in the source."""

    def test_every_alarm_code_is_listed_once_with_its_severity(self) -> None:
        row = r"^\| `([^`]+)` \| (warning|critical) \| [^|]+ \| [^|]+ \|$"
        catalog = [(code.value, code.severity.name.lower()) for code in AlarmCode]
        assert_that(re.findall(row, PAGE.read_text(), re.M), contains_inanyorder(*catalog))

    def test_quoted_messages_exist_in_the_source(self) -> None:
        """Every quotation in the first column of a message table is part of a source string.

        A message that is composed of several strings must be quoted from one of them.
        """
        _, _, tables = PAGE.read_text().partition("\n## Log messages\n")
        cells = re.findall(r"^\| ([^|]+) \|", tables, re.M)
        quoted = [text for cell in cells for text in re.findall(r"`([^`]+)`", cell)]
        known = messages()
        stale = [text for text in quoted if not any(text in message for message in known)]
        assert_that(stale, empty(), "flip's source has no such message")
        assert_that(len(quoted), greater_than(50))


class TemplateTests(SynchronousTestCase):
    """The extraction of message templates from source code."""

    def test_fields_become_gaps_and_adjacent_literals_are_joined(self) -> None:
        source = 'warn("stalled for {seconds:.1f} s"); text = f"{peer} is" " down"'
        assert_that(list(templates(source)), equal_to(["stalled for ... s", "... is down"]))

    def test_docstrings_and_comments_are_not_messages(self) -> None:
        assert_that(list(templates('"""A docstring."""  # a comment')), empty())
