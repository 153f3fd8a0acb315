"""The schedule: a cluster configuration, a seed and a list of faults, stored as one file."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Self

from flip.base.plurals import quantity
from flip.errors import BadSchedule
from flip.simulation.faults import Fault, read
from flip.simulation.faults.changes import need_consensus
from flip.simulation.faults.notation import LONGEST
from flip.simulation.world import World


@dataclass(frozen=True)
class Schedule:
    """The complete input of a run; the same schedule always produces the same run.

    :ivar config: the JSON of a configuration file.
    :ivar seed: the seed for all random choices.
    :ivar duration: the seconds after which all faults have ended.
    :ivar faults: the faults in text form.
    :ivar description: the scenario, and the failure that it guards against.
    :ivar rule: the rule without which the run ends in a violation; None if unknown.
    :ivar files: other configurations, by the name that faults such as `apply` use for them.
    :ivar homes: the committed placement, where it differs from that of the file alone.
    :ivar lans: whether each LAN of the VIPs has a gateway, by interface. Unless this is empty,
        gossip has a LAN of its own; see `flip.simulation.lans`.
    """

    config: Mapping[str, Any]
    seed: int
    duration: float
    faults: tuple[str, ...]
    description: str = ""
    rule: str | None = None
    files: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    homes: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    lans: Mapping[str, bool] = field(default_factory=dict)

    def world(self) -> World:
        """Return the cluster, with no process started."""
        world = World(self.config, self.seed, self.files)
        if self.lans:
            world.separate_networks(self.lans)
        if self.homes:
            world.store_first_revision(self.homes)
        elif need_consensus(self.parsed):
            world.agree(self.config)
        return world

    @cached_property
    def parsed(self) -> tuple[Fault, ...]:
        """The parsed faults.

        :raises BadFault: a fault cannot be parsed.
        """
        return tuple(map(read, self.faults))

    @classmethod
    def load(cls, path: Path) -> Self:
        """Read a schedule file written by `save`.

        :raises BadSchedule: the file is unreadable or is not a valid schedule.
        """
        try:
            value: Any = json.loads(path.read_text())
            faults = tuple(map(str, value.pop("faults")))
            schedule = cls(**value, faults=faults)
            if not 0 < schedule.duration <= LONGEST:
                raise ValueError(f"duration must be 1 to {LONGEST:.0f}, not {schedule.duration}")
            if not isinstance(schedule.seed, int):
                raise ValueError(f"seed must be an integer, not {schedule.seed!r}")
            return schedule
        except (OSError, ValueError, TypeError, KeyError, AttributeError) as error:
            raise BadSchedule(f"({path}: {error})") from error

    def save(self, path: Path) -> None:
        """Write the schedule to a file that `load` can read."""
        value = {
            "description": self.description,
            "rule": self.rule,
            "seed": self.seed,
            "duration": self.duration,
            "faults": list(self.faults),
            "config": self.config,
        }
        if self.files:
            value["files"] = self.files
        if self.lans:
            value["lans"] = self.lans
        path.write_text(json.dumps(value, indent=2) + "\n")

    def __str__(self) -> str:
        return "\n".join(
            (f"seed {self.seed}, {quantity(len(self.config['servers']), 'server')}:", *self.faults)
        )
