"""When an outdated node must assume a rival whose claim it cannot see (R7).

Two kinds of up-to-date peers may need a resource without such a claim:

- One whose claims this node has not received, or cannot decode. See `superseded` and `displaced`.
- The resource's successor: a server of the system that has it in the newest configuration. It waits
  for this node's release, or claims the resource under a different name. See `blocks_successor`.

This node is *separated* if up-to-date peers may hold what it holds, because either side has acted
while it took the other to be down. `flip.reconciler.outdated.precedence` says when it is broken.
"""

from __future__ import annotations

from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import eligibility_state
from flip.cluster.wire.messages import Status
from flip.config import ConfigSource
from flip.config.declarations import ONE_OWNER
from flip.reconciler.outdated.caretaking import Ability, Caretaking, ViewFacts, ability


class UnseenRivals:
    """Answers the questions of `Precedence.hidden_rival`. It has no state of its own."""

    def __init__(
        self, config: ConfigSource, roster: Roster, view: ViewFacts, caretaking: Caretaking
    ) -> None:
        self._config = config
        self._roster = roster
        self._view = view
        self._ranks = view.ranks
        self._newest = view.newest
        self._caretaking = caretaking

    def superseded(self, system: str) -> bool:
        """Return whether peers with unreadable claims serve in place of this outdated node."""
        if self._caretaking.duty(system).caretaker:
            return False
        ahead = self._ranks.ahead()
        unreadable = not ahead.isdisjoint(self._view.unknown_claims(system))
        return unreadable and bool(self._view.candidates_among(system, ahead))

    def displaced(self, system: str) -> bool:
        """Return whether this node is `superseded`, and must assume that it is a second owner.

        Those peers take over its data points if it was separated from them, or is no candidate.
        """
        is_candidate = self._roster.me in self._view.candidates(system).servers
        return (self._ranks.separated or not is_candidate) and self.superseded(system)

    def blocks_successor(self, system: str, datum: str, phase: Phase | None) -> bool:
        """Return whether an up-to-date server waits for this node to drop a claim of no use.

        That server claims nothing that is held, even by a broken node. It may also know the
        resource under a different name, and may have taken it over while the two were separated.
        """
        if self._newest.received is None:
            return False  # without a summary of the newest configuration, no successor is known
        if not self._is_useless(system, datum, phase):
            return False
        return any(
            self._advertises_ability(id, name)
            for name in self._newest.successor_systems(system, datum)
            for id in self._newest.up_to_date_servers(name)
        )

    def _is_useless(self, system: str, datum: str, phase: Phase | None) -> bool:
        """Return whether this outdated node's claim serves no client, or may be a duplicate."""
        has_one_owner = self._config.current.systems[system].type in ONE_OWNER
        is_broken = self._caretaking.is_broken(system)
        if self._newest.is_unchanged(system, datum):
            # Both nodes know it by one name, so `Precedence.contest` settles all other cases.
            return is_broken and has_one_owner
        if is_broken or phase is Phase.UNSURE:
            return True
        return self._ranks.separated and has_one_owner  # a peer may hold it under a new name

    def _advertises_ability(self, id: str, system: str) -> bool:
        """Return whether a peer can serve a system, which this node need not know."""
        record = self._roster[id].record
        if record is None or record.status == Status.LEAVING:
            return False
        return ability(eligibility_state(record, system)) is Ability.ABLE
