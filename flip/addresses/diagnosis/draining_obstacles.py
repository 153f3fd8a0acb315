"""Warns beforehand about the VIPs whose connections could not drain on a host.

`flip check` and the review of a change put the questions of a planned move to a snapshot.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cache
from typing import NamedTuple

from flip.addresses.draining.interfaces import ReleaseCheck, configured_vips
from flip.addresses.vips.view import AddressView
from flip.base.abbreviation import few
from flip.config import Config, System
lazy from flip.kernel.draining_snapshot import DrainingSnapshot


class DrainingObstacle(NamedTuple):
    """Why the connections to one VIP would be reset at a planned move."""

    system: str
    ip: str
    reason: str


def draining_obstacles(
    take_snapshot: Callable[[Collection[str]], DrainingSnapshot | None],
    config: Config,
    systems: Iterable[System],
) -> Iterator[DrainingObstacle]:
    """Yield an obstacle for each VIP that is to drain, and could not.

    :param take_snapshot: see `HostAccess.draining_snapshot`.
    :param systems: this node's systems, with the interfaces that the host detects.
    """
    managed = {system.name: system for system in systems if system.provider}
    draining = [system for system in managed.values() if system.drains_connections]
    if not draining:
        return
    view = AddressView(config, managed)
    snapshot = take_snapshot(view.vips)
    if snapshot is None:
        return
    check = ReleaseCheck(snapshot, snapshot, view)
    forwarding_obstacle = cache(snapshot.forwarding_obstacle)
    for system in draining:
        for vip in configured_vips(system):
            if not vip.interface:
                continue  # the failed detection has a warning of its own
            if reason := check.problem(vip) or forwarding_obstacle(vip.interface, vip.version):
                yield DrainingObstacle(system.name, vip.ip, reason)


def draining_warnings(obstacles: Iterable[DrainingObstacle]) -> Iterator[tuple[str, str]]:
    """Yield the name of a system and a warning, once for each of its reasons."""
    grouped = defaultdict(list)
    for obstacle in obstacles:
        grouped[obstacle.system, obstacle.reason].append(obstacle.ip)
    for (name, reason), ips in grouped.items():
        message = (
            f"connections to {few(ips)} cannot drain, so a planned move resets them:"
            f" {reason.rstrip('.')}. Correct that on the host, or turn connection_draining off"
        )
        yield name, message
