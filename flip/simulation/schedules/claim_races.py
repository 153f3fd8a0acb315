"""Schedules in which minds change while claims are on their way.

Two that want the same data point meet when somebody is drained and undrained, falls ill,
leaves or dies within the time of a hook or of a round trip: seldom by chance, so that these
come close together, on links of every length.
"""

from __future__ import annotations

import random
from typing import Any

BEGIN = 7.0  # seconds: all have reached one another for long by then
MOMENTS = 1.0  # seconds in which it happens
REST = 2.0  # seconds after that: what comes of it
LATENCIES = (1, 5, 20, 50, 100)  # ms, at most
PATIENCE = 20  # times the longest latency that a probe needs, or packets count as late
PAUSES = (0.005, 0.02, 0.05, 0.1, 0.3)  # seconds from one word to the contrary


def haste(rng: random.Random, config: dict[str, Any]) -> tuple[float, list[str]]:
    """How long it takes, in seconds, and the faults in any order."""
    system = config["cluster"]["system"]["s"]
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    latency = rng.choice(LATENCIES)
    config["ping_timeout"] = max(1000, PATIENCE * latency)
    end = BEGIN + MOMENTS + REST
    faults = [f"latency {latency * rng.choice((0.1, 0.5, 0.9)):g}-{latency}ms@0.001-{end}"]
    kinds = ["drain"] * 6 + ["leave", "kill"]
    if "check" in system:
        kinds += ["fail-check"] * 3
    if "provider" in system:
        kinds += ["link"] * 3
    at = BEGIN
    for _ in range(rng.randint(2, 6)):
        at = min(at + rng.choice((0.0, *PAUSES)) * rng.uniform(0.5, 1.5), BEGIN + MOMENTS)
        until = at + rng.choice((*PAUSES, REST)) * rng.uniform(0.5, 1.5)
        kind, one = rng.choice(kinds), rng.choice(holders)
        what = f"{one}/s" if kind in ("drain", "fail-check") else one
        faults.append(f"{kind} {what}@{at:.3f}-{min(until, end):.3f}")
    return end, faults
