"""The part of the status document that covers the addresses managed by flip itself."""

from __future__ import annotations

from flip.monitoring.parts import NodeParts
from flip.monitoring.status_types import KeptStatus


def kept(node: NodeParts, system: str) -> dict[str, KeptStatus] | None:
    """Return the state of a system's addresses by data point, or None if it uses hooks."""
    configured = node.reconciler.systems[system].system  # `node.config` lacks a removed one
    if configured.provider != "address" or node.addresses is None:
        return None
    return {
        datum: KeptStatus(
            interface=found["interface"],
            left=found["left"],
            missing=found["missing"],
            conflict=found["conflict"],
        )
        for datum in configured.data
        if (found := node.addresses.status(system, datum)) is not None
    }
