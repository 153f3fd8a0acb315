"""The lease voter: decides which claim gets the grant for each data point.

A voter holds at most one *grant* per data point, to one numbered claim of one node. Each positive
answer promises to keep the grant for a little longer than the lease. Leases are in milliseconds, as
in the messages; all other times are in seconds. A data point has these states:

    state     meaning                                   ends with
    free      no grant, or all its promises have ended  a request or a queued claim -> awarded
    awarded   the grant is being written to the disk    `settle` -> granted; a release -> free
    granted   requests for the same claim renew it      a release or the expiry -> free;
                                                        a request for a longer lease -> awarded

Safety rests on these rules, which docs/internals/leases.md numbers:

- A grant is on disk, with a lease that covers its promises, before it is sent (E1, E4).
- It passes to a different claim only after its release, or when all promises have ended (E3).
- After a failed write, the data point is in doubt, and gets no answer until a write succeeds.
- A voter that may have lost grants answers nothing until they have expired: its *hold-down* (E4).
- Requests with a different voter list or a longer lease than configured are ignored (E9).

`Voter` makes the decisions, and `_Ledger` records their results. `LeaseServer` drives the voter,
which does no network I/O: events and the time are arguments, and responses are return values.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from flip.base.points import Point
from flip.cluster.journal.grant_store import Grant
from flip.cluster.leases.claim_queue import ClaimQueue, RequestedClaim
from flip.cluster.leases.lease import LeaseTerms, claims_hash
from flip.cluster.leases.outgoing import OutgoingClaims, OutgoingMemory
from flip.cluster.leases.promises import Promises, promise_end
from flip.cluster.leases.voted_systems import VotedSystems, is_grantable, voted_systems
from flip.cluster.wire.messages import ClaimNumber, GrantRenewal, GrantRequest, Numbered
from flip.config import Config, System

NONE = ClaimNumber(0, 0)  # lower than every real claim number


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


class _Digest(NamedTuple):
    """The grants that one holder may renew by hash, in one system and for one lease.

    :ivar hash: that of the claims; a renewal must have the same.
    :ivar longer: those of `points` whose stored lease is longer than the requested one.
    """

    hash: bytes
    points: list[Point]
    longer: list[Point]


class _Ledger:
    """A voter's records: its grants and their promises, and the claim numbers that it has seen.

    A renewal by hash is compared with a cached `_Digest`, so that its cost does not depend on the
    number of grants. Each method that changes what `_renewable_claims` reads clears that cache.

    :param now: the start time of this process; stored grants count as renewed then (E4).
    """

    def __init__(self, store: Grants, now: float) -> None:
        self._store = store
        self._systems: VotedSystems = {}
        self._awarded: dict[Point, PendingGrant] = {}  # not on disk yet, so without a promise
        self._histories: dict[tuple[Point, str], _History] = {}  # by data point and node
        self._digests: dict[tuple[str, str, int], _Digest] = {}  # by holder, system and lease
        # By system: when the promises of a longer lease have ended. The store no longer shows them
        # once `_shorten` has lowered that lease.
        self._shortened: dict[str, float] = {}
        self._promises = Promises()
        for point, grant in store.grants().items():
            self._promises.begin(point, grant.lease, now)

    def switch(self, systems: VotedSystems) -> None:
        """Apply a new configuration."""
        self._digests.clear()
        self._systems = systems

    def grants(self) -> Mapping[Point, Grant]:
        """Return all grants, including the awarded and the expired ones."""
        return self._store.grants()

    def is_doubtful(self, point: Point) -> bool:
        """Return whether a failed write has left it unknown which grant is on disk."""
        return point in self._store.doubtful

    def is_awarded(self, point: Point) -> bool:
        """Return whether a data point's grant is still being written."""
        return point in self._awarded

    def is_free(self, point: Point, now: float) -> bool:
        """Return whether a data point has no grant, or all promises for it have ended (E3)."""
        if point not in self.grants():
            return True
        return point not in self._awarded and now >= self.expiry(point)

    def expiry(self, point: Point) -> float:
        """Return when the last promise for a grant ends. An awarded grant has none yet."""
        return self._promises.expiry(point)

    def last_answer(self, point: Point) -> float:
        """Return when a grant was last renewed. An awarded grant has not been."""
        return self._promises.last_answer(point)

    def longer_promises_end(self, system: str, lease: int, now: float) -> float:
        """Return when all promises for more than `lease` have ended, or `now` if that is later."""
        ends = [now, self._shortened.get(system, now)]
        for point, grant in self.grants().items():
            name, _ = point
            if name == system and grant.lease > lease:
                is_awarded = point in self._awarded
                ends.append(promise_end(grant.lease, now) if is_awarded else self.expiry(point))
        return max(ends)

    def note_claim(self, point: Point, node: str, number: ClaimNumber) -> _History:
        """Record that a node has used a claim number, and return its history for the data point."""
        self._digests.clear()
        history = self._histories.setdefault((point, node), _History(seen=NONE, released=NONE))
        history.seen = max(history.seen, number)
        return history

    def is_obsolete(self, claim: RequestedClaim) -> bool:
        """Return whether a claim has been replaced or released since `note_claim` recorded it."""
        return self._histories[claim.point, claim.node].is_obsolete(claim.number)

    def award(self, awards: Iterable[PendingGrant]) -> None:
        """Record the grants that the voter's caller is about to write to the store."""
        self._digests.clear()
        self._awarded.update((award.point, award) for award in awards)

    def answer_with(self, point: Point, nonce: int) -> None:
        """Make an awarded grant the response to a newer request."""
        self._awarded[point] = self._awarded[point]._replace(nonce=nonce)

    def settle(self, awards: Iterable[PendingGrant], now: float) -> list[PendingGrant]:
        """Begin the promises of the awards that were not released or replaced, and return them."""
        self._digests.clear()
        current = []
        for award in awards:
            latest = self._awarded.get(award.point)
            if latest is not None and latest.grant == award.grant:
                del self._awarded[award.point]
                self._promises.begin(award.point, award.grant.lease, now)
                current.append(latest)
        return current

    def release(self, node: str, system: str, claims: Iterable[Numbered]) -> list[Point]:
        """End a node's claims up to these numbers, and return the data points that this frees."""
        self._digests.clear()
        freed = []
        for datum, number in claims:
            point = system, datum
            grant = self.grants().get(point)
            if grant is None and not is_grantable(self._systems, point):
                continue
            history = self.note_claim(point, node, number)
            history.released = max(history.released, number)
            if grant is not None and grant.node == node and grant.number <= number:
                freed.append(point)
                self._awarded.pop(point, None)
        if freed:
            self._store.revoke(freed)
        return freed

    def renew(self, point: Point, lease: int, now: float) -> None:
        """Promise a grant again, which must be on disk with at least this lease."""
        self._promises.renew([point], lease, now)
        if self.grants()[point].lease > lease:
            system, _ = point
            self._shorten(system, [point], lease, now)

    def renew_by_hash(self, holder: str, renewal: GrantRenewal, now: float) -> bool:
        """Promise all of a holder's grants again if their hash matches; return whether it did."""
        key = holder, renewal.system, renewal.lease
        if key not in self._digests:
            self._digests[key] = self._digest(holder, renewal.system, renewal.lease)
        digest = self._digests[key]
        holders_hash = renewal.points
        if digest.hash != holders_hash:
            return False
        if self._store.doubtful:
            return False  # the holder then names its claims, and only the doubtful ones are skipped
        self._promises.renew_batch(key, digest.points, renewal.lease, now)
        self._shorten(renewal.system, digest.longer, renewal.lease, now)
        return True

    def _digest(self, node: str, system: str, lease: int) -> _Digest:
        claims = dict(self._renewable_claims(node, system, lease))
        points = [(system, datum) for datum in claims]
        grants = self.grants()
        longer = [point for point in points if grants[point].lease > lease]
        return _Digest(claims_hash(claims), points, longer)

    def _renewable_claims(self, node: str, system: str, lease: int) -> Iterator[Numbered]:
        """Yield the claims of `node` that `Voter.request` would renew without a disk write."""
        grants = self.grants()
        for datum in self._systems[system].data:
            point = system, datum
            grant = grants.get(point)
            if grant is None or grant.node != node or grant.lease < lease:
                continue
            if point in self._awarded:
                continue
            history = self._histories.get((point, node))
            # A grant of an earlier run has no history until its holder names the claim again.
            if history is None or history.is_current(grant.number):
                yield datum, grant.number

    def _shorten(self, system: str, points: Iterable[Point], lease: int, now: float) -> None:
        """Store the lower lease that was just promised, for those of `points` where that is safe.

        A restarted voter keeps each grant only for its stored lease (E4). The lower lease is
        therefore stored only once the earlier, longer promises end no later than the new one.
        """
        until = promise_end(lease, now)
        covered = [point for point in points if self.expiry(point) <= until]
        if covered:
            self._digests.clear()
            self._store.shorten(covered, lease)
            self._shortened[system] = max(until, self._shortened.get(system, until))


