"""Converts keepalived's notify scripts to a system's `keepalived_notify` setting.

The setting is a list of entries. Each has the scripts of one instance or sync group, for the nodes
on which they are the same and for one user.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from flip.config.sections.keepalived_notify import PROGRAMS, SETTING

DIRECTIVES = PROGRAMS  # the directives that `settings` converts

_Programs = tuple[tuple[str, tuple[str, ...]], ...]  # pairs of a directive and its argument list

# The differences to report for a system with notify scripts, as the topic and text of a note.
DIFFERENCES = (
    (
        "timing of notify scripts",
        "The scripts of a transition start when those of the previous one have exited, and are"
        " terminated after 30 s. keepalived neither waits for them nor limits them. Start a"
        " daemon through systemctl, not in the foreground.",
    ),
    (
        "states in notify scripts",
        "MASTER can follow BACKUP without a pause, and BACKUP comes first even with priority 255."
        " flip restores a deleted VIP without a transition; keepalived reports BACKUP and MASTER.",
    ),
    (
        "priority in notify scripts",
        "The priority that 'notify' receives is the configured one; weights do not change it.",
    ),
    (
        "files of notify scripts",
        "The scripts inherit flip's umask instead of keepalived's 0177, so other users may be able"
        " to read the files that they create.",
    ),
)


@dataclass(frozen=True, slots=True)
class Scripts:
    """The notify scripts of one instance or sync group.

    :ivar commands: the argument lists, by node ID and directive. It has every node that runs the
        instance or group, with or without scripts.
    :ivar priorities: an instance's priority, by node ID.
    :ivar users: the users that the commands keep, by node ID and directive.
    """

    name: str
    commands: Mapping[str, Mapping[str, Sequence[str]]]
    priorities: Mapping[str, int] = field(default_factory=dict)
    group: bool = False
    users: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


def settings(parts: Iterable[Scripts], servers: Iterable[str] = ()) -> dict[str, Any]:
    """Return the settings that run the scripts of a system's instances and sync group.

    :param servers: the servers of the system, if `parts` may not name all of them.
    """
    parts = list(parts)
    all_nodes = {*servers, *(node for part in parts for node in part.commands)}
    entries = [entry for part in parts for entry in _entries(part, all_nodes)]
    return {SETTING: entries} if entries else {}


def _entries(part: Scripts, all_nodes: set[str]) -> Iterator[dict[str, Any]]:
    """Yield one entry for each user, and each set of nodes that have the same scripts."""
    for (user, programs), nodes in _nodes_by_programs(part).items():
        entry: dict[str, Any] = {"name": part.name}
        if part.group:
            entry["type"] = "group"
        if set(nodes) != all_nodes:
            entry["servers"] = nodes
        priorities = {node: part.priorities[node] for node in nodes if node in part.priorities}
        receives_priority = not part.group and "notify" in dict(programs)
        if priorities and receives_priority:
            entry["priority"] = priorities
        if user is not None:
            entry["user"] = user
        yield entry | {name: list(words) for name, words in programs}


def _nodes_by_programs(part: Scripts) -> dict[tuple[str | None, _Programs], list[str]]:
    """Return the nodes that run the same programs as the same user; None is flip's user."""
    nodes: dict[tuple[str | None, _Programs], list[str]] = {}
    for node, commands in part.commands.items():
        node_users = part.users.get(node, {})
        users = {name: node_users.get(name) for name in PROGRAMS if commands.get(name)}
        for user in dict.fromkeys(users.values()):
            programs = tuple((name, tuple(commands[name])) for name in users if users[name] == user)
            nodes.setdefault((user, programs), []).append(node)
    return nodes
