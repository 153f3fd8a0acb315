"""Keeps this node from acquiring a resource that it has yet to release under a different name.

A change can move a resource into or out of a group, or to a different system. The recorded data
point is released with its recorded members. Until then, no data point that has one of those
resources may be acquired, because that `down` would remove it again. Nor is a service cleaned
up under its new name, because only that `down` knows what must stop first.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from flip.base.points import Point
from flip.cluster.journal.store import Held
from flip.cluster.membership.member import Claims
from flip.cluster.wire.claims import Phase
from flip.config.resources import resource_of, slots, unit_resource
from flip.process.programs.call import Hook
from flip.reconciler.changes.orphaned import OrphanedResources
from flip.reconciler.changes.waiting_points import WaitingPoints
from flip.reconciler.local.replacements import Hooks
from flip.reconciler.per_system.system import SystemReconciler


class Overlap:
    """Blocks data points that overlap unreleased ones from an earlier configuration.

    `remember` builds the waits at the start, and `switch` after a change. `mark` ends those whose
    record has been released. It finds these in the `dropped` lists of the reconcilers and orphans,
    so `note_releases` must run before a reconciler clears its list. A reconciler's `overlapped` has
    its data points that wait.

    :param systems: the reconcilers, by system.
    :param hooks: the hooks, by system and event.
    """

    def __init__(
        self, systems: Mapping[str, SystemReconciler], orphaned: OrphanedResources, hooks: Hooks
    ) -> None:
        self._systems = systems
        self._orphaned = orphaned
        self._hooks = hooks
        self._waiting: WaitingPoints[Point] = WaitingPoints()
        self._released: set[Point] = set()  # since the last call of `mark`
        self._examined = False  # whether `mark` has seen all waiting data points
        self._groups: list[Held] = []  # as recorded, possibly under an earlier configuration

    def remember(self, held: Iterable[Held]) -> dict[str, list[Held]]:
        """Register the journal's records; those that are no longer configured become orphans.

        :returns: the records that are still configured, by system.
        """
        configured: dict[str, list[Held]] = {name: [] for name in self._systems}
        orphans = []
        for record in held:
            reconciler = self._systems.get(record.system)
            if reconciler is not None and record.datum in reconciler.points:
                configured[record.system].append(record)
            else:
                orphans.append(record)
        self._orphaned.remember(orphans)
        kept = [record for records in configured.values() for record in records]
        self._build_waits([*orphans, *kept])
        return configured

    def _build_waits(self, recorded: Sequence[Held]) -> None:
        """Make each data point wait for the departed records that have one of its resources."""
        self._examined = False
        self._groups = [held for held in recorded if held.members != (held.datum,)]
        formers = self._departed_by_resource(recorded)
        if not formers:
            return
        for name, reconciler in self._systems.items():
            for slot in slots(reconciler.system):
                for held in formers.get(slot.resource, ()):
                    if self._would_undo(held, name, slot.datum):
                        former = held.system, held.datum
                        self._waiting.add((name, slot.datum), former)
                        reconciler.overlapped.add(slot.datum)

    def _departed_by_resource(self, recorded: Sequence[Held]) -> dict[str, list[Held]]:
        """Return the records that have departed, by each of their members and units."""
        formers: dict[str, list[Held]] = {}
        for held in filter(self._has_departed, recorded):
            for member in held.members:
                formers.setdefault(resource_of(member), []).append(held)
            for unit in Hook.of_record(held.down).units:
                formers.setdefault(unit_resource(unit, held.datum), []).append(held)
        return formers

    def _has_departed(self, held: Held) -> bool:
        """Return whether a record no longer stands for a configured data point and its members."""
        if (held.system, held.datum) in self._orphaned:
            return True
        reconciler = self._systems[held.system]
        if held.datum not in reconciler.points:
            return True
        members, _ = reconciler.configured(held.datum)
        if members != held.members:
            return True
        return not set(Hook.of_record(held.down).units) <= set(reconciler.system.units)

    def _would_undo(self, held: Held, system: str, datum: str) -> bool:
        """Return whether a record's release could follow, and undo, a data point's acquisition."""
        if (held.system, held.datum) == (system, datum):
            # One data point's hooks run in order, but an orphan is released independently of them.
            return (system, datum) in self._orphaned
        if held.system == system:
            return True
        # The built-in provider knows which system has an address, and removes it only for that one.
        hooks = self._hooks[system]["down"], Hook.of_record(held.down)
        return not all(hook.program.provided for hook in hooks)

    def switch(self, hooks: Hooks) -> None:
        """Recompute the overlaps after the reconcilers have applied a new configuration."""
        self._hooks = hooks
        self._waiting = WaitingPoints()
        for reconciler in self._systems.values():
            reconciler.overlapped.clear()
        outdated = (
            holding.outdated
            for reconciler in self._systems.values()
            for holding in reconciler.holdings.values()
            if holding.outdated is not None
        )
        self._build_waits([*self._orphaned.left(), *outdated])

    def with_members(self, claims: dict[str, Mapping[str, Phase]]) -> Claims:
        """Add unsure claims on the members of former groups, which a peer may never have known."""
        self._groups = [  # forget those that have been released
            group for group in self._groups if self._is_left((group.system, group.datum))
        ]
        members: dict[str, dict[str, Phase]] = {}
        for held in self._groups:
            if held.datum in claims.get(held.system, ()):
                members.setdefault(held.system, {}).update(
                    dict.fromkeys(held.members, Phase.UNSURE)
                )
        # A real claim on a member prevails over the unsure one.
        return claims | {name: {**unsure, **claims[name]} for name, unsure in members.items()}

    def concerns(self, system: str) -> bool:
        """Return whether any data point of a system may be blocked."""
        return self._waiting.concerns(system)

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point is blocked, or None if it is not."""
        for former in self._waiting.formers((system, datum)):
            if self._is_left(former):
                _, former_datum = former
                return f"this node must first release {former_datum} from an earlier configuration"
        return None

    def note_releases(self) -> None:
        """Note the dropped claims for the next `mark`, before the reconcilers forget them."""
        for name, reconciler in self._systems.items():
            self._released.update((name, datum) for datum in reconciler.dropped)
        self._released.update(self._orphaned.dropped)
        self._orphaned.dropped.clear()

    def mark(self) -> None:
        """Queue the data points that are no longer blocked for a decision."""
        self.note_releases()
        due = self._waiting.dependents(self._released) if self._examined else list(self._waiting)
        self._released.clear()
        self._examined = True
        for system, datum in due:
            if self.obstacle(system, datum) is None:
                self._waiting.remove((system, datum))
                self._systems[system].overlapped.discard(datum)
                self._systems[system].mark((datum,))

    def _is_left(self, former: Point) -> bool:
        """Return whether a data point of an earlier configuration has yet to be released."""
        system, datum = former
        reconciler = self._systems.get(system)
        holding = None if reconciler is None else reconciler.holdings.get(datum)
        outdated = holding is not None and holding.outdated is not None
        return outdated or former in self._orphaned
