"""Scheduling for the reconciler: passes, pending decisions, pending hooks and claim updates.

`flip.reconciler.reconciler` describes passes. Each class here limits or defers one kind of work, so
that thousands of data points do not keep the node from answering probes.

While a node of a large cluster backs off to coalesce its work, `PassScheduler.pause` is the minimum
time between two passes. Otherwise it is 0.
"""

from __future__ import annotations

import enum
import heapq
import math
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sized
from contextlib import AbstractContextManager, contextmanager
from itertools import islice

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.steps import Lull
from flip.base.timers import Timers
from flip.cluster.wire.claims import Claims, Phase, differing
from flip.config import System

SHARE = 150  # decisions per pass and system; about 5 ms of CPU
TIME_SLICE = 0.02  # seconds of starting hooks before yielding to the event loop
STUCK = 5.0  # seconds, beyond twice its timeout, after which a hook is considered unkillable


# For `ClaimBatcher`:
PAUSE = 0.05  # minimum seconds for which claim updates are batched
PASSES = 4  # pauses between passes for which a node that is backing off batches its releases
# The changes of a claim that may be batched, each as the phase before and after.
ACQUIRED = {(Phase.TAKING, Phase.HELD)}
CLEANED_UP = {(Phase.UNSURE, Phase.RELEASING), (Phase.UNSURE, None), (Phase.RELEASING, None)}


# For `Handover`:
FEWEST = 50  # lower bound of the limit on the data points in flight in a handover
MOST = 100  # upper bound of the limit on the data points in flight in a handover
ROUNDS = 20  # target number of batches for a whole system, within those bounds
PATIENCE = 0.1  # seconds to wait for the next owner to acquire a released data point
SLOW = 1.0  # seconds to wait instead, while next owners are acquiring late
# seconds after which a stopping node no longer waits for slow next owners
LINGER = 3.0

# For `ResultBacklog`:
BACKLOG = 10  # batches of acquisitions whose results may wait for later batches


