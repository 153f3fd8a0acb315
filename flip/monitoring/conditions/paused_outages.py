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
from flip.monitoring.unit_watch import UnitWatch
from flip.reconciler.checks.health import HealthChecks
from flip.reconciler.reconciler import Reconciler


def paused_outages(
    me: str, now: float, reconciler: Reconciler, checks: HealthChecks, units: UnitWatch
) -> dict[str, Alarm]:
    """Return `service-down` for each such system of the node `me`, by system."""
    cutoff = now - PLANNED_WORK
    outages = {}
    for name, system in reconciler.systems.items():
        faults = list(_faults(checks, units, name, cutoff))
        if not faults:
            continue
        if held := [datum for datum, phase in system.claims().items() if phase is Phase.HELD]:
            text = (
                f"{name}: {me} holds {few(held, NAMED)}, but {few(faults, NAMED)}; a"
                f" pause has kept flip from reacting for over {PLANNED_WORK / 60:.0f} minutes"
            )
            action = f"Start the service, or run 'flip resume' on {me}"
            outages[name] = Alarm(AlarmCode.SERVICE_DOWN, text, name, action)
    return outages


def _faults(checks: HealthChecks, units: UnitWatch, name: str, cutoff: float) -> Iterator[str]:
    """Describe the checks and units of a system that have not worked since `cutoff`."""
    for check, results in checks.results(name):
        is_overdue = results.ignored_since is not None and results.ignored_since <= cutoff
        if is_overdue and check.pausable and not check.penalty:  # its settings may have changed
            yield f"its {check.title} fails"
    for unit, since in units.stopped_since(name).items():
        if since <= cutoff:
            yield f"{unit} is stopped"
