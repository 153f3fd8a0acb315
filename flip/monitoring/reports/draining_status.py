"""What the status document and the commands that wait know about connection draining.

After a planned move, connections finish on the old owner of a VIP, and the new owner forwards their
segments to it. A stop of either node breaks them.
"""

from __future__ import annotations

from collections.abc import Collection

from flip.base.abbreviation import NAMED, few
from flip.monitoring.assessment.status_types import ConnectionDrainingStatus
from flip.monitoring.history.wording import countdown
from flip.monitoring.parts import NodeParts
from flip.reconciler.exits.restart import AwaitedConnections
lazy from flip.addresses.draining.progress import DrainingVips, ForwardedVips

HEAD_START = 1.0  # seconds by which a drain may precede the wait for it


def draining_status(node: NodeParts) -> dict[str, ConnectionDrainingStatus]:
    """Return this node's part in the draining of each system that has the setting."""
    finishing, forwarded = _progress(node, None)
    names = {*_drain_times(node, None)}
    names.update(vips.system for vips in finishing)
    names.update(vips.system for vips in forwarded)
    systems = {
        name: ConnectionDrainingStatus(finishing=None, forwarding={}) for name in sorted(names)
    }
    for vips in finishing:
        systems[vips.system]["finishing"] = {
            "vips": list(vips.ips),
            "connections": vips.connections,
            "left": round(vips.seconds_left, 3),
        }
    for forward in forwarded:
        systems[forward.system]["forwarding"][forward.peer] = {
            "vips": list(forward.ips),
            "left": round(forward.seconds_left, 3),
        }
    return systems


def awaited_connections(
    node: NodeParts, only: Collection[str] | None = None
) -> AwaitedConnections | None:
    """Return the draining connections that depend on this node, or None.

    :param only: the systems that count; None for all.
    """
    finishing, forwarded = _progress(node, only)
    if not finishing and not forwarded:
        return None
    left = max(
        [vips.seconds_left for vips in finishing] + [vips.seconds_left for vips in forwarded]
    )
    if finishing:
        systems = few([vips.system for vips in finishing], NAMED)
        counts = [vips.connections for vips in finishing if vips.connections is not None]
        total = sum(counts) if len(counts) == len(finishing) else None
        text = f"connections to {systems} to finish on this node: {countdown(left, total)}"
    else:
        peers = few(sorted({vips.peer for vips in forwarded}), NAMED)
        text = f"the connections that this node forwards to {peers} to finish: {countdown(left)}"
    return AwaitedConnections(text, max([left, *_drain_times(node, only).values()]))


def describe_resets(node: NodeParts, only: Collection[str] | None, waited: float) -> str | None:
    """Return a remark if not all connections could finish during a command's wait."""
    if node.addresses is None or node.addresses.draining is None:
        return None
    names = node.addresses.draining.reset_since(node.clock.seconds() - waited - HEAD_START)
    names = [name for name in names if not only or name in only]
    if not names:
        return None
    return f"the remaining connections to {few(names, NAMED)} were reset, see 'flip events'"


def expected_drain_time(node: NodeParts, only: Collection[str] | None) -> float:
    """Return the seconds for which connections may depend on a node that was just drained."""
    claims = node.reconciler.claims()
    times = [seconds for name, seconds in _drain_times(node, only).items() if claims.get(name)]
    if awaited := awaited_connections(node, only):
        times.append(awaited.drain_time)
    return max(times, default=0.0)


def _drain_times(node: NodeParts, only: Collection[str] | None) -> dict[str, float]:
    """Return the `connection_draining` of those of this node's systems that have it."""
    times = {}
    for name in only or node.reconciler.systems:
        addressing = node.reconciler.systems[name].system.addressing
        if addressing is not None and addressing.connection_draining:
            times[name] = addressing.connection_draining
    return times


def _progress(
    node: NodeParts, only: Collection[str] | None
) -> tuple[list[DrainingVips], list[ForwardedVips]]:
    if node.addresses is None:
        return [], []
    progress = node.addresses.draining_progress()
    return (
        [vips for vips in progress.draining if not only or vips.system in only],
        [vips for vips in progress.forwarded if not only or vips.system in only],
    )
