"""Text decoding of configuration files, and removal of comments and trailing commas."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from io import StringIO

# Possessive quantifiers (`*+`, `++`) prevent catastrophic backtracking on any input. Until a
# repeated group ends, each repetition needs memory, so it has at most 1000.
# `TEXT` matches a JSON string literal, even one without its closing quote.
TEXT = r'"(?>(?>(?:[^"\\\n]++|\\.){1,1000})*)"?+'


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
    ){{0,1000}}))
    (?P<comment>
        (?://|\#)[^\n]*+                # to the end of the line
        | /\*(?s:.*?)                   # a block comment,
          (?:\*/|(?P<endless>)\Z)       # which may lack its end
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
    ){{0,1000}}))
    (?P<trailing_comma>,(?=\s*+[\]}}]))?
    """,
    re.VERBOSE,
)
_BLANKS = bytes(byte if byte == ord("\n") else ord(" ") for byte in range(256))


def plain(text: str) -> str:
    """Replace comments and trailing commas with spaces, preserving all character positions.

    An unterminated comment and a comma that follows no item are left for the parser to report.
    """
    return _replaced(_COMMA, _without_comma, _replaced(_COMMENT, _without_comment, text))


def comment_spans(text: str) -> list[tuple[int, int]]:
    """Return the start and end of each comment."""
    return [match.span("comment") for match in _COMMENT.finditer(text) if match["comment"]]


def _replaced(pattern: re.Pattern[str], replace: Callable[[re.Match[str]], str], text: str) -> str:
    """Like `re.sub` for matches that cover the text, but without a list of all the pieces."""
    result = StringIO()
    result.writelines(map(replace, pattern.finditer(text)))
    return result.getvalue()


def _without_comment(match: re.Match[str]) -> str:
    before, comment = match.group("kept", "comment")
    if not comment or match["endless"] is not None:
        return match.group()
    if "\n" not in comment:
        return before + " " * len(comment)
    one_byte_each = comment.encode("ascii", "replace")
    return before + one_byte_each.translate(_BLANKS).decode()


def _without_comma(match: re.Match[str]) -> str:
    return match["kept"] + (" " if match["trailing_comma"] else "")
