"""The key by which a pager knows that reports belong to one incident.

Nodes that cannot reach each other must agree on it, so it follows from the configuration. Replacing
a host or the cluster key changes that, so an incident keeps its key for as long as it is open.
"""

from __future__ import annotations

import hashlib
import json

from flip.config import Config

SIZE = 6  # bytes


def fresh_incident(config: Config) -> bytes:
    """Return the key for an incident that begins now. It reveals nothing of the cluster key."""
    servers = sorted((id, server.ip, server.port) for id, server in config.servers.items())
    return hashlib.sha256(json.dumps(["incident", config.keys, servers]).encode()).digest()[:SIZE]
