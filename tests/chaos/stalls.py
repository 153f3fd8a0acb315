"""Measures the time that a busy machine takes from a round, until standard input closes.

A *stall* is time for which a daemon waited for a CPU, by the kernel's account, or this process for
a CPU or the disk. A daemon that sleeps, or that the lab has frozen, causes none. The argument is a
file that lists the daemons' process IDs. Each line of output has the beginning and end of a stall.
"""

from __future__ import annotations

import os
import select
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

PERIOD = 0.2  # seconds, like the following
SHORTEST = 0.02


def cpu_waits(listing: Path) -> dict[str, float]:
    """Return the seconds that each living daemon has spent in a run queue."""
    waits = {}
    for pid in listing.read_text().split():
        with suppress(FileNotFoundError, ProcessLookupError):
            _, nanoseconds, _ = Path(f"/proc/{pid}/schedstat").read_text().split()
            waits[pid] = int(nanoseconds) / 1e9
    return waits


def main(listing: Path) -> None:
    before: dict[str, float] = {}
    sampled = reported = time.monotonic()
    with tempfile.TemporaryFile(dir=listing.parent) as file:
        while not select.select([sys.stdin], [], [], PERIOD)[0]:
            os.pwrite(file.fileno(), b"0", 0)
            os.fsync(file)
            waits = cpu_waits(listing)
            now = time.monotonic()
            delays = [wait - before.get(pid, wait) for pid, wait in waits.items()]
            lost = max([now - sampled - PERIOD, *delays])
            if lost >= SHORTEST:
                print(f"{max(now - lost, reported):.6f} {now:.6f}", flush=True)
                reported = now
            before = waits
            sampled = now


if __name__ == "__main__":
    main(Path(sys.argv[1]))
