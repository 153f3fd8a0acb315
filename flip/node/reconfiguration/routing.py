"""Follows a packet between two servers through a system's routes and rules, as Linux does; pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_network
from typing import Any

from flip.config.sections.route_syntax import MAIN, REJECTS, Network, Words
from flip.config.values import RouteOrRule

MAIN_PRIORITY = 32766  # of the kernel's own rule for the main table
HOST_METRIC = 1024  # the highest that network managers give the route to an attached subnet

IP = IPv4Address | IPv6Address


def discarding(
    entries: Sequence[RouteOrRule], source: IP, target: IP, subnets: Collection[Network]
) -> str | None:
    """Describe the route or rule that would discard or divert a local packet; else None.

    It is diverted if a gateway replaces the direct path, because that may not send it back.

    :param subnets: the attached subnets, of any server. The host's other routes are unknown, except
        that a rejecting default route is taken not to be its only way to a peer.
    """
    rules = _words_of(entries, "rules")
    routes = _words_of(entries, "routes")
    rules.append({"table": MAIN, "priority": MAIN_PRIORITY})
    shared_subnets = [subnet for subnet in subnets if source in subnet and target in subnet]
    directly_attached = bool(shared_subnets)
    for rule in sorted(rules, key=lambda rule: rule["priority"]):
        if not _selects(rule, source, target):
            continue
        if rule.get("kind") in REJECTS:
            return f"the {rule['kind']} rule"
        route = _best((route for route in routes if route["table"] == rule["table"]), target)
        if rule["table"] == MAIN:
            host_route_wins = route is None or not _overrides(route, shared_subnets)
            if host_route_wins:
                return None
        if route is not None:
            diverts = directly_attached and "via" in route
            harmful = route.get("kind") in REJECTS or diverts
            return f"the route to {route['to']}" if harmful else None
    return None


def _words_of(entries: Sequence[RouteOrRule], setting: str) -> list[dict[str, Any]]:
    return [dict(entry.words) for entry in entries if entry.setting == setting]


def _overrides(route: Words, shared_subnets: Collection[Network]) -> bool:
    """Return whether a route is preferred to the host's own route to the target.

    :param shared_subnets: those that contain both servers; the host has a route to each.
    """
    length = ip_network(route["to"]).prefixlen
    if not shared_subnets:
        return length > 0  # anything but a default route
    host_length = max(subnet.prefixlen for subnet in shared_subnets)
    # The longer prefix wins, and then the lower metric.
    return (length, -route["metric"]) >= (host_length, -HOST_METRIC)


def representatives(
    sources: Iterable[IP], entries: Sequence[RouteOrRule], subnets: Collection[Network]
) -> list[IP]:
    """Return two of each kind of source that `discarding` can tell apart.

    The caller skips a source that is the packet's target, so the second then represents its kind.
    """
    networks = [
        *subnets,
        *(ip_network(entry.words["from"]) for entry in entries if "from" in entry.words),
    ]
    grouped: dict[tuple[bool, ...], list[IP]] = {}
    for ip in sources:
        grouped.setdefault(tuple(ip in network for network in networks), []).append(ip)
    return [ip for alike in grouped.values() for ip in alike[:2]]


def _selects(rule: Words, source: IP, target: IP) -> bool:
    """Return whether a rule applies to a local packet without a mark or a bound interface."""
    ends = ("from", source), ("to", target)
    local = rule.get("iif") in (None, "lo") and rule.get("oif") is None
    required_mark = rule.get("fwmark", 0) & rule.get("fwmask", 0)
    if not local or required_mark != 0:
        return False
    return all(ip in ip_network(rule[end]) for end, ip in ends if end in rule)


def _best(routes: Iterable[Words], target: IP) -> Words | None:
    """Return the route that Linux would choose: the longest prefix, then the lowest metric."""
    matching = (route for route in routes if target in ip_network(route["to"]))
    return min(
        matching,
        key=lambda route: (-ip_network(route["to"]).prefixlen, route["metric"]),
        default=None,
    )
