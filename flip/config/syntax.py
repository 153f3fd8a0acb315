"""Broken JSON: the place, the line, and what people do that leads there."""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Callable, Iterator
from json import JSONDecodeError

from flip.config.encoding import TEXT
from flip.config.redaction import URL_IN_JSON
from flip.config.values import Problem

EXCERPT = 100  # characters of a line that are shown

# The value of "key", in whatever notation, as far as broken JSON lets one tell.
_SECRET = re.compile(
    r"""\bkey\b["'\u2019\u201d]?\s*[:=]?\s*"""
    r"""(\[[^\]]*\]?|"(?:[^"\\\n]|\\.)*"?|'[^'\n]*'?|[^\n]*)""",
    re.IGNORECASE,
)
_BRACKET = re.compile(rf'(?:[^"\[\]{{}}]++|{TEXT})*+([\[\]{{}}]|\Z)')
_NUMBER = re.compile(r"-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?")
_QUOTES = "\u00b4\u201a\u201e\u2032\u2033\u301d\u301e"  # beside those that Unicode calls so
_MEANT = {
    **dict.fromkeys(("true", "yes", "on"), "true"),
    **dict.fromkeys(("false", "no", "off"), "false"),
    **dict.fromkeys(("null", "none", "nil", "undefined"), "null"),
}
# How a line of a file begins that is no JSON at all.
_LANGUAGES = (
    (r"\w[^=:]*\{\s*$", "the configuration of another program, such as keepalived"),
    (r"<[!?\w]", "XML or HTML"),
    (r"\[+[\w.\" -]+\]+\s*$|[\w.-]+\s*=", "TOML or INI"),
    (r"---|%YAML|- |[\w.-]+:(\s|$)", "YAML"),
)
_BEGINNING = 4096  # characters in which such a line, or a strange quote, is looked for
_NAMES = 'put names in double quotes: "..."'


class Position:
    """Where JSON is broken.

    :ivar message: what the parser says.
    :ivar rest: the file from there on; `sign` is its first character, empty at the end.
    :ivar word: the word or number around the place.
    :ivar touching: the character right before it; `before`: the last that is no blank.
    :ivar begins_line: whether only blanks stand before it on its line.
    :ivar last: the text that ends or goes on there, if one does.
    """

    def __init__(self, plain: str, position: int, message: str) -> None:
        before = plain[:position]
        self.message = message
        self.rest = plain[position:]
        self.sign = self.rest[:1]
        self.touching = before[-1:]
        self.before = before.rstrip()[-1:]
        self.word = _word_at(before, self.rest)
        line = before[before.rfind("\n") + 1 :]
        self.begins_line = not line.strip()
        self.last = _last_text(line)
        self._before = before

    @property
    def open(self) -> str:
        """The bracket that is open there, and its line; empty where none is."""
        brackets: list[int] = []
        for match in _BRACKET.finditer(self._before):
            if match[1] in ("[", "{"):
                brackets.append(match.start(1))
            elif match[1] and brackets:
                brackets.pop()
        if not brackets:
            return ""
        line = self._before.count("\n", 0, brackets[-1]) + 1
        return f"the {self._before[brackets[-1]]} of line {line}"


def problem(text: str, plain: str, error: JSONDecodeError) -> Problem:
    """What to tell about a file.

    :param plain: the same without comments, which the error is about.
    """
    message = error.msg[0].lower() + error.msg[1:].removesuffix(" at")
    # At the end of the file, the last line that says something is the one to show.
    position = min(error.pos, len(plain.rstrip()))
    line = text.count("\n", 0, position) + 1
    column = position - text.rfind("\n", 0, position)
    cause = _language(plain, position) or _cause(Position(plain, position, message))
    return Problem(
        f"line {line}, column {column}",
        f"{message}{f' ({cause})' if cause else ''}\n{_excerpt(text, position)}",
    )


def _language(plain: str, position: int) -> str:
    """That a file does not even begin as JSON, and which other language it may be in."""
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
    """A text that was to end with a quote which ends none, so that it went on."""
    went_on = place.touching == '"' and place.sign.isalnum()
    text = place.last if went_on or not place.last.endswith('"') else ""
    if place.message.startswith("unterminated"):
        text = place.rest.partition("\n")[0]
    for sign in filter(_is_quote, text[:_BEGINNING]):
        yield f'a text here holds {_code(sign)}, which ends no text; write "'


def _end(place: Position) -> Iterator[str]:
    if not place.rest.strip():
        yield f"the file ends here, and {place.open or 'a bracket'} is not closed"
    elif place.message.startswith("unterminated"):
        yield "this text does not end; is its quote not closed?"


def _within_text(place: Position) -> Iterator[str]:
    if place.sign == "\n":
        yield "a text ends on the line on which it begins; is its quote not closed?"
    elif place.message.startswith("invalid \\"):
        yield r"a \ in a text is written \\"
    elif place.sign == "\t":
        yield r"a tab in a text is written \t"


def _strange_sign(place: Position) -> Iterator[str]:
    if place.sign == "\0":
        yield "zeros, as a crash or a full disk leaves them; restore the file"
    elif unicodedata.category(place.sign) in ("Cc", "Cf"):
        yield f"{_code(place.sign)} cannot be seen; take it away"
    elif not place.sign.isascii():
        meant = _meant(place.sign)
        if meant:
            yield f"{_code(place.sign)} only looks like {meant}; write that"


