"""A cache for the indexes of large immutable collections.

`functools.lru_cache` hashes or compares the whole collection on each call, which costs as much as
the search that an index avoids.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps


def identity_cache[T, R](size: int) -> Callable[[Callable[[T], R]], Callable[[T], R]]:
    """Return a decorator that keeps a function's results for up to `size` immutable objects."""

    def decorate(function: Callable[[T], R]) -> Callable[[T], R]:
        # An entry keeps its argument alive, so that no other object can get the same ID.
        entries: dict[int, tuple[T, R]] = {}

        @wraps(function)
        def cached(argument: T) -> R:
            entry = entries.get(id(argument))
            if entry is None:
                if len(entries) >= size:
                    entries.clear()
                entry = entries[id(argument)] = argument, function(argument)
            return entry[1]

        return cached

    return decorate
