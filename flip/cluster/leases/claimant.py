"""The claimant's state machine: this node's lease requests and grants for one system.

A *lease claim*, here simply a claim, is one numbered attempt to get the lease of a data point. It
is *permitted* while a quorum of voters has granted requests that were sent less than
`LeaseTerms.permit` ago. It is contested while a different node holds or requests the same data
point. Claims with identical grants share a `RenewalBatch`, which has their times.

The rules that this module keeps are:

- Claim numbers only rise, and a release frees its number and all lower ones (E1).
- Only a voter's own grant counts, and its age is measured from the sending of the request (E2).
- A resource is active only while its claim is permitted (E5).
- A contested claim that has only a minority is withdrawn, so that two rivals cannot block each
  other, but never once its resource may be active (E6).
- When a voter asks about a claim that has ended, it gets a release (E7).

`LeaseClient` and `LeasePermit` drive this class. It does no I/O: events and the time are arguments,
and the claims to send are return values. Rules E1 to E14 are defined in docs/internals/leases.md.
"""

from __future__ import annotations

import math
import random
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import NamedTuple

from flip.base.durations import backoff
from flip.cluster.leases.claim_numbers import ClaimNumberSource
from flip.cluster.leases.lease import NOTICE, LeaseTerms
from flip.cluster.leases.renewal_batches import NEVER, Claims, RenewalBatch, RenewalBatches
from flip.cluster.wire.messages import ClaimNumber, Numbered

FEWEST_TRIES = 6  # requests to an unresponsive voter within `timeout`
EARLIER = 0.1  # fraction of the renewal interval; applied once for jitter and once for batching
_SHORTEST_INTERVAL = 1 - 2 * EARLIER  # the part of the renewal interval that is left after both
MOST_DOUBLINGS = 4  # limit of the exponential backoff after a claim fails to get a quorum
_FIRST_BACKOFF = 1 / 4  # the longest wait after a first withdrawal, as a fraction of `timeout`
_LEAST_BACKOFF = 1 / 4  # the shortest random wait, as a fraction of the longest


@dataclass(frozen=True, slots=True)
class _Request:
    """A request that `voter` may still answer.

    :ivar sent: the time from which a grant counts. That is when the request was sent, unless the
        lease has changed since; see `Claimant._change_terms`.
    """

    voter: str
    sent: float
    claims: Claims


class LeaseExtension(NamedTuple):
    """The effect of a voter's grant on this node's leases.

    :ivar permitted: the data points that have just become permitted.
    :ivar prolonged: the data points whose deadline was extended, by batch; valid only until the
        claims change.
    """

    permitted: list[str]
    prolonged: list[Collection[str]]


