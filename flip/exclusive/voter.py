"""The lease voter's state machine: the grant for each data point, and the waiting claimants.

A voter holds at most one *grant* per data point, to one numbered claim of one node. A new grant is
an *award* until it is on disk, and is not sent before then (E1). Each positive answer is a
*promise* to keep the grant for `kept(lease)` seconds. The grant passes to a different claim only
after its release, or when all promises have ended (E3). Leases are in milliseconds, as in the
messages; all other times are in seconds.

The word "fence" has two meanings. A *fenced system* (`System.fence`) relies on the watchdog device.
`System.fenced` lists data points behind a *lease barrier*: a resource is moving between them, so
nobody may get their lease.

`LeaseServer` drives this class. It does no network I/O: events and the time are arguments, and
responses are return values. Rules E1 to E14 are defined in docs/internals/leases.md.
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

    `seen` is the greatest claim number seen, and `released` the greatest released.
    """

    seen: ClaimNumber
    released: ClaimNumber

    def is_obsolete(self, number: ClaimNumber) -> bool:
        """Return whether a claim was replaced by a later one, or has been released."""
        return number < self.seen or number <= self.released


@dataclass(slots=True)
class _GrantDigest:
    """A cached digest of one holder's grants, valid until a grant or release changes them.

    A renewal by hash sets only `renewed`, so that its cost does not depend on the number of grants.

    :ivar lease: the requested lease, in milliseconds.
    :ivar longer: those of `points` whose stored lease is longer.
    :ivar renewed: the time of the last renewal, or None once it is copied to each data point.
    """

    hash: bytes
    points: list[Point]
    lease: int
    longer: list[Point]
    renewed: float | None = None


class _FencedSystem(NamedTuple):
    """The claims that a system with a watchdog device allows, and the hash of its voters."""

    data: frozenset[str]
    claimants: frozenset[str]
    voters: bytes


class _Outgoing(NamedTuple):
    """A claim of a fenced system that a change has ended, and the hash of that system's voters."""

    node: str
    number: ClaimNumber
    voters: bytes


NONE = ClaimNumber(0, 0)  # lower than every real claim number


def _allows(systems: Mapping[str, _FencedSystem], point: Point, node: str) -> bool:
    """Return whether a data point belongs to one of `systems`, and `node` may claim it."""
    name, datum = point
    system = systems.get(name)
    return system is not None and datum in system.data and node in system.claimants


