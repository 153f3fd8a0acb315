"""Adaptation of a configuration for the simulation: simulated addresses and extra servers."""

from __future__ import annotations

import copy
import json
import tempfile
from collections.abc import Mapping
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from flip.config import Config
from flip.config.declarations import MAX_VOTERS
from flip.config.loading import from_document, read_document

FIRST_ADDRESS = int(IPv4Address("10.0.0.1"))
OF_THE_HOST = ("bind", "state_dir", "control", "hook_dir", "key_file")  # host-specific, so dropped


def simulated(
    description: Mapping[str, Any], known: Mapping[str, Mapping[str, Any]] | None = None
) -> dict[str, Any]:
    """Return a copy of the configuration with each server on its own machine.

    For example, three ports on 127.0.0.1 become three machines that can be partitioned from each
    other. Host-specific settings are removed.

    :param known: servers from earlier files, which keep their addresses.
    """
    known = known or {}
    prepared = copy.deepcopy(dict(description))
    for key in OF_THE_HOST:
        prepared.pop(key, None)
    number = FIRST_ADDRESS + len(known)
    for id, server in prepared["servers"].items():
        if id in known:
            server |= {"ip": known[id]["ip"], "port": known[id]["port"]}
        else:
            server["ip"] = str(IPv4Address(number))
            number += 1
    return prepared


def configured(description: Mapping[str, Any]) -> Config:
    """Load a configuration as a node would.

    :raises ConfigError: the configuration is invalid.
    """
    with tempfile.TemporaryDirectory(prefix="flip-") as directory:
        path = Path(directory, "flip.json")
        path.write_text(json.dumps(description))
        first = next(iter(description["servers"]))
        return from_document(path, read_document(path), first, environ={}, needs_socket=False)


def scaled(description: Mapping[str, Any], count: int) -> dict[str, Any]:
    """Return a copy of the configuration grown to `count` servers, at least its current size.

    New servers are numbered after the existing ones (n4, n5, ...), copy their systems round-robin,
    and have no priority. The quorum becomes a majority of all servers. Exclusive systems without
    explicit `voters` keep the original servers as their voters.
    """
    grown = copy.deepcopy(dict(description))
    servers = grown["servers"]
    models = list(servers.values())
    port = max(server["port"] for server in servers.values())
    voters = list(servers)[:MAX_VOTERS]
    prefix = "n"  # lengthened until no new ID can clash with an existing one
    while any(f"{prefix}{number}" in servers for number in range(count + 1)):
        prefix += "n"
    for number in range(len(models) + 1, count + 1):
        model = models[(number - 1) % len(models)]
        systems = model.get("systems", model.get("system", []))
        overrides = {name: model[name] for name in ("config", "system_config") if name in model}
        # The address is a placeholder, which `simulated` replaces.
        server = {"ip": "127.0.0.1", "port": port, "systems": [*systems]}
        servers[f"{prefix}{number}"] = server | overrides
    if count > len(models):
        grown.pop("quorum", None)
        for system in grown["cluster"]["system"].values():
            if system.get("exclusive"):
                system.setdefault("voters", voters)
    return grown
