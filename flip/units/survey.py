"""Finds the units that a host cannot run, and those that are running. It blocks.

A *survey* is one such reading of the configured units from systemd.
"""

from __future__ import annotations

import getpass
import os
import shlex
from collections.abc import Iterator, Sequence

from flip.base.container import Remedy
from flip.base.unit_names import instance, is_template
from flip.config import System
from flip.errors import SystemdUnavailable
from flip.hooks.guarded_mounts import evictor_of, gate_of, record_of
from flip.hooks.units import RESTART_RULES, STATE, Unit
from flip.units.dependencies import triggered
from flip.units.findings import RestartingUnit, Survey, UnitFault
from flip.units.mount_guard.coverage import blocked_units, installed
from flip.units.systemd import Systemd

PROPERTIES = f"{STATE},{RESTART_RULES},NRestarts,Triggers,Accept"


def survey(systemd: Systemd, systems: Sequence[System], *, permissions: bool) -> Survey:
    """Survey the units of a node's systems, with one query, and more for those that are triggers.

    :param permissions: whether to find what polkit or a mount's guard would refuse.
    """
    names = [name for system in systems for name in system.units]
    guarded = sorted(installed().intersection(names))
    gates = map(gate_of, guarded)
    try:
        units = systemd.show([*names, *gates], PROPERTIES, instances=True)
        faults = {name: fault for name in names if (fault := _load_fault(units[name]))}
        for system in systems:
            loaded = [units[name] for name in system.units if name not in faults]
            faults |= _trigger_faults(systemd, system, loaded)
        if permissions:
            for system in systems:
                faultless = [name for name in system.units if name not in faults]
                faults |= _denials(systemd, system, faultless)
            faults = dict(blocked_units(systemd, systems)) | faults
    except SystemdUnavailable as error:
        fault = UnitFault(f"systemd cannot be queried: {error.details}", str(Remedy.SYSTEMD))
        return Survey(dict.fromkeys(names, fault), running=None)
    running = frozenset(name for name, unit in units.items() if not unit.stopped)
    running |= {evictor_of(mount) for mount in guarded if os.path.exists(record_of(mount))}
    return Survey(faults, running, restarting=_restarting(units))


def _restarting(units: dict[str, Unit]) -> dict[str, RestartingUnit]:
    return {
        name: RestartingUnit(unit["Id"], int(unit["NRestarts"] or 0), unit.active)
        for name, unit in units.items()
        if unit.recycles or unit["Restart"] not in ("", "no")
    }


def _load_fault(unit: Unit) -> UnitFault | None:
    """Return the fault of a unit that systemd cannot load, or None."""
    name = unit.name
    quoted = shlex.quote(name)
    match unit["LoadState"]:
        case "loaded":
            return None
        case "not-found":
            remedy = f"Install it, and run as root: systemctl daemon-reload; flip allow {quoted}"
            return UnitFault(f"{name} is not installed", remedy, absent=True)
        case "masked":
            return UnitFault(
                f"{name} is masked", f"Run as root: systemctl unmask {quoted}", absent=True
            )
    return UnitFault(f"{name} is invalid", f"See: systemd-analyze verify {quoted}", absent=True)


def _trigger_faults(
    systemd: Systemd, system: System, units: list[Unit]
) -> Iterator[tuple[str, UnitFault]]:
    """Yield each timer, socket, path or automount whose unit systemd cannot load.

    systemd refuses to start such a trigger, or fails it when it next fires.
    """
    for unit in filter(triggered, units):
        triggers = [unit]
        if is_template(unit.name):  # each instance may have a file of its own
            names = (instance(unit.name, datum) for datum in system.data)
            triggers = [*systemd.show(names, "Triggers,Accept").values()]
        targets = (target for trigger in triggers for target in triggered(trigger))
        for target in systemd.show(targets, "LoadState").values():
            if fault := _load_fault(target):
                message = f"{unit.name} cannot work, because {fault.message}"
                yield unit.name, UnitFault(message, fault.remedy, absent=True)
                break


def _denials(systemd: Systemd, system: System, names: list[str]) -> Iterator[tuple[str, UnitFault]]:
    """Yield each unit that flip's user may not control, with a fault that names all of them."""

    def allowed(name: str) -> bool:
        """Accept a template if either it or each of the system's instances is allowed."""
        instances = (instance(name, datum) for datum in system.data)
        return systemd.may_control(name) or (
            is_template(name) and all(map(systemd.may_control, instances))
        )

    denied = [name for name in names if not allowed(name)]
    for name in denied:
        message = f"the user {systemd.user or _own_user()} may not control {', '.join(denied)}"
        yield name, UnitFault(message, f"Run as root: flip allow {shlex.join(denied)}")


def _own_user() -> str:
    try:
        return getpass.getuser()
    except KeyError, OSError:  # the user has no name
        return "of flip"
