"""The alarm for a service that has stayed down during a pause, for longer than planned work takes.

Only the paused owner raises it, because its record does not show the results that a pause voids.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.durations import PLANNED_WORK
from flip.base.raised_alarm import Alarm
from flip.cluster.wire.claims import Phase
from flip.monitoring.parts import NodeParts


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield `service-down` for each such system of this node."""
    cutoff = node.clock.seconds() - PLANNED_WORK
    for name, system in node.reconciler.systems.items():
        faults = list(_faults(node, name, cutoff))
        if not faults:
            continue
        if held := [datum for datum, phase in system.claims().items() if phase is Phase.HELD]:
            text = (
                f"{name}: {node.config.id} holds {few(held, NAMED)}, but {few(faults, NAMED)}; a"
                f" pause has kept flip from reacting for over {PLANNED_WORK / 60:.0f} minutes"
            )
            action = f"Start the service, or run 'flip resume' on {node.config.id}"
            yield Alarm(AlarmCode.SERVICE_DOWN, text, name, action)


def _faults(node: NodeParts, name: str, cutoff: float) -> Iterator[str]:
    """Describe the checks and units of a system that have not worked since `cutoff`."""
    for check, results in node.health.results(name):
        is_overdue = results.ignored_since is not None and results.ignored_since <= cutoff
        if is_overdue and check.pausable and not check.penalty:  # its settings may have changed
            yield f"its {check.title} fails"
    for unit, since in node.units.stopped_since(name).items():
        if since <= cutoff:
            yield f"{unit} is stopped"
