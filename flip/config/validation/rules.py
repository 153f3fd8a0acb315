"""Validation rules that the JSON schema cannot express, mostly between settings.

`faults` runs on a `PartialDocument`, from which invalid values have been removed. It skips a rule
whose input is in `parts.lost`, so that one mistake is reported only once.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from flip.config.declarations import KEYS
from flip.config.locations import JsonPath, ValidationIssue, not_a_system, shown, unknown_name
from flip.config.sections.per_server import variants
from flip.config.validation.partial import PartialDocument, listed

MAX_NAME = 64  # bytes; several names must fit in a 512-byte packet
MAX_ARGUMENT = 100_000  # bytes; Linux limits a single program argument to 131,072

Rule = Callable[[PartialDocument], Iterator[ValidationIssue]]


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors found by all rules in this module."""
    for rule in RULES:
        yield from rule(parts)


def key_given(parts: PartialDocument) -> Iterator[ValidationIssue]:
    if not any(name in parts.top or (name,) in parts.lost for name in ("key", "key_file")):
        yield ValidationIssue(("key",), f'missing; expected {KEYS["description"]}, or "key_file"')


def ports_explicit(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Require `port`, because 0.5.0 rejects a revision without it.

    Reading a file adds the default, so this applies only to settings from other sources.
    """
    for id, server in parts.servers.items():
        path = ("servers", id, "port")
        is_reported = path in parts.lost or ("servers", id) in parts.lost
        if "port" not in server and not is_reported:
            yield ValidationIssue(path, "missing; only a configuration file can omit it")


def quorum_in_range(parts: PartialDocument) -> Iterator[ValidationIssue]:
    quorum = parts.top.get("quorum")
    count = len(parts.servers)
    if quorum is not None and count and quorum > count:
        message = f"expected at most {count}, the number of servers, not {quorum}"
        yield ValidationIssue(("quorum",), message)


def names_fit_packets(parts: PartialDocument) -> Iterator[ValidationIssue]:
    names_by_path = {("servers",): parts.servers, ("cluster", "system"): parts.systems}
    for above, names in names_by_path.items():
        for name in names:
            size = len(name.encode())
            # The schema reports a name that has too many characters.
            if len(name) <= MAX_NAME < size:
                message = f"the name is {size} bytes long in UTF-8; the limit is {MAX_NAME}"
                yield ValidationIssue((*above, name), message)


def one_list_of_systems(parts: PartialDocument) -> Iterator[ValidationIssue]:
    for id, server in parts.servers.items():
        if "system" in server and "systems" in server:
            message = 'an alias of "systems", which is also set; remove one of them'
            yield ValidationIssue(("servers", id, "system"), message)


def systems_known(parts: PartialDocument) -> Iterator[ValidationIssue]:
    systems = parts.systems
    if not parts.knows_systems:
        return
    for id, server in parts.servers.items():
        for key in ("systems", "system"):
            for at, name in enumerate(server.get(key, ())):
                if name not in systems:
                    issue = unknown_name(("servers", id, key, at), "system", name, systems)
                    is_node = name in parts.servers
                    yield issue._replace(message=not_a_system(name)) if is_node else issue


def systems_used(parts: PartialDocument) -> Iterator[ValidationIssue]:
    if not parts.knows_lists:
        return
    used: set[str] = set()
    for server in parts.servers.values():
        used.update(server.get("systems", ()), server.get("system", ()))
    for name in parts.systems:
        if name not in used:
            message = 'no server lists this system; add it to the "systems" of at least one server'
            yield ValidationIssue(("cluster", "system", name), message)


def systems_given(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Require `cluster`, except in a join file: two or more servers that list no systems."""
    if "cluster" in parts.top or ("cluster",) in parts.lost:
        return
    if len(parts.servers) < 2 or any(map(listed, parts.servers.values())):
        yield ValidationIssue(("cluster",), "missing; expected an object with the systems")


def config_fits_argument(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Require that each merged `config` fits in the one argument in which hooks receive it."""
    for name, system in parts.systems.items():
        path = ("cluster", "system", name)
        point_configs = [
            ((*path, "data", at, "config"), written["config"])
            for at, written in enumerate(system.get("data", ()))
            if isinstance(written, Mapping) and "config" in written
        ]
        for config, _, id in variants(parts, name):
            server = "" if id is None else f" and the overrides of server {shown(id)}"
            issues = [*_fits(config, (*path, "config"), f"cluster.config{server}")]
            for where, values in point_configs:
                issues += _fits(config | values, where, f"the system's config{server}")
            yield from issues
            if issues:  # the other servers would repeat them
                break


def _fits(config: Mapping[str, Any], path: JsonPath, base: str) -> Iterator[ValidationIssue]:
    size = len(json.dumps(config))
    if size > MAX_ARGUMENT:
        message = (
            f"is {size} bytes of JSON when merged with {base}, but at most {MAX_ARGUMENT} can be"
            " passed to a hook; move large values to a file and pass its path"
        )
        yield ValidationIssue(path, message)


RULES: tuple[Rule, ...] = (
    key_given,
    ports_explicit,
    quorum_in_range,
    names_fit_packets,
    one_list_of_systems,
    systems_known,
    systems_used,
    systems_given,
    config_fits_argument,
)
