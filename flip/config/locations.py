"""Formatting of JSON paths, values and spelling suggestions for error messages."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple
from unicodedata import normalize
lazy import difflib

lazy from flip.config.values import Problem

JsonPath = tuple[str | int, ...]

LONGEST = 60  # maximum characters of a value in a message

_LONGEST_ESCAPED = 4 * LONGEST  # maximum characters of such a value after escaping
MOST_NAMES = 20  # maximum names listed in a message

_PLAIN = re.compile(r"[\w-]+")


class ValidationIssue(NamedTuple):
    """An error or warning about the value at a JSON path.

    :ivar usable: whether later validation rules can still use the value.
    :ivar hint: returns the end of the message. A spelling suggestion scans all known names, so only
        an issue that is shown gets one.
    """

    path: JsonPath
    message: str
    usable: bool = False
    hint: Callable[[], str] = str

    @property
    def problem(self) -> Problem:
        return Problem(place(self.path), self.message + self.hint())


def place(path: JsonPath) -> str:
    """Format a JSON path for messages, such as ``servers.flip1.systems[0]``."""
    text = ""
    for step in path:
        if isinstance(step, int):
            text += f"[{step}]"
            continue
        name = step if _PLAIN.fullmatch(step) else shown(step)
        text += f".{name}" if text else name
    return text


def shown(value: Any) -> str:
    """Format a value as JSON, truncated if long; for a list or object, name only its type."""
    if isinstance(value, list):
        return "a list"
    if isinstance(value, dict):
        return "an object"
    if isinstance(value, str) and len(value) > LONGEST:
        value = value[:LONGEST] + "..."
    text = printable(json.dumps(value, ensure_ascii=False))
    return text if len(text) <= _LONGEST_ESCAPED else text[:_LONGEST_ESCAPED] + "..."


def printable(text: str) -> str:
    """Escape non-printable characters, which could move the cursor or break the line."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in text)


def is_text(value: str) -> bool:
    """Return whether a string can be encoded as UTF-8, that is, has no unpaired surrogate."""
    if value.isascii():
        return True
    try:
        value.encode()
    except UnicodeEncodeError:
        return False
    return True


def closest(name: str, known: Iterable[str], *, similarity: float = 0.6) -> str | None:
    """Return the known name that is most similar to `name`, or None.

    :param similarity: the minimum similarity, from 0 to 1.
    """
    by_letters = {_letters(candidate): candidate for candidate in known}
    close = difflib.get_close_matches(_letters(name), by_letters, n=1, cutoff=similarity)
    return by_letters[close[0]] if close else None


def _letters(name: str) -> str:
    """Normalize a name so that comparisons ignore case and character width."""
    return normalize("NFKC", name).lower()


def suggestion(name: str, known: Iterable[str]) -> str:
    """Return a message suffix that suggests a similar known name, or else lists the known names."""
    names = [*known]
    close = closest(name, names)
    if close is not None:
        if _look_alike(name, close):
            # JSON escapes make the difference visible and can be pasted into the file.
            written = json.dumps(name)
            expected = json.dumps(close)
            note = "It looks the same but uses different Unicode characters"
            return f"; did you mean {shown(close)}? {note}: {expected}, not {written}"
        return f"; did you mean {shown(close)}?"
    more = f" and {len(names) - MOST_NAMES} more" if len(names) > MOST_NAMES else ""
    return f"; available: {printable(', '.join(names[:MOST_NAMES])) or 'none'}{more}"


def not_a_system(node: str) -> str:
    """Return the message for a node's ID in the place of a system."""
    return f"{shown(node)} is a node, not a system"


def unknown_name(path: JsonPath, kind: str, name: str, known: Iterable[str]) -> ValidationIssue:
    """Return the error for a reference to a server or a system that does not exist."""
    hint = partial(suggestion, name, known)
    return ValidationIssue(path, f"unknown {kind} {shown(name)}", hint=hint)


def _look_alike(first: str, second: str) -> bool:
    """Return whether two names differ only in non-ASCII characters, which may be look-alikes."""
    first = normalize("NFC", first)
    second = normalize("NFC", second)
    return len(first) == len(second) and not any(
        a != b and (a + b).isascii() for a, b in zip(first, second, strict=True)
    )
