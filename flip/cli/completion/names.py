"""The names that an argument accepts. Its metavar says of which kind they are."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from flip.cli.completion.position import CursorArgument
from flip.cli.completion.sources import settings_for
lazy from flip.cli.manual.entries import names
lazy from flip.cli.manual.pages import page_names, topics

KINDS = {
    "ID": {"node"},
    "NODE": {"node"},
    "SYSTEM": {"system"},
    "DATA_POINT": {"data point"},
    "DATUM": {"data point"},
}
# The arguments whose metavar is too general, or which take a new name, by command and metavar.
SPECIAL = {
    ("flip status", "NAME"): {"node", "system", "data point"},
    ("flip events", "NAME"): {"node", "system", "data point"},
    ("flip move", "NAME"): {"failover system", "data point"},
    ("flip simulate", "NAME/NODE@TIME"): {"failover system", "data point"},
    ("flip invite", "NAME[,NAME]"): {"system"},
    ("flip server add", "NAME[,NAME]"): {"system"},
    ("flip server add", "ID"): set[str](),
    ("flip data add", "DATA_POINT"): set[str](),
}


def offers(argument: CursorArgument) -> tuple[str, list[str]]:
    """Return what has been typed of the name at the cursor, and all names that fit its place."""
    if argument.parser.prog == "flip explain":
        return argument.value, _explained(argument.value)
    typed, kinds = _place(argument)
    if not kinds:
        return typed, []
    system = argument.others.get("system")
    found = [name for kind, name in _names(settings_for(argument), system) if kind in kinds]
    return typed, sorted({name for name in found if isinstance(name, str) and name.isprintable()})


def _explained(typed: str) -> list[str]:
    return [*topics()] if "/" in typed else [*names(), *page_names()]


def _place(argument: CursorArgument) -> tuple[str, set[str]]:
    """Return the last name in a value such as ``NODE[,NODE][/SYSTEM]@TIME``, and its kinds."""
    metavar = str(argument.action.metavar)
    fields = metavar.partition("@")[0].split("/")
    *earlier, typed = argument.value.split("/", -1 if "..." in metavar else len(fields) - 1)
    field = fields[min(len(earlier), len(fields) - 1)]
    if "," in field:
        typed = typed.rpartition(",")[2]
    kinds = KINDS.get(re.split(r"[\[\]]", field)[0], set())
    if earlier or argument.action.dest == "id":
        return typed, kinds
    return typed, SPECIAL.get((argument.parser.prog, metavar), kinds)


def _names(settings: Any, only_system: str | None) -> Iterator[tuple[str, object]]:
    """Yield each name with its kind, from settings that may be invalid.

    :param only_system: the system whose data points are wanted; None for all.
    """
    for id in _part(settings, "servers", dict):
        yield "node", id
    for name, system in _part(_part(settings, "cluster", dict), "system", dict).items():
        yield "system", name
        if _part(system, "type", str) == "failover":
            yield "failover system", name
        if only_system in (None, name):
            for point in _part(system, "data", list):
                yield "data point", _point_id(point)


def _point_id(point: object) -> object:
    if isinstance(point, list):  # a group is named after its first member
        return next(iter(point), None)
    return point.get("id") if isinstance(point, dict) else point


def _part(section: object, key: str, expected: type) -> Any:
    """Return a setting if it has the expected type, or else an empty value of that type."""
    value = section.get(key) if isinstance(section, dict) else None
    return value if isinstance(value, expected) else expected()
