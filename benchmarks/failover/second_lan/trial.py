"""One run: the same fault in a new lab for each program and cluster size, side by side."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from benchmarks.failover.grid import MAX_STALL
from benchmarks.failover.lab import Lab
from benchmarks.failover.measures import Silence, gap
from benchmarks.failover.partial.fault import OWNER, require
from benchmarks.failover.partial.network_faults import SecondLanLost
from benchmarks.failover.second_lan.contenders import PROGRAMS, VipLan
from benchmarks.failover.trial import lab_directory, phase

SETTLING = 6.0  # seconds without a move before the fault
OBSERVED = 6.0  # seconds after the fault; both programs should need less than 4

CUT = "cut"
CRASH = "crash"
FAULTS: dict[str, Callable[[Lab], None]] = {
    CUT: lambda lab: SecondLanLost(lab).begin(),
    CRASH: lambda lab: lab.power_off(OWNER),
}


class Cell(NamedTuple):
    """A fault, the size of a cluster, and the name of its program."""

    fault: str
    nodes: int
    program: str


def measure(
    cells: Sequence[Cell], network: type[VipLan], run: int, logs: Path | None
) -> dict[Cell, float]:
    """Return each cell's `outage`. No fault begins until all labs have started.

    :param run: the number of the repetition, which selects the moment of the faults.
    :raises InvalidTrial: a cluster was not ready, or the host disturbed the measurement.
    :raises NotStable: a program did not give the VIP one owner.
    """
    with ThreadPoolExecutor(len(cells)) as pool, ExitStack() as cleanup:
        labs = []
        for cell in cells:
            kept = logs / "-".join(map(str, (*cell, run))) if logs else None
            directory = cleanup.enter_context(lab_directory(kept))
            lab = Lab(PROGRAMS[cell.program], directory, 1, cell.nodes, network=network)
            labs.append(cleanup.enter_context(lab))
        list(pool.map(_start, labs))
        futures = {
            cell: pool.submit(_inject, lab, cell.fault, run)
            for cell, lab in zip(cells, labs, strict=True)
        }
        return {cell: future.result() for cell, future in futures.items()}


def _start(lab: Lab) -> None:
    lab.start()
    is_stable = lab.await_stable(0, 10 * SETTLING, quiet=SETTLING)
    require(is_stable and [*lab.owners().values()] == [{OWNER}], lab.describe())


def _inject(lab: Lab, fault: str, run: int) -> float:
    # Both programs' timers keep their phase to the acquisition, so the runs cover a second evenly.
    acquired = lab.events[-1].at
    time.sleep((acquired + phase(run) - time.monotonic()) % 1)
    begin = time.monotonic()
    FAULTS[fault](lab)
    time.sleep(OBSERVED)
    (silences,) = lab.finish().values()
    end = begin + OBSERVED
    stall = lab.blurred(begin, end)
    require(stall <= MAX_STALL, f"the host stalled for {stall:.1f} s")
    return outage(silences, begin, end)


def outage(silences: Sequence[Silence], begin: float, end: float) -> float:
    """Return the longest silence after a fault, in seconds; infinity if it has not ended.

    :raises InvalidTrial: the fault has not interrupted the VIP.
    """
    if any(heard is None for _, heard in silences):
        return math.inf
    longest = gap(silences, begin, end)
    require(longest, "the fault had no effect")
    return longest
