"""The settings of a new cluster, derived from the options of ``flip init``, and their file."""

from __future__ import annotations

import argparse
import json
from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_address, ip_interface
from typing import Any

from flip.cli.host_network import default_gateways, interfaces_for
from flip.config.locations import JsonPath, shown
from flip.config.settings import PORT
from flip.errors import UnusableOption

KEY_FILE = "flip.key"
SYSTEM = "ip"
KERNEL_LEASE = 3000  # milliseconds

HEADER = """\
// The configuration of a flip cluster, the same on every host. Each node finds its
// own entry by host name or address. After an edit, run 'flip check' and 'flip reload'.
// All settings: flip.json(5), or docs/reference/configuration.md.
"""
_SYSTEM = ("cluster", "system", SYSTEM)
COMMENTS: Mapping[JsonPath, str] = {
    ("key_file",): "The cluster key, which encrypts the traffic between nodes. Keep it secret.",
    ("servers",): "The nodes, by ID. Open each port for UDP and TCP between the hosts.",
    ("witness",): "The tiebreaker: a node without its peer takes over only if this answers pings.",
    (*_SYSTEM, "type"): '"shard" spreads the VIPs over the nodes; "failover" keeps them together.',
    (*_SYSTEM, "config", "interface"): "The interface must have this name on every host.",
    (*_SYSTEM, "config", "kernel_lease"): (
        "If flip is killed or stalls, the kernel removes the VIPs after this many milliseconds."
    ),
    (*_SYSTEM, "data"): "The VIPs.",
}


def from_options(args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings of a new cluster, without its key. They are not validated yet.

    :raises UnusableOption: an option is malformed, or one that cannot be detected is missing.
    :raises AddressError: the host's network configuration cannot be read.
    """
    if not args.node or not args.vip:
        raise UnusableOption("specify each node with --node ID=IP, and each VIP with --vip IP")
    nodes = _nodes(args.node)
    vips = [_vip(text) for text in args.vip]
    for vip in vips:
        if vip in (*nodes.values(), *(args.witness or ())):
            raise UnusableOption(
                f"--vip {vip} is also a node or witness; a VIP needs its own address"
            )
    port = PORT if args.port is None else args.port
    servers = {id: {"ip": ip, "port": port, "systems": [SYSTEM]} for id, ip in nodes.items()}
    settings: dict[str, Any] = {"key_file": KEY_FILE, "servers": servers}
    if len(nodes) == 2:
        settings["witness"] = {"ping": args.witness or [_gateway([*nodes.values(), *vips])]}
    elif args.witness:
        raise UnusableOption(f"--witness is only for two nodes, not for {len(nodes)}; omit it")
    interfaces = [_interface(vip) if args.interface is None else args.interface for vip in vips]
    data = [
        vip if interface == interfaces[0] else {"id": vip, "config": {"interface": interface}}
        for vip, interface in zip(args.vip, interfaces, strict=True)
    ]
    config = {"interface": interfaces[0], "kernel_lease": KERNEL_LEASE}
    system = {"provider": "address", "type": "shard", "config": config, "data": data}
    return settings | {"cluster": {"system": {SYSTEM: system}}}


def _nodes(options: list[str]) -> dict[str, str]:
    """Return the address of each node, by ID."""
    nodes: dict[str, str] = {}
    for option in options:
        id, _, ip = option.rpartition("=")
        problem = f"--node {shown(option)}: expected ID=IP, such as web1=192.0.2.1"
        if not id:
            raise UnusableOption(problem)
        if id in nodes:
            raise UnusableOption(f"--node {shown(id)} is given twice; each node needs its own ID")
        try:
            nodes[id] = str(ip_address(ip))
        except ValueError:
            raise UnusableOption(problem) from None
    return nodes


def _vip(option: str) -> str:
    """Return the address of a VIP, without its prefix length."""
    try:
        return str(ip_interface(option).ip)
    except ValueError:
        raise UnusableOption(f"--vip {shown(option)}: expected an IPv4 or IPv6 address") from None


def _interface(vip: str) -> str:
    found = interfaces_for(vip)
    if len(found) == 1:
        return found[0]
    which = f"several interfaces ({', '.join(found)}) are" if found else "no interface is"
    raise UnusableOption(
        f"on this host, {which} in the subnet of {vip}; check the address, or specify"
        " --interface NAME"
    )


def _gateway(own: Collection[str]) -> str:
    """Return a default gateway that is not one of the cluster's addresses, in their IP version."""
    for version in dict.fromkeys(ip_address(ip).version for ip in own):
        for gateway in default_gateways(version):
            if gateway.partition("%")[0] not in own:
                return gateway
    raise UnusableOption(
        "two nodes need a witness as a tiebreaker, and this host has no default gateway outside the"
        " cluster; specify an address that both nodes can ping with --witness IP, or add a third"
        " node"
    )


def commented(settings: Mapping[str, Any]) -> str:
    """Return the text of a configuration file, with comments on the main settings."""
    return HEADER + "\n".join(("{", *_members(settings, ()), "}\n"))


def _members(section: Mapping[str, Any], path: JsonPath) -> Iterator[str]:
    """Yield the lines of an object's members. Only objects with comments span several lines."""
    indent = "  " * (len(path) + 1)
    for number, (name, value) in enumerate(section.items(), 1):
        inner, comma = (*path, name), "," if number < len(section) else ""
        start = f"{indent}{json.dumps(name, ensure_ascii=False)}: "
        if inner in COMMENTS:
            yield f"{indent}// {COMMENTS[inner]}"
        if inner == ("servers",) or any(one[:-1][: len(inner)] == inner for one in COMMENTS):
            yield start + "{"
            yield from _members(value, inner)
            yield f"{indent}}}{comma}"
        else:
            yield start + json.dumps(value, ensure_ascii=False) + comma
