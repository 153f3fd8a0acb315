"""The stages of an outage after a crash, from timestamps in the daemons.

Run it as root: python -m benchmarks.failover.timeline
"""

from __future__ import annotations

import argparse
import random
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from itertools import accumulate, pairwise
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.failover.contenders import LEASE
from benchmarks.failover.flip_program import FASTEST, Flip, provider_system, wrapped
from benchmarks.failover.lab import Lab
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import MEMORY, Trial, probing
from tests.real.network.namespaces import unavailable

STAGES = (
    "until the first voter probes",
    "until the second voter probes",
    "the second voter's probe",
    "until the next owner has both votes",
    "placement, claim and journal, and earlier batches",
    "adding the address",
    "announcement, and the client's next probe",
)


class Mark(NamedTuple):
    """One line of `benchmarks.failover.tracer`."""

    at: float
    stage: str
    addresses: int


class Traced(Flip):
    """flip under the tracer."""

    one_owner = True

    def command(self, node: int) -> Sequence[str]:
        return wrapped(super().command(node), "tracer", self._trace(node))

    def marks(self, node: int, since: float) -> list[Mark]:
        """Return a node's timestamps from `since` on."""
        lines = map(str.split, self._trace(node).read_text().splitlines())
        return [Mark(float(at), stage, int(n)) for at, stage, n in lines if float(at) >= since]

    def _trace(self, node: int) -> Path:
        return self.directory / f"{self.name(node)}.trace"


def reached(marks: Sequence[Mark], stage: str, addresses: int = 0) -> float:
    """Return the time at which a stage had first been reached for a number of addresses."""
    own = [mark for mark in marks if mark.stage == stage]
    totals = accumulate(mark.addresses for mark in own)
    return next(mark.at for mark, total in zip(own, totals, strict=True) if total >= addresses)


def crash(times: tuple[int, int], count: int) -> list[float]:
    """Crash the owner of all addresses; return the seconds of each stage for the median address."""
    program = partial(Traced, times=times, system=provider_system(kernel_lease=LEASE))
    sample, slower = probing(Trial("flip", "crash", count, 1))
    with (
        tempfile.TemporaryDirectory(prefix="flip-lab-", dir=MEMORY) as directory,
        Lab(program, Path(directory), count, sample=sample, slower=slower) as lab,
    ):
        assert isinstance(lab.program, Traced)
        lab.start()
        time.sleep(random.random())
        lab.crash(0)
        lab.await_stable(1, 30)
        silences, crashed = lab.finish(), lab.died[0]
        next_owner, other = (lab.program.marks(node, crashed) for node in (1, 2))
    sampled = lab.addresses[:: -(-count // sample)]
    answered = median(max(heard or 0.0 for _, heard in silences[one]) for one in sampled)
    half = count // 2 + 1
    moments = [
        crashed,
        *sorted(reached(marks, "probing") for marks in (next_owner, other)),
        max(reached(marks, "vote") for marks in (next_owner, other)),
        reached(next_owner, "down"),
        reached(next_owner, "claimed", half),
        reached(next_owner, "added", half),
        answered,
    ]
    return [later - earlier for earlier, later in pairwise(moments)]


def main() -> None:
    """Print the median duration of each stage as a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--timers", nargs=2, type=int, default=FASTEST, help="gossip_interval and ping_timeout"
    )
    parser.add_argument("--addresses", type=int, default=1, help="VIPs (%(default)s)")
    parser.add_argument("--runs", type=int, default=9, help="crashes (%(default)s)")
    args = parser.parse_args()
    if lacking := missing(["ip", "bridge", "nft"]) or unavailable():
        parser.error(lacking)
    install_signal_handlers()
    runs = [crash(args.timers, args.addresses) for _ in range(args.runs)]
    columns = [*zip(*runs, strict=True), [sum(run) for run in runs]]
    for stage, seconds in zip((*STAGES, "total"), columns, strict=True):
        print(f"| {stage} | {1000 * median(seconds):.1f} ms |")


if __name__ == "__main__":
    main()
