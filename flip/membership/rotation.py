"""The order of routine probes."""

from __future__ import annotations

import random
from collections.abc import Sequence

from flip.membership.roster import Roster


class Rotation:
    """Selects each member once per cycle, in an order that is reshuffled for every cycle."""

    def __init__(self, rng: random.Random, roster: Roster) -> None:
        self._rng = rng
        self._roster = roster
        self._waiting: list[str] = []

    def switch(self) -> None:
        """Forget the members that are no longer in the roster."""
        self._waiting = [id for id in self._waiting if id in self._roster]

    def members(self) -> Sequence[str]:
        """Return the peers that have not left; those that are down stay, so partitions heal."""
        others, left = self._roster.others, self._roster.left
        return [id for id in others if id not in left] if left else others

    def next(self, count: int) -> Sequence[str]:
        """Return the next `count` members to probe, or all if there are no more."""
        if len(self._roster.others) <= count:
            return self.members()
        chosen: list[str] = []
        while self._waiting and len(chosen) < count:
            if (id := self._waiting.pop(0)) not in self._roster.left:
                chosen.append(id)
        if len(chosen) < count:
            # Start the next cycle, without probing any member twice in this round.
            cycle = list(self.members())
            self._rng.shuffle(cycle)
            fresh = [id for id in cycle if id not in chosen][: count - len(chosen)]
            self._waiting = [id for id in cycle if id not in fresh]
            chosen += fresh
        return chosen
