"""Refuses to take the witness from a node whose resources depend on it."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address

from flip.log import few
from flip.monitoring.parts import NodeParts


def witness_obstacle(parts: NodeParts, addresses: Iterable[str], quorum: int) -> str | None:
    """Return why a node cannot switch to these witness addresses and this quorum now, or None."""
    membership = parts.membership
    tracker, witness = membership.quorum_tracker, membership.witness
    if witness is None or not tracker.relies_on_witness or not parts.reconciler.claims():
        return None
    reached = len(membership.roster) - len(tracker.unreachable())
    answering = witness.answering()
    if quorum <= reached or {*map(ip_address, addresses)} & {*map(ip_address, answering)}:
        return None
    return (
        "this node has quorum only through its witness, and serves resources; keep an address that"
        f" answers ({few(answering)}). To replace it, add the new one first"
    )
