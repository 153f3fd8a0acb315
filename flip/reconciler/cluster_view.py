"""What this node's view of the cluster means for its systems.

Who is eligible, who claims what, and whose configuration plans: read from the
roster and kept as indexes, so that one changed record costs what changed in it.
"""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from flip.config import Config
from flip.config.declarations import ONE_OWNER
from flip.membership.roster import NO_CLAIMS, Change, Claims, Roster
from flip.wire.claims import Phase, differing
from flip.wire.eligibility import EligibilityState, standing
from flip.wire.messages import Record, Status

Point = tuple[str, str]  # system, datum
SERVING = (Phase.TAKING, Phase.HELD)
Obstacle = Callable[[str, str], str | None]
STRENGTH = (Phase.TAKING, Phase.UNSURE, Phase.RELEASING, Phase.HELD)  # the last is in the way most


def rank(record: Record) -> tuple[int, bytes]:
    """Which configuration plans: the higher version, and of equal ones the greater digest."""
    return record.config_version, record.config_digest


class RivalClaims(NamedTuple):
    """What the claims of other members mean for a data point; see `decision.Situation`."""

    contested: bool
    blocked: bool
    served: bool
    outranked: bool
    outranking: bool
    first: bool
    vacant: bool


NO_RIVALS = RivalClaims(False, False, False, False, outranking=True, first=True, vacant=True)
HINDERED = RivalClaims(True, True, False, False, outranking=False, first=True, vacant=False)


