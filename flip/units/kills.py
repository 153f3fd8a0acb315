"""Finds the services that flip must be able to kill (E18), but may not. It blocks."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from flip.base.unit_names import instance, is_template
from flip.config import System
from flip.units.resolution import resolve
from flip.units.systemd import Systemd


def denied_kills(systemd: Systemd, systems: Sequence[System]) -> Iterator[tuple[str, str]]:
    """Yield the name and a warning for each system whose polkit rule lacks the verb "kill".

    That is no reason to give up a service: it still stops, only perhaps too late.

    :raises SystemdUnavailable: systemd does not answer.
    """
    for system in systems:
        if not system.exclusive or system.fence is not None:
            continue
        verbs, _ = resolve(systemd, system.units)
        services = (name for name in verbs if name.endswith(".service"))
        denied = [name for name in services if not _may_kill(systemd, system, name)]
        if denied:
            warning = (
                f"flip may not kill {', '.join(denied)}, so a slow stop can overlap with the next"
                f" owner; run as root: flip allow {shlex.join(system.units)}"
            )
            yield system.name, warning


def _may_kill(systemd: Systemd, system: System, name: str) -> bool:
    """Accept a template if either it or each of the system's instances is allowed."""
    instances = (instance(name, datum) for datum in system.data)
    return systemd.may_kill(name) or (is_template(name) and all(map(systemd.may_kill, instances)))
