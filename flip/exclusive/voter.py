"""The lease voter's state machine: the grant for each data point, and the waiting claimants.

It does no network I/O: events and the time are arguments, and responses are return values. Rules E1
to E9 are defined in docs/internals/leases.md.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from flip.config import Config, System
from flip.exclusive.lease import LeaseTerms, Point, claims_hash, kept, voters_hash
from flip.journal.grant_store import Grant
from flip.wire.messages import ClaimNumber, GrantRenewal, GrantRequest, Numbered


class Grants(Protocol):
    """Durable storage for a voter's grants."""

    @property
    def doubtful(self) -> Collection[Point]:
        """The data points for which disk and memory may differ after a failed write."""

    def grants(self) -> Mapping[Point, Grant]:
        """Return all grants."""

    def revoke(self, points: Iterable[Point]) -> None:
        """Remove the grants for these data points."""

    def shorten(self, points: Iterable[Point], lease: int) -> None:
        """Lower the lease of these grants, in milliseconds; the disk may follow later."""


@dataclass(slots=True)
class Reply:
    """A voter's response to one request.

    :ivar granted: the claimant's existing grants that were renewed.
    :ivar refused: the refused data points, each with the claimant's greatest number seen.
    :ivar queries: per holder of a conflicting grant, the claims to query it about (E7).
    :ivar awards: the claimant's new grants, which must be persisted first.
    """

    granted: list[tuple[str, ClaimNumber]] = field(default_factory=list)
    refused: list[tuple[str, ClaimNumber]] = field(default_factory=list)
    queries: dict[str, list[tuple[str, ClaimNumber]]] = field(default_factory=dict)
    awards: list[PendingGrant] = field(default_factory=list)


class PendingGrant(NamedTuple):
    """A new grant and its request's nonce; it must not be sent before it is on disk (E1)."""

    point: Point
    grant: Grant
    nonce: int


@dataclass(frozen=True, slots=True)
class _Waiting:
    """A refused request that may still be granted until `until`."""

    number: ClaimNumber
    lease: int
    nonce: int
    until: float


@dataclass(slots=True)
class _History:
    """A voter's history of one node's claims to one data point.

    `seen` is the greatest claim number seen, and `over` the greatest released.
    """

    seen: ClaimNumber
    over: ClaimNumber


@dataclass(slots=True)
class _GrantDigest:
    """A cached digest of one holder's grants, valid until a grant or release changes them.

    :ivar lease: the requested lease, in milliseconds.
    :ivar longer: those of `points` whose stored lease is longer.
    :ivar renewed: the time of the last renewal, or None once it is copied to each data point.
    """

    hash: bytes
    points: list[Point]
    lease: int
    longer: list[Point]
    renewed: float | None = None


class _Fenced(NamedTuple):
    """The claims that a fenced system allows, and the hash of its voters."""

    data: frozenset[str]
    claimants: frozenset[str]
    voters: bytes


class _Outgoing(NamedTuple):
    """A claim of a fenced system that a change has ended, and the hash of that system's voters."""

    node: str
    number: ClaimNumber
    voters: bytes


NONE = ClaimNumber(0, 0)  # lower than every real claim number