class ClusterView:
    """The roster, as the keeper needs to see it.

    :param reachable: by member, whether it answered this node's last probe of it.
    :ivar divided: whether members differ for longer than a change takes that all agree on.
    """

    def __init__(self, config: Config, roster: Roster, reachable: Mapping[str, bool]) -> None:
        self.divided = False
        self._roster = roster
        self._reachable = reachable
        self._claimants: defaultdict[Point, dict[str, Phase]] = defaultdict(dict)
        # A member not yet heard of in this life may hold anything (R2).
        self._unknown = set(roster.others)
        self._newcomers: set[str] = set()  # but of these, which a change has added, it is known
        self._obstacles: list[tuple[Obstacle, Callable[[str], bool], bool]] = []
        self._go_by(config)

    def _go_by(self, config: Config) -> None:
        self.own_rank = config.config_version, config.digest
        self._config = config
        self._servers = {name: config.servers_of(name) for name in config.systems}
        # Others may run a configuration in which a member of a group stands alone.
        self._members = {
            (name, point.id): [member for member in point.members if member != point.id]
            for name, system in config.systems.items()
            for point in system.special.values()
        }
        self._group = {
            (name, member): (name, id)
            for (name, id), rest in self._members.items()
            for member in rest
        }
        self._grouped = {name for name, _ in self._group}
        self._standings: dict[str, Mapping[str, EligibilityState]] = {}  # until one of them changes
        self._candidates: dict[str, Candidates] = {}  # of the same standings
        self._followers: dict[str, frozenset[str]] = {}  # until a member's configuration changes
        self._wildcards: dict[str, dict[str, Phase | None]] = {}  # until any member changes
        # None: to be computed. They are asked for each data point, or each turn.
        self._planning: bool | None = None
        self._differing: list[str] | None = None

    def switch(self, config: Config) -> list[Point]:
        """Go by another configuration, as the roster does.

        A server that it adds holds nothing, and is given nothing before it is heard of.

        :returns: what servers claimed that are none any more: they cannot say that they let go.
        """
        listed = config.servers.keys()
        strangers = self._newcomers | (listed - self._config.servers.keys())
        self._newcomers = {id for id in strangers & listed if self._roster[id].record is None}
        self._unknown &= listed
        gone = self._config.servers.keys() - listed
        left = self._forget(gone) if gone else []
        self._go_by(config)
        return left

    def _forget(self, gone: Set[str]) -> list[Point]:
        left = []
        for point, claimants in list(self._claimants.items()):
            if not claimants.keys().isdisjoint(gone):
                left.append(point)
                for id in claimants.keys() & gone:
                    del claimants[id]
                if not claimants:
                    del self._claimants[point]
        return left

    def hinder(
        self, obstacle: Obstacle, concerns: Callable[[str], bool], *, always: bool = False
    ) -> None:
        """Ask `obstacle`, too, why a data point, given its system, must not be taken yet.

        :param concerns: whether it may have anything to say of a system just now.
        :param always: also where every server has every data point, so that what others have
            is in nobody's way.
        """
        self._obstacles.append((obstacle, concerns, always))

    def uniform(self, system: str) -> bool:
        """Whether its data points have the same `rivals` where they have the same `claimants`."""
        hindered = any(concerns(system) for _, concerns, _ in self._obstacles)
        return not hindered and system not in self._grouped

    def obstacle(self, system: str, datum: str) -> str | None:
        """Why a data point that no present member claims must not be taken yet."""
        for obstacle, _, always in self._obstacles:
            if always or self._config.systems[system].type in ONE_OWNER:
                why = obstacle(system, datum)
                if why is not None:
                    return why
        return None

    def learn(self, change: Change) -> list[Point]:
        """Take in a change; returns the data points whose claims it touched."""
        self._planning = self._differing = None
        self._wildcards.clear()
        if _eligibility(change.record) != _eligibility(change.record_before) or (
            change.state is not change.state_before
        ):
            self._standings.clear()
            self._candidates.clear()
        if change.member == self._roster.me:
            return []
        if _rank(change.record) != _rank(change.record_before):
            self._followers.clear()
        if change.record is not None and change.member in self._newcomers:
            self._newcomers.remove(change.member)
            self._standings.clear()
            self._candidates.clear()
        if change.claims is None and change.member not in self._newcomers:
            self._unknown.add(change.member)
        else:
            self._unknown.discard(change.member)
        if change.claims is change.claims_before:
            return []
        touched = dict(_differing(change.claims_before or NO_CLAIMS, change.claims or NO_CLAIMS))
        for point, phase in touched.items():
            if phase is not None:
                self._claimants[point][change.member] = phase
            else:
                self._claimants[point].pop(change.member, None)
                if not self._claimants[point]:
                    del self._claimants[point]
        return [self._group.get(point, point) for point in touched]

    def standings(self, system: str) -> Mapping[str, EligibilityState]:
        """What the system's servers that are here to stay say of themselves."""
        found = self._standings.get(system)
        if found is None:
            found = self._standings[system] = {
                id: standing(self._roster[id].record, system)
                for id in self._servers[system]
                if self._roster.present(id) and not self._leaves(id) and id not in self._newcomers
            }
        return found

    def candidates(self, system: str) -> Candidates:
        """Who may be given data of a system."""
        found = self._candidates.get(system)
        if found is None:
            all_unfit = self._config.systems[system].all_unfit
            found = self._candidates[system] = candidates(self.standings(system), all_unfit)
        return found

    def alone(self, system: str) -> bool:
        """Whether no other member could take this system's data."""
        return not any(
            word < EligibilityState.FAILING
            for id, word in self.standings(system).items()
            if id != self._roster.me
        )

    def serving(self, system: str) -> frozenset[str]:
        """The other fit servers that serve anything of a system."""
        points = (claims for (name, _), claims in self._claimants.items() if name == system)
        serve = {id for claims in points for id, phase in claims.items() if phase in SERVING}
        return frozenset(serve & self.fit(system))

    def fit(self, system: str) -> frozenset[str]:
        """The other servers that say that they are fit, or of whom nothing else is known."""
        return frozenset(
            id
            for id, word in self.standings(system).items()
            if word is EligibilityState.FIT and id != self._roster.me
        )

    def spare(self, system: str) -> frozenset[str]:
        """The servers that could serve, were there not better ones."""
        standings = self.standings(system).items()
        return frozenset(id for id, word in standings if word < EligibilityState.FAILING)

    def claimants(self, system: str, datum: str) -> Mapping[str, Phase]:
        """Who else claims a data point, whatever became of them."""
        return self._claimants.get((system, datum), {})

    def claims(self, system: str, datum: str) -> dict[str, Phase | None]:
        """Which present others claim a data point; None is a member that may claim anything."""
        claimants, absent = self._claimants.get((system, datum), {}), self._roster.absent
        found: dict[str, Phase | None] = dict(claimants)
        if not claimants.keys().isdisjoint(absent):
            found = {id: phase for id, phase in claimants.items() if id not in absent}
        for member in self._members.get((system, datum), ()):
            for id, phase in self._claimants.get((system, member), {}).items():
                if self._roster.present(id):
                    found[id] = max(phase, found.get(id) or phase, key=STRENGTH.index)
        return found | self._silent(system) if self._unknown else found

    def _silent(self, system: str) -> dict[str, Phase | None]:
        """The present servers of a system that may claim anything."""
        found = self._wildcards.get(system)
        if found is None:
            unknown = self._unknown - self._roster.absent
            found = self._wildcards[system] = {
                id: None for id in self._servers[system] if id in unknown
            }
        return found

    def rivals(self, system: str, datum: str) -> RivalClaims:
        """What `claims` means, by phases and by whose configuration plans."""
        claims = self.claims(system, datum)
        if not claims:
            return self.hindrance(system, datum)
        hindered = self.obstacle(system, datum) is not None
        phases, mine = set(claims.values()), self.own_rank
        # What may be there, or is on its way out, is nothing to make room for.
        served = not phases.isdisjoint(SERVING)
        serving = [id for id, phase in claims.items() if phase in SERVING] if served else []
        # Who does not know what it has lets go of it for whoever wants it (R4).
        unsure = {id for id, phase in claims.items() if phase is Phase.UNSURE}
        lasting = claims.keys() - (unsure - self.candidates(system).servers)
        return RivalClaims(
            contested=True,
            blocked=hindered or phases != {Phase.TAKING},
            served=served,
            outranked=any((self.rank_of(id) or mine) > mine for id in serving),
            outranking=all((self.rank_of(id) or mine) < mine for id in lasting),
            first=claims.keys() <= self._later(system),
            vacant=not lasting,
        )

    def _later(self, system: str) -> frozenset[str]:
        """The others before whom this node goes, should both take the same at once."""
        found = self._followers.get(system)
        if found is None:
            places, me = self._servers[system], self._roster.me
            after = places[places.index(me) :] if me in places else ()
            ranks = {id: self.rank_of(id) for id in self._roster.others}
            found = self._followers[system] = frozenset(
                id
                for id, rank in ranks.items()
                if rank and (rank < self.own_rank or (rank == self.own_rank and id in after))
            )
        return found

    def contenders(self, system: str) -> list[str]:
        """The other servers of a system that are there and reached, and do not leave."""
        return [
            id
            for id in self._servers[system]
            if id != self._roster.me
            and self._reachable.get(id)
            and self._roster.present(id)
            and not self._leaves(id)
        ]

    def hindrance(self, system: str, datum: str) -> RivalClaims:
        """What is in the way of a data point that nobody else's claims concern."""
        return NO_RIVALS if self.obstacle(system, datum) is None else HINDERED

    def ready(self, id: str, system: str, datum: str) -> bool:
        """Whether a member can take a data point over now, or has it already.

        What its record says is not enough: a late datagram may bring back the
        word of a member that has died since (M6).
        """
        record = self._roster[id].record
        if record is None or not self._reachable.get(id):
            return False
        holds = self._claimants.get((system, datum), {}).get(id) is Phase.HELD
        if rank(record) < self.own_rank:
            return holds  # until it is restarted with this configuration it takes nothing (R7)
        word = standing(record, system)
        if word is EligibilityState.UNKNOWN:
            return holds  # until its health check has ended it takes nothing
        if (
            EligibilityState.FIT < word < EligibilityState.FAILING
            and id not in self.candidates(system).servers
        ):
            return holds  # it is drained, or waits, and a plan that names it is about to change
        return record.status == Status.ACTIVE or holds

    def rank_of(self, id: str) -> tuple[int, bytes] | None:
        """The rank of a member's configuration, None while it is unknown."""
        return _rank(self._roster[id].record)

    def differing(self) -> list[str]:
        """The present members that run another configuration."""
        if self._differing is None:
            self._differing = [
                member.id
                for member in self._roster
                if member.record is not None
                and member.record.config_digest != self._config.digest
                and self._roster.present(member.id)
            ]
        return self._differing

    def behind(self) -> frozenset[str]:
        """The present members whose configuration comes after this node's (R7).

        Those that take a revision a moment later than this one are none of them.
        """
        if self._config.revision and not self.divided:
            return frozenset()
        ranks = {id: self.rank_of(id) for id in self.differing()}
        return frozenset(id for id, rank in ranks.items() if rank and rank < self.own_rank)

    def planning(self) -> bool:
        """Whether no present member's configuration goes before this node's (R7)."""
        if self._planning is None:
            ranks = [self.rank_of(id) or self.own_rank for id in self.differing()]
            self._planning = max(ranks, default=self.own_rank) <= self.own_rank
        return self._planning

    def _leaves(self, id: str) -> bool:
        record = self._roster[id].record
        return record is not None and record.status == Status.LEAVING


