"""Graceful shutdown (R5): release everything, wait for the handover, then leave the cluster."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.log import Logger, few
from flip.membership.service import Membership
from flip.reconciler.reconciler import Reconciler
from flip.wire.claims import Phase
from flip.wire.messages import Status

RELEASE_LIMIT = 8.0  # seconds for all `down` hooks
HANDOVER_LIMIT = 1.0  # seconds for peers to take over
GOOD_BYES = 3  # transmissions of the leave message, in case one is lost
STEP = 0.02  # seconds between polls, and between leave messages

_log = Logger()


async def leave(clock: IReactorTime, membership: Membership, reconciler: Reconciler) -> bool:
    """Leave the cluster; return whether all resources were released.

    A node that could not release everything never reports that it has left. Its peers vote it down
    instead, and its journal records what the next run must clean up.
    """
    held = reconciler.claims()
    emptied = reconciler.release_all()
    membership.amend(status=Status.LEAVING)
    try:
        await emptied.addTimeout(RELEASE_LIMIT, clock)
    except defer.TimeoutError:
        left = [
            f"{system}: {datum}" for system, data in reconciler.claims().items() for datum in data
        ]
        _log.error(
            "stopping although {count} data points could not be released within {limit:.0f} s:"
            " {left}; peers take over after voting this node down, and its next start cleans up",
            count=len(left),
            limit=RELEASE_LIMIT,
            left=few(left),
        )
        return False
    deadline = clock.seconds() + HANDOVER_LIMIT
    while not _handed_over(reconciler, held) and clock.seconds() < deadline:
        await deferLater(clock, STEP)
    membership.amend(status=Status.LEFT)
    for _ in range(GOOD_BYES):
        membership.push_to_all()
        await deferLater(clock, STEP)
    return True


def _handed_over(reconciler: Reconciler, held: Mapping[str, Mapping[str, Phase]]) -> bool:
    """Return whether peers hold every data point that they can take over."""
    return all(
        Phase.HELD in reconciler.cluster_view.claims(system, datum).values()
        for system, data in held.items()
        if system in reconciler.systems
        and reconciler.systems[system].single_owner
        and not reconciler.cluster_view.alone(system)
        for datum in data
    )
