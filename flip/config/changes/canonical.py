"""The canonical form of a valid configuration, for comparisons that ignore notation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from flip.config.declarations import TYPES
from flip.config.locations import JsonPath
from flip.config.sections.addresses import normal
from flip.config.sections.points import Written, id_of
from flip.config.validation.partial import PartialDocument, Section, listed

Values = Mapping[str, Any]  # the JSON value of a configuration file


def canonical(file: Values) -> dict[str, Any]:
    """Return a configuration with aliases and equivalent notations normalized."""
    parts = PartialDocument(file)
    result = dict(file)
    if isinstance(key := file.get("key"), list) and len(key) == 1:
        result["key"] = key[0]
    result["servers"] = {id: _server(server) for id, server in parts.servers.items()}
    if "cluster" in file:
        systems = {name: _system(system) for name, system in parts.systems.items()}
        result["cluster"] = {**parts.cluster, "system": systems}
    return result


def equivalent(one: Values, other: Values) -> bool:
    """Return whether two configurations have the same canonical form."""
    return identical(canonical(one), canonical(other))


def identical(one: object, other: object) -> bool:
    """Compare two JSON values; unlike `==`, this distinguishes true from 1."""
    return one == other and _encode(one) == _encode(other)


def is_name_list(path: JsonPath) -> bool:
    """Return whether the value at `path` is a list of names or of data points.

    A list in a hook's `config` is an opaque value, whatever it is called.
    """
    match path:
        case ("servers", _, "systems") | ("cluster", "system", _, "data" | "voters"):
            return True
    return False


def by_name(items: list[Written]) -> dict[str, Written]:
    """Index a list for which `is_name_list` is true."""
    return {id_of(item): item for item in items}


def _server(server: Section) -> dict[str, Any]:
    result = {name: value for name, value in server.items() if name != "system"}
    return result | {"ip": normal(server["ip"]), "systems": sorted(listed(server))}


def _system(system: Section) -> dict[str, Any]:
    result = {**system, "type": TYPES[system["type"]], "data": [*map(_point, system["data"])]}
    if "voters" in system:
        result["voters"] = sorted(system["voters"])
    return result


def _point(written: Written) -> Written:
    is_plain = not isinstance(written, str) and len(written) == 1  # ["x"] or {"id": "x"}
    return id_of(written) if is_plain else written


_encode = msgspec.json.Encoder(order="sorted").encode
