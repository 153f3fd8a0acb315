"""Preprocesses keepalived.conf as keepalived does, before `syntax` parses the lines.

It removes comments, and resolves these forms:

- `@ID LINE` and `@^ID LINE`: a condition; the line applies only on that host, or on all others.
- `$NAME=VALUE`: a variable. If backslashes continue it over several lines, it is a macro.
- `~SEQ(...) LINE` and `~LST(...) LINE`: a loop, which repeats the line with different values.
- `include PATTERN`: the lines of other files.

All work is limited, because variables, loops and includes can expand without end.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from flip.migration.importer.source import (
    MAX_SIZE,
    ImportObstacle,
    ImportRefused,
    Location,
    has_byte_order_mark,
    read_text,
)
from flip.migration.importer.source_includes import IncludeFinder
from flip.migration.importer.syntax_mistakes import (
    NAME,
    line_mistakes,
    password_hash,
    refuse_merge_markers,
    without_passwords,
)

MAX_LINE = 1024  # characters without the comment; keepalived's buffer has this size
MAX_FILES = 256  # a file counts each time that it is included
MAX_DEPTH = 16  # includes, loops and multi-line variables inside each other
MAX_STEPS = 50_000  # lines and substitutions
MAX_EXPANDED = 2 * MAX_SIZE  # characters, summed over all steps
MAX_OBSTACLES = 20  # that are reported
MAX_ROUNDS = 10_000  # of one ~SEQ
BLANKS = " \t\f\v"

# A comment, which starts with # or !, or else an escape or quoted text, in which none can start.
_COMMENT_OR_LITERAL = re.compile(r'\\.|"(?:\\.|[^"\\])*"?|[#!].*')
# `@lb1 priority 150` or `@^lb1 priority 100`, but not @NAME@, which is a template's placeholder.
_CONDITION = re.compile(
    r"@(?!\w+@(?![^ \t/]))(?P<negated>\^?)(?P<host>[^ \t@]*)(?:[ \t]+|$)(?P<rest>.*)"
)
# $VIP=192.0.2.1
_DEFINITION = re.compile(rf"\$(?P<name>{NAME})=[ \t]*(?P<value>.*)")
# ${VIP}; or $VIP before a blank, comma, ) or the end of the line; or ${_RANDOM 10 20}.
_REFERENCE = re.compile(
    rf"\$(?:\{{(?P<braced>{NAME})\}}|(?P<bare>{NAME})(?![^ \t,)])"
    r"|\{_RANDOM +(?P<minimum>[0-9]+)(?: +[0-9]+)?\})"
)
# `include conf.d/*.conf`; the variant is the last letter of keywords such as `includer`.
_INCLUDE = re.compile(r"include(?P<variant>[rmwba]?)[ \t]+(?P<pattern>.+)")
# `~SEQ(N, 1, 3) 192.0.2.$N` or `~LST(DEV, eth0, eth1) $DEV`; ~SEQx counts in hexadecimal.
_LOOP = re.compile(r"~(?P<kind>SEQx?|LST)[ \t]*\((?P<arguments>[^)]*)\)[ \t]*(?P<body>.*)")
# 31, 0x1f or 037, with an optional sign.
_INTEGER = re.compile(r"[-+]?(?:0[xX](?P<hex>[0-9a-fA-F]+)|(?P<octal>0[0-7]*)|[1-9][0-9]*)")
# In `{A, B}, {1, 2}`, only the second comma.
_COMMA_OUTSIDE_BRACES = re.compile(r",(?![^{}]*\})")
_LOOP_PREFIX_LENGTH = len("~SEQ")  # of each key of `_USAGE`
_USAGE = {
    "~SEQ": "~SEQ(NAME, [START, [STEP,]] END) with integers, and a step that leads to the end",
    "~LST": "~LST(NAME, VALUE, ...) or ~LST({NAME, NAME}, {VALUE, VALUE}, ...)",
}
_BYTE_ORDER_MARK_NOTE = (
    "the import skips it, but if the host's own file has one, keepalived ignores the first line"
    " and the block that it opens"
)

_Lines = Iterator[tuple[Location, str]]


@dataclass(frozen=True, slots=True)
class ConsumedLine:
    """A line that the parser resolved itself, and that no directive therefore accounts for.

    :ivar text: the beginning of the line, without values, which may be passwords.
    :ivar outcome: what became of it, for the report.
    :ivar assumed: whether the outcome rests on an assumption that the user should verify.
    :ivar skipped: whether the line is for other hosts.
    """

    location: Location
    text: str
    outcome: str
    assumed: bool = False
    skipped: bool = False


def _strip_comment(line: str) -> str:
    r"""Remove the comment and the outer blanks of a line, and resolve `\#` and `\!`.

    A backslash at the end of the comment is kept, because it continues a definition.
    """

    def kept(match: re.Match[str]) -> str:
        if match[0] in ("\\#", "\\!"):
            return match[0][1]
        if match[0][0] in "#!":
            return "\\" if match[0].endswith("\\") else ""
        return match[0]

    return _COMMENT_OR_LITERAL.sub(kept, line).strip(BLANKS)


class Preprocessor:
    """Turns a file into the lines that keepalived parses on one host.

    The attributes fill while `lines` is consumed. Dictionaries of None serve as ordered sets.

    :ivar hosts: the IDs that conditions have named so far, in order of appearance.
    :ivar consumed: the lines that were resolved so far.
    :ivar files: the real paths of the files that were read so far.
    :ivar obstacles: the mistakes so far. Lines that have one are left out.
    :ivar password_hash: that of the latest line, whose text no longer has the password.
    """

    def __init__(self, path: str, host: str | None) -> None:
        self.hosts: dict[str, None] = {}
        self.consumed: dict[ConsumedLine, None] = {}
        self.obstacles: dict[ImportObstacle, None] = {}
        self.files: list[str] = []
        self.password_hash: int | None = None
        self._path = path
        self._host = host
        self._finder = IncludeFinder(path)
        # A name is in at most one of these two. keepalived predefines _HASH and _BANG.
        self._variables: dict[str, str] = {"_HASH": "#", "_BANG": "!"}
        self._macros: dict[str, list[tuple[Location, str]]] = {}
        self._open_files: list[str] = []  # the chain of includes that is being read
        self._size = 0  # bytes of all files so far
        self._steps = 0
        self._expanded = 0  # characters of all steps so far

    def lines(self) -> _Lines:
        """Yield each line that is in effect, with its location.

        :raises ImportRefused: a file is unreadable or has merge markers, or a limit is exceeded.
        """
        return self._file(self._path, Location(self._path), depth=0)

    def _file(self, path: str, included_at: Location, depth: int) -> _Lines:
        """Yield the lines of the main file or of an included one."""
        text = read_text(path)
        identity = os.path.realpath(path)
        if identity in self._open_files:
            raise ImportRefused.at(included_at, f"{path} includes itself; remove the cycle")
        self.files.append(identity)
        self._size += len(text.encode())
        if len(self.files) > MAX_FILES or self._size > MAX_SIZE:
            raise ImportRefused.at(
                included_at,
                f"exceeds the limit of {MAX_FILES} files or {MAX_SIZE >> 20} MiB in all; "
                "include less",
            )
        refuse_merge_markers(text, path)
        # The mark does no harm if the first line is empty or a comment.
        if _strip_comment(text.partition("\n")[0]) and has_byte_order_mark(path):
            self._assume(Location(path, 1), "byte order mark", _BYTE_ORDER_MARK_NOTE)
        self._open_files.append(identity)
        yield from self._sequence(_content(text, path), depth)
        self._open_files.pop()

    def _sequence(self, lines: _Lines, depth: int) -> _Lines:
        for location, text in lines:
            yield from self._line(location, text, lines, depth)

    def _line(self, location: Location, text: str, following: _Lines, depth: int) -> _Lines:
        """Resolve one line. A multi-line definition takes its body from `following`."""
        if depth > MAX_DEPTH:
            raise ImportRefused.at(
                location,
                f"includes, loops and variables are nested more than {MAX_DEPTH} levels deep; "
                "does a variable contain itself?",
            )
        # Each round replaces one variable, whose value can make the line any of these forms.
        while True:
            self._step(location, text)
            if condition := _CONDITION.fullmatch(text):
                text = self._conditional(location, condition)
            if not text:
                return
            if definition := _DEFINITION.fullmatch(text):
                self._define(location, definition["name"], definition["value"], following)
                return
            if is_loop(text):
                yield from self._loop(location, text, depth + 1)
                return
            if (substituted := self._substitute_first(location, text)) is None:
                yield from self._resolved(location, text, depth)
                return
            text = substituted.strip(BLANKS)

    def _resolved(self, location: Location, text: str, depth: int) -> _Lines:
        """Handle a line in which at most a multi-line variable is left to replace."""
        # A macro is replaced only at the end of a line.
        final_reference = _REFERENCE.fullmatch(text, max(text.rfind("$"), 0))
        if final_reference:
            name = final_reference["braced"] or final_reference["bare"]
            if name in self._macros:
                self._note(location, f"${name}", "replaced by its lines")
                (first_location, first_text), *later_lines = self._macros[name]
                first_line = (first_location, text[: final_reference.start()] + first_text)
                yield from self._sequence(iter([first_line, *later_lines]), depth + 1)
                return
        self.password_hash = password_hash(text)
        text = without_passwords(text)
        if mistakes := list(line_mistakes(text, self._is_defined)):
            for mistake in mistakes:
                self._refuse(location, mistake)
        elif include := _INCLUDE.fullmatch(text):
            yield from self._include(location, include, depth + 1)
        else:
            yield location, text.removesuffix("\\")

    def _is_defined(self, name: str) -> bool:
        return name in self._variables or name in self._macros

    def _conditional(self, location: Location, condition: re.Match[str]) -> str:
        """Return the rest of a conditional line if it applies to this host, or else nothing."""
        host = condition["host"]
        rest = condition["rest"]
        if host:
            self.hosts[host] = None
        applies = host != self._host if condition["negated"] else host == self._host
        if applies:
            return rest
        keyword = re.split(r"[ \t=]", without_passwords(rest))[0]
        text = f"@{condition['negated']}{host} {keyword}".strip()
        self.consumed[ConsumedLine(location, text, "applies to other hosts", skipped=True)] = None
        return ""

    def _define(self, location: Location, name: str, value: str, following: _Lines) -> None:
        """Define a variable or macro. A value that ends in a backslash continues in `following`."""
        self._note(location, f"${name}=", "a variable, replaced where it is used")
        body = []
        while value.endswith("\\"):
            body.append((location, value[:-1].rstrip(BLANKS)))
            location, value = next(following, (location, ""))
            self._step(location, value)
        body.append((location, value))
        body = [(place, text) for place, text in body if text]
        if len(body) > 1:
            self._variables.pop(name, None)
            self._macros[name] = body
        else:
            self._macros.pop(name, None)
            _, only_line = body[0] if body else (location, "")
            self._variables[name] = only_line

    def _loop(self, location: Location, text: str, depth: int) -> _Lines:
        """Yield the lines of each round of a loop."""

        def substitute(bounds: str) -> str:
            while (substituted := self._substitute_first(location, bounds)) is not None:
                bounds = substituted
                self._step(location, bounds)
            return bounds

        try:
            loop = parse_loop(text, location, substitute)
        except ImportRefused as error:
            for obstacle in error.obstacles:
                self._refuse(location, obstacle.message)
            return
        self._note(location, text[:_LOOP_PREFIX_LENGTH], "a loop, replaced by its lines")
        for values in loop.rounds:
            self._variables.update(values)
            yield from self._line(location, loop.body, following=iter(()), depth=depth)

    def _substitute_first(self, location: Location, text: str) -> str | None:
        """Replace the first variable that has a one-line value, or return None if none has."""
        for reference in _REFERENCE.finditer(text):
            value = self._value(location, reference)
            if value is not None:
                return text[: reference.start()] + value + text[reference.end() :]
        return None

    def _value(self, location: Location, reference: re.Match[str]) -> str | None:
        """Return the one-line value of a variable, or None if it has none."""
        name = reference["braced"] or reference["bare"] or "_RANDOM"
        if name in self._variables:
            return self._variables[name]
        if name == "_INSTANCE":
            if self._host is None:
                self._refuse(location, "${_INSTANCE} is the name of the host; write that instead")
            return self._host or "_"  # after the refusal, any word lets reading continue
        if name == "_PWD":
            value = self._finder.directory_on_host(location.file)
        elif name == "_RANDOM":
            value = reference["minimum"] or "0"  # the lowest possible value
        else:
            return None
        self._assume(location, reference[0], f"assumed to be {value}")
        return value

    def _include(self, location: Location, include: re.Match[str], depth: int) -> _Lines:
        """Yield the lines of the files that an `include` names.

        Its variants, such as `includer`, refuse a match that is not a readable file, and `includew`
        and `includea` also refuse a pattern without a match.
        """
        pattern = include["pattern"].strip('"')
        if pattern != include["pattern"]:
            self._assume(location, include[0], "read, although keepalived 2.2 skips a quoted name")
        inclusion = self._finder.find(pattern, location)
        for path in inclusion.missing:
            self._refuse(
                location,
                f"{path} does not exist or is not accessible; copy it there from the keepalived "
                "host, or remove the line if the host lacks it too",
            )
        for path in inclusion.skipped:
            reason = f"{path} is executable or is not a regular file"
            if include["variant"]:
                self._refuse(location, f"{reason}, which keepalived refuses; correct the pattern")
            else:
                self._assume(location, include[0], f"{reason}, so keepalived skips it")
        if inclusion.files:
            self._note(location, include[0], f"read {', '.join(inclusion.files)}")
        elif not (inclusion.missing or inclusion.skipped):
            if include["variant"] in ("w", "a"):
                self._refuse(location, "no file matches; copy the files from the keepalived host")
            self._assume(location, include[0], "no file matches")
        for path in inclusion.files:
            yield from self._file(path, location, depth)

    def _step(self, location: Location, text: str) -> None:
        """Count a line or substitution, and refuse the import if that exceeds a limit."""
        self._steps += 1
        self._expanded += len(text)
        if len(text) > MAX_LINE:
            raise ImportRefused.at(
                location,
                f"the line, with its variables, is longer than the limit of {MAX_LINE:,} "
                "characters; shorten it",
            )
        if self._steps > MAX_STEPS or self._expanded > MAX_EXPANDED:
            raise ImportRefused.at(
                location,
                f"exceeds the limit of {MAX_STEPS:,} lines and substitutions, or of "
                f"{MAX_EXPANDED >> 20} MiB in them; is a loop too long, or does a variable contain "
                "itself?",
            )

    def _note(self, location: Location, text: str, outcome: str) -> None:
        self.consumed[ConsumedLine(location, text, outcome)] = None

    def _assume(self, location: Location, text: str, outcome: str) -> None:
        self.consumed[ConsumedLine(location, text, outcome, assumed=True)] = None

    def _refuse(self, location: Location, message: str) -> None:
        if len(self.obstacles) < MAX_OBSTACLES:
            self.obstacles[ImportObstacle(location, message)] = None


def _content(text: str, path: str) -> _Lines:
    """Yield the lines of a file without their comments."""
    for number, line in enumerate(text.split("\n"), 1):
        yield Location(path, number), _strip_comment(line)


@dataclass(frozen=True, slots=True)
class Repetition:
    """The text to repeat, and the variables to set before each round."""

    body: str
    rounds: Iterable[dict[str, str]]


def is_loop(text: str) -> bool:
    """Tell whether a line begins with `~SEQ` or `~LST`."""
    return text[:_LOOP_PREFIX_LENGTH] in _USAGE


def parse_loop(text: str, location: Location, substitute: Callable[[str], str]) -> Repetition:
    """Parse a line for which `is_loop` holds.

    :param substitute: replaces the variables in the bounds of a sequence.
    :raises ImportRefused: the prefix is malformed, or has more than `MAX_ROUNDS` rounds.
    """
    rounds = None
    if match := _LOOP.fullmatch(text):
        if match["kind"] == "LST":
            rounds = _list_rounds(match["arguments"])
        else:
            name, _, bounds = match["arguments"].partition(",")
            form = "x" if match["kind"] == "SEQx" else "d"
            rounds = _sequence_rounds(name.strip(), substitute(bounds), form, location)
    if match is None or rounds is None:
        prefix = text[:_LOOP_PREFIX_LENGTH]
        raise ImportRefused.at(location, f"invalid {prefix}; write {_USAGE[prefix]}")
    return Repetition(match["body"], rounds)


def _sequence_rounds(
    name: str, bounds: str, form: str, location: Location
) -> Iterable[dict[str, str]] | None:
    """Return the variable's value for each round of a `~SEQ`, or None if that is malformed.

    :param form: the format of the values: "d" for decimal, or "x" for hexadecimal.
    """
    match [_integer(bound.strip()) for bound in bounds.split(",")]:
        case [int(end)]:
            # Count from 1 or -1 to the end; an end of 0 gives 1, 0.
            start = -1 if end < 0 else 1
            step = -1 if end < 1 else 1
        case [int(start), int(end)]:
            step = 1 if start <= end else -1
        case [int(start), int(step), int(end)] if step and (end - start) * step >= 0:
            pass  # the step leads to the end
        case _:
            return None
    if not re.fullmatch(NAME, name) or (form == "x" and min(start, end) < 0):
        return None
    count = (end - start) // step + 1
    if count > MAX_ROUNDS:
        raise ImportRefused.at(
            location, f"~SEQ repeats more than the limit of {MAX_ROUNDS:,} times; shorten it"
        )
    return ({name: format(start + index * step, form)} for index in range(count))


def _integer(text: str) -> int | None:
    """Parse an integer as C does, with 0x for hexadecimal and 0 for octal."""
    match = _INTEGER.fullmatch(text)
    if match is None:
        return None
    if match["hex"]:
        return int(text, 16)
    return int(text, 8 if match["octal"] else 10)


def _list_rounds(arguments: str) -> Iterable[dict[str, str]] | None:
    """Return the variables' values for each round of a `~LST`, or None if that is malformed."""
    names, *rows = map(_list_values, _COMMA_OUTSIDE_BRACES.split(arguments))
    if not rows or not all(re.fullmatch(NAME, name) for name in names):
        return None
    if any(len(row) > len(names) or re.search(r"[ \t{}]", "".join(row)) for row in rows):
        return None
    # A short row leaves the remaining variables empty.
    return (dict.fromkeys(names, "") | dict(zip(names, row, strict=False)) for row in rows)


def _list_values(argument: str) -> list[str]:
    """Split an argument of `~LST`, which is `VALUE` or `{VALUE, VALUE}`."""
    values = argument.strip().removeprefix("{").removesuffix("}")
    return [value.strip() for value in values.split(",")]
