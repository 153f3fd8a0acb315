"""Builds the `data` and `config` of a system from the addresses, routes and rules of its nodes.

flip can have a setting in three places: the system's `config`, a server's override, and a data
point's `config`. `add_addresses`, which `conversion` calls, uses the most general place that gives
each address on each node the value that it had in keepalived. For the interface of
the addresses X and Y on the nodes a and b::

    X on a, b    Y on a, b    result
    eth0, eth0   eth0, eth0   the system has eth0
    eth0, eth0   eth1, eth1   the system has eth0, and the data point Y has eth1
    eth0, ens3   eth0, ens3   the server a has eth0, and the server b has ens3
    eth0, ens3   eth1, eth1   the servers as above, and the data point Y has eth1
    eth0, ens3   eth1, ens4   no setting: each node finds the interface by its subnet

For the other settings, the last case is refused. `virtual_mac` may never differ between nodes.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network
from itertools import islice
from typing import Any

from flip.migration.importer.keepalived.instances import Instance
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.matching import SystemPlan
from flip.migration.importer.keepalived.resources import VirtualAddress
from flip.migration.importer.keepalived.routing import VirtualRoute
from flip.migration.importer.model import ImportedSystem

ByNode = dict[str, Any]  # the values of one setting, by node ID; None stands for its default


def add_addresses(ledger: Ledger, plan: SystemPlan, system: ImportedSystem) -> None:
    """Add the addresses, routes, rules and announcements of a plan to its system."""
    vips = _vips(ledger, plan)
    point_configs: dict[str, dict[str, Any]] = {ip: {} for ip in vips}
    for setting in ("interface", "label", "virtual_mac", "prefix"):
        concerned = _for_labels(vips) if setting == "label" else vips
        if concerned:
            _place(ledger, system, setting, concerned, point_configs)
    data: list[Any] = []
    for ip, config in point_configs.items():
        # A data point's prefix length is written in its ID, not in its `config`.
        id = f"{ip}/{config.pop('prefix')}" if "prefix" in config else ip
        data.append({"id": id, "config": config} if config else id)
    system.settings["data"] = data
    nodes = plan.everywhere
    _set(system, "unwatched_links", {node: _unwatched(plan, node) for node in nodes})
    _set(system, "announce", {node: _announce(ledger, nodes[node]) for node in nodes})
    _set(system, "routes", {node: _routes(ledger, plan, node) for node in nodes})
    _set(system, "rules", {node: _rules(nodes[node]) for node in nodes})


def _vips(ledger: Ledger, plan: SystemPlan) -> dict[str, dict[str, VirtualAddress]]:
    """Return the addresses of a system by IP and node. Refuse one that a node has twice."""
    vips: dict[str, dict[str, VirtualAddress]] = {}
    for node in plan.everywhere:
        for address in plan.vips(node):
            first = vips.setdefault(address.ip, {}).setdefault(node, address)
            if first is not address:
                ledger.refuse(
                    address.directive.location,
                    f"{address.ip} is also at {first.directive.location}, but a system can have it"
                    " on only one link; take one instance out of the sync group",
                )
    return vips


def _for_labels(vips: dict[str, dict[str, VirtualAddress]]) -> dict[str, dict[str, VirtualAddress]]:
    """Return the IPv4 addresses, which alone can have labels.

    The first address sets the system's label, so those without any come first. Their `label` is
    False and not None, because a data point can override a shared label with false.
    """
    ipv4 = [ip for ip in vips if ":" not in ip]
    ipv4.sort(key=lambda ip: any(address.label for address in vips[ip].values()))
    return {ip: vips[ip] for ip in ipv4}


def _place(
    ledger: Ledger,
    system: ImportedSystem,
    setting: str,
    vips: Mapping[str, Mapping[str, VirtualAddress]],
    point_configs: Mapping[str, dict[str, Any]],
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
    shared = _shared_values(ledger, setting, vips, values, varying)
    _set(system, setting, shared)
    for ip, by_node in values.items():
        value = next(iter(by_node.values()))
        # An address in `varying` gets its values from the servers. If `shared` is empty, nothing
        # covers any address.
        is_covered = by_node == shared or ip in varying
        if not is_covered and value is not None:
            point_configs[ip][setting] = value


def _shared_values(
    ledger: Ledger,
    setting: str,
    vips: Mapping[str, Mapping[str, VirtualAddress]],
    values: Mapping[str, ByNode],
    varying: Sequence[str],
) -> ByNode:
    """Return the values for the system or its servers; none if only data points get the setting.

    :param values: those of each address, by IP.
    :param varying: the IPs whose value differs between the nodes.
    """
    shared = values[varying[0]] if varying else next(iter(values.values()))
    # A data point can override a shared value, but not with the default.
    needs_default = any(
        by_node != shared and None in by_node.values() for by_node in values.values()
    )
    if not varying:
        # A prefix length is better written with each address, as IP/PREFIX.
        return {} if needs_default or setting == "prefix" else shared
    conflict = needs_default or any(values[ip] != shared for ip in varying)
    if conflict and setting == "interface":
        ledger.action(
            "confirm the interfaces",
            "The nodes have different names for several interfaces, so each node uses the"
            " interface in the subnet of the address. 'flip check' reports it if there is none.",
            *(address.directive for ip in varying for address in vips[ip].values()),
        )
        return {}
    if conflict or setting == "virtual_mac":
        _refuse_difference(ledger, setting, vips[varying[-1]].values())
    return shared


def _refuse_difference(ledger: Ledger, setting: str, addresses: Iterable[VirtualAddress]) -> None:
    """Refuse the first two nodes that give one address different values of a setting."""
    first, *others = addresses
    value = getattr(first, setting)
    different = next(address for address in others if getattr(address, setting) != value)
    ledger.disagree(first.directive, different.directive, f"the {setting} of {first.ip}")


def _set(system: ImportedSystem, setting: str, values: ByNode) -> None:
    """Set a value in the system's `config` if all nodes have it, and otherwise per server."""
    first = next(iter(values.values()), None)
    if any(value != first for value in values.values()):
        for node, value in values.items():
            if _is_explicit(value):
                system.overrides.setdefault(node, {})[setting] = value
    elif _is_explicit(first):
        system.settings["config"][setting] = first


