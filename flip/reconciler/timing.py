"""The reconciler's timeouts, derived from the configuration."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from flip.config import Config, System
from flip.membership.dissemination import SMALL


def readiness_timing(config: Config, systems: Iterable[System]) -> dict[str, Any]:
    """Return the timing arguments for `Readiness`."""
    return {
        "delay": _delay(systems),
        "timeout": config.ping_timeout,
        "patience": 2 * (config.ping_timeout + config.gossip_interval),
        "large": len(config.servers) > SMALL + 1,
    }


def propagation_time(config: Config, systems: Iterable[System]) -> float:
    """Return the seconds after which every node has received a change and acted on it."""
    return 2 * config.gossip_interval + _delay(systems)


def _delay(systems: Iterable[System]) -> float:
    return max((system.delay for system in systems), default=0.0)
