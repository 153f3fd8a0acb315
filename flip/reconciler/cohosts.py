"""The peers that share this node's host, and so see the same addresses as this node (R4).

What looks like a leftover of this node may be a VIP that such a *cohost* serves. Only the bundled
hooks and the provider are known to act on the host as a whole; other hooks run as on any host.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

from flip.config import Config
from flip.programs.call import HookCall
from flip.wire.claims import Phase

ADDRESS_HOOK = "ip_down"
PLACE = ("interface", "prefix", "virtual_mac")  # the settings that make two VIPs different ones


class Cohosts:
    """Finds the cohosts of this node, and how they add a VIP.

    :param is_local: returns whether this host has an IP address.
    :param claimants: returns the claims of present peers, given a system and a data point.
    """

    def __init__(
        self,
        config: Config,
        is_local: Callable[[str], bool],
        claimants: Callable[[str, str], Mapping[str, Phase]],
    ) -> None:
        self._claimants = claimants
        self._is_local = is_local
        self.switch(config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        self._config = config
        self._ids: dict[str, list[str]] = {}  # by system, on first use

    def of(self, name: str) -> list[str]:
        """Return the cohosts that serve a system; none unless its resources are addresses."""
        config = self._config
        if name not in self._ids:
            system = config.systems.get(name)
            addresses = system is not None and (system.provider or system.down == ADDRESS_HOOK)
            peers = [id for id in config.servers_of(name) if id != config.id] if addresses else []
            self._ids[name] = [id for id in peers if self._is_local(config.servers[id].ip)]
        return self._ids[name]

    def serve(self, system: str, datum: str) -> bool:
        """Return whether a cohost holds or is acquiring a data point."""
        claims = self._claimants(system, datum)
        return any(claims.get(id) in (Phase.TAKING, Phase.HELD) for id in self.of(system))

    def configs(self, system: str, datum: str) -> dict[str, dict[str, Any]]:
        """Return the config with which each cohost acquires a data point."""
        return {id: self._config.config_on(id, system, datum) for id in self.of(system)}

    def sharing(self, down: HookCall) -> list[str]:
        """Return the cohosts that add every address which a call would remove."""
        configs = self.configs(down.system, down.datum)
        point = self._config.systems[down.system].special.get(down.datum) if configs else None
        if not configs or not set(down.members) <= set(point.members if point else (down.datum,)):
            return []
        own = _place(json.loads(down.config))
        return [id for id, config in configs.items() if _place(config) == own]


def _place(config: Mapping[str, Any]) -> list[Any]:
    return [config.get(setting) or None for setting in PLACE]
