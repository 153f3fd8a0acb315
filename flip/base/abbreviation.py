"""Abbreviation of long lists in messages."""

from __future__ import annotations

from collections.abc import Sequence

LISTED = 20  # items to list individually; the rest are only counted


def few(items: Sequence[object], most: int = LISTED) -> str:
    """Join the first `most` items with commas, and append the number of remaining ones."""
    listed = ", ".join(map(str, items[:most]))
    return f"{listed} and {len(items) - most} more" if len(items) > most else listed