class Claimant:
    """This node's claims to the data points of one exclusive system.

    Each data point is in exactly one of four states:

    state        kept in               next state
    idle                               requested, by `pursue`
    requested    `_batches`            begun, by `begin`; backing off, if `expire` withdraws it
    backing off  `_backoff_until`      requested, by `expire`
    begun        `_batches`, `_begun`  none, because its resource may be active

    `relinquish` leads from any state to idle. `refused` may replace a requested claim with one that
    has a higher number.

    A data point also counts as a leftover until its first `relinquish`, because an earlier run may
    have left it active. The caller must run `down` and `relinquish` before it first calls `pursue`:
    the release of any new claim would also free the earlier run's grant.

    Two methods drop grants but keep the claims. `disregard` keeps the deadlines, so the resources
    stay active. `forfeit` voids those too.

    The caller must pass each request that it sends to `asked`, and each response to `heard` and
    `answered`. It must call `expire` regularly, and send the voters a release for every claim that
    `relinquish`, `expire` or `refused` returns.

    :param data: the system's data points.
    :param timeout: seconds after which a contested claim without a quorum is withdrawn (E6). An
        uncontested claim is kept, because it is only waiting for a slow voter.
    """

    def __init__(
        self,
        terms: LeaseTerms,
        data: Iterable[str],
        numbers: ClaimNumberSource,
        rng: random.Random,
        *,
        timeout: float,
    ) -> None:
        self.terms = terms
        self._numbers = numbers
        self._rng = rng
        self._timeout = timeout
        self._data = frozenset(data)
        # By data point. `relinquish` removes a data point from all of these.
        self._batches = RenewalBatches()
        self._begun: set[str] = set()  # `alive` was started, so only `down` ends these claims
        self._contested_at: dict[str, float] = {}  # when a rival was last seen
        self._backoff_until: dict[str, float] = {}  # when to claim it again
        self._failures: dict[str, int] = {}  # withdrawals since its last lease
        self._leftovers = set(self._data)  # possibly left by an earlier run; `down` has not run yet
        # These two may still name claims that have ended, which their readers skip.
        self._requests: dict[int, _Request] = {}  # by nonce, oldest first
        self._fresh: dict[str, None] = {}  # ordered set of claims not yet sent to any voter
        self._unanswered_since: dict[str, float] = {}  # per voter, its first unanswered request
        self._last_asked: dict[str, float] = {}  # per voter

    def switch(self, terms: LeaseTerms, data: Iterable[str], timeout: float) -> None:
        """Apply a new configuration.

        Existing leases stay valid until their deadlines. If the terms change, grants from the
        remaining voters still count, and all voters are asked again at once. New data points are
        treated as possibly left active by an earlier run.
        """
        self._timeout = timeout
        configured = frozenset(data)
        self._leftovers |= configured - self._data
        self._data = configured
        if terms != self.terms:
            self._change_terms(terms)

    def _change_terms(self, terms: LeaseTerms) -> None:
        """Drop the removed voters, and keep the expiry of every other grant and request.

        A grant lasts for the lease that was requested, but its expiry is computed as the send time
        plus the present lease. The send times are therefore shifted: if the lease rises from 3 to
        5 s, a request sent at 100 counts as sent at 98, and its grant still expires at 103.
        """
        lease_increase = terms.lease - self.terms.lease
        self.terms = terms
        for batch in self._batches:
            batch.granted = {
                voter: sent - lease_increase
                for voter, sent in batch.granted.items()
                if voter in terms.voters
            }
            batch.due.clear()
        self._requests = {
            nonce: replace(request, sent=request.sent - lease_increase)
            for nonce, request in self._requests.items()
            if request.voter in terms.voters  # a removed voter's late grant must not count
        }
        self._unanswered_since = {
            voter: since for voter, since in self._unanswered_since.items() if voter in terms.voters
        }

    def disregard(self) -> None:
        """Discard all grants and pending requests, but keep the existing deadlines.

        After a forced reconfiguration, old grants from the smaller voter set could form a quorum
        that does not intersect a quorum of the former set.
        """
        for batch in self._batches:
            batch.granted.clear()
            batch.due.clear()
        self._requests.clear()

    @property
    def active(self) -> bool:
        """True if any claim is requested, held or backing off."""
        return bool(self._batches or self._backoff_until)

    @property
    def count(self) -> int:
        """The number of current claims."""
        return len(self._batches.of)

    def pursue(self, datum: str) -> None:
        """Claim a data point until it is relinquished."""
        if datum not in self._batches.of and datum not in self._backoff_until:
            self._new_claim(datum)

    def begin(self, datum: str) -> None:
        """Record that `alive` is about to run; from then on, only `relinquish` ends the claim."""
        self._begun.add(datum)

    def relinquish(self, datum: str) -> ClaimNumber | None:
        """End the claim to an inactive data point; return the claim number to release, if any.

        Without a claim, an earlier run's claims are released instead, once per data point.
        """
        self._backoff_until.pop(datum, None)
        self._failures.pop(datum, None)
        self._contested_at.pop(datum, None)
        self._begun.discard(datum)
        number = self._batches.remove(datum)
        if number is not None:
            self._leftovers.discard(datum)
            return number
        if datum in self._leftovers:
            self._leftovers.discard(datum)
            return self._numbers.floor
        return None

    def expire(self, now: float) -> list[Numbered]:
        """Do the periodic work; withdraw and return the stuck, contested claims (E6)."""
        self._end_backoffs(now)
        self._batches.join(now, oldest=now - self.terms.permit)
        withdrawn = self._stuck_claims(now)
        for datum, _ in withdrawn:
            self._back_off(datum, now)
        self._forget_requests(now)
        return withdrawn

    def _end_backoffs(self, now: float) -> None:
        for datum in [datum for datum, until in self._backoff_until.items() if until <= now]:
            del self._backoff_until[datum]
            self.pursue(datum)

    def _stuck_claims(self, now: float) -> list[Numbered]:
        """Return the contested claims that have had only a minority for `timeout`.

        This also updates `RenewalBatch.split`, the time since which a batch has had a minority.
        """
        stuck = []
        for batch in self._batches:
            has_minority = bool(batch.granted) and not _permits(batch, now)
            if not has_minority:
                batch.split = None
            elif batch.split is None:
                batch.split = now
            elif now - batch.split >= self._timeout:
                stuck += [
                    (datum, number)
                    for datum, number in batch.claims.items()
                    if self._blocks_rival(datum, now)
                ]
        return stuck

    def _blocks_rival(self, datum: str, now: float) -> bool:
        """Return whether a claim was contested recently, and can still be withdrawn."""
        return (
            datum not in self._begun and now - self._contested_at.get(datum, NEVER) < self._timeout
        )

    def fresh(self) -> list[Numbered]:
        """Return and clear the claims that have not been sent yet; every voter must get them."""
        fresh = self._fresh
        self._fresh = {}
        return [(datum, number) for datum in fresh if (number := self.number(datum)) is not None]

    def renewal(self, voter: str, now: float, most: int) -> tuple[Claims, list[Numbered]]:
        """Return the claims due for a voter: those to renew by hash, and up to `most` by name.

        A hash can only renew grants, so a claim that the voter has not granted is named. The voter
        compares the hash with all its grants to this node. If any granted claim is due, the hash
        therefore covers all of them.

        As an exception, an unresponsive voter is probed with the hash if that covers every claim
        and all are permitted. Should it return without these grants, it reports a mismatch.
        """
        due = self._due_batches(voter, now)
        if not due:
            return {}, []
        is_one_permitted_batch = len(self._batches) == 1 and _permits(due[0], now)
        if is_one_permitted_batch and self.is_unresponsive(voter, now):
            return self._batches.claims(due), []
        oldest = now - self.terms.permit

        def is_granted(batch: RenewalBatch) -> bool:
            return batch.granted.get(voter, NEVER) > oldest

        by_hash: Claims = {}
        if any(map(is_granted, due)):
            by_hash = self._batches.claims(list(filter(is_granted, self._batches)))
        ungranted = [batch for batch in due if not is_granted(batch)]
        return by_hash, self._most_urgent(voter, ungranted, most, now)

    def by_name(self, voter: str, nonce: int, now: float, most: int) -> list[Numbered]:
        """Return up to `most` claims to request by name after a renewal's hash did not match.

        The claims of that renewal are moved into batches of their own.
        """
        request = self._find_request(voter, nonce)
        batches = [] if request is None else self._isolate(request.claims)
        return self._most_urgent(voter, batches, most, now)

    def _isolate(self, claims: Claims) -> list[RenewalBatch]:
        """Give those of `claims` that are still current batches of their own, and return these.

        What is then recorded in the batches affects no other claim, so none gains a grant that it
        did not get.
        """
        return self._batches.apart(claims)

    def _due_batches(self, voter: str, now: float) -> list[RenewalBatch]:
        """Return the batches that are due, plus those nearly due, so that they stay aligned."""
        if all(batch.due.get(voter, now) > now for batch in self._batches):
            return []
        soon = now + self.terms.renewal * EARLIER
        return [batch for batch in self._batches if batch.due.get(voter, now) <= soon]

    def _most_urgent(
        self, voter: str, batches: list[RenewalBatch], most: int, now: float
    ) -> list[Numbered]:
        """Return up to `most` claims, preferring the least recently granted, then requested."""
        if sum(len(batch.claims) for batch in batches) > most:
            # Skip the batches that the voter has granted too recently for a renewal to be due.
            recent = now - self.terms.renewal * _SHORTEST_INTERVAL
            batches = [batch for batch in batches if batch.granted.get(voter, NEVER) < recent]
            batches.sort(
                key=lambda batch: (batch.granted.get(voter, NEVER), batch.due.get(voter, NEVER))
            )
        return _first_claims(batches, most)

    def asked(self, nonce: int, voter: str, claims: Claims, now: float) -> None:
        """Record that a request is being sent, with a unique nonce (E2); schedule its retry."""
        self._requests[nonce] = _Request(voter, now, claims)
        if not self._is_asking(voter, now):
            self._unanswered_since.pop(voter, None)
        self._unanswered_since.setdefault(voter, now)
        self._last_asked[voter] = now
        for batch in self._isolate(claims):
            batch.due[voter] = now + self._timeout / FEWEST_TRIES

    def _is_asking(self, voter: str, now: float) -> bool:
        """Return whether a voter was asked within the last lease.

        Its silence means nothing while this node has no claims, or is stalled.
        """
        return now - self._last_asked.get(voter, NEVER) <= self.terms.lease

    def _find_request(self, voter: str, nonce: int) -> _Request | None:
        request = self._requests.get(nonce)
        return request if request is not None and request.voter == voter else None

    def heard(self, voter: str, nonce: int) -> None:
        """Record that a voter responded, whether with a grant or a refusal."""
        if self._find_request(voter, nonce) is not None:
            self._unanswered_since.pop(voter, None)

    def is_unresponsive(self, voter: str, now: float) -> bool:
        """Return whether a voter has been unresponsive for more than half of `timeout`."""
        return now - self._unanswered_since.get(voter, now) > self._timeout / 2

    def is_unanswered(self, now: float) -> bool:
        """Return whether there are claims, and too many voters are unresponsive for a lease."""
        responsive = sum(not self.is_unresponsive(voter, now) for voter in self.terms.voters)
        return self.active and responsive < self.terms.quorum

    def unreachable(self, now: float) -> dict[str, float]:
        """Return the voters that have not responded for a whole lease, each with the seconds."""
        return {
            voter: now - since
            for voter, since in sorted(self._unanswered_since.items())
            if self._batches and self._is_asking(voter, now) and now - since > self.terms.lease
        }

    def answered(
        self, voter: str, nonce: int, granted: Iterable[Numbered] | None, now: float
    ) -> LeaseExtension:
        """Record a voter's grants, and return the leases that they start or extend.

        :param granted: the granted claims, or None for all claims in the request.
        """
        request = self._find_request(voter, nonce)
        extension = LeaseExtension([], [])
        if request is None:
            return extension
        claims = request.claims
        sent = request.sent
        if granted is not None:
            claims = {datum: number for datum, number in granted if claims.get(datum) == number}
        next_renewal = sent + self.terms.renewal * self._rng.uniform(1.0 - EARLIER, 1.0)
        for batch in self._isolate(claims):
            was_permitted = _permits(batch, now)
            batch.granted[voter] = max(sent, batch.granted.get(voter, sent))
            batch.due[voter] = max(next_renewal, batch.due.get(voter, next_renewal))
            if self._advance_deadline(batch):
                extension.prolonged.append(batch.claims.keys())
            if _permits(batch, now):
                batch.split = None
                if not was_permitted:
                    extension.permitted.extend(batch.claims)
            elif batch.split is None:
                batch.split = now  # from now on, it has only a minority
        for datum in extension.permitted:
            self._failures.pop(datum, None)
        return extension

    def _advance_deadline(self, batch: RenewalBatch) -> bool:
        """Move a batch's deadline as far as a quorum's grants allow; return whether it moved."""
        if len(batch.granted) < self.terms.quorum:
            return False
        deadline = self._quorum_time(batch) + self.terms.permit
        if deadline <= batch.deadline:
            return False
        batch.deadline = deadline
        return True

    def _quorum_time(self, batch: RenewalBatch) -> float:
        """Return the oldest send time in the newest quorum of grants, which must exist."""
        return sorted(batch.granted.values())[-self.terms.quorum]

    def refused(self, refused: Iterable[Numbered], now: float) -> list[Numbered]:
        """Replace claims numbered below what a voter has seen; return the replaced ones (E1).

        :param refused: data points, each with the greatest number that the voter has seen from this
            node. If that is the current claim's number, the refusal counts as the sign of a rival.
            If it is greater, the claim is obsolete at that voter, and would never be granted.
        """
        refused = tuple(refused)
        # A voter that returns the current claim's own number has refused it because of a rival.
        # `contested` ignores all other entries.
        self.contested(refused, now)
        replaced = []
        for datum, seen in refused:
            self._numbers.rise_above(seen)
            number = self.number(datum)
            if number is not None and number < seen and datum not in self._begun:
                replaced.append((datum, number))
                self._new_claim(datum)
        return replaced

    def contested(self, points: Iterable[Numbered], now: float) -> None:
        """Record that another node holds or requests the data points of these claims.

        An entry whose number is not that of the current claim is ignored.
        """
        for datum, number in points:
            if self.number(datum) == number:
                self._contested_at[datum] = now

    def over(self, points: Iterable[Numbered]) -> list[Numbered]:
        """Return those of this node's claims in `points` that have ended (E7).

        A claim has not ended while an earlier run may have left its resource active. A number above
        the current claim's is never returned, because a release covers all lower numbers.

        `points` come from a voter, so this also makes later claim numbers exceed theirs (E1).
        """
        ended = []
        for datum, number in points:
            self._numbers.rise_above(number)
            current = self.number(datum)
            if datum not in self._leftovers and (current is None or number < current):
                ended.append((datum, number))
        return ended

    def permitted(self, datum: str, now: float) -> bool:
        """Return whether `alive` may run, and the resource may stay active (E5)."""
        batch = self._batches.of.get(datum)
        return batch is not None and _permits(batch, now)

    def deadline(self, datum: str) -> float | None:
        """Return the latest time to start `down`, or None if no quorum has granted the lease."""
        batch = self._batches.of.get(datum)
        return None if batch is None or batch.deadline == NEVER else batch.deadline

    def lease_end(self, datum: str) -> float:
        """Return a time until which a quorum certainly keeps its grants; requires a `deadline`.

        It is computed from the grants, because the deadline may stem from earlier terms.
        """
        batch = self._batches.of[datum]
        if len(batch.granted) < self.terms.quorum:
            # A change of configuration has discarded the grants. Every deadline precedes the end
            # of the lease from which it was computed, so it is a safe answer.
            return batch.deadline
        return self._quorum_time(batch) + self.terms.lease

    def alike(self) -> Iterator[Collection[str]]:
        """Iterate over the data points by batch; those in a batch have the same lease state."""
        return (batch.claims.keys() for batch in self._batches)

    def forfeit(self, data: Collection[str] | None = None) -> None:
        """Void the grants, deadlines and pending requests of `data`; None means all data points.

        The claims remain, and are permitted again only after answers to new requests.
        """
        if data is None:
            batches = list(self._batches)
            self._requests.clear()
        else:
            forfeited = {datum: number for datum in data if (number := self.number(datum))}
            batches = self._isolate(forfeited)
            for nonce, request in self._requests.items():
                claims = dict(request.claims)
                for datum in data:
                    claims.pop(datum, None)
                self._requests[nonce] = replace(request, claims=claims)
        for batch in batches:
            batch.granted = {}
            batch.due = {}
            batch.deadline = NEVER

    def grants(self, datum: str) -> Mapping[str, float]:
        """Return the voters that granted the current claim, each with its `_Request.sent`."""
        batch = self._batches.of.get(datum)
        return batch.granted if batch is not None else {}

    def number(self, datum: str) -> ClaimNumber | None:
        """Return the number of the current claim, or None if there is none."""
        batch = self._batches.of.get(datum)
        return batch.claims[datum] if batch is not None else None

    def _new_claim(self, datum: str) -> None:
        self._batches.add(datum, self._numbers.next())
        self._contested_at.pop(datum, None)
        self._fresh[datum] = None

    def _back_off(self, datum: str, now: float) -> None:
        """Withdraw a claim, and choose a random time for the next one (E6)."""
        failures = self._failures.get(datum, 0) + 1
        self._failures[datum] = failures
        self._batches.remove(datum)
        longest = backoff(min(failures, MOST_DOUBLINGS), self._timeout * _FIRST_BACKOFF, math.inf)
        self._backoff_until[datum] = now + self._rng.uniform(longest * _LEAST_BACKOFF, longest)

    def _forget_requests(self, now: float) -> None:
        """Drop the requests that are too old for a grant to permit anything."""
        for nonce, request in list(self._requests.items()):
            if now - request.sent <= self.terms.permit:
                break  # requests are in send order
            del self._requests[nonce]


def _permits(batch: RenewalBatch, now: float) -> bool:
    """Return whether a batch's deadline is more than `NOTICE` away (E5)."""
    return now < batch.deadline - NOTICE


def _first_claims(batches: Iterable[RenewalBatch], count: int) -> list[Numbered]:
    """Return the first `count` claims of these batches."""
    return list(islice(chain.from_iterable(batch.claims.items() for batch in batches), count))
