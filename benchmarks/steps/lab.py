"""Three real nodes in network namespaces, whose steps are recorded. The first one owns all VIPs."""

from __future__ import annotations

import json
import os
import re
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from benchmarks.bench_sizes import Cost, Settings, cpu_time
from benchmarks.failover.network import addresses
from flip.cli.demo.cluster import environment
from flip.control.client import request
from flip.errors import RequestRefused
from tests.real.end_to_end.cluster import KEY
from tests.real.network.namespaces import Lan
from tests.support.launcher import BIN, Process, node_command

IDS = ("n1", "n2", "n3")
SITE = "http://127.0.0.1:2280"  # in the first node's namespace
LIMIT = 240.0  # seconds for a request, and for the nodes to come to rest
QUIET = 0.5  # seconds in which no node at rest uses more than `BUSY`
BUSY = 0.15  # of a CPU
PARALLEL = 12  # connections; a node closes those of a client that has many more
# In milliseconds, and so long that a busy machine causes no failover and no expiry.
PING_TIMEOUT = 15_000
LEASE = 60_000
LOG_LINES = 15
SYSTEM = re.compile(r"\bs\d+: ")
TIMED_NODE = Path(__file__).with_name("timed_node.py")


class Step(NamedTuple):
    """The CPU seconds of a step, those of garbage collection, and those of each stack."""

    seconds: float = 0.0
    collecting: float = 0.0
    stacks: dict[str, float] = {}  # noqa: RUF012 - never changed


def one_system(count: int) -> Settings:
    """Return a system with `count` VIPs."""
    return {"s0": {"type": "failover", "provider": "address", "data": addresses(count)}}


def many_systems(count: int) -> Settings:
    """Return `count` systems with one VIP each."""
    return {
        f"s{number}": {"type": "failover", "provider": "address", "data": [vip]}
        for number, vip in enumerate(addresses(count))
    }


def checked_systems(count: int) -> Settings:
    """Return `count` systems with one VIP and two health checks each."""
    checks = [
        {"name": "port", "tcp": "127.0.0.1:2280", "interval": 30_000, "shared": True},
        {"name": "link", "link": "eth0"},
    ]
    return {name: system | {"check": checks} for name, system in many_systems(count).items()}


