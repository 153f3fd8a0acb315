"""Describes the two daemons of a cutover: how to start and stop them, and how to read their state.

`ManagedDaemon` is keepalived or vippy, which is recognized by its processes. `FlipDaemon` is flip,
which is asked through its control socket. `procedure` runs their `start` and `stop` commands.
"""

from __future__ import annotations

import os
import shlex
import shutil
import socket
import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

from flip.base.abbreviation import few
from flip.base.points import Point
from flip.base.subprocesses import run_command
from flip.control.client import request
from flip.errors import ControlUnavailable, CutoverFailed, NoExitStatus, RequestRefused
from flip.hooks import units
from flip.migration.cutover import service
from flip.migration.cutover.keepalived import options

# The program names of each daemon. That of vippy may follow one of the interpreters.
PROGRAMS = {"keepalived": {"keepalived"}, "vippy": {"vippy", "vippyd", "vippyd.js"}}
INTERPRETERS = {"node", "nodejs"}
CREDENTIALS = struct.Struct("=iII")  # SO_PEERCRED: process, user and group ID
ALONE = 3.0  # seconds after which a node without quorum is taken to need its peers
SYSTEMCTL_TIMEOUT = 300.0  # seconds; `enable` reloads systemd, which can take minutes


class ManagedDaemon:
    """keepalived or vippy on this host. A command that is None stands for systemctl.

    :param unit: its systemd unit, without the suffix; by default, its name.
    """

    def __init__(
        self,
        name: str,
        start: Sequence[str] | None,
        stop: Sequence[str] | None,
        unit: str | None = None,
    ) -> None:
        self.name = name
        self.unit = unit or name
        self.start = start or ("systemctl", "start", self.unit)
        self.stop = stop or ("systemctl", "stop", self.unit)
        self.uses_systemd = start is None or stop is None

    def check_commands(self) -> None:
        """Check that the daemon can be started and stopped.

        :raises CutoverFailed: a program or the unit is missing.
        """
        role = "flip" if self.name == "flip" else "other"
        flags = f"--start-{role} and --stop-{role}"
        for program in (self.start[0], self.stop[0]):
            if shutil.which(program) is None:
                raise CutoverFailed(f"{program} is not an executable program. Check {flags}.")
        if self.uses_systemd and (state := self.unit_property("LoadState")) != "loaded":
            raise CutoverFailed(
                f"The unit {self.unit}.service cannot be used ({state}). Install or unmask it, or"
                f" give other commands with {flags}."
            )

    def unit_property(self, name: str) -> str:
        """Return a property of the daemon's unit, or the error of systemctl.

        :raises CutoverFailed: systemctl does not finish.
        """
        try:
            return _systemctl("show", "--value", f"--property={name}", self.unit).stdout.strip()
        except NoExitStatus as error:
            raise CutoverFailed(f"{error.details}.") from error

    def set_enabled(self, enabled: bool) -> str | None:
        """Decide whether the unit starts at boot; return an error message or None."""
        try:
            done = _systemctl("enable" if enabled else "disable", self.unit)
        except NoExitStatus as error:
            return error.details
        if done.returncode:
            return f"'{shlex.join(done.args)}' failed: {done.stdout.strip()}"
        return None

    def is_running(self) -> bool:
        """Return whether one of its processes is in this network namespace."""
        return runs_here(self.name)

    def spare_services(self, points: Collection[Point], cleanup: ExitStack) -> None:
        """Make what it has started outlast its stop, in a cutover that keeps these data points.

        :raises CutoverFailed: that is not possible.
        :raises SystemdUnavailable: systemd does not answer.
        """
        service.spare_jobs([*processes(self.name)])

    def awaited(self, points: Collection[Point]) -> str | None:
        """Return what the daemon lacks to serve these data points, apart from their addresses."""
        return None

    def needs_peers(self, points: Collection[Point]) -> bool:
        """Return whether the daemon could serve these data points, if only its peers ran."""
        return False


