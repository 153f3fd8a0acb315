"""The demo's working directory: hooks, node configurations, logs and hook output.

hooks/ip_up, hooks/ip_down      the hooks, shared by all nodes
flip1/flip.json                 the configuration of node flip1
flip1/log                       its log
flip1/holds/192.168.0.2         exists while flip1 holds this data point
flip1/record                    one line per hook run
"""

from __future__ import annotations

import copy
import json
import os
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from flip.base.subprocesses import run_command
from flip.cli.demo.records import HookRun, parse
from flip.cli.demo.scenario import CONFIGURATION, IDS, SYSTEM
from flip.config.paths import LONGEST_SOCKET
from flip.errors import DemoFailed, NoExitStatus

LAST_LINES = 8  # log lines shown per node after a failure
TRACEBACK = "Traceback (most recent call last):"

HOOK = """\
#!/bin/sh
# A flip hook can be any executable. flip runs it as "{name} DATUM CONFIG", where
# CONFIG is JSON, with FLIP_EVENT, FLIP_SYSTEM, FLIP_DATUM, FLIP_NODE and FLIP_CONFIG
# in the environment. Exit status 0 means success.
#
# The bundled {name} {real}.
# This demo hook only {simulated}, and records its
# start and end times in nanoseconds.
set -e
cd "${{0%/*}}/../$FLIP_NODE"
began=$({clock})
{command}
echo "$FLIP_EVENT $1 $began $({clock})" >> record
"""
HOOKS = {
    "ip_up": (
        "adds the address DATUM to an interface and announces it",
        "creates a file, which needs no privileges",
        'touch "holds/$1"',
    ),
    "ip_down": (
        "removes the address DATUM from an interface",
        "removes that file",
        'rm -f "holds/$1"',
    ),
}


class Workspace:
    """The demo's temporary directory.

    :ivar root: the path of the directory.
    """

    def __init__(self, root: Path) -> None:
        self.root = root

    @classmethod
    def make(cls) -> Workspace:
        """Create a directory that supports sockets and executables, and write the hooks.

        :raises DemoFailed: no candidate location is usable.
        """
        refused = []
        for base in _candidate_directories():
            try:
                root = Path(tempfile.mkdtemp(prefix="flip-demo-", dir=base))
            except OSError as error:
                refused.append(f"{base}: {error.strerror}")
                continue
            workspace = cls(root)
            try:
                reason = workspace._path_problem() or workspace._write_hooks()
            except OSError as error:
                reason = str(error)
            except BaseException:
                workspace.remove()
                raise
            if not reason:
                return workspace
            workspace.remove()
            refused.append(f"{base}: {reason}")
        tried = "; ".join(refused)
        raise DemoFailed(f"No usable temporary directory ({tried}). Set TMPDIR to a different one.")

    def remove(self) -> None:
        """Remove the directory, retrying because hooks may still be writing to it."""
        for _ in range(3):
            shutil.rmtree(self.root, ignore_errors=True)
            if not self.root.exists():
                return
        shutil.rmtree(self.root)

    def configure(self, id: str, ports: Mapping[str, int]) -> Path:
        """Write a node's configuration, with the port at which it reaches each server."""
        configuration: dict[str, Any] = copy.deepcopy(CONFIGURATION)
        configuration["id"] = id
        for server, port in ports.items():
            configuration["servers"][server]["port"] = port
        system = configuration["cluster"]["system"][SYSTEM]
        # Absolute paths ensure that the real hooks of the same name are never run.
        system["alive"] = str(self.root / "hooks" / system["alive"])
        system["down"] = str(self.root / "hooks" / system["down"])
        configuration["state_dir"] = str(self.root / id / "state")
        configuration["control"] = str(self.control(id))
        path = self.root / id / "flip.json"
        path.write_text(json.dumps(configuration, indent=2) + "\n")
        return path

    def control(self, id: str) -> Path:
        """Return the path of a node's control socket."""
        return self.root / id / "control"

    def log(self, id: str) -> Path:
        """Return the path of a node's log."""
        return self.root / id / "log"

    def last_lines(self, id: str) -> list[str]:
        """Return the last lines of a node's log."""
        return self._logged(id)[-LAST_LINES:]

    def has_traceback(self, id: str) -> bool:
        """Return whether a node logged an internal error."""
        return any(line.endswith(TRACEBACK) for line in self._logged(id))

    def _logged(self, id: str) -> list[str]:
        try:
            return self.log(id).read_text(errors="replace").splitlines()
        except FileNotFoundError:
            return []

    def files(self, id: str) -> frozenset[str]:
        """Return the data points for which a node's hooks have created a file."""
        return frozenset(path.name for path in (self.root / id / "holds").iterdir())

    def runs(self) -> list[HookRun]:
        """Return all hook runs so far, ordered by end time."""
        runs = [run for id in IDS for run in self._runs(id)]
        return sorted(runs, key=lambda run: run.ended)

    def _runs(self, id: str) -> list[HookRun]:
        try:
            return parse(id, (self.root / id / "record").read_text())
        except FileNotFoundError:
            return []

    def _write_hooks(self) -> str:
        """Write the hooks; return why they cannot be executed here, or an empty string."""
        for id in IDS:
            (self.root / id / "holds").mkdir(parents=True)
        directory = self.root / "hooks"
        directory.mkdir()
        for name, (real, simulated, command) in HOOKS.items():
            hook = directory / name
            hook.write_text(
                HOOK.format(
                    name=name, real=real, simulated=simulated, command=command, clock=_clock()
                )
            )
            hook.chmod(0o700)
            if not os.access(hook, os.X_OK):
                return "files cannot be executed there (noexec)"
        return ""

    def _path_problem(self) -> str:
        """Return why the directory's path is unusable, or an empty string."""
        longest = max(len(os.fsencode(self.control(id))) for id in IDS)
        if longest > LONGEST_SOCKET:
            return "its path is too long for a UNIX socket"
        text = os.fsencode(self.root).decode("utf-8", "replace")
        # Braces would be mistaken for the {id} placeholder in configured paths.
        unusable = text != str(self.root) or "{" in text
        return "its path cannot be used in a configuration file" if unusable else ""


def _candidate_directories() -> Iterator[str]:
    """Yield candidate parent directories, starting with the user's temporary directory."""
    with suppress(FileNotFoundError):  # none of the standard directories is writable
        yield tempfile.gettempdir()
    yield from ("/tmp", "/var/tmp", "/dev/shm", os.path.expanduser("~"))


def _clock() -> str:
    """Return a shell command that prints the time in nanoseconds; not every date has %N."""
    try:
        printed = run_command(["date", "+%s%N"], timeout=10).stdout
    except NoExitStatus:
        printed = ""
    if printed.strip().isdigit():
        return "date +%s%N"
    return f"{shlex.quote(sys.executable)} -c 'import time; print(time.time_ns())'"
