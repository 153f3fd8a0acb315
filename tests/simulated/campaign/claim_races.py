"""Schedules in which the placement changes while claims are in flight.

Two nodes race for a data point when a node is drained and undrained, becomes unhealthy, leaves or
dies within the duration of a hook or a round trip. That is rare with independent random faults, so
these schedules put such events close together, at a wide range of latencies.
"""

from __future__ import annotations

import random
from typing import Any

BEGIN = 7.0  # seconds until the first fault; the cluster has long been stable by then
MOMENTS = 1.0  # seconds within which the faults start
REST = 2.0  # seconds after that for their effects to play out
LATENCIES = (1, 5, 20, 50, 100)  # maximum latencies, in ms
# The minimum ratio of `ping_timeout` to latency, so that packets do not count as late.
TIMEOUT_RATIO = 20
PAUSES = (0.005, 0.02, 0.05, 0.1, 0.3)  # seconds between a change and the next or opposite one


def claim_race(rng: random.Random, config: dict[str, Any]) -> tuple[float, list[str]]:
    """Return the duration in seconds and the unordered faults of a claim race.

    This also sets `ping_timeout` in `config`, the JSON of a file whose system is named "s".
    """
    system = config["cluster"]["system"]["s"]
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    latency = rng.choice(LATENCIES)
    config["ping_timeout"] = max(1000, TIMEOUT_RATIO * latency)
    end = BEGIN + MOMENTS + REST
    faults = [f"latency {latency * rng.choice((0.1, 0.5, 0.9)):g}-{latency}ms@0.001-{end}"]
    # Entries are repeated to weight the choice.
    kinds = ["drain"] * 6 + ["leave", "kill"]
    if "check" in system:
        kinds += ["fail-check"] * 3
    if "provider" in system:
        kinds += ["link"] * 3
    at = BEGIN
    for _ in range(rng.randint(2, 6)):
        at = min(at + rng.choice((0.0, *PAUSES)) * rng.uniform(0.5, 1.5), BEGIN + MOMENTS)
        until = at + rng.choice((*PAUSES, REST)) * rng.uniform(0.5, 1.5)
        kind = rng.choice(kinds)
        holder = rng.choice(holders)
        target = f"{holder}/s" if kind in ("drain", "fail-check") else holder
        faults.append(f"{kind} {target}@{at:.3f}-{min(until, end):.3f}")
    return end, faults
