"""A failover system goes to a caretaker as a whole, or not at all (R7).

Its data points belong on one host, but a caretaker may acquire only those that the newest
configuration leaves unchanged (`flip.reconciler.outdated.caretaking`). What a holder does depends
on its own ability to serve:

    the holder   does                                                   see
    is broken    releases everything once an able caretaker serves any  `yields_system`
    is able      keeps everything if a data point would stay behind     `keeps_together`

Neither rule applies to other types of systems.
"""

from __future__ import annotations

from flip.cluster.membership.member import NO_CLAIMS
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase
from flip.config import ConfigSource
from flip.reconciler.outdated.caretaking import Ability, Caretaking
from flip.reconciler.outdated.config_ranks import ConfigRanks

SERVING = (Phase.TAKING, Phase.HELD)


class WholeSystems:
    """Applies the two rules above to this node."""

    def __init__(
        self, config: ConfigSource, roster: Roster, ranks: ConfigRanks, caretaking: Caretaking
    ) -> None:
        self._config = config
        self._roster = roster
        self._ranks = ranks
        self._caretaking = caretaking
        self._kept_together: dict[str, bool] = {}  # the results of `keeps_together`, by system

    def clear_cache(self) -> None:
        """Discard the results, because a record, the summary or the configuration has changed."""
        self._kept_together.clear()

    def yields_system(self, system: str) -> bool:
        """Return whether this broken node must leave all of a failover system to a caretaker."""
        if self._config.current.systems[system].type != "failover":
            return False
        if not self._ranks.differing() or not self._caretaking.is_broken(system):
            return False
        for id in filter(self._roster.present, self._roster.others):
            if self._caretaking.is_able_caretaker(id, system):
                phases = (self._roster[id].claims or NO_CLAIMS).get(system, {}).values()
                if any(phase in SERVING for phase in phases):
                    return True
        return False

    def keeps_together(self, system: str) -> bool:
        """Return whether this outdated, able node hands no part of a system to a caretaker."""
        is_up_to_date = self._ranks.planning()
        if is_up_to_date or self._config.current.systems[system].type != "failover":
            return False
        if system not in self._kept_together:
            self._kept_together[system] = self._derive_kept_together(system)
        return self._kept_together[system]

    def _derive_kept_together(self, system: str) -> bool:
        """Return whether this node is able, and holds what no caretaker may acquire."""
        me = self._roster.me
        claims = (self._roster[me].claims or NO_CLAIMS).get(system, {})
        held = {datum for datum, phase in claims.items() if phase is Phase.HELD}
        stays_behind = held - self._caretaking.duty(system).data
        is_able = self._caretaking.ability(me, system) is Ability.ABLE
        return is_able and bool(stays_behind)
