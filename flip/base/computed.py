"""A mapping whose values are computed when they are first read."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping


class Computed[Key, Value](Mapping[Key, Value]):
    """Has the given keys, and calls `compute` at most once for each."""

    def __init__(self, keys: Collection[Key], compute: Callable[[Key], Value]) -> None:
        self._keys = keys
        self._compute = compute
        self._values: dict[Key, Value] = {}

    def __getitem__(self, key: Key) -> Value:
        if key not in self._keys:
            raise KeyError(key)
        if key not in self._values:
            self._values[key] = self._compute(key)
        return self._values[key]

    def __contains__(self, key: object) -> bool:
        return key in self._keys

    def __iter__(self) -> Iterator[Key]:
        return iter(self._keys)

    def __len__(self) -> int:
        return len(self._keys)
