"""Follows the dependencies by which one unit starts or stops another. It blocks."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from flip.hooks.units import Unit
from flip.units.systemd import Systemd

# The properties that list the units which a unit starts.
STARTS = ("Wants", "Requires", "Upholds", "BindsTo", "Triggers")
# Their reverses, which list the units that start it.
STARTERS = ("WantedBy", "RequiredBy", "UpheldBy", "BoundBy", "TriggeredBy")
# The properties that list the units which systemd stops together with a unit.
STOPS = ("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo")
# The targets that count as the boot.
BOOT = frozenset(("sysinit.target", "basic.target", "multi-user.target", "graphical.target"))


def related(unit: Unit, kinds: Iterable[str]) -> list[str]:
    """Return the units that some of a unit's dependency properties list."""
    return [name for kind in kinds for name in unit.names(kind)]


def boot_starter(systemd: Systemd, unit: Unit, ignored: Collection[str] = ()) -> str | None:
    """Return the unit that starts this one at boot, whether by a link or by a generator.

    :param unit: must have the properties in `STARTERS`.
    :param ignored: the units through which a start does not count.
    """
    seen = {unit.name, *ignored}
    # A breadth-first search. It maps each unit to the direct starter through which it was reached.
    frontier = {name: name for name in related(unit, STARTERS)}
    while True:
        pending = {name: direct for name, direct in frontier.items() if name not in seen}
        if not pending:
            return None
        if boot_targets := BOOT.intersection(pending):
            return pending[min(boot_targets)]
        seen.update(pending)
        frontier = {
            starter: pending[name]
            for name, started in systemd.show(pending, ",".join(STARTERS)).items()
            for starter in related(started, STARTERS)
        }


def pulled_in(systemd: Systemd, units: Collection[Unit]) -> dict[str, str]:
    """Return the other units that these start, even indirectly, each with one that starts it.

    Nearly every unit requires a target of the boot, so those are not followed.

    :param units: must have the properties in `STARTS`.
    """
    ignored = BOOT.union(unit.name for unit in units)
    started_by: dict[str, str] = {}
    while units:
        newly_started = {
            name: unit.name
            for unit in units
            for name in related(unit, STARTS)
            if name not in ignored and name not in started_by
        }
        started_by |= newly_started
        units = systemd.show(newly_started, ",".join(STARTS)).values()
    return started_by


def stopped_with(systemd: Systemd, names: Collection[str]) -> dict[str, frozenset[str]]:
    """Return, for each unit, all names of itself and of the units that would stop with it.

    Besides what systemd stops, flip stops the units that a socket, timer or path triggers.
    """
    properties = ",".join(("Names", "Triggers", *STOPS))
    known = systemd.show(names, properties)
    affected = {}
    for name in names:
        reached: set[str] = set()
        pending = {name, *known[name].names("Triggers")}
        while pending:
            known |= systemd.show(sorted(pending - known.keys()), properties)
            reached |= pending
            pending = {other for unit in pending for other in related(known[unit], STOPS)} - reached
        aliases = (alias for unit in reached for alias in known[unit].names("Names"))
        affected[name] = frozenset(reached.union(aliases))
    return affected


def triggered(unit: Unit) -> list[str]:
    """Return the units that a timer, socket, path or automount starts.

    :param unit: must have the properties `Triggers` and `Accept`.
    """
    if unit["Accept"] == "yes":  # one instance per connection
        stem = unit["Id"].partition("@")[0].removesuffix(".socket")
        return [f"{stem}@.service"]
    return unit.names("Triggers")
