"""Warnings about flip's own settings in a `config` object in which they have no effect.

A `config` accepts any name, because it also holds the parameters of the operator's programs. Each
such object is a layer (see `flip.config.sections.per_server`): that of the cluster, a system, a
server or a data point. If a program may read a layer, common names such as `port` draw no warning
in it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from flip.config.declarations import ONE_OWNER
from flip.config.locations import JsonPath, ValidationIssue, closest, shown
from flip.config.sections.address_settings import CONFIG
from flip.config.sections.check_settings import CHECK
from flip.config.settings import SERVER, TOP
from flip.config.system_settings import POINT, SYSTEM
from flip.config.validation.partial import PartialDocument, Section
from flip.config.validator import conforms
from flip.config.values import Config, System

ADDRESS_SETTINGS = {setting.name: setting for setting in CONFIG}
# Every other setting, and where it belongs. If two sections have a name, the later one counts.
OTHER_SETTINGS = {
    setting.name: (setting, home)
    for settings, home in (
        (CHECK, 'into the system\'s "check"'),
        (POINT, 'into a data point, beside "id"'),
        (SERVER, 'into a server, beside "ip"'),
        (TOP, "to the top level of the file"),
        (SYSTEM, 'into the system, beside "type"'),
    )
    for setting in settings
}
# The names that a program's own parameter is unlikely to have.
DISTINCT_NAMES = frozenset((
    "alive_attempts", "all_unfit", "connection_draining", "exclusive", "failback", "fall_after",
    "fence", "gossip_interval", "hook_concurrency", "hook_dir", "hook_timeout", "keepalived_notify",
    "kernel_lease", "on_acquire", "on_conflict", "on_isolation", "on_release", "peer_probes",
    "ping_per_interval", "ping_timeout", "remove_on_start", "reset_connections", "rise_after",
    "rise_on_start", "shared_lease", "system_config", "timeout_penalty", "unwatched_links",
    "vip_first", "virtual_mac", "wait_for_lease", "watchdog_device",
))  # fmt: skip
# The names that are taken for flip's only with a value that the setting would accept.
DISTINCT_WITH_VALUE = frozenset((
    "alert", "check", "check_interval", "lease", "prefer", "provider", "quorum", "retry_after",
    "type", "units", "voters", "witness",
))  # fmt: skip
SAFETY_SETTINGS = ("exclusive", "on_isolation", "watchdog_device")  # recognized despite a typo
SAFEGUARDS = ("exclusive", "fence")  # a system that has one only in a `config` is unsafe
ADDRESS_HOOKS = ("ip_up", "ip_down")  # they read only `interface`


class Layer(NamedTuple):
    """A `config` object, with the systems that it applies to."""

    path: JsonPath
    values: Section
    systems: Sequence[System]


def misplaced(config: Config, parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield a warning for each of flip's settings that is ignored in its `config` object."""
    for layer in layers(config, parts):
        if not (layer.values and layer.systems):
            continue
        is_read = any(map(has_own_programs, layer.systems))
        for name, value in layer.values.items():
            if systems_without_safeguard(layer, name):
                continue  # an unsafe set-up
            if name in ADDRESS_SETTINGS:
                message = _unused_address_setting(name, value, layer.systems, is_read=is_read)
            elif name in OTHER_SETTINGS:
                message = _belongs_elsewhere(name, value, is_read=is_read)
            else:
                message = _misspelled(name, layer.systems, is_read=is_read)
            if message is not None:
                yield ValidationIssue((*layer.path, name), message)


def home_of(name: str) -> str | None:
    """Return where to move a name from a `config`, if it is clearly one of the other settings."""
    is_distinct = name in DISTINCT_NAMES or name in DISTINCT_WITH_VALUE
    return OTHER_SETTINGS[name][1] if is_distinct and name in OTHER_SETTINGS else None


