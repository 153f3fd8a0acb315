"""Abbreviation of long lists in messages."""

from __future__ import annotations

from collections.abc import Sequence

LISTED = 20  # items to list individually; the rest are only counted
NAMED = 5  # the same within one sentence, such as the message of an alarm


def few(items: Sequence[object], most: int = LISTED, omitted: int = 0) -> str:
    """Join the first `most` items with commas, and append the number of remaining ones.

    :param omitted: the number of remaining ones that `items` lacks.
    """
    listed = ", ".join(map(str, items[:most]))
    remaining = omitted + max(0, len(items) - most)
    return f"{listed} and {remaining} more" if remaining else listed
