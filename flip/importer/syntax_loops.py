"""The `~SEQ` and `~LST` prefixes of keepalived, which repeat the rest of their line."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from flip.importer.source import ImportRefused, Location

MAX_ROUNDS = 10_000  # of one ~SEQ
NAME = r"[A-Za-z_][A-Za-z0-9_]*"

_LOOP = re.compile(r"~(?P<kind>SEQx?|LST)[ \t]*\((?P<arguments>[^)]*)\)[ \t]*(?P<body>.*)")
_INTEGER = re.compile(r"[-+]?(?:0[xX](?P<hex>[0-9a-fA-F]+)|(?P<octal>0[0-7]*)|[1-9][0-9]*)")
_COMMA_OUTSIDE_BRACES = re.compile(r",(?![^{}]*\})")
_USAGE = {
    "~SEQ": "~SEQ(NAME, [START, [STEP,]] END) with integers, and a step that leads to the end",
    "~LST": "~LST(NAME, VALUE, ...) or ~LST({NAME, NAME}, {VALUE, VALUE}, ...)",
}


@dataclass(frozen=True, slots=True)
class Repetition:
    """The text to repeat, and the variables to set before each round."""

    body: str
    rounds: Iterable[dict[str, str]]


def is_loop(text: str) -> bool:
    """Tell whether a line begins with `~SEQ` or `~LST`."""
    return text[:4] in _USAGE


def parse_loop(text: str, location: Location, substitute: Callable[[str], str]) -> Repetition:
    """Parse a line for which `is_loop` holds.

    :param substitute: replaces the variables in the bounds of a sequence.
    :raises ImportRefused: the prefix is malformed, or has more than `MAX_ROUNDS` rounds.
    """
    rounds = None
    if match := _LOOP.fullmatch(text):
        if match["kind"] == "LST":
            rounds = _list(match["arguments"])
        else:
            name, _, bounds = match["arguments"].partition(",")
            form = "x" if match["kind"] == "SEQx" else "d"
            rounds = _sequence(name.strip(), substitute(bounds), form, location)
    if match is None or rounds is None:
        raise ImportRefused.at(location, f"invalid {text[:4]}; write {_USAGE[text[:4]]}")
    return Repetition(match["body"], rounds)


def _sequence(
    name: str, bounds: str, form: str, location: Location
) -> Iterable[dict[str, str]] | None:
    match [_integer(bound.strip()) for bound in bounds.split(",")]:
        case [int(end)]:
            start, step = (-1 if end < 0 else 1), (-1 if end < 1 else 1)
        case [int(start), int(end)]:
            step = 1 if start <= end else -1
        case [int(start), int(step), int(end)] if step and (end - start) * step >= 0:
            pass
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
    match = _INTEGER.fullmatch(text)
    return int(text, 16 if match["hex"] else 8 if match["octal"] else 10) if match else None


def _list(arguments: str) -> Iterable[dict[str, str]] | None:
    names, *rows = (
        [item.strip() for item in group.strip().removeprefix("{").removesuffix("}").split(",")]
        for group in _COMMA_OUTSIDE_BRACES.split(arguments)
    )
    if not rows or not all(re.fullmatch(NAME, name) for name in names):
        return None
    if any(len(row) > len(names) or re.search(r"[ \t{}]", "".join(row)) for row in rows):
        return None
    return (dict.fromkeys(names, "") | dict(zip(names, row, strict=False)) for row in rows)
