"""Real nodes for tests and benchmarks: ``twistd`` children on loopback, always cleaned up.

Everything blocks, so no reactor is needed. The hooks are the demo's, which record their runs.
"""

from __future__ import annotations

import copy
import json
import os
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from flip.control.client import request
from flip.demo.cluster import environment
from flip.demo.records import HookRun
from flip.demo.scenario import CONFIGURATION, IDS, SYSTEM, Observation, Row
from flip.demo.workspace import Workspace
from flip.errors import ControlUnavailable
from tests.launcher import BIN, SLOWDOWN, Process, node_command, tail
from tests.ports import free_ports
from tests.waiting import Condition, Description, wait_until

LOOPBACK = "127.0.0.1"
# Milliseconds. Frequent gossip shortens the tests. `ping_timeout` keeps the product's default,
# because a busy machine can stall a node for longer than a shorter one.
QUICK_GOSSIP = {"gossip_interval": 300}


class Cluster:
    """The demo's three nodes: a directory, a configuration and processes; a context manager.

    :param host: the address of all three nodes.
    :param settings: top-level settings that override the demo's.
    :ivar configuration: the file's content; change it before `start`.
    :ivar workspace: the directory, with the hooks' records.
    :ivar nodes: the latest process of each node.
    :ivar deaths: when nodes were killed, in nanoseconds of the wall clock.
    """

    def __init__(self, host: str = LOOPBACK, **settings: Any) -> None:
        self.workspace = Workspace.make()
        self.root = self.workspace.root
        self.nodes: dict[str, Process] = {}
        self.deaths: dict[str, list[int]] = {id: [] for id in IDS}
        self._processes: list[Process] = []
        self.configuration: dict[str, Any] = copy.deepcopy(CONFIGURATION) | settings
        self.configuration["state_dir"] = str(self.root / "{id}" / "state")
        self.configuration["control"] = str(self.root / "{id}" / "control")
        for server, port in zip(self.servers.values(), free_ports(host, len(IDS)), strict=True):
            server |= {"ip": host, "port": port}
        for event in ("alive", "down"):
            self.system[event] = str(self.root / "hooks" / self.system[event])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def servers(self) -> dict[str, dict[str, Any]]:
        servers: dict[str, dict[str, Any]] = self.configuration["servers"]
        return servers

    @property
    def system(self) -> dict[str, Any]:
        """The system ``ip`` of the configuration."""
        system: dict[str, Any] = self.configuration["cluster"]["system"][SYSTEM]
        return system

    def write(self, name: str = "flip.json", **changes: Any) -> Path:
        """Write the configuration, with `changes` to its top-level settings."""
        path = self.root / name
        path.write_text(json.dumps(self.configuration | changes))
        return path

    def hook(self, name: str, script: str) -> str:
        """Write an executable shell script; return its path."""
        path = self.root / "hooks" / name
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o700)
        return str(path)

    def start(self, *ids: str, path: Path | None = None, **options: Any) -> None:
        """Start nodes, all of them when none is named; `options` are those of `Process`."""
        path = path or self.write()
        for id in ids or IDS:
            command = [*self.prefix(id), *node_command(path, id)]
            self.nodes[id] = self.spawn(command, self.workspace.log(id), **options)

    def prefix(self, id: str) -> list[str]:
        """Return the command that runs a node's command, for example in a namespace."""
        return []

    def spawn(self, args: Sequence[str], log: Path, **options: Any) -> Process:
        """Start any process; it is killed when the cluster is closed."""
        process = Process(args, log, **options)
        self._processes.append(process)
        return process

    def flip(
        self,
        *args: str,
        limit: float = 20,
        input: str = "",
        environ: Mapping[str, str] | None = None,
    ) -> subprocess.CompletedProcess[str]:
        """Run the command ``flip`` to completion."""
        return subprocess.run(
            [str(BIN / "flip"), *args],
            capture_output=True,
            text=True,
            input=input,
            env=environment(os.environ) | dict(environ or {}),
            timeout=limit * SLOWDOWN,
            check=False,
        )

    def kill(self, id: str) -> int:
        """Kill a node with SIGKILL; return the time, in nanoseconds of the wall clock."""
        at = time.time_ns()
        self.deaths[id].append(at)
        self.nodes[id].close()
        return at

    def status(self, id: str) -> dict[str, Any] | None:
        """Return a node's status, or None if it does not respond."""
        node = self.nodes.get(id)
        if node is None or not node.running:
            return None
        try:
            answer: dict[str, Any] = request(self.workspace.control(id), "status")
        except ControlUnavailable:
            return None
        return answer

    def alarms(self, id: str) -> list[str] | None:
        """Return the codes of a node's active alarms, or None if it does not respond."""
        status = self.status(id)
        return None if status is None else [alarm["code"] for alarm in status["active_alarms"]]

    def observe(self) -> Observation:
        """Return the current status and the hooks' files of all nodes."""
        return Observation(
            {id: self.status(id) for id in IDS}, {id: self.workspace.files(id) for id in IDS}
        )

    def await_row(self, row: Row, limit: float = 20) -> None:
        """Wait until all statuses and hook files match a row of the demo's table."""
        found: list[str] = []

        def matches() -> bool:
            found[:] = row.differences(self.observe())
            return not found

        self.wait(matches, limit, lambda: f"{row.name}: {'; '.join(found)}")

    def wait(self, condition: Condition, limit: float, what: Description) -> float:
        """Call `wait_until` with a `limit` for an idle machine; a failure includes the logs."""
        try:
            return wait_until(condition, what, limit * SLOWDOWN)
        except AssertionError as error:
            logs = (f"--- {id}\n{tail(self.workspace.log(id))}" for id in IDS)
            raise AssertionError("\n".join((str(error), *logs))) from error

    def logged(self, id: str) -> str:
        """Return the log of all runs of a node."""
        try:
            return self.workspace.log(id).read_text(errors="replace")
        except FileNotFoundError:
            return ""

    def await_log(self, id: str, text: str, limit: float = 10) -> None:
        """Wait until a node has logged a text."""
        self.wait(lambda: text in self.logged(id), limit, f"{id} logs {text!r}")

    def runs(self) -> list[HookRun]:
        """Return all hook runs so far, in the order in which they ended."""
        return self.workspace.runs()

    def acquired_after(self, id: str, datum: str, since: int) -> float | None:
        """Return the seconds from `since` to the end of a node's first `alive` for a data point.

        :param since: nanoseconds of the wall clock.
        :returns: None if the node has not acquired it since.
        """
        for run in self.runs():
            if (run.node, run.event, run.datum) == (id, "alive", datum) and run.ended > since:
                return (run.ended - since) / 1e9
        return None

    def close(self) -> None:
        """Kill all processes and remove the directory."""
        for process in self._processes:
            process.close()
        self.workspace.remove()
