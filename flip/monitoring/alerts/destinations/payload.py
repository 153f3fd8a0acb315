"""The JSON that a webhook receives: a text for Slack and Mattermost, and the facts as fields."""

from __future__ import annotations

import json
import re
from html import escape

from flip.base.escaping import escape_text
from flip.monitoring.alerts.report import Report

LONGEST_TEXT = 2000  # characters; Discord refuses a longer text, also in Slack's format
LARGEST_PAYLOAD = 250_000  # bytes
SHORTENED = "\n... (shortened; run 'flip health')"
ZERO_WIDTH_SPACE = "\u200b"

# The beginnings of mentions and links. A zero-width space after them leaves plain text.
_ACTIVE = re.compile(
    r"""
      (?<![a-z0-9])@                    # but "flip@a.service" in a remedy can still be copied
    | @(?=channel|all|here|everyone)
    | \](?=[(:])                        # a link or an image in Markdown, or its definition
    | :(?=//)
    | www(?=\d*\.)
    """,
    re.VERBOSE | re.IGNORECASE | re.ASCII,
)


def payload(report: Report) -> bytes:
    """Return the request's body. If it would be too large, its lists are empty."""
    fields = {
        "text": chat_text(report.text),
        "mrkdwn": False,  # for Slack
        "node": report.node,
        "time": report.time,
        "incident": report.incident,
        "severity": report.severity,
        "served": report.served,
        "subject": report.subject,
        "test": report.is_test,
        "unserved": report.unserved,
        "problems": [problem._asdict() for problem in report.problems],
        "ended": [problem._asdict() for problem in report.ended],
        "owners": dict(report.owners),
        "events": [event._asdict() for event in report.events],
        "truncated": False,
    }
    body = _encoded(fields)
    if len(body) <= LARGEST_PAYLOAD:
        return body
    fields.update(unserved=[], problems=[], ended=[], owners={}, events=[], truncated=True)
    return _encoded(fields)


def chat_text(text: str) -> str:
    """Return a text of at most `LONGEST_TEXT` characters, without mentions or link syntax."""
    start = escape_text(text[: LONGEST_TEXT + 1])
    inert = _ACTIVE.sub(rf"\g<0>{ZERO_WIDTH_SPACE}", escape(start, quote=False))
    if len(inert) <= LONGEST_TEXT:
        return inert
    return inert[: LONGEST_TEXT - len(SHORTENED)] + SHORTENED


def inert_text(text: str) -> str:
    """Return a text without mentions or links, for a library that escapes markup by itself."""
    return _ACTIVE.sub(rf"\g<0>{ZERO_WIDTH_SPACE}", escape_text(text))


def _encoded(fields: object) -> bytes:
    # Strict parsers refuse an unpaired surrogate, even as an escape.
    return json.dumps(fields, ensure_ascii=False).encode(errors="replace")
