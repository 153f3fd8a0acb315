"""Validation and parsing of `"provider": "address"`, with which flip manages VIPs itself.

The provider's settings are in the system's `config`, which otherwise holds hook parameters.

`faults` runs on a `PartialDocument`, from which invalid values have been removed. It skips a rule
whose input is in `parts.lost`, so that one mistake is reported only once.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from ipaddress import IPv4Address
from itertools import accumulate
from typing import Any

from flip.config.changes.disclosure import quoted
from flip.config.declarations import HOOK, ONE_OWNER, TYPES, Setting, value_of
from flip.config.hosts import HostAddress, host, never_of_one
from flip.config.locations import JsonPath, ValidationIssue, closest, place, shown, suggestion
from flip.config.sections import connection_draining, per_server, routes
from flip.config.sections.address_settings import (
    ANNOUNCE,
    CONFIG,
    LONGEST_LABEL,
    MACVLAN_LABEL,
    NEEDLESS,
    OWN,
    PAUSES,
    SHARED,
    UNIFORM,
    VIRTUAL_MAC,
    WHOLE_SECOND,
)
from flip.config.sections.points import id_of, members_at, written_points
from flip.config.sections.units import has_service
from flip.config.validation.parameter_warnings import home_of
from flip.config.validation.partial import PartialDocument, Section, listed
from flip.config.validator import conforms
from flip.config.values import Addressing

ZONE = 'has a zone index; remove the "%" suffix and set config.interface instead'


MAC_SETTING = "virtual_mac"
MULTICAST = 0x01  # the group bit in the first byte of a MAC address
ONE_NODE = "a MAC address can be on only one node"


def addressing(
    system: Section, config: Mapping[str, Any], default_lease: int = 0
) -> Addressing | None:
    """Return the address settings of a validated system, or None if it has no provider.

    :param config: the system's `config`, merged with `cluster.config`.
    :param default_lease: the seconds of the kernel lease if `config` sets none; 0: no lease.
    """
    if system.get("provider") != "address":
        return None
    announce = config.get("announce", {})
    count = value_of(ANNOUNCE, announce, "count")
    interval = value_of(ANNOUNCE, announce, "interval")
    repeat = value_of(ANNOUNCE, announce, "repeat")
    # Each pause is `PAUSES` times the previous one. By default, they are 1 s and 4 s.
    pauses = (interval / 1000 * PAUSES**power for power in range(int(count) - 1))
    lease = config.get("kernel_lease")
    return Addressing(
        kernel_lease=default_lease if lease is None else int(lease) // WHOLE_SECOND,
        has_default_lease=lease is None and default_lease > 0,
        wait_for_lease=bool(config.get("wait_for_lease")),
        on_conflict=config.get("on_conflict", "take"),
        announcements=(0.0, *accumulate(pauses)),
        repeat=repeat / 1000,
        routes_and_rules=routes.routes_and_rules(system, config),
        shared_lease=bool(config.get("shared_lease")),
        # A cloud's network answers probes itself.
        peer_probes=bool(value_of(SHARED, config, "peer_probes")) and not system.get("cloud"),
        connection_draining=value_of(SHARED, config, "connection_draining") / 1000,
    )


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors in each system's provider settings, and missing hooks."""
    yield from _override_faults(parts)
    yield from virtual_mac_faults(parts)
    for name, system in parts.systems.items():
        path: JsonPath = ("cluster", "system", name)
        if path in parts.lost or (*path, "provider") in parts.lost:
            continue
        if "provider" in system:
            yield from _system_faults(parts, name, path)
        yield from _missing_hooks(parts, system, path)


def _missing_hooks(
    parts: PartialDocument, system: Section, path: JsonPath
) -> Iterator[ValidationIssue]:
    """Require `alive` and `down`, unless the system has units, or a provider and neither hook."""
    if "units" in system or (*path, "units") in parts.lost:
        return
    if "provider" in system and not has_service(system):
        return
    for event in ("alive", "down"):
        if event not in system and (*path, event) not in parts.lost:
            otherwise = '"units", or "provider": "address"'
            if "provider" in system:
                otherwise = "neither hook: beside the provider, they start and stop a service"
            message = f"missing; expected {HOOK['description']}, or {otherwise}"
            yield ValidationIssue((*path, event), message)


