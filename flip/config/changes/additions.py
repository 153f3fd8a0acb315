"""The cluster-wide settings and values that the last release cannot read."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from flip.config.locations import JsonPath

# Each is the path of a setting, or that path and a fixed value. "*" stands for any name, and a list
# for each of its items: "cluster.system.*.type.shard". `READS_ADDITIONS` is the feature bit of this
# list. The list that follows a release needs a new bit.
ADDITIONS: tuple[str, ...] = (
    "cluster.accept_unsafe.minority-quorum",
    "cluster.accept_unsafe.readable-secret",
)


def additions_in(file: Mapping[str, Any]) -> Iterator[JsonPath]:
    """Yield each place at which a valid file uses one of `ADDITIONS`."""
    for addition in ADDITIONS:
        yield from _matches(file, addition.split("."), ())


def _matches(value: object, steps: Sequence[str], path: JsonPath) -> Iterator[JsonPath]:
    if not steps or [value] == steps:
        yield path
    elif isinstance(value, list):
        for at, item in enumerate(value):
            yield from _matches(item, steps, (*path, at))
    elif isinstance(value, dict):
        for name, inner in value.items():
            if steps[0] in ("*", name):
                yield from _matches(inner, steps[1:], (*path, name))
