"""The reconciler's timeouts, derived from the configuration."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from flip.config import Config, System
from flip.membership.dissemination import SMALL
from flip.membership.health import BACKOFF
from flip.membership.service import Membership
from flip.wire.messages import Status

PASS_SCALE = 30  # servers; beyond this, the pause between passes grows with their cost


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


def pass_pause(config: Config, membership: Membership) -> float:
    """Return the minimum seconds between reconciliation passes.

    In a large cluster, peers' changes can ask for a pass with every datagram. A node that lags, or
    may not act anyway, handles them in batches. Leases have deadlines, and are never delayed.
    """
    if len(config.servers) <= SMALL + 1 or membership.own.record.status == Status.LEAVING:
        return 0.0
    pause = max(membership.backoff(), 0.0 if membership.ready else BACKOFF)
    pause *= max(1.0, len(config.servers) / PASS_SCALE)
    return 0.0 if any(config.systems[name].exclusive for name in config.me.systems) else pause


def _delay(systems: Iterable[System]) -> float:
    return max((system.delay for system in systems), default=0.0)
