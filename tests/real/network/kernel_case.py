"""The base class of tests of `LinuxKernel` in network namespaces."""

import json
import os
import select
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from tests.real.network import kernel_agent
from tests.real.network.namespaces import Host, Lan, unavailable
from tests.support.checkout import ROOT

PROGRAM = str(Path(kernel_agent.__file__).resolve())


class Agent:
    """Controls a `LinuxKernel` in a namespace.

    :ivar events: its observer's events, as [kind, text, seconds].
    """

    def __init__(self, host: Host, *capabilities: str) -> None:
        environ = {**os.environ, "PYTHONPATH": str(ROOT)}
        pipes: dict[str, Any] = {"stdout": subprocess.PIPE, "env": environ}
        self.process = subprocess.Popen(
            host.command(sys.executable, PROGRAM, *capabilities), stdin=subprocess.PIPE, **pipes
        )
        self.events: list[list[Any]] = []
        self._rest = b""
        assert self._line(100) == ["ready"]

    def ask(self, verb: str, *arguments: object, limit: float = 100) -> Any:
        """Execute a command and return its result."""
        assert self.process.stdin is not None
        self.process.stdin.write(json.dumps([verb, *arguments]).encode() + b"\n")
        self.process.stdin.flush()
        while True:
            kind, *rest = self._line(limit)
            if kind == "event":
                self.events.append(rest)
            elif kind == "failed":
                raise RuntimeError(rest[0])
            else:
                return rest[0]

    def wait(self, what: str, text: str, limit: float = 100) -> float:
        """Wait for an observer event, and return its time."""
        while True:
            for kind, about, when in self.events:
                if (kind, about) == (what, text):
                    return float(when)
            self.events.append(self._line(limit)[1:])

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()

    def _line(self, limit: float) -> list[Any]:
        assert self.process.stdout is not None
        deadline = time.monotonic() + limit
        while b"\n" not in self._rest:
            ready, _, _ = select.select(
                [self.process.stdout], [], [], max(0, deadline - time.monotonic())
            )
            assert ready, f"nothing in {limit} s; events: {self.events[-5:]}"
            data = os.read(self.process.stdout.fileno(), 65536)
            assert data, "the program has ended"
            self._rest += data
        line, _, self._rest = self._rest.partition(b"\n")
        found: list[Any] = json.loads(line)
        return found


class KernelTestCase(SynchronousTestCase):
    """Two hosts on an Ethernet."""

    skip = unavailable()
    alone = True  # see `Lan`

    def setUp(self) -> None:
        self.lan = Lan(2, alone=self.alone)
        self.addCleanup(self.lan.close)
        self.lan.__enter__()
        self.one, self.two = self.lan.hosts

    def agent(self, host: Host | None = None, *capabilities: str) -> Agent:
        """Return a started agent."""
        agent = Agent(host or self.one, *capabilities)
        self.addCleanup(agent.close)
        agent.ask("start")
        return agent
