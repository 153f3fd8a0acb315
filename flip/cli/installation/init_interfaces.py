"""Fits the settings of ``flip init`` to hosts whose interfaces have different names.

All hosts need the same cluster-wide settings. Without `interface`, each host uses the interface in
the VIP's subnet. The witness is node-local, so each host can have its own zone in it.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping
from copy import deepcopy
from ipaddress import ip_interface
from typing import Any

from flip.cli.installation import init_settings
from flip.cluster.consensus.host import LocalHost
from flip.config import Config
from flip.config.locations import shown
from flip.config.sections.cloud import uses_cloud
from flip.errors import UnusableOption

Settings = Mapping[str, Any]  # the JSON value of a configuration file

_REPEAT = "move flip.json and flip.key away on the other hosts, and repeat the first 'flip init'"


def with_server_interfaces(settings: Settings, options: list[str]) -> Settings:
    """Return the settings with the interfaces of the options ``--interface ID=NAME``.

    :raises UnusableOption: an ID is not that of a node.
    """
    changed = deepcopy(dict(settings))
    for option in options:
        id, _, name = option.rpartition("=")
        if id not in changed["servers"]:
            raise UnusableOption(f"--interface {shown(option)}: no --node has this ID")
        changed["servers"][id]["config"] = {"interface": name}
    return changed


def with_detection(settings: Settings) -> Settings:
    """Return the settings without the `interface` of any system or VIP."""
    changed = deepcopy(dict(settings))
    for system in changed["cluster"]["system"].values():
        if "provider" in system:
            system.get("config", {}).pop("interface", None)
            if system.get("config") == {}:
                del system["config"]
            system["data"] = [
                datum["id"] if isinstance(datum, dict) else datum for datum in system["data"]
            ]
    return changed


def with_local_zones(settings: Settings) -> Settings:
    """Return the settings with this host's zone for a link-local witness that is its gateway."""
    witnesses = settings.get("witness", {}).get("ping", [])
    if not any("%" in witness for witness in witnesses):
        return settings
    # Of several with one address, the best comes last, and so remains.
    gateways = {ip.partition("%")[0]: ip for ip in reversed(init_settings.default_gateways(6))}
    local = []
    for witness in witnesses:
        ip, _, zone = witness.partition("%")
        local.append(gateways.get(ip, witness) if zone and zone not in _present() else witness)
    return {**settings, "witness": {**settings["witness"], "ping": local}}


def named(config: Config) -> dict[str, str | None]:
    """Return the interface of each of this node's VIPs; None if it is left to detection."""
    return {
        vip: point.config.get("interface")
        for name in config.me.systems
        if config.systems[name].provider is not None
        for point in config.systems[name].points.values()
        for vip in point.members
    }


def in_use(config: Config) -> dict[str, str]:
    """Return the interface of each of this node's VIPs, unless this host cannot tell it."""
    return {vip: names[0] for vip, names in _candidates(config).items() if len(names) == 1}


def lacks_named(config: Config) -> bool:
    """Return whether this host lacks an interface that the settings name for a VIP."""
    return not {*filter(None, named(config).values())}.issubset(_present())


def require(config: Config, *, is_imported: bool, is_invited: bool) -> None:
    """Refuse a configuration for which this host lacks an interface, or cannot choose one.

    :raises UnusableOption: it does.
    """
    present = _present()
    witnesses = config.witness.addresses if config.witness else ()
    zones = {ip.partition("%")[2] for ip in witnesses if "%" in ip}  # of link-local addresses
    missing = {*filter(None, named(config).values()), *zones}.difference(present)
    with_interface = f"{_REPEAT} with --interface {config.id}=NAME"
    if missing:
        if is_imported:
            remedy = "Import again, with the files of all nodes in the order of --node"
        elif not is_invited:
            remedy = "Correct the name"
        elif zones.isdisjoint(missing):
            remedy = f"To name this host's, {with_interface}"
        else:
            remedy = f"To correct that, {_REPEAT} with a --witness that is not link-local"
        names = ", ".join(sorted(missing))
        raise UnusableOption(
            f"this host has no interface {names}, only {', '.join(present)}. {remedy}"
        )
    if is_imported:
        return  # `flip check` and `flip cutover` judge the detection
    for vip, candidates in sorted(_candidates(config).items()):
        if len(candidates) == 1:
            continue
        subject = f"{' and '.join(candidates)} are" if candidates else "no interface is"
        routes = " and its default route" if uses_cloud(config) else ""
        raise UnusableOption(
            f"on this host, {subject} in the subnet of {vip}, so flip cannot choose the interface."
            f" Check the host's addresses{routes}, or {with_interface}"
        )


def _candidates(config: Config) -> dict[str, list[str]]:
    """Return the interfaces that each of this node's VIPs could have."""
    interfaces = named(config)
    ips = {vip: str(ip_interface(vip).ip) for vip, name in interfaces.items() if not name}
    detected = init_settings.interfaces_for(ips.values()) if ips else {}
    routed = {ip for ip, names in detected.items() if not names} if uses_cloud(config) else set()
    if routed and (subnets := LocalHost(str(config.path)).subnets(routed, routed=routed)):
        detected |= {ip: [name] for ip, name in subnets.exits.items() if name}
    return {vip: [name] if name else detected[ips[vip]] for vip, name in interfaces.items()}


def _present() -> list[str]:
    return [name for _, name in socket.if_nameindex()]
