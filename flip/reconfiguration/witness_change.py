"""Refuses to take the witness from a node whose resources depend on it."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address

from flip.monitoring.parts import NodeParts


def witness_obstacle(parts: NodeParts, addresses: Iterable[str]) -> str | None:
    """Return why a node cannot switch to a witness with these addresses now, or None."""
    witness, membership = parts.config.witness, parts.membership
    if witness is None or not membership.quorum_tracker.relies_on_witness:
        return None
    kept = {*map(ip_address, addresses)} & {*map(ip_address, witness.addresses)}
    if kept or not parts.reconciler.claims():
        return None
    return (
        "this node has quorum only through its witness, and serves resources; keep one of its"
        " addresses until the other servers are back"
    )
