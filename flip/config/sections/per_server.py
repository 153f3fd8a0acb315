"""The settings that single out servers: their `config` overrides, and a system's `order`.

A system's `config` is merged from *layers*, each of which overrides the previous ones:
`cluster.config`, the system's `config`, the server's `config`, and the server's `system_config` for
that system.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, NamedTuple

from flip.config.declarations import TYPES
from flip.config.locations import JsonPath, ValidationIssue, shown, unknown_name
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Config


class MergedConfig(NamedTuple):
    """A system's `config` with all of its layers merged, except those of the data points.

    :ivar places: the JSON path of the value in effect, by key.
    :ivar server: the server whose overrides are included, or None.
    """

    values: dict[str, Any]
    places: dict[str, JsonPath]
    server: str | None


def merged(parts: PartialDocument, name: str, id: str | None = None) -> MergedConfig:
    """Merge the `config` of the system `name`, with the overrides of server `id` if it lists it."""
    layers: list[tuple[JsonPath, Section]] = [
        (("cluster", "config"), parts.cluster.get("config", {})),
        (("cluster", "system", name, "config"), parts.systems[name].get("config", {})),
    ]
    if id is not None and parts.lists(id, name):
        layers += overrides(parts, name, id)
    return MergedConfig(
        {key: value for _, layer in layers for key, value in layer.items()},
        {key: (*path, key) for path, layer in layers for key in layer},
        id,
    )


def overrides(parts: PartialDocument, name: str, id: str) -> list[tuple[JsonPath, Section]]:
    """Return the path and value of a server's two layers for a system, lowest precedence first."""
    server = parts.servers[id]
    return [
        (("servers", id, "config"), server.get("config", {})),
        (("servers", id, "system_config", name), server.get("system_config", {}).get(name, {})),
    ]


def local_path(config: Config, name: str, key: str) -> JsonPath:
    """Return the path of this node's override of a system's parameter, or else the system's."""
    if key in config.me.system_config.get(name, ()):
        return "servers", config.id, "system_config", name, key
    if key in config.me.config:
        return "servers", config.id, "config", key
    return "cluster", "system", name, "config", key


def variants(parts: PartialDocument, name: str) -> Iterator[MergedConfig]:
    """Yield a system's `config` without overrides, then with each distinct set of overrides."""
    yield merged(parts, name)
    seen: set[str] = set()
    for id in parts.servers:
        layers = [layer for _, layer in overrides(parts, name, id)]
        if not any(layers) or not parts.lists(id, name):
            continue
        text = json.dumps(layers)
        if text not in seen:
            seen.add(text)
            yield merged(parts, name, id)


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each override or order that names the wrong system or server."""
    yield from _system_config(parts)
    yield from _order(parts)


def unlisted(
    parts: PartialDocument, path: JsonPath, name: str, id: str, otherwise: str
) -> Iterator[ValidationIssue]:
    """Yield an error at `path` if server `id` cannot serve the system `name`.

    :param otherwise: the remedy besides adding the system to the server.
    """
    if parts.servers and id not in parts.servers:
        yield unknown_name(path, "server", id, parts.servers)
    elif parts.knows_lists and not parts.lists(id, name):
        message = (
            f"server {shown(id)} does not list the system {shown(name)}; add it to that"
            f" server's systems, or {otherwise}"
        )
        yield ValidationIssue(path, message)


def _system_config(parts: PartialDocument) -> Iterator[ValidationIssue]:
    for id, server in parts.servers.items():
        for name in server.get("system_config", ()):
            path = ("servers", id, "system_config", name)
            if parts.knows_systems and name not in parts.systems:
                yield unknown_name(path, "system", name, parts.systems)
            else:
                yield from unlisted(parts, path, name, id, "remove this entry")


def _order(parts: PartialDocument) -> Iterator[ValidationIssue]:
    for name, system in parts.systems.items():
        path = ("cluster", "system", name, "order")
        if "order" in system and TYPES.get(system.get("type", "")) == "replicate":
            message = "has no effect in a replicate system, which runs on every server; remove it"
            yield ValidationIssue(path, message)
            continue
        for at, id in enumerate(system.get("order", ())):
            yield from unlisted(parts, (*path, at), name, id, "remove it from the order")
