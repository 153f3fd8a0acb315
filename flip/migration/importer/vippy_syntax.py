"""Parses vippy.conf into values with line numbers, for `vippy`.

The file is JSON, or a JavaScript literal as in vippy's manual.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from flip.migration.importer.source import (
    MAX_NESTING,
    UNDECODABLE,
    ImportRefused,
    Location,
    read_text,
)
from flip.migration.importer.syntax_mistakes import refuse_merge_markers, template_mistakes

MAX_VALUES = 50_000
SECRET = "secret"  # the key whose value is neither examined nor kept

# One token; the name of the group is its kind. Blanks and //, # and /* */ comments are ignored. A
# quote or /* that is never closed becomes a symbol.
_TOKEN = re.compile(
    r"""(?P<ignored>\s+|(?://|\#).*|/\*(?s:.*?)\*/)"""
    r"""|(?P<string>"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')"""
    r"|(?P<number>[-+]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?)"
    r"|(?P<name>[A-Za-z_][\w-]*)"
    r"|(?P<symbol>/\*|.)"
)
# \u00e9, \xe9 or \n, each with a group for what follows the prefix.
_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|x([0-9a-fA-F]{2})|(.))")
_ESCAPES = dict(zip("bfnrtv0", "\b\f\n\r\t\v\0", strict=True))
_CONSTANTS = {"true": True, "false": False, "null": None}


@dataclass(frozen=True, slots=True)
class Located:
    """A value, and the line on which it or its key begins."""

    location: Location
    value: str | float | bool | list[Located] | dict[str, Located] | None


@dataclass(frozen=True, slots=True)
class _Token:
    location: Location
    kind: str
    text: str


def parse_literal(path: str) -> Located:
    """Read a file that holds one value. Nothing is evaluated.

    Single quotes, bare keys, comments and trailing commas are allowed.

    :raises ImportRefused: the file is unreadable, malformed or unfinished, or exceeds a limit.
    """
    text = read_text(path)
    refuse_merge_markers(text, path)
    return _Parser(text, path).document()


def _tokens(text: str, path: str) -> Iterator[_Token]:
    line = 1
    for match in _TOKEN.finditer(text):
        if match.lastgroup == "ignored":
            line += match[0].count("\n")
            continue
        location = Location(path, line)
        if UNDECODABLE in match[0]:
            raise ImportRefused.at(
                location, "text outside a comment is not valid UTF-8; save the file as UTF-8"
            )
        if match[0] in ("'", '"'):
            raise ImportRefused.at(location, f"a {match[0]} is not closed on this line; close it")
        if match[0] == "/*":
            raise ImportRefused.at(location, "a comment is never closed; add */")
        yield _Token(location, match.lastgroup or "", match[0])
    last_line = line - 1 if text.endswith("\n") else line
    yield _Token(Location(path, last_line), "end", "")


class _Parser:
    """A recursive-descent parser with one token of lookahead, `_next`."""

    def __init__(self, text: str, path: str) -> None:
        self._lines = text.split("\n")
        self._tokens = _tokens(text, path)
        self._next = next(self._tokens)
        self._values = 0

    def document(self) -> Located:
        value = self._value(self._next.location, depth=0)
        self._accept(";")
        if self._next.kind != "end":
            raise self._unexpected("the end of the file")
        return value

    def _value(self, location: Location, depth: int) -> Located:
        self._values += 1
        if depth > MAX_NESTING or self._values > MAX_VALUES:
            raise ImportRefused.at(
                location,
                f"exceeds the limit of {MAX_NESTING} levels of nesting or {MAX_VALUES:,} values; "
                "is this the right file?",
            )
        if self._accept("["):
            items = [self._value(self._next.location, depth + 1) for _ in self._items("]")]
            return Located(location, items)
        if self._accept("{"):
            return Located(location, self._members(depth + 1))
        if self._next.kind == "string":
            return Located(location, _string(self._take()))
        if self._next.kind == "number":
            return Located(location, float(self._take().text))
        if self._next.text in _CONSTANTS:
            return Located(location, _CONSTANTS[self._take().text])
        raise self._unexpected("a quoted string, a number, true, false, a list or an object")

    def _members(self, depth: int) -> dict[str, Located]:
        members: dict[str, Located] = {}
        for _ in self._items("}"):
            if self._next.kind not in ("string", "name"):
                raise self._unexpected("a key")
            token = self._take()
            key = _string(token) if token.kind == "string" else token.text
            if key in members:
                raise ImportRefused.at(
                    token.location,
                    f"{key} is already set on line {members[key].location.line}; remove one",
                )
            if not self._accept(":"):
                raise self._unexpected("a colon")
            if key == SECRET and self._next.kind == "string":
                self._take()
                members[key] = Located(token.location, None)
            else:
                members[key] = self._value(token.location, depth)
        return members

    def _items(self, closing: str) -> Iterator[None]:
        """Yield before each item of a list or object, and consume the commas and the end."""
        while not self._accept(closing):
            yield
            if not self._accept(",") and self._next.text != closing:
                raise self._unexpected(f"a comma or {closing}")

    def _take(self) -> _Token:
        token = self._next
        self._next = next(self._tokens)
        return token

    def _accept(self, symbol: str) -> bool:
        """Consume the next token if it is this symbol, and return whether it was."""
        if self._next.text != symbol:
            return False
        self._take()
        return True

    def _unexpected(self, expected: str) -> ImportRefused:
        """Return the error for the next token, or for an unfilled template on its line."""
        location = self._next.location
        # The offending text is not shown, because it may be the secret.
        problem = "the file ends" if self._next.kind == "end" else "syntax error"
        line = self._lines[location.line - 1]
        previous_line = self._lines[max(location.line - 2, 0)]
        near_secret = SECRET in line or SECRET in previous_line
        templates = template_mistakes("" if near_secret else line)
        return ImportRefused.at(location, next(templates, f"{problem}; expected {expected}"))


def _string(token: _Token) -> str:
    """Return the value of a string token. Refuse one that contains an unfilled template."""

    def unescaped(match: re.Match[str]) -> str:
        four_digits, two_digits, character = match.groups()
        digits = four_digits or two_digits
        return chr(int(digits, 16)) if digits else _ESCAPES.get(character, character)

    if mistake := next(template_mistakes(token.text), None):
        raise ImportRefused.at(token.location, mistake)
    text = _ESCAPE.sub(unescaped, token.text[1:-1])
    # Escapes are UTF-16 code units, so pairs of them must be joined.
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
