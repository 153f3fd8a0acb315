"""Collects the events of a round: from the kernels, the services, the client and the lab itself."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from pathlib import Path

from benchmarks.failover.responder import ON_LOOPBACK
from tests.labs.chaos.clusters import CLIENT, SPARE_VIP, WITNESS, Cluster
from tests.labs.chaos.timeline import Event, Fact, State, Timeline, Verb, replay
from tests.real.network.namespaces import Host
from tests.real.network.tcp_echo import FAILED
from tests.support.checkout import ROOT

RESPONDER = "benchmarks/failover/responder.py"
TCP_ECHO = "tests/real/network/tcp_echo.py"
CLOCK_STEP = 0.5  # seconds; flip reacts to a larger one, and the services' logs would be off


class NoVerdict(Exception):
    """The lab has failed to inject a fault or to observe, so the round cannot pass."""


class Observers:
    """The observing processes and their logs.

    :ivar processes: by log. They stand for a host's kernel, and so survive its loss of power.
    """

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.began = time.monotonic()
        self._epoch = time.time() - self.began
        self._cluster = cluster
        self._directory = directory
        self._daemons = directory / "daemons"
        self._vips = [resource.name for resource in cluster.resources if resource.is_vip]
        self._noted: list[Event] = []

    def start(self, hosts: Mapping[str, Host]) -> None:
        self._daemons.touch()
        for host, output, program in self._programs():
            command = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-P", *program]
            with (self._directory / output).open("w") as log:
                self.processes[output] = hosts[host].popen(
                    *command, stdin=subprocess.PIPE, stdout=log, cwd=ROOT
                )

    def _programs(self) -> Iterator[tuple[str, str, list[str]]]:
        """Yield the host, the name of the log and the arguments of each observer."""
        yield CLIENT, f"{CLIENT}.addresses", ["tests/labs/chaos/client.py", *self._vips]
        yield WITNESS, "stalls", ["tests/labs/chaos/stalls.py", str(self._daemons)]
        for host in self._cluster.hosts:
            yield host, f"{host}.addresses", [RESPONDER, str(ord(host)), "--loopback"]
        if draining := [resource.name for resource in self._cluster.resources if resource.drains]:
            yield CLIENT, f"{CLIENT}.tcp", [TCP_ECHO, "follow", *draining]
            for host in self._cluster.hosts:
                yield host, f"{host}.tcp", [TCP_ECHO, "answer", host]
                yield host, f"{host}.tables", ["tests/labs/chaos/tables.py"]

    def check(self) -> None:
        """Raise `NoVerdict` unless the logs can be trusted."""
        for name, process in self.processes.items():
            if process.poll() is not None:
                raise NoVerdict(f"the observer for {name} has exited")

    def finish(self) -> None:
        """End the observers. Each shows by its exit that it was still working."""
        self.check()
        for name, process in self.processes.items():
            process.communicate(timeout=10)
            if process.returncode:
                raise NoVerdict(f"the observer for {name} has failed")
        if abs(time.time() - time.monotonic() - self._epoch) > CLOCK_STEP:
            raise NoVerdict("the wall clock was stepped")

    def begin(self, host: str, verb: Verb, target: str = "") -> None:
        """Record something that the lab does. A fault is recorded before it can have effects."""
        self.begin_together([Fact(host, verb, target)])

    def begin_together(self, facts: Iterable[Fact]) -> None:
        now = time.monotonic()
        self._noted.extend([Event(now, True, fact) for fact in facts])

    def watch_daemon(self, host: str, pid: int) -> None:
        """Record the start of a daemon, and measure its waits for a CPU."""
        self.begin(host, Verb.STARTED, str(pid))
        with self._daemons.open("a") as file:
            print(pid, file=file)

    def end(self, *verbs: Verb, host: str | None = None, target: str | None = None) -> None:
        """End the facts with these verbs: all of them, or those of one host or target."""
        now = time.monotonic()
        for fact in self.state().facts:
            if fact.verb in verbs and host in (None, fact.host) and target in (None, fact.target):
                self._noted.append(Event(now, False, fact))

    def timeline(self) -> Timeline:
        events = [*self._noted, *self._logged(), *self._new_connections()]
        stalls = [(float(begin), float(end)) for begin, end in self._lines("stalls")]
        return replay(events, time.monotonic(), stalls)

    def state(self) -> State:
        return self.timeline()[-1]

    def save(self) -> None:
        """Write the timeline for a reader, with the time of day that the daemons' logs have."""
        before: frozenset[Fact] = frozenset()
        with (self._directory / "timeline").open("w") as file:
            for state in self.timeline():
                (fact,) = state.facts ^ before
                clock = datetime.fromtimestamp(state.begin + self._epoch)
                sign = "+" if fact in state.facts else "-"
                print(f"{clock:%T} {state.begin - self.began:7.2f}", sign, *fact, file=file)
                before = state.facts

    def _logged(self) -> Iterator[Event]:
        for at, sign, host, vip in self._lines(f"{CLIENT}.addresses"):
            yield Event(float(at), sign == "+", Fact(host, Verb.ANSWERS, vip))
        for host in self._cluster.hosts:
            for at, sign, address in self._lines(f"{host}.addresses"):
                vip = address.removesuffix(ON_LOOPBACK)
                if vip in (*self._vips, SPARE_VIP):
                    verb = Verb.HOLDS if vip == address else Verb.DRAINS
                    yield Event(float(at), sign == "+", Fact(host, verb, vip))
            for at, sign in self._lines(f"{host}.tables"):
                yield Event(float(at), sign == "+", Fact(host, Verb.FORWARDS))
            for at, sign, verb, service in self._lines(f"{host}.service"):
                yield Event(float(at) - self._epoch, sign == "+", Fact(host, Verb(verb), service))

    def _new_connections(self) -> Iterator[Event]:
        accepting: dict[str, Fact] = {}
        for at, kind, vip, host in self._lines(f"{CLIENT}.tcp"):
            if kind != "new":
                continue
            if vip in accepting:
                yield Event(float(at), False, accepting.pop(vip))
            if host != FAILED:
                accepting[vip] = Fact(host, Verb.ACCEPTS, vip)
                yield Event(float(at), True, accepting[vip])

    def _lines(self, name: str) -> list[list[str]]:
        """Return the words of each complete line of a log."""
        path = self._directory / name
        if not path.exists():
            return []
        return [line.split() for line in path.read_text().split("\n")[:-1]]