def _override_faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors in the names that servers override for systems with the provider."""
    for id, server in parts.servers.items():
        names = [name for name in listed(server) if "provider" in parts.systems.get(name, {})]
        for name in names:
            for_all_systems, for_this_system = per_server.overrides(parts, name, id)
            yield from _uniform_overrides(*for_all_systems)
            yield from _uniform_overrides(*for_this_system)
            path, system_config = for_this_system
            yield from _unknown_settings(system_config, path, CONFIG)
        all_have_provider = bool(names) and names == listed(server)
        if all_have_provider:
            yield from _misspelled_overrides(("servers", id, "config"), server.get("config", {}))


def _uniform_overrides(path: JsonPath, overrides: Section) -> Iterator[ValidationIssue]:
    """Yield an error for each override of a setting that must be the same on all servers."""
    for key in UNIFORM:
        if key in overrides:
            message = "must be the same on all servers; set it in the system's config"
            yield ValidationIssue((*path, key), message)


def _misspelled_overrides(path: JsonPath, overrides: Section) -> Iterator[ValidationIssue]:
    """Yield an error for each unknown name that resembles a setting of the provider.

    Other unknown names are allowed, because they may be parameters for programs.
    """
    known = [setting.name for setting in CONFIG]
    similar = [key for key in overrides if closest(key, known, similarity=0.8)]
    yield from _unknown_settings(similar, path, CONFIG)


def _system_faults(parts: PartialDocument, name: str, path: JsonPath) -> Iterator[ValidationIssue]:
    """Yield the errors of a system with the provider, under each server's overrides."""
    system = parts.systems[name]
    # Hooks may run a service beside the provider, but `ip_up` would add the same addresses.
    allows_hooks = has_service(system) and system.get("alive") != "ip_up"
    for setting in NEEDLESS:  # the hooks and their limits
        if setting in system and not allows_hooks:
            message = 'not allowed with "provider", which replaces the hooks; remove it'
            yield ValidationIssue((*path, setting), message)
    yield from _unknown_settings(system.get("config", {}), (*path, "config"), CONFIG)
    reported: set[tuple[JsonPath, str]] = set()
    for config, places, id in per_server.variants(parts, name):
        for fault in _config_faults(system, config, places, path):
            if (fault.path, fault.message) not in reported:
                reported.add((fault.path, fault.message))
                yield _naming_server(fault, id)


def _naming_server(fault: ValidationIssue, id: str | None) -> ValidationIssue:
    """Name the server whose overrides cause an error, if any, unless the error's path does."""
    if id is None or fault.path[0] == "servers":
        return fault
    return fault._replace(message=f"with the overrides of server {shown(id)}: {fault.message}")


def _config_faults(
    system: Section, config: Section, places: Mapping[str, JsonPath], path: JsonPath
) -> Iterator[ValidationIssue]:
    wrong = [*_invalid_values(config, places)]
    yield from wrong
    if not wrong:
        yield from _lease_faults(system, config, path)
        yield from routes.faults(system, config, places)
        yield from connection_draining.faults(system, config, places, path)
    yield from _data_faults(system, config, path)


def _unknown_settings(
    config: Iterable[str], path: JsonPath, settings: Iterable[Setting]
) -> Iterator[ValidationIssue]:
    known = [setting.name for setting in settings]
    for key in config:
        if key not in known:
            where = (*path, key)
            if settings is CONFIG and (home := home_of(key)):
                yield ValidationIssue(where, f'unknown setting inside "config"; move it {home}')
            else:
                hint = partial(suggestion, key, known)
                yield ValidationIssue(where, "unknown setting", hint=hint)


def _invalid_values(
    config: Section, places: Mapping[str, JsonPath], settings: Iterable[Setting] = CONFIG
) -> Iterator[ValidationIssue]:
    for setting in settings:
        if setting.name not in config or conforms(config[setting.name], setting.schema):
            continue
        value = config[setting.name]
        path = places[setting.name]
        if setting.name == "announce" and isinstance(value, Mapping):
            yield from _unknown_settings(value, path, ANNOUNCE)
            yield from _invalid_values(value, _paths_under(path, value), ANNOUNCE)
        else:
            expected = setting.schema["description"]
            yield ValidationIssue(path, f"expected {expected}, not {quoted(path, value)}")


