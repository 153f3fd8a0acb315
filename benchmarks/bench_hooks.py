"""flip's overhead in running a thousand hooks.

The owner of all data points is killed. The time from the next owner's first hook to its last is
compared with `xargs`, which runs the same program as often and with the same concurrency.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from pathlib import Path

from tests.real.end_to_end.cluster import Cluster
from tests.support.waiting import wait_until

COUNT, CONCURRENCY = 1000, 4
OWNER, NEXT_OWNER = "flip1", "flip"
PROGRAMS = {"a shell alone": ":", "a shell that runs `ip`": "ip -4 addr show dev lo > /dev/null"}
LIMIT = 60.0  # seconds
POLL = 0.005  # seconds


def span(marks: Path) -> float:
    """Return the seconds from the first hook's mark to the last one's."""

    def wait_for(count: int) -> float:
        what = f"{count} hooks have written to {marks}"
        return wait_until(
            lambda: marks.exists() and marks.stat().st_size >= count, what, LIMIT, POLL
        )

    wait_for(1)
    return wait_for(COUNT)


def measure(program: str) -> tuple[float, float]:
    """Return the seconds with flip and with `xargs`."""
    with Cluster() as cluster:
        root, data = cluster.root, [f"d{n}" for n in range(COUNT)]
        hook = cluster.hook("mark", f'{program}; echo >> "{root}/${{FLIP_NODE-xargs}}.$FLIP_EVENT"')
        cluster.system.update(
            type="failover", data=data, alive=hook, down=hook, hook_concurrency=CONCURRENCY
        )
        cluster.start()
        span(root / f"{OWNER}.alive")
        time.sleep(1)
        cluster.kill(OWNER)
        with_flip = span(root / f"{NEXT_OWNER}.alive")
        (root / "data").write_text("\n".join(data))
        with subprocess.Popen(["xargs", "-a", root / "data", "-n1", f"-P{CONCURRENCY}", hook]):
            return with_flip, span(root / "xargs.")


def main() -> int:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="takeovers with each program (3)")
    args = parser.parse_args()
    print(f"{COUNT} hooks, {CONCURRENCY} at once, seconds; medians of {args.rounds}")
    print(f"{'':24}{'flip':>7}{'xargs':>7}{'ratio':>7}")
    for title, program in PROGRAMS.items():
        rounds = [measure(program) for _ in range(args.rounds)]
        ours, theirs = map(statistics.median, zip(*rounds, strict=True))
        print(f"{title:24}{ours:7.2f}{theirs:7.2f}{ours / theirs:7.2f}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
