"""Translates the units of a configuration into those that polkit and systemd must be told of."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from flip.base.unit_names import ORDERING_TARGET, is_template
from flip.hooks.guarded_mounts import is_helper
from flip.hooks.units import STATE
from flip.units.dependencies import triggered
from flip.units.permissions import CONTROL, STARTER_SERVICE, STOP
from flip.units.systemd import ANY_INSTANCE, Systemd

# Up to any "@".
OWN_UNITS = (
    "flip",
    "flip.service",
    "flip-handover",
    "flip-handover.service",
    ORDERING_TARGET,
    STARTER_SERVICE,
)
# A unit that starts after one of these also starts after flip.
AFTER_FLIP = frozenset(("flip.service", "multi-user.target", ORDERING_TARGET))


def resolve(systemd: Systemd, names: Iterable[str]) -> tuple[dict[str, tuple[str, ...]], list[str]]:
    """Return the verbs that the hook needs, by the name that polkit sees, and the problems.

    A unit that is not installed gets none, because its aliases and triggers are unknown.
    """
    verbs: dict[str, tuple[str, ...]] = {}
    problems = []
    for name, unit in systemd.show(names, "LoadState,Triggers,Accept,ConsistsOf,BoundBy").items():
        if unit["LoadState"] == "not-found":
            problems.append(f"{name} is not installed; install it, and run 'flip allow {name}'")
        elif _is_own(unit["Id"]):
            problems.append(f'{name} is flip\'s own unit; remove it from "units"')
        else:
            verbs[_general(unit["Id"], name)] = CONTROL
            for service in triggered(unit):  # the hook stops them, but starts none
                verbs.setdefault(_general(service, name), STOP)
            for part in unit.parts:  # systemd stops them, but the hook may have to kill them
                if part.endswith(".service") and not _is_own(part):
                    verbs.setdefault(_general(part, name), STOP)
    return verbs, problems


def _is_own(name: str) -> bool:
    return name.partition("@")[0] in OWN_UNITS or is_helper(name)


def _general(name: str, origin: str) -> str:
    """Return a unit's name for the polkit rule.

    :param origin: the configured unit from which `name` was found. If that is a template, `name`
        may be the placeholder instance `ANY_INSTANCE`, and its template is returned.
    """
    return name.replace(f"@{ANY_INSTANCE}.", "@.") if is_template(origin) else name


def loaded(systemd: Systemd, names: Iterable[str]) -> list[str]:
    """Return the units that are installed, valid and not masked."""
    units = systemd.show(names, "LoadState")
    return [name for name, unit in units.items() if unit["LoadState"] == "loaded"]


def running(systemd: Systemd, names: Collection[str]) -> list[str]:
    """Return the units that have not stopped, and the templates with such an instance."""
    units = systemd.show(names, STATE, instances=True)
    unstopped = {name for name, unit in units.items() if not unit.stopped}
    templates = {re.sub(r"@.*\.", "@.", name) for name in unstopped}
    return sorted((unstopped | templates).intersection(names))


def after_flip(systemd: Systemd, names: Iterable[str]) -> frozenset[str]:
    """Return the units that are ordered after flip, directly or through others."""
    names = list(names)
    predecessors = _predecessors(systemd, names)
    late = set(AFTER_FLIP)
    while True:
        undecided = predecessors.keys() - late
        newly_late = {name for name in undecided if not late.isdisjoint(predecessors[name])}
        if not newly_late:
            return frozenset(late.intersection(names))
        late |= newly_late


def _predecessors(systemd: Systemd, names: Iterable[str]) -> dict[str, list[str]]:
    """Return the After= list of these units and of all earlier ones, up to `AFTER_FLIP`."""
    predecessors: dict[str, list[str]] = {}
    pending = set(names)
    while pending:
        lists = {name: unit.names("After") for name, unit in systemd.show(pending, "After").items()}
        predecessors |= lists
        mentioned = {name for earlier in lists.values() for name in earlier}
        pending = mentioned - predecessors.keys() - AFTER_FLIP
    return predecessors