def _lease_faults(system: Section, config: Section, path: JsonPath) -> Iterator[ValidationIssue]:
    """Yield the errors in `kernel_lease`, `shared_lease` and `wait_for_lease`.

    The last two rely on a lease for every VIP, which the default does not give.
    """
    lease = config.get("kernel_lease", False)
    where = (*path, "config", "kernel_lease")
    if lease and system.get("exclusive"):
        message = "not allowed in an exclusive system, whose addresses expire with its `lease`"
        yield ValidationIssue(where, f"{message}; remove it")
    elif lease % WHOLE_SECOND:
        message = f"expected a multiple of 1000, not {lease}; the kernel counts whole seconds"
        yield ValidationIssue(where, message)
    if config.get("shared_lease") and not (lease or system.get("exclusive")):
        message = "requires a lease to share; set kernel_lease as well"
        yield ValidationIssue((*path, "config", "shared_lease"), message)
    if config.get("wait_for_lease"):
        where = (*path, "config", "wait_for_lease")
        if system.get("exclusive"):
            message = "not allowed in an exclusive system, which already waits for lease grants"
            yield ValidationIssue(where, f"{message}; remove it")
        elif not lease:
            message = "requires a lease to wait for; set kernel_lease as well"
            yield ValidationIssue(where, message)


def _data_faults(system: Section, config: Section, path: JsonPath) -> Iterator[ValidationIssue]:
    """Yield the errors in the data points: in their own `config`, and in their VIPs."""
    first_paths: dict[bytes, JsonPath] = {}
    overridable = {setting.name for setting in OWN}  # by a data point
    for at, written in written_points(system):
        # The label in the system's `config` is checked only once, with the first data point.
        is_first = at == 0
        if isinstance(written, str) and not is_first:  # a string has no `config` of its own
            yield from _vip_faults(written, config, (*path, "data", at), first_paths)
            continue
        point_config = written.get("config", {}) if isinstance(written, Mapping) else {}
        here = (*path, "data", at, "config")
        yield from _misplaced_in_point(point_config, here)
        overrides = {key: point_config[key] for key in point_config if key in overridable}
        issues = [*_invalid_values(overrides, _paths_under(here, overridable))]
        yield from issues
        merged = {**config, **point_config}
        affects_label = not point_config.keys().isdisjoint(("label", "interface", "virtual_mac"))
        if not issues and (is_first or affects_label):
            yield from _label_faults(merged, here if point_config else (*path, "config"))
        for where, member in members_at(written):
            yield from _vip_faults(member, merged, (*path, "data", at, *where), first_paths)


def _misplaced_in_point(point_config: Section, path: JsonPath) -> Iterator[ValidationIssue]:
    """Yield an error for each name that a data point's `config` cannot have."""
    for key in point_config:
        if key in {setting.name for setting in SHARED}:
            message = "a data point can override only interface, prefix, label and virtual_mac"
            yield ValidationIssue((*path, key), f"{message}; set this in the system's config")
    yield from _unknown_settings(point_config, path, CONFIG)


def _paths_under(path: JsonPath, names: Iterable[str]) -> dict[str, JsonPath]:
    return {name: (*path, name) for name in names}


def _label_faults(config: Section, path: JsonPath) -> Iterator[ValidationIssue]:
    interface = config.get("interface")
    label = config.get("label")
    if config.get("virtual_mac"):
        if isinstance(label, str) and len(label.encode()) > MACVLAN_LABEL:
            message = f"expected at most {MACVLAN_LABEL} bytes with virtual_mac, not {shown(label)}"
            yield ValidationIssue((*path, "label"), message)
        return
    if not isinstance(interface, str) or not isinstance(label, str):
        return
    if not label_fits(interface, label):
        size = len(f"{interface}:{label}".encode())
        message = f"{shown(f'{interface}:{label}')} is {size} bytes long"
        yield ValidationIssue((*path, "label"), f"{message}; Linux allows at most {LONGEST_LABEL}")


def are_valid_vips(members: Iterable[str]) -> bool:
    """Return whether the provider accepts these as the VIPs of a system with default settings."""
    first_paths: dict[bytes, JsonPath] = {}
    return not any(
        any(_vip_faults(member, {}, (at,), first_paths)) for at, member in enumerate(members)
    )


def _vip_faults(
    text: str, config: Section, path: JsonPath, first_paths: dict[bytes, JsonPath]
) -> Iterator[ValidationIssue]:
    """Yield the errors in one VIP.

    :param first_paths: where each address first occurred in the system; this one is added.
    """
    address = host(text)
    if address is None:
        message = f"expected an IPv4 or IPv6 address for this provider, not {shown(text)}"
        if "%" in text and host(text.partition("%")[0]) is not None:
            message = f"{shown(text)} {ZONE}"
        yield ValidationIssue(path, message)
        return
    if ":" in text and len(address.packed) == 4:
        mapped = f'is an IPv4-mapped IPv6 address; write "{IPv4Address(address.packed)}"'
        yield ValidationIssue(path, f"{shown(text)} {mapped}")
        return
    if never_of_one(address.packed):
        yield ValidationIssue(path, f"{shown(text)} {never_of_one(address.packed)}")
        return
    yield from _prefix_faults(text, address, config, path)
    before = first_paths.setdefault(address.packed, path)
    if before is not path:
        advice = "; use a separate system for each link" if address.is_link_local else ""
        yield ValidationIssue(path, f"{shown(text)} is already listed at {place(before)}{advice}")


