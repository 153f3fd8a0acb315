"""Measures the time that a busy machine takes from a round, until standard input closes.

A *stall* is time for which a daemon, its lease watchdog or a hook waited for a CPU, by the kernel's
account, or this process for a CPU or the disk. A process that sleeps, or that the lab has frozen,
causes none. The argument is a file that lists the daemons' process IDs. Each line of output has the
beginning and the end of a stall.
"""

from __future__ import annotations

import os
import select
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

PERIOD = 0.2  # seconds, like the following
SHORTEST = 0.02


def read_parents(known: Mapping[str, str]) -> dict[str, str]:
    """Return the parent that each process had when it was first seen."""
    parents = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(FileNotFoundError, ProcessLookupError):
            parents[pid] = known.get(pid) or _parent(pid)
    return parents


def _parent(pid: str) -> str:
    _, _, after_name = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")
    return after_name.split()[1].decode()


def with_descendants(pids: Iterable[str], parents: Mapping[str, str]) -> set[str]:
    family = set(pids)
    while children := {pid for pid, parent in parents.items() if parent in family} - family:
        family |= children
    return family


def cpu_waits(pids: Iterable[str]) -> dict[str, float]:
    """Return the seconds that each living process has spent in a run queue."""
    waits = {}
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):
            _, nanoseconds, _ = Path(f"/proc/{pid}/schedstat").read_text().split()
            waits[pid] = int(nanoseconds) / 1e9
    return waits


def main(listing: Path) -> None:
    before: dict[str, float] = {}
    parents: dict[str, str] = {}
    sampled = reported = time.monotonic()
    with tempfile.TemporaryFile(dir=listing.parent) as file:
        while not select.select([sys.stdin], [], [], PERIOD)[0]:
            os.pwrite(file.fileno(), b"0", 0)
            os.fsync(file)
            parents = read_parents(parents)
            waits = cpu_waits(with_descendants(listing.read_text().split(), parents))
            now = time.monotonic()
            delays = [wait - before.get(pid, 0.0) for pid, wait in waits.items()]
            lost = max([now - sampled - PERIOD, *delays])
            if lost >= SHORTEST:
                print(f"{max(now - lost, reported):.6f} {now:.6f}", flush=True)
                reported = now
            before = waits
            sampled = now


if __name__ == "__main__":
    main(Path(sys.argv[1]))
