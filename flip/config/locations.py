"""How places in the file and the values there are written in reports."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any
from unicodedata import normalize

from flip.config.values import Problem

JsonPath = tuple[str | int, ...]

LONGEST = 60  # characters of a value that are shown

MOST_NAMES = 20  # that are listed
MOST_GUESSES = 20  # names of a file for which the closest is looked for

_PLAIN = re.compile(r"[\w-]+")


@dataclass(frozen=True, slots=True)
class ValidationIssue:
    """Something that is wrong with the value at a path.

    :ivar usable: whether the value can be used to look for more faults.
    """

    path: JsonPath
    message: str
    usable: bool = False

    @property
    def problem(self) -> Problem:
        return Problem(place(self.path), self.message)


def place(path: JsonPath) -> str:
    """A path as people write it: ``servers.flip1.systems[0]``."""
    text = ""
    for step in path:
        if isinstance(step, int):
            text += f"[{step}]"
            continue
        name = step if _PLAIN.fullmatch(step) else shown(step)
        text += f".{name}" if text else name
    return text


def shown(value: Any) -> str:
    """A value as the file has it, shortened when it is long."""
    if isinstance(value, list):
        return "a list"
    if isinstance(value, dict):
        return "an object"
    if isinstance(value, str) and len(value) > LONGEST:
        value = value[:LONGEST] + "..."
    text = printable(json.dumps(value, ensure_ascii=False))
    return text if len(text) <= 4 * LONGEST else text[: 4 * LONGEST] + "..."


def printable(text: str) -> str:
    """Without anything that could move the cursor or break the line."""
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in text)


def is_text(value: str) -> bool:
    """Whether it can be written in UTF-8, which half of a surrogate pair cannot."""
    if value.isascii():
        return True
    try:
        value.encode()
    except UnicodeEncodeError:
        return False
    return True


def closest(name: str, known: Iterable[str], *, alike: float = 0.6) -> str | None:
    """The name that was perhaps meant.

    :param alike: how much it must be like it, from 0 to 1.
    """
    import difflib  # a file that is good has no need of it

    by_letters = {_letters(candidate): candidate for candidate in known}
    close = difflib.get_close_matches(_letters(name), by_letters, n=1, cutoff=alike)
    return by_letters[close[0]] if close else None


def _letters(name: str) -> str:
    """A name whatever the case and the width of its letters."""
    return normalize("NFKC", name).lower()


def meant(name: str, known: Iterable[str]) -> str:
    """``; did you mean "..."?`` when one is close, or which there are."""
    names = [*known]
    close = closest(name, names)
    if close is not None:
        if _look_alike(name, close):
            # JSON's own way to write them, which can be copied into the file.
            here, there = json.dumps(name), json.dumps(close)
            alike = "It looks the same, but has other accents, dashes or letters"
            return f"; did you mean {shown(close)}? {alike}: {there}, not {here}"
        return f"; did you mean {shown(close)}?"
    more = f" and {len(names) - MOST_NAMES} more" if len(names) > MOST_NAMES else ""
    return f"; there are {printable(', '.join(names[:MOST_NAMES])) or 'none'}{more}"


class Suggestions:
    """What `meant` says of the names that are not known.

    Each takes time for every name that is known: so it is asked once for each, and only about
    the first ones, from which people see what they did to the others.
    """

    def __init__(self, known: Iterable[str]) -> None:
        self._known = known
        self._told: dict[str, str] = {}

    def __getitem__(self, name: str) -> str:
        if name not in self._told and len(self._told) < MOST_GUESSES:
            self._told[name] = meant(name, self._known)
        return self._told.get(name, "")


def _look_alike(one: str, other: str) -> bool:
    """Whether two names may differ by signs that nobody can see: accents, dashes, alphabets."""
    one, other = normalize("NFC", one), normalize("NFC", other)
    return len(one) == len(other) and not any(
        a != b and (a + b).isascii() for a, b in zip(one, other, strict=True)
    )
