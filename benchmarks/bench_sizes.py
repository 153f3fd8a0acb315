"""The CPU time of commands and of a node, by the size of the configuration.

Each case runs at its full size, at a tenth of it, and with a single item, which is the fixed cost.
Its *growth* is the ratio of the first two without the fixed cost: 10 if the cost is linear, and 100
if it is quadratic. The builds take turns, and each figure is the lowest of several runs.

Requires root, because it runs in its own network namespace, where a lone node holds real VIPs.
"""

from __future__ import annotations

import argparse
import compileall
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.failover.intervals import export
from flip.cli.demo.cluster import environment
from flip.control.client import request
from flip.errors import ControlUnavailable
from tests.real.end_to_end.cluster import KEY
from tests.support.launcher import BIN, Process, node_command, tail

MAX_GROWTH = 15.0  # of the time outside the kernel
NOISE = 0.05  # seconds; a smaller difference from the fixed cost counts as this
LIMIT = 600.0  # seconds for a node to hold its VIPs
QUIET = 0.5  # seconds in which an idle node uses less than a tenth of a CPU
ROOT = Path(__file__).resolve().parent.parent
NETWORK = """\
link set lo up
link add lan0 type veth peer name lan1
link set lan0 up
link set lan1 up
address add 10.0.0.1/8 dev lan0
"""

Settings = dict[str, Any]


class Cost(NamedTuple):
    """CPU seconds, and those outside the kernel; for a command, bytes of memory and of output.

    Linux counts this process's memory at the fork towards a command's peak.
    """

    seconds: float
    user: float
    memory: int = 0
    output: int = 0


def vips(count: int) -> list[str]:
    """Return addresses in the subnet of the namespace."""
    return [str(ip_address("10.1.0.1") + number) for number in range(count)]


def cluster(data: dict[str, list[str]], servers: int) -> Settings:
    """Return a configuration in which all servers have all systems, whose VIPs are `data`."""
    system = {"type": "shard", "provider": "address"}
    return {
        "id": "n1",
        "key": KEY,
        "state_dir": "state",
        "control": "control",
        "servers": {
            f"n{number}": {"ip": f"10.0.0.{number}", "systems": [*data]}
            for number in range(1, servers + 1)
        },
        "cluster": {"system": {name: system | {"data": data[name]} for name in data}},
    }


def many_vips(count: int, servers: int = 1) -> Settings:
    """Return a configuration with one system."""
    return cluster({"s0": vips(count)}, servers)


def many_systems(count: int, servers: int = 1) -> Settings:
    """Return a configuration with a system for each VIP."""
    return cluster({f"s{number}": [vip] for number, vip in enumerate(vips(count))}, servers)


