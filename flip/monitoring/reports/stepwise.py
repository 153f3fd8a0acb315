"""Keeps a report that takes several turns of the event loop to one configuration."""

from __future__ import annotations

from collections.abc import Callable

from flip.base.steps import Steps
from flip.monitoring.parts import NodeParts


def in_one_configuration[Report](
    node: NodeParts, begin: Callable[[], Steps[Report]]
) -> Steps[Report]:
    """Take the steps from `begin`, and begin again whenever the node's systems have changed.

    The steps can therefore look up any name that they have read before a pause.
    """
    while True:
        config = node.config
        systems = set(node.reconciler.systems)  # an outgoing one is removed once it is empty
        steps = begin()
        while node.config is config and node.reconciler.systems.keys() == systems:
            try:
                next(steps)
            except StopIteration as end:
                report: Report = end.value
                return report
            yield
