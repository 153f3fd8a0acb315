"""A real single-node cluster, for tests of the process itself."""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Callable
from typing import Any

from flip.control.client import request
from flip.demo.cluster import environment
from flip.demo.workspace import Workspace
from flip.errors import ControlUnavailable
from tests.end_to_end.processes import BIN, LOOPBACK, POLL, NotInTime, tail, tie_to_parent
from tests.ports import free_ports

ID = "a"


class SingleNode:
    """A directory, a configuration with the data points `data`, and at most one process.

    The hooks create and remove the file `held-DATUM`.

    :ivar configuration: the file's content; change it before `start`.
    """

    def __init__(self, *data: str) -> None:
        self.workspace = Workspace.make()
        self.root = self.workspace.root
        self.log = self.root / "log"
        self.control = self.root / "control"
        self.path = self.root / "flip.json"
        self.process: subprocess.Popen[bytes] | None = None
        [port] = free_ports(LOOPBACK, 1)
        self.system: dict[str, Any] = {
            "alive": self.hook("alive", 'touch "held-$1"'),
            "down": self.hook("down", 'rm -f "held-$1"'),
            "type": "shard",
            "data": list(data),
        }
        self.configuration: dict[str, Any] = {
            "id": ID,
            "key": "a" * 43 + "=",
            "state_dir": str(self.root / "state"),
            "control": str(self.control),
            "servers": {ID: {"ip": LOOPBACK, "port": port, "systems": ["s"]}},
            "cluster": {"system": {"s": self.system}},
        }

    def hook(self, name: str, script: str) -> str:
        """Write an executable shell script, which runs in `root`; returns its path."""
        path = self.root / "hooks" / name
        path.write_text(f"#!/bin/sh\ncd {self.root}\n{script}\n")
        path.chmod(0o700)
        return str(path)

    def command(self, *options: str, program: str = "twistd") -> list[str]:
        """Write the configuration and return the command line; `options` are twistd's."""
        self.path.write_text(json.dumps(self.configuration))
        return [str(BIN / program), *options, "flip", "-c", str(self.path)]

    def start(
        self, *options: str, output: Any = None, program: str = "twistd"
    ) -> subprocess.Popen[bytes]:
        """Start the node in the foreground.

        :param options: the program's options; twistd needs -n.
        :param output: standard output and error; None for the file `log`.
        """
        with self.log.open("ab") as file:
            self.process = subprocess.Popen(
                self.command(*options, program=program),
                stdin=subprocess.DEVNULL,
                stdout=output or file,
                stderr=output or file,
                cwd=self.root,
                env=environment(os.environ),
                preexec_fn=tie_to_parent,
            )
        return self.process

    @property
    def held(self) -> set[str]:
        """The data points that the node holds, according to its hooks."""
        return {path.name.partition("-")[2] for path in self.root.glob("held-*")}

    def await_served(self) -> None:
        """Wait until the node holds all its data points."""
        self.wait(lambda: self.held == {*self.system["data"]}, "the node holds its data points")

    def status(self) -> dict[str, Any] | None:
        """Return the node's status, or None if it does not respond."""
        try:
            answer: dict[str, Any] = request(self.control, "status")
        except ControlUnavailable:
            return None
        return answer

    def wait(self, condition: Callable[[], Any], what: str, limit: float = 200) -> None:
        """Wait for a state.

        :raises NotInTime: it did not come.
        """
        end = time.monotonic() + limit
        while not condition():
            if time.monotonic() > end:
                raise NotInTime(f"not within {limit} s: {what}\n{tail(self.log)}")
            time.sleep(POLL)

    def await_log(self, text: str) -> None:
        """Wait until the node has logged a text."""
        self.wait(lambda: text in self.log.read_text(errors="replace"), f"logs {text!r}")

    def close(self) -> None:
        """Kill the node and remove the directory."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.workspace.remove()
