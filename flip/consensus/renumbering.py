"""Server addresses for a node whose host no longer has the committed address."""

from __future__ import annotations

import socket
from collections.abc import Callable, Mapping
from typing import Any

Values = Mapping[str, Any]  # a file's JSON
WHERE = ("ip", "port")
DISCARD = 9  # any port: connecting a UDP socket sends nothing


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
            return bool(probe.getsockname()[0] == probe.getpeername()[0])
    except OSError:
        return False


def renumbered(
    settings: Values, me: str, file: Values, has_address: Callable[[str], bool] = is_local
) -> Values:
    """Return `settings`, with the own file's addresses if this host has only the file's address.

    Otherwise a renumbered node could not start, and renumbered nodes would never find each other.
    """
    agreed, written = settings["servers"], file.get("servers", {})
    here, there = written.get(me, {}).get("ip"), agreed[me]["ip"]
    if "bind" in file or here in (None, there) or has_address(there) or not has_address(here):
        return settings
    servers = {
        id: {**server, **{name: written[id][name] for name in WHERE if name in written.get(id, {})}}
        for id, server in agreed.items()
    }
    return {**settings, "servers": servers}
