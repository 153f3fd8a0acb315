"""Identification of this host among the servers, for a node that was given no ID."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from typing import Any

from flip.config.hosts import host
from flip.config.locations import shown

DISCARD = 9  # any port: connecting a UDP socket sends nothing
LISTED = 5  # servers named in a message


class UnidentifiedHost(Exception):
    """No server, or more than one, matches this host; the message gives the details."""


class NoMatchingServer(UnidentifiedHost):
    """No server has this host's name or one of its addresses."""


def identify(servers: Mapping[str, Any]) -> str:
    """Return the ID of the server that has this host's name or one of its addresses.

    The name selects among several local addresses, but must not contradict them. No name is
    resolved, so the result does not depend on DNS.

    :param servers: the `servers` setting, which may be invalid.
    :raises UnidentifiedHost: there is no unique match.
    """
    name = socket.gethostname()
    named = [id for id in servers if is_host_name(id)]
    local = [id for id, server in servers.items() if _has_local_address(server)]
    matches = named or local
    if named and local:
        matches = [id for id in named if id in local]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise UnidentifiedHost(f"this host matches several servers: {_listed(matches)}")
    if named:
        raise UnidentifiedHost(
            f"this host's name matches {_listed(named)}, but it has the address of {_listed(local)}"
        )
    raise NoMatchingServer(
        f"no server has this host's name ({shown(name)}) or one of its addresses"
    )


def is_host_name(id: str) -> bool:
    """Return whether an ID is the name of this host, with or without its domain."""
    name = socket.gethostname().lower()
    return id.lower() in (name, name.partition(".")[0])


def is_local(ip: str) -> bool:
    """Return whether this host has an address.

    A successful bind does not show that, because of `ip_nonlocal_bind`. IPv4 refuses to route
    from a foreign source, and IPv6 selects a local destination as its own source.
    """
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            if family == socket.AF_INET:
                probe.bind((ip, 0))
            probe.connect((ip, DISCARD))
            source, *_ = probe.getsockname()
            destination, *_ = probe.getpeername()
            return bool(source == destination)
    except OSError:
        return False


def _has_local_address(server: object) -> bool:
    ip = server.get("ip") if isinstance(server, Mapping) else None
    # Anything but a plain address would be passed to the resolver.
    return isinstance(ip, str) and "/" not in ip and host(ip) is not None and is_local(ip)


def _listed(ids: Sequence[str]) -> str:
    more = f" and {len(ids) - LISTED} more" if len(ids) > LISTED else ""
    return ", ".join(map(shown, ids[:LISTED])) + more
