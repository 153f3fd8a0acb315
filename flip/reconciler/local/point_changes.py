"""What a configuration change means for one data point; `ResourceTable.switch` applies it.

`classify` is pure: it takes the data point's local state and a comparison of its old and new
settings, and returns one effect. The resource of an outdated holding must be released with the
previous settings.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from flip.config import System
from flip.reconciler.local.holding import Holding


class PointChange(NamedTuple):
    """How the new configuration of a data point compares with the previous one.

    :ivar configured: the data point is still configured.
    :ivar carries_over: it is configured, and a resource acquired before the change can stay.
    :ivar reverted: `Holding.outdated` matches the new configuration, and that resource can stay.
    :ivar same_hooks: its hooks run the same commands, with the same kernel lease.
    """

    configured: bool = True
    carries_over: bool = True
    reverted: bool = False
    same_hooks: bool = True
    same_members: bool = True
    same_config: bool = True


class ChangeEffect(enum.Enum):
    """What happens to a holding."""

    NONE = enum.auto()
    DISCARD = enum.auto()  # nothing is left to do for it
    OUTDATE_CLEANUP = enum.auto()  # its cleanup keeps the previous settings
    OUTDATE_CLAIM = enum.auto()  # it is released with the previous settings
    REINSTATE = enum.auto()  # it is no longer outdated
    CHANGE_HOOKS = enum.auto()  # the resource stays, and `alive` runs again
    RECORD = enum.auto()  # only its record changes, so that its routes are found after a crash


def ended_by_barrier(system: System) -> frozenset[str]:
    """Return the data points whose existing claims must end, even if their settings are the same.

    With a watchdog device, voters renew a claim behind a lease barrier until it is released, and
    the barrier stays for as long as they do (E13). Without one, the lease simply expires.
    """
    return frozenset() if system.fence is None else system.fenced


def classify(holding: Holding, change: PointChange) -> ChangeEffect:
    """Return the effect of a change on a holding, without changing anything."""
    if holding.phase is None:
        return _classify_unclaimed(holding, change)
    if holding.outdated is not None:
        return ChangeEffect.REINSTATE if change.reverted else ChangeEffect.NONE
    if holding.claim.is_idle:
        return ChangeEffect.NONE  # no hook has run yet
    if not change.carries_over:
        return ChangeEffect.OUTDATE_CLAIM
    if not change.same_hooks:
        return ChangeEffect.CHANGE_HOOKS
    if not (change.same_members and change.same_config):
        return ChangeEffect.RECORD
    return ChangeEffect.NONE


def _classify_unclaimed(holding: Holding, change: PointChange) -> ChangeEffect:
    """Return the effect on a holding without a claim, which exists only for a cleanup (`down`)."""
    if holding.superseded:
        # Its claim gave way to a peer's, but the resource may still be active as it was acquired.
        return ChangeEffect.NONE if change.carries_over else _outdate_cleanup(holding)
    if holding.hook.is_running:
        if change.configured and change.same_members:
            return ChangeEffect.NONE
        # The running cleanup could undo the `alive` of a data point that has gained a member.
        return _outdate_cleanup(holding)
    # The cleanup has not started, so it can use the new settings, if there are any.
    return ChangeEffect.NONE if change.configured else ChangeEffect.DISCARD


def _outdate_cleanup(holding: Holding) -> ChangeEffect:
    """Return the effect that keeps the previous settings, unless still earlier ones are kept."""
    return ChangeEffect.OUTDATE_CLEANUP if holding.outdated is None else ChangeEffect.NONE
