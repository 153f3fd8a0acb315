"""One system's division of its data, renewed as servers come and go."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.allocation.preferences import wishes
from flip.allocation.topology import TOPOLOGIES
from flip.config import Config
from flip.log import LISTED, Logger
from flip.reconciler.cluster_view import Candidates, ClusterView, PlacementMode, stays_with
from flip.reconciler.hook_queue import PassScheduler
from flip.reconciler.resource_table import ResourceTable
from flip.wire.eligibility import EligibilityState

NOBODY = "nobody"

_log = Logger()


class SystemPlacement:
    """Who should hold what of one system, by this node's view.

    :param resource_table: what this node claims of the system.
    :ivar owners: by data point; empty where each server stands alone.
    :ivar wanted: what this node should hold.
    :ivar deputed: what it serves as well, as long as nobody does.
    :ivar candidates: among whom the data is divided now.
    """

    def __init__(
        self,
        config: Config,
        resource_table: ResourceTable,
        clock: IReactorTime,
        turn: PassScheduler,
        cluster_view: ClusterView,
    ) -> None:
        self.owners: dict[str, str] = {}
        self.wanted: frozenset[str] = frozenset()
        self.deputed: frozenset[str] = frozenset()
        self.candidates = Candidates(frozenset())
        self._me = config.id
        self._resource_table = resource_table
        self._clock = clock
        self._turn = turn
        self._cluster_view = cluster_view
        self._eligible: frozenset[str] | None = None
        self._stayed = False  # the last plan was no division among these
        self._late: IDelayedCall | None = None
        self._due = False  # its `delay` is over
        self._able: frozenset[str] | None = None  # to take something, when that was last looked at
        self._go_by(config)

    def _go_by(self, config: Config) -> None:
        self._system = self._resource_table.system
        self._servers = config.servers_of(self._system.name)
        self._topology = TOPOLOGIES[self._system.type]
        self._wishes = wishes(config, self._system.name)

    def switch(self, config: Config) -> None:
        """Go by another configuration, which the book does already: divide anew by it, at once."""
        before = self._system.type, self._system.data, self._servers, self._wishes
        self._go_by(config)
        if (self._system.type, self._system.data, self._servers, self._wishes) != before:
            self.stop()
            self._eligible = self._able = None
            if not self._topology.single_owner:
                self.owners = {}

    @property
    def waiting(self) -> bool:
        """Whether a newer division waits for its `delay`."""
        return self._late is not None

    @property
    def without_me(self) -> bool:
        """Whether this node may be given data, and the next division will be the first to do so."""
        before = self._eligible
        return before is not None and self._me in self.candidates.servers - before

    def update(self) -> list[str]:
        """Divide anew where that is needed; returns the data points that this concerns."""
        owners, wanted, deputed = self.owners, self.wanted, self.deputed
        self.candidates = self._cluster_view.candidates(self._system.name)
        if not self._topology.single_owner:
            self._divide_by_itself()
        elif self.candidates.way is PlacementMode.STAY:
            self._stay()
        else:
            self._follow(self.candidates.servers)
        self._stand_in(anew=self.owners is not owners)
        if self.owners is owners and self.wanted is wanted and self.deputed is deputed:
            return []
        mine = (self.wanted ^ wanted) | (self.deputed ^ deputed)
        now, then = self.owners.get, owners.get
        return [one for one in self._system.data if one in mine or now(one) != then(one)]

    def inherited(self, member: str) -> list[str]:
        """What this node would get if a member that has it now were down."""
        if not self._topology.single_owner or member not in self.candidates.servers:
            return []
        dealt = self.deal(self.candidates.servers - {member})
        return [
            datum
            for datum, owner in self.owners.items()
            if owner == member and dealt.get(datum) == self._me
        ]

    def stop(self) -> None:
        """Forget a division that is due later."""
        if self._late is not None:
            self._late.cancel()
        self._late, self._due = None, False

    def _follow(self, eligible: frozenset[str]) -> None:
        """Divide among these: at once when a server is gone, after `delay` when one came back.

        Several that come back within `delay` are one plan; what is gone leaves
        data without an owner, and that does not wait. Who came back a moment ago
        is left out of that plan: others may not know of it yet, and two plans
        name two owners. Who has to make room for a better one is not gone.
        """
        if self._eligible is None or self._due:
            self._divide(eligible)
            return
        gone = self._eligible - eligible
        if gone and not gone <= self._cluster_view.spare(self._system.name):
            self._divide(self._eligible & eligible or eligible)
        if eligible == self._eligible and not self._stayed:
            self.stop()
        elif self._late is None:
            self._late = self._clock.callLater(self._system.delay, self._delayed)

    def _delayed(self) -> None:
        self._late, self._due = None, True
        self._turn.ask()

    def _divide(self, eligible: frozenset[str]) -> None:
        self.stop()
        self._eligible, self._stayed = eligible, False
        self._assign(self.deal(eligible))

    def deal(self, eligible: frozenset[str]) -> dict[str, str]:
        """Who would own what among these servers."""
        division = self._topology.divide(self._system.data, self._servers, eligible, self._wishes)
        return {datum: server for server, data in division.items() for datum in data}

    def _stay(self) -> None:
        """No server is fit: everything stays with whoever has it."""
        self.stop()
        self._eligible, self._stayed = self.candidates.servers, True
        name, mine = self._system.name, self._resource_table.claims()
        standings = self._cluster_view.standings(name)
        dealt = self.deal(
            frozenset(id for id, word in standings.items() if word is EligibilityState.UNFIT)
        )
        owners = {}
        for datum in self._system.data:
            claims = dict(self._cluster_view.claimants(name, datum))
            if datum in mine:
                claims[self._me] = mine[datum]
            owner = stays_with(claims, standings, self._servers) or dealt.get(datum)
            if owner is not None:
                owners[datum] = owner
        if owners != self.owners:
            self._assign(owners)

    def _divide_by_itself(self) -> None:
        """Each server stands alone: it has everything, unless it must have nothing.

        That its hooks failed, or that it flaps, is no reason for others to take what they
        have themselves.
        """
        name, data = self._system.name, frozenset(self._system.data)
        word = self._cluster_view.standings(name).get(self._me, EligibilityState.FIT)
        if word in (EligibilityState.FIT, EligibilityState.FAILING):
            own = data
        elif self.candidates.way is PlacementMode.STAY:
            mine = self._resource_table.claims()
            own = frozenset(
                datum
                for datum in data
                if datum in mine or not self._cluster_view.claims(name, datum)
            )
        else:
            own = data if self._me in self.candidates.servers else frozenset()
        if own != self.wanted:
            self.wanted = own

    def _assign(self, owners: dict[str, str]) -> None:
        before, self.owners = self.owners, owners
        self._report(before)
        self.wanted = frozenset(datum for datum, owner in owners.items() if owner == self._me)

    def _stand_in(self, *, anew: bool) -> None:
        """R7: serve in the meantime what is due to members with an earlier configuration.

        Such a member takes nothing until it is restarted. While somebody has the data point
        that is no matter: it is kept for the heir. Where nobody has it, the members that plan
        divide it among themselves, and hand it over when the heir can take it.
        """
        able = self.candidates.servers - self._cluster_view.behind()
        if able == self._able and not anew:
            return
        self._able = able
        waiting = {datum for datum, owner in self.owners.items() if owner not in able}
        dealt = self.deal(able) if able and waiting else {}
        self.deputed = frozenset(datum for datum in waiting if dealt.get(datum) == self._me)

    def _report(self, before: Mapping[str, str]) -> None:
        now, then = self.owners.get, before.get
        moving = [datum for datum in self._system.data if now(datum) != then(datum)]
        if len(moving) > LISTED:
            ways = Counter((then(datum), now(datum)) for datum in moving)
            listed = [
                f"{count} from {source or NOBODY} to {target or NOBODY}"
                for (source, target), count in ways.most_common(LISTED)
            ]
            _log.info(
                "{system}: {count} of {all} data points move: {ways}",
                system=self._system.name,
                count=len(moving),
                all=len(self._system.data),
                ways=", ".join(listed) + (", ..." if len(ways) > LISTED else ""),
            )
            return
        for datum in moving:
            _log.info(
                "{system}: {datum} belongs to {target} now (before: {source})",
                system=self._system.name,
                datum=datum,
                target=now(datum) or NOBODY,
                source=before.get(datum, NOBODY),
            )
