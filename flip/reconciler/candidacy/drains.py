"""Drains: an operator takes a node, or one of its systems, out of service until `flip undrain`.

A drain of the node also covers the systems that are added later. A drain of one system follows that
system's resources to a new name. Both persist across restarts.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec
from msgspec.structs import replace

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.steps import Backlog
from flip.cluster.journal.grant_store import DrainScope
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import System
from flip.config.resources import Resources, origins, resources_by_system, sources
from flip.reconciler.candidacy.eligibility import Eligibility

_log = Logger()


class DrainState(msgspec.Struct, frozen=True):
    """What is drained on a node, with pure transitions.

    :ivar systems: the drained systems. A removed one stays, because it may be added again.
    :ivar node: whether new systems are drained.
    :ivar resources: those of the configured systems, and of the removed ones that are drained.
    """

    systems: frozenset[str] = frozenset()
    node: bool = False
    resources: Resources = {}

    def drained(self, systems: Iterable[str] | None, configured: Iterable[str]) -> DrainState:
        """Return the result of `flip drain`; None stands for the node."""
        if systems is None:
            return replace(self, systems=self.systems.union(configured), node=True)
        return replace(self, systems=self.systems.union(systems))

    def undrained(self, systems: Iterable[str] | None, configured: Iterable[str]) -> DrainState:
        """Return the result of `flip undrain`. A node's drain ends with its last system's."""
        if systems is None:
            return DrainState()
        remaining = self.systems.difference(systems)
        return replace(
            self, systems=remaining, node=self.node and not remaining.isdisjoint(configured)
        )

    def configured(self, resources: Resources) -> DrainState:
        """Return the result of a start or a change, given the resources of the node's systems.

        A system continues itself or, after a rename, split or merger, those whose resources it
        takes. If the drained "web" is renamed to "www", then "www" is drained, and "web" is not.
        """
        predecessors = origins(self.resources, resources)  # by system, those that it continues
        drained = {name for name, former in predecessors.items() if self._covers(name, former)}
        continued = {origin for former in predecessors.values() for origin in former}
        removed = self.systems.difference(resources, continued)
        removed_resources = {name: self.resources[name] for name in removed & self.resources.keys()}
        return DrainState(removed | drained, self.node, {**removed_resources, **resources})

    def _covers(self, name: str, predecessors: list[str]) -> bool:
        """Return whether a system is drained after a change, given those that it continues."""
        if predecessors:
            return not self.systems.isdisjoint(predecessors)
        return name in self.systems or self.node

    def skipped(self, before: Resources, after: Resources) -> DrainState:
        """Return the state to configure if the changes between two configurations are unknown.

        A drained system that is gone without a trace may have become any system that is new.
        """
        predecessors = origins(before, after)
        with_resources = (name for name in predecessors if after[name])
        continued = {origin for name in with_resources for origin in predecessors[name]}
        untraced = self.systems - continued
        had_resources = any(before.get(name) for name in untraced)
        if not had_resources:
            return self
        new = (name for name, former in predecessors.items() if not former)
        return replace(self, systems=self.systems.union(new))


class Drains:
    """Stores this node's drains in the journal, and imposes their exclusions."""

    def __init__(
        self, me: str, eligibility: Eligibility, journal: Journal, backlog: Backlog
    ) -> None:
        self._backlog = backlog
        self._me = me
        self._eligibility = eligibility
        self._journal = journal
        self._systems: Mapping[str, System] = {}

    @property
    def node(self) -> bool:
        """True if the node is drained as a whole."""
        return self._stored().node

    def switch(self, systems: Mapping[str, System], *, skipped: bool = False) -> None:
        """Apply the drains to this node's systems, at the start and after each change.

        :param skipped: whether this node has missed revisions in between.
        """
        before = self._systems
        self._systems = systems
        drain = self._stored()
        if skipped and drain.systems:
            drained_before = drain.systems
            drain = drain.skipped(resources_by_system(before), resources_by_system(systems))
            for name in sorted(drain.systems - drained_before):
                text = (
                    f"{name}: {self._me} is drained, because this system may continue a drained one"
                    f" from revisions that it missed; 'flip undrain {name}' ends that"
                )
                self._note("drained", text, EventDetails(name))
        if self._apply(drain):
            self._journal.durable()  # until then, a start derives the same from the old record

    def foresee(self, systems: Mapping[str, System]) -> frozenset[str]:
        """Return the systems that would be drained after `switch`."""
        drain = self._stored()
        if drain.systems or drain.node:
            drain = drain.configured(resources_by_system(systems))
        return drain.systems

    def escapes(self, systems: Mapping[str, System]) -> dict[str, tuple[str, ...]]:
        """Return, by undrained system, the drained ones whose resources `switch` would give it."""
        drain = self._stored()
        if not drain.systems:
            return {}
        drained = self.foresee(systems)
        undrained = resources_by_system({name: systems[name] for name in systems.keys() - drained})
        return sources(
            {**drain.resources, **resources_by_system(self._systems)}, undrained, drain.systems
        )

    def add(self, systems: Iterable[str] | None) -> None:
        """Drain some systems, or with None the node; wait for `Journal.durable`."""
        before = self._stored()
        after = before.drained(systems, self._systems)
        for name in sorted(after.systems - before.systems):
            self._note("drained", f"{name}: {self._me} is drained", EventDetails(name))
        if after.node and not before.node and not self._systems:
            self._note("drained", f"{self._me} is drained", EventDetails())
        self._apply(after)

    def remove(self, systems: Iterable[str] | None) -> None:
        """Undo `add`; the caller, `Failback.undrain`, reports the individual systems."""
        if self.node and not self._systems:
            self._note("undrained", f"{self._me} is no longer drained", EventDetails())
        self._apply(self._stored().undrained(systems, self._systems))

    def _stored(self) -> DrainState:
        systems = self._journal.drained
        scope = self._journal.drain_scope
        if scope is not None:
            return DrainState(systems, scope.node, scope.resources)
        # Earlier versions, and the copy in the state database, list a drained node's systems.
        return DrainState(systems, node=bool(self._systems) and systems >= self._systems.keys())

    def _apply(self, drain: DrainState) -> bool:
        """Adapt a drain to the systems, record and impose it; return whether the record changed."""
        scope = None
        if drain.systems or drain.node:
            drain = drain.configured(resources_by_system(self._systems))
            scope = DrainScope(drain.node, dict(sorted(drain.resources.items())))
        changed = (drain.systems, scope) != (self._journal.drained, self._journal.drain_scope)
        if changed:
            self._journal.remember_drain(drain.systems, scope)
        self._impose(drain)
        return changed

    def _impose(self, drain: DrainState) -> None:
        """Exclude this node from exactly the drained systems."""
        with self._eligibility.batch():
            for name in self._systems:
                imposed = self._eligibility.has(ExclusionCause.DRAINED, name)
                if name in drain.systems and not imposed:
                    self._eligibility.add(ExclusionCause.DRAINED, (name,))
                elif imposed and name not in drain.systems:
                    self._eligibility.remove(ExclusionCause.DRAINED, name)

    def _note(self, kind: EventKind, text: str, about: EventDetails) -> None:
        def report() -> None:
            _log.info("{text}", text=text)
            self._journal.note_event(kind, text, about)

        self._backlog.add(report)
