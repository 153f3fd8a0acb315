"""Compare the package in dist/ with the last release's, each on the Python that it runs on.

Run it as root, after `make deb`: python -m benchmarks.packages
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import fmean, median
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.failover.flip_program import PACKAGES, packaged_twistd
from benchmarks.failover.grid import Grid, Results
from benchmarks.failover.intervals import ATTEMPTS
from benchmarks.failover.regression import BUILDS
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.table import markdown
from benchmarks.failover.trial import Trial
from tests.labs.hosts.packages import earlier
from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.support.launcher import node_command
from tests.support.waiting import wait_until
from tests.tooling.package import built_package
from tools.package.layout import HOME

HOOKS = 500  # in one round
BUNDLED_HOOKS = 30
ROUNDS = 5
IDLE = 10.0  # seconds
SLOWER_FAILOVER = 1.05  # the highest ratio
SLOWER_HOOK = 2.0  # milliseconds
MOST_MEMORY = 82.0  # MiB
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin", "FLIP_RUNTIME_DIR": ""}
NETWORK = (
    "ip link set lo up; ip link add eth0 up type veth peer eth1; ip link set eth1 up;"
    ' ip address add 192.0.2.1/24 dev eth0; exec "$@"'
)
IN_NAMESPACE = ("unshare", "--net", "sh", "-ec", NETWORK, "sh")


def unpack(package: Path, root: Path) -> None:
    """Extract a package, and create its runtime."""
    subprocess.check_call(["dpkg-deb", "--extract", package, root])
    scripts = root / HOME / "maintainer"
    python = scripts / "python3" if (scripts / "python3").exists() else "/usr/bin/python3"
    subprocess.check_call([python, "-IB", scripts / "runtime.py", "update"])


@contextmanager
def lone_node(root: Path, directory: Path, system: dict[str, Any]) -> Iterator[int]:
    """Run a node of an unpacked package in a network of its own, and yield its PID."""
    settings = {
        "id": "only",
        "key": "the lab's key, which is not a secret",
        "state_dir": "state",
        "control": "control.sock",
        "servers": {"only": {"ip": "192.0.2.1", "systems": ["ip"]}},
        "cluster": {"system": {"ip": {"type": "failover", **system}}},
    }
    file = directory / "flip.json"
    file.write_text(json.dumps(settings))
    command = [*IN_NAMESPACE, *node_command(file, runner=packaged_twistd(root))]
    with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.DEVNULL) as node:
        try:
            yield node.pid
        finally:
            node.terminate()


def memory(root: Path, directory: Path) -> float:
    """Return the RSS of an idle node with one VIP, in MiB."""
    with lone_node(root, directory, {"provider": "address", "data": ["192.0.2.10"]}) as pid:
        routes = Path(f"/proc/{pid}/net/fib_trie")
        wait_until(lambda: "192.0.2.10" in routes.read_text(), "the node has its VIP")
        time.sleep(IDLE)
        (kilobytes,) = re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
        return int(kilobytes) / 1024


def hook_cost(root: Path, directory: Path) -> float:
    """Return the milliseconds for each of many short hooks, which a node runs one at a time."""
    marks = directory / "marks"
    hook = ["/bin/sh", "-c", f"echo >> {marks}"]
    data = [f"d{number}" for number in range(HOOKS)]
    system = {"alive": hook, "down": "/bin/true", "hook_concurrency": 1, "data": data}
    with lone_node(root, directory, system):
        wait_until(marks.exists, "the first hook has run", interval=0.005)
        seconds: float = wait_until(
            lambda: marks.stat().st_size >= HOOKS, "all hooks have run", interval=0.005
        )
    return 1000 * seconds / HOOKS


def bundled_hook_cost(root: Path, directory: Path) -> float:
    """Return the milliseconds for `ip_down`, most of which is the start of Python."""
    hook = root / HOME / "runtimes/library/flip/hooks/ip_down"
    command = f'{root / HOME}/bin/python3 -IS {hook} 192.0.2.10 \'{{"interface": "eth0"}}\''
    script = f"date +%s%N; for _ in $(seq {BUNDLED_HOOKS}); do {command}; done; date +%s%N"
    began, *_, ended = subprocess.check_output([*IN_NAMESPACE, "sh", "-ec", script]).split()
    return (int(ended) - int(began)) / 1e6 / BUNDLED_HOOKS


def alternating(measure: Callable[[Path, Path], float], roots: Path, rounds: int) -> list[float]:
    """Return the median of a measurement for each of `BUILDS`."""
    values: dict[str, list[float]] = {build: [] for build in BUILDS}
    for _ in range(rounds):
        for build in BUILDS:
            with TemporaryDirectory(dir="/dev/shm") as directory:
                values[build].append(measure(roots / build, Path(directory)))
    return [*map(median, values.values())]


def outages(roots: Path, timers: str, runs: int) -> list[float]:
    """Return the mean outage of a crash for each of `BUILDS`, in milliseconds."""
    wanted = [
        Trial(build + timers, "crash", 1, run, one_owner=True, brief=True)
        for run in range(1, runs + 1)
        for build in BUILDS
    ]
    results = Results(roots / f"results{timers}.jsonl")
    for _ in range(ATTEMPTS):
        if results.missing(wanted):
            Grid(results, 1).run(wanted)
    if results.missing(wanted):
        sys.exit(f"Some trials failed {ATTEMPTS} times; see the reasons above.")
    gaps: dict[str, list[float]] = {build + timers: [] for build in BUILDS}
    for trial, outcome in results.of(wanted):
        gaps[trial.program].append(1000 * outcome.gap.median)
    return [*map(fmean, gaps.values())]


def main() -> int:
    """Print the table; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=15, help="crashes per cell (%(default)s)")
    runs = parser.parse_args().runs
    install_signal_handlers()
    rows = [["", "this package", VERSIONS[LAST_RELEASE], "target"]]

    def add(title: str, new: float, old: float, limit: float) -> None:
        verdict = "met" if new <= limit else "MISSED"
        rows.append([title, f"{new:.1f}", f"{old:.1f}", f"{limit:.1f}, {verdict}"])

    with TemporaryDirectory(prefix="flip-packages-") as directory:
        roots = Path(directory)
        os.environ[PACKAGES] = directory
        for build, package in zip(BUILDS, (built_package(), earlier(LAST_RELEASE)), strict=True):
            unpack(package, roots / build)
        new, old = alternating(memory, roots, 1)
        add("RSS of an idle node with one VIP, MiB", new, old, MOST_MEMORY)
        for title, cost in {"a shell as a hook": hook_cost, "ip_down": bundled_hook_cost}.items():
            new, old = alternating(cost, roots, ROUNDS)
            add(f"{title}, ms", new, old, old + SLOWER_HOOK)
        for title, timers in {"default timers": "", "100/200 ms": "-fast"}.items():
            new, old = outages(roots, timers, runs)
            add(f"crash, {title}, ms", new, old, old * SLOWER_FAILOVER)
    print("\n".join(markdown(rows)))
    return int(any(row[-1].endswith("MISSED") for row in rows))


if __name__ == "__main__":
    sys.exit(main())
