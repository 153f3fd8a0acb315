"""The `data` and `config` of a system, with per-server settings where the nodes differ."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network
from itertools import islice
from typing import Any

from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.matching import SystemPlan
from flip.importer.keepalived.reading import Instance
from flip.importer.keepalived.resources import VirtualAddress
from flip.importer.keepalived.routing import VirtualRoute
from flip.importer.model import ImportedSystem

ByNode = dict[str, Any]


def add_addresses(ledger: Ledger, plan: SystemPlan, system: ImportedSystem) -> None:
    """Add the addresses, routes, rules and announcements of a plan to its system."""
    vips: dict[str, dict[str, VirtualAddress]] = {}
    for node, instances in plan.everywhere.items():
        for instance in instances:
            for ip, address in instance.addresses.items():
                other = vips.setdefault(ip, {}).setdefault(node, address)
                if other is not address:
                    ledger.refuse(
                        address.directive.location,
                        f"{ip} is also at {other.directive.location}, but a system can have it on"
                        " only one link; take one instance out of the sync group",
                    )
    points: dict[str, dict[str, Any]] = {ip: {} for ip in vips}
    # Only IPv4 has labels. The first address sets the system's, so prefer one without any.
    ipv4 = [(ip, by_node) for ip, by_node in vips.items() if ":" not in ip]
    ipv4.sort(key=lambda item: any(address.label for address in item[1].values()))
    for setting in ("interface", "label", "virtual_mac", "prefix"):
        if concerned := dict(ipv4) if setting == "label" else vips:
            _place(ledger, system, setting, concerned, points)
    data: list[Any] = []
    for ip, config in points.items():
        id = f"{ip}/{config.pop('prefix')}" if "prefix" in config else ip
        data.append({"id": id, "config": config} if config else id)
    system.settings["data"] = data
    nodes = plan.everywhere
    _set(system, "unwatched_links", {node: _unwatched(plan, node) for node in nodes})
    _set(system, "announce", {node: _announce(ledger, own) for node, own in nodes.items()})
    _set(system, "routes", {node: _routes(ledger, plan, node) for node in nodes})
    _set(system, "rules", {node: _rules(own) for node, own in nodes.items()})


def _place(
    ledger: Ledger,
    system: ImportedSystem,
    setting: str,
    vips: Mapping[str, Mapping[str, VirtualAddress]],
    points: Mapping[str, dict[str, Any]],
) -> None:
    """Write a setting of the addresses into the system, its servers and its data points.

    A data point's setting applies on all servers, and a server's to all data points without one.
    The addresses on which the nodes differ must therefore all differ in the same way.
    """
    values = {
        ip: {node: getattr(address, setting) for node, address in by_node.items()}
        for ip, by_node in vips.items()
    }
    varying = [ip for ip, by_node in values.items() if len({*by_node.values()}) > 1]
    shared = values[varying[0] if varying else next(iter(values))]
    # No setting of a data point restores the default.
    unset = any(by_node != shared and None in by_node.values() for by_node in values.values())
    conflict = any(values[ip] != shared for ip in varying) or (varying and unset)
    if conflict and setting == "interface":
        shared = {}
        ledger.action(
            "confirm the interfaces",
            "The nodes have different names for several interfaces, so each node uses the"
            " interface in the subnet of the address. 'flip check' reports it if there is none.",
            *(address.directive for ip in varying for address in vips[ip].values()),
        )
    elif conflict or (varying and setting == "virtual_mac"):
        one, *others = vips[varying[-1]].values()
        other = next(it for it in others if getattr(it, setting) != getattr(one, setting))
        ledger.disagree(one.directive, other.directive, f"the {setting} of {one.ip}")
    elif not varying and (unset or setting == "prefix"):
        shared = {}
    _set(system, setting, shared)
    for ip, by_node in values.items():
        value = next(iter(by_node.values()))
        if by_node != shared and ip not in varying and value is not None:
            points[ip][setting] = value


def _set(system: ImportedSystem, setting: str, values: ByNode) -> None:
    """Set a value in the system's `config` if all nodes have it, and otherwise per server."""
    first = next(iter(values.values()), None)
    if any(value != first for value in values.values()):
        for node, value in values.items():
            if value or value is False:
                system.overrides.setdefault(node, {})[setting] = value
    elif first or first is False:
        system.settings["config"][setting] = first