def _rank(record: Record | None) -> tuple[int, bytes] | None:
    return rank(record) if record is not None else None


def _eligibility(record: Record | None) -> object:
    """What of a member's record `standings` depends on."""
    return (record.status, record.ineligible, record.standings) if record is not None else None


def _differing(before: Claims, after: Claims) -> Iterator[tuple[Point, Phase | None]]:
    """The data points whose phase changed, with the new one; None where it is claimed no more."""
    for system in {**before, **after}:
        old, new = before.get(system, {}), after.get(system, {})
        for datum in differing(old, new):
            yield (system, datum), new.get(datum)


class PlacementMode(enum.Enum):
    """What becomes of a system's data."""

    DIVIDE = "divide"
    STAY = "stay"  # with whoever has it; what nobody has is divided
    RELEASE = "release"


class Candidates(NamedTuple):
    """The outcome.

    :ivar servers: who may be given data; while there is nobody, what is held stays held.
    :ivar nobody_fit: whether all of them have said that they cannot serve.
    """

    servers: frozenset[str]
    way: PlacementMode = PlacementMode.DIVIDE
    nobody_fit: bool = False


def candidates(standings: Mapping[str, EligibilityState], all_unfit: str) -> Candidates:
    """Choose among the servers that are present and do not leave.

    The fit ones; else those that would be, if they had not been away or drained. A broken
    node must not be a black hole, and a cluster of broken nodes must not stop trying: when
    all have failed, all may try again. When health checks or links are the reason, moving
    the data helps nobody, and `all_unfit` says what is done.
    """
    for best in (EligibilityState.FIT, EligibilityState.RETURNED, EligibilityState.DRAINED):
        servers = frozenset(id for id, word in standings.items() if word is best)
        if servers:
            return Candidates(servers)
    if not standings or EligibilityState.UNKNOWN in standings.values():
        return Candidates(frozenset())  # it will be known as soon as a check can end
    everybody = frozenset(standings)
    if EligibilityState.UNFIT not in standings.values():
        return Candidates(everybody, nobody_fit=True)
    if all_unfit == "release":
        return Candidates(frozenset(), PlacementMode.RELEASE, nobody_fit=True)
    return Candidates(everybody, PlacementMode(all_unfit), nobody_fit=True)


def stays_with(
    claims: Mapping[str, Phase], standings: Mapping[str, EligibilityState], servers: Sequence[str]
) -> str | None:
    """Who goes on with a data point while no server is fit; None: nobody has it.

    A function of what is gossiped, so that all nodes agree as soon as they have heard the
    same; until then break before make (R2) keeps two that do not from serving the same.
    Who serves it comes first, then who is taking it, then who had it. Of one whose
    `alive` fails only what it serves counts: it must not keep the others from trying.

    :param claims: of whoever claims it, by server.
    :param servers: the system's, in order.
    """
    found = [
        (_NEARNESS[claims[id]], place)
        for place, id in enumerate(servers)
        if id in claims
        and id in standings
        and (claims[id] is Phase.HELD or standings[id] is not EligibilityState.FAILING)
    ]
    return servers[min(found)[1]] if found else None


_NEARNESS = {Phase.HELD: 0, Phase.TAKING: 1, Phase.RELEASING: 2, Phase.UNSURE: 3}
