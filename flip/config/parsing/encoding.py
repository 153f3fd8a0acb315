"""Text decoding of configuration files, and removal of comments and trailing commas."""

from __future__ import annotations

import json
import re

# Possessive quantifiers (`*+`, `++`) prevent catastrophic backtracking on any input. A group is
# repeated as `(?>(...)*)` instead of `(...)*+`, which matches incorrectly before Python 3.11.5.
# `TEXT` matches a JSON string literal, even one without its closing quote.
TEXT = r'"(?>(?:[^"\\\n]++|\\.)*)"?+'


def decode(content: bytes, errors: str = "strict") -> str:
    r"""Decode UTF-8, UTF-16 or UTF-32, with or without a BOM, and normalize newlines to \n.

    :param errors: what to do with invalid bytes, as in `bytes.decode`.
    :raises ValueError: `content` is not text in one of these encodings.
    """
    try:
        text = content.decode(json.detect_encoding(content), errors)
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        reason = f"invalid {error.encoding.upper()} on line {line}"
        raise ValueError(f"{reason}; save the file as text in UTF-8") from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


# Both patterns first skip the text to keep, so that they never match inside a string.
_COMMENT = re.compile(
    rf"""
    (?P<kept>(?>(?:
        [^"/\#]++
        | {TEXT}
        | /(?![/*])                     # a slash that begins no comment
    )*))
    (?P<comment>
        (?://|\#)[^\n]*+                # to the end of the line
        | /\*(?>(?:[^*]++|\*(?!/))*)    # a block comment,
          (?:\*/|(?P<endless>))         # which may lack its end
    )?
    """,
    re.VERBOSE,
)
_COMMA = re.compile(
    rf"""
    (?P<kept>(?>(?:
        [^",\[{{:]++
        | {TEXT}
        | [\[{{:,]\s*+,                 # a comma that follows no item
        | [\[{{:]
        | ,(?!\s*+[\]}}])               # a comma that no closing bracket follows
    )*))
    (?P<trailing_comma>,)?
    """,
    re.VERBOSE,
)
_NOT_NEWLINE = re.compile(r"[^\n]")


def plain(text: str) -> str:
    """Replace comments and trailing commas with spaces, preserving all character positions.

    An unterminated comment and a comma that follows no item are left for the parser to report.
    """
    return _COMMA.sub(_without_comma, _COMMENT.sub(_without_comment, text))


def comment_spans(text: str) -> list[tuple[int, int]]:
    """Return the start and end of each comment."""
    return [match.span("comment") for match in _COMMENT.finditer(text) if match["comment"]]


def _without_comment(match: re.Match[str]) -> str:
    before, comment = match.group("kept", "comment")
    if not comment or match["endless"] is not None:
        return match.group()
    blanks = _NOT_NEWLINE.sub(" ", comment) if "\n" in comment else " " * len(comment)
    return f"{before}{blanks}"


def _without_comma(match: re.Match[str]) -> str:
    return match["kept"] + (" " if match["trailing_comma"] else "")
