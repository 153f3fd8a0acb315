"""The alarm codes and messages in the alarm and troubleshooting pages match the source."""

from __future__ import annotations

import re

from hamcrest import assert_that, empty, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.cli.manual.pages import sections
from tests.support.checkout import ROOT
from tests.support.marks import first_tier, slow
from tests.support.messages import messages, templates

MARKS = [first_tier]

PAGE = ROOT / "docs" / "reference" / "alarms.md"
TROUBLESHOOTING = ROOT / "docs" / "operations" / "troubleshooting.md"
# These modules judge a status on request. Every other module raises its alarms, with an event.
VERDICT = {
    ROOT / "flip" / "monitoring" / "assessment" / f"{name}.py"
    for name in (
        "cluster_model",
        "data_problems",
        "membership_problems",
        "problems",
        "reported_failures",
        "status_queries",
    )
}


def alarm_section() -> str:
    """Return the section "Alarms", with its table."""
    return sections("reference/alarms")["alarms"]


def alarm_rows() -> list[dict[str, str]]:
    """Return each row of the alarm table, by column."""
    lines = re.findall(r"^\| (.*) \|$", alarm_section(), re.M)
    columns, *rows = (line.split(" | ") for line in lines)
    return [dict(zip(columns, row, strict=True)) for row in rows]


class TroubleshootingTests(SynchronousTestCase):
    """The pages, compared with the alarm catalog and the messages in the source."""

    def test_alarm_table_has_one_row_per_code_in_order_with_its_severity(self) -> None:
        listed = [(row["code"], row["severity"]) for row in alarm_rows()]
        catalog = [(f"`{code}`", code.severity.name.lower()) for code in sorted(AlarmCode)]
        assert_that(listed, equal_to(catalog))

    def test_alarm_table_says_which_codes_have_an_event(self) -> None:
        # These only sort the problems of the verdict.
        readers = {*(ROOT / "flip/monitoring/alerts").glob("*.py")} - {
            ROOT / "flip/monitoring/alerts/service.py"
        }
        modules = {*(ROOT / "flip").rglob("*.py")} - VERDICT - readers
        source = "".join(module.read_text() for module in modules)
        raised = {*re.findall(r"AlarmCode\.(\w+)", source)}
        expected = {f"`{code}`": "yes" if code.name in raised else "no" for code in AlarmCode}
        assert_that({row["code"]: row["event"] for row in alarm_rows()}, equal_to(expected))

    def test_alarms_are_not_referred_to_by_position(self) -> None:
        position = r"\b(?:(?:listed|see|as) (?:after|before|above|below)|(?:next|previous) row)\b"
        text = " ".join(alarm_section().lower().split())
        assert_that(re.findall(position, text), empty())

    @slow
    def test_quoted_messages_exist_in_the_source(self) -> None:
        """Every quotation in the first column of a message table is part of a source string.

        A message that is composed of several strings must be quoted from one of them.
        """
        _, log_messages = PAGE.read_text().split("\n## Log messages\n")
        _, reasons = TROUBLESHOOTING.read_text().split("\n## Why a data point waits\n")
        cells = re.findall(r"^\| ([^|]+) \|", log_messages + reasons, re.M)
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