class Lab:
    """A running cluster.

    :ivar settings: the content of its file at the start.
    :ivar vips: the number of VIPs in that file.
    :ivar commands: the control commands that have been measured.
    """

    def __init__(self, lan: Lan, directory: Path, tree: str, systems: Settings) -> None:
        self.settings: Settings = {
            "key": KEY,
            "state_dir": "state-{id}",
            "control": "{id}.sock",
            "http": {},
            "ping_timeout": PING_TIMEOUT,
            "servers": {
                id: {"ip": host.address, "systems": [*systems]}
                for id, host in zip(IDS, lan.hosts, strict=True)
            },
            "cluster": {
                "config": {"kernel_lease": LEASE},
                "system": systems,
            },
        }
        self.vips = sum(len(system["data"]) for system in systems.values())
        self.commands: set[str] = set()
        self.directory = directory
        self._hosts = dict(zip(IDS, lan.hosts, strict=True))
        self._tree = tree
        self._nodes: dict[str, Process] = {}
        self._offsets = dict.fromkeys(IDS, 0)  # of the first unread record

    def start(self, stack: ExitStack, explain: bool) -> None:
        """Start the nodes, which `stack` kills."""
        file = self.write("flip.json", self.settings)
        for id, host in self._hosts.items():
            host.run("ip", "address", "add", f"10.78.255.{id[1:]}/16", "dev", host.interface)
            environ = {
                "PYTHONPATH": self._tree,
                "STEPS_FILE": str(self.directory / f"{id}.steps"),
                "STEPS_EXPLAIN": "1" if explain else "",
            }
            words = node_command(file, id, runner=(sys.executable, "-P", TIMED_NODE))
            node = Process(host.command(*words), self.directory / f"{id}.log", environ=environ)
            stack.callback(node.close)
            self._nodes[id] = node
        self.settle(self.vips)

    def write(self, name: str, settings: Settings) -> Path:
        """Write a private configuration file."""
        file = self.directory / name
        file.touch(0o600)
        file.write_text(json.dumps(settings))
        return file

    def flip(self, *words: str, statuses: tuple[int, ...] = (0,)) -> None:
        """Run a command on the first node; it must exit with one of `statuses`."""
        node = ("-c", "flip.json", "--id", IDS[0])
        result = self._hosts[IDS[0]].run(
            str(BIN / "flip"),
            *words,
            *node,
            check=False,
            timeout=LIMIT,
            cwd=self.directory,
            env=environment(os.environ) | {"PYTHONPATH": self._tree},
        )
        if result.returncode not in statuses:
            output = (result.stdout + result.stderr)[-2000:]
            sys.exit(f"flip {words[0]} exited with {result.returncode}:\n{output}{self._logs()}")

    def request(self, command: str, **arguments: Any) -> Any:
        """Send a request to the control socket of the first node."""
        return request(self.directory / f"{IDS[0]}.sock", command, timeout=LIMIT, **arguments)

    def get(self, *paths: str, options: tuple[str, ...] = (), check: bool = False) -> str:
        """Read pages of the first node, all at once."""
        curl = ["curl", "--silent", "--noproxy", "*", "--parallel", "--parallel-immediate"]
        curl += ["--parallel-max", str(PARALLEL)]
        urls = (SITE + path for path in paths)
        return self._hosts[IDS[0]].run(*curl, *options, *urls, check=check, timeout=LIMIT).stdout

    def all_commands(self) -> set[str]:
        """Return the control commands that the node says it has."""
        try:
            self.request("unknown")
        except RequestRefused as refusal:
            return set(str(refusal).splitlines()[0].partition("commands: ")[2].split(", "))
        sys.exit("The node has accepted an unknown command.")

    def all_routes(self) -> set[str]:
        """Return the paths that the node says it has."""
        return set(re.findall(r"/[\w/.]*?(?=,|\.$)", json.loads(self.get("/unknown"))["error"]))

    def expiries(self) -> int:
        """Return how often the nodes have logged that VIPs have expired."""
        return sum(node.log.read_text().count("expired before") for node in self._nodes.values())

    def cost(self) -> Cost:
        """Return the CPU time that the first node has used."""
        return cpu_time(self._nodes[IDS[0]])

    def settle(self, held: int | None = None) -> None:
        """Wait until the nodes are at rest, the first one with `held` VIPs if that is given."""
        deadline = time.monotonic() + LIMIT
        while time.monotonic() < deadline and all(node.running for node in self._nodes.values()):
            if self._is_quiet() and held in (None, self._held()):
                return
        sys.exit(
            f"The nodes do not come to rest; the first has {self._held()} VIPs:\n{self._logs()}"
        )

    def _logs(self) -> str:
        """Return the last lines that each node has logged about anything but a single system."""
        lines = []
        for id, node in self._nodes.items():
            general = [
                line for line in node.log.read_text().splitlines() if not SYSTEM.search(line)
            ]
            lines += [f"{id}: {line}" for line in general[-LOG_LINES:]]
        return "\n".join(lines)

    def _is_quiet(self) -> bool:
        before = {node: cpu_time(node).seconds for node in self._nodes.values()}
        time.sleep(QUIET)
        return all(cpu_time(node).seconds - used < BUSY * QUIET for node, used in before.items())

    def _held(self) -> int:
        listing = self._hosts[IDS[0]].run("ip", "-4", "-brief", "address").stdout
        return listing.count("10.78.") - 1  # without the host's own address

    def steps(self) -> list[Step]:
        """Return the steps of all nodes since the last call."""
        steps = []
        for id in IDS:
            with (self.directory / f"{id}.steps").open("rb") as file:
                file.seek(self._offsets[id])
                lines = file.readlines()
            self._offsets[id] += sum(map(len, lines))
            for record in map(json.loads, lines):
                if "command" in record:
                    self.commands.add(record["command"])
                else:
                    steps.append(Step(**record))
        return steps


@contextmanager
def running(tree: str, systems: Settings, explain: bool = False) -> Iterator[Lab]:
    """Run a cluster of the build in the directory `tree`."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory()))
        lab = Lab(stack.enter_context(Lan(len(IDS), alone=False)), directory, tree, systems)
        lab.start(stack, explain)
        yield lab
