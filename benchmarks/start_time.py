"""The time for which a node does not answer during a start and a restart, on an idle or busy host.

Each build is a commit, and runs from compiled bytecode in a session of its own, as under systemd.
The builds take turns, so that other load on the host affects all alike. Run it as root, or a node
cannot raise its priority.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from statistics import median

from benchmarks.failover.intervals import export
from flip.cli.demo.scenario import IDS
from flip.cli.installation.keygen import new_key
from tests.real.end_to_end.cluster import Cluster
from tests.support.launcher import BIN

NODE = IDS[0]
POLL = 0.02  # seconds
LIMIT = 120  # seconds for a start


class Alone(Cluster):
    """One node of a build, which is the directory `tree`."""

    def __init__(self, tree: str) -> None:
        super().__init__(key=new_key(), quorum=1)
        self.configuration["servers"] = {NODE: self.servers[NODE]}
        self.environ = {"PYTHONPATH": tree}

    def prefix(self, id: str) -> list[str]:
        return ["setsid"]

    def boot(self) -> str | None:
        """Return the boot ID of the node, or None while it does not answer."""
        status = self.status(NODE)
        return status["boot"] if status else None

    def silence(self, former: str | None) -> float:
        """Wait for a new run; return the seconds since the run `former` last answered."""
        began = answered = time.monotonic()
        while (boot := self.boot()) in (None, former):
            if boot is not None:
                answered = time.monotonic()
            if time.monotonic() > began + LIMIT:
                sys.exit(f"The node did not start:\n{self.logged(NODE)}")
            time.sleep(POLL)
        return time.monotonic() - answered


def measure(tree: str) -> tuple[float, float]:
    """Return the seconds of a start and of a restart."""
    with Alone(tree) as node:
        node.start(NODE, environ=node.environ)
        start, former = node.silence(None), node.boot()
        node.wait(lambda: bool((node.status(NODE) or {}).get("settled")), LIMIT, "it is ready")
        command = [str(BIN / "flip"), "restart", "--socket", str(node.workspace.control(NODE))]
        node.spawn(command, node.root / "restart.log")
        return start, node.silence(former)


@contextmanager
def busy(loops: int) -> Iterator[None]:
    """Run busy loops, each in its own session, like the other services of a host."""
    with ExitStack() as stack:
        for _ in range(loops):
            loop = subprocess.Popen(["sh", "-c", "while :; do :; done"], start_new_session=True)
            stack.enter_context(loop)
            stack.callback(loop.kill)
        yield


def main() -> None:
    """Print the medians as a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commits", nargs="*", default=["HEAD"], help="the builds (HEAD)")
    parser.add_argument("--runs", type=int, default=5, help="per cell (%(default)s)")
    args = parser.parse_args()
    with ExitStack() as stack:
        trees = {one: stack.enter_context(tempfile.TemporaryDirectory()) for one in args.commits}
        for commit, tree in trees.items():
            export(commit, tree)
        print("| build | busy loops | start | restart |\n|---|---|---|---|")
        for loops in (0, 8 * len(os.sched_getaffinity(0))):
            with busy(loops):
                runs = [[measure(tree) for tree in trees.values()] for _ in range(args.runs)]
            for commit, times in zip(trees, zip(*runs, strict=True), strict=True):
                start, restart = map(median, zip(*times, strict=True))
                print(f"| {commit} | {loops} | {start:.2f} s | {restart:.2f} s |", flush=True)


if __name__ == "__main__":
    main()
