"""The lease voter's state machine: the grant for each data point, and the waiting claimants.

A voter holds at most one *grant* per data point, to one numbered claim of one node. A new grant is
an *award* until it is on disk, and is not sent before then (E1). Each positive answer is a
*promise* to keep the grant for `kept(lease)` seconds. The grant passes to a different claim only
after its release, or when all promises have ended (E3). Leases are in milliseconds, as in the
messages; all other times are in seconds.

Safety rests on these rules:

- A grant is on disk, with a lease that covers its promises, before it is sent (E1, E4).
- After a failed write, the data point is *doubtful*, and gets no answer until a write succeeds.
- A voter that may have lost grants answers nothing until they have expired: its *hold-down* (E4).
- Requests with a different voter list or a longer lease than configured are ignored (E9).

A *fenced* system relies on the watchdog device, which resets the host if a lease ends before its
release. When a change ends a claim of such a system, the claim is *outgoing*: it is still renewed
until it is released or has expired (E13).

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
    """A refused claim that may still be granted until `until`, and the request that named it."""

    number: ClaimNumber
    request: GrantRequest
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

    def is_current(self, number: ClaimNumber) -> bool:
        """Return whether a claim is the latest that was seen, and has not been released."""
        return self.released < number == self.seen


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


class _VotedSystem(NamedTuple):
    """The settings of a system in which this node is a voter.

    :ivar data: the data points that may be granted.
    :ivar voters: the hash of the voter list.
    :ivar longest_lease: the longest lease that may be requested, in milliseconds.
    """

    data: frozenset[str]
    claimants: frozenset[str]
    voters: bytes
    longest_lease: int
    has_watchdog_device: bool


def _voted_systems(config: Config) -> dict[str, _VotedSystem]:
    """Return the systems in which this node is a voter, by name."""
    systems = {}
    for name, system in config.systems.items():
        if config.id in system.voters:
            # A resource is moving between these data points, so nobody may get their lease. The
            # name of the field is unrelated to the watchdog device.
            behind_barrier = system.fenced
            systems[name] = _VotedSystem(
                data=frozenset(system.data) - behind_barrier,
                claimants=frozenset(config.servers_of(name)),
                voters=voters_hash(system.voters),
                longest_lease=LeaseTerms.of(system).asked_for(),
                has_watchdog_device=system.fence is not None,
            )
    return systems


class _Outgoing(NamedTuple):
    """A claim of a fenced system that a change has ended, and the hash of that system's voters."""

    node: str
    number: ClaimNumber
    voters: bytes


NONE = ClaimNumber(0, 0)  # lower than every real claim number


class _OutgoingClaims:
    """The granted claims of fenced systems that a change of configuration has ended (E13).

    :ivar claims: by data point. It may include some that have since been released or have expired.
    """

    def __init__(self, store: Grants) -> None:
        self.claims: dict[Point, _Outgoing] = {}
        self._store = store
        self._fenced_systems: dict[str, _VotedSystem] = {}

    def switch(self, systems: Mapping[str, _VotedSystem]) -> None:
        """Add the granted claims that were allowed so far, and drop all that `systems` allow."""
        before = self._fenced_systems
        self._fenced_systems = {
            name: system for name, system in systems.items() if system.has_watchdog_device
        }
        if before:
            for point, grant in self._store.grants().items():
                if _allows(before, point, grant.node):
                    name, _ = point
                    self.claims[point] = _Outgoing(grant.node, grant.number, before[name].voters)
        self.claims = {
            point: claim
            for point, claim in self.claims.items()
            if not _allows(self._fenced_systems, point, claim.node)
        }

    def drop_ended(self, has_expired: Callable[[Point], bool]) -> None:
        """Drop the claims whose grant is gone or has expired."""
        grants = self._store.grants()

        def is_granted(point: Point, claim: _Outgoing) -> bool:
            grant = grants.get(point)
            return grant is not None and grant.node == claim.node and grant.number == claim.number

        self.claims = {
            point: claim
            for point, claim in self.claims.items()
            if is_granted(point, claim) and not has_expired(point)
        }


def _allows(systems: Mapping[str, _VotedSystem], point: Point, node: str) -> bool:
    """Return whether a data point belongs to one of `systems`, and `node` may claim it."""
    name, datum = point
    system = systems.get(name)
    return system is not None and datum in system.data and node in system.claimants


