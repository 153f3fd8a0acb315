"""The clusters of the table, and their two measurements: at rest, and in a trial with faults.

No client probes the VIPs, because that would add to the idle cost. Times are from kernel events.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.failover.lab import POLL, START_LIMIT, Lab, NotStable, rates
from benchmarks.failover.measures import Event
from benchmarks.failover.systems.programs import (
    OWNER,
    STANDBY,
    AlertingSystems,
    ExclusiveSystems,
    Instances,
    OneSystem,
    ReleasedSystems,
    Systems,
)
from benchmarks.failover.trial import phase
from flip.config.validation.warnings import TESTED_EXCLUSIVE

WARM_UP = 90.0  # seconds until flip has sent its last announcement
IDLE = 30.0  # seconds per sample, which include a pass of the peer probes
AFTER_START = 2.0  # seconds
AFTER_CHANGE = 5.0  # seconds, in which a VIP that is not renewed expires
STATUS_CALLS = 3
ADDED_VIP = "10.78.200.1"
MEBIBYTE = 1 << 20

Sample = dict[str, float]  # by key of `report.COLUMNS`


class Setup(NamedTuple):
    """The cluster of one row of the table."""

    title: str
    program: type[Systems | Instances]
    vips: int
    nodes: int = 2


def _exclusive(count: int) -> Setup:
    return Setup(f"{count} exclusive systems", ExclusiveSystems, count, nodes=3)


SETUPS = {
    "one": Setup("one system of 250 VIPs", OneSystem, 250),
    "few": Setup("25 systems", Systems, 25),
    "many": Setup("250 systems", Systems, 250),
    "few-exclusive": _exclusive(TESTED_EXCLUSIVE // 10),
    "many-exclusive": _exclusive(TESTED_EXCLUSIVE),
    "few-keepalived": Setup("keepalived, 25 instances", Instances, 25),
    "many-keepalived": Setup("keepalived, 250 instances", Instances, 250),
    "alert": Setup("250 systems with `alert`", AlertingSystems, 250),
    "release": Setup("250 systems, 0.3.0", ReleasedSystems, 250),
}
USUAL_ROWS = [row for row in SETUPS if row not in ("alert", "release")]
RELEASE = "e2217122"  # 0.3.0, the last release without `alert`


def idle_samples(
    setups: Mapping[str, Setup], runs: int, directory: Path
) -> Iterator[tuple[str, Sample]]:
    """Yield `runs` samples for each row. All labs run at once, so that they share the warm-up.

    :raises NotStable: a daemon exited, or the VIPs did not reach the owner.
    :raises subprocess.SubprocessError: a command failed.
    """
    with ExitStack() as stack:
        labs = {}
        for row, setup in setups.items():
            lab = Lab(setup.program, directory / row, setup.vips, setup.nodes)
            labs[row] = stack.enter_context(lab)
            _start(lab)
        time.sleep(WARM_UP)
        for _ in range(runs):
            before = {row: lab.usage() for row, lab in labs.items()}
            time.sleep(IDLE)
            for row, lab in labs.items():
                after = lab.usage()
                if failed := lab.program.failed():
                    raise NotStable(failed)
                if not _owner_has_all(lab):
                    raise NotStable(lab.describe())
                cpu = rates(before[row], after, IDLE)
                memory = after[OWNER].rss / MEBIBYTE
                yield row, {"owner": cpu[OWNER], "standby": cpu[STANDBY], "memory": memory}


def perform(setup: Setup, run: int, directory: Path) -> Sample:
    """Start a cluster, ask for its status, change it, and then stop and crash its owner.

    :param run: the number of the repetition.
    :raises NotStable: a daemon exited, or the VIPs did not reach the expected node.
    :raises subprocess.SubprocessError: a command failed, or the owner did not stop.
    """
    with Lab(setup.program, directory, setup.vips, setup.nodes) as lab:
        program = lab.program
        assert isinstance(program, Systems | Instances)
        _start(lab)
        time.sleep(AFTER_START)
        costs: Sample = {}
        if isinstance(program, Systems):
            costs["status"] = median(_time_status(program) for _ in range(STATUS_CALLS))

        changed = time.monotonic()
        change = partial(program.add_vip, ADDED_VIP)
        costs["change"] = _time_arrival(lab, change, OWNER, [ADDED_VIP])
        time.sleep(AFTER_CHANGE)
        costs["interrupted"] = removals(lab.events, OWNER, changed)
        _await_owner(lab)

        costs["stop"] = _time_arrival(lab, partial(program.stop, OWNER), STANDBY, lab.addresses)
        program.start(OWNER)
        _await_owner(lab)
        time.sleep(AFTER_START + phase(run))
        costs["crash"] = _time_arrival(lab, partial(lab.crash, OWNER), STANDBY, lab.addresses)
        return costs


def removals(events: Iterable[Event], node: int, since: float) -> int:
    """Return the number of addresses that have left a node, even if they have returned."""
    recent = (event for event in events if event.node == node and event.at >= since)
    return len({event.address for event in recent if not event.present})


def last_arrival(
    events: Iterable[Event], node: int, since: float, addresses: Collection[str]
) -> float | None:
    """Return when a node first had all of these addresses at once, or None if it has not yet."""
    awaited = set(addresses)
    for event in events:
        if event.node != node or event.at < since:
            continue
        if event.present:
            awaited.discard(event.address)
        elif event.address in addresses:
            awaited.add(event.address)
        if not awaited:
            return event.at
    return None


def _start(lab: Lab) -> None:
    for node in range(len(lab.network.nodes)):
        lab.program.start(node)
    _await_owner(lab)


def _time_status(program: Systems) -> float:
    began = time.monotonic()
    program.run("status")
    return time.monotonic() - began


def _time_arrival(
    lab: Lab, action: Callable[[], None], node: int, addresses: Collection[str]
) -> float:
    """Return the seconds from the start of an action until a node has all of these addresses."""
    began = time.monotonic()
    action()
    while (arrived := last_arrival(lab.events, node, began, addresses)) is None:
        _keep_waiting(lab, began)
    return arrived - began


def _owner_has_all(lab: Lab) -> bool:
    return all(nodes == {OWNER} for nodes in lab.owners().values())


def _await_owner(lab: Lab) -> None:
    began = time.monotonic()
    while not _owner_has_all(lab):
        _keep_waiting(lab, began)


def _keep_waiting(lab: Lab, began: float) -> None:
    if failed := lab.program.failed():
        raise NotStable(failed)
    if time.monotonic() > began + START_LIMIT:
        raise NotStable(lab.describe())
    time.sleep(POLL)
