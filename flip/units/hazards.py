"""Finds units that flip can run, but not safely, and words a warning for each.

An example is a timer that repeats a run. The functions query systemd, and so block.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from flip.config import System
from flip.errors import SystemdUnavailable
from flip.hooks.units import Unit
from flip.units.mount_guard import coverage
from flip.units.mounts import lacking_mounts
from flip.units.systemd import Systemd, as_configured

PROPERTIES = "LoadState,Type,RemainAfterExit,ConsistsOf"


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
    if system.type != "replicate":  # replicas are meant to run on every host
        yield from lacking_mounts(systemd, system)
        yield from _persistent_timers(systemd, installed)
    yield from coverage.guard_warnings(system)


def _persistent_timers(systemd: Systemd, units: list[Unit]) -> Iterator[str]:
    """Yield a warning for each timer that catches up on the runs that this host has missed."""
    names = (name for unit in units for name in (unit.name, *unit.parts) if name.endswith(".timer"))
    for name, timer in systemd.show(names, "Persistent,TimersCalendar").items():
        if timer["Persistent"] == "yes" and timer["TimersCalendar"]:
            configured = as_configured(name)
            yield (
                f"{configured} has Persistent=true, and each host records only its own runs, so a"
                " new owner can repeat a finished run; set Persistent=false under [Timer] with:"
                f" systemctl edit {shlex.quote(configured)}"
            )