def systems_without_safeguard(layer: Layer, name: str) -> list[System]:
    """Return the systems that lack one of `SAFEGUARDS`, although a layer seems to turn it on."""
    if name not in SAFEGUARDS or not layer.values[name]:
        return []
    return [
        system for system in layer.systems if system.type in ONE_OWNER and not getattr(system, name)
    ]


def has_own_programs(system: System) -> bool:
    """Return whether a system runs programs of the operator's, which may read its `config`."""
    programs = [system.verify, system.on_acquire, system.on_release, system.notify]
    programs += (check.program for check in system.probed if check.kind == "run")
    if not system.units:
        programs += (hook for hook in (system.alive, system.down) if hook not in ADDRESS_HOOKS)
    return any(programs) or bool(system.keepalived_notify)


def layers(config: Config, parts: PartialDocument) -> Iterator[Layer]:
    """Yield every `config` object of a file."""
    systems = config.systems
    yield Layer(("cluster", "config"), parts.cluster.get("config", {}), [*systems.values()])
    for name, system in systems.items():
        path = ("cluster", "system", name)
        yield Layer((*path, "config"), parts.systems[name].get("config", {}), [system])
        for at, id in enumerate(system.data):
            if id in system.special:
                yield Layer((*path, "data", at, "config"), system.special[id].own_config, [system])
    for id, server in config.servers.items():
        served = [systems[name] for name in server.systems]
        yield Layer(("servers", id, "config"), server.config, served)
        for name, values in server.system_config.items():
            yield Layer(("servers", id, "system_config", name), values, [systems[name]])


def _belongs_elsewhere(name: str, value: Any, *, is_read: bool) -> str | None:
    setting, home = OTHER_SETTINGS[name]
    message = f'has no effect inside "config"; move it {home}'
    if not is_read:
        return message
    has_fitting_value = name in DISTINCT_WITH_VALUE and conforms(value, setting.schema)
    if name in DISTINCT_NAMES or has_fitting_value:
        return f"{message}, or rename it if it is a parameter of your programs"
    return None


def _unused_address_setting(
    name: str, value: Any, systems: Sequence[System], *, is_read: bool
) -> str | None:
    may_be_parameter = is_read and name not in DISTINCT_NAMES
    if name == "interface" or not value or may_be_parameter:
        return None
    for system in systems:
        # Its VIPs lack the setting, even if a different system has the provider.
        if system.alive in ADDRESS_HOOKS and system.common_config.get(name, value):
            return (
                f"has no effect on the system {shown(system.name)}, because ip_up reads only"
                ' "interface"; replace its "alive" and "down" with "provider": "address"'
            )
    provided = [system for system in systems if system.provider is not None]
    if not provided:
        return (
            'has no effect without "provider": "address"; set that if the data points are VIPs, or'
            " else remove or rename this setting"
        )
    reason = _why_provider_ignores(name, provided)
    return None if reason is None else f"has no effect {reason}; remove it"


def _why_provider_ignores(name: str, systems: Sequence[System]) -> str | None:
    if name == "peer_probes" and not any(system.type in ONE_OWNER for system in systems):
        return "in a replicate system, whose VIPs are on every node"
    if name in ("label", "shared_lease") and all(map(_has_only_ipv6, systems)):
        return "on IPv6 addresses"
    return None


def _has_only_ipv6(system: System) -> bool:
    members = (member for point in system.points.values() for member in point.members)
    return bool(system.data) and all(":" in member for member in members)


def _misspelled(name: str, systems: Sequence[System], *, is_read: bool) -> str | None:
    if meant := closest(name, SAFETY_SETTINGS, similarity=0.9):
        _, home = OTHER_SETTINGS[meant]
        return f"has no effect; if you mean {shown(meant)}, correct it and move it {home}"
    if not any(system.provider for system in systems):
        return None
    known = [setting for setting in ADDRESS_SETTINGS if setting in DISTINCT_NAMES or not is_read]
    meant = closest(name, known, similarity=0.85)
    if meant is None:
        return None
    return f"has no effect, because flip has no such setting; did you mean {shown(meant)}?"
