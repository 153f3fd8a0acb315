"""Diagnosis of JSON syntax errors: the position, an excerpt and the likely cause.

`problem` is called after the JSON parser has failed. Each function in `RULES` looks at the
`Position` of the error, and yields a cause if it recognizes the mistake. Excerpts never show
secrets.
"""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Callable, Iterator
from json import JSONDecodeError

from flip.config.parsing.encoding import TEXT
from flip.config.redaction import ARGUMENTS_IN_JSON, URL_IN_JSON
from flip.config.values import Problem

EXCERPT = 100  # maximum characters of a line in an excerpt

# Matches the value of "key" in any notation, as far as that is possible in invalid JSON.
_SECRET = re.compile(
    r"""\bkey\b["'\u2019\u201d]?\s*[:=]?\s*"""
    r"""(\[[^\]]*\]?|"(?:[^"\\\n]|\\.)*"?|'[^'\n]*'?|[^\n]*)""",
    re.IGNORECASE,
)
# Skips strings and other text. Group 1 is the next bracket, or empty at the end.
_BRACKET = re.compile(rf'(?>(?:[^"\[\]{{}}]++|{TEXT})*)([\[\]{{}}]|\Z)')
_NUMBER = re.compile(r"-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?")
_QUOTES = "\u00b4\u201a\u201e\u2032\u2033\u301d\u301e"  # in addition to Unicode's Pi and Pf
_JSON_WORDS = {
    **dict.fromkeys(("true", "yes", "on"), "true"),
    **dict.fromkeys(("false", "no", "off"), "false"),
    **dict.fromkeys(("null", "none", "nil", "undefined"), "null"),
}
# Line patterns that identify a file in a format other than JSON.
_LANGUAGES = (
    (r"\w[^=:]*\{\s*$", "the configuration of a different program, such as keepalived"),
    (r"<[!?\w]", "XML or HTML"),
    (r"\[+[\w.\" -]+\]+\s*$|[\w.-]+\s*=", "TOML or INI"),
    (r"---|%YAML|- |[\w.-]+:(\s|$)", "YAML"),
)
_BEGINNING = 4096  # characters searched for such a line, or for a typographic quote
_NAMES = 'enclose keys in double quotes: "..."'


class Position:
    """The context of a JSON syntax error.

    :ivar message: the parser's error message.
    :ivar rest: the file from the error on; `char` is its first character, empty at end of file.
    :ivar word: the word or number around the error.
    :ivar touching: the preceding character; `before` is the last one that is not whitespace.
    :ivar begins_line: whether only whitespace precedes the error on its line.
    :ivar last: the string literal that ends at the error or contains it, if any.
    """

    def __init__(self, plain: str, position: int, message: str) -> None:
        before = plain[:position]
        self.message = message
        self.rest = plain[position:]
        self.char = self.rest[:1]
        self.touching = before[-1:]
        self.before = before.rstrip()[-1:]
        self.word = _word_at(before, self.rest)
        line = before[before.rfind("\n") + 1 :]
        self.begins_line = not line.strip()
        self.last = _last_text(line)
        self._before = before

    @property
    def open(self) -> str:
        """A description of the innermost unclosed bracket and its line; empty if there is none."""
        brackets: list[int] = []
        for match in _BRACKET.finditer(self._before):
            if match[1] in ("[", "{"):
                brackets.append(match.start(1))
            elif match[1] and brackets:
                brackets.pop()
        if not brackets:
            return ""
        line = self._before.count("\n", 0, brackets[-1]) + 1
        return f"the {self._before[brackets[-1]]} on line {line}"


def problem(text: str, plain: str, error: JSONDecodeError) -> Problem:
    """Describe a syntax error with its line, column, likely cause and an excerpt.

    :param plain: `text` with comments blanked out, to which `error` refers.
    """
    message = error.msg[0].lower() + error.msg[1:].removesuffix(" at")
    # For an error at the end of the file, show the last non-empty line.
    position = min(error.pos, len(plain.rstrip()))
    line = text.count("\n", 0, position) + 1
    column = position - text.rfind("\n", 0, position)
    cause = _language(plain, position) or _cause(Position(plain, position, message))
    if cause:
        message += f" ({cause})"
    return Problem(
        f"line {line}, column {column}",
        f"{message}\n{_excerpt(text, position)}",
    )


