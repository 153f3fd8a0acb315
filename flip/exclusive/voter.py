"""A voter: to which claim it has granted each data point, and who else waits for it.

Pure: what happened and when come in as arguments, answers go out as values. The
rules have their names (E1 to E9) from docs/internals/leases.md.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from flip.config import Config
from flip.exclusive.lease import LeaseTerms, Point, claims_hash, kept, voters_hash
from flip.journal.grant_store import Grant
from flip.wire.messages import ClaimNumber, GrantRenewal, GrantRequest, Numbered


class Grants(Protocol):
    """Where a voter keeps its grants over its own end."""

    @property
    def doubtful(self) -> Collection[Point]:
        """Where disk and memory may differ, since a write failed."""

    def grants(self) -> Mapping[Point, Grant]:
        """All of them."""

    def revoke(self, points: Iterable[Point]) -> None:
        """These are granted to nobody."""


@dataclass(slots=True)
class Reply:
    """What a voter says because of one message.

    :ivar granted: what the claimant has and keeps.
    :ivar refused: the data points, each with the greatest number seen of the claimant.
    :ivar queries: by the owner of a grant that is in the way, what to ask it about (E7).
    :ivar awards: what the claimant gets.
    """

    granted: list[tuple[str, ClaimNumber]] = field(default_factory=list)
    refused: list[tuple[str, ClaimNumber]] = field(default_factory=list)
    queries: dict[str, list[tuple[str, ClaimNumber]]] = field(default_factory=dict)
    awards: list[PendingGrant] = field(default_factory=list)


class PendingGrant(NamedTuple):
    """A new grant, as the answer to a question: nobody may hear of it before it is on disk (E1)."""

    point: Point
    grant: Grant
    nonce: int


@dataclass(frozen=True, slots=True)
class _Waiting:
    """A request that may still be granted, until `until`."""

    number: ClaimNumber
    lease: int
    nonce: int
    until: float


@dataclass(slots=True)
class _History:
    """What a voter knows of one member's claims to one data point.

    `seen` is the greatest number, `over` the greatest that was released.
    """

    seen: ClaimNumber
    over: ClaimNumber


@dataclass(slots=True)
class _Sum:
    """All that one member has, while nothing is granted or released.

    :ivar renewed: when that was answered last, unless each data point has it noted.
    """

    hash: bytes
    points: list[Point]
    renewed: float | None = None


NONE = ClaimNumber(0, 0)  # lies under every claim


class Voter:
    """Grants the data points of the systems that it has a vote in.

    :param patience: seconds for which a refused request is remembered.
    :param now: when this process started; what is on its disk counts as answered then (E4).
    :param barred: returns whether this node has no vote, whatever its configuration says.
    :param silent_until: when it may speak: at once, or after everything that an
        earlier life may have granted, and this one cannot know of, has run out.
    """

    def __init__(
        self,
        config: Config,
        store: Grants,
        *,
        patience: float,
        now: float,
        silent_until: float,
        barred: Callable[[], bool] = lambda: False,
    ) -> None:
        self.barred = barred
        self._store = store
        self._sums: dict[tuple[str, str, int], _Sum] = {}  # by member, system and lease
        self.switch(config, patience, silent_until)
        self._answered = dict.fromkeys(store.grants(), now)
        self._histories: dict[tuple[Point, str], _History] = {}
        self._waiting: dict[Point, dict[str, _Waiting]] = {}
        self._awarded: dict[Point, PendingGrant] = {}  # not on disk yet

    def switch(self, config: Config, patience: float, silent_until: float) -> None:
        """Go by another configuration; what is granted stays so until it is over."""
        self._silent_until = silent_until
        self._forget_sums()
        self._patience = patience
        self._claimants: dict[str, frozenset[str]] = {}
        self._data: dict[str, frozenset[str]] = {}
        self._hashes: dict[str, bytes] = {}
        self._leases: dict[str, int] = {}
        for name, system in config.systems.items():
            if config.id in system.voters:
                self._claimants[name] = frozenset(config.servers_of(name))
                self._data[name] = frozenset(system.data) - system.fenced
                self._hashes[name] = voters_hash(system.voters)
                self._leases[name] = LeaseTerms.of(system).asked_for()

    @property
    def systems(self) -> Iterable[str]:
        """Those that this node has a vote in."""
        return self._data.keys()

    def granted(self) -> dict[Point, tuple[Grant, float]]:
        """What is granted to whom, and when that was last answered."""
        return {
            point: (grant, self._last_answer(point))
            for point, grant in self._store.grants().items()
            if point[1] in self._data.get(point[0], ()) and point not in self._awarded
        }

    def _is_silent(self, now: float) -> bool:
        return now < self._silent_until or self.barred()

    def objection(self, request: GrantRequest | GrantRenewal) -> str | None:
        """Why a request is not answered: it goes by another configuration than this node (E9).

        A lease that is longer than this node's own is as bad as other voters: should this
        node lose its disk, it would be silent for its own lease only (E4).
        """
        name = request.system
        if name not in self._hashes:
            return None
        if request.voters != self._hashes[name]:
            return "goes by another list of voters"
        if request.lease > self._leases[name]:
            return f"asks for a longer lease ({request.lease} ms)"
        return None

    def request(self, sender: str, request: GrantRequest, now: float) -> Reply | None:
        """Grant, go on granting, or refuse; None is silence."""
        name = request.system
        if self._is_silent(now) or sender not in self._claimants.get(name, ()):
            return None
        if self.objection(request) is not None:
            return None
        reply = Reply()
        for datum, number in request.points:
            point = name, datum
            if datum not in self._data[name] or point in self._store.doubtful:
                continue
            history = self._heard(point, sender, number)
            grant = self._store.grants().get(point)
            award = PendingGrant(point, Grant(sender, number, request.lease), request.nonce)
            if number < history.seen or number <= history.over:
                reply.refused.append((datum, history.seen))
            elif grant is not None and (grant.node, grant.number) == (sender, number):
                if grant.lease < request.lease:
                    reply.awards.append(award)
                elif point in self._awarded:  # the answer will be as young as this question
                    self._awarded[point] = self._awarded[point]._replace(nonce=request.nonce)
                else:
                    self._answered[point] = now
                    reply.granted.append((datum, number))
            elif grant is None or self._is_over(point, grant, now):
                reply.awards.append(award)
            else:
                reply.refused.append((datum, history.seen))
                reply.queries.setdefault(grant.node, []).append((datum, grant.number))
                self._waiting.setdefault(point, {})[sender] = _Waiting(
                    number, request.lease, request.nonce, now + self._patience
                )
        self._award(reply.awards)
        return reply

    def renew(self, sender: str, renewal: GrantRenewal, now: float) -> bool | None:
        """Go on granting all that the sender has; whether that is what it names.

        None is silence.
        """
        name = renewal.system
        if self._is_silent(now) or sender not in self._claimants.get(name, ()):
            return None
        if self.objection(renewal) is not None:
            return None
        key = sender, name, renewal.lease
        if key not in self._sums:
            claims = dict(self._claims(*key))
            self._sums[key] = _Sum(claims_hash(claims), [(name, datum) for datum in claims])
        if self._sums[key].hash != renewal.points or self._store.doubtful:
            return False
        self._sums[key].renewed = now
        return True

    def _claims(self, node: str, system: str, lease: int) -> Iterator[Numbered]:
        """What `request` would go on granting without another word."""
        for point, grant in self._store.grants().items():
            name, datum = point
            if name != system or grant.node != node or grant.lease < lease:
                continue
            if datum not in self._data[name] or point in self._awarded:
                continue
            history = self._histories.get((point, node))
            if history is None or history.over < grant.number == history.seen:
                yield datum, grant.number

    def _forget_sums(self) -> None:
        self._note_renewals()
        self._sums.clear()

    def _note_renewals(self) -> None:
        for one in self._sums.values():
            if one.renewed is not None:
                for point in one.points:
                    self._answered[point] = max(one.renewed, self._answered[point])
                one.renewed = None

    def release(
        self, sender: str, system: str, points: Iterable[Numbered], now: float
    ) -> list[PendingGrant]:
        """These claims of the sender, and all before them, are over; who waited gets them."""
        freed = []
        for datum, number in points:
            if datum not in self._data.get(system, ()) or sender not in self._claimants[system]:
                continue
            point = system, datum
            history = self._heard(point, sender, number)
            history.over = max(history.over, number)
            grant = self._store.grants().get(point)
            if grant is not None and grant.node == sender and grant.number <= number:
                freed.append(point)
                self._awarded.pop(point, None)
        if freed:
            self._store.revoke(freed)
        return self._serve_waiting(freed, now)

    def expire(self, now: float) -> list[PendingGrant]:
        """Grants may have run out: who waited for them gets them."""
        return self._serve_waiting(list(self._waiting), now)

    def next_expiry(self, points: Iterable[Point] | None = None) -> float | None:
        """When `expire` may have something to do about these, or about any; None if never."""
        grants = self._store.grants()
        wanted = self._waiting if points is None else filter(self._waiting.__contains__, points)
        awaited = (one for one in wanted if one in grants and one not in self._awarded)
        return min((self._until(point, grants[point]) for point in awaited), default=None)

    def settle(self, awards: Iterable[PendingGrant], now: float) -> list[PendingGrant]:
        """The disk has answered about these; returns those that are still wanted.

        Their leases begin now, also of what is not sure to be there: it may be.
        """
        wanted = []
        self._forget_sums()
        for award in awards:
            latest = self._awarded.get(award.point)
            if latest is not None and latest.grant == award.grant:
                del self._awarded[award.point]
                self._answered[award.point] = now
                wanted.append(latest)
        return wanted

    def _award(self, awards: Iterable[PendingGrant]) -> None:
        self._forget_sums()
        self._awarded.update((award.point, award) for award in awards)

    def _serve_waiting(self, points: Iterable[Point], now: float) -> list[PendingGrant]:
        if self._is_silent(now):
            return []
        awards = []
        for point in points:
            waiting = self._waiting.get(point, {})
            for node in [node for node, one in waiting.items() if now > one.until]:
                del waiting[node]
            grant = self._store.grants().get(point)
            free = grant is None or self._is_over(point, grant, now)
            if free and point not in self._store.doubtful:
                for node, one in list(waiting.items()):
                    del waiting[node]
                    history = self._histories[point, node]
                    if one.number >= history.seen and one.number > history.over:
                        awards.append(
                            PendingGrant(point, Grant(node, one.number, one.lease), one.nonce)
                        )
                        break
            if not waiting:
                self._waiting.pop(point, None)
        self._award(awards)
        return awards

    def _heard(self, point: Point, node: str, number: ClaimNumber) -> _History:
        history = self._histories.setdefault((point, node), _History(NONE, NONE))
        history.seen = max(history.seen, number)
        self._forget_sums()
        return history

    def _is_over(self, point: Point, grant: Grant, now: float) -> bool:
        return point not in self._awarded and now >= self._until(point, grant)

    def _until(self, point: Point, grant: Grant) -> float:
        return self._last_answer(point) + kept(grant.lease / 1000)

    def _last_answer(self, point: Point) -> float:
        self._note_renewals()
        return self._answered[point]
