"""The CPU time, memory and processes of an idle cluster, read from the hosts' control groups."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import mean
from typing import NamedTuple

from benchmarks.pacemaker.contender import Contender
from benchmarks.pacemaker.outage import InvalidTrial
from tests.labs.hosts.machines import Host

WINDOW = 10.0  # seconds; a multiple of the intervals of all checks


class Reading(NamedTuple):
    """The counters of one host.

    :ivar daemons: the CPU seconds of the contender's units, including processes that have exited.
    :ivar host: the CPU seconds of the whole host.
    :ivar processes: the process IDs in the contender's units.
    """

    at: float
    daemons: float
    host: float
    processes: frozenset[int]


class Cost(NamedTuple):
    """The cost of one host in one window. CPU is in percent of a core, and memory in MiB."""

    cpu: float
    host_cpu: float
    memory: float
    processes: int


def measure_costs(contender: Contender) -> dict[str, float]:
    """Watch the cluster for one window, and return a value for each row of costs.

    :raises InvalidTrial: the service started meanwhile, so the cluster was not idle.
    """
    lab = contender.lab
    starts = lab.starts()
    hosts = [lab.owner(), *lab.standbys()]
    before = [_read(host, contender.units) for host in hosts]
    time.sleep(WINDOW)
    after = [_read(host, contender.units) for host in hosts]
    if lab.starts() != starts:
        raise InvalidTrial("the service started in an idle cluster")
    owner, *standbys = map(_cost, before, after, strict=True)
    return {
        "owner-cpu": owner.cpu,
        "standby-cpu": mean(standby.cpu for standby in standbys),
        "host-cpu": owner.host_cpu,
        "owner-memory": owner.memory,
        "standby-memory": mean(standby.memory for standby in standbys),
        "processes": owner.processes,
    }


def _read(host: Host, units: Sequence[str]) -> Reading:
    payload = host.cgroup / "payload"
    groups = [payload / "system.slice" / f"{unit}.service" for unit in units]
    listings = [path.read_text() for group in groups for path in group.rglob("cgroup.procs")]
    return Reading(
        at=time.monotonic(),
        daemons=sum(map(cpu_seconds, groups)),
        host=cpu_seconds(payload),
        processes=frozenset(int(pid) for listing in listings for pid in listing.split()),
    )


def _cost(before: Reading, after: Reading) -> Cost:
    elapsed = after.at - before.at
    lasting = before.processes & after.processes  # without a check that happens to be running
    return Cost(
        cpu=100 * (after.daemons - before.daemons) / elapsed,
        host_cpu=100 * (after.host - before.host) / elapsed,
        memory=sum(_counter(Path(f"/proc/{pid}/smaps_rollup"), "Pss:") for pid in lasting) / 1024,
        processes=len(lasting),
    )


def cpu_seconds(group: Path) -> float:
    """Return the CPU time of a control group, including processes that have exited."""
    return _counter(group / "cpu.stat", "usage_usec") / 1e6


def _counter(file: Path, name: str) -> int:
    (value,) = re.findall(rf"^{name} +(\d+)", file.read_text(), re.M)
    return int(value)
