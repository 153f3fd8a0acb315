"""Who takes part: the columns of the table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.failover.flips import FAST, FASTEST, HOOKS, README, Flip, provided
from benchmarks.failover.network import Network
from benchmarks.failover.programs import Program
from benchmarks.failover.serf import Serf
from benchmarks.failover.vrrp import FastestKeepalived, FastKeepalived, Keepalived


@dataclass(frozen=True)
class Entry:
    """A program with its settings.

    :ivar title: in the table.
    :ivar make: for a network, addresses and a directory.
    :ivar needs: the tools without which it does not run.
    :ivar usual: whether it takes part when nobody is named.
    """

    title: str
    make: Callable[[Network, list[str], Path], Program]
    needs: Sequence[str]
    usual: bool = True


LEASE = 3000  # milliseconds for which the kernel keeps an address without flip
SHORTEST = 4000  # milliseconds; the shortest lease of an exclusive system of addresses
# For 10,000 addresses. `flip check` asks for it where they are exclusive; and while the kernel ends
# those of a crashed node it holds a lock that all namespaces share, so that its heir would wait.
LONG = 10_000  # milliseconds
SHARED = provided(kernel_lease=LONG, shared_lease=True)
EXCLUSIVE_SHARED = {**provided(shared_lease=True), "exclusive": True, "lease": LONG}


def _flip(
    title: str, times: tuple[int, int], system: dict[str, Any], *, usual: bool = True
) -> Entry:
    return Entry(title, partial(Flip, times=times, system=system), Flip.needs, usual)


PROGRAMS = {
    "keepalived": Entry("keepalived 1 s", Keepalived, Keepalived.needs),
    "serf": Entry("serf lan", Serf, Serf.needs),
    "flip": _flip("flip", README, provided(kernel_lease=LEASE)),
    "flip-wait": _flip(
        "flip, wait_for_lease", README, provided(kernel_lease=LEASE, wait_for_lease=True)
    ),
    "flip-exclusive": _flip("flip, exclusive", README, {**provided(), "exclusive": True}),
    "keepalived-fast": Entry("VRRPv3 0.1 s", FastKeepalived, FastKeepalived.needs),
    "flip-fast": _flip("flip 100/200", FAST, provided(kernel_lease=LEASE)),
    "flip-fast-exclusive": _flip(
        "flip 100/200, exclusive", FAST, {**provided(), "exclusive": True, "lease": SHORTEST}
    ),
    "flip-shared": _flip("flip, shared", README, SHARED, usual=False),
    "flip-fast-shared": _flip("flip 100/200, shared", FAST, SHARED, usual=False),
    "flip-exclusive-shared": _flip(
        "flip, exclusive, shared", README, EXCLUSIVE_SHARED, usual=False
    ),
    "flip-hooks": _flip("flip, hooks", README, HOOKS, usual=False),
    "flip-fast-hooks": _flip("flip 100/200, hooks", FAST, HOOKS, usual=False),
    "keepalived-fastest": Entry("VRRPv3 0.02 s", FastestKeepalived, Keepalived.needs, usual=False),
    "flip-fastest": _flip("flip 20/40", FASTEST, provided(kernel_lease=LEASE), usual=False),
}
# The same settings with an earlier release; see `benchmarks.failover.intervals`.
BASELINES = {
    name: Entry(
        name, partial(Flip, times=times, system=provided(kernel_lease=LEASE), baseline=True), ()
    )
    for name, times in (
        ("baseline", README),
        ("baseline-fast", FAST),
        ("baseline-fastest", FASTEST),
    )
}
