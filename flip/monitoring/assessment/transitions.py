"""The changes under way in a system, which excuse a data point that is not served for a moment."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from flip.config import System


class Transitions(NamedTuple):
    """The changes under way in one system; all but `overdue` are on schedule.

    :ivar moving: the data points that are released or added. If the placement was the reason, the
        value is the previous owner, whose acquisition would be a repair instead.
    :ivar releasing: the owners that have started a release, and may still have the resource. Any
        other releasing claim is the cleanup after a failed `alive` or an earlier run.
    :ivar overtaken: the data points for which news of a release may still be on its way.
    :ivar arriving: the nodes that have just become active or eligible, or been reconfigured.
    :ivar reconfigured: whether the system's configuration has just changed.
    :ivar overdue: the data points whose release should have ended by now.
    :ivar starting: the nodes that have just started or been reconfigured, and may still clean up.
    :ivar narrowed: whether the system was replicated until its latest change.
    :ivar activating: whether a running node has just activated a configuration, as others will.
    :ivar warming: whether a planned start is so recent that its verification may still fail.
    :ivar initial: the data points that await their first owner since this node started.
    """

    moving: Mapping[str, str | None] = frozendict()
    releasing: Mapping[str, str] = frozendict()
    overtaken: frozenset[str] = frozenset()
    arriving: frozenset[str] = frozenset()
    reconfigured: bool = False
    overdue: frozenset[str] = frozenset()
    starting: frozenset[str] = frozenset()
    narrowed: bool = False
    activating: bool = False
    warming: bool = False
    initial: frozenset[str] = frozenset()


def has_parts(system: System, datum: str) -> bool:
    """Return whether a data point has several parts, which a stuck release leaves incomplete."""
    if len(system.units) > 1 or (system.provider is not None and system.runs_programs):
        return True
    return datum in system.special and len(system.special[datum].members) > 1
