"""Tells the crash of a service from the other ways in which its unit becomes `failed`.

A unit is also failed just before an automatic restart, in the middle of `systemctl restart`, and
after a stop at which the program exits with an error or has to be killed. A start may follow each
of these at once. org.freedesktop.systemd1(5) describes the properties.
"""

from __future__ import annotations

from collections.abc import Mapping
from signal import SIGHUP, SIGINT, SIGTERM
from typing import Any

# The results with which systemd itself ends a service that nobody has asked to stop.
FORCED_ENDS = ("oom-kill", "watchdog")
# The statuses with which Java and shells exit when a signal asks them to.
ORDERLY_STATUSES = tuple(128 + number for number in (SIGHUP, SIGINT, SIGTERM))


def lasting_crash(properties: Mapping[str, Any]) -> str | None:
    """Return the `Result` of a service that has crashed and will not be restarted, or else None.

    :param properties: all those of its unit, from one query; none if systemd has not answered.
    """
    if properties.get("SubState") != "failed":
        return None
    job_id, _job_path = properties["Job"]
    if job_id or properties["ExecMainStatus"] in ORDERLY_STATUSES:
        return None
    # A stop deactivates the unit before the program ends. In a crash, the program ends first.
    ended = properties["ExecMainExitTimestampMonotonic"]
    has_ended_first = 0 < ended <= properties["ActiveExitTimestampMonotonic"]
    result: str = properties["Result"]
    return result if has_ended_first or result in FORCED_ENDS else None