class Handover:
    """The data points that this node has released and their next owners have not yet acquired.

    Releasing is faster than acquiring. A node that released a thousand data points at full speed
    would leave most of them waiting for their next owner while it could still serve them.

    Each release is awaited for `PATIENCE`, and is then overdue. If an overdue one is acquired
    after all, the next owners are slow, not absent: for `SLOW` seconds, they then get that long.

    :param taken: returns whether a peer holds a data point.
    """

    def __init__(
        self, clock: IReactorTime, scheduler: PassScheduler, taken: Callable[[str], bool]
    ) -> None:
        self._clock = clock
        self._scheduler = scheduler
        self._taken = taken
        self._waiting: dict[str, float] = {}  # release times, oldest first
        self._overdue: set[str] = set()  # not acquired in time, and no longer awaited
        self._slow_until = -math.inf  # until then, next owners get `SLOW` instead of `PATIENCE`
        self._timers = Timers(clock)
        self._until = math.inf  # from then on, no new wait begins

    def __len__(self) -> int:
        return len(self._waiting)

    def room(self, count: int) -> int:
        """Return how many more data points may be released now, in a system of `count`."""
        return min(MOST, max(FEWEST, count // ROUNDS)) - len(self)

    def begin(self, data: Collection[str]) -> None:
        """Start waiting for the next owners of these released data points."""
        if self._clock.seconds() >= self._until:
            return
        for datum in self._waiting.keys() & data:
            del self._waiting[datum]
        self._waiting.update(dict.fromkeys(data, self._clock.seconds()))
        if data:
            self._timers.ensure(PATIENCE, self._expire)

    def claims_changed(self, data: Collection[str]) -> None:
        """Handle a change in the peers' claims on these data points."""
        if late := list(filter(self._taken, self._overdue.intersection(data))):
            self._overdue.difference_update(late)
            self._slow_until = self._clock.seconds() + SLOW
        taken = list(filter(self._taken, self._waiting.keys() & data)) if self._waiting else ()
        for datum in taken:
            del self._waiting[datum]
        if taken:
            self._scheduler.ask()

    def hurry(self) -> None:
        """Limit further waiting to `LINGER`, because this node is stopping."""
        self._until = min(self._until, self._clock.seconds() + LINGER)

    def stop(self) -> None:
        """Stop waiting for next owners."""
        self._waiting.clear()
        self._timers.stop()

    def _expire(self) -> None:
        """Stop waiting for the next owners whose time is up."""
        now = self._clock.seconds()
        patience = SLOW if now < min(self._slow_until, self._until) else PATIENCE
        expired = [datum for datum, since in self._waiting.items() if since + patience <= now]
        for datum in expired:
            del self._waiting[datum]
            self._overdue.add(datum)
        if self._waiting:
            oldest = next(iter(self._waiting.values()))
            left = oldest + patience - now
            self._timers.start(min(left, PATIENCE), self._expire)
        self._scheduler.ask()


class ResultBacklog:
    """Postpones the bookkeeping for acquired addresses while others are still unserved.

    They already answer, and their claims are journaled and published as taking.

    :param transaction: returns a context in which journal writes become one.
    :ivar running: the number of batches that the provider is working on.
    """

    def __init__(
        self, scheduler: PassScheduler, transaction: Callable[[], AbstractContextManager[None]]
    ) -> None:
        self.running = 0
        self._scheduler = scheduler
        self._transaction = transaction
        self._waiting: deque[Callable[[], None]] = deque()

    @contextmanager
    def provider_working(self) -> Iterator[None]:
        """Count a batch as `running` for the duration of the context."""
        self.running += 1
        try:
            yield
        finally:
            self.running -= 1

    def add(self, record: Callable[[], None], count: int) -> None:
        """Record `count` acquisitions, in the order of their arrival.

        A peer's `Handover` releases at most `MOST` data points and waits for their acquisition. A
        batch of that size is therefore recorded at once, unless earlier ones are waiting.
        """
        if count > MOST or self._waiting:
            self._waiting.append(record)
        else:
            record()

    def advance(self) -> None:
        """Record the batches beyond `BACKLOG` or, if the provider is idle, the oldest one."""
        if self.running:
            self._shorten(BACKLOG)
        else:
            self._shorten(max(0, len(self._waiting) - 1))

    def flush(self) -> None:
        """Record all batches."""
        self._shorten(0)

    def _shorten(self, length: int) -> None:
        """Record the oldest batches until only `length` remain."""
        while len(self._waiting) > length:
            self._scheduler.ask()
            with self._transaction():
                self._waiting.popleft()()


class ClaimBatcher:
    """Batches the claim update that no peer waits for: from taking to held.

    Publishing an update costs each node about as much as running a short hook. While a node of a
    large cluster backs off, it also batches its releases, which at worst delays the next owners.
    """

    def __init__(self, clock: IReactorTime, scheduler: PassScheduler) -> None:
        self._timers = Timers(clock)
        self._scheduler = scheduler
        self._withheld = False  # whether an update is waiting for the end of the pause

    def should_publish(self, published: Claims, claims: Claims, crowded: Collection[str]) -> bool:
        """Return whether to publish the claims now; if not, a later pass is already scheduled.

        :param published: the claims that were last published.
        :param crowded: the systems with many outstanding hooks.
        """
        if not crowded:
            self._withheld = False
            return True
        backoff = self._scheduler.pause()
        batched = ACQUIRED | CLEANED_UP if backoff else ACQUIRED
        is_batching = self._timers.pending(self._scheduler.ask)  # the pass that ends the pause
        if not is_batching:
            if claims == published:
                return True
            self._timers.start(max(PAUSE, PASSES * backoff), self._scheduler.ask)
            if self._withheld or not backoff:  # the update has waited, or is the first of a burst
                self._withheld = False
                return True
        self._withheld = _can_wait(published, claims, crowded, batched)
        return not self._withheld

    def stop(self) -> None:
        """Cancel the scheduled reconciliation pass."""
        self._timers.stop()


def _can_wait(
    published: Claims, claims: Claims, crowded: Collection[str], batched: Collection[object]
) -> bool:
    """Return whether every change of the claims is in a crowded system, and among `batched`."""
    return published.keys() == claims.keys() and all(
        name in crowded and (published[name].get(datum), phases.get(datum)) in batched
        for name, phases in claims.items()
        for datum in differing(published[name], phases)
    )


class PassScheduler:
    """Schedules reconciliation passes, coalescing concurrent requests.

    :param take: runs one pass.
    :param pause: returns the minimum seconds between two passes.
    :param start_hooks: starts the hooks that an earlier pass queued.
    :param is_long: returns whether a pass takes so long that it should wait for a `Lull`.
    :ivar requests: the number of passes that have begun because of `ask`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        take: Callable[[], None],
        pause: Callable[[], float] = lambda: 0.0,
        start_hooks: Callable[[], None] = lambda: None,
        is_long: Callable[[], bool] = lambda: False,
    ) -> None:
        self.pause = pause
        self._is_long = is_long
        self._lull = Lull(clock)
        self._start_hooks = start_hooks
        self._last = -math.inf
        self._clock = clock
        self._take = take
        self._timers = Timers(clock)
        self.requests = 0

    def ask(self) -> None:
        """Schedule a pass as soon as the pause allows, unless one is pending."""
        if not self._timers.pending(self._begin):
            self._timers.by(self._last + self.pause(), self._begin)

    def proceed(self) -> None:
        """Schedule a pass without a pause, for the systems that the last one has left out."""
        self._timers.ensure(0, self._continue)

    def hurry(self) -> None:
        """Schedule a pass; if it has to wait, start the queued hooks in the meantime."""
        self.ask()
        due = self._timers.deadline(self._begin)
        if due is not None and due > self._clock.seconds():
            self._timers.ensure(0, self._start_hooks)

    def stop(self) -> None:
        """Cancel the pending pass, and ignore further requests."""
        self._timers.stop()

    def _begin(self) -> None:
        self._timers.cancel(self._continue)
        if self._must_wait():
            self._timers.start(0, self._begin)
            return
        self._last = self._clock.seconds()
        self.requests += 1
        self._take()

    def _continue(self) -> None:
        due = self._timers.deadline(self._begin)
        if due is not None and due <= self._clock.seconds():
            return  # that pass does both
        if self._must_wait():
            self.proceed()
        else:
            self._take()

    def _must_wait(self) -> bool:
        return self._is_long() and not self._lull.has_come()


class UniqueQueue:
    """A FIFO queue of data points that await a decision, without duplicates.

    One node's failure can affect thousands of data points. Deciding on all of them in a single pass
    would keep this node from answering probes.
    """

    def __init__(self, scheduler: PassScheduler) -> None:
        self._scheduler = scheduler
        self._waiting: dict[str, None] = {}  # ordered, so that hook order is deterministic

    def __len__(self) -> int:
        return len(self._waiting)

    def mark(self, data: Iterable[str]) -> None:
        """Queue data points whose situation may have changed."""
        before = len(self._waiting)
        self._waiting.update(dict.fromkeys(data))
        if len(self._waiting) > before:
            self._scheduler.ask()

    def take(self, *, ask: bool = True) -> list[str]:
        """Remove and return up to `SHARE` data points; if `ask`, schedule a pass for the rest."""
        share = list(islice(self._waiting, SHARE))
        for datum in share:
            del self._waiting[datum]
        if ask:
            self.ask()
        return share

    def ask(self) -> None:
        """Schedule a pass if any data points are waiting."""
        if self._waiting:
            self._scheduler.ask()


class HookPriority(enum.IntEnum):
    """The order of hooks: acquisitions, then releases that peers wait for, then cleanup.

    A LAPSED release bypasses all limits, because the lease is about to be granted to a peer.
    """

    LAPSED = 0
    ALIVE = 1
    DOWN = 2
    CLEANING = 3


class HookQueue:
    """A priority queue of hooks with a concurrency limit.

    Spawning a process takes a millisecond, and a hundred times as long on an overloaded host, so
    hooks are started over several passes if necessary.

    :param concurrency: returns the maximum number of concurrent hooks, except lapsed releases.
    :param stuck_after: returns the seconds after which a hook is considered stuck and its slot is
        reused; None if hooks always finish.
    """

    def __init__(
        self,
        clock: IReactorTime,
        scheduler: PassScheduler,
        *,
        concurrency: Callable[[], int],
        stuck_after: Callable[[], float | None],
    ) -> None:
        self._clock = clock
        self._scheduler = scheduler
        self._concurrency = concurrency
        self._stuck_after = stuck_after
        self._timers = Timers(clock)
        self._slots: set[int] = set()  # those in use; each stands for one call of `begun`
        self._count = 0  # numbers the heap entries and the slots
        self._running = 0
        self._heap: list[tuple[HookPriority, int, str]] = []  # priority, number, data point
        self._queued: dict[str, HookPriority] = {}

    @property
    def outstanding(self) -> int:
        """The number of running and queued hooks."""
        return self._running + len(self._queued)

    def exceeds(self, count: int) -> bool:
        """Return whether more than `count` hooks are outstanding, or any while passes back off."""
        return self.outstanding > (0 if self._scheduler.pause() else count)

    @property
    def full(self) -> bool:
        """True if all slots are in use; a pass is scheduled when one is freed."""
        return self._running >= self._concurrency()

    def add(self, datum: str, urgency: HookPriority) -> None:
        """Queue a data point, or raise its priority if it is already queued."""
        self.add_all((datum,), urgency)

    def add_all(self, data: Iterable[str], urgency: HookPriority) -> None:
        """Like `add`, for several data points in order."""
        for datum in data:
            if datum not in self._queued or self._queued[datum] > urgency:
                self._queued[datum] = urgency
                self._count += 1
                heapq.heappush(self._heap, (urgency, self._count, datum))

    def ready(self, gathered: Sized = (), downs: float = math.inf) -> Iterator[str]:
        """Yield the data points whose hooks may start; call `begun` for each one that does.

        :param gathered: the batch of hooks to start together, which the caller fills while it
            iterates; it counts towards the limit.
        :param downs: a stricter concurrency limit for releases.
        """
        began = self._clock.seconds()
        limit = self._concurrency()
        limits = {HookPriority.LAPSED: math.inf, HookPriority.ALIVE: limit}
        release_limit = min(limit, downs)
        while self._heap:
            next_urgency, _, _ = self._heap[0]
            if self._running + len(gathered) >= limits.get(next_urgency, release_limit):
                return
            if self._clock.seconds() - began > TIME_SLICE:
                self._scheduler.hurry()
                return
            urgency, _, datum = heapq.heappop(self._heap)
            if self._queued.get(datum) == urgency:  # otherwise requeued at a higher priority
                del self._queued[datum]
                yield datum

    def begun(self, ended: Deferred[None], count: int = 1) -> None:
        """Occupy `count` slots until `ended` fires; it must not fail."""
        self._running += count
        self._count += 1
        slot = self._count
        self._slots.add(slot)
        if not ended.called and (seconds := self._stuck_after()) is not None:
            self._timers.start(seconds, self._free, slot, count)
        ended.addCallback(lambda _: self._free(slot, count))

    def clear(self) -> None:
        """Discard all queued hooks; running hooks continue, and keep their slots even if stuck."""
        self._heap.clear()
        self._queued.clear()
        self._timers.clear()

    def _free(self, slot: int, count: int) -> None:
        if slot in self._slots:  # otherwise a stuck hook has finished after losing its slot
            self._running -= count
            self._slots.remove(slot)
            self._timers.cancel(self._free, slot, count)
        if self._heap:
            self._scheduler.hurry()
        else:
            self._scheduler.ask()


def concurrency(system: System) -> int:
    """Return the maximum number of concurrent hooks for a system.

    A built-in provider needs no process per data point, but is still limited: in one batch of a
    thousand, no data point would be ready before the last.
    """
    return system.hook_concurrency if system.runs_programs else SHARE


def stuck_after(system: System) -> float | None:
    """Return the seconds after which a hook is considered stuck; None if it has no timeout.

    The timeout counts twice, because a group's failed `alive` is rolled back under the same limit.
    """
    return 2 * system.hook_timeout + STUCK if system.has_timed_hooks else None
