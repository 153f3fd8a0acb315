"""Finds units that flip can run, but not safely, and words a warning for each.

An example is a timer that repeats a run. The functions query systemd, and so block.
"""

from __future__ import annotations

import math
import re
import shlex
from collections.abc import Iterator, Sequence
from itertools import filterfalse

from flip.base.unit_names import instance, is_template
from flip.config import System
from flip.config.sections.exclusive import hook_timeout_advice
from flip.errors import SystemdUnavailable
from flip.hooks.guarded_mounts import is_helper
from flip.hooks.units import Unit
from flip.units.dependencies import STARTERS, STARTS, related
from flip.units.mount_guard import coverage
from flip.units.mounts import INSTANCE_LIMIT, lacking_mounts
from flip.units.systemd import ANY_INSTANCE, Systemd

LONGEST_ADVISED_STOP = 3600  # seconds; a lease that waits for a longer one is of no use
STOP_TIMEOUTS = "TimeoutStopUSec,TimeoutUSec,ExecStop,ExecStopPost"
# `STARTS` name the units that a unit starts, and `STARTERS` those that start it.
PROPERTIES = ",".join(
    (
        *STARTERS,
        "LoadState,Type,RemainAfterExit",
        *STARTS,
        "ConsistsOf",
        STOP_TIMEOUTS,
    )
)
SECONDS = {
    "us": 1e-6, "ms": 1e-3, "s": 1, "min": 60, "h": 3600, "d": 86_400, "w": 604_800,
    "month": 2_629_800, "y": 31_557_600,
}  # fmt: skip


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
    if system.exclusive and system.fence is None:
        # Without a fence, nothing ends a stop that outlasts the lease.
        # A release also waits for the job of a timer, and for the parts of a target.
        names = (name for unit in installed for name in (*unit.names("Triggers"), *unit.parts))
        awaited = systemd.show(filterfalse(is_helper, names), STOP_TIMEOUTS).values()
        slowest = [_slowest_instance(systemd, system, unit) for unit in installed]
        yield from _slow_stops(system, [*slowest, *awaited])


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


def _slowest_instance(systemd: Systemd, system: System, unit: Unit) -> Unit:
    """Return a unit, or the instance of a template to which a drop-in gives the longest stop."""
    if not is_template(unit.name):
        return unit
    names = (instance(unit.name, datum) for datum in system.data[:INSTANCE_LIMIT])
    return max((unit, *systemd.show(names, STOP_TIMEOUTS).values()), key=_longest_stop)


def _stop_timeout(unit: Unit) -> str:
    return unit["TimeoutStopUSec"] or unit["TimeoutUSec"]


def _stop_steps(unit: Unit) -> int:
    """Return how often systemd may apply a unit's stop timeout.

    It does so for each command, for the wait after SIGTERM, and for a wait after ExecStopPost=.
    """
    post_commands = unit.count_commands("ExecStopPost")
    waits = 2 if post_commands else 1
    return unit.count_commands("ExecStop") + post_commands + waits


def _longest_stop(unit: Unit) -> float:
    return _stop_steps(unit) * seconds(_stop_timeout(unit))


def _describe_stop(unit: Unit) -> str:
    steps = _stop_steps(unit)
    repeats = f" for each of {steps} steps" if steps > 1 else ""
    return f"{_as_configured(unit.name)} ({_stop_timeout(unit)}{repeats})"


def _slow_stops(system: System, units: list[Unit]) -> Iterator[str]:
    """Yield a warning if stopping the units one after another may outlast `hook_timeout`."""
    distinct = {unit["Id"]: unit for unit in units}.values()
    longest = sum(map(_longest_stop, distinct))
    slow = [_describe_stop(unit) for unit in distinct if _longest_stop(unit)]
    if longest <= system.hook_timeout:
        return
    advice = 'set "fence": "watchdog", or lower TimeoutStopSec (TimeoutSec for a mount or socket)'
    if longest <= LONGEST_ADVISED_STOP:
        advice += f", or {hook_timeout_advice(system, longest)}, which slows every failover"
    yield (
        f"the stop timeout of {' plus '.join(slow)} is longer than hook_timeout"
        f" ({system.hook_timeout:g} s), so a different host may start before this one has"
        f" stopped; {advice}"
    )


def seconds(span: str) -> float:
    """Return the length of a time span as systemctl prints it, such as ``1min 30s``."""
    if span == "infinity":
        return math.inf
    parts = re.findall(r"([\d.]+)([a-z]+)", span)
    return sum(float(amount) * SECONDS[unit] for amount, unit in parts)