class Voter:
    """Grants leases on the data points of the systems for which this node is a voter.

    The caller must write every returned `PendingGrant` to `store` at once, and call `settle` when
    the write has ended. In between, the data point is in `_awarded`, and its grant cannot expire.
    Every other grant in the store has its times in `_answered` and `_promised`. These lag behind
    the renewals by hash, so read them through `_last_answer` and `expiry`. This class itself writes
    to `store` only to revoke a grant or to lower its lease, for which no answer waits.

    A renewal by hash is noted in one of the `_digests`, which are safe under two conditions. Every
    change to the grants, awards or histories calls `_drop_digests`. Every read of a grant's times
    first calls `_apply_renewals`.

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
        self._outgoing = _OutgoingClaims(store)
        self.switch(config, timeout, hold_down_until)  # sets `_systems` and both times
        self._answered = dict.fromkeys(store.grants(), now)  # when each grant was last renewed
        self._promised = {  # until when each grant must be kept (E3)
            point: now + kept(grant.lease / 1000) for point, grant in store.grants().items()
        }
        # By system: when the promises of a longer lease have ended. The store no longer shows them
        # once `_shorten` has lowered that lease.
        self._shortened: dict[str, float] = {}
        self._histories: dict[tuple[Point, str], _History] = {}  # by data point and node
        self._waiting: dict[Point, dict[str, _Waiting]] = {}  # by data point, then claimant
        self._awarded: dict[Point, PendingGrant] = {}  # not on disk yet

    def switch(self, config: Config, timeout: float, hold_down_until: float) -> None:
        """Apply a new configuration; existing grants last until they are released or expire."""
        self._hold_down_until = hold_down_until
        self._drop_digests()
        self._timeout = timeout
        self._systems = _voted_systems(config)
        self._outgoing.switch(self._systems)

    def outgoing(self, now: float) -> list[Point]:
        """Return the data points whose grants are renewed only until they are released (E13).

        Such a grant is never revived after it has expired, or after a restart of this voter.
        """
        self._drop_ended_outgoing(now)
        return list(self._outgoing.claims)

    def _drop_ended_outgoing(self, now: float) -> None:
        self._outgoing.drop_ended(lambda point: self._has_expired(point, now))

    def prolonged(
        self, sender: str, request: GrantRequest | GrantRenewal, now: float
    ) -> set[Numbered]:
        """Return the `outgoing` claims that a request may renew, whatever the configuration."""
        if not self._outgoing.claims:
            return set()
        self._drop_ended_outgoing(now)
        return {
            (datum, claim.number)
            for (name, datum), claim in self._outgoing.claims.items()
            if name == request.system
            and claim.node == sender
            and self._fits_outgoing(request, (name, datum), claim)
        }

    def _fits_outgoing(
        self, request: GrantRequest | GrantRenewal, point: Point, claim: _Outgoing
    ) -> bool:
        """Return whether a request has the voter list and lease of an outgoing claim (E9)."""
        granted_lease = self._store.grants()[point].lease
        system = self._systems.get(request.system)
        if system is None:  # this node no longer votes in it, so the former values count
            return request.voters == claim.voters and request.lease <= granted_lease
        longest_lease = max(granted_lease, system.longest_lease)
        return request.voters == system.voters and request.lease <= longest_lease

    def _admits(self, sender: str, request: GrantRequest | GrantRenewal) -> bool:
        """Return whether the active configuration allows the sender to make this request."""
        system = self._systems.get(request.system)
        is_claimant = system is not None and sender in system.claimants
        return is_claimant and self.objection(request) is None

    def _is_grantable(self, point: Point) -> bool:
        """Return whether the active configuration lets this node grant a data point."""
        name, datum = point
        system = self._systems.get(name)
        return system is not None and datum in system.data

    @property
    def systems(self) -> Iterable[str]:
        """The names of the systems for which this node is a voter."""
        return self._systems.keys()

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
        system = self._systems.get(request.system)
        if system is None:
            return None
        if request.voters != system.voters:
            return "uses a different voter list"
        if request.lease > system.longest_lease:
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
            is_configured = admitted and datum in self._systems[name].data
            is_allowed = is_configured or (datum, number) in prolonged
            if is_allowed and point not in self._store.doubtful:
                claim = PendingGrant(point, Grant(sender, number, request.lease), request.nonce)
                self._decide(claim, request, reply, now)
        self._note_awards(reply.awards)
        return reply

    def _decide(self, claim: PendingGrant, request: GrantRequest, reply: Reply, now: float) -> None:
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
        elif self._has_unleased_rival(point, sender):
            reply.refused.append((datum, history.seen))
        elif grant is None or self._has_expired(point, now):
            reply.awards.append(claim)
        else:  # a different claim has the grant: queue this one, and query the holder (E7)
            reply.refused.append((datum, history.seen))
            reply.queries.setdefault(grant.node, []).append((datum, grant.number))
            self._waiting.setdefault(point, {})[sender] = _Waiting(
                number, request, now + self._timeout
            )

    def _has_unleased_rival(self, point: Point, claimant: str) -> bool:
        """Return whether a different node may still serve from before the system was exclusive."""
        return any(holder != claimant for holder in self._unleased(point))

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
        senders_hash = renewal.points
        if digest.hash != senders_hash:
            return False
        if self._store.doubtful:
            return False  # the sender then names its claims, and only the doubtful ones are skipped
        digest.renewed = now  # this is the promise; `_shorten` relies on it being made first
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
        """Store the lower lease of a renewal, for those of `points` for which that is safe (E4).

        A restarted voter keeps each grant only for its stored lease. The lower lease is therefore
        stored only once the earlier, longer promises end no later than this renewal's.
        """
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
            if datum not in self._systems[name].data or point in self._awarded:
                continue
            history = self._histories.get((point, node))
            # A grant of an earlier run has no history until its holder names the claim again.
            if history is None or history.is_current(grant.number):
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
            if grant is None and not self._is_grantable(point):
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
        for node, queued in list(waiting.items()):
            del waiting[node]
            if (
                self._admits(node, queued.request)  # the configuration may have changed
                and not self._histories[point, node].is_obsolete(queued.number)
                and not self._has_unleased_rival(point, node)
            ):
                grant = Grant(node, queued.number, queued.request.lease)
                return PendingGrant(point, grant, queued.request.nonce)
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