class Voter:
    """Grants leases on the data points of the systems for which this node is a voter.

    The caller must write every returned `PendingGrant` to `store` at once, and call `settle` when
    the write has ended. In between, the data point is in `_awarded`, and its grant cannot expire.
    Every other grant in the store has its times in `_answered` and `_promised`. These lag behind
    the renewals by hash, so read them through `_last_answer` and `expiry`.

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
        self._fenced_systems: dict[str, _FencedSystem] = {}
        self._outgoing: dict[Point, _Outgoing] = {}  # may include ended ones; see `outgoing`
        self.switch(config, timeout, hold_down_until)
        self._answered = dict.fromkeys(store.grants(), now)  # when each grant was last renewed
        self._promised = {  # until when each grant must be kept (E3)
            point: now + kept(grant.lease / 1000) for point, grant in store.grants().items()
        }
        # By system: by when the promises end that were made before `_shorten` lowered their lease.
        self._shortened: dict[str, float] = {}
        self._histories: dict[tuple[Point, str], _History] = {}  # by data point and node
        self._waiting: dict[Point, dict[str, _Waiting]] = {}  # by data point, then claimant
        self._awarded: dict[Point, PendingGrant] = {}  # not on disk yet

    def switch(self, config: Config, timeout: float, hold_down_until: float) -> None:
        """Apply a new configuration; existing grants last until they are released or expire."""
        self._hold_down_until = hold_down_until
        self._drop_digests()
        self._timeout = timeout
        # By system, for those in which this node is a voter:
        self._claimants: dict[str, frozenset[str]] = {}
        self._data: dict[str, frozenset[str]] = {}
        self._voter_hashes: dict[str, bytes] = {}
        self._leases: dict[str, int] = {}  # the longest that may be requested
        for name, system in config.systems.items():
            if config.id in system.voters:
                self._claimants[name] = frozenset(config.servers_of(name))
                self._data[name] = frozenset(system.data) - system.fenced  # the lease barrier
                self._voter_hashes[name] = voters_hash(system.voters)
                self._leases[name] = LeaseTerms.of(system).asked_for()
        self._note_outgoing(config)

    def _note_outgoing(self, config: Config) -> None:
        """Remember the fenced claims that a new configuration ends.

        Their release may be slow, and the holder's host is reset unless they are still renewed.
        """
        before = self._fenced_systems
        self._fenced_systems = {
            name: _FencedSystem(data, self._claimants[name], self._voter_hashes[name])
            for name, data in self._data.items()
            if config.systems[name].fence is not None
        }
        if before:
            for point, grant in self._store.grants().items():
                if _allows(before, point, grant.node):
                    name, _ = point
                    self._outgoing[point] = _Outgoing(grant.node, grant.number, before[name].voters)
        self._outgoing = {
            point: claim
            for point, claim in self._outgoing.items()
            if not _allows(self._fenced_systems, point, claim.node)
        }

    def outgoing(self, now: float) -> list[Point]:
        """Return the data points whose grants are renewed only until they are released (E13).

        Such a grant is never revived after it has expired, or after a restart of this voter.
        """
        grants = self._store.grants()

        def is_granted(point: Point, claim: _Outgoing) -> bool:
            grant = grants.get(point)
            return grant is not None and grant.node == claim.node and grant.number == claim.number

        self._outgoing = {
            point: claim
            for point, claim in self._outgoing.items()
            if is_granted(point, claim) and not self._has_expired(point, now)
        }
        return list(self._outgoing)

    def prolonged(
        self, sender: str, request: GrantRequest | GrantRenewal, now: float
    ) -> set[Numbered]:
        """Return the `outgoing` claims that a request may renew, whatever the configuration."""
        if not self._outgoing or not self.outgoing(now):
            return set()
        name = request.system
        grants = self._store.grants()
        renewable = set()
        for (system, datum), claim in self._outgoing.items():
            if system != name or claim.node != sender:
                continue
            # E9 still applies. If this node no longer votes in the system, the former values count.
            voters = self._voter_hashes.get(name, claim.voters)
            longest_lease = max(grants[system, datum].lease, self._leases.get(name, 0))
            if request.voters == voters and request.lease <= longest_lease:
                renewable.add((datum, claim.number))
        return renewable

    def _admits(self, sender: str, request: GrantRequest | GrantRenewal) -> bool:
        """Return whether the active configuration allows the sender to make this request."""
        is_claimant = sender in self._claimants.get(request.system, ())
        return is_claimant and self.objection(request) is None

    def _is_grantable(self, point: Point) -> bool:
        """Return whether the active configuration lets this node grant a data point."""
        name, datum = point
        return datum in self._data.get(name, ())

    @property
    def systems(self) -> Iterable[str]:
        """The names of the systems for which this node is a voter."""
        return self._data.keys()

    def granted(self) -> dict[Point, tuple[Grant, float]]:
        """Return the grant of each data point, with the time of its last renewal."""
        return {
            point: (grant, self._last_answer(point))
            for point, grant in self._store.grants().items()
            if self._is_grantable(point) and point not in self._awarded
        }

    def expiry(self, point: Point) -> float:
        """Return the time until which a `granted` data point is promised, unless it is released."""
        self._apply_renewals()
        return self._promised[point]

    def longer_lease_left(self, system: System, now: float) -> float:
        """Return the seconds for which a promise of more than a system's lease may still bind.

        Some changes of configuration must wait for that (E14). The result is 0 if there is none.
        """
        lease = LeaseTerms.of(system).asked_for()
        ends = [now, self._shortened.get(system.name, now)]
        for point, grant in self._store.grants().items():
            name, _ = point
            if name == system.name and grant.lease > lease:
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
        if name not in self._voter_hashes:
            return None
        if request.voters != self._voter_hashes[name]:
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
            is_configured = admitted and datum in self._data[name]
            is_allowed = is_configured or (datum, number) in prolonged
            if is_allowed and point not in self._store.doubtful:
                claim = PendingGrant(point, Grant(sender, number, request.lease), request.nonce)
                self._decide(claim, reply, now)
        self._note_awards(reply.awards)
        return reply

    def _decide(self, claim: PendingGrant, reply: Reply, now: float) -> None:
        """Add the decision on one claim to `reply`; `claim` has the grant that is requested."""
        point = claim.point
        _, datum = point
        sender = claim.grant.node
        number = claim.grant.number
        history = self._note_claim(point, sender, number)
        grant = self._store.grants().get(point)
        if history.is_obsolete(number):
            reply.refused.append((datum, history.seen))
        elif grant is not None and (grant.node, grant.number) == (sender, number):
            self._renew_grant(grant, claim, reply, now)
        elif any(holder != sender for holder in self._unleased(point)):
            # A different node may still serve it from before the system became exclusive.
            reply.refused.append((datum, history.seen))
        elif grant is None or self._has_expired(point, now):
            reply.awards.append(claim)
        else:  # a different claim has the grant: queue this one, and query the holder (E7)
            reply.refused.append((datum, history.seen))
            reply.queries.setdefault(grant.node, []).append((datum, grant.number))
            self._waiting.setdefault(point, {})[sender] = _Waiting(
                number, claim.grant.lease, claim.nonce, now + self._timeout
            )

    def _renew_grant(self, grant: Grant, claim: PendingGrant, reply: Reply, now: float) -> None:
        """Handle a repeated request for the claim that already has `grant`."""
        point = claim.point
        system, datum = point
        lease = claim.grant.lease
        if grant.lease < lease:  # a longer lease must be on disk first (E4)
            reply.awards.append(claim)
        elif point in self._awarded:  # once it is on disk, respond to the newest request
            self._awarded[point] = self._awarded[point]._replace(nonce=claim.nonce)
        else:
            self._promise([point], lease, now)
            if grant.lease > lease:
                self._shorten(system, [point], lease, now)
            reply.granted.append((datum, claim.grant.number))

    def renew(self, sender: str, renewal: GrantRenewal, now: float) -> bool | None:
        """Renew all of the sender's grants if their hash matches, and return whether it did.

        Return None if the request must be ignored.
        """
        name = renewal.system
        if self.abstains(now):
            return None
        if not self._admits(sender, renewal):
            # Outgoing claims are renewed only by name, and False makes the sender name them.
            return False if self.prolonged(sender, renewal, now) else None
        key = sender, name, renewal.lease
        if key not in self._digests:
            self._digests[key] = self._digest(sender, name, renewal.lease)
        digest = self._digests[key]
        if digest.hash != renewal.points or self._store.doubtful:
            return False
        digest.renewed = now
        self._shorten(name, digest.longer, renewal.lease, now)
        return True

    def _digest(self, node: str, system: str, lease: int) -> _GrantDigest:
        claims = dict(self._renewable_claims(node, system, lease))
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

    def _renewable_claims(self, node: str, system: str, lease: int) -> Iterator[Numbered]:
        """Yield the claims of `node` that `request` would renew without a disk write."""
        for point, grant in self._store.grants().items():
            name, datum = point
            if name != system or grant.node != node or grant.lease < lease:
                continue
            if datum not in self._data[name] or point in self._awarded:
                continue
            history = self._histories.get((point, node))
            # A grant of an earlier run has no history until its holder names the claim again.
            if history is None or history.released < grant.number == history.seen:
                yield datum, grant.number

    def _drop_digests(self) -> None:
        """Discard the cached digests; every change to grants or histories must call this."""
        self._apply_renewals()
        self._digests.clear()

    def _apply_renewals(self) -> None:
        """Copy the renewals by hash to the promises of the individual data points."""
        for digest in self._digests.values():
            if digest.renewed is not None:
                self._promise(digest.points, digest.lease, digest.renewed)
                digest.renewed = None

    def release(
        self, sender: str, system: str, points: Iterable[Numbered], now: float
    ) -> list[PendingGrant]:
        """Release the sender's claims up to these numbers; return grants for waiting claimants.

        A holder can end its grant even if a change has since taken the system from it, or has
        put the data point behind a lease barrier. Otherwise the next owner would wait for the lease
        to expire.
        """
        freed = []
        for datum, number in points:
            point = system, datum
            grant = self._store.grants().get(point)
            if grant is None and datum not in self._data.get(system, ()):
                continue
            history = self._note_claim(point, sender, number)
            history.released = max(history.released, number)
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
        contested: Iterable[Point] = self._waiting
        if points is not None:
            contested = (point for point in points if point in self._waiting)
        # An award has no expiry yet, so the caller asks again after `settle`.
        awaited = (point for point in contested if point in grants and point not in self._awarded)
        return min(map(self.expiry, awaited), default=None)

    def settle(self, awards: Iterable[PendingGrant], now: float) -> list[PendingGrant]:
        """Complete pending grants after their disk write; return those that are still current.

        Their leases start now even if the write failed, because they may have reached the disk.
        """
        current = []
        self._drop_digests()
        for award in awards:
            latest = self._awarded.get(award.point)
            if latest is not None and latest.grant == award.grant:
                del self._awarded[award.point]
                self._answered[award.point] = now
                self._promised[award.point] = now + kept(award.grant.lease / 1000)
                current.append(latest)
        return current

    def _note_awards(self, awards: Iterable[PendingGrant]) -> None:
        self._drop_digests()
        self._awarded.update((award.point, award) for award in awards)

    def _serve_waiting(self, points: Iterable[Point], now: float) -> list[PendingGrant]:
        """Award those of `points` that are free to waiting claimants, and return the awards.

        A request that cannot be granted is dropped; its claimant will repeat it.
        """
        if self.abstains(now):
            self._waiting.clear()
            return []
        awards = []
        for point in points:
            waiting = self._waiting.get(point, {})
            for node in [node for node, request in waiting.items() if now > request.until]:
                del waiting[node]
            grant = self._store.grants().get(point)
            is_free = grant is None or self._has_expired(point, now)
            is_doubtful = is_free and point in self._store.doubtful  # no award until a write (E4)
            if not self._is_grantable(point) or is_doubtful:
                waiting.clear()
            elif is_free:
                award = self._pop_next_claim(point, waiting)
                if award is not None:
                    awards.append(award)
            if not waiting:
                self._waiting.pop(point, None)
        self._note_awards(awards)
        return awards

    def _pop_next_claim(self, point: Point, waiting: dict[str, _Waiting]) -> PendingGrant | None:
        """Remove requests from `waiting` up to the first valid one, and return a grant for it."""
        for node, request in list(waiting.items()):
            del waiting[node]
            if not self._histories[point, node].is_obsolete(request.number):
                grant = Grant(node, request.number, request.lease)
                return PendingGrant(point, grant, request.nonce)
        return None

    def _note_claim(self, point: Point, node: str, number: ClaimNumber) -> _History:
        """Record that a node has used a claim number, and return its history for the data point."""
        history = self._histories.setdefault((point, node), _History(seen=NONE, released=NONE))
        history.seen = max(history.seen, number)
        self._drop_digests()
        return history

    def _has_expired(self, point: Point, now: float) -> bool:
        """Return whether all promises for an existing grant have ended; an award has not begun."""
        return point not in self._awarded and now >= self.expiry(point)

    def _last_answer(self, point: Point) -> float:
        self._apply_renewals()
        return self._answered[point]
