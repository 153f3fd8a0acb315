"""What the converters of a system's parts share: its instances on each node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from flip.importer.keepalived.reading import Group, Instance
from flip.importer.keepalived.trackers import Tracker
from flip.importer.syntax import Directive


@dataclass(frozen=True, slots=True)
class SystemPlan:
    """An instance, or the instances of a sync group, that will be one system.

    :ivar instances: those of each node that has a file, by node ID. Equal positions belong to
        the same virtual router.
    :ivar assumed: the nodes without a file. They get the settings of the first one that has one.
    :ivar addresses: the address of every node, by ID.
    """

    name: str
    instances: Mapping[str, tuple[Instance, ...]]
    assumed: tuple[str, ...]
    addresses: Mapping[str, str]

    @property
    def everywhere(self) -> dict[str, tuple[Instance, ...]]:
        """The instances of every node of the system, including those without a file."""
        return {**self.instances, **dict.fromkeys(self.assumed, self.model)}

    @property
    def model(self) -> tuple[Instance, ...]:
        """The instances of the first node that has a file."""
        return next(iter(self.instances.values()))

    @property
    def causes(self) -> tuple[Directive, ...]:
        """The lines that stand for the system in the report."""
        return tuple((own[0].group or own[0]).directive for own in self.instances.values())

    def owners(self, node: str) -> tuple[Instance | Group, ...]:
        """Return a node's instances, followed by their sync group if they have one."""
        own = self.everywhere[node]
        return (*own, own[0].group) if own[0].group else own

    def trackers(self, node: str) -> Iterator[Tracker]:
        """Yield all that a node tracks for the system."""
        for owner in self.owners(node):
            yield from owner.trackers
