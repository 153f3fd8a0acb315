"""What a node knows about one address in a cloud, and when it wants to assign it; no I/O.

The first assignment of an address takes it over. Once a read has found the address on its new
holder, each further assignment is a *repair*. Times are those of the reactor, and survive
``flip restart``.
"""

from __future__ import annotations

import msgspec
from msgspec import structs

from flip.base.durations import backoff
from flip.cloud.worker.messages import CloudReply

NEVER = -1e9  # the time of something that has not happened; JSON has no infinity
MOST_REPAIRS = 5  # of one address within `REPAIR_WINDOW`
INEFFECTIVE = 4  # accepted assignments without effect, after which a different node should try
RECOVERY = 4  # successes in a row that end a failure that counts; a throttled API allows a few

# All in seconds.
REPAIR_WINDOW = 3600.0
GRACE = 3.0  # for which calls may fail before the node counts as unable to use the API
FIRST_RETRY = 0.25  # after a failed call; it doubles
FIRST_EFFECT = 5.0  # for an accepted assignment to show; it doubles
FIRST_BAR = 60.0  # for which a failed assignment counts after the release; it doubles
LONGEST_BAR = 86400.0


class CallFailure(msgspec.Struct, frozen=True):
    """Consecutive failures of one kind of call.

    :ivar since: when the first call began.
    :ivar last: when the latest one ended.
    :ivar successes: the calls that have succeeded since the last one failed.
    """

    error: str
    is_lasting: bool
    since: float
    last: float
    count: int = 1
    successes: int = 0

    @property
    def counts(self) -> bool:
        """Whether this is more than a passing error."""
        return self.is_lasting or self.last - self.since >= GRACE

    def retry_at(self, longest: float) -> float:
        """Return the time of the next attempt, given the longest pause."""
        due = self.last + backoff(0 if self.successes else self.count - 1, FIRST_RETRY, longest)
        return due if self.counts else min(due, self.since + GRACE)


def failure_after(
    before: CallFailure | None, reply: CloudReply, began: float, now: float
) -> CallFailure | None:
    """Return the failures that a reply leaves."""
    if not reply.error:
        if before is None or before.is_lasting or not before.counts:
            return None
        recovering = structs.replace(before, last=now, successes=before.successes + 1)
        return recovering if recovering.successes < RECOVERY else None
    if before is None:
        return CallFailure(reply.error, reply.is_lasting, began, now)
    return CallFailure(reply.error, reply.is_lasting, before.since, now, before.count + 1)


