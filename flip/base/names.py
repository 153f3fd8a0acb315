"""A sequence of names that is searched often."""

from __future__ import annotations

from functools import cached_property


class Names(tuple[str, ...]):
    """A tuple for which `in` takes constant time."""

    def __contains__(self, name: object) -> bool:
        return name in self._set

    @cached_property
    def _set(self) -> frozenset[str]:
        return frozenset(self)