def _language(plain: str, position: int) -> str:
    """Return a hint, with the likely format, if the file does not even begin as JSON."""
    # A section header of TOML or INI begins like a JSON list.
    if plain[:position].strip() not in ("", "["):
        return ""
    lines = plain.lstrip()[:_BEGINNING].splitlines()
    for beginning, name in _LANGUAGES:
        if any(re.match(beginning, line) for line in lines):
            return f'this looks like {name}; flip reads JSON, which begins with "{{"'
    return 'flip reads JSON, which begins with "{"' if plain.lstrip()[:1].isalnum() else ""


def _cause(place: Position) -> str:
    return next((cause for rule in RULES for cause in rule(place)), "")


def _quote_within(place: Position) -> Iterator[str]:
    """Detect a typographic quote that was meant to close a string."""
    # Such a string runs on to the end of the line, or to the opening quote of the next string.
    ended_by_next = place.touching == '"' and place.char.isalnum()
    is_unclosed = not place.last.endswith('"')
    text = place.last if ended_by_next or is_unclosed else ""
    if place.message.startswith("unterminated"):
        text = place.rest.partition("\n")[0]
    for char in filter(_is_quote, text[:_BEGINNING]):
        yield f'a string here contains {_code(char)}, which does not close it; write "'


def _end(place: Position) -> Iterator[str]:
    """Detect a file or a string that ends too early."""
    if not place.rest.strip():
        yield f"the file ends here, and {place.open or 'a bracket'} is not closed"
    elif place.message.startswith("unterminated"):
        yield "this string is not terminated; is the closing quote missing?"


def _within_text(place: Position) -> Iterator[str]:
    """Detect a character that must be escaped in a string."""
    if place.char == "\n":
        yield "a string cannot span lines; is the closing quote missing?"
    elif place.message.startswith("invalid \\"):
        yield r"write a backslash in a string as \\"
    elif place.char == "\t":
        yield r"write a tab in a string as \t"


def _unexpected_character(place: Position) -> Iterator[str]:
    if place.char == "\0":
        yield "NUL bytes, probably after a crash or a full disk; restore the file"
    elif unicodedata.category(place.char) in ("Cc", "Cf"):
        yield f"{_code(place.char)} is invisible; remove it"
    elif not place.char.isascii():
        ascii_form = _ascii_form(place.char)
        if ascii_form:
            yield f"{_code(place.char)} only looks like {ascii_form}; use the ASCII character"


def _is_quote(char: str) -> bool:
    return char in _QUOTES or unicodedata.category(char) in ("Pi", "Pf")


def _ascii_form(char: str) -> str:
    """Return the ASCII character that a non-ASCII one resembles, or "" if there is none."""
    category = unicodedata.category(char)
    if _is_quote(char):
        return '"'
    if category in ("Zs", "Zl", "Zp"):
        return "a space"
    if category == "Pd" or char == "\N{MINUS SIGN}":
        return "-"
    normal = unicodedata.normalize("NFKC", char)
    return normal if normal.isascii() else ""


def _left_over(place: Position) -> Iterator[str]:
    """Detect merge conflict markers, template placeholders and HTML entities."""
    braces = place.touching + place.char
    if re.match(r"<{7}|={7}|>{7}", place.rest):
        yield "a git merge conflict marker; resolve the conflict"
    elif re.match(r"\$\W?\w|%\w+%|<\w", place.rest) or braces in ("{{", "{%"):
        yield "an unexpanded placeholder"
    elif place.char == "&":
        yield "probably an HTML entity; copy from the rendered page, not from its source"


def _other_notation(place: Position) -> Iterator[str]:
    """Detect comments, quotes and separators of other languages."""
    if place.rest.startswith("/*"):
        yield "this comment is not terminated; */ is missing"
    elif place.rest.startswith(("--", "<!--", "!")) or (place.char == ";" and place.begins_line):
        yield "comments begin with // or #"
    elif place.rest.startswith("```"):
        yield "remove the lines with ```"
    elif place.char in ("'", "`"):
        yield 'JSON uses double quotes: "..."'
    elif place.char == ";":
        yield "write a comma"
    elif place.char == "=":
        yield "write a colon"


