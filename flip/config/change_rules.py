"""One configuration after another on a cluster that runs: what changes, and what may not.

While a file is rolled out some nodes go by it, and some by the one before. Whatever both count,
votes or voters, two groups that do not meet must never both be enough.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import fields
from typing import Any

from flip.config.canonical import Values, by_name, canonical, identical, is_name_list
from flip.config.locations import JsonPath, ValidationIssue, place
from flip.config.resources import exclusive_slots
from flip.config.values import Config
from flip.log import few

NAMES = {"keys": "key", "special": "data"}  # of settings, where a configuration has another
DERIVED = {  # or told apart from the rest
    "id", "path", "warnings", "digest", "revision", "homes", "joining", "addressing", "fenced",
    "key_file",
}  # fmt: skip
LISTED = 5  # data points in one line


def obstacles(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """What keeps `after` from following `before` without a restart of all nodes."""
    yield from own_obstacles(before, after)
    yield from _keys(before, after)
    quorums = before.quorum, after.quorum
    if not before.two_sided and not _meet(quorums, before.servers, after.servers):
        yield ValidationIssue(
            ("servers",), _split(quorums, before.servers, after.servers, "server")
        )
    yield from split_voters(before, after)


def split_voters(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Exclusive systems of which the voters before and after could each grant the same."""
    for name, system in after.systems.items():
        former = before.systems.get(name)
        if former is None or not (former.exclusive and system.exclusive):
            continue
        majorities = len(former.voters) // 2 + 1, len(system.voters) // 2 + 1
        if not _meet(majorities, former.voters, system.voters):
            message = _split(majorities, former.voters, system.voters, "voter")
            yield ValidationIssue(("cluster", "system", name, "voters"), message)


def moved_exclusive(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield the exclusive data points that gain a resource from a different one.

    Only a revision can fence the old lease, so nodes must not make such a change one by one.
    """
    old, new = exclusive_slots(before.systems), exclusive_slots(after.systems)
    left = {one.resource for one in old - new}
    moved = sorted({(one.system, one.datum) for one in new - old if one.resource in left})
    for system, datum in moved[:LISTED]:
        message = (
            f"{datum} would have two leases while the nodes reload one by one: remove it on all"
            " nodes, wait for its lease to end, then add it"
        )
        yield ValidationIssue(("cluster", "system", system, "data"), message)


def own_obstacles(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """What keeps a node from it without a restart, whatever others go by."""
    if after.state_dir != before.state_dir:
        message = f"a node keeps its state directory ({before.state_dir}) until it is restarted"
        yield ValidationIssue(("state_dir",), message)


def counts_otherwise(before: Config, after: Config) -> bool:
    """Whether other votes decide: then the change before must be in force everywhere."""
    return (before.quorum, before.servers.keys(), _voters(before)) != (
        after.quorum,
        after.servers.keys(),
        _voters(after),
    )


def changes(before: Config, after: Config) -> list[str]:
    """What is new in `after`: settings by their places, without their values."""
    told = {"servers", "systems"} | ({"config_version"} if after.revision else set())
    found = _settings((), before, after, told)
    found += _named("servers", before.servers, after.servers)
    for id, server in before.servers.items():
        if id in after.servers:
            found += _settings(("servers", id), server, after.servers[id], {"id"})
    found += _named("cluster.system", before.systems, after.systems)
    for name in sorted(before.systems.keys() & after.systems.keys()):
        path, old, new = ("cluster", "system", name), before.systems[name], after.systems[name]
        found += _named(place((*path, "data")), dict.fromkeys(old.data), dict.fromkeys(new.data))
        found += _settings(path, old, new, {"name", "data"})
        if set(old.data) == set(new.data) and old.data != new.data:
            found.append(f"{place((*path, 'data'))}: in another order")
    return found


def differences(before: Values, after: Values, path: JsonPath = ()) -> list[str]:
    """List the differences between two valid files, without values, which may be secret."""
    if not path:
        before, after = canonical(before), canonical(after)
    found = []
    for name in sorted({**before, **after}):
        old, new, here = before.get(name), after.get(name), (*path, name)
        if identical(old, new):
            continue
        if isinstance(old, dict) and isinstance(new, dict):
            found += differences(old, new, here)
        elif is_name_list(here) and old is not None and new is not None:
            found += _named(place(here), by_name(old), by_name(new)) or [f"{place(here)}: changed"]
        else:
            change = "added" if old is None else "removed" if new is None else "changed"
            found.append(f"{place(here)}: {change}")
    return found


def _keys(before: Config, after: Config) -> Iterator[ValidationIssue]:
    if before.keys[0] in after.keys and after.keys[0] in before.keys:
        return
    message = (
        "nodes with this key and nodes with the one before would not hear each other: have all"
        ' nodes take ["OLD", "NEW"] first, then ["NEW", "OLD"], then "NEW"'
    )
    yield ValidationIssue(("key",), message)


def _meet(enough: tuple[int, int], before: Iterable[str], after: Iterable[str]) -> bool:
    """Whether so many of the former and so many of the new ones have somebody in common."""
    return sum(enough) > len({*before, *after})


def _split(
    enough: tuple[int, int], before: Collection[str], after: Collection[str], what: str
) -> str:
    former, new = enough
    changed = len(set(before) ^ set(after))
    cure = f"add or remove one {what} at a time, on all nodes"
    if what == "server" and changed < 2:
        cure = f"the quorum has to be {len(after) // 2 + 1} or more; without the setting it is"
    return (
        f"{former} of the {what}s before and {new} of these could each decide without the other:"
        f" {cure}"
    )


def _voters(config: Config) -> dict[str, tuple[str, ...]]:
    return {name: system.voters for name, system in config.systems.items() if system.exclusive}


def _named(what: str, before: Mapping[str, object], after: Mapping[str, object]) -> list[str]:
    """Which ones there are more, and which less."""
    added = [name for name in after if name not in before]
    removed = [name for name in before if name not in after]
    found = []
    if added:
        found.append(f"{what}: {few(added, LISTED)} added")
    if removed:
        found.append(f"{what}: {few(removed, LISTED)} removed")
    return found


def _settings(path: tuple[str, ...], before: Any, after: Any, told: set[str]) -> list[str]:
    """The settings of one part of the file that have another value."""
    return [
        f"{place((*path, NAMES.get(one.name, one.name)))}: changed"
        for one in fields(before)
        if one.name not in told | DERIVED and getattr(before, one.name) != getattr(after, one.name)
    ]
