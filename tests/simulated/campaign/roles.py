"""Random systems that follow a primary, and their promotions, demotions and stale returns.

The system is named "s". `OVERLAP` is the time for which two primaries are tolerated before one is
barred (R11). A seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from flip.reconciler.candidacy.role_states import OVERLAP
from flip.simulation.scaling import configured
from flip.simulation.schedules.schedule import Schedule

ROLES = 0.25  # share of the schedules whose system follows a primary
BARS = 0.3  # share of those that last long enough for a second primary to be barred
_TIME_TO_BAR = 2.5 * OVERLAP  # seconds added to those; a change lasts up to two `OVERLAP`
LIVENESS = {"name": "live", "tcp": "127.0.0.1:5432", "expect": ""}


def with_roles(rng: random.Random, schedule: Schedule) -> Schedule:
    """Return a schedule whose system follows a changing primary, or else the same one.

    The first case also modifies `schedule.config` in place.
    """
    if rng.random() >= ROLES:
        return schedule
    add_role(rng, schedule.config["cluster"]["system"]["s"])
    holders = configured(schedule.config).servers_of("s")
    extra_time = _TIME_TO_BAR if rng.random() < BARS else rng.choice((0, 10))
    duration = schedule.duration + extra_time
    faults = role_faults(rng, holders, "s", duration)
    if rng.random() < 0.3:
        faults.append(f"move s/{rng.choice(holders)}@{rng.uniform(0.5, 0.95) * duration:.2f}")
    return replace(schedule, duration=duration, faults=(*schedule.faults, *faults))


def add_role(rng: random.Random, system: dict[str, Any]) -> None:
    """Make a system's settings follow a primary, with or without a liveness check."""
    timing = {"interval": rng.choice([300, 1000]), "timeout": 300}
    timing |= {"rise": rng.randint(1, 2), "fall": rng.randint(1, 3)}
    role = {"name": "primary", "http": "http://127.0.0.1:8008/primary", "role": True}
    checks: list[dict[str, Any]] = [role]
    if rng.randint(1, 2) == 2:
        checks.append(LIVENESS)
    system |= {"type": "failover", "check": [check | timing for check in checks]}
    # A `failover` system has no preferred owners, so keep only the IDs.
    system["data"] = [point["id"] if isinstance(point, dict) else point for point in system["data"]]


def role_faults(
    rng: random.Random, holders: Sequence[str], system: str, duration: float
) -> list[str]:
    """Return changes of the primary that end within `duration` seconds.

    :param holders: the system's servers, in placement order.
    """
    faults: list[str] = []
    primary = holders[0]
    starts = sorted(rng.uniform(0.1, 0.8) * duration for _ in range(rng.randint(1, 3)))
    if len(holders) <= 1:
        return faults
    for at in starts:
        new = rng.choice([id for id in holders if id != primary])
        lasts = rng.choice([rng.uniform(0.1, 3), rng.uniform(3, 15), rng.uniform(1, 2) * OVERLAP])
        begin = f"{at:.2f}"
        end = f"{min(at + lasts, duration - 0.01):.2f}"
        kind = rng.choice(["overlap", "gap", "second", "reboot", "freeze", "leave", "cut"])
        if kind == "overlap":  # two primaries for a while
            faults += [f"promote {new}/{system}@{begin}", f"demote {primary}/{system}@{end}"]
        elif kind == "gap":  # no primary for a while
            faults += [f"demote {primary}/{system}@{begin}", f"promote {new}/{system}@{end}"]
        elif kind == "second":  # the owner fails while the second primary still passes
            faults += [f"promote {new}/{system}@{begin}", f"reboot {primary}@{end}-{duration:.2f}"]
        else:  # the old primary returns, and may never be demoted
            faults += [f"{kind} {primary}@{begin}-{end}", f"promote {new}/{system}@{begin}"]
            if rng.random() < 0.5:
                faults.append(f"demote {primary}/{system}@{rng.uniform(at, duration - 0.01):.2f}")
        primary = new
    return faults
