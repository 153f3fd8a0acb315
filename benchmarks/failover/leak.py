"""The memory and open files of long-running daemons over thousands of handovers."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.failover.contenders import LEASE
from benchmarks.failover.flip_program import Flip, provider_system
from benchmarks.failover.lab import MEGABYTE, Lab, NotStable
from benchmarks.failover.network import Network
from flip.control.client import request

ADDRESSES = 1000
HANDOFFS = 10_000
WARM = 2000  # handovers until a daemon has warmed up
MAX_GROWTH = 5.0  # MB of growth allowed after that
LIMIT = 60.0  # seconds for one drain
POLL = 0.05  # seconds


class DrainableFlip(Flip):
    """flip with the address provider and access to its control sockets."""

    def __init__(self, network: Network, addresses: Sequence[str], directory: Path) -> None:
        super().__init__(network, addresses, directory, system=provider_system(kernel_lease=LEASE))

    def ask(self, node: int, command: str) -> None:
        """Send a command to a node's control socket."""
        request(self.directory / f"{self.name(node)}.sock", command)


def show() -> bool:
    """Print each daemon's usage after each drain and undrain; return whether it is steady."""
    with (
        tempfile.TemporaryDirectory(prefix="flip-lab-") as directory,
        Lab(DrainableFlip, Path(directory), ADDRESSES, sample=10, slower=20) as lab,
    ):
        program = lab.program
        assert isinstance(program, DrainableFlip)
        lab.start()
        nodes = range(len(lab.network.nodes))
        mine = len(_held(lab, 0))
        begin = len(lab.events)
        print(f"{ADDRESSES} addresses; node1 is drained and undrained repeatedly\n")
        print(f"{'handoffs':>8}" + "".join(f"{f'node{n + 1} MB':>10}{'files':>6}" for n in nodes))
        rows: list[tuple[int, list[tuple[float, int]]]] = []
        done = 0
        while done < HANDOFFS:
            hand_over(lab, 0)
            hand_over(lab, mine)
            done = sum(event.present for event in lab.events[begin:])
            rows.append((done, [(lab.usage()[n].rss / MEGABYTE, files(program, n)) for n in nodes]))
            text = "".join(f"{size:>10.1f}{count:>6}" for size, count in rows[-1][1])
            print(f"{done:>8}{text}", flush=True)
        lab.finish()
    return steady(rows)


def steady(rows: Sequence[tuple[int, Sequence[tuple[float, int]]]]) -> bool:
    """Return whether memory and open files stayed flat after the warm-up.

    :param rows: the handovers so far, and the MB and open files of each node.
    """
    warm = next(row for done, row in rows if done >= WARM)
    return all(
        size <= before + MAX_GROWTH and count <= files
        for (before, files), (size, count) in zip(warm, rows[-1][1], strict=True)
    )


def files(program: Flip, node: int) -> int:
    """Return the number of files that a daemon has open."""
    return len(os.listdir(f"/proc/{program.pid(node)}/fd"))


def _held(lab: Lab, node: int) -> list[str]:
    return [address for address, nodes in lab.owners().items() if node in nodes]


def hand_over(lab: Lab, count: int) -> None:
    """Drain or undrain the first node, and wait until it has `count` addresses.

    :raises NotStable: it has a different number, or an address has no single owner.
    """
    assert isinstance(lab.program, DrainableFlip)
    lab.program.ask(0, "undrain" if count else "drain")
    deadline = time.monotonic() + LIMIT
    while len(_held(lab, 0)) != count or any(len(nodes) != 1 for nodes in lab.owners().values()):
        if time.monotonic() > deadline:
            raise NotStable(lab.describe())
        time.sleep(POLL)
