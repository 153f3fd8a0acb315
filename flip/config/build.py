"""Conversion of a validated configuration file into typed values.

`flip.config.loading` calls `config` once a file has no errors. Durations change from milliseconds
to seconds here. `Config.digest` is a hash of the settings that determine placement; nodes compare
it to notice that their configurations differ, so its input must never change for an existing file.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from flip.base.names import Names
from flip.config.declarations import TYPES, program, value_of
from flip.config.default_lease import with_default_leases
from flip.config.paths import Paths
from flip.config.quorum import can_be_replaced
from flip.config.sections import (
    address_provider,
    alert,
    checks,
    cloud,
    exclusive,
    http,
    keepalived_notify,
    key_file,
    per_server,
    points,
    units,
    witness,
)
from flip.config.sections.addresses import normal
from flip.config.settings import SERVER, TOP, gossip_interval, realtime
from flip.config.system_settings import SYSTEM
from flip.config.validation.partial import PartialDocument, Section, listed
from flip.config.values import Config, Server, System

ABOVE_FILES = 1 << 40  # higher than the `config_version` of any ordinary file


def config(parts: PartialDocument, id: str, file: Path, paths: Paths) -> Config:
    """Build the `Config` of node `id` from a validated document, with no warnings attached."""
    servers = _servers(parts)
    systems = _systems(parts, servers, id)
    quorum = _quorum(parts)
    bind = parts.top.get("bind")
    key = parts.top["key"]
    key_path = parts.top.get("key_file")
    value = partial(value_of, TOP, parts.top)
    return Config(
        id=id,
        quorum=quorum,
        gossip_interval=gossip_interval(parts.top, len(servers)) / 1000,
        ping_timeout=value("ping_timeout") / 1000,
        ping_per_interval=int(value("ping_per_interval")),
        keys=(key,) if isinstance(key, str) else tuple(key),
        log_level=value("log_level"),
        servers=servers,
        systems=systems,
        config_version=int(value("config_version")),
        max_packet=int(value("max_packet")),
        bind=None if bind is None else normal(bind),
        hook_dir=paths.hook_dir,
        state_dir=paths.state_dir,
        control=paths.control,
        path=file,
        warnings=(),
        digest=digest_of(quorum, servers.values(), systems.values()),
        witness=witness.witness(parts.top),
        realtime=realtime(parts.top),
        http=http.http(parts.top, id, file.parent),
        notify=program(parts.top, "notify"),
        joining="cluster" not in parts.top,
        log_format=value("log_format"),
        watchdog_device=value("watchdog_device"),
        key_file=key_file.location(key_path, file.parent) if key_path else None,
        alert=alert.alert(parts.top, file.parent),
        accept_unsafe=tuple(sorted(parts.cluster.get("accept_unsafe", ()))),
    )


class Layout(NamedTuple):
    """The servers and systems of a configuration, without the overrides of any server applied."""

    servers: Mapping[str, Server]
    systems: Mapping[str, System]


def layout(file: Section) -> Layout:
    """Interpret the servers and systems of a valid configuration."""
    parts = PartialDocument(file)
    servers = _servers(parts)
    return Layout(servers, _systems(parts, servers))


def _quorum(parts: PartialDocument) -> int:
    return int(parts.top.get("quorum", len(parts.servers) // 2 + 1))


def _servers(parts: PartialDocument) -> dict[str, Server]:
    """Return the servers by ID, in placement order."""
    servers = [_server(id, server) for id, server in parts.servers.items()]
    return {server.id: server for server in sorted(servers, key=_order)}


def _server(id: str, server: Section) -> Server:
    priority = server.get("priority")
    return Server(
        id=id,
        ip=normal(server["ip"]),
        port=int(server["port"]),
        systems=Names(listed(server)),
        # Adding 0.0 turns -0.0 into 0.0, which keeps the sign out of the digest.
        priority=None if priority is None else float(priority) + 0.0,
        weight=int(value_of(SERVER, server, "weight")),
        config=server.get("config", {}),
        system_config=server.get("system_config", {}),
    )


def _order(server: Server) -> tuple[bool, float, str]:
    """Return the sort key for placement: lowest priority first, unset last, then by ID."""
    return server.priority is None, server.priority or 0.0, server.id


def _systems(
    parts: PartialDocument, servers: Mapping[str, Server], id: str | None = None
) -> dict[str, System]:
    """Return the systems, sorted by name, with the overrides of server `id` applied."""
    systems = {
        name: _system(name, system, parts, id) for name, system in sorted(parts.systems.items())
    }
    return with_default_leases(
        systems,
        servers,
        quorum=_quorum(parts),
        has_witness="witness" in parts.top,
        ping_timeout=value_of(TOP, parts.top, "ping_timeout") / 1000,
    )


def _system(name: str, system: Section, parts: PartialDocument, id: str | None) -> System:
    value = partial(value_of, SYSTEM, system)
    is_exclusive = value("exclusive")
    config = per_server.merged(parts, name, id).values
    verify_check = checks.verify_check(system)
    return System(
        name=name,
        alive=units.hook(system, "alive"),
        down=units.hook(system, "down"),
        type=TYPES[system["type"]],
        config=config,
        data=tuple(map(points.id_of, system["data"])),
        delay=value("delay") / 1000,
        hook_timeout=exclusive.hook_timeout(system) / 1000,
        hook_concurrency=int(value("hook_concurrency")),
        remove_on_start=value("remove_on_start"),
        on_isolation=system.get("on_isolation", _default_on_isolation(system, parts)),
        alive_attempts=int(value("alive_attempts")),
        retry_after=value("retry_after") / 1000,
        exclusive=is_exclusive,
        lease=exclusive.lease(parts.top, system) / 1000 if is_exclusive else 0.0,
        voters=exclusive.voters(tuple(parts.servers), system) if is_exclusive else (),
        check=checks.check(system),
        all_unfit=value("all_unfit"),
        failback=checks.failback(system),
        verify=None if verify_check else program(system, "verify"),
        notify=program(system, "notify"),
        on_acquire=program(system, "on_acquire"),
        on_release=program(system, "on_release"),
        keepalived_notify=keepalived_notify.scripts(system),
        check_interval=checks.check_interval(system) / 1000,
        special=points.special(system["data"], config),
        provider=system.get("provider"),
        addressing=address_provider.addressing(system, config),
        common_config=per_server.merged(parts, name).values,
        order=tuple(system.get("order", ())),
        units=tuple(system.get("units", ())),
        fence=system.get("fence"),  # the watchdog device; unrelated to `System.fenced`
        verify_check=verify_check,
        disabled=value("disabled"),
        vip_first=value("vip_first"),
        accept_unsafe=tuple(sorted(system.get("accept_unsafe", ()))),
        cloud=cloud.cloud(system),
    )


def _default_on_isolation(system: Section, parts: PartialDocument) -> str:
    """Return "release" if a second owner would do damage, and the peers could start one.

    Where they have no quorum without this node, a release would prevent nothing, and the reboot of
    a standby would stop the service.
    """
    if value_of(SYSTEM, system, "exclusive"):
        return "release"
    check = checks.check(system)
    all_checks = check if isinstance(check, tuple) else (check,)
    follows_primary = any(check is not None and check.role for check in all_checks)
    runs_units_once = "units" in system and TYPES[system["type"]] != "replicate"
    has_witness = "witness" in parts.top
    replaceable = can_be_replaced(len(parts.servers), _quorum(parts), has_witness=has_witness)
    return "release" if replaceable and (runs_units_once or follows_primary) else "hold"


def seen_by(config: Config, id: str) -> Config:
    """Return a configuration with the ID and the `config` overrides of a different server.

    Forecasts and simulations use this to avoid loading the file again. Paths and other local
    settings stay as they are. If `id` is not one of the servers, so do the overrides.
    """
    viewer = config.servers.get(id, config.me)
    if not any(server.config or server.system_config for server in (config.me, viewer)):
        return replace(config, id=id)
    systems = {name: _overridden(system, viewer) for name, system in config.systems.items()}
    return replace(config, id=id, systems=systems)


def _overridden(system: System, server: Server) -> System:
    """Return a system as it is on `server`, with that server's `config` overrides."""
    overrides = server.overrides(system.name) if system.name in server.systems else {}
    config = {**system.common_config, **overrides}
    # Data points and routes depend on `config`, so parse them again. The parsers take JSON, of
    # which `addressing` reads only these settings.
    data = [points.as_written(system.special.get(datum, datum)) for datum in system.data]
    lease = system.addressing.kernel_lease if system.addressing else 0  # the same on all servers
    written = {"provider": system.provider, "data": data, "cloud": system.cloud}
    addressing = address_provider.addressing(written, config, lease)
    return replace(
        system, config=config, special=points.special(data, config), addressing=addressing
    )


