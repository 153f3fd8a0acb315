"""Random endings of a schedule, in which the defaults for a node without quorum take effect.

The system is named "s". A seed must keep its schedule, so the order of the random draws must not
change.
"""

from __future__ import annotations

import random
from dataclasses import replace

from flip.simulation.scaling import configured
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.lease_faults import BOOTING, ISOLATION, REPAIR

ISOLATIONS = 0.4  # share of the ordinary systems that release by default: a server is isolated
POWER_CUTS = 0.7  # share of the pairs that follow a primary: one host returns long before its peer


def with_lost_quorum(schedule: Schedule) -> Schedule:
    """Return a schedule that may end with a long isolation, or with a power cut of a pair."""
    rng = random.Random(f"{schedule.seed} lost quorum")
    config = configured(schedule.config)
    system = config.systems["s"]
    is_default = "on_isolation" not in schedule.config["cluster"]["system"]["s"]
    if system.exclusive or schedule.files:  # a change may remove the servers that a fault names
        return schedule
    holders = config.servers_of("s")
    if is_default and system.on_isolation == "release" and rng.random() < ISOLATIONS:
        id = rng.choice((holders[0], *holders))
        kinds = ("cut",) if config.witness is None else ("cut", "no-witness")
        seconds = rng.uniform(*ISOLATION)
        schedule = _followed_by(schedule, {f"{kind} {id}": seconds for kind in kinds})
    if system.role_check and len(config.servers) == 2 and rng.random() < POWER_CUTS:
        first, last = rng.sample(holders, 2)
        outages = {f"reboot {first}": rng.uniform(*BOOTING), f"reboot {last}": rng.uniform(*REPAIR)}
        schedule = _followed_by(schedule, outages)
    return schedule


def _followed_by(schedule: Schedule, lengths: dict[str, float]) -> Schedule:
    """Append faults that begin together at the end of a schedule, and last the given seconds."""
    begin = schedule.duration
    ends = {fault: round(begin + seconds, 2) for fault, seconds in lengths.items()}
    faults = (f"{fault}@{begin}-{end}" for fault, end in ends.items())
    return replace(schedule, duration=max(ends.values()), faults=(*schedule.faults, *faults))
