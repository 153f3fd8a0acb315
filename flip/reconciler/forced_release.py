"""`flip release --force`: an operator drops a claim although `down` has not succeeded."""

from __future__ import annotations

from collections.abc import Mapping

from flip.errors import CannotRelease
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.reconciler.cluster_view import SERVING, Point
from flip.reconciler.orphaned import OrphanedResources
from flip.reconciler.system import SystemReconciler

_log = Logger()


def force_release(
    me: str,
    systems: Mapping[str, SystemReconciler],
    orphaned: OrphanedResources,
    journal: Journal,
    point: Point,
) -> None:
    """Drop the claim on a data point, whether or not it is still configured.

    :raises CannotRelease: this node does not claim the data point, or is serving it.
    """
    system, datum = point
    name = f"{system}: {datum}"
    reconciler = systems.get(system)
    phase = reconciler.claims().get(datum) if reconciler is not None else None
    holding = reconciler.holdings.get(datum) if reconciler is not None else None
    superseded = holding is not None and holding.superseded
    if (system, datum) in orphaned:
        orphaned.drop((system, datum))
    elif reconciler is None or (phase is None and not superseded):
        raise CannotRelease(f"{name} is not claimed by {me}.")
    elif phase in SERVING:
        raise CannotRelease(
            f"{name} is in state '{phase.name.lower()}' on {me}, not being"
            " released. To move it, run 'flip drain' or stop this node."
        )
    else:
        reconciler.force_release(datum)
    text = f"{name}: the claim was dropped by force although the down hook has not succeeded"
    _log.warn("{text}", text=text)
    journal.note_event("forsaken", text, EventDetails(system, (datum,)))
