"""The configurations that are in force in a world, and those that each machine ran before."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace

from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.health import WORST
from flip.config import Config, System
from flip.config.resources import resource_of
from flip.simulation.machine import Machine
from flip.simulation.placement import units_of
from flip.simulation.world import World

_LONGEST_PROBE = 1 + WORST  # in units of `ping_timeout`, at the worst local health score


@dataclass
class Period:
    """The time in which a configuration was in force on one machine."""

    config: Config
    since: float
    until: float = math.inf

    @property
    def expires(self) -> float:
        """The time from which the timings of this configuration no longer count.

        A timer set at the end of the period may run for `longest`, and a bound that begins when
        that timer fires may take as long again. `longest` is one round of probes (`rotation`), the
        slowest probe, and the longest `delay` of a system.
        """
        config = self.config
        longest = rotation(config) + _LONGEST_PROBE * config.ping_timeout + _delay(config)
        return self.until + 2 * longest


class Configurations:
    """Each machine's configurations, and the timings for bounds that involve several machines.

    A timing counts while it is in force on any machine, and then until `Period.expires`, because a
    node that has just switched may still be waiting on an old timer.

    :ivar slowest: the newest configuration, with the longest timings that count.
    :ivar shortest_timeout: the shortest `ping_timeout` that counts, in seconds.
    :ivar delay: the longest `delay` that counts, in seconds.
    :ivar apart: by machine, the machines it cannot talk to because either does not list the other.
    :ivar expires: when `update` must be called, even if no machine has switched.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._periods: dict[Machine, list[Period]] = {}
        self.update()

    def update(self) -> None:
        """Recompute the timings after a machine has switched configuration."""
        world = self._world
        machines = world.machines
        for machine in machines.values():
            periods = self.periods(machine)
            if periods[-1].config is not machine.config:
                periods[-1].until = world.now
                periods.append(Period(machine.config, world.now))
        ended = [period for periods in self._periods.values() for period in periods[:-1]]
        recent = [period for period in ended if period.expires > world.now]
        self.expires = min((period.expires for period in recent), default=math.inf)
        # `world.base` is the newest configuration, which may not have reached every machine yet.
        configs = [*(machine.config for machine in machines.values()), world.base]
        self._combine([*configs, *(period.config for period in recent)])
        self.apart: dict[str, frozenset[str]] = {}
        # Until a machine switches or is added, all list each other, and `_separate` would only
        # cost time: too much in a large world.
        if ended or len(machines) != len(world.base.servers):
            self._separate(configs)

    def _combine(self, configs: list[Config]) -> None:
        """Set `slowest`, `shortest_timeout` and `delay` from the configurations that count."""
        self.slowest = replace(
            self._world.base,
            gossip_interval=max(config.gossip_interval for config in configs),
            ping_timeout=max(config.ping_timeout for config in configs),
            ping_per_interval=min(config.ping_per_interval for config in configs),
            servers=max((config.servers for config in configs), key=len),
        )
        self.shortest_timeout = min(config.ping_timeout for config in configs)
        self.delay = max(map(_delay, configs))

    def _separate(self, configs: list[Config]) -> None:
        """Set `apart` if any configuration lists other servers than the world has."""
        machines = self._world.machines
        if any(config.servers.keys() != machines.keys() for config in configs):
            self.apart = {
                id: frozenset(
                    other.id
                    for other in machines.values()
                    if other.id not in machine.config.servers or id not in other.config.servers
                )
                for id, machine in machines.items()
            }

    def periods(self, machine: Machine) -> list[Period]:
        """Return a machine's configurations, oldest first; the last one is in force."""
        if machine not in self._periods:
            self._periods[machine] = [Period(machine.config, self._world.now)]
        return self._periods[machine]

    def previous(self, machine: Machine) -> Config:
        """Return a machine's configuration before its last switch, or its only one."""
        periods = self.periods(machine)
        return periods[-2].config if len(periods) > 1 else periods[0].config

    def system(self, machine: Machine, name: str) -> System | None:
        """Return the settings that govern a machine's resources of a system, if it ever had any.

        The resources of a removed system stay under its last settings until they are released.
        """
        if name in machine.config.systems:
            return machine.config.systems[name]
        configs = (period.config for period in reversed(self.periods(machine)))
        return next((config.systems[name] for config in configs if name in config.systems), None)

    def former_names(self, machine: Machine, point: Point) -> set[Point]:
        """Return the data points that shared a resource with this one, and are now removed."""
        systems = machine.config.systems
        name, datum = point
        wanted = resources(systems.get(name), datum)
        names: set[Point] = set()
        for period in self.periods(machine)[:-1]:
            for former_name, former in period.config.systems.items():
                names.update(
                    (former_name, removed)
                    for removed in _removed_points(former, systems.get(former_name))
                    if not wanted.isdisjoint(resources(former, removed))
                )
        return names


def _removed_points(former: System, current: System | None) -> set[str]:
    """Return the data points that a system no longer has; all if the system itself is gone."""
    return former.points.keys() - (() if current is None else current.points)


def resources(system: System | None, datum: str) -> frozenset[str]:
    """Return the identities of a data point's members and units, which outlast any renaming."""
    point = None if system is None else system.special.get(datum)
    members = map(resource_of, (datum,) if point is None else point.members)
    units = units_of(system, datum) if system is not None and system.units else ()
    return frozenset((*members, *(f"unit {unit}" for unit in units)))


def _delay(config: Config) -> float:
    return max((system.delay for system in config.systems.values()), default=0.0)
