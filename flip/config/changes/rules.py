"""Differences between two configurations, and the rules for changing a running cluster.

During a rollout, some nodes run the new file and others still run the old one. Any quorum under the
old configuration must therefore intersect any quorum under the new one, both for failure votes and
for lease voters.

`obstacles` applies these rules. Two functions describe a change in lines such as "quorum: changed":
`changes` compares two `Config` objects, whose defaults are filled in, and `differences` compares
the JSON values of two files.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import fields
from typing import Any

from flip.config.changes.canonical import Values, by_name, canonical, identical, is_name_list
from flip.config.locations import JsonPath, ValidationIssue, place
from flip.config.resources import exclusive_slots
from flip.config.values import Config, System
from flip.log import few

# For the fields of `Config` and `System` that are not named after their setting: that setting.
NAMES = {"keys": "key", "common_config": "config", "verify_check": "verify"}
DERIVED = {  # fields that are computed, or whose changes are reported separately
    "id", "path", "warnings", "digest", "revision", "homes", "joining", "addressing", "fenced",
    "key_file", "failbacks",
}  # fmt: skip
LISTED = 5  # maximum number of names in one line


def obstacles(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield the reasons why changing from `before` to `after` requires a full cluster restart."""
    yield from own_obstacles(before, after)
    yield from _key_obstacles(before, after)
    quorums = before.quorum, after.quorum
    # If both sides of a partition can have quorum already, there is no guarantee to preserve.
    if not before.two_sided and not _always_intersect(quorums, before.servers, after.servers):
        yield ValidationIssue(
            ("servers",), _split_message(quorums, before.servers, after.servers, "server")
        )
    yield from split_voters(before, after)


