"""Declaration and validation of `units`, the systemd units that a system's data points run.

`faults` runs on a `PartialDocument`, from which invalid values have been removed. It skips a rule
whose input is in `parts.lost`, so that one mistake is reported only once.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.unit_names import LONGEST_NAME, instance, is_template
from flip.config.declarations import executable, program
from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.sections.points import id_of, ids, written_points
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import UNITS_HOOK, Program

MAX_UNITS = 32  # per system
CHECK_INTERVAL = 2000  # milliseconds; the default for systems with units
KINDS = "service|mount|automount|timer|socket|path|target|swap"
NAME = rf"^[A-Za-z0-9:_.\\][A-Za-z0-9:_.\\-]*(@[A-Za-z0-9:_.\\-]*)?\.({KINDS})$"
UNITS = {
    "type": "array",
    "items": {
        "type": "string",
        "pattern": NAME,
        # "$" would also match before a final newline.
        "not": {"pattern": r"\n"},
        "maxLength": LONGEST_NAME,
        "description": 'a systemd unit name with its suffix, such as "nginx.service"',
    },
    "uniqueItems": True,
    "minItems": 1,
    "maxItems": MAX_UNITS,
    "description": f"a list of 1 to {MAX_UNITS} unique systemd unit names",
}


def hook(system: Section, event: str) -> Program:
    """Return the `alive` or `down` program of a validated system; empty if it has none."""
    if "units" in system:
        return (UNITS_HOOK, *system["units"])
    return program(system, event) or ""


def has_service(system: Section) -> bool:
    """Return whether a system has units or hooks."""
    return not system.keys().isdisjoint(("units", "alive", "down"))


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors in each system's `units`."""
    listed_at: dict[str, JsonPath] = {}  # by unit, with templates instantiated
    for name, system in parts.systems.items():
        path = ("cluster", "system", name)
        for event in ("alive", "down"):
            if executable(program(system, event) or "") == UNITS_HOOK:
                message = f'the name {UNITS_HOOK} is reserved; use "units", or write a path'
                yield ValidationIssue((*path, event), message)
        if "units" in system:
            yield from _conflicts(path, system)
            data_path = (*path, "data")
            if not any(lost[: len(data_path)] == data_path for lost in parts.lost):
                yield from _instances(path, system, listed_at)


def _conflicts(path: JsonPath, system: Section) -> Iterator[ValidationIssue]:
    """Yield an error for each of a system's settings that cannot be combined with `units`."""
    for event in ("alive", "down"):
        if event in system:
            message = 'not allowed with "units"; remove it, or run the program from a unit'
            yield ValidationIssue((*path, event), message)
    if "provider" in system:
        return
    for at, written in written_points(system):
        members = written.get("members", ()) if isinstance(written, dict) else written
        is_group = isinstance(members, list) and members != [id_of(written)]
        if is_group:
            message = 'with "units", only VIPs can be members of a group; use a plain name'
            yield ValidationIssue((*path, "data", at), message)


def _instances(
    path: JsonPath, system: Section, listed_at: dict[str, JsonPath]
) -> Iterator[ValidationIssue]:
    """Yield an error for each unit that is invalid, or that two data points would share.

    :param listed_at: where each unit was first listed in the file; this system's are added.
    """
    data = [id for _, id in ids(system)]
    for at, unit in enumerate(system["units"]):
        here = (*path, "units", at)
        if not is_template(unit) and len(data) > 1:
            yield ValidationIssue(
                here,
                f"{shown(unit)} would be shared by {len(data)} data points; make them one group"
                ' ("data": [[...]]), or use a template such as "name@.service"',
            )
            continue
        for datum in data:
            name = instance(unit, datum)
            # An empty data point leaves the name a template.
            if len(name) > LONGEST_NAME or is_template(name):
                limit = f"its name must have 1 to {LONGEST_NAME - len(unit)} bytes when escaped"
                message = f"cannot be instantiated for data point {shown(datum)}; {limit}"
            elif listed_at.setdefault(name, here) != here:
                message = f"{shown(name)} already belongs to {place(listed_at[name])}; list it once"
            else:
                continue
            yield ValidationIssue(here, message)
            break