class Run:
    """One measurement of the build in the directory `tree`, with its files in `directory`."""

    def __init__(self, tree: str, directory: Path) -> None:
        self.directory = directory
        self.file = directory / "flip.json"
        self._environ = {"PYTHONPATH": tree}

    def write(self, settings: Settings, name: str = "flip.json") -> None:
        """Write a private configuration file."""
        (self.directory / name).touch(0o600)
        (self.directory / name).write_text(json.dumps(settings, indent=2))

    def flip(self, *words: str, statuses: tuple[int, ...] = (0,)) -> Cost:
        """Run a command, which must exit with one of `statuses`."""
        log = self.directory / "output"
        with log.open("wb") as output:
            process = subprocess.Popen(
                [BIN / "flip", *words],
                cwd=self.directory,
                env=environment(os.environ) | self._environ,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode not in statuses:
            sys.exit(f"flip {words[0]} exited with {process.returncode}:\n{tail(log)}")
        seconds = usage.ru_utime + usage.ru_stime
        return Cost(seconds, usage.ru_utime, usage.ru_maxrss * 1024, log.stat().st_size)

    @contextmanager
    def node(self, settings: Settings) -> Iterator[Process]:
        """Run a node, and remove its VIPs afterwards."""
        self.write(settings)
        node = Process(node_command(self.file), self.directory / "log", environ=self._environ)
        try:
            yield node
        finally:
            node.close()
            subprocess.run(["ip", "link", "delete", "lan0"], check=True)
            connect()

    def settle(self, node: Process, count: int) -> Cost:
        """Wait until a node is idle and holds `count` VIPs; return its cost until then."""
        deadline = time.monotonic() + LIMIT
        while node.running and time.monotonic() < deadline:
            before = cpu_time(node)
            time.sleep(QUIET)
            used = cpu_time(node)
            if used.seconds - before.seconds < QUIET / 10 and self._held() == count:
                return used
        sys.exit(f"The node does not hold {count} VIPs:\n{tail(node.log)}")

    def _held(self) -> int:
        try:
            status = request(self.directory / "control", "status", timeout=LIMIT)
        except ControlUnavailable:
            return 0
        return sum(len(system["held"]) for system in status["systems"].values())


def cpu_time(process: Process) -> Cost:
    """Return the CPU time of all threads of a process."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    user, kernel = (int(ticks) / os.sysconf("SC_CLK_TCK") for ticks in fields[11:13])
    return Cost(user + kernel, user)


def connect() -> None:
    """Create the interface of the namespace."""
    subprocess.run(["ip", "-batch", "-"], input=NETWORK, text=True, check=True)


def apply(run: Run, settings: Settings, count: int) -> Cost:
    """Measure the node while `flip apply` adds one VIP."""
    with run.node(settings) as node:
        run.settle(node, count)
        settings["cluster"]["system"]["s0"]["data"].append("10.2.0.1")
        run.write(settings, "new.json")
        before = cpu_time(node)
        run.flip("apply", "new.json", "--yes")
        after = run.settle(node, count + 1)
        return Cost(after.seconds - before.seconds, after.user - before.user)


def start(run: Run, count: int) -> Cost:
    """Measure a node until it holds all VIPs."""
    with run.node(many_vips(count)) as node:
        return run.settle(node, count)


def init(run: Run, count: int) -> Cost:
    """Measure `flip init` for three nodes."""
    nodes = [f"--node=n{number}=10.0.0.{number}" for number in (1, 2, 3)]
    return run.flip("init", "--directory=.", *nodes, *(f"--vip={vip}" for vip in vips(count)))


def read(run: Run, command: str, count: int) -> Cost:
    """Measure a command that reads a valid file with three servers."""
    run.write(many_systems(count, servers=3))
    return run.flip(command, "-c", "flip.json")


def comments(run: Run, kibibytes: int) -> Cost:
    """Measure `flip check` with the shortest possible comments; it may refuse the file."""
    run.write(many_vips(1))
    with run.file.open("a") as file:
        file.writelines("#\n" * 512 for _ in range(kibibytes))
    return run.flip("check", "-c", "flip.json", statuses=(0, 2))


def unknown_keys(run: Run, count: int) -> Cost:
    """Measure `flip check` with unknown settings."""
    run.write(many_vips(1) | {f"unknown_{number}": 1 for number in range(count)})
    return run.flip("check", "-c", "flip.json", statuses=(2,))


CASES: dict[str, tuple[int, Callable[[Run, int], Cost]]] = {
    "apply-systems": (1_000, lambda run, count: apply(run, many_systems(count), count)),
    "apply-vips": (10_000, lambda run, count: apply(run, many_vips(count), count)),
    "start-vips": (10_000, start),
    "init-vips": (10_000, init),
    "check-systems": (10_000, lambda run, count: read(run, "check", count)),
    "plan-systems": (10_000, lambda run, count: read(run, "plan", count)),
    "check-comments": (60 * 1024, comments),
    "check-unknown": (100_000, unknown_keys),
}


def measure(case: str, tree: str, size: int) -> Cost:
    """Run a case once."""
    with tempfile.TemporaryDirectory() as directory:
        return CASES[case][1](Run(tree, Path(directory)), size)


def growth(fixed: float, tenth: float, full: float) -> float:
    """Return by how much a cost grows without its fixed part."""
    return (full - fixed) / max(tenth - fixed, NOISE)


def cells(fixed: Cost, tenth: Cost, full: Cost) -> Iterator[str]:
    """Yield the figures of one build."""
    yield from (f"{cost.seconds:.2f}" for cost in (fixed, tenth, full))
    ratio = growth(fixed.seconds, tenth.seconds, full.seconds)
    yield f"{ratio:.1f}" if ratio > 1 else "-"  # the full size may be refused at once
    yield f"{full.seconds - full.user:.2f}"
    yield f"{tenth.memory / 1e6:,.0f}; {full.memory / 1e6:,.0f}" if full.memory else ""
    yield f"{tenth.output / 1e3:,.0f}; {full.output / 1e3:,.0f}" if full.memory else ""


def compare(case: str, trees: dict[str, str], runs: int) -> bool:
    """Print a row for each build; return whether the last one meets the target."""
    size = CASES[case][0]
    sizes = (1, size // 10, size)
    costs: dict[tuple[str, int], list[Cost]] = {}
    for count in sizes * runs:
        for build, tree in trees.items():
            costs.setdefault((build, count), []).append(measure(case, tree, count))
    for build in trees:
        lowest = [min(costs[build, count]) for count in sizes]
        print(f"| {case} | {size:,} | {build} | {' | '.join(cells(*lowest))} |", flush=True)
    return growth(*(cost.user for cost in lowest)) <= MAX_GROWTH


def main() -> int:
    """Print a Markdown table; return 1 if the last build misses the target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="*", default=["."], help="commits; . is the working tree")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=[*CASES])
    parser.add_argument("--runs", type=int, default=3, help="per figure (%(default)s)")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if not args.inside:
        os.execvp("unshare", ["unshare", "--net", sys.executable, *sys.orig_argv[1:], "--inside"])
    connect()
    with ExitStack() as stack:
        trees = dict.fromkeys(args.builds, str(ROOT))
        compileall.compile_dir(ROOT / "flip", quiet=1)
        for commit in trees.keys() - {"."}:
            trees[commit] = stack.enter_context(tempfile.TemporaryDirectory())
            export(commit, trees[commit])
        print(f"CPU seconds; the target is a growth of {MAX_GROWTH:g} outside the kernel.\n")
        print("| case | size | build | fixed | tenth | full | growth | kernel | MB | output, kB |")
        print("|---" * 10 + "|")
        results = [compare(case, trees, args.runs) for case in args.cases]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
