"""The peers that run on the same host as this node (R4).

The reconciler asks this module before it cleans up a possible leftover of a previous run, so that
it does not remove a VIP that such a peer serves.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

from flip.cluster.wire.claims import Phase
from flip.config import ConfigSource, System, address_hooks
from flip.process.programs.call import HookCall

PLACE = ("interface", "prefix", "virtual_mac")  # the settings that make two VIPs different ones


class Cohosts:
    """The peers that share this node's host, and so see the same addresses as this node (R4).

    What looks like a leftover of this node may be a VIP that such a *cohost* serves. Only the
    bundled hooks and the provider are known to act on the host as a whole; other hooks run as on
    any host.

    :param is_local: returns whether this host has an IP address.
    :param claimants: returns the claims of present peers, given a system and a data point.
    """

    def __init__(
        self,
        config: ConfigSource,
        is_local: Callable[[str], bool],
        claimants: Callable[[str, str], Mapping[str, Phase]],
    ) -> None:
        self._claimants = claimants
        self._is_local = is_local
        self._config = config
        self._ids: dict[str, list[str]] = {}  # by system, on first use

    def of(self, name: str) -> list[str]:
        """Return the cohosts that serve a system; none unless it has addresses or units."""
        config = self._config.current
        if name not in self._ids:
            system = config.systems.get(name)
            peers = []
            if system is not None and _acts_on_host(system):
                peers = [id for id in config.servers_of(name) if id != config.id]
            self._ids[name] = [id for id in peers if self._is_local(config.servers[id].ip)]
        return self._ids[name]

    def clear_cache(self) -> None:
        """Look the cohosts up again, because the configuration has changed."""
        self._ids.clear()

    def serve(self, system: str, datum: str) -> bool:
        """Return whether a cohost holds or is acquiring a data point."""
        claims = self._claimants(system, datum)
        return any(claims.get(id) in (Phase.TAKING, Phase.HELD) for id in self.of(system))

    def configs(self, system: str, datum: str) -> dict[str, dict[str, Any]]:
        """Return the config with which each cohost acquires a data point."""
        return {id: self._config.current.config_on(id, system, datum) for id in self.of(system)}

    def sharing(self, down: HookCall) -> list[str]:
        """Return the cohosts that add every address which a call would remove."""
        configs = self.configs(down.system, down.datum)
        if not configs:
            return []
        point = self._config.current.systems[down.system].special.get(down.datum)
        configured_members = point.members if point else (down.datum,)
        if not set(down.members) <= set(configured_members):
            return []
        place = _place(json.loads(down.config))
        return [id for id, config in configs.items() if _place(config) == place]


def _acts_on_host(system: System) -> bool:
    """Return whether a system's resources are known to belong to the host, not to one node."""
    return bool(system.provider or system.units or system.down == address_hooks.DOWN)


def _place(config: Mapping[str, Any]) -> list[Any]:
    return [config.get(setting) or None for setting in PLACE]
