"""Text decoding of configuration files, and removal of comments and trailing commas."""

from __future__ import annotations

import json
import re
from typing import NoReturn

# Magic numbers of file formats that are mistaken for a configuration, with the error message.
_OTHER_FORMATS = (
    (b"\x1f\x8b", "compressed with gzip; decompress it"),
    (b"BZh", "compressed with bzip2; decompress it"),
    (b"\xfd7zXZ\0", "compressed with xz; decompress it"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd; decompress it"),
    (b"PK\3\4", "a ZIP archive or an office document; save it as plain text"),
    (b"%PDF", "a PDF; save it as plain text"),
    (b"{\\rtf", "rich text (RTF); save it as plain text"),
    (b"\x7fELF", "an executable, not a configuration file"),
)
_REMEDY = "save it as UTF-8"

# Possessive quantifiers (`*+`, `++`) prevent catastrophic backtracking on any input. A group is
# repeated as `(?>(...)*)` instead of `(...)*+`, which matches incorrectly before Python 3.11.5.
# `TEXT` matches a JSON string literal, even one without its closing quote.
TEXT = r'"(?>(?:[^"\\\n]++|\\.)*)"?+'


class UndecodableFile(Exception):
    """The file cannot be decoded as text; the message gives the reason and the remedy."""


def decode(content: bytes, errors: str = "strict") -> str:
    r"""Decode UTF-8, UTF-16 or UTF-32, with or without a BOM, and normalize newlines to \n.

    :param errors: what to do with invalid bytes, as in `bytes.decode`.
    :raises UndecodableFile: `content` is not text in one of these encodings.
    """
    for magic, message in _OTHER_FORMATS:
        if content.startswith(magic):
            raise UndecodableFile(message)
    if content and not content.strip(b"\0"):
        raise UndecodableFile(
            "contains only NUL bytes, probably after a crash or a full disk; restore the file"
        )
    encoding = json.detect_encoding(content)
    try:
        text = content.decode(encoding, errors)
    except UnicodeDecodeError as error:
        _raise_decode_error(content, encoding, error)
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _raise_decode_error(content: bytes, encoding: str, error: UnicodeDecodeError) -> NoReturn:
    if encoding.startswith("utf-8"):
        line = content.count(b"\n", 0, error.start) + 1
        column = error.start - content.rfind(b"\n", 0, error.start)
        where = f"line {line}, byte {column}"
        raise UndecodableFile(
            f"invalid UTF-8: {where} is 0x{content[error.start]:02x}; {_REMEDY}"
        ) from None
    if encoding in ("utf-16", "utf-32"):  # detected from the byte order mark
        reason = f"invalid {encoding.upper()} at byte {error.start + 1}"
        raise UndecodableFile(f"{reason}; {_REMEDY}") from None
    # Without a byte order mark, only NUL bytes make `json.detect_encoding` guess UTF-16 or UTF-32.
    raise UndecodableFile(
        f"not a text file: byte {content.index(0) + 1} is NUL; restore the file"
    ) from None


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
