"""What flip adds to the time that a thousand hooks take.

A killed server had them all. From its heir's first hook to the last, beside `xargs`, which starts
the same program as often, as many at once, and does nothing else; in turn.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from pathlib import Path

from tests.end_to_end.processes import Cluster

COUNT, AT_ONCE = 1000, 4
OWNER, HEIR = "flip1", "flip"
PROGRAMS = {"a shell alone": ":", "a shell that runs `ip`": "ip -4 addr show dev lo > /dev/null"}
LIMIT = 60.0  # seconds
POLL = 0.005  # seconds


def span(marks: Path) -> float:
    """Seconds from the first hook's mark to the last one's.

    :raises TimeoutError: not all of them come.
    """
    times, deadline = [], time.monotonic() + LIMIT
    for count in (1, COUNT):
        while not marks.exists() or marks.stat().st_size < count:
            if time.monotonic() > deadline:
                raise TimeoutError(f"not {count} hooks have written to {marks}")
            time.sleep(POLL)
        times.append(time.monotonic())
    return times[1] - times[0]


def measure(program: str) -> tuple[float, float]:
    """Seconds with flip, and with `xargs`."""
    with Cluster() as cluster:
        root, data = cluster.root, [f"d{n}" for n in range(COUNT)]
        hook = cluster.hook("mark", f'{program}; echo >> "{root}/${{FLIP_NODE-xargs}}.$FLIP_EVENT"')
        cluster.system.update(
            type="failover", data=data, alive=hook, down=hook, hook_concurrency=AT_ONCE
        )
        cluster.start()
        span(root / f"{OWNER}.alive")
        time.sleep(1)
        cluster.kill(OWNER)
        with_flip = span(root / f"{HEIR}.alive")
        (root / "data").write_text("\n".join(data))
        with subprocess.Popen(["xargs", "-a", root / "data", "-n1", f"-P{AT_ONCE}", hook]):
            return with_flip, span(root / "xargs.")


def main() -> int:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="takeovers with each program (3)")
    args = parser.parse_args()
    print(f"{COUNT} hooks, {AT_ONCE} at once, seconds; medians of {args.rounds}")
    print(f"{'':24}{'flip':>7}{'xargs':>7}{'ratio':>7}")
    for title, program in PROGRAMS.items():
        rounds = [measure(program) for _ in range(args.rounds)]
        ours, theirs = map(statistics.median, zip(*rounds, strict=True))
        print(f"{title:24}{ours:7.2f}{theirs:7.2f}{ours / theirs:7.2f}", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
