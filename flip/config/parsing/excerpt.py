"""The line of a syntax error, with asterisks in place of everything that may be secret.

The text before the error is valid JSON, so each of its values has a path, by which
`flip.config.changes.disclosure` decides. After the error, not even the ends of strings are certain,
so only punctuation and the names of flip's settings remain.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from flip.config.changes.disclosure import SETTING_NAMES, is_quotable, public_path
from flip.config.locations import JsonPath
from flip.config.parsing.encoding import TEXT

MASK = "*"
WIDTH = 100  # the most characters of a line that are shown
MOST_SCANNED = 200_000  # characters; finding the paths further into a file would take too long

_TOKEN = re.compile(rf'{TEXT}|[\[\]{{}}:,]|[^\s"\[\]{{}}:,]+')
_CONTENT = re.compile(r'[^\s"\[\]{}:,]')
_COLON = re.compile(r"\s*+:")
_NAME = re.compile(r'(?<=")\w+(?="\s*:)')


def excerpt(text: str, plain: str, position: int) -> str:
    """Return the masked line that has an error at `position`, and a line that points to the error.

    :param plain: `text` with comments blanked out.
    """
    start = text.rfind("\n", 0, position) + 1
    newline = text.find("\n", position)
    end = len(text) if newline < 0 else newline
    if end - start > WIDTH:
        start = max(start, position - WIDTH // 2)
        end = min(end, start + WIDTH)
    line = [*_CONTENT.sub(MASK, text[start:end])]
    names = [name for name in _NAME.finditer(plain, start, end) if name[0] in SETTING_NAMES]
    for token in (*names, *_public_tokens(plain, start, position)):
        for index in range(max(start, token.start()), min(end, token.end())):
            line[index - start] = text[index]
    shown = "".join(map(_visible, line))
    return f"    {shown}\n    {' ' * (position - start)}^"


def _visible(char: str) -> str:
    """Return a character as one column, which is blank only if JSON accepts it as a blank."""
    if char == "\t":
        return " "
    return char if char.isprintable() else "?"


def _public_tokens(plain: str, start: int, position: int) -> Iterator[re.Match[str]]:
    """Yield the names and values from `start` to the error that cannot be secret."""
    if position > MOST_SCANNED:
        return
    path: list[str | int] = []  # the current name or index in each open object or list
    previous = ""
    for token in _TOKEN.finditer(plain):
        if token.start() > position:
            return
        word = token[0]
        in_list = bool(path) and isinstance(path[-1], int)
        is_visible = token.end() > start
        if word in "[]{}:,":
            _follow(path, word)
        elif previous == ":" or (in_list and previous in "[,"):
            if is_visible and is_quotable(tuple(path), _content(word)):
                yield token
        elif path and not in_list and previous in "{,":
            path[-1] = _content(word)
            if is_visible and _is_public_name(tuple(path), token):
                yield token
        previous = word


def _follow(path: list[str | int], punctuation: str) -> None:
    """Update the path for a bracket or a separator."""
    if punctuation in "[{":
        path.append(0 if punctuation == "[" else "")
    elif punctuation in "]}":
        del path[-1:]
    elif punctuation == "," and path and isinstance(path[-1], int):
        path[-1] += 1


def _is_public_name(path: JsonPath, token: re.Match[str]) -> bool:
    # Without a colon, this may be a value that has lost its name or its list.
    has_colon = _COLON.match(token.string, token.end()) is not None
    return (has_colon or path[-1] in SETTING_NAMES) and public_path(path) == path


def _content(word: str) -> str:
    """Return what a token means as a string, even if its quotes are wrong or missing."""
    try:
        return str(json.loads(word)) if word.startswith('"') else word.strip("'\u201c\u201d;")
    except ValueError:
        return word.strip('"')
