"""Limits daemons to half a CPU, in temporary control groups."""

from __future__ import annotations

import errno
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

VERSION_1, VERSION_2 = Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup")
PERIOD = 10_000  # microseconds; with the default of 0.1 s, most of a failover fits into one quota
EXIT_LIMIT = 5.0  # seconds for killed processes to leave their group


@contextmanager
def half_a_cpu(pids: Iterable[int]) -> Iterator[None]:
    """Make processes share half a CPU; they must be killed before the context ends.

    :raises OSError: this host does not permit it.
    """
    root = VERSION_1 if VERSION_1.exists() else VERSION_2
    group = Path(tempfile.mkdtemp(prefix="flip-lab-", dir=root))
    try:
        if root == VERSION_1:
            _set(group / "cpu.cfs_period_us", PERIOD)
            _set(group / "cpu.cfs_quota_us", PERIOD // 2)
        else:
            _set(group / "cpu.max", f"{PERIOD // 2} {PERIOD}")
        for pid in pids:
            _set(group / "cgroup.procs", pid)
        yield
    finally:
        _remove(group)


def _set(path: Path, value: object) -> None:
    with path.open("r+") as file:  # never creates a file, which would limit nothing
        file.write(str(value))


def _remove(group: Path) -> None:
    deadline = time.monotonic() + EXIT_LIMIT
    while group.exists():
        try:
            group.rmdir()
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise
            time.sleep(0.02)
