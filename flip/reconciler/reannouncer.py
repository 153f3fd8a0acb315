"""R6: who keeps a data point that another node held, too, has the last word to the neighbours."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

from twisted.internet.interfaces import IReactorTime

from flip.config import Config
from flip.membership.detector import rotation
from flip.membership.roster import Change
from flip.reconciler.cluster_view import ClusterView, Point
from flip.reconciler.system import SystemReconciler
from flip.wire.claims import Phase


class Reannouncer:
    """Has `alive` run again for what this node keeps, when somebody else held it or may have.

    :param systems: this node's systems, by name.
    :param answered: when the last ping that a member answered had been sent.
    """

    def __init__(
        self,
        systems: Mapping[str, SystemReconciler],
        cluster_view: ClusterView,
        clock: IReactorTime,
        answered: Mapping[str, float],
        config: Config,
    ) -> None:
        self._systems = systems
        self._cluster_view = cluster_view
        self._clock = clock
        self._answered = answered
        # In order, like all that starts hooks; and whether the other one may have let go already.
        self._conflicts: dict[Point, bool] = {}
        self.switch(config)

    def switch(self, config: Config) -> None:
        """Go by another configuration."""
        # Where both sides of a partition take over, who comes back may have served anything, even
        # if it claims nothing any more.
        self._two_sided = config.two_sided
        self._rotation = rotation(config)
        self._conflicts = {
            (name, datum): unheard
            for (name, datum), unheard in self._conflicts.items()
            if name in self._systems and datum in self._systems[name].points
        }

    def heed(self, change: Change, touched: Iterable[Point]) -> None:
        """Another member changed.

        :param touched: the data points whose claims by it changed.
        """
        back = change.state.present and not change.state_before.present
        if back and self._two_sided:
            self.repeat()
        elif _has_gap(change):
            self._doubt(change.member, back=back)
        claims = change.claims
        if claims is None:
            return
        points = dict.fromkeys(touched)
        if back:
            # It is back: what it claims it may have held all the time.
            points |= {(name, datum): None for name in claims for datum in claims[name]}
        for name, datum in points:
            reconciler = self._systems.get(name)
            if reconciler is None or not reconciler.single_owner:
                continue
            phase = claims.get(name, {}).get(datum)
            if phase is None:  # it let go
                reconciler.announce((datum,))
            elif phase is Phase.HELD:
                self._conflicts.setdefault((name, datum), False)

    def _doubt(self, member: str, *, back: bool) -> None:
        """A member that was not heard may have taken what this node has taken meanwhile.

        And it may have let go of it, when it heard of this node's claim or knew that it was alone:
        so it does not claim it any more now. What was claimed here when it last answered it knew.
        """
        answered = self._answered.get(member, math.inf)
        if not back and self._clock.seconds() - answered <= self._rotation:
            return  # it answers in its turn: a packet has overtaken others
        for name, reconciler in self._systems.items():
            if reconciler.single_owner:
                taken = [one for one, held in reconciler.holdings.items() if held.taken > answered]
                self._conflicts |= {(name, datum): True for datum in taken}
                reconciler.mark(taken)  # so that there is a turn to speak in

    def speak(self) -> None:
        """Announce what others hold too and this node keeps, once a plan with them is made.

        By the plan that still waits for its `delay` the loser would keep it: its
        announcement would draw the neighbours away from the winner.
        """
        for (name, datum), unheard in list(self._conflicts.items()):
            system = self._systems[name]
            if not system.division.waiting:
                del self._conflicts[name, datum]
                if datum in system.wanted:
                    holders = self._cluster_view.claims(name, datum).values()
                    if unheard or Phase.HELD in holders:
                        system.announce((datum,))

    def repeat(self) -> None:
        """Announce all that is held again, as soon as this node is in touch and keeps it."""
        for reconciler in self._systems.values():
            if reconciler.single_owner:
                reconciler.announce(reconciler.claims())


def _has_gap(change: Change) -> bool:
    """Whether a member may have taken something, and let go of it, in what was not heard of it.

    Each of these is told: that it takes it, that it lets go, and that it is gone. A new life claims
    whatever an earlier one may have had.
    """
    record, before = change.record, change.record_before
    if record is None or before is None or record.boot != before.boot:
        return False
    return record.version - before.version >= 3
