"""Random schedules in which a service fails under its owner's load, and then perhaps for real.

A seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import random

from flip.simulation.faults import read
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.clusters import SMALL, Settings, cluster

UNDISTURBED = 0.35  # share of the schedules that have no other fault
PARTIAL = 0.15  # share of the schedules in which one server can bear the load
PROBES: tuple[Settings, ...] = (
    {"tcp": "127.0.0.1:80"},
    {"http": "http://127.0.0.1/"},
    {"http": "http://127.0.0.1/", "timeout_penalty": 20},
    {"http": "http://127.0.0.1/", "penalty": 10},
)
LASTING = ("fail-check", "fail-check", "hang-check", "kill", "reboot", "leave", "cut", "freeze")
COMMANDS = ("drain", "pause")


def with_overload(seed: int, servers: int | None) -> Schedule:
    """Return the schedule for a seed; every fourth seed has an exclusive system."""
    rng = random.Random(seed)
    config = cluster(rng, exclusive=seed % 4 == 3, servers=servers, sizes=SMALL)
    _add_checks(rng, config["cluster"]["system"]["s"])
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    overloaded = rng.sample(holders, len(holders) - 1) if rng.random() < PARTIAL else holders
    begin = rng.uniform(10, 14)
    end = begin + rng.uniform(45, 75)
    faults = [f"overload-check {','.join(overloaded)}/s@{begin:.3f}-{end:.3f}"]
    if rng.random() >= UNDISTURBED:
        for _ in range(rng.randint(1, 3)):
            faults.append(_disturbance(rng, holders, rng.uniform(begin, end - 10), end))
    faults.sort(key=lambda fault: read(fault).span.begin)
    duration = max(read(fault).span.last for fault in faults) + 0.1
    return Schedule(config, seed, round(duration, 1), tuple(faults))


def _add_checks(rng: random.Random, system: Settings) -> None:
    timing = {"interval": 1000, "timeout": rng.choice([500, 1000]), "fall": rng.choice([2, 3])}
    probes = rng.sample(PROBES, rng.choice([1, 1, 1, 2]))
    system["check"] = [
        {"name": f"c{number}", **probe, **timing} for number, probe in enumerate(probes)
    ]
    system["failback"] = rng.choice(["auto", "auto", "manual", {"after": 2000}])
    has_preferences = any(isinstance(point, dict) for point in system["data"])
    if not has_preferences:
        system["type"] = rng.choice(["failover", "failover", "shard"])


def _disturbance(rng: random.Random, holders: list[str], begin: float, latest: float) -> str:
    id = rng.choice(holders)
    if rng.random() < 0.25:
        return f"{rng.choice(('upgrade', 'upgrade', 'restart'))} {id}@{begin:.3f}"
    kind = rng.choice((*LASTING, *COMMANDS))
    end = min(begin + rng.uniform(3, 20), latest - 1)
    return f"{kind} {id}@{begin:.3f}-{end:.3f}"
