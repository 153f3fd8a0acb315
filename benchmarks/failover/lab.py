"""One lab: a network, its instruments, and a program that serves addresses."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple

from benchmarks.failover.measures import Event, Holders, Silence
from benchmarks.failover.network import Network
from benchmarks.failover.prober import PERIOD
from benchmarks.failover.programs import Program
from tests.real.network.namespaces import Host, Lan

ROOT = Path(__file__).parents[2]
TICKS = os.sysconf("SC_CLK_TCK")
PAGE = os.sysconf("SC_PAGE_SIZE")
STABLE_FOR = 2.0  # seconds without an event, with one owner per address
START_LIMIT = 90.0  # seconds allowed until the lab is first stable
POLL = 0.05  # seconds
MEGABYTE = 1e6


class NotStable(Exception):
    """The addresses did not end up with one owner each."""


class InstrumentFailed(Exception):
    """An instrument exited prematurely."""


class Usage(NamedTuple):
    """A program's usage on one node: CPU seconds so far, and current memory in bytes."""

    cpu: float
    rss: int


class Lab:
    """A context manager that owns all processes and namespaces of a lab, and removes them.

    :param count: the number of addresses.
    :param nodes: the number of servers.
    :param sample: the number of addresses that are probed at every tick.
    :param slower: the number of ticks between probes of the other addresses.
    :param period: the seconds between ticks.
    :param network: builds the network on the lab's hosts.
    """

    def __init__(
        self,
        program: Callable[[Network, list[str], Path], Program],
        directory: Path,
        count: int,
        nodes: int = 3,
        *,
        sample: int = 50,
        slower: int = 1,
        period: float = PERIOD,
        network: Callable[[Lan], Network] = Network,
    ) -> None:
        self._lan = Lan(nodes + 1, alone=False)
        self.network = network(self._lan)
        self.addresses = self.network.vips(count)
        self.program = program(self.network, self.addresses, directory)
        self.events: list[Event] = []
        self.died: dict[int, float] = {}
        self._holders = Holders()
        self._lock = threading.Lock()
        self._silent = count
        self._report: dict[str, Any] = {}
        self._probing = [str(sample), str(slower), str(period)]
        self._instruments: set[int] = set()
        self._prober: subprocess.Popen[str]
        self._listener = threading.Thread(target=self._listen, daemon=True)

    def __enter__(self) -> Lab:
        self._lan.__enter__()
        try:
            self.network.prepare()
            self.program.directory.mkdir(parents=True, exist_ok=True)
            self.program.configure()
            for node, host in enumerate(self.network.nodes):
                responder = self.instrument(host, "responder", str(node + 1))
                threading.Thread(target=self._watch, args=(node, responder), daemon=True).start()
        except BaseException:
            self._lan.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._lan.close()

    def start(self, nodes: int | None = None) -> None:
        """Start the program and the client's probes.

        :param nodes: the number of nodes to start; None for all.
        :raises NotStable: the lab does not stabilize.
        """
        for node in range(len(self.network.nodes) if nodes is None else nodes):
            self.program.start(node)
        self._prober = self.instrument(self.network.client, "prober", *self._probing)
        assert self._prober.stdin is not None
        self._prober.stdin.write("\n".join([*self.addresses, "", ""]))
        self._prober.stdin.flush()
        self._listener.start()
        if not self.await_stable(0, START_LIMIT):
            raise NotStable(self.describe())

    def await_stable(self, least: float, most: float, quiet: float = STABLE_FOR) -> bool:
        """Wait until every address has one owner and nothing changes; return False on timeout.

        :param least: the minimum wait, in seconds.
        :param most: the timeout, in seconds.
        :param quiet: the seconds for which nothing must change.
        :raises NotStable: a daemon exited unexpectedly.
        :raises InstrumentFailed: the client's prober exited.
        """
        begun = last_change = time.monotonic()
        while (now := time.monotonic()) < begun + most:
            with self._lock:
                if self.events:
                    last_change = max(last_change, self.events[-1].at)
                moving = now < last_change + POLL  # a scan of all addresses would disturb it
                if not moving and (self._silent or not self._has_one_owner_each()):
                    last_change = now
            if now >= begun + least and now >= last_change + quiet:
                return True
            if failed := self.program.failed():
                raise NotStable(failed)
            if status := self._prober.poll():
                raise InstrumentFailed(f"the prober ended with {status}: see its traceback")
            time.sleep(POLL)
        return False

    def _has_one_owner_each(self) -> bool:
        return all(len(self._holders.of(address)) == 1 for address in self.addresses)

    def describe(self) -> str:
        """Summarize how many addresses each node serves, for an error message."""
        owners = [sorted(nodes) for nodes in self.owners().values()]
        found = sorted((group, owners.count(list(group))) for group in {*map(tuple, owners)})
        served = ", ".join(
            f"{count} by {' and '.join(self.program.name(n) for n in group) or 'no node'}"
            for group, count in found
        )
        return f"{served}; {self._silent} silent"

    def owners(self) -> dict[str, set[int]]:
        """Return the live nodes that currently have each address."""
        with self._lock:
            return {address: self._holders.of(address) for address in self.addresses}

    def finish(self) -> dict[str, list[Silence]]:
        """Stop the client's probes, and return the silences of each address.

        :raises InstrumentFailed: the prober had already exited.
        """
        assert self._prober.stdin is not None
        self._prober.stdin.close()
        status = self._prober.wait(60)
        self._listener.join()
        if not self._report:
            raise InstrumentFailed(f"the prober ended with {status} and without a report")
        return {
            address: [(fell, heard) for fell, heard in found]
            for address, found in self._report["silences"].items()
        }

    def blurred(self, begin: float, end: float) -> float:
        """Return the longest time in [begin, end] without any probe; call after `finish`."""
        late = [b - a for a, b in self._report["late"] if a <= end and b >= begin]
        return max(late, default=0.0)

    # Fault injection

    def kill(self, node: int) -> None:
        """Kill every process of the program on a node, as if simultaneously."""
        self.signal(node, signal.SIGSTOP)  # so that none starts a process that is not listed
        _kill(self.processes(node))
        self.program.ended(node)

    def signal(self, node: int, number: signal.Signals) -> None:
        """Send a signal to every process of the program on a node."""
        _signal(self.processes(node), number)

    def crash(self, node: int) -> None:
        """Simulate a power failure on a node, and wait until its daemon has exited."""
        self.power_off(node)
        self.program.ended(node)

    def power_off(self, node: int) -> None:
        """Unplug a node and kill its program, which cannot exit while it waits for a disk."""
        pids = self.processes(node)
        with self._lock:
            self.died[node] = time.monotonic()
            self._holders.dead.add(node)
        self.network.plug(self.network.nodes[node], False)
        _kill(pids)

    def boot(self, node: int) -> None:
        """Simulate a boot: bring the network up, then start the program."""
        self.network.forget(self.network.nodes[node])
        deadline = time.monotonic() + START_LIMIT
        while self._has(node) and time.monotonic() < deadline:
            time.sleep(POLL)
        with self._lock:
            del self.died[node]
            self._holders.dead.discard(node)
        self.network.plug(self.network.nodes[node], True)
        self.program.start(node)

    def _has(self, node: int) -> bool:
        with self._lock:
            return any(self._holders.has(node, address) for address in self.addresses)

    # Measurement

    def usage(self) -> list[Usage]:
        """Return the program's usage on each node."""
        return [
            Usage(
                sum(one.cpu for one in found),
                sum(one.rss for one in found),
            )
            for node in range(len(self.network.nodes))
            for found in [[one for pid in self.processes(node) for one in _usage(pid)]]
        ]

    def add_instrument(self, process: subprocess.Popen[str]) -> None:
        """Mark a process on a node as an instrument, so that faults and usage exclude it."""
        self._instruments.add(process.pid)

    def processes(self, node: int) -> list[int]:
        """Return the PIDs of the program on a node."""
        namespace = self.network.nodes[node].namespace
        listed = subprocess.run(
            ["ip", "netns", "pids", namespace], check=True, text=True, capture_output=True
        )
        return [pid for pid in map(int, listed.stdout.split()) if pid not in self._instruments]

    def instrument(self, host: Host, module: str, *words: str) -> subprocess.Popen[str]:
        """Run a module of this package on a host, with pipes for its input and output."""
        process = host.popen(
            sys.executable, "-m", f"benchmarks.failover.{module}", *words,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            cwd=ROOT,
        )  # fmt: skip
        self.add_instrument(process)
        return process

    def _watch(self, node: int, responder: subprocess.Popen[str]) -> None:
        assert responder.stdout is not None
        for line in responder.stdout:
            at, sign, address = line.split()
            if self.network.is_vip(address):
                event = Event(float(at), node, address, sign == "+")
                with self._lock:
                    self.events.append(event)
                    self._holders.see(event)

    def _listen(self) -> None:
        assert self._prober.stdout is not None
        for line in self._prober.stdout:
            if line.startswith("{"):
                self._report = json.loads(line)
            else:
                self._silent = int(line)


def _signal(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _kill(pids: list[int]) -> None:
    """Stop all processes first, or keepalived's child may see its parent die, and resign."""
    _signal(pids, signal.SIGSTOP)
    _signal(pids, signal.SIGKILL)


def _usage(pid: int) -> list[Usage]:
    """Return the usage of a process and its exited children; empty if it is gone."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
        threads = [one.read_text() for one in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    except FileNotFoundError, ProcessLookupError:
        return []
    fields = text.rpartition(")")[2].split()
    own = sum(int(line.split()[0]) for line in threads) / 1e9  # ticks of 10 ms are too coarse
    return [Usage(own + sum(map(int, fields[13:15])) / TICKS, int(fields[21]) * PAGE)]


def rates(before: list[Usage], after: list[Usage], seconds: float) -> list[float]:
    """Return the CPU usage of each node, in percent of a core."""
    return [
        100 * max(0.0, new.cpu - old.cpu) / seconds
        for old, new in itertools.zip_longest(before, after, fillvalue=Usage(0, 0))
    ]
