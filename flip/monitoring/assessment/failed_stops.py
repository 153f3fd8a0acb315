"""Finds the stops that have failed, and words the remedy for a system with units.

The usual cause is a mount that a process still uses. Only the node whose stop has failed has the
error, so its peers can only suggest that cause.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence

from flip.base.unit_names import instance
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import is_drained
from flip.cluster.wire.messages import Record, Status
from flip.config import System
from flip.monitoring.assessment.cluster_model import ServerView, data_in

_MOUNT = ".mount"
_EVICTOR_LOG = re.compile(r"journalctl -u 'flip-unmount@[^']+'")  # in an error of the units hook
_ESCAPE = re.compile(rb"\\x([0-9a-fA-F]{2})")


def failed_stops(
    hosts: Mapping[str, ServerView], system: System, data: Sequence[str]
) -> dict[str, list[str]]:
    """Return, by node, those of some data points that it has failed to stop."""
    found: dict[str, list[str]] = {}
    for id, host in hosts.items():
        failing = data_in(system, host.impairments.defects.failing)
        claims = host.claims.get(system.name, {})
        releasing = {datum for datum in failing if claims.get(datum) is Phase.RELEASING}
        if stuck := [datum for datum in data if datum in releasing]:
            found[id] = stuck
    return found


def peer_remedy(system: System, id: str, datum: str, record: Record | None) -> str:
    """Return what to do about a failed stop whose error is unknown, in any kind of system."""
    if system.units:
        return stop_remedy(system, id, datum, record)
    return f"See 'flip status' on {id}"


def stop_remedy(
    system: System, id: str, datum: str | None, record: Record | None, error: str = ""
) -> str:
    """Return what to do about units that node `id` has failed to stop.

    It never advises a forced release, which could mount a disk on two hosts.

    :param datum: the data point of the units, if it is known.
    :param record: that node's record, which shows how the stop can be taken back.
    :param error: the error of the stop, if it is known.
    """
    units = [unit if datum is None else instance(unit, datum) for unit in system.units]
    blamed = [unit for unit in units if unit in error]
    mounts = [unit for unit in blamed or units if unit.endswith(_MOUNT)]
    # Never add -k. For a bind mount, fuser lists every user of the underlying file system.
    fuser = shlex.join(("fuser", "-vm", *map(mount_point, mounts)))
    if evictor_log := _EVICTOR_LOG.search(error):
        repair = f"see the cause with {evictor_log[0]}, fix it"
    elif blamed and mounts:
        repair = f"find what uses the mount with '{fuser}', end it"
    elif blamed:
        repair = f"fix what keeps {blamed[-1]} from stopping"
    elif mounts:
        repair = f"fix the cause that 'flip status' names (for a busy mount, see '{fuser}')"
    else:
        repair = "fix the cause that 'flip status' names"
    remedy = f"On {id}, {repair}, and run 'flip retry {system.name}'"
    # A service that does not stop has left processes, beside which it must not start again.
    if mounts and (undo := _way_back(system, id, datum, record)):
        return f"{remedy}. Or {undo}"
    return remedy


def blames_mount(system: System, error: str) -> bool:
    """Return whether a stop has failed at a mount, so that the units after that have stopped."""
    return any(unit.endswith(_MOUNT) and unit in error for unit in system.units)


def _way_back(system: System, id: str, datum: str | None, record: Record | None) -> str | None:
    """Return how to make a node serve what it has failed to stop; None if no command does that."""
    name = system.name
    if system.disabled:
        return f"start it again with 'flip enable {name}'"
    if record is None or record.status is not Status.ACTIVE:
        return None
    if is_drained(record, name):
        return f"take the drain back with 'flip undrain {name}' there"
    moved = name if system.type == "failover" else datum
    if moved is None or name in record.ineligible:
        return None
    return f"take a move back with 'flip move {shlex.quote(moved)} {id}'"


def mount_point(unit: str) -> str:
    """Return the directory of a mount unit, which systemd encodes in its name."""
    escaped = unit.removesuffix(_MOUNT).strip("-").replace("-", "/")
    path = _ESCAPE.sub(lambda match: bytes([int(match[1], 16)]), os.fsencode(escaped))
    return f"/{path.decode(errors='replace')}"