class FlipDaemon(ManagedDaemon):
    """flip on this host.

    :param control: its control socket.
    :param spared: the units of each system that may keep running without flip.
    """

    def __init__(
        self,
        control: Path,
        start: Sequence[str] | None,
        stop: Sequence[str] | None,
        unit: str | None = None,
        spared: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        super().__init__("flip", start, stop, unit)
        self._control = control
        self._spared = spared or {}
        self._pid: int | None = None

    def is_running(self) -> bool:
        """Return whether the process that last listened on the control socket is alive."""
        with suppress(OSError), socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(1.0)
            probe.connect(str(self._control))
            peer = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
            self._pid, _uid, _gid = CREDENTIALS.unpack(peer)
            return True
        # A stopping node may have closed its socket already. If no PID is known, this fails too.
        with suppress(OSError):
            return bool(Path(f"/proc/{self._pid}/cmdline").read_bytes())  # empty for a zombie
        return False

    def spare_services(self, points: Collection[Point], cleanup: ExitStack) -> None:
        """Keep the node from stopping the units of these data points until `cleanup` is closed."""
        names = sorted({unit for system, _ in points for unit in self._spared.get(system, ())})
        file = Path(units.SPARED)
        try:
            file.unlink(missing_ok=True)  # that of a command which was killed
            if names:
                cleanup.callback(file.unlink, missing_ok=True)
                file.write_text("\n".join(names))
                file.chmod(0o644)
        except OSError as error:
            raise CutoverFailed(f"Cannot write {file}: {error.strerror}.") from error

    def awaited(self, points: Collection[Point]) -> str | None:
        """Return why the node is not ready, or does not hold one of these data points."""
        status = self._status()
        if status is None:
            return "flip does not answer on its control socket"
        if (failing := _failing_check(status, points)) is not None:
            return failing
        if not status["in_touch"]:
            return "flip has no quorum; check the witness, and the port between the nodes"
        if status["status"] != "active":
            return "flip is not ready"
        for name, system in status["systems"].items():
            expected = {datum for system_name, datum in points if system_name == name}
            if missing := sorted(expected - {*system["held"]}):
                reason = (
                    system["failed"].get(missing[0])
                    or system["waiting"].get(missing[0])
                    or system["ineligible"]
                    or "it is placed on another node"
                )
                return f"flip does not hold {few(missing)}: {reason}"
        return None

    def needs_peers(self, points: Collection[Point]) -> bool:
        """Return whether the node is healthy, but has no quorum."""
        status = self._status()
        if status is None or _failing_check(status, points) is not None:
            return False
        return not status["in_touch"] and status["uptime"] >= ALONE

    def _status(self) -> Any:
        try:
            return request(self._control, "status", timeout=2.0)
        except ControlUnavailable, RequestRefused:
            return None


def unit_started_by(command: Sequence[str]) -> str | None:
    """Return the unit of a command such as `systemctl start flip@a`, or None."""
    words = [os.path.basename(word) for word in command if not word.startswith("-")]
    match words:
        case ["systemctl", "start" | "restart", unit]:
            return unit.removesuffix(".service")
    return None


def runs_here(name: str) -> bool:
    """Return whether a daemon of `PROGRAMS` has a process in this network namespace."""
    return any(processes(name))


def processes(name: str) -> Iterator[Path]:
    """Yield the directories in /proc of a daemon, except a keepalived that manages only LVS."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):  # the process has exited
            words = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")
            names = [os.path.basename(word) for word in words[:2]]
            program = names[-1] if names[0] in INTERPRETERS else names[0]
            if program == "keepalived" and "C" in options(words[1:]):  # --check: only LVS
                continue
            if program in PROGRAMS[name] and _shares_network(pid):
                yield Path("/proc", pid)


def _shares_network(pid: str) -> bool:
    # Unlike /proc/PID/ns/net, this file is accessible to every user. Each namespace has its own.
    return os.stat(f"/proc/{pid}/net/dev").st_ino == os.stat("/proc/self/net/dev").st_ino


def _failing_check(status: Any, points: Collection[Point]) -> str | None:
    """Return why a health check would make a peer take these data points, or None."""
    for name in sorted({name for name, _ in points} & status["systems"].keys()):
        check = status["systems"][name]["check"]
        if check is not None and not check["fit"]:
            return f"the health check of {name} does not pass: {check['reason'] or 'no result yet'}"
    return None


def _systemctl(*words: str) -> CompletedProcess[str]:
    return run_command(
        ("systemctl", *words), timeout=SYSTEMCTL_TIMEOUT, own_session=True, merge_stderr=True
    )
