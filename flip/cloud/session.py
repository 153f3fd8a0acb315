"""Decides when a node reads, rehearses and assigns the addresses of one cloud."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator

import msgspec
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.timers import Timers
from flip.cloud.access import CloudLink
from flip.cloud.route import NEVER, CallFailure, CloudRoute, failure_after
from flip.cloud.worker.messages import CloudReply, Verb

# All in seconds.
FIRST_GAP = 0.25  # between the reads that follow a change; later ones are further apart
URGENT = 4.0  # the longest pause between calls while a failover waits for them
LONGEST_RETRY = 30.0  # of an assignment that needs an operator
READS_PER_REHEARSAL = 8
FOLLOWERS = 2  # of an accepted assignment; after an outage, each round has that many times more


class SessionState(msgspec.Struct):
    """All that a session keeps across a change of the configuration, and ``flip restart``.

    :ivar routes: by address.
    :ivar changed_at: the last event after which an address may move; reads are frequent then.
    :ivar read_at: when the last read began.
    :ivar calls: how many calls of the API a read takes; reads are that much rarer.
    :ivar rehearsals: how many have passed; they take the addresses in turn.
    :ivar is_tested: whether a read, and the rehearsal that follows it, have ever passed.
    """

    routes: dict[str, CloudRoute] = {}
    changed_at: float = NEVER
    read_at: float = NEVER
    calls: int = 1
    read_failure: CallFailure | None = None
    rehearsed_at: float = NEVER
    rehearsals: int = 0
    rehearsal_failure: CallFailure | None = None
    is_tested: bool = False

    @property
    def error(self) -> str | None:
        """Why this node cannot use the API at all."""
        failures = self.read_failure, self.rehearsal_failure
        return next((failure.error for failure in failures if failure and failure.counts), None)


class CloudSession:
    """Makes the calls for one `CloudLink`. It never unassigns, and an error changes no answer.

    :param interval: the seconds between routine reads.
    :param changed: called after each reply, and when a call is due; it has to call `advance`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        link: CloudLink,
        state: SessionState,
        interval: float,
        changed: Callable[[], None],
    ) -> None:
        self.state = state
        self.interval = interval
        self._clock = clock
        self._link = link
        self._changed = changed
        self._timers = Timers(clock)
        self._is_probing = False  # a read or a rehearsal is under way
        self._assignments: dict[str, Deferred[None]] = {}  # under way, by address

    def close(self) -> None:
        """Abandon all calls."""
        self._timers.stop()
        self._link.close()

    def stir(self) -> None:
        """Read at once, and often for a while."""
        self.state.changed_at = self._clock.seconds()

    def read_now(self) -> None:
        """Read once, without waiting for the next turn."""
        self.state.read_at = NEVER

    def retry(self) -> None:
        """Forget the failures and repairs, and test the API at once."""
        state = self.state
        self.read_now()
        state.rehearsed_at = NEVER
        for route in state.routes.values():
            route.failure = None
            route.repairs = []
            route.repetitions = []
            route.bars = route.accepted = 0
            route.is_effect_due = False

    def advance(self, permitted: Callable[[str], bool]) -> None:
        """Start the calls that are due, and withdraw the assignments that are no longer right.

        :param permitted: returns whether the cluster's state allows assigning a held address.
        """
        now = self._clock.seconds()
        routes = self.state.routes
        for address in list(self._assignments):
            if not (routes[address].is_held and permitted(address)):
                self._assignments.pop(address).cancel()
                self.stir()  # the cloud may have received it
        wanted = [
            address
            for address, route in routes.items()
            if route.wants_assignment and address not in self._assignments and permitted(address)
        ]
        due = [self._assign_due(wanted), *self._end_bars()]
        if not self._is_probing and now >= self._next_read():
            self._read()
        if not self._is_probing:
            due.append(self._next_read())
        self._timers.start(min(due) - now, self._changed)

    def _assign_due(self, wanted: list[str]) -> float:
        """Start assignments; return when the next retry is due.

        Failed ones are retried one at a time, so that many addresses do not use up a rate limit.
        """
        routes = self.state.routes
        failures = {address: failure for address in wanted if (failure := routes[address].failure)}
        for address in wanted:
            if address not in failures:
                self._assign(address)
        if not failures or self._assignments:
            return math.inf
        latest = max(failures.values(), key=lambda failure: failure.last)
        due = latest.retry_at(LONGEST_RETRY if latest.is_lasting else URGENT)
        if self._clock.seconds() < due:
            return due
        self._assign(min(failures, key=lambda address: failures[address].last))
        return math.inf

    def _end_bars(self) -> Iterator[float]:
        """Forget the failed assignments of released addresses; yield when the others expire."""
        for route in self.state.routes.values():
            if route.is_held or route.failure is None:
                continue
            if self.state.error:  # it explains the failure, and its end will show
                route.failure = None
                route.bars = max(0, route.bars - 1)
            elif self._clock.seconds() >= route.barred_until:
                route.failure = None
            else:
                yield route.barred_until

    def _next_read(self) -> float:
        state = self.state
        if state.read_at == NEVER or state.changed_at > state.read_at:
            return NEVER
        is_awaited = any(route.is_effect_due for route in state.routes.values())
        longest = min(URGENT, self.interval) if is_awaited else self.interval * state.calls
        if failure := state.read_failure or state.rehearsal_failure:
            return failure.retry_at(longest)
        return state.read_at + min(longest, max(FIRST_GAP, (state.read_at - state.changed_at) / 2))

    def _call(
        self, verb: Verb, address: str, record: Callable[[CloudReply, float], None]
    ) -> Deferred[None]:
        """Make a call, and pass its reply and the time at which it began to `record`."""
        began = self._clock.seconds()

        def replied(reply: CloudReply) -> None:
            record(reply, began)
            self._changed()

        return self._link.call(verb, address).addCallbacks(replied, _ignore_cancellation)

    def _read(self) -> None:
        self._is_probing = True
        self.state.read_at = self._clock.seconds()
        self._call("read", "", self._record_read)

    def _record_read(self, reply: CloudReply, began: float) -> None:
        state = self.state
        now = self._clock.seconds()
        self._is_probing = False
        state.read_failure = failure_after(state.read_failure, reply, began, now)
        if reply.error:
            return
        state.calls = reply.calls
        for address, route in state.routes.items():
            route.observe(address in reply.routed, reply.faults.get(address), began, now)
        usable = [address for address, route in state.routes.items() if not route.fault]
        if not usable:
            state.rehearsal_failure = None
            state.is_tested = True
        elif self._is_rehearsal_due():
            self._is_probing = True
            self._call("rehearse", usable[state.rehearsals % len(usable)], self._record_rehearsal)

    def _is_rehearsal_due(self) -> bool:
        """Return whether to rehearse now. That never delays the confirmation of an assignment."""
        state = self.state
        routes = state.routes.values()
        if any(route.is_effect_due for route in routes) and state.is_tested:
            return False
        if any(route.failure and route.failure.since > state.rehearsed_at for route in routes):
            return True
        period = (READS_PER_REHEARSAL - 0.5) * self.interval * state.calls
        is_old = self._clock.seconds() >= state.rehearsed_at + period
        return is_old or state.rehearsal_failure is not None or not state.is_tested

    def _record_rehearsal(self, reply: CloudReply, began: float) -> None:
        state = self.state
        now = self._clock.seconds()
        self._is_probing = False
        if not reply.error:
            self._forgive_refusals()
        state.rehearsal_failure = failure_after(state.rehearsal_failure, reply, began, now)
        state.rehearsed_at = began
        if reply.error and state.read_failure is not None:  # the API has not recovered yet
            state.read_failure = failure_after(state.read_failure, reply, began, now)
        if not reply.error:
            state.rehearsals += 1
            state.is_tested = True

    def _assign(self, address: str) -> None:
        route = self.state.routes[address]

        def record(reply: CloudReply, began: float) -> None:
            del self._assignments[address]
            route.end_assignment(reply, began, self._clock.seconds())
            if not reply.error:
                self._note_progress()
            if route.failure is None or route.failure.count == 1:
                self.stir()  # even a failed call may have taken effect

        route.begin_assignment(self._clock.seconds())
        self._assignments[address] = self._call("assign", address, record)

    def _forgive_refusals(self) -> None:
        """After a write has passed, forget the failures that a refused rehearsal explains."""
        refusal = self.state.rehearsal_failure
        if refusal is not None and refusal.is_lasting:
            for route in self.state.routes.values():
                route.failure = None

    def _note_progress(self) -> None:
        """Forget what an accepted assignment disproves.

        A cloud may accept only one at a time, so just `FOLLOWERS` of the failed ones start at once.
        """
        now = self._clock.seconds()
        self._forgive_refusals()
        self.state.rehearsal_failure = None
        failed = [
            (route, route.failure)
            for route in self.state.routes.values()
            if route.is_held and route.failure is not None and not route.failure.is_lasting
        ]
        for rank, (route, failure) in enumerate(failed):
            waiting = CallFailure(failure.error, is_lasting=False, since=now, last=now)
            route.failure = None if rank < FOLLOWERS else waiting


def _ignore_cancellation(failure: Failure) -> None:
    failure.trap(CancelledError)
