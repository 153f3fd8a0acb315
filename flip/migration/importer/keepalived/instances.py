"""The instances and sync groups of one node, as keepalived runs them.

`flip.migration.importer.keepalived.reading` creates these values, and the conversion reads them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from flip.migration.importer.keepalived.link_delays import LinkDelay
from flip.migration.importer.keepalived.resources import InstanceLink, VirtualAddress
from flip.migration.importer.keepalived.routing import VirtualRoute
from flip.migration.importer.keepalived.trackers import Command, Tracker
from flip.migration.importer.syntax import Directive

OWNER = 255  # the priority of the owner of an address, which nothing lowers
DEFAULT_PRIORITY = 100
MISSED_ADVERTS = 3  # after which a backup takes over


@dataclass(frozen=True, eq=False)
class Group:
    """A `vrrp_sync_group`.

    :ivar member_weights: whether the weights of its instances count.
    """

    directive: Directive
    name: str
    members: Mapping[str, Directive]
    trackers: tuple[Tracker, ...]
    commands: Mapping[str, Command]
    member_weights: bool

    @cached_property
    def checks(self) -> Mapping[str, list[object]]:
        """The checks of its trackers, by name."""
        by_name: dict[str, list[object]] = {}
        for tracker in self.trackers:
            by_name.setdefault(tracker.name, []).append(tracker.check)
        return by_name

    @cached_property
    def unweighted_scripts(self) -> frozenset[str]:
        """The names of the scripts whose first result its instances wait for."""
        return frozenset(
            tracker.name for tracker in self.trackers if tracker.command and not tracker.weight
        )


@dataclass(frozen=True, slots=True)
class Election:
    """How an instance becomes master.

    :ivar master: whether its initial state is MASTER.
    :ivar delay: the seconds before it preempts; None if it never does.
    :ivar interval: the seconds between its advertisements.
    :ivar missed: the number of missed advertisements after which it takes over.
    :ivar dialect: what must be equal for a node to accept the advertisements of another.
    """

    priority: int
    master: bool
    delay: float | None
    interval: float
    missed: int
    dialect: tuple[object, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True, eq=False)
class Instance:
    """A `vrrp_instance` on one node.

    :ivar source: the node's own address and its line, if the instance names it.
    :ivar peers: the line of each unicast peer, by address.
    :ivar routes: its routes and rules, by the name of flip's setting.
    :ivar announce: the value of flip's setting; empty for the default.
    :ivar commands: its notify scripts, by keyword.
    :ivar delays: those of its node, by interface.
    """

    directive: Directive
    name: str
    link: InstanceLink
    election: Election
    source: tuple[str, Directive] | None
    peers: Mapping[str, Directive]
    addresses: Mapping[str, VirtualAddress]
    routes: Mapping[str, tuple[VirtualRoute, ...]]
    announce: Mapping[str, int]
    trackers: tuple[Tracker, ...]
    commands: Mapping[str, Command]
    group: Group | None = None
    delays: Mapping[str, LinkDelay] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class NodeFile:
    """The configuration of one node.

    :ivar host: its ID in the `@ID` lines of the file, if there are any.
    :ivar realtime: its real-time priority, or 0.
    """

    path: str
    host: str | None
    router_id: str | None = None
    realtime: int = 0
    instances: list[Instance] = field(default_factory=list)

    def __str__(self) -> str:
        return self.path if self.host is None else f"{self.path} as @{self.host}"