def _prefix_faults(
    text: str, address: HostAddress, config: Section, path: JsonPath
) -> Iterator[ValidationIssue]:
    prefix = config.get("prefix")
    longest = 8 * len(address.packed)
    if address.prefix is None and isinstance(prefix, int) and prefix > longest:
        message = f"prefix length {prefix} is too long for an IPv{6 if ':' in text else 4} address"
        yield ValidationIssue(path, f'{message}; write "{text}/{longest}"')
    length = address.prefix or prefix
    has_ipv4_subnet = longest == 32 and isinstance(length, int) and length < longest
    if config.get("shared_lease") and has_ipv4_subnet:
        message = (
            f"{shown(text)} has a prefix length, which requires promote_secondaries on, but"
            " shared_lease requires it off; remove the prefix length or shared_lease"
        )
        yield ValidationIssue(path, message)


def label_fits(interface: str, label: str) -> bool:
    """Return whether "INTERFACE:LABEL" is within Linux's length limit for address labels."""
    return len(f"{interface}:{label}".encode()) <= LONGEST_LABEL


def virtual_mac_faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each virtual MAC that is unusable, or that two nodes could hold."""
    users: dict[str, str] = {}  # the first system that uses each MAC address
    for name, system in parts.systems.items():
        if "provider" not in system:
            continue
        for mac, uses in _mac_uses(parts, name).items():
            first = users.setdefault(mac, name)
            message = _unusable_mac(mac) or _mac_on_several_nodes(
                system, [datum for datum, _ in uses]
            )
            if message is None and first != name:
                message = (
                    f"is used by {place(('cluster', 'system', first))} and"
                    f" {place(('cluster', 'system', name))}, but {ONE_NODE}; give each system its"
                    " own, or merge the systems"
                )
            if message is not None:
                _, last_path = uses[-1]
                yield ValidationIssue(last_path, f"{shown(mac)} {message}")


def _mac_uses(parts: PartialDocument, name: str) -> dict[str, list[tuple[str, JsonPath]]]:
    """Return a system's data points by virtual MAC, each with the path of the setting."""
    system = parts.systems[name]
    path = ("cluster", "system", name)
    inherited = _own_mac(system, path) or _own_mac(parts.cluster, ("cluster",))
    uses: dict[str, list[tuple[str, JsonPath]]] = {}
    for at, written in written_points(system):
        own = _own_mac(written, (*path, "data", at)) if isinstance(written, Mapping) else None
        setting = own or inherited
        if setting is None:
            continue
        mac, where = setting
        if mac:
            uses.setdefault(mac, []).append((id_of(written), where))
    return uses


def _own_mac(section: Section, path: JsonPath) -> tuple[str | None, JsonPath] | None:
    """Return the `virtual_mac` in a section's `config` and its path; None if it is not set.

    False and invalid values are returned as (None, path), because they override an inherited one.
    """
    config = section.get("config", {})
    if MAC_SETTING not in config:
        return None
    value = config[MAC_SETTING]
    mac = value.lower() if value and conforms(value, VIRTUAL_MAC) else None
    return mac, (*path, "config", MAC_SETTING)


def _unusable_mac(mac: str) -> str | None:
    packed = bytes.fromhex(mac.replace(":", ""))
    if packed[0] & MULTICAST or not any(packed):
        return 'is not a unicast address; use one such as "02:00:00:00:00:01"'
    return None


def _mac_on_several_nodes(system: Section, data: list[str]) -> str | None:
    """Return why these data points of one system could be on different nodes, or None."""
    type = TYPES.get(system.get("type", ""), "failover")  # an invalid type is reported elsewhere
    if type not in ONE_OWNER:
        return f"would be on every node of a {type} system, but {ONE_NODE}; use type failover"
    if type == "shard" and len(data) > 1:
        return (
            f"is shared by {shown(data[0])} and {shown(data[1])}, which a shard system can place on"
            f" different nodes, but {ONE_NODE}; give each data point its own, group the addresses"
            " in one data point, or use type failover"
        )
    return None
