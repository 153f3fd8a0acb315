"""The programs that are compared: the columns of the table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.failover.flip_program import (
    DEFAULT_TIMERS,
    FAST,
    FASTEST,
    HOOKS,
    Flip,
    provider_system,
)
from benchmarks.failover.network import Network
from benchmarks.failover.programs import Program
from benchmarks.failover.serf import Serf
from benchmarks.failover.vrrp import FastestKeepalived, FastKeepalived, Keepalived


@dataclass(frozen=True)
class Entry:
    """A program with its settings.

    :ivar title: the column heading.
    :ivar make: builds the program from a network, addresses and a directory.
    :ivar needs: the required tools.
    :ivar usual: whether it runs when no program is named.
    """

    title: str
    make: Callable[[Network, list[str], Path], Program]
    needs: Sequence[str]
    usual: bool = True


LEASE = 3000  # milliseconds for which the kernel keeps an address without flip
SHORTEST = 4000  # milliseconds; the shortest lease of an exclusive system of addresses
# For 10,000 addresses. `flip check` requires it if they are exclusive. Also, while the kernel
# expires a crashed node's addresses it holds a lock that all namespaces share, which would delay
# the next owner.
LONG = 10_000  # milliseconds
SHARED = provider_system(kernel_lease=LONG, shared_lease=True)
EXCLUSIVE_SHARED = {**provider_system(shared_lease=True), "exclusive": True, "lease": LONG}


def _flip(
    title: str, times: tuple[int, int], system: dict[str, Any], *, usual: bool = True
) -> Entry:
    return Entry(title, partial(Flip, times=times, system=system), Flip.needs, usual)


PROGRAMS = {
    "keepalived": Entry("keepalived 1 s", Keepalived, Keepalived.needs),
    "serf": Entry("serf lan", Serf, Serf.needs),
    "flip": _flip("flip", DEFAULT_TIMERS, provider_system(kernel_lease=LEASE)),
    "flip-wait": _flip(
        "flip, wait_for_lease",
        DEFAULT_TIMERS,
        provider_system(kernel_lease=LEASE, wait_for_lease=True),
    ),
    "flip-exclusive": _flip(
        "flip, exclusive", DEFAULT_TIMERS, {**provider_system(), "exclusive": True}
    ),
    "keepalived-fast": Entry("VRRPv3 0.1 s", FastKeepalived, FastKeepalived.needs),
    "flip-fast": _flip("flip 100/200", FAST, provider_system(kernel_lease=LEASE)),
    "flip-fast-exclusive": _flip(
        "flip 100/200, exclusive", FAST, {**provider_system(), "exclusive": True, "lease": SHORTEST}
    ),
    "flip-shared": _flip("flip, shared", DEFAULT_TIMERS, SHARED, usual=False),
    "flip-fast-shared": _flip("flip 100/200, shared", FAST, SHARED, usual=False),
    "flip-exclusive-shared": _flip(
        "flip, exclusive, shared", DEFAULT_TIMERS, EXCLUSIVE_SHARED, usual=False
    ),
    "flip-hooks": _flip("flip, hooks", DEFAULT_TIMERS, HOOKS, usual=False),
    "flip-fast-hooks": _flip("flip 100/200, hooks", FAST, HOOKS, usual=False),
    "keepalived-fastest": Entry("VRRPv3 0.02 s", FastestKeepalived, Keepalived.needs, usual=False),
    "flip-fastest": _flip("flip 20/40", FASTEST, provider_system(kernel_lease=LEASE), usual=False),
}
# The same settings with an earlier release; see `benchmarks.failover.intervals`.
BASELINES = {
    name: Entry(
        name,
        partial(Flip, times=times, system=provider_system(kernel_lease=LEASE), baseline=True),
        (),
    )
    for name, times in (
        ("baseline", DEFAULT_TIMERS),
        ("baseline-fast", FAST),
        ("baseline-fastest", FASTEST),
    )
}
