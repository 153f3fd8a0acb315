"""Builds configurations for tests from defaults and overrides."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from flip.config import Config, Server, System

DIGEST = b"01234567"


def system(name: str = "ip", data: Iterable[str] = ("a", "b"), **settings: Any) -> System:
    """Return a `System` with defaults for the settings that are not given."""
    defaults: dict[str, Any] = {
        "name": name,
        "alive": "alive",
        "down": "down",
        "type": "shard",
        "config": {"interface": "lo0"},
        "data": tuple(data),
        "delay": 0.05,
        "hook_timeout": 10.0,
        "hook_concurrency": 4,
        "remove_on_start": True,
        "on_isolation": "hold",
        "alive_attempts": 3,
        "retry_after": 60.0,
    }
    return System(**defaults | settings)


def config(
    *systems: System,
    servers: Iterable[str] | Mapping[str, Iterable[str]] = ("me", "flip1", "flip2"),
    **settings: Any,
) -> Config:
    """Return the configuration of the node "me"; each server has its own address.

    :param systems: by default, the result of `system`.
    :param servers: IDs, or a mapping from ID to systems if not every server has all systems.
    :param settings: overrides for fields of `Config`.
    """
    named = {one.name: one for one in systems or (system(),)}
    listed = servers if isinstance(servers, Mapping) else dict.fromkeys(servers, named)
    defaults: dict[str, Any] = {
        "id": "me",
        "quorum": len(listed) // 2 + 1,
        "gossip_interval": 1.0,
        "ping_timeout": 1.5,
        "ping_per_interval": 3,
        "keys": ("secret",),
        "log_level": "info",
        "servers": {
            id: Server(id, f"10.0.0.{place}", 2200, tuple(names), None)
            for place, (id, names) in enumerate(listed.items(), 1)
        },
        "systems": named,
        "config_version": 0,
        "max_packet": 1232,
        "bind": None,
        "hook_dir": None,
        "state_dir": Path("state"),
        "control": Path("control"),
        "path": Path("flip.json"),
        "warnings": (),
        "digest": DIGEST,
    }
    return Config(**defaults | settings)
