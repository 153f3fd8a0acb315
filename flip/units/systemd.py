"""Blocking requests to the host's systemd."""

from __future__ import annotations

import os
import pwd
import signal
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from flip.base.subprocesses import run_command
from flip.base.unit_names import instance, is_template
from flip.errors import NoExitStatus, SystemdUnavailable
from flip.hooks.units import Unit, first_line
from flip.units.object_paths import unit_path

ANY_INSTANCE = "flip_probe"  # stands for all instances of a template; systemd shows no template
MANAGER = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1")  # bus name, object path
_BUS_NAME, _OBJECT_PATH = MANAGER
# What `busctl call` takes before the method, its D-Bus signature and its arguments.
_CALLEE = (_BUS_NAME, _OBJECT_PATH, f"{_BUS_NAME}.Manager")
_CALL_WITHOUT_PASSWORD = ("busctl", "--allow-interactive-authorization=no", "call")
DENIED = ("access denied", "permission denied", "interactive authentication", "polkit")
PROCESSES = Path("/proc")


def as_configured(name: str) -> str:
    """Turn the placeholder instance of a template, `ANY_INSTANCE`, back into the template."""
    return name.replace(f"@{ANY_INSTANCE}.", "@.")


class Systemd(NamedTuple):
    """The system's service manager. All methods raise `SystemdUnavailable` if it does not answer.

    :ivar timeout: seconds for each query.
    :ivar user: the user whose permissions are tested; None for that of this process.
    """

    timeout: float = 30.0
    user: str | None = None

    def show(
        self, names: Iterable[str], properties: str, *, instances: bool = False
    ) -> dict[str, Unit]:
        """Return the properties of units and templates, by name.

        :param instances: whether to add those instances of the templates that systemd has loaded.
        """
        names = list(dict.fromkeys(names))
        if not names:
            return {}
        asked = [instance(name, ANY_INSTANCE) for name in names]
        if instances:  # systemctl lists the matches of patterns last
            asked += (name.replace("@.", "@*.") for name in filter(is_template, names))
        command = ("systemctl", "show", "--all", f"--property=Id,{properties}", "--", *asked)
        status, output, error = self._run(command)
        sections = output.strip().split("\n\n")
        if status or len(sections) < len(names):
            raise SystemdUnavailable(first_line(error))
        instance_names = (Unit("", section)["Id"] for section in sections[len(names) :])
        named = zip((*names, *instance_names), sections, strict=True)
        return {name: Unit(name, section) for name, section in named}

    def may_control(self, name: str) -> bool:
        """Return whether `user` may control an installed unit.

        This takes a reference to the unit, which ends with the call. polkit decides on it as it
        does on a start, and nothing else happens.
        """
        if self._is_root():
            return True
        method = (*_CALLEE, "RefUnit", "s", instance(name, ANY_INSTANCE))
        status, _, error = self._run((*_CALL_WITHOUT_PASSWORD, *method), self.user)
        if status and not any(phrase in error.lower() for phrase in DENIED):
            raise SystemdUnavailable(first_line(error))
        return not status

    def may_kill(self, name: str) -> bool:
        """Return whether `user` may kill an installed unit.

        This sends SIGCONT, which changes nothing, to the unit's control process. There is rarely
        one, but systemd asks polkit before it says so.
        """
        if self._is_root():
            return True
        # The manager's KillUnit fails for a unit that is not in memory; a unit's own path loads it.
        callee = (_BUS_NAME, unit_path(instance(name, ANY_INSTANCE)), f"{_BUS_NAME}.Unit")
        method = (*callee, "Kill", "si", "control", str(signal.SIGCONT.value))
        _, _, error = self._run((*_CALL_WITHOUT_PASSWORD, *method), self.user)
        return not any(phrase in error.lower() for phrase in DENIED)

    def _is_root(self) -> bool:
        return self.user == "root" or (self.user is None and os.geteuid() == 0)

    def control(self, verb: str, name: str) -> None:
        """Start or stop a unit, and wait for the result."""
        status, _, error = self._run(("systemctl", verb, "--", name))
        if status:
            raise SystemdUnavailable(first_line(error))

    def reload(self) -> None:
        """Have systemd read all unit files again."""
        status, _, error = self._run(("systemctl", "daemon-reload"))
        if status:
            raise SystemdUnavailable(first_line(error))

    def adopt(self, scope: str, description: str, pids: Collection[int]) -> None:
        """Move processes out of their units into a new scope, and wait until they are there."""
        method = (*_CALLEE, "StartTransientUnit", "ssa(sv)a(sa(sv))")
        # busctl takes an array as its length and its elements, and a variant as its type and value.
        members = ("PIDs", "au", str(len(pids)), *map(str, pids))
        property_count = "2"
        properties = (property_count, "Description", "s", description, *members)
        job_mode = "fail"
        no_auxiliary_units = "0"
        arguments = (scope, job_mode, *properties, no_auxiliary_units)
        status, _, error = self._run(("busctl", "call", *method, *arguments))
        if status:
            raise SystemdUnavailable(first_line(error))
        self.control("start", scope)

    def as_service(self) -> Systemd:
        """Return a copy for the user of flip.service, if there is one and this process is root."""
        if os.geteuid() != 0:
            return self
        (service,) = self.show(["flip.service"], "User").values()
        return self._replace(user=service["User"] or None)

    def _run(self, command: tuple[str, ...], user: str | None = None) -> tuple[int, str, str]:
        """Run a command, and return its exit status, standard output and standard error."""
        # systemd's tools must not send notifications in the name of flip's service.
        environ = {name: text for name, text in os.environ.items() if name != "NOTIFY_SOCKET"}
        try:
            result = run_command(
                command, timeout=self.timeout, env=environ | {"LC_ALL": "C"}, user=user
            )
        except NoExitStatus as error:
            raise SystemdUnavailable(error.details) from error
        return result.returncode, result.stdout, result.stderr


def former_user_id(service: Unit) -> int | None:
    """Return the user ID of a running service whose `User=` has changed since its start.

    :param service: has the properties `User` and `MainPID`.
    """
    user = service["User"] or "root"
    try:
        status = (PROCESSES / service["MainPID"] / "status").read_text(errors="replace")
        configured_id = int(user) if user.isdecimal() else pwd.getpwnam(user).pw_uid
    except OSError, KeyError:
        return None  # the service is stopped, or systemd will report the unknown user
    running_id = int(status.partition("\nUid:")[2].split()[0])
    return None if running_id == configured_id else running_id
