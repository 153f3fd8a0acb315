"""The shutdown procedure as a function, and its former time limits."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorTime

from flip.membership.service import Membership
from flip.reconciler.exits.shutdown import RetryPolicy, Shutdown
from flip.reconciler.reconciler import Reconciler

STATE_HOOK_GRACE = 1.0  # seconds; a usable `limit` for stopping state hooks


async def leave(clock: IReactorTime, membership: Membership, reconciler: Reconciler) -> bool:
    """Leave the cluster in bounded time; return whether all resources were released."""
    shutdown = Shutdown(clock, membership, reconciler)
    shutdown.policy = RetryPolicy.BOUNDED
    return await shutdown.leave()
