"""Finds out what this host still runs of some systems, for the commands that move or stop them.

Gossip does not suffice: it lacks hooks without a claim, and shows a stray unit only after two
periodic surveys.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from twisted.internet.defer import Deferred

from flip.base.alarm_traits import Category
from flip.cluster.consensus.host import HostAccess
from flip.cluster.wire.activity import SystemActivity
from flip.config import System
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.draining_status import draining_status
from flip.node.reconfiguration.inspection import with_units
from flip.units.findings import Survey


async def local_activity(
    parts: NodeParts,
    host: HostAccess,
    in_thread: Callable[..., Deferred[Any]],
    names: Iterable[str],
) -> dict[str, SystemActivity]:
    """Return the activity of each named system, with a new query of systemd."""
    config = parts.config
    # A release that ends during the query must not make its units look like strays.
    unreleased = {name: _unreleased(parts, name) for name in names}
    systems = {system.name: system for system in with_units(config) if system.name in unreleased}
    survey = Survey()
    if systems:
        with_permissions = False
        survey = await in_thread(host.units, [*systems.values()], with_permissions)
    unmanaged = parts.addresses.defects().stray if parts.addresses else ()
    return {
        name: SystemActivity(
            config.revision,
            unreleased=len(data),
            awaited=next(_awaited(parts, name), ""),
            failure=next(_failures(parts, name), ""),
            strays=_strays(parts, systems[name], survey, data) if name in systems else (),
            unmanaged=tuple(sorted(datum for system, datum in unmanaged if system == name)),
        )
        for name, data in unreleased.items()
    }


def _unreleased(parts: NodeParts, name: str) -> set[str]:
    """Return the data points that this node has yet to stop, also under a former name."""
    reconciler = parts.reconciler
    data = {*reconciler.claims().get(name, ())}
    system = reconciler.systems.get(name)
    if system is None:
        return data
    # A cleanup that is left to a peer on this host stays due indefinitely.
    cleans = system.hooks["down"].runnable and not reconciler.cluster_view.cohosts.of(name)
    for datum, holding in system.holdings.items():
        if holding.stray:
            continue  # its units count as strays until they have stopped
        if holding.hook.is_running or holding.superseded or (holding.cleaning and cleans):
            data.add(datum)
    return data | system.overlapped


def _awaited(parts: NodeParts, name: str) -> Iterator[str]:
    """Yield what follows a release. State hooks and notify scripts often stop a VIP's service."""
    for programs in (parts.state_hooks, *parts.notifiers):
        yield from programs.pending_in([name])
    draining = draining_status(parts).get(name)
    if draining and draining["finishing"]:
        yield "the end of connection draining"


def _failures(parts: NodeParts, name: str) -> Iterator[str]:
    """Yield the failures after which a resource may still be active."""
    reconciler = parts.reconciler
    holdings = reconciler.systems[name].holdings if name in reconciler.systems else {}
    for datum, holding in holdings.items():
        if holding.hook.error is not None and holding.failed_event == "down":
            yield f"{datum}: {holding.hook.error}"
        elif holding.superseded and not reconciler.systems[name].hooks["down"].runnable:
            yield f"{datum}: the down hook is missing"
    for (system, datum), error in reconciler.orphaned.errors.items():
        if system == name:
            yield f"{datum}: {error}"
    for alarm in parts.alarms.active():
        if alarm.code.traits.category is Category.PROGRAM_FAILURE and alarm.system == name:
            yield alarm.message


def _strays(
    parts: NodeParts, system: System, survey: Survey, unreleased: set[str]
) -> tuple[str, ...] | None:
    """Return the running units that no node on this host accounts for; None if unknown."""
    if survey.running is None:
        return None
    released = (datum for datum in system.data if datum not in unreleased)
    cohosts = parts.reconciler.cluster_view.cohosts
    unclaimed = (datum for datum in released if not cohosts.serve(system.name, datum))
    return tuple(unit for datum in unclaimed for unit in survey.running_units(system, datum))
