"""Differences between two configurations, and the rules for changing a running cluster.

During a rollout, some nodes run the new file and others still run the old one. Any quorum under the
old configuration must therefore intersect any quorum under the new one, both for failure votes and
for lease voters.

`obstacles` applies these rules. Two functions describe a change in lines such as "quorum: 2 -> 3":
`changes` compares two `Config` objects, whose defaults are filled in, and `differences` compares
the JSON values of two files.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from flip.config.changes.canonical import Values, canonical
from flip.config.changes.description import LISTED, describe
from flip.config.changes.effective import effective_settings
from flip.config.locations import JsonPath, ValidationIssue
from flip.config.resources import exclusive_slots
from flip.config.values import Config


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

    Only a revision can record a lease barrier, so nodes must not make such a change one by one.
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
    """Describe the changes from `before` to `after`, with the values that cannot be secret.

    :param leaving: the servers that are left out, because the caller describes them.
    """
    old = effective_settings(before, after)
    new = effective_settings(after, before)
    for settings in (old, new):
        if after.revision:  # its `config_version` is computed
            settings.pop("config_version", None)
        for id in leaving:
            settings["servers"].pop(id, None)
    return describe(old, new)


def differences(before: Values, after: Values, path: JsonPath = ()) -> list[str]:
    """Describe the differences between two valid files, or between their objects at `path`."""
    if path:
        return describe(before, after, path)
    return describe(canonical(before), canonical(after))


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


def _voters_by_system(config: Config) -> dict[str, tuple[str, ...]]:
    return {name: system.voters for name, system in config.systems.items() if system.exclusive}
