"""Reading and parsing of a configuration file into a JSON value."""

from __future__ import annotations

import errno
import json
import math
import os
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

from flip.base.container import Remedy
from flip.config.locations import JsonPath, ValidationIssue, is_text, place
from flip.config.parsing.encoding import decode, plain
lazy from flip.config.changes.disclosure import public_path
lazy from flip.config.parsing.excerpt import excerpt
lazy from flip.config.values import Problem

MAX_SIZE = 16 * 1024 * 1024  # bytes; 10,000 systems with checks take 7 MiB, indented by four
MAX_CONTAINERS = 2_000_000  # lists and objects, each of which needs far more memory than its text
MAX_DEPTH = 64  # nesting levels of lists and objects
_MAX_DIGITS = 400  # of an integer; more than the largest float has
TOO_DEEP = f"lists and objects are nested more than {MAX_DEPTH} levels deep"
TOO_LARGE = f"larger than the limit of {MAX_SIZE >> 20} MiB"
SHRINK = "shorten its comments and indentation, or split the cluster"
HALF = "contains an unpaired surrogate, which is not valid Unicode"


class UnparsableDocument(Exception):
    """The file cannot be read or parsed, so its settings cannot be validated."""

    def __init__(self, problem: Problem) -> None:
        super().__init__(str(problem))
        self.problem = problem


class Document(NamedTuple):
    """A parsed JSON value and the errors found while parsing it."""

    value: Any
    faults: tuple[ValidationIssue, ...]


def read(path: str | int) -> Document:
    """Read and parse a configuration file, given by its path or an open descriptor.

    :raises UnparsableDocument: the file cannot be read, or is not JSON.
    """
    try:
        with open(os.dup(path) if isinstance(path, int) else path, "rb") as file:
            status = os.fstat(file.fileno())  # a pipe or a device has the size 0
            content = b"" if status.st_size > MAX_SIZE else file.read(MAX_SIZE + 1)
    except FileNotFoundError:
        _fail(f"no such file; {Remedy.NO_FILE}")
    except IsADirectoryError:
        _fail(f"is a directory; {Remedy.DIRECTORY_FOR_FILE}")
    except PermissionError:
        _fail(f"permission denied for user {os.geteuid()}; {Remedy.READ_FILE}")
    except (OSError, ValueError) as error:
        _fail(f"cannot be read: {_reason(error)}")
    if max(status.st_size, len(content)) > MAX_SIZE:
        _fail(f"{TOO_LARGE}; if this is the right file, {SHRINK}")
    if content.count(b"[") + content.count(b"{") > MAX_CONTAINERS:
        _fail(f"has more than {MAX_CONTAINERS:,} lists and objects; is this the right file?")
    parsed = None
    with suppress(MemoryError):  # leaving the block frees the partial result
        parsed = parse(content)
    if parsed is None:
        _fail("has too many values for the available memory; is this the right file?")
    value, faults = parsed
    return Document(value, faults)


def parse(content: bytes) -> tuple[Any, tuple[ValidationIssue, ...]]:
    """Parse JSON and return the value with the errors found in it at any depth.

    Comments and trailing commas are allowed.

    :raises UnparsableDocument: `content` is not valid JSON.
    """
    try:
        text = decode(content)
    except ValueError as error:
        _fail(str(error))
    if not text.strip():
        _fail("the file is empty; expected a JSON object")
    try:
        # Most files are strict JSON, so try that before paying for comment removal.
        value, repeated = _parse(text)
    except json.JSONDecodeError:
        try:
            value, repeated = _parse(plain(text))
        except json.JSONDecodeError as error:
            _fail_at(error, text)
    return value, tuple(_inner_faults(value, repeated))


def _parse(text: str) -> tuple[Any, dict[int, list[str]]]:
    """Return the parsed value and the duplicate keys of each object, indexed by its `id()`."""
    # Keeps the objects themselves, so that none is freed and its `id()` reused while parsing.
    repeated: list[tuple[dict[str, Any], list[str]]] = []

    def build(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        built = dict(pairs)
        if len(built) < len(pairs):
            counts = Counter(name for name, _ in pairs)
            repeated.append((built, [name for name, count in counts.items() if count > 1]))
        return built

    try:
        value = json.loads(
            text, object_pairs_hook=build, parse_constant=_mark_constant, parse_int=_integer
        )
    except RecursionError:
        _fail(TOO_DEEP)
    return value, {id(built): names for built, names in repeated}


def _fail_at(error: json.JSONDecodeError, text: str) -> NoReturn:
    """Report a syntax error, which was found in the `plain` form of `text`."""
    # For an error at the end of the file, show the last non-empty line.
    position = min(error.pos, len(error.doc.rstrip()))
    line = text.count("\n", 0, position) + 1
    column = position - text.rfind("\n", 0, position)
    message = error.msg[0].lower() + error.msg[1:]
    if message.endswith(" at"):  # json would continue with the position
        message = f"{message.removesuffix(' at')} here"
    _fail(f"{message}\n{excerpt(text, error.doc, position)}", f"line {line}, column {column}")


def _fail(message: str, where: str = "") -> NoReturn:
    raise UnparsableDocument(Problem(where, message)) from None


def _reason(error: OSError | ValueError) -> str:
    if isinstance(error, OSError) and error.errno is not None:
        return f"{error.strerror} ({errno.errorcode.get(error.errno, error.errno)})"
    return str(error)


class _Constant(float):
    """A NaN or Infinity literal, which JSON does not allow."""


def _mark_constant(name: str) -> float:
    """Parse NaN or Infinity into a marked value, which `_inner_faults` reports."""
    return _Constant(name.replace("Infinity", "inf"))


def _integer(digits: str) -> int | float:
    # Python refuses to convert thousands of digits; no setting is that large.
    return int(digits) if len(digits) <= _MAX_DIGITS else math.inf


def _inner_faults(root: Any, repeated: dict[int, list[str]]) -> Iterator[ValidationIssue]:
    """Yield an error for each duplicate key, invalid string and non-finite number."""
    waiting: list[tuple[JsonPath, Any]] = [((), root)]
    while waiting:
        path, value = waiting.pop()
        if len(path) > MAX_DEPTH:
            _fail(TOO_DEEP, f"{place(public_path(path[:4]))}...")
        for name in repeated.get(id(value), ()):
            message = "duplicate key; remove all but one"
            yield ValidationIssue((*path, name), message, usable=True)
        for key, inner in _members(value):
            inside = (*path, key)
            if isinstance(key, str) and not is_text(key):
                yield ValidationIssue(inside, f"the name {HALF}")
            elif isinstance(inner, str) and not is_text(inner):
                yield ValidationIssue(inside, HALF)
            elif isinstance(inner, float) and not math.isfinite(inner):
                yield ValidationIssue(inside, _not_finite(inner))
            elif isinstance(inner, dict | list):
                waiting.append((inside, inner))


def _not_finite(number: float) -> str:
    if not isinstance(number, _Constant):
        return "the number is too large"
    name = "NaN" if math.isnan(number) else str(float(number)).replace("inf", "Infinity")
    return f"{name} is not a valid JSON number"


def _members(value: Any) -> Iterator[tuple[str | int, Any]]:
    if isinstance(value, dict):
        yield from value.items()
    elif isinstance(value, list):
        yield from enumerate(value)
