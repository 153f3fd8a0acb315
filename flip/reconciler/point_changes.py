"""What a configuration change means for one data point; `ResourceTable.switch` applies it.

`classify` is pure: it takes the data point's local state and a comparison of its old and new
settings, and returns one effect. A claim or cleanup is *outdated* if its resource must be released
with the previous settings.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from flip.reconciler.holding import Holding
from flip.wire.claims import Phase


class PointChange(NamedTuple):
    """How the new configuration of a data point compares with the previous one.

    :ivar configured: the data point is still configured.
    :ivar carries_over: it is configured, and a resource acquired before the change can stay.
    :ivar reverted: it is configured, and `Holding.outdated` matches the new configuration.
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


def classify(holding: Holding, change: PointChange) -> ChangeEffect:
    """Return the effect of a change on a holding, without changing anything."""
    if holding.phase is None:
        return _classify_unclaimed(holding, change)
    if holding.outdated is not None:
        return ChangeEffect.REINSTATE if change.reverted else ChangeEffect.NONE
    if holding.phase is Phase.TAKING and not holding.started:
        return ChangeEffect.NONE  # no hook has run yet
    if not change.carries_over:
        return ChangeEffect.OUTDATE_CLAIM
    if not change.same_hooks:
        return ChangeEffect.CHANGE_HOOKS
    if not (change.same_members and change.same_config):
        return ChangeEffect.RECORD
    return ChangeEffect.NONE


def _classify_unclaimed(holding: Holding, change: PointChange) -> ChangeEffect:
    if holding.superseded:
        fits = change.carries_over
    elif holding.running is not None:
        # This cleanup would undo the `alive` of a data point that has gained a member.
        fits = change.configured and change.same_members
    else:
        return ChangeEffect.NONE if change.configured else ChangeEffect.DISCARD
    if fits or holding.outdated is not None:
        return ChangeEffect.NONE
    return ChangeEffect.OUTDATE_CLEANUP
