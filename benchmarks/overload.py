"""The time until many real nodes on one host are calm, after their start and after a pause.

A cluster is calm when all nodes are ready and together use less than one CPU. Linux only:
python -m benchmarks.overload
"""

from __future__ import annotations

import argparse
import compileall
import signal
import sys
import time

from benchmarks.bench_idle import cpu
from benchmarks.failover.flip_program import ROOT
from flip.cli.demo.scenario import SYSTEM
from flip.cli.installation.keygen import new_key
from tests.real.end_to_end.cluster import LOOPBACK, Cluster
from tests.support.ports import free_ports

SPACING = 0.4  # seconds between two starts
PAUSE = 10.0  # seconds
WINDOW = 5.0  # seconds over which the CPU time is measured
LIMIT = 300.0  # seconds


class LargeCluster(Cluster):
    """Nodes on loopback, with one hook data point each."""

    def __init__(self, count: int) -> None:
        super().__init__(key=new_key())
        del self.configuration["id"], self.configuration["quorum"]
        self.configuration["servers"] = {
            f"n{number}": {"ip": LOOPBACK, "port": port, "systems": [SYSTEM]}
            for number, port in enumerate(free_ports(LOOPBACK, count))
        }
        self.system.update(alive="/bin/true", down="/bin/true", data=[*self.servers])
        for id in self.servers:
            self.workspace.log(id).parent.mkdir()

    def cpu(self) -> float:
        """Return the CPU seconds of all nodes so far."""
        return sum(cpu(node.pid) for node in self.nodes.values())

    def until_calm(self) -> float:
        """Return the seconds until the first window in which the cluster is calm begins."""
        began = time.monotonic()
        while (waited := time.monotonic() - began) < LIMIT:
            before = self.cpu()
            time.sleep(WINDOW)
            ready = ((self.status(id) or {}).get("settled") for id in self.nodes)
            if self.cpu() - before < WINDOW and all(ready):
                return waited
        sys.exit(f"The cluster is not calm after {LIMIT:.0f} s.")


def measure(count: int) -> tuple[float, float]:
    """Return the seconds until calm after the last start, and after pausing half of the nodes."""
    with LargeCluster(count) as cluster:
        file = cluster.write()
        for id in cluster.servers:
            time.sleep(SPACING)
            cluster.start(id, path=file)
        started, paused = cluster.until_calm(), [*cluster.nodes.values()][::2]
        for node in paused:
            node.send(signal.SIGSTOP)
        time.sleep(PAUSE)
        for node in paused:
            node.send(signal.SIGCONT)
        return started, cluster.until_calm()


def main() -> None:
    """Print one row of a Markdown table per size."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sizes", nargs="*", type=int, default=[60, 100], help="nodes (60 100)")
    sizes = parser.parse_args().sizes
    compileall.compile_dir(ROOT / "flip", quiet=1)
    for count in sizes:
        started, resumed = measure(count)
        print(f"| {count} | {started:.0f} s | {resumed:.0f} s |", flush=True)


if __name__ == "__main__":
    main()
