"""Finds the data points that a different configuration leaves unchanged (R7); pure.

The configuration digest cannot tell, because it covers only the placement. Nodes of all versions
must compute the same hashes here. A version that hashes differently finds nothing unchanged.

A data point that must not be acquired yet has `BLOCKED` in place of a hash, and is never unchanged.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Mapping
from typing import Any

from flip.cluster.wire.summaries import BLOCKED, ConfigSummary, SystemSummary
from flip.config import Config, System
from flip.config.address_hooks import as_written

HASH_SIZE = 8


def summarize(config: Config, server: str, awaited: Mapping[str, Collection[str]]) -> ConfigSummary:
    """Summarize a configuration for one of its servers.

    :param awaited: by system, the data points that wait for a former holder without a lease.
    """
    systems = {
        name: _summarize_system(config, system, server, awaited.get(name, ()))
        for name, system in config.systems.items()
    }
    return ConfigSummary(config.config_version, config.digest, systems)


def unchanged_data(config: Config, name: str, newer: SystemSummary) -> frozenset[str]:
    """Return the data points of a system to which both configurations give the same settings."""
    if config.id not in newer.servers or name not in config.me.systems:
        return frozenset()
    own_summary = _summarize_system(config, config.systems[name], config.id, ())

    def is_unchanged(datum: str) -> bool:
        settings = newer.settings_of(datum)
        return settings != BLOCKED and settings == own_summary.settings_of(datum)

    return frozenset(filter(is_unchanged, set(own_summary.data).intersection(newer.data)))


def _summarize_system(
    config: Config, system: System, server: str, awaited: Collection[str]
) -> SystemSummary:
    servers = config.servers_of(system.name)
    if server not in servers:
        return SystemSummary(system.data, servers)
    shared = _shared_settings(as_written(system))
    parameters = {**system.common_config, **config.servers[server].overrides(system.name)}
    special = {}
    for datum, point in system.special.items():
        group = () if point.members == (datum,) else point.members
        special[datum] = _hash(shared, group, {**parameters, **point.own_config})
    # `fenced` lists the data points that voters must not grant yet; it is unrelated to `fence`.
    blocked = system.data if system.disabled else {*system.fenced, *awaited}
    special |= dict.fromkeys(sorted(blocked), BLOCKED)
    ordinary = _hash(shared, (), parameters)  # of every data point that is not in `special`
    return SystemSummary(system.data, servers, ordinary, special, lease=system.lease)


def _shared_settings(system: System) -> dict[str, Any]:
    """Return the settings that say how a system's resources are started, guarded and stopped."""
    return {
        "type": system.type,
        "exclusive": system.exclusive,
        "voters": system.voters,
        "fence": system.fence,
        "provider": system.provider,
        "alive": system.alive,
        "down": system.down,
        "units": system.units,
        "on_acquire": system.on_acquire,
        "on_release": system.on_release,
        "keepalived_notify": [dict(scripts.programs) for scripts in system.keepalived_notify],
        "role": _role_probe(system),
        **({"vip_first": True} if system.vip_first else {}),
        **({"cloud": [system.cloud.api, system.cloud.run]} if system.cloud else {}),
    }


def _role_probe(system: System) -> list[Any] | None:
    """Return the settings that say which node is the primary (R11).

    They are the request and the expected answers, without the timing and without `target`.
    """
    check = system.role_check
    if check is None:
        return None
    request = [check.kind, check.program, check.host, check.send.hex()]
    return [*request, check.expect, repr(check.answer), repr(check.standby)]


def _hash(shared: Mapping[str, Any], group: tuple[str, ...], config: Mapping[str, Any]) -> bytes:
    text = json.dumps([shared, group, config], sort_keys=True, separators=(",", ":"))
    return hashlib.sha256(text.encode("ascii")).digest()[:HASH_SIZE]
