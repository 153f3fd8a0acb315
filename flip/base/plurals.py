"""Counts in messages, with nouns and verbs in the right number."""

from __future__ import annotations


def quantity(count: int, noun: str, plural: str | None = None) -> str:
    """Return a count with the words that follow it: "1 move", "2 moves".

    :param plural: needed unless it is `noun` with an "s", as for "node is" and "nodes are".
    """
    if count == 1:
        return f"{count} {noun}"
    return f"{count} {plural}" if plural else f"{count} {noun}s"


def portion(part: int, total: int, noun: str) -> str:
    """Return "2 of 3 nodes"; "1 node" instead of "1 of 1 node"."""
    whole = quantity(total, noun)
    return whole if part == total == 1 else f"{part} of {whole}"


def all_of(count: int, noun: str) -> str:
    """Return "all 3 nodes"; "1 node" instead of "all 1 node"."""
    return f"{'all ' if count > 1 else ''}{quantity(count, noun)}"
