"""Parsing and validation of data points, each written as a string, a list or an object.

A data point is the unit of failover. Its members are the resources that move together: a string is
its own only member, and a list or an object can have several. `Written` is any of the three JSON
forms.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from flip.config.declarations import TYPES
from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.sections.per_server import unlisted
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Point

Written = str | list[str] | Section


def id_of(written: Written) -> str:
    """Return the ID of a data point.

    The ID of a list is its first member. No other data point can contain that member, and it stays
    the same when the group grows, so nodes with an older configuration still refer to the same data
    point.

    :raises KeyError: `written` is an object without an `id`.
    """
    if isinstance(written, str):
        return written
    if isinstance(written, list):
        return written[0]
    id: str = written["id"]
    return id


def members_of(written: Written) -> tuple[str, ...]:
    """Return the members of a data point in hook order; raise KeyError like `id_of`."""
    if isinstance(written, str):
        return (written,)
    if isinstance(written, list):
        return tuple(written)
    return tuple(written["members"]) if "members" in written else (written["id"],)


def special(data: Iterable[Written], config: Mapping[str, Any]) -> dict[str, Point]:
    """Return the data points that are written as lists or objects, by ID.

    :param config: the system's `config`, merged with `cluster.config` and the server's overrides.
    """
    by_id: dict[str, Point] = {}
    for written in data:
        if isinstance(written, str):
            continue
        settings = {} if isinstance(written, list) else written
        id = id_of(written)
        own_config = settings.get("config", {})
        by_id[id] = Point(
            id, members_of(written), settings.get("prefer"), {**config, **own_config}, own_config
        )
    return by_id


def as_written(point: Point | str) -> Written:
    """Return a JSON value from which `special` builds this data point."""
    if isinstance(point, str):
        return point
    members = [*point.members]
    return {"id": point.id, "members": members, "prefer": point.prefer, "config": point.own_config}


def ids(system: Section) -> Iterator[tuple[int, str]]:
    """Yield the index and ID of each of a system's data points."""
    for at, written in written_points(system):
        yield at, id_of(written)


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield errors for duplicate members, conflicting IDs and invalid `prefer` settings."""
    for name, system in parts.systems.items():
        if all(isinstance(written, str) for written in system.get("data", ())):
            continue  # the schema checks plain strings for duplicates, and there may be 100,000
        path: JsonPath = ("cluster", "system", name)
        data = [*written_points(system)]
        yield from _members(data, (*path, "data"))
        yield from _ids(data, (*path, "data"))
        yield from _preferences(parts, name, data, (*path, "data"))


def written_points(system: Section) -> Iterator[tuple[int, Written]]:
    """Yield the index and JSON value of each data point that has an ID."""
    for at, written in enumerate(system.get("data", ())):
        # Validation may have removed all members of a list, or the `id` of an object.
        has_members = isinstance(written, list) and bool(written)
        if isinstance(written, str) or has_members or "id" in written:
            yield at, written


def _members(data: Iterable[tuple[int, Written]], path: JsonPath) -> Iterator[ValidationIssue]:
    """Yield an error for each member that an earlier data point has too."""
    first: dict[str, JsonPath] = {}
    for at, written in data:
        for where, member in members_at(written):
            here = (*path, at, *where)
            before = first.setdefault(member, here)
            # The schema reports duplicates within one list.
            if before is not here and before[:-1] != here[:-1]:
                message = f"{shown(member)} is already listed at {place(before)}"
                yield ValidationIssue(here, message)


def members_at(written: Written) -> Iterator[tuple[JsonPath, str]]:
    """Yield each member of a data point, after its JSON path within the data point."""
    if isinstance(written, str):
        yield (), written
    elif isinstance(written, list):
        yield from (((at,), member) for at, member in enumerate(written))
    elif "members" in written:
        yield from ((("members", at), member) for at, member in enumerate(written["members"]))
    else:
        yield ("id",), written["id"]


def _ids(data: list[tuple[int, Written]], path: JsonPath) -> Iterator[ValidationIssue]:
    """Yield an error for each ambiguous ID, because commands select data points by ID."""
    index_by_name: dict[str, int] = {}
    for at, written in data:
        for member in members_of(written):
            index_by_name.setdefault(member, at)
    for at, written in data:
        if isinstance(written, str | list) or "members" not in written:
            continue  # the ID is one of the members, which are checked for uniqueness elsewhere
        id = written["id"]
        if index_by_name.setdefault(id, at) != at:
            other = place((*path, index_by_name[id]))
            yield ValidationIssue(
                (*path, at, "id"), f"{shown(id)} is also used by {other}; choose a different ID"
            )


def _preferences(
    parts: PartialDocument,
    name: str,
    data: Iterable[tuple[int, Written]],
    path: JsonPath,
) -> Iterator[ValidationIssue]:
    type = parts.systems[name].get("type")
    for at, written in data:
        if isinstance(written, str | list) or "prefer" not in written:
            continue
        id = written["prefer"]
        here = (*path, at, "prefer")
        if type is not None and TYPES[type] != "shard":
            yield ValidationIssue(here, f"requires type shard, but the system's type is {type}")
        else:
            yield from unlisted(parts, here, name, id, "prefer a different server")