def _unwatched(plan: SystemPlan, node: str) -> list[str]:
    used = {it.interface for one in plan.everywhere[node] for it in one.addresses.values()}
    return sorted(used - plan.watched(node))


def _announce(ledger: Ledger, instances: Sequence[Instance]) -> dict[str, int]:
    if any(one.announce != instances[0].announce for one in instances):
        ledger.difference(
            "announcements",
            "These instances of a sync group differ in garp_master_delay or garp_master_refresh."
            " flip announces all their addresses alike, with the first value of each.",
            *(one.directive for one in instances),
        )
    return {name: value for one in reversed(instances) for name, value in one.announce.items()}


def _rules(instances: Sequence[Instance]) -> list[str]:
    return [*dict.fromkeys(rule.text for one in instances for rule in one.routes["rules"])]


def _routes(ledger: Ledger, plan: SystemPlan, node: str) -> list[str]:
    instances = plan.everywhere[node]
    vips = {ip: address for one in instances for ip, address in one.addresses.items()}
    texts = []
    subnets = _VipSubnets(vips.values())
    for route in (route for one in instances for route in one.routes["routes"]):
        text = route.text
        if node in plan.assumed and "src" in route.words and route.words["src"] not in vips:
            text = _with_own_source(ledger, plan, node, route)
        if "via" in route.words and "dev" not in route.words:
            text += _device(ledger, route, subnets)
        texts.append(text)
    return [*dict.fromkeys(texts)]


def _with_own_source(ledger: Ledger, plan: SystemPlan, node: str, route: VirtualRoute) -> str:
    """Return a route whose `src` is not a VIP, for a node that has no file."""
    ledger.action(
        "confirm the source address",
        "This src is not a VIP, so each host needs its own. Where it is the address of the file's"
        " node, the other nodes get theirs. 'flip check' warns if a host lacks the address; to be"
        " sure, import the files of all nodes.",
        route.directive,
    )
    words = route.text.split()
    own = plan.addresses[node]
    source = str(route.words["src"])
    if source == plan.addresses[next(iter(plan.instances))] and (":" in own) == (":" in source):
        words[words.index("src") + 1] = own
    return " ".join(words)


class _VipSubnets:
    """The subnets of a system's addresses, indexed because each route asks for them.

    :ivar interfaces: those of all the addresses.
    """

    def __init__(self, vips: Iterable[VirtualAddress]) -> None:
        self.interfaces: set[str] = set()
        self._by_prefix: dict[int, dict[object, set[str]]] = {}
        for one in vips:
            self.interfaces.add(one.interface)
            if one.prefix:
                networks = self._by_prefix.setdefault(one.prefix, {})
                network = ip_network((one.ip, one.prefix), strict=False)
                networks.setdefault(network, set()).add(one.interface)

    def reaching(self, ip: str) -> set[str]:
        """Return up to two interfaces per prefix length whose subnet contains an address."""
        address = ip_address(ip)
        return {
            interface
            for prefix, networks in self._by_prefix.items()
            if prefix <= address.max_prefixlen
            for interface in islice(networks.get(ip_network((ip, prefix), strict=False), ()), 2)
        }


def _device(ledger: Ledger, route: VirtualRoute, subnets: _VipSubnets) -> str:
    """Return what to append to a route whose interface keepalived leaves to the kernel."""
    near = subnets.reaching(str(route.words["via"]))
    if len(near) != 1:
        ledger.action(
            "confirm the route",
            "Without dev, flip installs a route on the interface of the addresses. If the gateway"
            " is on a different interface, add dev NAME to the route.",
            route.directive,
        )
        return ""
    return "" if near == subnets.interfaces else f" dev {near.pop()}"
