"""Schedules in which a system has several checks, most of them with a penalty."""

from __future__ import annotations

import random
from typing import Any

UPLINK = "eth9"  # carries neither VIPs nor gossip
PROBED = ("main", "minor", "major")  # the names of the checks that run periodically


def add_checks(rng: random.Random, system: dict[str, Any]) -> None:
    """Replace a system's check by a mandatory one, two with penalties, and a link check."""
    timing = {"interval": rng.choice([200, 500]), "timeout": 200, "fall": rng.choice([1, 2])}
    main, minor, major = (
        {"name": name, "tcp": f"127.0.0.1:{port}", **timing} for port, name in enumerate(PROBED, 80)
    )
    link = {"name": "uplink", "link": UPLINK, **rng.choice([{}, {"penalty": 10}])}
    system["check"] = [main, minor | {"penalty": 10}, major | {"penalty": 20}, link]
    system.setdefault("failback", rng.choice(["auto", "auto", "manual", {"after": 2000}]))