def _is_explicit(value: object) -> bool:
    """Return whether a value must be written. None and empty values are defaults; False is not."""
    return bool(value) or value is False


def _unwatched(plan: SystemPlan, node: str) -> list[str]:
    """Return the interfaces of a node's addresses whose failure keepalived ignores."""
    used = {address.interface for address in plan.vips(node)}
    return sorted(used - plan.watched(node))


def _announce(ledger: Ledger, instances: Sequence[Instance]) -> dict[str, int]:
    """Merge the `announce` settings of a node's instances; the first value of each wins."""
    if any(instance.announce != instances[0].announce for instance in instances):
        ledger.difference(
            "announcements",
            "These instances of a sync group differ in garp_master_delay or garp_master_refresh."
            " flip announces all their addresses alike, with the first value of each.",
            *(instance.directive for instance in instances),
        )
    return {
        name: value for instance in reversed(instances) for name, value in instance.announce.items()
    }


def _rules(instances: Sequence[Instance]) -> list[str]:
    return [
        *dict.fromkeys(rule.text for instance in instances for rule in instance.routes["rules"])
    ]


def _routes(ledger: Ledger, plan: SystemPlan, node: str) -> list[str]:
    """Return the `routes` of a node, each with the source and interface that it needs there."""
    instances = plan.everywhere[node]
    vips = {address.ip: address for address in plan.vips(node)}
    texts = []
    subnets = _VipSubnets(vips.values())
    routes = [route for instance in instances for route in instance.routes["routes"]]
    for route in routes:
        text = route.text
        # An assumed node has no file, and copies the routes of the first node that has one.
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
    node_ip = plan.addresses[node]
    source = str(route.words["src"])
    file_node_ip = plan.addresses[next(iter(plan.instances))]
    same_ip_version = (":" in node_ip) == (":" in source)
    if source == file_node_ip and same_ip_version:
        words[words.index("src") + 1] = node_ip
    return " ".join(words)


class _VipSubnets:
    """The subnets of a system's addresses, indexed because each route asks for them.

    :ivar interfaces: those of all the addresses.
    """

    def __init__(self, vips: Iterable[VirtualAddress]) -> None:
        self.interfaces: set[str] = set()
        self._by_prefix: dict[int, dict[object, set[str]]] = {}
        for vip in vips:
            self.interfaces.add(vip.interface)
            if vip.prefix:
                networks = self._by_prefix.setdefault(vip.prefix, {})
                network = ip_network((vip.ip, vip.prefix), strict=False)
                networks.setdefault(network, set()).add(vip.interface)

    def reaching(self, ip: str) -> set[str]:
        """Return up to two interfaces per prefix length whose subnet contains an address.

        Two are enough, because the caller only asks whether there is exactly one.
        """
        address = ip_address(ip)
        interfaces: set[str] = set()
        for prefix, networks in self._by_prefix.items():
            if prefix <= address.max_prefixlen:  # an IPv6 prefix can be too long for IPv4
                subnet = ip_network((ip, prefix), strict=False)
                interfaces.update(islice(networks.get(subnet, ()), 2))
        return interfaces


def _device(ledger: Ledger, route: VirtualRoute, subnets: _VipSubnets) -> str:
    """Return what to append to a route whose interface keepalived leaves to the kernel."""
    candidates = subnets.reaching(str(route.words["via"]))
    if len(candidates) != 1:
        ledger.action(
            "confirm the route",
            "Without dev, flip installs a route on the interface of the addresses. If the gateway"
            " is on a different interface, add dev NAME to the route.",
            route.directive,
        )
        return ""
    # If all addresses are on that interface, it is flip's default anyway.
    return "" if candidates == subnets.interfaces else f" dev {candidates.pop()}"
