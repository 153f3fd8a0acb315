"""Questions to the host's systemd. They block, and change no unit."""

from __future__ import annotations

import os
from collections.abc import Iterable

from flip.errors import NoExitStatus, SystemdUnavailable
from flip.hooks.units import Unit, first_line
from flip.subprocesses import run_command
from flip.unit_names import instance

TIMEOUT = 30.0  # seconds; longer than D-Bus waits for an answer
ANY_INSTANCE = "flip_probe"  # stands for all instances of a template; systemd shows no template
MANAGER = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1")
DENIED = ("Access denied", "Permission denied", "nteractive authentication")


def show(names: Iterable[str], properties: str) -> dict[str, Unit]:
    """Return the properties of units and templates, by name.

    :raises SystemdUnavailable: systemd does not answer.
    """
    names = list(dict.fromkeys(names))
    if not names:
        return {}
    asked = (instance(name, ANY_INSTANCE) for name in names)
    status, output, error = _run("systemctl", "show", f"--property=Id,{properties}", "--", *asked)
    sections = output.strip().split("\n\n")
    if status or len(sections) != len(names):
        raise SystemdUnavailable(first_line(error))
    return {name: Unit(name, section) for name, section in zip(names, sections, strict=True)}


def instances(template: str) -> list[str]:
    """Return the instances of a template that are active or have failed.

    :raises SystemdUnavailable: systemd does not answer.
    """
    pattern = template.replace("@.", "@*.")
    status, output, error = _run("systemctl", "list-units", "--plain", "--no-legend", "--", pattern)
    if status:
        raise SystemdUnavailable(first_line(error))
    return [line.split()[0] for line in output.splitlines() if line]


def may_control(name: str, user: str | None = None) -> bool:
    """Return whether a user, by default this one, may control an installed unit.

    This takes a reference to the unit, which ends with the call. polkit decides on it as it does
    on a start, and nothing else happens.

    :raises SystemdUnavailable: systemd does not answer.
    """
    if user == "root" or (user is None and os.geteuid() == 0):
        return True
    call = ("call", *MANAGER, f"{MANAGER[0]}.Manager", "RefUnit", "s", instance(name, ANY_INSTANCE))
    status, _, error = _run("busctl", "--allow-interactive-authorization=no", *call, user=user)
    if status and not any(phrase in error for phrase in DENIED):
        raise SystemdUnavailable(first_line(error))
    return not status


def service_user() -> str | None:
    """Return the user of flip.service if this process can act as that user, or else None.

    :raises SystemdUnavailable: systemd does not answer.
    """
    if os.geteuid() != 0:
        return None
    (service,) = show(["flip.service"], "User").values()
    return service["User"] or None


def _run(*command: str, user: str | None = None) -> tuple[int, str, str]:
    environ = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"}
    try:
        result = run_command(command, timeout=TIMEOUT, env=environ, user=user)
    except NoExitStatus as error:
        raise SystemdUnavailable(error.details) from error
    return result.returncode, result.stdout, result.stderr
