"""The active configurations of a world: one, or several during a change."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.simulation.world import World


class Configurations:
    """Combined settings for the invariants that involve more than one machine.

    An invariant about a single machine uses that machine's own configuration.

    :ivar slowest: the newest configuration, with the longest timings that were ever active, because
        a node that has just switched may still be waiting on an old timer.
    :ivar patience: the shortest `ping_timeout` ever active, in seconds.
    :ivar delay: the longest `delay` ever active, in seconds.
    :ivar systems: every system that was ever configured, in its latest version.
    :ivar altered: the names of the systems in which a setting other than `data` has ever changed.
    :ivar single: the systems that are single-owner in every active configuration that has them.
    :ivar exclusive: the systems that are exclusive in every active configuration that has them.
    :ivar alike: whether all machines run the newest configuration, or one with the same digest.
    :ivar apart: by machine, the machines it cannot talk to because either does not list the other.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        base = self.slowest = world.base
        self.patience = base.ping_timeout
        self.delay = _delay(base)
        self.systems: Mapping[str, System] = base.systems
        self.altered: frozenset[str] = frozenset()
        self.apart: Mapping[str, frozenset[str]] = {}
        self.alike = True
        self._classify((base,))

    def update(self) -> None:
        """Recompute the settings after a machine has switched configuration."""
        base, machines = self._world.base, self._world.machines
        configs = [*(machine.config for machine in machines.values()), base]
        for config in configs:
            self._merge(config)
        self.systems = {**self.systems, **base.systems}
        active = [machine.config for id, machine in machines.items() if id in base.servers]
        self.alike = all(config.digest == base.digest for config in active)
        self._classify(active)
        self.apart = {}
        if any(config.servers.keys() != machines.keys() for config in configs):
            self.apart = {
                id: frozenset(
                    other.id
                    for other in machines.values()
                    if other.id not in machine.config.servers or id not in other.config.servers
                )
                for id, machine in machines.items()
            }

    def _merge(self, config: Config) -> None:
        before = self.slowest
        self.slowest = replace(
            self._world.base,
            gossip_interval=max(before.gossip_interval, config.gossip_interval),
            ping_timeout=max(before.ping_timeout, config.ping_timeout),
            ping_per_interval=min(before.ping_per_interval, config.ping_per_interval),
            servers=max(before.servers, config.servers, key=len),
        )
        self.patience = min(self.patience, config.ping_timeout)
        self.delay = max(self.delay, _delay(config))
        self.altered |= {
            name
            for name, system in config.systems.items()
            if name in self.systems and _without_data(system) != _without_data(self.systems[name])
        }
        self.systems = {**config.systems, **self.systems}

    def _classify(self, active: Iterable[Config]) -> None:
        found = [system for config in active for system in config.systems.items()]
        shared = {name for name, system in found if not TOPOLOGIES[system.type].single_owner}
        ordinary = {name for name, system in found if not system.exclusive}
        self.single = frozenset(name for name, _ in found) - shared
        self.exclusive = frozenset(name for name, _ in found) - ordinary


def _delay(config: Config) -> float:
    return max((system.delay for system in config.systems.values()), default=0.0)


def _without_data(system: System) -> System:
    return replace(system, data=(), special={})
