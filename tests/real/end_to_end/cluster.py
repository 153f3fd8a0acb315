"""Real nodes for tests and benchmarks: ``twistd`` children on loopback, always cleaned up.

Everything blocks, so no reactor is needed. The hooks are the demo's, which record their runs.
"""

from __future__ import annotations

import copy
import json
import os
import subprocess
import time
from collections import deque
from collections.abc import Collection, Mapping, Sequence, Set
from pathlib import Path
from typing import Any, Self

from flip.cli.demo.cluster import environment
from flip.cli.demo.records import HookRun
from flip.cli.demo.scenario import CONFIGURATION, IDS, SYSTEM, Observation, Row
from flip.cli.demo.workspace import Workspace
from flip.control.client import request
from flip.errors import ControlUnavailable
from tests.real.end_to_end.processes import running_hooks
from tests.real.end_to_end.settling import Placement, Snapshot, is_ready
from tests.support.launcher import BIN, SLOWDOWN, Process, node_command, tail
from tests.support.ports import free_ports
from tests.support.waiting import INTERVAL, Condition, Description, wait_until

LOOPBACK = "127.0.0.1"
# Milliseconds. Frequent gossip shortens the tests. `ping_timeout` keeps the product's default,
# because a busy machine can stall a node for longer than a shorter one.
QUICK_GOSSIP = {"gossip_interval": 300}
SETTLING_INTERVAL = 0.1  # seconds between two observations; longer than a system's default `delay`

KEY = "uO0kq7Hc2Yd9mXw4RbT1sLzE6vNfG8aJ3iPpC5yKhWg="  # the demo's is refused outside loopback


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
        self.configuration: dict[str, Any] = copy.deepcopy(CONFIGURATION) | {"key": KEY} | settings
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

    def served(self, id: str) -> Set[str]:
        """Return what a node really serves of `system`, whatever it reports."""
        return self.workspace.files(id)

    def snapshot(self, ids: Collection[str]) -> Snapshot:
        """Observe these nodes, their resources and their hooks."""
        statuses = {id: self.status(id) for id in ids}
        responding = {id: status for id, status in statuses.items() if status}
        daemons = [self.nodes[id].pid for id in responding]
        guards = [status["guard"]["pid"] for status in responding.values() if status["guard"]]
        served = {id: self.served(id) for id in responding}
        return Snapshot(statuses, served, running_hooks(daemons + guards))

    def await_settled(
        self,
        placement: Placement | None = None,
        *,
        data: Collection[str] | None = None,
        killed: Collection[str] = (),
        limit: float = 30,
    ) -> None:
        """Wait until all nodes are ready and agree, each holds what it should, and no hook runs.

        Two observations in a row must show that, because one can fall between two steps.

        :param placement: what certain nodes must serve; otherwise any agreed placement will do.
        :param data: what must have exactly one owner; by default the `data` of `system`.
        :param killed: the servers that do not run, and that their peers must have declared down.
        """
        ids = [id for id in self.servers if id not in killed]
        data = self.system["data"] if data is None else data
        recent = deque([["not observed twice"]], maxlen=2)  # the obstacles of each observation

        def settled() -> bool:
            recent.append(self.snapshot(ids).obstacles(placement or {}, data, killed))
            return not any(recent)

        def describe() -> str:
            earlier, latest = recent
            return f"the cluster settles: {'; '.join(latest or earlier)}"

        self.wait(settled, limit, describe, SETTLING_INTERVAL)

    def await_row(self, row: Row) -> None:
        """Wait until the cluster has settled as in a row of the demo's table."""
        assert row.connected, "a partitioned cluster does not settle"
        placement = {id: held for id, held in row.holds.items() if held is not None}
        self.await_settled(placement, data=(), killed=row.holds.keys() - placement.keys())

    def await_ready(self, *ids: str) -> None:
        """Wait until these nodes are ready, in a cluster that need not settle."""

        def ready() -> bool:
            return all(is_ready(self.status(id)) for id in ids)

        self.wait(ready, 30, f"{ids} are ready", SETTLING_INTERVAL)

    def wait(
        self, condition: Condition, limit: float, what: Description, interval: float = INTERVAL
    ) -> float:
        """Call `wait_until` with a `limit` for an idle machine; a failure includes the logs."""
        try:
            return wait_until(condition, what, limit * SLOWDOWN, interval)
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