def split_voters(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield an error for each exclusive system whose old and new majorities can be disjoint."""
    for name, system in after.systems.items():
        former = before.systems.get(name)
        if former is None or not (former.exclusive and system.exclusive):
            continue
        majorities = len(former.voters) // 2 + 1, len(system.voters) // 2 + 1
        if not _always_intersect(majorities, former.voters, system.voters):
            message = _split_message(majorities, former.voters, system.voters, "voter")
            yield ValidationIssue(("cluster", "system", name, "voters"), message)


def moved_exclusive(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield an error for each exclusive data point that gains a resource from a different one.

    Only a revision can fence the old lease, so nodes must not make such a change one by one.
    """
    old = exclusive_slots(before.systems)
    new = exclusive_slots(after.systems)
    vacated = {slot.resource for slot in old - new}
    moved = sorted({(slot.system, slot.datum) for slot in new - old if slot.resource in vacated})
    for system, datum in moved[:LISTED]:
        message = (
            f"{datum} would have two leases while the nodes reload one by one: remove it on all"
            " nodes, wait for its lease to end, then add it"
        )
        yield ValidationIssue(("cluster", "system", system, "data"), message)


def own_obstacles(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield the reasons why this node cannot apply `after` without a restart."""
    if after.state_dir != before.state_dir:
        message = f"cannot be changed without a restart; the node is using {before.state_dir}"
        yield ValidationIssue(("state_dir",), message)


def counts_otherwise(before: Config, after: Config) -> bool:
    """Return whether votes are counted differently: the quorum, servers or lease voters differ.

    Such a change is safe only once the previous change is active on every node.
    """
    old = before.quorum, before.servers.keys(), _voters_by_system(before)
    new = after.quorum, after.servers.keys(), _voters_by_system(after)
    return old != new


def changes(before: Config, after: Config, leaving: Collection[str] = ()) -> list[str]:
    """Describe the changes from `before` to `after` by setting path, without the values.

    :param leaving: the servers whose own settings are left out.
    """
    # Servers and systems are compared below. A revision's `config_version` is computed.
    skipped = {"servers", "systems"} | ({"config_version"} if after.revision else set())
    lines = _changed_fields((), before, after, skipped)
    lines += _name_changes("servers", before.servers, after.servers)
    for id, server in before.servers.items():
        if id in after.servers and id not in leaving:
            lines += _changed_fields(("servers", id), server, after.servers[id], {"id"})
    lines += _name_changes("cluster.system", before.systems, after.systems)
    for name in sorted(before.systems.keys() & after.systems.keys()):
        lines += _system_changes(name, before.systems[name], after.systems[name])
    return lines


def _system_changes(name: str, old: System, new: System) -> list[str]:
    """Describe the changes within a system that both configurations have."""
    path = ("cluster", "system", name)
    data_place = place((*path, "data"))
    lines = _name_changes(data_place, dict.fromkeys(old.data), dict.fromkeys(new.data))
    skipped = {"name", "data", "special"}  # the data points have their own lines
    skipped.add("config")  # it has this node's overrides; `common_config` is compared instead
    if old.units or new.units:
        skipped |= {"alive", "down"}  # they are derived from `units`
    lines += _changed_fields(path, old, new, skipped)
    if _point_settings(old) != _point_settings(new):
        lines.append(f"{data_place}: changed")
    if set(old.data) == set(new.data) and old.data != new.data:
        lines.append(f"{data_place}: reordered")
    return lines


def differences(before: Values, after: Values, path: JsonPath = ()) -> list[str]:
    """List the differences between two valid files, without values, which may be secret."""
    if not path:  # the outermost call
        before = canonical(before)
        after = canonical(after)
    lines = []
    for name in sorted({**before, **after}):
        old = before.get(name)
        new = after.get(name)
        here = (*path, name)
        if identical(old, new):
            continue
        if isinstance(old, dict) and isinstance(new, dict):
            lines += differences(old, new, here)
        elif is_name_list(here) and old is not None and new is not None:
            name_changes = _name_changes(place(here), by_name(old), by_name(new))
            lines += name_changes or [f"{place(here)}: changed"]
        elif old is None:
            lines.append(f"{place(here)}: added")
        elif new is None:
            lines.append(f"{place(here)}: removed")
        else:
            lines.append(f"{place(here)}: changed")
    return lines


def _key_obstacles(before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield an error unless each configuration can decrypt what the other encrypts."""
    if before.keys[0] in after.keys and after.keys[0] in before.keys:
        return
    message = (
        "nodes with the new key could not communicate with nodes that have the old one; rotate the"
        ' key in three steps, each on all nodes: ["OLD", "NEW"], then ["NEW", "OLD"], then "NEW"'
    )
    yield ValidationIssue(("key",), message)


def _always_intersect(
    quorums: tuple[int, int], before: Iterable[str], after: Iterable[str]
) -> bool:
    """Return whether old and new quorums of the given sizes always intersect."""
    return sum(quorums) > len({*before, *after})


def _split_message(
    quorums: tuple[int, int], before: Collection[str], after: Collection[str], noun: str
) -> str:
    former, new = quorums
    changed = len(set(before) ^ set(after))
    remedy = f"add or remove one {noun} at a time, and apply each step on all nodes"
    if noun == "server" and changed < 2:  # the step is small, so the quorum is too low
        remedy = f"set quorum to at least {len(after) // 2 + 1}, or omit it to use a majority"
    return (
        f"{former} of the old {noun}s and {new} of the new {noun}s could form separate quorums"
        f" (split brain); {remedy}"
    )


def _point_settings(system: System) -> dict[str, object]:
    """Return what the data points specify themselves, which is the same on every server."""
    return {
        id: (point.members, point.prefer, point.own_config) for id, point in system.special.items()
    }


def _voters_by_system(config: Config) -> dict[str, tuple[str, ...]]:
    return {name: system.voters for name, system in config.systems.items() if system.exclusive}


def _name_changes(
    setting: str, before: Mapping[str, object], after: Mapping[str, object]
) -> list[str]:
    """Describe the names that were added and removed."""
    added = [name for name in after if name not in before]
    removed = [name for name in before if name not in after]
    lines = []
    if added:
        lines.append(f"{setting}: {few(added, LISTED)} added")
    if removed:
        lines.append(f"{setting}: {few(removed, LISTED)} removed")
    return lines


def _changed_fields(path: tuple[str, ...], before: Any, after: Any, skipped: set[str]) -> list[str]:
    """Describe the fields that differ between two dataclasses, except those that are skipped."""
    names = (
        NAMES.get(field.name, field.name)
        for field in fields(before)
        if field.name not in skipped | DERIVED
        and getattr(before, field.name) != getattr(after, field.name)
    )
    return [f"{place((*path, name))}: changed" for name in dict.fromkeys(names)]
