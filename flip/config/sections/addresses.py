"""Validation of node addresses: each node must be able to bind its own and reach its peers'."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address

from flip.config.locations import ValidationIssue, place, shown
from flip.config.validation.partial import PartialDocument

Address = IPv4Address | IPv6Address


def normal(text: str) -> str:
    """Return an IP address in canonical notation."""
    return str(ip_address(text))


def faults(parts: PartialDocument, id: str | None) -> Iterator[ValidationIssue]:
    """Yield an error for each node address that is unusable or conflicts with a different one."""
    for name, server in parts.servers.items():
        if "ip" in server:
            message = _unusable(ip_address(server["ip"])) or _unreachable(ip_address(server["ip"]))
            if message:
                yield ValidationIssue(("servers", name, "ip"), f"{shown(server['ip'])} {message}")
    yield from _shared(parts)
    yield from _families(parts)
    yield from _bind(parts, id)


def _unusable(address: Address) -> str | None:
    """Return the reason why a node cannot use an address at all, or None."""
    if address.is_multicast or str(address) == "255.255.255.255":
        return "is a multicast or broadcast address; expected a unicast address"
    if isinstance(address, IPv4Address):
        return None
    if address.ipv4_mapped is not None:
        return f'is an IPv4-mapped IPv6 address; write "{address.ipv4_mapped}"'
    if address.is_link_local or address.scope_id is not None:
        # A zone such as %eth0 can mean a different link on each host that reads the file.
        return "is valid on one link only; use a global or unique local address (fd00::/8)"
    return None


def _unreachable(address: Address) -> str | None:
    """Return the reason why peers cannot send to an address that can be bound, or None."""
    if address.is_unspecified:
        return 'is the wildcard address; specify the address that peers send to (see "bind")'
    return None


def _shared(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each server with the address and port of an earlier one."""
    first: dict[tuple[str, int], str] = {}
    for id, server in parts.servers.items():
        if "ip" not in server or "port" not in server:
            continue
        ip = normal(server["ip"])
        port = int(server["port"])
        if (ip, port) in first:
            other = place(("servers", first[ip, port]))
            message = f"{ip} port {port} is already used by {other}"
            yield ValidationIssue(("servers", id, "port"), f"{message}; choose a different port")
        first.setdefault((ip, port), id)


def _families(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each server whose IP version differs from the first server's."""
    first: tuple[str, Address] | None = None
    for id, server in parts.servers.items():
        if "ip" not in server:
            continue
        address = ip_address(server["ip"])
        if first is None:
            first = id, address
        first_id, first_address = first
        if address.version != first_address.version:
            message = (
                f"{address} is IPv{address.version}, but {place(('servers', first_id))} uses"
                f" IPv{first_address.version}; all servers must use the same address family"
            )
            yield ValidationIssue(("servers", id, "ip"), message)


def _bind(parts: PartialDocument, id: str | None) -> Iterator[ValidationIssue]:
    """Yield an error if `bind` is unusable, or its IP version is not that of server `id`."""
    if "bind" not in parts.top:
        return
    address = ip_address(parts.top["bind"])
    ip = parts.servers.get(id or "", {}).get("ip")
    message = _unusable(address)
    if message:
        yield ValidationIssue(("bind",), f"{shown(parts.top['bind'])} {message}")
    elif ip is not None and ip_address(ip).version != address.version:
        where = place(("servers", str(id), "ip"))
        message = f"{address} is IPv{address.version}, but {where} is {ip}"
        yield ValidationIssue(("bind",), f"{message}; use the same address family")
