"""A CPU profile of address moves: microseconds per address, by stage and node role."""

from __future__ import annotations

import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.failover.flip_program import wrapped
from benchmarks.failover.lab import Lab
from benchmarks.failover.leak import ADDRESSES, DrainableFlip, hand_over

MOVES = 16  # of all addresses
SIDES = ("acquires", "releases", "observes")
OTHER = "the reactor and the rest"
STAGES = {  # a sample belongs to the stage of its innermost matching function
    "claims: sent and received": (
        "flip.cluster.wire",
        "flip.cluster.membership",
        "flip.reconciler.cluster.cluster_view:learn",
    ),
    "decisions": ("flip.reconciler", "flip.allocation"),
    "journal": ("flip.cluster.journal",),
    "events and log": ("flip.control", "flip.monitoring", "flip.base.log", "flip.process"),
    "provider": ("flip.addresses",),
    "Linux: addresses": ("flip.kernel.netlink.exchange:_send",),
    "Linux: connections": ("flip.kernel.connections",),
    "announcements": (
        "flip.kernel.arp_ndp.announcement",
        "flip.kernel.arp_ndp.frames",
        "flip.kernel.arp_ndp.packets",
        "flip.kernel.sockets:send",
    ),
    "netlink: written and read": ("flip.kernel",),
}

Sample = tuple[str, float, list[str]]  # a side, seconds, and functions


class Sampled(DrainableFlip):
    """flip under the sampling profiler."""

    one_owner = True

    def command(self, node: int) -> Sequence[str]:
        return wrapped(super().command(node), "sampler", self.samples(node))

    def samples(self, node: int) -> Path:
        """Return the path of a node's samples."""
        return self.directory / f"{self.name(node)}.samples"


def show() -> None:
    """Print the table."""
    spent: defaultdict[tuple[str, str], float] = defaultdict(float)
    for side, seconds, stack in sampled():
        for row in (stage(stack), "all"):
            spent[row, side] += 1e6 * seconds / (MOVES * ADDRESSES)
    print(f"{ADDRESSES} addresses move {MOVES} times; microseconds for each on the node that\n")
    print(f"{'':28}" + "".join(f"{side:>10}" for side in SIDES))
    for row in (*STAGES, OTHER, "all"):
        print(f"{row:28}" + "".join(f"{spent[row, side]:10.0f}" for side in SIDES))


def sampled() -> Iterator[Sample]:
    """Drain and undrain the owner of all addresses, and yield the nodes' samples."""
    with (
        tempfile.TemporaryDirectory(prefix="flip-lab-") as directory,
        Lab(Sampled, Path(directory), ADDRESSES, sample=10, slower=ADDRESSES // 25) as lab,
    ):
        assert isinstance(lab.program, Sampled)
        lab.start()
        moves = []
        for number in range(MOVES):
            begin, back = time.monotonic(), number % 2
            hand_over(lab, ADDRESSES if back else 0)
            moves.append((begin, time.monotonic(), (1 - back, back, 2)))
        for node in range(len(SIDES)):
            for line in lab.program.samples(node).read_text().splitlines():
                at, seconds, *stack = line.split()
                for begin, end, nodes in moves:
                    if begin <= float(at) < end:
                        yield SIDES[nodes.index(node)], float(seconds), stack


def stage(stack: Sequence[str]) -> str:
    """Return the stage of a stack, which is ordered innermost first."""
    found = (name for one in stack for name, starts in STAGES.items() if one.startswith(starts))
    return next(found, OTHER)
