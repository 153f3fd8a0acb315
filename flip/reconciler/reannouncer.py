"""Re-announcement (R6): after a split brain, the remaining owner updates its neighbours.

When two nodes have served a VIP, the neighbours may keep sending to the one that released it. The
reconciler therefore passes every change of a peer to `Reannouncer`, which makes `alive` due again
if that peer has, or may have, held what this node keeps.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Container, Iterable, Mapping
from itertools import filterfalse

from twisted.internet.interfaces import IReactorTime

from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.member import Change
from flip.cluster.membership.probe import TRIES
from flip.cluster.wire.claims import Phase
from flip.config import Config
from flip.reconciler.cluster.cluster_view import ClusterView, by_system
from flip.reconciler.per_system.system import SystemReconciler


class Reannouncer:
    """Runs `alive` again for data points that this node keeps and a peer held or may have held.

    :param systems: this node's systems, by name.
    :param answered: by peer, the send time of the last ping that it answered.
    :param monitored: returns whether a peer is monitored passively, so that `answered` lags.
    """

    def __init__(
        self,
        systems: Mapping[str, SystemReconciler],
        cluster_view: ClusterView,
        clock: IReactorTime,
        answered: Mapping[str, float],
        config: Config,
        monitored: Callable[[str], bool],
    ) -> None:
        self._systems = systems
        self._cluster_view = cluster_view
        self._clock = clock
        self._answered = answered
        self._monitored = monitored
        # The conflicts, ordered so that hook order is deterministic. False: a peer was
        # seen to hold it, and must still do so. True: it may have released; this replaces False.
        self._conflicts: dict[Point, bool] = {}
        # By returned peer whose new claims have yet to arrive: what it claimed before its absence.
        self._former_claims: dict[str, list[Point]] = {}
        self.switch(config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        # If both sides of a partition can take over, a returning peer may have served anything,
        # even if it no longer claims it.
        self._two_sided = config.two_sided
        # The longest time between two answers of a working peer: until it is probed again, and
        # until the first of that probe's tries has timed out.
        self._answer_period = rotation(config) + config.ping_timeout / TRIES
        self._conflicts = {
            (name, datum): maybe_released
            for (name, datum), maybe_released in self._conflicts.items()
            if name in self._systems and datum in self._systems[name].points
        }

    def member_changed(self, change: Change, touched: Iterable[Point]) -> None:
        """Handle a change in a peer's record or state.

        :param touched: the data points on which the peer's claims changed.
        """
        returned = change.state.present and not change.state_before.present
        if returned and self._two_sided:
            self.repeat()
        elif _has_gap(change):
            self._suspect_conflicts(change.member, returned=returned)
        claims = change.claims
        if claims is None:
            if returned:
                self._former_claims.setdefault(change.member, []).extend(touched)
            return
        touched = [*touched, *self._former_claims.pop(change.member, ())]
        if returned:
            # A returning peer may have held its claimed data points throughout its absence.
            touched = [*touched, *((name, datum) for name in claims for datum in claims[name])]
        for name, data in by_system(touched).items():
            self._claims_changed(name, data, claims.get(name, {}))

    def _claims_changed(self, name: str, data: list[str], phases: Mapping[str, Phase]) -> None:
        """Announce the data points that a peer has released, and note those that it holds.

        :param phases: the peer's present claims in the system.
        """
        reconciler = self._systems.get(name)
        if reconciler is None or not reconciler.single_owner:
            return
        released = filterfalse(phases.__contains__, data)
        reconciler.announce(released)  # skips those that this node neither holds nor is starting
        if Phase.HELD in phases.values():
            for datum in data:
                if phases.get(datum) is Phase.HELD:
                    self._conflicts.setdefault((name, datum), False)

    def _suspect_conflicts(self, member: str, *, returned: bool) -> None:
        """Suspect a conflict on every data point acquired since a peer last answered.

        The peer may have acquired the same data points and released them again, on seeing this
        node's claim or on losing quorum, so its current claims prove nothing. It already knew of
        the claims made before its last answer.
        """
        answered = self._answered.get(member, math.inf)  # if it never has, nothing is suspected
        recent = self._clock.seconds() - answered <= self._answer_period
        is_in_contact = recent or self._monitored(member)
        if is_in_contact and not returned:
            return  # the peer answers its regular probes, so packets were only reordered
        for name, reconciler in self._systems.items():
            if reconciler.single_owner:
                taken = [
                    datum
                    for datum, holding in reconciler.holdings.items()
                    if holding.claim.taken is not None and holding.claim.taken > answered
                ]
                self._conflicts |= {(name, datum): True for datum in taken}
                reconciler.mark(taken)  # schedules the pass that calls `announce_conflicts`

    def announce_conflicts(self, placed: Container[str]) -> None:
        """Re-announce the conflicting data points that this node keeps, once placement is final.

        While a new placement waits for `delay`, the loser still appears to keep the data point, and
        its announcement would draw traffic away from the winner.

        :param placed: the systems whose placement has just been updated.
        """
        for (name, datum), maybe_released in list(self._conflicts.items()):
            system = self._systems[name]
            if name in placed and not system.placement.waiting:
                del self._conflicts[name, datum]
                if datum in system.wanted:
                    holders = self._cluster_view.claims(name, datum).values()
                    if maybe_released or Phase.HELD in holders:
                        system.announce((datum,))

    def repeat(self) -> None:
        """Re-announce every held data point, as soon as this node has quorum and keeps it."""
        for reconciler in self._systems.values():
            if reconciler.single_owner:
                reconciler.announce(reconciler.claims())


def _has_gap(change: Change) -> bool:
    """Return whether a peer could have acquired and released a data point in missed records.

    That takes three record versions: taking, releasing and dropped. A restart is not a gap, because
    the new run claims everything that the previous one may have held.
    """
    record = change.record
    before = change.record_before
    if record is None or before is None or record.boot != before.boot:
        return False
    return record.version - before.version >= 3