class Voter:
    """Grants leases on the data points of the systems for which this node is a voter.

    :param timeout: seconds for which a refused request is remembered.
    :param now: the start time of this process; stored grants count as renewed then (E4).
    :param barred: returns whether this node is barred from voting, regardless of configuration.
    :param hold_down_until: the end of the hold-down, by which any unknown grants of an earlier run
        have expired.
    :param unleased: returns the peers that may be serving a data point without a lease.
    """

    def __init__(
        self,
        config: Config,
        store: Grants,
        *,
        timeout: float,
        now: float,
        hold_down_until: float,
        barred: Callable[[], bool] = lambda: False,
        unleased: Callable[[Point], Collection[str]] = lambda point: (),
    ) -> None:
        self.barred = barred
        self._unleased = unleased
        self._store = store
        self._digests: dict[tuple[str, str, int], _GrantDigest] = {}  # by holder, system and lease
        self._fenced: dict[str, _Fenced] = {}
        self._outgoing: dict[Point, _Outgoing] = {}
        self.switch(config, timeout, hold_down_until)
        self._answered = dict.fromkeys(store.grants(), now)
        self._promised = {  # until when each grant must be kept (E3)
            point: now + kept(grant.lease / 1000) for point, grant in store.grants().items()
        }
        self._shortened: dict[str, float] = {}  # by system: when the `_shorten`ed promises end
        self._histories: dict[tuple[Point, str], _History] = {}
        self._waiting: dict[Point, dict[str, _Waiting]] = {}
        self._awarded: dict[Point, PendingGrant] = {}  # not on disk yet

    def switch(self, config: Config, timeout: float, hold_down_until: float) -> None:
        """Apply a new configuration; existing grants last until they are released or expire."""
        self._hold_down_until = hold_down_until
        self._drop_digests()
        self._timeout = timeout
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
        self._note_outgoing(config)

    def _note_outgoing(self, config: Config) -> None:
        """Remember the fenced claims that a new configuration ends.

        Their release may be slow, and the holder's host is reset unless they are still renewed.
        """
        before, self._fenced = self._fenced, {
            name: _Fenced(data, self._claimants[name], self._hashes[name])
            for name, data in self._data.items()
            if config.systems[name].fence is not None
        }  # fmt: skip

        def supported(systems: Mapping[str, _Fenced], point: Point, node: str) -> bool:
            system = systems.get(point[0])
            return system is not None and point[1] in system.data and node in system.claimants

        for point, grant in self._store.grants().items() if before else ():
            if supported(before, point, grant.node):
                self._outgoing[point] = _Outgoing(grant.node, grant.number, before[point[0]].voters)
        self._outgoing = {
            point: one
            for point, one in self._outgoing.items()
            if not supported(self._fenced, point, one.node)
        }

    def outgoing(self, now: float) -> list[Point]:
        """Return the data points whose grants are renewed only until they are released (E13).

        Such a grant is never revived after it has expired, or after a restart of this voter.
        """
        grants = self._store.grants()
        self._outgoing = {
            point: one
            for point, one in self._outgoing.items()
            if (grant := grants.get(point)) is not None and (grant.node, grant.number) == one[:2]
            if not self._is_over(point, now)
        }
        return [*self._outgoing]

    def prolonged(
        self, sender: str, request: GrantRequest | GrantRenewal, now: float
    ) -> set[Numbered]:
        """Return the `outgoing` claims that a request may renew, whatever the configuration."""
        if not self._outgoing or not self.outgoing(now):
            return set()
        name = request.system
        grants = self._store.grants()
        return {
            (point[1], one.number)
            for point, one in self._outgoing.items()
            if (point[0], one.node) == (name, sender)
            if request.voters == self._hashes.get(name, one.voters)
            if request.lease <= max(grants[point].lease, self._leases.get(name, 0))
        }

    def _admits(self, sender: str, request: GrantRequest | GrantRenewal) -> bool:
        known = sender in self._claimants.get(request.system, ())
        return known and self.objection(request) is None

    @property
    def systems(self) -> Iterable[str]:
        """The names of the systems for which this node is a voter."""
        return self._data.keys()

    def granted(self) -> dict[Point, tuple[Grant, float]]:
        """Return the grant of each data point, with the time of its last renewal."""
        return {
            point: (grant, self._last_answer(point))
            for point, grant in self._store.grants().items()
            if point[1] in self._data.get(point[0], ()) and point not in self._awarded
        }

    def expiry(self, point: Point) -> float:
        """Return the time until which a `granted` data point is promised, unless it is released."""
        self._note_renewals()
        return self._promised[point]

    def longer_lease_left(self, system: System, now: float) -> float:
        """Return the seconds for which a promise of more than a system's lease may still bind."""
        lease = LeaseTerms.of(system).asked_for()
        ends = [now, self._shortened.get(system.name, now)]
        for point, grant in self._store.grants().items():
            if point[0] == system.name and grant.lease > lease:
                is_pending = point in self._awarded
                ends.append(now + kept(grant.lease / 1000) if is_pending else self.expiry(point))
        return max(ends) - now

    def abstains(self, now: float) -> bool:
        """Return whether this voter ignores all requests (E4)."""
        return now < self._hold_down_until or self.barred()

    def objection(self, request: GrantRequest | GrantRenewal) -> str | None:
        """Return the configuration mismatch for which a request is ignored, or None (E9).

        A longer lease is as unsafe as a different voter list: if this node lost its disk, its
        hold-down would cover only its own configured lease (E4).
        """
        name = request.system
        if name not in self._hashes:
            return None
        if request.voters != self._hashes[name]:
            return "uses a different voter list"
        if request.lease > self._leases[name]:
            return f"requests a longer lease ({request.lease} ms)"
        return None

    def request(self, sender: str, request: GrantRequest, now: float) -> Reply | None:
        """Grant, renew or refuse each claim; return None if the request must be ignored."""
        name = request.system
        prolonged = self.prolonged(sender, request, now)
        admitted = self._admits(sender, request)
        if self.abstains(now) or not (admitted or prolonged):
            return None
        reply = Reply()
        for datum, number in request.points:
            point = name, datum
            known = (admitted and datum in self._data[name]) or (datum, number) in prolonged
            if not known or point in self._store.doubtful:
                continue
            history = self._heard(point, sender, number)
            grant = self._store.grants().get(point)
            award = PendingGrant(point, Grant(sender, number, request.lease), request.nonce)
            if number < history.seen or number <= history.over:
                reply.refused.append((datum, history.seen))
            elif grant is not None and (grant.node, grant.number) == (sender, number):
                if grant.lease < request.lease:
                    reply.awards.append(award)
                elif point in self._awarded:  # respond to the newest request
                    self._awarded[point] = self._awarded[point]._replace(nonce=request.nonce)
                else:
                    self._promise([point], request.lease, now)
                    if grant.lease > request.lease:
                        self._shorten(name, [point], request.lease, now)
                    reply.granted.append((datum, number))
            elif any(id != sender for id in self._unleased(point)):
                reply.refused.append((datum, history.seen))
            elif grant is None or self._is_over(point, now):
                reply.awards.append(award)
            else:
                reply.refused.append((datum, history.seen))
                reply.queries.setdefault(grant.node, []).append((datum, grant.number))
                self._waiting.setdefault(point, {})[sender] = _Waiting(
                    number, request.lease, request.nonce, now + self._timeout
                )
        self._award(reply.awards)
        return reply

    def renew(self, sender: str, renewal: GrantRenewal, now: float) -> bool | None:
        """Renew all of the sender's grants if their hash matches, and return whether it did.

        Return None if the request must be ignored.
        """
        name = renewal.system
        if self.abstains(now):
            return None
        if not self._admits(sender, renewal):  # a mismatch makes the sender name its claims
            return False if self.prolonged(sender, renewal, now) else None
        key = sender, name, renewal.lease
        if key not in self._digests:
            self._digests[key] = self._digest(*key)
        digest = self._digests[key]
        if digest.hash != renewal.points or self._store.doubtful:
            return False
        digest.renewed = now
        self._shorten(name, digest.longer, renewal.lease, now)
        return True

    def _digest(self, node: str, system: str, lease: int) -> _GrantDigest:
        claims = dict(self._claims(node, system, lease))
        points = [(system, datum) for datum in claims]
        grants = self._store.grants()
        longer = [point for point in points if grants[point].lease > lease]
        return _GrantDigest(claims_hash(claims), points, lease, longer)

    def _promise(self, points: Iterable[Point], lease: int, answered: float) -> None:
        """Record a renewal, which never ends an earlier promise sooner (E3)."""
        until = answered + kept(lease / 1000)
        for point in points:
            self._answered[point] = max(answered, self._answered[point])
            self._promised[point] = max(until, self._promised[point])

    def _shorten(self, system: str, points: Iterable[Point], lease: int, now: float) -> None:
        """Store a lower lease for the grants whose promises it would cover after a restart (E4)."""
        until = now + kept(lease / 1000)
        covered = [point for point in points if self.expiry(point) <= until]
        if covered:
            self._drop_digests()  # they would renew the longer lease without a write
            self._store.shorten(covered, lease)
            self._shortened[system] = max(until, self._shortened.get(system, until))

    def _claims(self, node: str, system: str, lease: int) -> Iterator[Numbered]:
        """Yield the claims of `node` that `request` would renew without a disk write."""
        for point, grant in self._store.grants().items():
            name, datum = point
            if name != system or grant.node != node or grant.lease < lease:
                continue
            if datum not in self._data[name] or point in self._awarded:
                continue
            history = self._histories.get((point, node))
            if history is None or history.over < grant.number == history.seen:
                yield datum, grant.number

    def _drop_digests(self) -> None:
        self._note_renewals()
        self._digests.clear()

    def _note_renewals(self) -> None:
        for digest in self._digests.values():
            if digest.renewed is not None:
                self._promise(digest.points, digest.lease, digest.renewed)
                digest.renewed = None

    def release(
        self, sender: str, system: str, points: Iterable[Numbered], now: float
    ) -> list[PendingGrant]:
        """Release the sender's claims up to these numbers; return grants for waiting claimants.

        A holder can end its grant even if a change has since taken the system from it, or has
        fenced the data point. Otherwise the next owner would wait for the lease to expire.
        """
        freed = []
        for datum, number in points:
            point = system, datum
            grant = self._store.grants().get(point)
            if grant is None and datum not in self._data.get(system, ()):
                continue
            history = self._heard(point, sender, number)
            history.over = max(history.over, number)
            if grant is not None and grant.node == sender and grant.number <= number:
                freed.append(point)
                self._awarded.pop(point, None)
        if freed:
            self._store.revoke(freed)
        return self._serve_waiting(freed, now)

    def expire(self, now: float) -> list[PendingGrant]:
        """Reassign expired grants to waiting claimants, and return the new grants."""
        return self._serve_waiting(list(self._waiting), now)

    def next_expiry(self, points: Iterable[Point] | None = None) -> float | None:
        """Return the next expiry that a claimant awaits, among `points` or all grants, or None."""
        grants = self._store.grants()
        wanted = self._waiting if points is None else filter(self._waiting.__contains__, points)
        awaited = (one for one in wanted if one in grants and one not in self._awarded)
        return min(map(self.expiry, awaited), default=None)

    def settle(self, awards: Iterable[PendingGrant], now: float) -> list[PendingGrant]:
        """Complete pending grants after their disk write; return those that are still current.

        Their leases start now even if the write failed, because they may have reached the disk.
        """
        wanted = []
        self._drop_digests()
        for award in awards:
            latest = self._awarded.get(award.point)
            if latest is not None and latest.grant == award.grant:
                del self._awarded[award.point]
                self._answered[award.point] = now
                self._promised[award.point] = now + kept(award.grant.lease / 1000)
                wanted.append(latest)
        return wanted

    def _award(self, awards: Iterable[PendingGrant]) -> None:
        self._drop_digests()
        self._awarded.update((award.point, award) for award in awards)

    def _serve_waiting(self, points: Iterable[Point], now: float) -> list[PendingGrant]:
        # A request that cannot be granted is dropped; its claimant will repeat it.
        if self.abstains(now):
            self._waiting.clear()
            return []
        awards = []
        for point in points:
            waiting = self._waiting.get(point, {})
            for node in [node for node, one in waiting.items() if now > one.until]:
                del waiting[node]
            grant = self._store.grants().get(point)
            free = grant is None or self._is_over(point, now)
            grantable = point[1] in self._data.get(point[0], ())
            if not grantable or (free and point in self._store.doubtful):
                waiting.clear()
            elif free:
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
        self._drop_digests()
        return history

    def _is_over(self, point: Point, now: float) -> bool:
        return point not in self._awarded and now >= self.expiry(point)

    def _last_answer(self, point: Point) -> float:
        self._note_renewals()
        return self._answered[point]