def with_revision(
    config: Config,
    revision: int,
    homes: Mapping[str, Mapping[str, str]],
    fenced: Mapping[str, frozenset[str]] = frozendict(),
) -> Config:
    """Return `config` as a committed revision, which takes precedence over any file.

    :param homes: the default owner of each data point, by system.
    :param fenced: the data points whose leases must not be granted yet, by system. This is
        unrelated to the setting `fence`.
    """
    systems = {
        name: replace(system, homes=homes.get(name, {}), fenced=fenced.get(name, frozenset()))
        for name, system in config.systems.items()
    }
    digest = digest_of(config.quorum, config.servers.values(), systems.values())
    version = ABOVE_FILES + revision
    return replace(
        config, systems=systems, digest=digest, config_version=version, revision=revision
    )


def digest_of(quorum: int, servers: Iterable[Server], systems: Iterable[System]) -> bytes:
    """Return an 8-byte, platform-independent hash of the settings that determine placement."""
    digest_input = {
        "quorum": quorum,
        "servers": {server.id: _server_digest_input(server) for server in servers},
        "systems": {system.name: _system_digest_input(system) for system in systems},
    }
    text = json.dumps(digest_input, sort_keys=True, separators=(",", ":"), ensure_ascii=True)
    return hashlib.sha256(text.encode("ascii")).digest()[:8]


# Features that a file does not use are omitted from the digest. A release that lacks such a
# feature then computes the same digest, which allows rolling upgrades.


def _server_digest_input(server: Server) -> list[Any]:
    """Return the digest input for a server: the settings that determine its share."""
    described: list[Any] = [server.priority, sorted(server.systems)]
    return described if server.weight == 1 else [*described, server.weight]


def _system_digest_input(system: System) -> list[Any]:
    """Return the digest input for a system: the settings that determine placement and leases."""
    described: list[Any] = [system.type, system.data]
    if system.exclusive:
        described += [system.lease, system.voters]
    special = {
        point.id: [point.members, point.prefer]
        for point in system.special.values()
        if point.members != (point.id,) or point.prefer is not None
    }
    if special:
        described.append(special)
    if system.order:
        described.append({"order": system.order})
    if system.homes:
        described.append({"homes": dict(system.homes)})
    if any(check.can_demote for check in system.checks):
        described.append("penalties")
    if system.role_check:
        described.append("role")
    if system.disabled:
        described.append("disabled")
    return described if system.all_unfit == "stay" else [*described, system.all_unfit]
