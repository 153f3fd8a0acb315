"""From bytes to JSON: as editors save it, with comments and a comma after the last item."""

from __future__ import annotations

import json
import re
from typing import NoReturn

# What people take for the file itself: its first bytes, and what it is.
_PACKED = (
    (b"\x1f\x8b", "packed with gzip; unpack it"),
    (b"BZh", "packed with bzip2; unpack it"),
    (b"\xfd7zXZ\0", "packed with xz; unpack it"),
    (b"\x28\xb5\x2f\xfd", "packed with zstd; unpack it"),
    (b"PK\3\4", "a ZIP archive or a document of an office program; save it as plain text"),
    (b"%PDF", "a PDF; save it as plain text"),
    (b"{\\rtf", "formatted text (RTF); save it as plain text"),
    (b"\x7fELF", "a program, not a configuration"),
)
_CURE = "save it as UTF-8"

# Possessive (`*+`, `++`): no sign is looked at again and again, whatever a file holds.
TEXT = r'"(?:[^"\\\n]++|\\.)*+"?+'


class UndecodableFile(Exception):
    """The bytes cannot be read as text; the message says why, and what to do."""


def decode(content: bytes) -> str:
    r"""The text in UTF-8, UTF-16 or UTF-32, with or without a byte order mark; lines end in \n.

    :raises NoText: it is in no such encoding.
    """
    for start, what in _PACKED:
        if content.startswith(start):
            raise UndecodableFile(what)
    if content and not content.strip(b"\0"):
        raise UndecodableFile(
            "holds nothing but zeros, as a crash or a full disk leaves it; restore it"
        )
    encoding = json.detect_encoding(content)
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        _complain(content, encoding, error)
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def _complain(content: bytes, encoding: str, error: UnicodeDecodeError) -> NoReturn:
    if encoding.startswith("utf-8"):
        line = content.count(b"\n", 0, error.start) + 1
        column = error.start - content.rfind(b"\n", 0, error.start)
        where = f"line {line}, byte {column}"
        raise UndecodableFile(
            f"not UTF-8: {where} is 0x{content[error.start]:02x}; {_CURE}"
        ) from None
    if encoding in ("utf-16", "utf-32"):  # its mark says so
        reason = f"{encoding.upper()} with an error at byte {error.start + 1}"
        raise UndecodableFile(f"{reason}; {_CURE}") from None
    raise UndecodableFile(
        f"no text: it has a zero at byte {content.index(0) + 1}; restore it"
    ) from None


# All that comes before one of them, and then that one.
_COMMENT = re.compile(
    rf'((?:[^"/#]++|{TEXT}|/(?![/*]))*+)'
    r"((?://|\#)[^\n]*+|/\*(?:[^*]++|\*(?!/))*+(?:\*/|(?P<endless>)))?+"
)
_COMMA = re.compile(rf'((?:[^",\[{{:]++|{TEXT}|[\[{{:,]\s*+,|[\[{{:]|,(?!\s*+[\]}}]))*+)(,)?+')
_SIGN = re.compile(r"[^\n]")


def plain(text: str) -> str:
    """The same with blanks in place of these, so that every other sign stays where it is.

    A comment that does not end, and a comma with no item before it, are left to be complained of.
    """
    return _COMMA.sub(_without_comma, _COMMENT.sub(_without_comment, text))


def _without_comment(match: re.Match[str]) -> str:
    before, comment = match.group(1, 2)
    if not comment or match["endless"] is not None:
        return match.group()
    blanks = _SIGN.sub(" ", comment) if "\n" in comment else " " * len(comment)
    return f"{before}{blanks}"


def _without_comma(match: re.Match[str]) -> str:
    return match.group(1) + (" " if match.group(2) else "")