class CloudRoute(msgspec.Struct, omit_defaults=True):
    """The state of one address.

    :ivar is_here: whether the cloud routes it to this host, by the last answer of the API or of a
        peer that serves it; None if there was none.
    :ivar fault: why the cloud could not route it here, by the last answer.
    :ivar held_since: None unless this node holds it.
    :ivar stale_before: a read that began earlier says nothing about it.
    :ivar missed_since: when a read first found it elsewhere, since the last assignment.
    :ivar is_confirmed: whether a read has found it here since this node acquired it.
    :ivar is_excused: whether the next assignment is no fight, because a peer may have had the
        address, or the last call has failed.
    :ivar accepted: the assignments that the cloud has accepted since a read last found it here.
    :ivar is_effect_due: whether the last of those may still take effect.
    :ivar may_arrive: the same, but it outlasts the release, until the next answer.
    :ivar repairs: the times of the repairs that count towards the limit.
    :ivar repetitions: those of the assignments that followed one without effect. They count too,
        until a read shows that the cloud was only slow.
    :ivar superseded: the absent peers from which this node has taken it over. If they return,
        their claims to serve it are older news.
    :ivar failure: of its assignments.
    :ivar bars: how often this node has released it after a failure, since it last served it.
    """

    is_here: bool | None = None
    fault: str | None = None
    held_since: float | None = None
    released_at: float = NEVER
    stale_before: float = NEVER
    missed_since: float | None = None
    is_confirmed: bool = False
    is_excused: bool = False
    accepted: int = 0
    accepted_at: float = NEVER
    is_effect_due: bool = False
    may_arrive: bool = False
    repairs: list[float] = []
    repetitions: list[float] = []
    superseded: set[str] = set()
    failure: CallFailure | None = None
    bars: int = 0

    @property
    def is_held(self) -> bool:
        return self.held_since is not None

    @property
    def answer(self) -> bool | None:
        """`is_here`, but an accepted assignment counts as carried out, unless others were not."""
        return (self.may_arrive and self.failure is None) or self.is_here

    @property
    def wants_assignment(self) -> bool:
        """Whether its holder should ask for it, if the cluster's state allows that."""
        return self.is_held and not (self.is_here or self.fault or self.is_effect_due)

    @property
    def error(self) -> str | None:
        """Why this node cannot be relied on to get the address."""
        failure = self.failure
        return self.fault or (failure.error if failure and failure.counts else None)

    @property
    def barred_until(self) -> float:
        """Until when a failed assignment counts, once the address was released.

        No rehearsal has shown that failure, so the next attempt may interrupt clients again.
        """
        return self.released_at + backoff(self.bars - 1, FIRST_BAR, LONGEST_BAR)

    def acquire(self, now: float, absent_holders: set[str]) -> None:
        self.superseded = absent_holders
        self.held_since = now
        self.stale_before = now
        self.missed_since = None
        self.is_confirmed = self.is_excused = self.is_effect_due = False
        self.accepted = 0
        self.failure = None

    def release(self, now: float) -> None:
        self.held_since = None
        self.released_at = now
        self.is_effect_due = False
        if self.failure is not None and self.failure.counts:
            self.bars += 1
        else:
            self.failure = None

    def lose_to_peer(self, now: float) -> None:
        """Record that a peer serves it, which is a later answer than this node's."""
        self.is_here = self.may_arrive = False
        self.is_excused = True
        self.stale_before = now
        # A holder reads again before it repairs, because the peer's record may be the older news.
        self.missed_since = None

    def doubt(self) -> None:
        """Forget that it was here, because a peer may have had it while this node was away."""
        if self.answer:
            self.is_here = None
        self.may_arrive = self.is_effect_due = False

    def observe(self, is_here: bool, fault: str | None, began: float, now: float) -> None:
        """Record the result of a read that began at `began`."""
        self.fault = fault
        if began < self.stale_before:
            return
        self.is_here = is_here
        if is_here and self.is_held:
            self.is_confirmed = True
            self.is_effect_due = self.is_excused = False
            self.missed_since = self.failure = None
            self.accepted = self.bars = 0
            self.repetitions = []
        elif self.is_held:
            self._miss(began, now)
        elif is_here and self.failure is not None and not self.failure.is_lasting:
            self.failure = None  # the assignment was only late
        self.may_arrive = self.is_effect_due

    def _miss(self, began: float, now: float) -> None:
        if self.is_effect_due:
            if began < self.accepted_at + backoff(self.accepted - 1, FIRST_EFFECT, REPAIR_WINDOW):
                return
            self.is_effect_due = False
            if self.accepted >= INEFFECTIVE:
                error = "the cloud accepts the assignment, but does not carry it out"
                self.failure = CallFailure(error, True, now, now)
        if self.missed_since is None:
            self.missed_since = now

    def is_capped(self, now: float) -> bool:
        """Return whether a further assignment would exceed the limit."""
        recent = sum(now - time < REPAIR_WINDOW for time in (*self.repairs, *self.repetitions))
        return self._is_limited and recent >= MOST_REPAIRS

    @property
    def _is_limited(self) -> bool:
        """Whether the next assignment counts; the retry of a failed call does not."""
        return (self.is_confirmed or self.accepted > 0) and not self.is_excused

    def begin_assignment(self, now: float) -> None:
        if self._is_limited:
            times = self.repetitions if self.accepted else self.repairs
            times[:] = [*times[1 - MOST_REPAIRS :], now]
        self.is_excused = True  # until the cloud has accepted it or carried it out

    def end_assignment(self, reply: CloudReply, began: float, now: float) -> None:
        if reply.error:
            self.failure = failure_after(self.failure, reply, began, now)
            return
        if self.accepted < INEFFECTIVE:
            self.failure = None
        self.accepted += 1
        self.accepted_at = self.stale_before = now
        self.is_effect_due = self.may_arrive = True
        self.is_excused = False
        self.missed_since = None
