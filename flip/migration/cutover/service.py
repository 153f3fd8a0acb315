"""Checks and works around what systemd does when the daemon that flip replaces is stopped.

systemd kills the background jobs that the daemon's scripts have left running, and it follows the
dependencies between the daemon's unit and other services. Neither is visible in the daemon's
configuration. `processes` are always the daemon's directories in /proc.

keepalived's processes form this tree:

    main process
      runner           also keepalived, such as its VRRP process
        script         still running, with its own children
      job              left by a script that has ended, and adopted by the main process
"""

from __future__ import annotations

import os
import secrets
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from flip.base.abbreviation import few
from flip.base.process_stat import ProcessStat, read_stat
from flip.errors import CutoverFailed, SystemdUnavailable
from flip.hooks.units import BOOTED, Unit
from flip.process.programs import queue
from flip.units.systemd import Systemd

PROC = Path("/proc")
# The ways in which another unit starts the daemon or stops with it. If that unit has the setting
# Wants=keepalived.service (a value here), systemd lists it in keepalived's WantedBy (the key).
INCOMING = {
    "WantedBy": "Wants",
    "RequiredBy": "Requires",
    "RequisiteOf": "Requisite",
    "BoundBy": "BindsTo",
    "ConsistsOf": "PartOf",
    "UpheldBy": "Upholds",
    "PropagatesStopTo": "StopPropagatedFrom",
}
# The settings by which a unit stops with another one, and those by which it starts another one.
STOPPED_BY = ("Requires", "Requisite", "BindsTo", "PartOf", "StopPropagatedFrom")
STARTS = ("Wants", "Upholds")
PROPERTIES = ",".join(("MainPID", "KillMode", *INCOMING, *STOPPED_BY, *STARTS))
ATTEMPTS = 5  # to move jobs that fork or exit meanwhile
GLANCE = 0.2  # seconds between two looks at a running script
_SCRIPT_TIMEOUT = queue.TIMEOUT  # seconds after which flip ends a notify script


def unit_of(processes: Iterable[Path]) -> Unit | None:
    """Return the service whose main process is one of these, if there is one.

    :raises SystemdUnavailable: systemd does not answer.
    """
    groups = {}  # the control group of each process, by process ID
    if os.path.isdir(BOOTED):
        groups = {process.name: _control_group(process) for process in processes}
    names = {os.path.basename(group) for group in groups.values() if group}
    units = Systemd().show(sorted(names), PROPERTIES).values()
    return next((unit for unit in units if unit["MainPID"] in groups), None)


def check_dependencies(old: Unit, new: str, managed: Collection[str]) -> None:
    """Check that no other service relies on the old unit, and that the new one has its relations.

    :param managed: the units that flip itself starts and stops.
    :raises CutoverFailed: a dependency would break the cutover, a failover or the next boot.
    :raises SystemdUnavailable: systemd does not answer.
    """
    for inverse, setting in INCOMING.items():
        if names := _services(old, inverse):
            raise CutoverFailed(
                f"{few(names)} has {setting}={old.name}, so it would stop with that unit or start"
                " it again. Remove the dependency, and run 'systemctl daemon-reload'."
            )
    new_unit = Systemd().show([new], PROPERTIES)[new]
    # The old unit's dependencies that neither flip's unit nor flip itself takes over.
    lost = [
        (setting, name)
        for setting in (*STOPPED_BY, *STARTS)
        for name in _services(old, setting)
        if name not in new_unit.names(setting) and name not in managed
    ]
    states = Systemd().show((name for _, name in lost), "ActiveState,UnitFileState")
    for setting, name in lost:
        remedy = f"Add that line under [Unit] with 'systemctl edit {new}', or"
        if setting in STOPPED_BY:
            raise CutoverFailed(
                f"{old.name} has {setting}={name}, so stopping that service moves the VIPs."
                f" {remedy} replace it with a health check."
            )
        if states[name].active and not states[name]["UnitFileState"].startswith("enabled"):
            raise CutoverFailed(
                f"{old.name} has {setting}={name}, which would no longer start at boot. {remedy}"
                f" enable {name}."
            )


