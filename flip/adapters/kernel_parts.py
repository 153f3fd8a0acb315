"""The released signatures of the parts that change addresses and send frames.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from flip.kernel.addressing.changes import Changes
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import KernelWatch
from flip.kernel.arp_ndp.packets import Packets
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.readers import TimeSlicer
from flip.kernel.sockets import HostSockets, Sock


class _Absent:
    """Replaces the macvlans and the connection resetter, for releases that had neither."""

    async def prepare(self, changes: object) -> dict[str, object]:
        return {}

    async def retire(self, interfaces: object) -> None:
        return None

    async def reset(self, changes: object) -> None:
        return None


_ABSENT: Any = _Absent()


def changes(
    self: Changes,
    now: Callable[[], float],
    pace: TimeSlicer,
    table: Table,
    watch: KernelWatch,
    exchange: KernelRequests,
    resetter: Any,
) -> None:
    """Initialize a `Changes` that manages no macvlans."""
    Changes.__init__(self, now, pace, table, watch, exchange, resetter, macvlans=_ABSENT)


def plain_changes(
    self: Changes,
    now: Callable[[], float],
    table: Table,
    watch: KernelWatch,
    exchange: KernelRequests,
) -> None:
    """Initialize a `Changes` that also resets no connections."""
    changes(self, now, exchange._pace, table, watch, exchange, _ABSENT)


def open_packets(self: Packets, sock: Sock) -> None:
    """Start sending on `sock`."""
    Packets.open(self, sock, HostSockets().cooked)
