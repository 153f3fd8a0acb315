"""Diagnosis of JSON syntax errors: the position, an excerpt and the likely cause.

`problem` is called after the JSON parser has failed. Each function in `RULES` looks at the
`Position` of the error, and yields a cause if it recognizes the mistake. A cause names at most one
character of a value that the excerpt hides.
"""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Callable, Iterator
from json import JSONDecodeError

from flip.config.parsing.encoding import TEXT
from flip.config.parsing.excerpt import excerpt
from flip.config.values import Problem

EXCERPT = 100  # maximum characters of a line in an excerpt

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

    In `{"port": 22x}`, the parser fails at the x. Then `rest` is `x}`, `char` is `x`, `word` is
    `22x`, `touching` and `before` are `2`, `last` is empty, and `open` is "the { on line 1".

    :ivar message: the parser's error message.
    :ivar rest: the file from the error on.
    :ivar char: the character at the error; empty at the end of the file.
    :ivar word: the word or number around the error.
    :ivar touching: the character directly before the error.
    :ivar before: the last character before the error that is not whitespace.
    :ivar begins_line: whether only whitespace precedes the error on its line.
    :ivar last: the string literal that ends at the error or contains it, if any.
    :ivar hidden: whether `word` may be secret.
    """

    def __init__(self, plain: str, position: int, message: str, *, hidden: bool = False) -> None:
        preceding_text = plain[:position]
        self.message = message
        self.hidden = hidden
        self.rest = plain[position:]
        self.char = self.rest[:1]
        self.touching = preceding_text[-1:]
        self.before = preceding_text.rstrip()[-1:]
        self.word = _word_at(preceding_text, self.rest)
        line = preceding_text[preceding_text.rfind("\n") + 1 :]
        self.begins_line = not line.strip()
        self.last = _last_text(line)
        self._preceding_text = preceding_text

    @property
    def open(self) -> str:
        """A description of the innermost unclosed bracket and its line; empty if there is none."""
        brackets: list[int] = []
        for match in _BRACKET.finditer(self._preceding_text):
            if match[1] in ("[", "{"):
                brackets.append(match.start(1))
            elif match[1] and brackets:
                brackets.pop()
        if not brackets:
            return ""
        line = self._preceding_text.count("\n", 0, brackets[-1]) + 1
        return f"the {self._preceding_text[brackets[-1]]} on line {line}"


def problem(text: str, plain: str, error: JSONDecodeError) -> Problem:
    """Describe a syntax error with its line, column, likely cause and an excerpt.

    :param plain: `text` with comments blanked out, to which `error` refers.
    """
    message = error.msg[0].lower() + error.msg[1:].removesuffix(" at")
    # For an error at the end of the file, show the last non-empty line.
    position = min(error.pos, len(plain.rstrip()))
    line = text.count("\n", 0, position) + 1
    column = position - text.rfind("\n", 0, position)
    shown = excerpt(text, plain, position, EXCERPT)
    context = Position(plain, position, message, hidden=shown.hides_error)
    cause = _language(plain, position) or _cause(context)
    if cause:
        message += f" ({cause})"
    return Problem(f"line {line}, column {column}", f"{message}\n{shown}")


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


def _cause(error: Position) -> str:
    return next((cause for rule in RULES for cause in rule(error)), "")


def _quote_within(error: Position) -> Iterator[str]:
    """Detect a typographic quote that was meant to close a string."""
    for char in _overrunning_string(error)[:_BEGINNING]:
        if _is_quote(char):
            yield f'a string here contains {_code(char)}, which does not close it; write "'


def _overrunning_string(error: Position) -> str:
    """Return the string at the error if it seems to lack its closing quote, and otherwise "".

    Such a string runs on to the end of the line, or to the opening quote of the next string.
    """
    if error.message.startswith("unterminated"):  # the error is at its opening quote
        return error.rest.partition("\n")[0]
    ended_by_next = error.touching == '"' and error.char.isalnum()
    is_unclosed = not error.last.endswith('"')
    return error.last if ended_by_next or is_unclosed else ""


def _end(error: Position) -> Iterator[str]:
    """Detect a file or a string that ends too early."""
    if not error.rest.strip():
        yield f"the file ends here, and {error.open or 'a bracket'} is not closed"
    elif error.message.startswith("unterminated"):
        yield "this string is not terminated; is the closing quote missing?"


def _within_text(error: Position) -> Iterator[str]:
    """Detect a character that must be escaped in a string."""
    if error.char == "\n":
        yield "a string cannot span lines; is the closing quote missing?"
    elif error.message.startswith("invalid \\"):
        yield r"write a backslash in a string as \\"
    elif error.char == "\t":
        yield r"write a tab in a string as \t"


def _unexpected_character(error: Position) -> Iterator[str]:
    if error.char == "\0":
        yield "NUL bytes, probably after a crash or a full disk; restore the file"
    elif unicodedata.category(error.char) in ("Cc", "Cf"):
        yield f"{_code(error.char)} is invisible; remove it"
    elif not error.char.isascii():
        ascii_form = _ascii_form(error.char)
        if ascii_form:
            yield f"{_code(error.char)} only looks like {ascii_form}; use the ASCII character"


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


def _left_over(error: Position) -> Iterator[str]:
    """Detect merge conflict markers, template placeholders and HTML entities."""
    braces = error.touching + error.char
    if re.match(r"<{7}|={7}|>{7}", error.rest):
        yield "a git merge conflict marker; resolve the conflict"
    elif re.match(r"\$\W?\w|%\w+%|<\w", error.rest) or braces in ("{{", "{%"):
        yield "an unexpanded placeholder"
    elif error.char == "&":
        yield "probably an HTML entity; copy from the rendered page, not from its source"


def _other_notation(error: Position) -> Iterator[str]:
    """Detect comments, quotes and separators of other languages."""
    if error.rest.startswith("/*"):
        yield "this comment is not terminated; */ is missing"
    elif error.rest.startswith(("--", "<!--", "!")) or (error.char == ";" and error.begins_line):
        yield "comments begin with // or #"
    elif error.rest.startswith("```"):
        yield "remove the lines with ```"
    elif error.char in ("'", "`"):
        yield 'JSON uses double quotes: "..."'
    elif error.char == ";":
        yield "write a comma"
    elif error.char == "=":
        yield "write a colon"


def _comma(error: Position) -> Iterator[str]:
    if error.char in (",", "]", "}") and error.before == ":":
        yield "a value is missing before it"
    elif error.char == ",":
        yield "an extra comma; remove it"


def _number(error: Position) -> Iterator[str]:
    """Detect a number in a notation that JSON does not allow."""
    if not re.match(r"[+-]?\.?\d", error.word) or _NUMBER.fullmatch(error.word):
        return
    try:
        number = float(int(error.word, 0) if error.word[:2] in ("0x", "0o", "0b") else error.word)
    except ValueError:
        yield 'enclose strings in double quotes: "..."'
    else:
        if error.hidden:
            yield "write a plain decimal number, or enclose a string in double quotes"
        else:
            yield f"write this number as {json.dumps(int(number) if number % 1 == 0 else number)}"


def _word(error: Position) -> Iterator[str]:
    """Detect a word without quotes."""
    if error.word in ("true", "false", "null") or not re.match(r"[^\W\d]|[-/.]", error.word):
        return
    if error.touching == '"' and error.last:
        yield r"is a quote missing before it? Write a quote inside a string as \""
    elif error.message.startswith("expecting property"):
        yield _NAMES
    elif error.word.lower() in _JSON_WORDS:
        yield f"write {_JSON_WORDS[error.word.lower()]}"
    else:
        yield 'enclose strings in double quotes: "..."'


def _between(error: Position) -> Iterator[str]:
    """Detect a missing or misplaced bracket or separator."""
    if error.message.startswith("extra data"):
        if error.char == ":":
            yield "enclose the whole configuration in { and }"
        else:
            yield "the configuration ends before this point; is there an extra closing bracket?"
    elif error.char in ("]", "}") and error.open:
        yield f"{error.open} must be closed first"
    elif error.char == ":" and error.open.startswith("the ["):
        yield "keys belong in objects, {...}, not in lists, [...]"
    elif error.char not in '"[{' and not error.char.isalnum():
        yield f"{error.char} is not allowed here"
    elif error.message.startswith("expecting ','"):
        yield "a comma is missing before it"
    elif error.message.startswith("expecting ':'"):
        yield "a colon is missing before it"
    elif error.message.startswith("expecting property"):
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
    """Return the word that spans the end of `before` and the beginning of `rest`."""
    begun = re.split(r"[^\w.+-]", before[-EXCERPT:])[-1]
    return begun + re.split(r"[^\w.+:/%-]", rest[:EXCERPT])[0].rstrip(":")


def _code(char: str) -> str:
    return f"U+{ord(char):04X} ({unicodedata.name(char, 'a control character')})"
