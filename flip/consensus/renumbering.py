"""Server addresses for a node whose host no longer has the committed address."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from flip.config.identity import is_local

Values = Mapping[str, Any]  # a file's JSON
WHERE = ("ip", "port")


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
