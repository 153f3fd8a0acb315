"""Who must give way while configurations differ: the second half of R7.

A node yields only to a node that can serve. Every node applies these rules to its own claims:

- `contest`: how does this node's claim rank against the claims that it can read?
- `hidden_rival`: may a peer need the resource without a claim that this node can read?
- `yields_system`: must a broken node release all of a failover system?
- `delays_handover`: must a working owner keep a data point that the placement assigns elsewhere?

Once their views agree, exactly one of two holders must give way. If neither did, the resource would
keep two owners; if both did, it would have none. A change to one side of a rule therefore needs its
counterpart on the other side; tests/cluster/test_caretakers.py runs both. This node gives way:

    if it                    to a peer that                             whose counterpart is
    is any node              serves, ranks higher and is not overruled  this node's lower rank
    may acquire, is broken   serves, and is an able caretaker           `Duty.broken`
    may not acquire          is taking, and is an able caretaker        `Duty.overruled`
    may not acquire          holds, and is the `better_holder`          the same order of servers

The two rows about caretakers do not apply to an able node that `_keeps_together` a system.

`flip.reconciler.caretaking` is the first half: who may acquire.

A node is *outdated* while a present peer runs a different configuration of a higher rank. It is a
*caretaker* of a system while no up-to-date server can serve that. It is *broken* if its hooks or
health checks fail, and *able* if it can serve. It is *separated* if up-to-date peers may hold what
it holds, because either side has acted while it took the other to be down.

`ConfigRanks.planning` is true while this node is up to date, and `ConfigRanks.is_outdated` is true
for a peer whose configuration ranks below this node's. A peer's claims are *unreadable* if this
node has not received or cannot decode them. `Duty` explains `overruled`, `broken` and `unyielding`.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from itertools import chain
from typing import NamedTuple

from flip.config import Config
from flip.config.declarations import ONE_OWNER
from flip.membership.roster import NO_CLAIMS, Roster
from flip.reconciler.caretaking import Ability, Caretaking, Duty, ViewFacts, ability
from flip.wire.claims import Phase
from flip.wire.eligibility import eligibility_state
from flip.wire.messages import Status

SERVING = (Phase.TAKING, Phase.HELD)
HANDING_OVER = frozenset((Phase.HELD, Phase.RELEASING))

Claims = Mapping[str, Phase | None]  # on one data point, by peer; None if they cannot be read


class Contest(NamedTuple):
    """How the peers' claims on a data point rank against this node's.

    :ivar outranked: this node must drop its claim.
    :ivar outranking: this node may claim before the peers have released, because each of them will
        give way, or is handing the data point over to this caretaker.
    :ivar vacant: no peer's claim will last.
    :ivar claimants: the peers with which a tie must be broken.
    """

    outranked: bool
    outranking: bool
    vacant: bool
    claimants: set[str]


class HiddenRival(enum.Enum):
    """Whether an up-to-date peer needs a resource, although this node sees no claim on it."""

    NONE = "none"
    POSSIBLE = "possible"  # a leftover is released, but a working resource stays
    PREVAILING = "prevailing"  # any claim is dropped


class Precedence:
    """Derives from the cluster view whether this node keeps a data point, or gives way."""

    def __init__(
        self, config: Config, roster: Roster, view: ViewFacts, caretaking: Caretaking
    ) -> None:
        self._config = config
        self._roster = roster
        self._view = view
        self._ranks = view.ranks
        self._newest = view.newest
        self._caretaking = caretaking
        self._kept_together: dict[str, bool] = {}  # the results of `_keeps_together`, by system

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        self._config = config
        self.clear_cache()

    def clear_cache(self) -> None:
        """Discard what was derived from the roster and the summary."""
        self._kept_together.clear()

    def contest(self, system: str, datum: str, claims: Claims) -> Contest:
        """Rank this node's claim on a data point against those of present peers."""
        duty = self._caretaking.duty_for(system, datum)
        candidates = self._view.candidates(system).servers

        # The iterators stop early, which matters when hundreds of new nodes claim everything.
        lasting = (id for id, phase in claims.items() if self._lasts(id, phase, duty, candidates))
        first_lasting = next(lasting, None)
        if first_lasting is None:
            all_yield = True
        else:
            all_yield = all(self._overrules(id, duty) for id in chain((first_lasting,), lasting))
        phases = set(claims.values())
        # Unsure and releasing claims are no reason to yield.
        outranked = not phases.isdisjoint(SERVING) and self._is_outranked(system, datum, claims)
        # A caretaker claims even before the holder, usually its partner, has released. Otherwise
        # the data point would be unclaimed for a moment, and a broken up-to-date node take it.
        takes_over = duty.caretaker and not outranked and phases <= HANDING_OVER
        peer_keeps_it = any(claims.get(id) is Phase.HELD for id in duty.unyielding)
        return Contest(
            outranked=outranked,
            outranking=(all_yield or takes_over) and not peer_keeps_it,
            vacant=first_lasting is None,
            claimants=claims.keys() - duty.broken,
        )

    def _overrules(self, id: str, duty: Duty) -> bool:
        """Return whether this node prevails over a peer, as a caretaker or by its higher rank."""
        return id in duty.overruled or self._ranks.is_outdated(id)

    def _lasts(self, id: str, phase: Phase | None, duty: Duty, candidates: frozenset[str]) -> bool:
        """Return whether a peer's claim in `phase` keeps a data point from counting as vacant."""
        if id in duty.broken:
            return False  # it gives way to this caretaker
        if phase is not Phase.UNSURE:
            return True
        # A non-candidate or an outdated node releases an unsure claim for any node that wants it
        # (R4), and never acquires it again by itself.
        return id in candidates and not self._overrules(id, duty)

    def _is_outranked(self, system: str, datum: str, claims: Claims) -> bool:
        """Return whether this node must drop its claim for a peer that serves the data point."""
        overruled = self._caretaking.duty_for(system, datum).overruled
        serving = (id for id, phase in claims.items() if phase in SERVING and id not in overruled)
        if self._ranks.outranked_by(serving):
            return True
        if self._caretaking.may_acquire(system, datum):
            # An up-to-date node, or a caretaker, gives way only if it is broken.
            return self._is_broken(system) and self._yields_to_caretaker(system, claims, SERVING)
        # Only a taking claim proves that a caretaker may acquire this data point. One that merely
        # holds it may have kept it from before, just as this node has.
        if self._yields_to_caretaker(system, claims, (Phase.TAKING,)):
            return True
        # Two equally outdated holders follow no placement, and no up-to-date node displaces them.
        return self.better_holder(system, datum) is not None

    def _yields_to_caretaker(self, system: str, claims: Claims, phases: Collection[Phase]) -> bool:
        """Return whether this node gives way to an able caretaker with a claim in `phases`."""
        if not self._ranks.differing() or self._keeps_together(system):
            return False
        claimants = (id for id, phase in claims.items() if phase in phases)
        return any(self._caretaking.is_able_caretaker(id, system) for id in claimants)

    def yields_system(self, system: str) -> bool:
        """Return whether this broken node must leave all of a failover system to a caretaker.

        Its data points belong on one host, even if the caretaker cannot acquire all of them.
        """
        if self._config.systems[system].type != "failover":
            return False
        if not self._ranks.differing() or not self._is_broken(system):
            return False
        for id in filter(self._roster.present, self._roster.others):
            if self._caretaking.is_able_caretaker(id, system):
                phases = (self._roster[id].claims or NO_CLAIMS).get(system, {}).values()
                if any(phase in SERVING for phase in phases):
                    return True
        return False

    def better_holder(self, system: str, datum: str) -> str | None:
        """Return the peer that keeps a data point if this node holds it as well.

        Among the holders that do not rank below this node, the first candidate wins. Holders of
        equal rank have the same servers and compute the same candidates, so they agree on it.
        """
        claims = self._view.present_claimants(system, datum).items()
        holders = {
            id for id, phase in claims if phase is Phase.HELD and not self._ranks.is_outdated(id)
        }
        holders -= self._caretaking.duty_for(system, datum).broken
        if not holders:
            return None
        me = self._roster.me
        candidates = self._view.candidates(system).servers
        listed = (id for id in self._view.servers(system) if id in holders or id == me)
        # Candidates sort before the others; among equals, `min` returns the first server.
        best = min(listed, key=lambda id: id not in candidates, default=me)
        return None if best == me else best

    def hidden_rival(self, system: str, datum: str, phase: Phase | None) -> HiddenRival:
        """Return whether a peer needs a resource on which this node has a claim in `phase`.

        A peer whose claims are unreadable possibly does if it can serve (`superseded`), and must be
        assumed to if it also had a reason to take over (`displaced`).
        """
        if self._ranks.planning():
            return HiddenRival.NONE
        if self._blocks_successor(system, datum, phase):
            return HiddenRival.PREVAILING
        if self._config.systems[system].type not in ONE_OWNER or not self.superseded(system):
            return HiddenRival.NONE
        return HiddenRival.PREVAILING if self.displaced(system) else HiddenRival.POSSIBLE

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

    def _blocks_successor(self, system: str, datum: str, phase: Phase | None) -> bool:
        """Return whether an up-to-date server waits for this node to drop a claim of no use.

        That server claims nothing that is held, even by a broken node. It may also know the
        resource under a different name, and may have taken it over while the two were separated.
        """
        if self._newest.received is None:
            return False
        if not self._is_useless(system, datum, phase):
            return False
        return any(
            self._advertises_ability(id, name)
            for name in self._newest.successor_systems(system, datum)
            for id in self._newest.up_to_date_servers(name)
        )

    def _is_useless(self, system: str, datum: str, phase: Phase | None) -> bool:
        """Return whether this outdated node's claim serves no client, or may be a duplicate."""
        has_one_owner = self._config.systems[system].type in ONE_OWNER
        is_broken = self._is_broken(system)
        if self._newest.is_unchanged(system, datum):
            # Both nodes know it by one name, so `contest` settles all other cases.
            return is_broken and has_one_owner
        if is_broken or phase is Phase.UNSURE:
            return True
        return self._ranks.separated and has_one_owner  # a peer may hold it under a new name

    def delays_handover(self, system: str, datum: str, next_owner: str) -> bool:
        """Return whether this node keeps a data point, although its next owner is ready."""
        return self._keeps_together(system) or self._awaits_revision(system, datum, next_owner)

    def _awaits_revision(self, system: str, datum: str, next_owner: str) -> bool:
        """Return whether a handover waits until the next owner runs this node's revision.

        The file of a reinstalled host may have the same digest as the revision, but different
        settings. If two nodes hold the data point, only the better one waits.
        """
        if not self._ranks.lacks_revision(next_owner):
            return False
        is_candidate = self._roster.me in self._view.candidates(system).servers
        return is_candidate and self.better_holder(system, datum) is None

    def _keeps_together(self, system: str) -> bool:
        """Return whether this working node hands no part of a failover system to a caretaker.

        That is so while it holds a data point that no caretaker may acquire, because the newest
        configuration changes it. That one would stay behind, and the system would be split.
        """
        if self._ranks.planning() or self._config.systems[system].type != "failover":
            return False
        if system not in self._kept_together:
            me = self._roster.me
            claims = (self._roster[me].claims or NO_CLAIMS).get(system, {})
            held = {datum for datum, phase in claims.items() if phase is Phase.HELD}
            stays_behind = held - self._caretaking.duty(system).data
            is_able = self._caretaking.ability(me, system) is Ability.ABLE
            self._kept_together[system] = is_able and bool(stays_behind)
        return self._kept_together[system]

    def _is_broken(self, system: str) -> bool:
        return self._caretaking.ability(self._roster.me, system) is Ability.BROKEN

    def _advertises_ability(self, id: str, system: str) -> bool:
        """Return whether a peer can serve a system, which this node need not know."""
        record = self._roster[id].record
        if record is None or record.status == Status.LEAVING:
            return False
        return ability(eligibility_state(record, system)) is Ability.ABLE