def _comma(place: Position) -> Iterator[str]:
    if place.char in (",", "]", "}") and place.before == ":":
        yield "a value is missing before it"
    elif place.char == ",":
        yield "an extra comma; remove it"


def _number(place: Position) -> Iterator[str]:
    """Detect a number in a notation that JSON does not allow."""
    if not re.match(r"[+-]?\.?\d", place.word) or _NUMBER.fullmatch(place.word):
        return
    try:
        number = float(int(place.word, 0) if place.word[:2] in ("0x", "0o", "0b") else place.word)
    except ValueError:
        yield 'enclose strings in double quotes: "..."'
    else:
        yield f"write this number as {json.dumps(int(number) if number % 1 == 0 else number)}"


def _word(place: Position) -> Iterator[str]:
    """Detect a word without quotes."""
    if place.word in ("true", "false", "null") or not re.match(r"[^\W\d]|[-/.]", place.word):
        return
    if place.touching == '"' and place.last:
        yield r"is a quote missing before it? Write a quote inside a string as \""
    elif place.message.startswith("expecting property"):
        yield _NAMES
    elif place.word.lower() in _JSON_WORDS:
        yield f"write {_JSON_WORDS[place.word.lower()]}"
    else:
        yield 'enclose strings in double quotes: "..."'


def _between(place: Position) -> Iterator[str]:
    """Detect a missing or misplaced bracket or separator."""
    if place.message.startswith("extra data"):
        if place.char == ":":
            yield "enclose the whole configuration in { and }"
        else:
            yield "the configuration ends before this point; is there an extra closing bracket?"
    elif place.char in ("]", "}") and place.open:
        yield f"{place.open} must be closed first"
    elif place.char == ":" and place.open.startswith("the ["):
        yield "keys belong in objects, {...}, not in lists, [...]"
    elif place.char not in '"[{' and not place.char.isalnum():
        yield f"{place.char} is not allowed here"
    elif place.message.startswith("expecting ','"):
        yield "a comma is missing before it"
    elif place.message.startswith("expecting ':'"):
        yield "a colon is missing before it"
    elif place.message.startswith("expecting property"):
        yield _NAMES


# The first rule that yields a cause wins.
RULES: tuple[Callable[[Position], Iterator[str]], ...] = (
    _quote_within,
    _end,
    _within_text,
    _unexpected_character,
    _left_over,
    _other_notation,
    _comma,
    _number,
    _word,
    _between,
)


def _last_text(line: str) -> str:
    """Return the string literal at the end of a line, or "" if there is none."""
    last = ""
    end = 0
    for match in re.finditer(TEXT, line):
        last = match.group()
        end = match.end()
    return "" if line[end:].strip() else last


def _word_at(before: str, rest: str) -> str:
    begun = re.split(r"[^\w.+-]", before[-EXCERPT:])[-1]
    return begun + re.split(r"[^\w.+:/%-]", rest[:EXCERPT])[0].rstrip(":")


def _code(char: str) -> str:
    return f"U+{ord(char):04X} ({unicodedata.name(char, 'a control character')})"


def _excerpt(text: str, position: int) -> str:
    """Return the line with a caret under the error, masking the key, URLs and arguments."""
    shown = text
    for secret in (ARGUMENTS_IN_JSON, _SECRET, URL_IN_JSON):
        shown = secret.sub(_mask, shown)
    start = shown.rfind("\n", 0, position) + 1
    end = shown.find("\n", position)
    line = shown[start : len(shown) if end < 0 else end]
    column = position - start
    first = max(0, column - EXCERPT // 2) if len(line) > EXCERPT else 0
    line = "".join(char if char.isprintable() else " " for char in line[first : first + EXCERPT])
    return f"    {line}\n    {' ' * (column - first)}^"


def _mask(match: re.Match[str]) -> str:
    """Replace group 1 with asterisks, keeping its length, whitespace and JSON punctuation."""
    start = match.start(1) - match.start()
    end = match.end(1) - match.start()
    whole = match.group()
    return whole[:start] + re.sub(r"[^\s\[\]\",]", "*", whole[start:end]) + whole[end:]