def check_scripts_end(processes: Collection[Path], sleep: Callable[[float], None]) -> None:
    """Wait until the scripts that keepalived is running have ended, within flip's limit for them.

    :raises CutoverFailed: one runs for longer, as it does with a service in the foreground.
    """
    daemon_pids = {process.name for process in processes}
    parents = {
        pid: str(stat.parent) for pid in os.listdir(PROC) if pid.isdigit() and (stat := _stat(pid))
    }
    # keepalived's child processes run the scripts. Its main process has only jobs.
    runners = {pid for pid in daemon_pids if parents.get(pid) in daemon_pids}
    for pid, parent in parents.items():
        if parent in runners:
            with suppress(OSError):  # the script has ended
                _await_script(pid, sleep)


def _await_script(pid: str, sleep: Callable[[float], None]) -> None:
    words = os.fsdecode((PROC / pid / "cmdline").read_bytes()).rstrip("\0").split("\0")
    # keepalived passes its notify_fifo as the last argument to the script that reads it. That one
    # never ends, and flip does not run it.
    while not Path(words[-1]).is_fifo() and (stat := _stat(pid)):
        age = _uptime() - stat.started / os.sysconf("SC_CLK_TCK")
        if age > _SCRIPT_TIMEOUT:
            name = " ".join((words[0], *filter(os.path.isfile, words[1:])))
            raise CutoverFailed(
                f"A script of keepalived has run for {age:.0f} s (process {pid}, {name})."
                f" It would end with keepalived, and flip ends scripts after"
                f" {_SCRIPT_TIMEOUT:g} s. On every host, make it start its service with"
                " systemctl or &. Then start the service in that way here."
            )
        sleep(GLANCE)


def spare_jobs(processes: Collection[Path]) -> None:
    """Move what the scripts of a daemon have left behind out of its unit, into scopes.

    :raises CutoverFailed: some remain, so that stopping the unit would kill them.
    :raises SystemdUnavailable: systemd does not answer.
    """
    unit = unit_of(processes)
    daemon_pids = {process.name for process in processes}
    if unit is None or unit["KillMode"] in ("process", "none"):  # its stop then kills no job
        return
    reason = "they keep starting others"
    for _ in range(ATTEMPTS):
        if not (jobs := list(_jobs(unit["MainPID"], daemon_pids))):
            return
        name = f"{unit.name.removesuffix('.service').replace('@', '-')}-jobs-{secrets.token_hex(4)}"
        try:
            Systemd().adopt(f"{name}.scope", f"Jobs that {unit.name} has started", jobs)
        except SystemdUnavailable as error:
            reason = error.details
    if jobs := list(_jobs(unit["MainPID"], daemon_pids)):
        raise CutoverFailed(
            f"Stopping {unit.name} would kill the processes {few(jobs)}, which its scripts have"
            f" started, and they cannot be moved ({reason}). Set KillMode=process with 'systemctl"
            f" edit {unit.name}'."
        )


def _jobs(main: str, daemon_pids: Collection[str]) -> Iterator[int]:
    """Yield the processes in the daemon's control group, except itself and its running scripts.

    keepalived's other processes run the scripts; the main one adopts what they leave behind.
    """
    group = _control_group(PROC / main)
    if not group:
        return
    parents: dict[str, str] = {}
    for pid in filter(str.isdigit, os.listdir(PROC)):
        if pid != main and _control_group(PROC / pid) == group and (stat := _stat(pid)):
            parents[pid] = str(stat.parent)
    for pid in parents:
        # Climb to the top of its branch, just below the main process: a runner, or else a job.
        top = pid
        while parents[top] in parents:
            top = parents[top]
        if top not in daemon_pids:
            yield int(pid)


def _stat(pid: str) -> ProcessStat | None:
    """Return the state of a process, or None if it has exited."""
    with suppress(OSError):
        stat = read_stat(PROC / pid)
        return None if stat.is_zombie else stat
    return None


def _uptime() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)  # a container may have its own /proc/uptime


def _control_group(process: Path) -> str:
    """Return the control group of a process's service in any hierarchy, or "" if it has none."""
    with suppress(OSError):  # the process has exited
        lines = os.fsdecode((process / "cgroup").read_bytes()).splitlines()
        for line in reversed(lines):  # cgroup v2 is last
            if line.endswith(".service"):
                _hierarchy, _controllers, group = line.split(":", 2)
                return group
    return ""


def _services(unit: Unit, key: str) -> list[str]:
    return [name for name in unit.names(key) if name.endswith(".service")]
