"""Tells the crash of a service, and a stop, from the other ways in which its unit ends.

A unit is also failed just before an automatic restart, in the middle of `systemctl restart`, after
a stop that has ended with an error, and after a start with a bad configuration. A start
may follow each of these at once. org.freedesktop.systemd1(5) describes the properties.

No property says when a unit was last reloaded, so `flip.units.crashes` omits those failures.
"""

from __future__ import annotations

from collections.abc import Mapping
from signal import SIGHUP, SIGINT, SIGTERM
from typing import Any

# The statuses of a program that has finished, and of Java and shells when a signal has ended them.
ORDERLY_STATUSES = (0, *(128 + number for number in (SIGHUP, SIGINT, SIGTERM)))
REACTION = 1.0  # seconds within which systemd deactivates a unit whose program has ended
PROBATION = 3.0  # seconds for which a start or a reload is blamed for a failure
SECOND = 1_000_000  # in systemd's timestamps


def lasting_crash(properties: Mapping[str, Any]) -> str | None:
    """Return the `Result` of a service that has crashed and will not be restarted, or else None.

    :param properties: all those of its unit, from one query; none if systemd has not answered.
    """
    if properties.get("SubState") != "failed":
        return None
    job_id, _job_path = properties["Job"]
    if job_id or properties["TriggeredBy"]:  # a socket, a path or a timer can start it at any time
        return None
    ended = properties["ExecMainExitTimestampMonotonic"]
    if ended < properties["ExecMainStartTimestampMonotonic"] + PROBATION * SECOND:
        return None
    result: str = properties["Result"]
    if result == "oom-kill":  # systemd may learn of that before it sees the program end
        return result
    is_orderly = properties["ExecMainStatus"] in ORDERLY_STATUSES
    return result if _has_ended_by_itself(properties) and not is_orderly else None


def has_stayed_stopped(properties: Mapping[str, Any]) -> bool:
    """Return whether no start has followed, or is about to follow, a job that deactivated a unit.

    :param properties: as for `lasting_crash`.
    """
    state = properties.get("SubState")
    if state not in ("dead", "failed"):
        return False
    job_id, _job_path = properties["Job"]
    if job_id:
        return False
    if state == "dead":  # systemd may have unloaded the unit, and forgotten its times
        return True
    has_started_since = (
        properties["InactiveExitTimestampMonotonic"] > properties["ActiveExitTimestampMonotonic"]
    )
    return not has_started_since and not _has_ended_by_itself(properties)


def _has_ended_by_itself(properties: Mapping[str, Any]) -> bool:
    """Return whether the end of a service's program has deactivated its unit.

    A stop deactivates the unit before the program ends, or long after a launcher has ended.
    """
    deactivated: int = properties["ActiveExitTimestampMonotonic"]
    ended: int = properties["ExecMainExitTimestampMonotonic"]
    return 0 <= deactivated - ended < REACTION * SECOND
