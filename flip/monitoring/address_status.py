"""What a node says of the addresses that it keeps itself, in its answer to ``flip status``."""

from __future__ import annotations

from typing import Any

from flip.monitoring.parts import NodeParts


def kept(node: NodeParts, system: str) -> dict[str, Any] | None:
    """What is kept of one system, by data point; None where its hooks do the work.

    `left`: for how many seconds the kernel keeps the addresses without flip, None for ever;
    `missing`: those that are not there; `conflict`: the MAC of somebody else who answers.
    """
    configured = node.config.systems[system]
    if configured.provider != "address" or node.addresses is None:
        return None
    return {
        datum: found
        for datum in configured.data
        if (found := node.addresses.status(system, datum)) is not None
    }