class Voter:
    """Grants leases on the data points of the systems for which this node is a voter.

    The caller must write every returned `PendingGrant` to `store` at once, and call `settle` when
    the write has ended. The voter itself writes to `store` only to revoke a grant or to lower its
    lease, for which no answer waits.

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
        self._retired = False
        self._unleased = unleased
        self._ledger = _Ledger(store, now)
        self._queue = ClaimQueue()
        self._outgoing = OutgoingClaims(self._ledger.grants, self._ledger.is_free)
        self.switch(config, timeout, hold_down_until)

    def switch(self, config: Config, timeout: float, hold_down_until: float) -> None:
        """Apply a new configuration; existing grants last until they are released or expire."""
        self._hold_down_until = hold_down_until
        self._timeout = timeout
        self._systems = voted_systems(config)
        self._ledger.switch(self._systems)
        self._outgoing.switch(self._systems)

    @property
    def systems(self) -> Iterable[str]:
        """The names of the systems for which this node is a voter."""
        return self._systems.keys()

    def granted(self) -> dict[Point, tuple[Grant, float]]:
        """Return the grant of each data point, with the time of its last renewal."""
        return {
            point: (grant, self._ledger.last_answer(point))
            for point, grant in self._ledger.grants().items()
            if is_grantable(self._systems, point) and not self._ledger.is_awarded(point)
        }

    def holder(self, point: Point, now: float) -> str | None:
        """Return the node that has an awarded or unexpired grant for a data point, or None."""
        if self._ledger.is_free(point, now):
            return None
        return self._ledger.grants()[point].node

    def expiry(self, point: Point) -> float:
        """Return the time until which a `granted` data point is promised, unless it is released."""
        return self._ledger.expiry(point)

    def longer_lease_left(self, system: System, now: float) -> float:
        """Return the seconds for which a promise of more than a system's lease may still bind.

        Some changes of configuration must wait for that (E14). The result is 0 if there is none.
        """
        lease = LeaseTerms.of(system).asked_for()
        return self._ledger.longer_promises_end(system.name, lease, now) - now

    def outgoing(self, now: float) -> list[Point]:
        """Return the data points whose claims a change has ended, but which are still renewed.

        Their systems have a watchdog device, which would reset the holder during a slow release.
        """
        return self._outgoing.points(now)

    def memory(self, now: float) -> OutgoingMemory:
        """Return the `outgoing` claims whose grants are on disk, for the next run."""
        stored = (point for point in self.outgoing(now) if not self._ledger.is_awarded(point))
        return self._outgoing.memory({point: self.expiry(point) for point in stored})

    def resume(self, memory: OutgoingMemory, now: float) -> None:
        """Keep renewing the `outgoing` claims of the previous run; `switch` must be called next."""
        self._outgoing.resume(memory, now)

    def keeps_former_grant(
        self, systems: Container[str], now: float, ignored: Container[str] = ()
    ) -> bool:
        """Return whether a data point of `systems` that cannot be granted still has a promise.

        Unlike `outgoing`, this includes what a previous run may have renewed just before it ended.

        :param ignored: the nodes whose grants do not count.
        """
        for point, grant in self._ledger.grants().items():
            system, _ = point
            is_former = system in systems and not is_grantable(self._systems, point)
            if is_former and grant.node not in ignored and not self._ledger.is_free(point, now):
                return True
        return False

    def prolonged(
        self, sender: str, request: GrantRequest | GrantRenewal, now: float
    ) -> set[Numbered]:
        """Return the `outgoing` claims that a request may renew, whatever the configuration."""
        return self._outgoing.renewable_by(sender, request, now)

    def retire(self) -> None:
        """Ignore all further requests, because the process exits (E17)."""
        self._retired = True

    def abstains(self, now: float) -> bool:
        """Return whether this voter ignores all requests (E4)."""
        return self._retired or now < self._hold_down_until or self.barred()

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

    def _admits(self, sender: str, request: GrantRequest | GrantRenewal) -> bool:
        """Return whether the active configuration allows the sender to make this request."""
        system = self._systems.get(request.system)
        is_claimant = system is not None and sender in system.claimants
        return is_claimant and self.objection(request) is None

    def request(self, sender: str, request: GrantRequest, now: float) -> Reply | None:
        """Grant, renew or refuse each claim; return None if the request must be ignored."""
        self._outgoing.drop_unfenced(sender, request)
        outgoing = self.prolonged(sender, request, now)
        admitted = self._admits(sender, request)
        if self.abstains(now) or not (admitted or outgoing):
            return None
        reply = Reply()
        for datum, number in request.points:
            point = request.system, datum
            is_configured = admitted and is_grantable(self._systems, point)
            is_allowed = is_configured or (datum, number) in outgoing
            if is_allowed and not self._ledger.is_doubtful(point):
                self._decide(RequestedClaim(point, sender, number, request), reply, now)
        self._ledger.award(reply.awards)
        return reply

    def _decide(self, claim: RequestedClaim, reply: Reply, now: float) -> None:
        """Add the decision on one claim to `reply`."""
        _, datum = claim.point
        history = self._ledger.note_claim(claim.point, claim.node, claim.number)
        refusal = datum, history.seen
        grant = self._ledger.grants().get(claim.point)
        if history.is_obsolete(claim.number):
            reply.refused.append(refusal)
        elif grant is not None and (grant.node, grant.number) == (claim.node, claim.number):
            self._renew_grant(grant, claim, reply, now)
        elif self._has_unleased_rival(claim):
            reply.refused.append(refusal)
        elif grant is None or self._ledger.is_free(claim.point, now):
            reply.awards.append(_award_for(claim))
        else:  # a different claim has the grant; its holder is asked, in case a release was lost
            reply.refused.append(refusal)
            reply.queries.setdefault(grant.node, []).append((datum, grant.number))
            self._queue.add(claim, until=now + self._timeout)

    def _renew_grant(self, grant: Grant, claim: RequestedClaim, reply: Reply, now: float) -> None:
        """Handle a repeated request for the claim that already has `grant`."""
        _, datum = claim.point
        if grant.lease < claim.request.lease:  # a longer lease must be on disk first (E4)
            reply.awards.append(_award_for(claim))
        elif self._ledger.is_awarded(claim.point):  # the response follows the write
            self._ledger.answer_with(claim.point, claim.request.nonce)
        else:
            self._ledger.renew(claim.point, claim.request.lease, now)
            reply.granted.append((datum, claim.number))

    def _has_unleased_rival(self, claim: RequestedClaim) -> bool:
        """Return whether a different node may still serve from before the system was exclusive."""
        return any(holder != claim.node for holder in self._unleased(claim.point))

    def renew(self, sender: str, renewal: GrantRenewal, now: float) -> bool | None:
        """Renew all of the sender's grants in a system, which it identifies by one hash.

        :returns: True if they were renewed, False if the sender must name its claims in a
            `request`, and None if the renewal must be ignored.
        """
        if self.abstains(now):
            return None
        if self.prolonged(sender, renewal, now):
            return False  # outgoing claims are renewed only by name, which shows their device
        if self._admits(sender, renewal):
            return self._ledger.renew_by_hash(sender, renewal, now)
        return None

    def release(
        self, sender: str, system: str, points: Iterable[Numbered], now: float
    ) -> list[PendingGrant]:
        """Release the sender's claims up to these numbers; return grants for waiting claimants.

        A holder can end its grant even if a change has since taken the system from it, or has
        put the data point behind a lease barrier. Otherwise the next owner would wait for the lease
        to expire.
        """
        freed = self._ledger.release(sender, system, points)
        return self._serve_queue(freed, now)

    def expire(self, now: float) -> list[PendingGrant]:
        """Reassign expired grants to waiting claimants, and return the new grants."""
        return self._serve_queue(list(self._queue.points), now)

    def next_expiry(self, points: Iterable[Point] | None = None) -> float | None:
        """Return the next expiry that a claimant awaits, among `points` or all grants, or None."""
        grants = self._ledger.grants()
        contested = self._queue.points
        if points is not None:
            contested = [point for point in points if point in contested]
        # An award has no expiry yet, so the caller asks again after `settle`.
        awaited = (
            point for point in contested if point in grants and not self._ledger.is_awarded(point)
        )
        return min(map(self.expiry, awaited), default=None)

    def settle(self, awards: Iterable[PendingGrant], now: float) -> list[PendingGrant]:
        """Complete pending grants after their disk write; return those that are still current.

        Their leases start now even if the write failed, because they may have reached the disk.
        """
        return self._ledger.settle(awards, now)

    def _serve_queue(self, points: Iterable[Point], now: float) -> list[PendingGrant]:
        """Award those of `points` that are free to queued claims, and return the awards."""
        if self.abstains(now):
            self._queue.clear()
            return []
        claims = [self._pop_next_claim(point, now) for point in points]
        awards = [_award_for(claim) for claim in claims if claim is not None]
        self._ledger.award(awards)
        return awards

    def _pop_next_claim(self, point: Point, now: float) -> RequestedClaim | None:
        """Return the queued claim that gets a data point now, and drop those that cannot get it."""
        self._queue.drop_overdue(point, now)
        if not is_grantable(self._systems, point):
            self._queue.drop(point)
            return None
        if not self._ledger.is_free(point, now):
            return None
        if self._ledger.is_doubtful(point):
            self._queue.drop(point)
            return None
        return self._queue.pop_first(point, self._is_still_valid)

    def _is_still_valid(self, claim: RequestedClaim) -> bool:
        """Repeat the checks of `request` and `_decide` on a claim that has waited in the queue."""
        return (
            self._admits(claim.node, claim.request)
            and not self._ledger.is_obsolete(claim)
            and not self._has_unleased_rival(claim)
        )


def _award_for(claim: RequestedClaim) -> PendingGrant:
    grant = Grant(claim.node, claim.number, claim.request.lease)
    return PendingGrant(claim.point, grant, claim.request.nonce)
