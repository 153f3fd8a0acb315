"""Tests a configuration file as flip's service would run it, through `flip.node.service_check`."""

from __future__ import annotations

import os
import pwd
import re
import sys
from contextlib import suppress
from pathlib import Path
from subprocess import CompletedProcess
from typing import NamedTuple

import msgspec

from flip.base.subprocesses import run_command
from flip.config import Problem
from flip.errors import NoExitStatus, SystemdUnavailable
from flip.hooks.units import Unit
from flip.units import clone
from flip.units.systemd import Systemd, former_user_id

PROGRAM = "flip.node.service_check"
CHECK_LIMIT = 60.0  # seconds for a health check, whatever its timeout
TIMEOUT = CHECK_LIMIT + 60  # seconds for the whole program


class FailedCheck(NamedTuple):
    """A health check that has failed."""

    system: str
    name: str
    reason: str


class ServiceTrial(NamedTuple):
    """What the service would find.

    :ivar problems: what would keep it from starting, or from doing what the file says.
    :ivar user: the name of its user.
    """

    problems: tuple[Problem, ...]
    failures: tuple[FailedCheck, ...]
    user: str

    @property
    def obstacles(self) -> list[Problem]:
        """The `problems` except those of alerts, without which the service still serves."""
        return [problem for problem in self.problems if not problem.place.startswith("alert.")]

    def context(self, unit: str | None) -> str:
        """Describe for a message as whom it ran, given the argument of `try_service`."""
        return f"in {unit} (user {self.user})" if unit else f"as user {self.user}"


def try_service(
    unit: str | None, path: Path, id: str | None = None, *, program: str = PROGRAM
) -> ServiceTrial:
    """Load a file, resolve its programs and run the node's health checks once. Blocks.

    :param unit: the installed service to do that as, which needs root; None for this process.
    :param id: None if the service must find its ID by itself.
    :param program: the module that does so, or one that tests something else in the same way.
    :raises SystemdUnavailable: systemd cannot run the test.
    """
    arguments: tuple[str, ...] = ("-P", "-m", program, os.path.abspath(path))
    if id:
        arguments += (id,)
    if unit is None:
        try:
            process = run_command((sys.executable, *arguments), timeout=TIMEOUT)
        except NoExitStatus as error:
            return _unable(own_user(), error.details)
        return _report(process, own_user())
    systemd = Systemd()
    properties = f"LoadState,NeedDaemonReload,User,MainPID,ExecStart,{clone.PROPERTIES}"
    service = systemd.show([unit], properties)[unit]
    user = service["User"] or "root"
    if service["LoadState"] != "loaded":
        return _unable(user, f"{unit} is {service['LoadState'].replace('-', ' ')}")
    if service["NeedDaemonReload"] == "yes":
        return _unable(user, f"{unit} has changed on disk; run 'systemctl daemon-reload'")
    if former_user_id(service) is not None:
        # systemd would give the service's directories to the clone's user, and lock the node out.
        return _unable(
            user, f"{unit} still runs as its former user; run 'systemctl restart {unit}'"
        )
    command = (_interpreter(service), *arguments)
    return _report(clone.run_in_clone(systemd, service, command, TIMEOUT), user)


def service_of(path: Path, id: str) -> str | None:
    """Return the installed service that runs a node with this file, if there is one.

    :raises SystemdUnavailable: systemd does not answer.
    """
    properties = "ExecStart,ActiveState,UnitFileState"
    instance, plain = Systemd().show([f"flip@{id}.service", "flip.service"], properties).values()
    instance_enabled = instance["UnitFileState"].startswith("enabled")
    instance_in_use = instance["ActiveState"] != "inactive" or instance_enabled
    service = instance if instance_in_use else plain
    # The path may contain spaces. It ends at the next option, or at systemctl's " ;".
    config_option = re.search(r" (?:-c |--config[ =])(/.*?)(?= -| ;)", service["ExecStart"])
    if config_option and Path(config_option[1]).resolve() == path.resolve():
        return service.name
    return None


def testable_service(path: Path, id: str) -> str | None:
    """Return `service_of`, if this user can test as that service."""
    if os.geteuid() == 0:
        with suppress(SystemdUnavailable):  # this host has no systemd
            return service_of(path, id)
    return None


def own_user() -> str:
    """Return the name of this process's user, or its ID if it has none."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


def _interpreter(service: Unit) -> str:
    """Return the Python of the service's installation, which may not be that of this command."""
    twistd = re.search(r"(/\S*/)twistd ", service["ExecStart"])
    python = f"{twistd[1]}python3" if twistd else ""
    return python if os.path.exists(python) else sys.executable


def _report(process: CompletedProcess[str], user: str) -> ServiceTrial:
    """Parse the output of `flip.node.service_check`; if there is none, report why as a problem."""
    try:
        return msgspec.json.decode(process.stdout, type=ServiceTrial)
    except msgspec.DecodeError:
        last_line = process.stderr.strip().rpartition("\n")[2] or "see the system's journal"
        return _unable(
            user, f"{process.args[0]} ended with status {process.returncode}: {last_line}"
        )


def _unable(user: str, reason: str) -> ServiceTrial:
    """Return the result of a trial that could not run."""
    return ServiceTrial(problems=(Problem("", reason),), failures=(), user=user)
