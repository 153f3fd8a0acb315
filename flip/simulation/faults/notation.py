"""Parsing and lossless formatting of the numbers, times and node lists in faults."""

from __future__ import annotations

import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Self

from flip.config.locations import shown
from flip.errors import BadFault

LONGEST = 30 * 86400.0  # maximum duration of a simulation, in seconds
SLOWEST = 86400_000.0  # maximum delay, in milliseconds
FARTHEST = 50 * 365 * 86400.0  # maximum wall-clock offset, in seconds

_NUMBER = r"\d+(?:\.\d+)?"
_TIME = re.compile(rf"({_NUMBER})s?(?:-({_NUMBER})s?)?")
_PERCENT = re.compile(rf"([+-]?{_NUMBER})%")
_MILLISECONDS = re.compile(rf"({_NUMBER})(?:-({_NUMBER}))?ms")
_SIGNED_SECONDS = re.compile(rf"([+-]?{_NUMBER})s?")


def number(value: float) -> str:
    """Format a number as the shortest decimal that parses back to the same value."""
    return format(Decimal(repr(value)), "f").removesuffix(".0")


def signed(value: float) -> str:
    """Format a number with an explicit plus or minus sign."""
    return number(value) if value < 0 else f"+{number(abs(value))}"


@dataclass(frozen=True)
class Span:
    """The start and end time of a fault, in seconds; the fault is permanent if `end` is None."""

    begin: float
    end: float | None = None

    def __post_init__(self) -> None:
        if self.end is not None and self.end <= self.begin:
            raise BadFault(
                f"the end time, {number(self.end)} s, must be after the start time,"
                f" {number(self.begin)} s"
            )

    @property
    def last(self) -> float:
        """The end time, or the start time if there is no end."""
        return self.begin if self.end is None else self.end

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a time such as ``5`` or a span such as ``30-45``.

        :raises BadFault: the text is malformed, exceeds `LONGEST`, or does not end after it starts.
        """
        match = _TIME.fullmatch(text)
        if match is None:
            raise BadFault(f"{shown(text)} is not a time in seconds, such as 5 or 30-45")
        begin, end = match.groups()
        if max(float(begin), float(end or 0)) > LONGEST:
            raise BadFault(
                f"{shown(text)} exceeds the maximum simulation time, {number(LONGEST)} s"
            )
        return cls(float(begin), None if end is None else float(end))

    def __str__(self) -> str:
        end = "" if self.end is None else f"-{number(self.end)}"
        return f"{number(self.begin)}{end}"


def timed(text: str) -> tuple[str, Span]:
    """Split ``WHAT@TIME`` at the last @, and return the text before it and the time span.

    :raises BadFault: the time is missing or invalid.
    """
    subject, at, time = text.rpartition("@")
    if not at:
        raise BadFault("the time is missing: append @ and a time in seconds")
    return subject, Span.parse(time)


def names(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of node IDs.

    :raises BadFault: an ID is empty or repeated.
    """
    ids = tuple(name.strip() for name in text.split(","))
    if not all(ids):
        raise BadFault("a node ID is empty" if ids != ("",) else "no node is given")
    for name in ids:
        if ids.count(name) > 1:
            raise BadFault(f"{shown(name)} is listed twice")
    return ids


def measured(text: str) -> tuple[tuple[str, ...], str, Span]:
    """Parse ``NODES:VALUE@TIME``, leaving the value as a string.

    :raises BadFault: a part is missing or invalid.
    """
    subject, span = timed(text)
    nodes, colon, value = subject.rpartition(":")
    if not colon:
        raise BadFault("the value is missing: add : and a value after the nodes")
    return names(nodes), value, span


def share(text: str) -> float:
    """Parse a percentage from 0% to 100%; ``20%`` gives 20.0.

    :raises BadFault: the text is malformed or out of range.
    """
    match = _PERCENT.fullmatch(text)
    if match is None or not 0 <= float(match[1]) <= 100:
        raise BadFault(f"{shown(text)} is not a percentage from 0% to 100%")
    return abs(float(match[1]))  # "-0%" would give -0.0


def deviation(text: str, most: float) -> float:
    """Parse a percentage from -`most` to +`most`.

    :raises BadFault: the text is malformed or out of range.
    """
    match = _PERCENT.fullmatch(text)
    if match is None or abs(float(match[1])) > most:
        allowed = f"-{number(most)}% to +{number(most)}%"
        raise BadFault(f"{shown(text)} is not a percentage from {allowed}")
    return float(match[1])


def milliseconds(text: str) -> tuple[float, float]:
    """Parse ``5ms`` or a range such as ``1-40ms``, and return the minimum and maximum.

    :raises BadFault: the text is malformed, the range is reversed, or it exceeds `SLOWEST`.
    """
    match = _MILLISECONDS.fullmatch(text)
    if match is None:
        raise BadFault(f"{shown(text)} is not a duration such as 5ms or 1-40ms")
    least = float(match[1])
    most = least if match[2] is None else float(match[2])
    if most < least:
        raise BadFault(f"the maximum, {number(most)} ms, is below the minimum, {number(least)} ms")
    if most > SLOWEST:
        raise BadFault(f"{shown(text)} exceeds the limit of one day ({number(SLOWEST)}ms)")
    return least, most


def cost(text: str) -> float:
    """Parse a single duration such as ``20ms``, and return it in milliseconds.

    :raises BadFault: the text is invalid or is a range.
    """
    least, most = milliseconds(text)
    if least != most:
        raise BadFault(f"{shown(text)} is a range, not a single duration such as 20ms")
    return least


def seconds(text: str) -> float:
    """Parse a signed number of seconds, such as ``+60s`` or ``-0.5s``.

    :raises BadFault: the text is malformed or exceeds `FARTHEST`.
    """
    match = _SIGNED_SECONDS.fullmatch(text)
    if match is None:
        raise BadFault(f"{shown(text)} is not a number of seconds, such as +60s")
    if abs(float(match[1])) > FARTHEST:
        raise BadFault(f"{shown(text)} exceeds the limit of 50 years ({number(FARTHEST)}s)")
    return float(match[1])
