"""Lets the address provider act for the built-in hooks `ip_up` and `ip_down`.

Only the provider restores a VIP, follows its link and gives it a kernel lease. Each host decides
for itself whether it can act for the hooks, and converts such a system only in memory. The file,
the revision, the digest and the summaries keep the hooks' names, so hosts that decide differently,
and earlier releases, have the same configuration.

This module has the conditions on the file; `flip.cluster.consensus.provided_hooks` has those on the
host.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any

from flip.config.default_lease import with_default_leases
from flip.config.sections.address_provider import addressing, are_valid_vips
from flip.config.sections.address_settings import CONFIG, INTERFACE
from flip.config.validator import conforms
from flip.config.values import Config, System

UP = "ip_up"
DOWN = "ip_down"
LOOPBACKS = ("lo", "lo0")
# The provider would obey these, whereas the hooks ignore them.
PROVIDER_SETTINGS = tuple(setting.name for setting in CONFIG if setting.name != "interface")


def names_address_hook(system: System) -> bool:
    """Return whether a system's `alive` is a program with the name `ip_up`, and adds its VIPs."""
    program = system.alive if isinstance(system.alive, str) else system.alive[0]
    return system.provider is None and program.rpartition("/")[2] == UP


def obstacle(config: Config, system: System) -> str | None:
    """Return why the file makes a system keep its hooks on every host, or None if it does not."""
    if (system.alive, system.down) != (UP, DOWN):
        return f'its hooks are not written as "{UP}" and "{DOWN}"'
    if system.exclusive:
        return "it is exclusive"  # its lease may be too short for the provider
    if system.has_verify:
        return 'it has "verify"'
    for hook_config in hook_configs(config, system):
        if reason := _config_obstacle(hook_config):
            return reason
    members = (member for point in system.points.values() for member in point.members)
    if not are_valid_vips(members):
        return "the provider would not accept all of its data points"
    return None


def hook_configs(config: Config, system: System) -> Iterator[Mapping[str, Any]]:
    """Yield the configs that a system's hooks receive on its servers, possibly with repeats."""
    own_configs = [point.own_config for point in system.special.values() if point.own_config]
    if len(own_configs) < len(system.data) or not system.data:
        own_configs.append({})  # that of the data points without settings of their own
    for id in config.servers_of(system.name):
        on_server = {**system.common_config, **config.servers[id].overrides(system.name)}
        yield from ({**on_server, **own_config} for own_config in own_configs)


def _config_obstacle(hook_config: Mapping[str, Any]) -> str | None:
    interface = hook_config.get("interface")
    if not conforms(interface, INTERFACE):
        return "its config names no valid interface"
    if interface in LOOPBACKS:
        return f"its interface is {interface}"
    for setting in PROVIDER_SETTINGS:
        if setting in hook_config:
            return f'its config has "{setting}", which only the provider would obey'
    return None


def with_provider(config: Config, names: Collection[str]) -> Config:
    """Return a configuration in which the provider acts for the hooks of some systems."""
    if not names:
        return config
    converted = {name: _converted(config.systems[name]) for name in names}
    systems = with_default_leases(
        {**config.systems, **converted},
        config.servers,
        quorum=config.quorum,
        has_witness=config.witness is not None,
        ping_timeout=config.ping_timeout,
    )
    return replace(config, systems=systems)


def _converted(system: System) -> System:
    settings = addressing({"provider": "address", "data": ()}, {})
    return replace(
        system, alive="", down="", provider="address", addressing=settings, replaces_hooks=True
    )


def as_written(system: System) -> System:
    """Return a system as its file has it, whether or not the provider acts for its hooks."""
    if not system.replaces_hooks:
        return system
    return replace(
        system, alive=UP, down=DOWN, provider=None, addressing=None, replaces_hooks=False
    )