def _is_quote(sign: str) -> bool:
    return sign in _QUOTES or unicodedata.category(sign) in ("Pi", "Pf")


def _meant(sign: str) -> str:
    """The sign of ASCII that another one was taken for."""
    category = unicodedata.category(sign)
    if _is_quote(sign):
        return '"'
    if category in ("Zs", "Zl", "Zp"):
        return "a blank"
    if category == "Pd" or sign == "\N{MINUS SIGN}":
        return "-"
    normal = unicodedata.normalize("NFKC", sign)
    return normal if normal.isascii() else ""


def _left_over(place: Position) -> Iterator[str]:
    """What another program, or a person, was to replace."""
    braces = place.touching + place.sign
    if re.match(r"<{7}|={7}|>{7}", place.rest):
        yield "git left this of a merge; keep one of the two sides"
    elif re.match(r"\$\W?\w|%\w+%|<\w", place.rest) or braces in ("{{", "{%"):
        yield "a placeholder that nothing has filled in"
    elif place.sign == "&":
        yield "copied from the source of a web page; copy what the page shows"


def _other_notation(place: Position) -> Iterator[str]:
    if place.rest.startswith("/*"):
        yield "this comment does not end; */ is missing"
    elif place.rest.startswith(("--", "<!--", "!")) or (place.sign == ";" and place.begins_line):
        yield "comments begin with // or #"
    elif place.rest.startswith("```"):
        yield "take away the lines with ```"
    elif place.sign in ("'", "`"):
        yield 'JSON uses double quotes: "..."'
    elif place.sign == ";":
        yield "write a comma"
    elif place.sign == "=":
        yield "write a colon"


def _comma(place: Position) -> Iterator[str]:
    if place.sign in (",", "]", "}") and place.before == ":":
        yield "a value is missing before it"
    elif place.sign == ",":
        yield "a comma too many; take it away"


def _number(place: Position) -> Iterator[str]:
    if not re.match(r"[+-]?\.?\d", place.word) or _NUMBER.fullmatch(place.word):
        return
    try:
        number = float(int(place.word, 0) if place.word[:2] in ("0x", "0o", "0b") else place.word)
    except ValueError:
        yield 'put texts in double quotes: "..."'
    else:
        yield f"JSON writes this number {json.dumps(int(number) if number % 1 == 0 else number)}"


def _word(place: Position) -> Iterator[str]:
    if place.word in ("true", "false", "null") or not re.match(r"[^\W\d]|[-/.]", place.word):
        return
    if place.touching == '"' and place.last:
        yield r"is a quote missing before it? One within a text is written \""
    elif place.message.startswith("expecting property"):
        yield _NAMES
    elif place.word.lower() in _MEANT:
        yield f"write {_MEANT[place.word.lower()]}"
    else:
        yield 'put texts in double quotes: "..."'


def _between(place: Position) -> Iterator[str]:
    if place.message.startswith("extra data"):
        if place.sign == ":":
            yield "put { and } around the whole"
        else:
            yield "the configuration has ended before it; is there a bracket too many?"
    elif place.sign in ("]", "}") and place.open:
        yield f"{place.open} is to be closed first"
    elif place.sign == ":" and place.open.startswith("the ["):
        yield "names stand in objects, {...}, not in lists, [...]"
    elif place.sign not in '"[{' and not place.sign.isalnum():
        yield f"JSON has no {place.sign} here"
    elif place.message.startswith("expecting ','"):
        yield "a comma is missing before it"
    elif place.message.startswith("expecting ':'"):
        yield "a colon is missing before it"
    elif place.message.startswith("expecting property"):
        yield _NAMES


# The first that knows the cause tells it.
RULES: tuple[Callable[[Position], Iterator[str]], ...] = (
    _quote_within,
    _end,
    _within_text,
    _strange_sign,
    _left_over,
    _other_notation,
    _comma,
    _number,
    _word,
    _between,
)


def _last_text(line: str) -> str:
    """The text with which a line ends."""
    last, end = "", 0
    for match in re.finditer(TEXT, line):
        last, end = match.group(), match.end()
    return "" if line[end:].strip() else last


def _word_at(before: str, rest: str) -> str:
    begun = re.split(r"[^\w.+-]", before[-EXCERPT:])[-1]
    return begun + re.split(r"[^\w.+:/%-]", rest[:EXCERPT])[0].rstrip(":")


def _code(sign: str) -> str:
    return f"U+{ord(sign):04X} ({unicodedata.name(sign, 'a control character')})"


def _excerpt(text: str, position: int) -> str:
    """The line, without the key or secrets in URLs, and a mark under the place."""
    shown = URL_IN_JSON.sub(_mask, _SECRET.sub(_mask, text))
    start = shown.rfind("\n", 0, position) + 1
    end = shown.find("\n", position)
    line = shown[start : len(shown) if end < 0 else end]
    column = position - start
    first = max(0, column - EXCERPT // 2) if len(line) > EXCERPT else 0
    line = "".join(char if char.isprintable() else " " for char in line[first : first + EXCERPT])
    return f"    {line}\n    {' ' * (column - first)}^"


def _mask(match: re.Match[str]) -> str:
    start, end = match.start(1) - match.start(), match.end(1) - match.start()
    whole = match.group()
    return whole[:start] + re.sub(r"[^\s\[\]\",]", "*", whole[start:end]) + whole[end:]
