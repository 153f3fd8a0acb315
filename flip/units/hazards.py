"""Finds units that flip can run, but not safely, and words a warning for each.

An example is a timer that repeats a run. The functions query systemd, and so block.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from flip.config import System
from flip.errors import SystemdUnavailable
from flip.hooks.units import Unit
from flip.units.dependencies import STARTERS, STARTS, related
from flip.units.mount_guard import coverage
from flip.units.mounts import lacking_mounts
from flip.units.systemd import ANY_INSTANCE, Systemd

# `STARTS` name the units that a unit starts, and `STARTERS` those that start it.
PROPERTIES = ",".join(
    (
        *STARTERS,
        "LoadState,Type,RemainAfterExit",
        *STARTS,
        "ConsistsOf",
    )
)


def hazards(systemd: Systemd, systems: Sequence[System]) -> list[tuple[str, str]]:
    """Return the system and a warning for each hazard; none if systemd does not answer."""
    try:
        names = (name for system in systems for name in system.units)
        units = systemd.show(names, PROPERTIES)
        return [
            (system.name, text) for system in systems for text in _hazards(systemd, system, units)
        ]
    except SystemdUnavailable:
        return []  # the survey reports it


def _hazards(systemd: Systemd, system: System, units: dict[str, Unit]) -> Iterator[str]:
    installed = [units[name] for name in system.units if units[name]["LoadState"] == "loaded"]
    for unit in installed:
        if unit["Type"] == "oneshot" and unit["RemainAfterExit"] != "yes":
            yield (
                f"{unit.name} does not stay active, so every start counts as failed; set"
                " RemainAfterExit=yes, or list a timer that triggers it"
            )
    if not (system.verify or system.verify_check):
        yield from _unwatched_services(systemd, installed)
    if system.type != "replicate":  # replicas are meant to run on every host
        yield from lacking_mounts(systemd, system)
        yield from _persistent_timers(systemd, installed)
        yield from _unlisted_triggers(installed)
    yield from coverage.guard_warnings(system)


def _unlisted_triggers(units: list[Unit]) -> Iterator[str]:
    """Yield a warning for each trigger that its own service starts, but a release does not stop."""
    released = {name for unit in units for name in (unit["Id"], *unit.parts)}
    for unit in units:
        triggers = set(unit.names("TriggeredBy")).intersection(related(unit, STARTS))
        for trigger in sorted(triggers - released):
            configured = _as_configured(trigger)
            yield (
                f'{unit.name} starts {configured}, which is not in "units", so that can start a'
                " second instance on a former owner; list it before the service"
            )


def _unwatched_services(systemd: Systemd, units: list[Unit]) -> Iterator[str]:
    """Yield a warning for each unlisted service that can keep crashing behind an active socket."""
    listed = {unit["Id"] for unit in units}
    sockets = {
        service: unit.name
        for unit in units
        for service in unit.names("Triggers")
        if unit.name.endswith(".socket") and service not in listed
    }
    for name, service in systemd.show(sockets, "Restart").items():
        if service["Restart"] not in ("", "no"):
            yield (
                f'{sockets[name]} starts {_as_configured(name)}, which is not in "units", so its'
                ' crashes cause no failover; list it after the socket, or test it with "verify"'
            )


def _as_configured(name: str) -> str:
    """Turn the placeholder instance of a template, `ANY_INSTANCE`, back into the template."""
    return name.replace(f"@{ANY_INSTANCE}.", "@.")


def _persistent_timers(systemd: Systemd, units: list[Unit]) -> Iterator[str]:
    """Yield a warning for each timer that catches up on the runs that this host has missed."""
    names = (name for unit in units for name in (unit.name, *unit.parts) if name.endswith(".timer"))
    for name, timer in systemd.show(names, "Persistent,TimersCalendar").items():
        if timer["Persistent"] == "yes" and timer["TimersCalendar"]:
            configured = _as_configured(name)
            yield (
                f"{configured} has Persistent=true, and each host records only its own runs, so a"
                " new owner can repeat a finished run; set Persistent=false under [Timer] with:"
                f" systemctl edit {shlex.quote(configured)}"
            )
