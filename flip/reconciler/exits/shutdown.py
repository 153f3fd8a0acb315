"""Graceful shutdown (R5): release everything, wait for the handover, then leave the cluster.

The procedure has no time limit of its own. All other parts of the node keep running meanwhile, so
peers see its claims, and voters renew its leases. A lease voter then stays while a peer needs it;
see `flip.reconciler.exits.voter_exit`.

Every `down` gets one complete run, however long it is queued. A `down` that has failed is retried
for as long as its `RetryPolicy` allows.
"""

from __future__ import annotations

import enum
import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.base.abbreviation import few
from flip.base.log import Logger
from flip.base.plurals import quantity
from flip.base.timers import Timers
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from flip.config import System
from flip.guard.running import LONGEST
from flip.process.programs.escalation import GRACE
from flip.process.programs.queue import ProgramControl
from flip.reconciler.candidacy.lifecycle import Departure
from flip.reconciler.changes import orphaned
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.exits.voter_exit import VoterExit
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_queue import STUCK
from flip.reconciler.local.hook_state import Activity, HookState
from flip.reconciler.reconciler import Reconciler

HANDOVER_LIMIT = 1.0  # seconds for peers to take over
LEAVE_MESSAGES = 3  # transmissions of the leave message, in case one is lost
STEP = 0.02  # seconds between polls, and between leave messages
FIRST_REPORT = 2.0  # seconds until the first log of what is awaited
REPORT_INTERVAL = 10.0  # seconds between later ones
REMEDY = "fix the hook, or stop the resource yourself and run 'flip release SYSTEM DATUM --force'"

_log = Logger()


RETRY_WINDOW = 8.0  # seconds for which a `down` with a shorter timeout is retried
NAMED = 3  # the most data points that the description of a hook names


class RetryPolicy(enum.Enum):
    """How long a failing `down` delays the exit."""

    PERSIST = enum.auto()  # like BOUNDED, but an exclusive release is never given up
    BOUNDED = enum.auto()  # for the hook's timeout, and at least for `RETRY_WINDOW`
    HOST_STOPPING = enum.auto()  # for the hook's timeout

    def window(self, timeout: float, *, exclusive: bool) -> float:
        """Return the seconds, from the start of a `down` that fails, in which it is retried."""
        if self is RetryPolicy.HOST_STOPPING:
            return timeout
        if exclusive and self is RetryPolicy.PERSIST:
            return math.inf
        return max(timeout, RETRY_WINDOW)


class Release(NamedTuple):
    """A data point that delays the exit.

    :ivar event: the hook that is running or due.
    :ivar error: the last failure of `down`, or None.
    :ivar has_units: whether the event starts or stops units, and is no hook of the operator.
    """

    system: str
    datum: str
    event: str
    error: str | None
    has_units: bool = False


def awaited_releases(
    reconciler: Reconciler, policy: RetryPolicy, began: float, now: float
) -> Iterator[Release]:
    """Yield the releases that have neither ended nor used up their time.

    :param began: when the node began to release.
    """
    for name, system_reconciler in reconciler.systems.items():
        system = system_reconciler.system
        window = policy.window(system.hook_timeout, exclusive=system.exclusive)
        for datum, holding in system_reconciler.holdings.items():
            if not holding.hook.is_running and holding.phase is None:
                continue
            failed = holding.phase is Phase.RELEASING and holding.hook.failure_count > 0
            # A hook without a claim blocks no peer, so even an exclusive one is given up.
            may_give_up = window != math.inf or holding.phase is None
            if may_give_up and _is_stuck(system, holding, began, now):
                continue
            if may_give_up and failed and not _retry_fits(holding.hook, window, now):
                continue
            event = "alive" if holding.hook.activity is Activity.ALIVE else "down"
            error = holding.hook.error if failed else None
            yield Release(name, datum, event, error, has_units=bool(system.units))
    yield from _orphans(reconciler, policy, began, now)


def _is_stuck(system: System, holding: Holding, release_began: float, now: float) -> bool:
    """Return whether a hook is running, and has exceeded its limit during the shutdown."""
    if not holding.hook.is_running:
        return False
    hook_began = holding.hook.began
    return now > max(release_began, hook_began) + _limit(system, holding)


def _retry_fits(hook: HookState, window: float, now: float) -> bool:
    """Return whether a retry would end within `window` seconds of the first failed run's start.

    It is assumed to take as long as the last run.
    """
    assert hook.failures is not None
    return _retry_start(hook, now) + hook.failures.took <= hook.failures.since + window


def _limit(system: System, holding: Holding) -> float:
    """Return the seconds after which a running hook must have survived SIGKILL."""
    # The guard of an exclusive system may extend a timeout up to `LONGEST`.
    timeout = max(system.time_limit, holding.timeout, LONGEST if system.exclusive else 0.0)
    # The rollback of a group has its own timeout.
    runs = 2 if holding.hook.activity is Activity.ALIVE else 1
    members = max((len(point.members) for point in system.special.values()), default=1)
    # Each member's process may get `GRACE` seconds between SIGTERM and SIGKILL.
    return runs * (timeout + members * GRACE) + STUCK


def _retry_start(hook: HookState, now: float) -> float:
    """Return when the running retry began, or when the next one begins."""
    if hook.is_running:
        return hook.began
    return now if hook.retry is None else hook.retry.getTime()


def _orphans(
    reconciler: Reconciler, policy: RetryPolicy, began: float, now: float
) -> Iterator[Release]:
    """Yield the awaited data points of earlier configurations, which are released one by one.

    They have no timing of their own. One that has failed is awaited as long as the running attempt
    began within the retry window. None is awaited once that attempt is stuck, unless the window is
    unlimited.
    """
    orphans = reconciler.orphaned
    started = orphans.hook_began
    stuck_after = 2 * orphaned.TIMEOUT + STUCK  # as in `hook_queue.stuck_after`
    stuck = started is not None and now > max(began, started) + stuck_after
    for held in orphans.left():
        error = orphans.errors.get((held.system, held.datum))
        system_reconciler = reconciler.systems.get(held.system)
        exclusive = system_reconciler is not None and system_reconciler.system.exclusive
        window = policy.window(RETRY_WINDOW, exclusive=exclusive)
        attempt_began = now if started is None else started
        due = error is None or attempt_began <= began + window
        if window == math.inf or (due and not stuck):
            yield Release(held.system, held.datum, "down", error)


def describe(releases: Iterable[Release]) -> list[str]:
    """Return one phrase for each system and kind of release, failing ones first."""
    alike = defaultdict[tuple[bool, str, str], list[Release]](list)
    for release in releases:
        alike[release.error is None, release.system, release.event].append(release)
    phrases = []
    for (_, system, event), group in sorted(alike.items()):
        data = [release.datum for release in group]
        action = f"{event} hook"
        if group[0].has_units:
            action = "start" if event == "alive" else "stop"
        phrase = f"the {action} of {system}: {few(data, NAMED)}"
        if (error := group[0].error) is not None:
            phrase += f", which fails ({error.removeprefix('down: ')})"
        phrases.append(phrase)
    return phrases


class Shutdown:
    """Takes a node out of the cluster.

    :ivar policy: how long failing releases are retried; it may be changed at any time.
    :ivar left: whether the node has released everything and announced that it has left.
    """

    def __init__(
        self, clock: IReactorTime, membership: ClusterMembership, reconciler: Reconciler
    ) -> None:
        self.policy = RetryPolicy.PERSIST
        self.left = False
        self._clock = clock
        self._membership = membership
        self._reconciler = reconciler
        self._began: float | None = None
        self._programs: Sequence[ProgramControl] = ()
        self._voter_exit: VoterExit | None = None
        self._timers = Timers(clock)

    @property
    def awaited(self) -> list[str]:
        """Descriptions of what the shutdown waits for; empty if none is in progress."""
        calls = (call for programs in self._programs for call in programs.pending)
        peers = self._voter_exit.awaited if self._voter_exit else []
        return [*describe(self._releases()), *calls, *peers]

    @property
    def failing(self) -> bool:
        """True while the shutdown waits for the retry of a failed `down`."""
        return any(release.error is not None for release in self._releases())

    async def release(self, why: Departure = Departure.SHUTDOWN) -> None:
        """Release everything; return when each `down` has succeeded or used up its time."""
        reconciler = self._reconciler
        reconciler.readiness.leave(why)
        if self._began is None:
            self._began = self._clock.seconds()
            reconciler.orphaned.retry()
            for system in reconciler.systems.values():
                holdings = system.holdings.items()
                system.mark([datum for datum, holding in holdings if holding.hook.reset_backoff()])
        emptied = reconciler.release_all()
        # At once, so that no peer sees the last claim go, and starts what it would have to stop.
        emptied.addCallback(lambda _: self._announce_exit())

        def is_finished() -> bool:
            if any(self._releases()):
                return False
            # Claims that remain now have used up their time, so `emptied` may never fire.
            return emptied.called or bool(reconciler.claims())

        await self._until(is_finished)

    async def leave(
        self, programs: Sequence[ProgramControl] = (), voter_exit: VoterExit | None = None
    ) -> bool:
        """Leave the cluster; return whether all resources were released.

        A node that could not release everything never reports that it has left. Its peers vote it
        down instead, and its journal records what the next run must clean up.

        :param voter_exit: None if the process is replaced, and will vote again at once.
        """
        held = self._reconciler.claims()
        self._programs = programs
        # A process with a duplicate ID is mute, so no peer depends on it.
        if self._reconciler.readiness.state.departure is not Departure.DUPLICATE:
            self._voter_exit = voter_exit
        self._membership.own.amend(status=Status.LEAVING)
        self._timers.ensure(FIRST_REPORT, self._report)
        try:
            await self.release()
            deadline = self._clock.seconds() + HANDOVER_LIMIT
            await self.finish(programs)
            await self._until(lambda: self._clock.seconds() >= deadline or self._handed_over(held))
            if self._reconciler.claims():
                # A new configuration may have given a failing release more time meanwhile.
                await self.release()
            if self._voter_exit is not None:
                await self._voter_exit.wait()
        finally:
            self._timers.stop()
        if claims := self._reconciler.claims():
            left = [f"{system}: {datum}" for system, data in claims.items() for datum in data]
            _log.error(
                "stopping although {points} could not be released within the hook"
                " timeout: {left}; peers take over after voting this node down, and its next start"
                " cleans up",
                count=len(left),
                points=quantity(len(left), "data point"),
                left=few(left),
            )
            return False
        await self._announce_departure()
        return True

    async def finish(self, programs: Sequence[ProgramControl], limit: float | None = None) -> None:
        """Run the final calls of programs, until each has ended or reached its own timeout.

        :param limit: the most seconds to wait for all of them.
        """
        self._programs = programs
        await gatherResults([Deferred.fromCoroutine(program.finish(limit)) for program in programs])

    def _announce_exit(self) -> None:
        if self._voter_exit is not None:
            self._voter_exit.announce()

    async def _announce_departure(self) -> None:
        self.left = True
        self._membership.own.amend(status=Status.LEFT)
        for _ in range(LEAVE_MESSAGES):
            self._membership.push_to_all()
            await deferLater(self._clock, STEP)

    def _releases(self) -> Iterator[Release]:
        if self._began is None:
            return iter(())
        return awaited_releases(self._reconciler, self.policy, self._began, self._clock.seconds())

    async def _until(self, reached: Callable[[], bool]) -> None:
        while not reached():
            await deferLater(self._clock, STEP)

    def _report(self) -> None:
        self._timers.start(REPORT_INTERVAL, self._report)
        awaited = "; ".join(self.awaited)
        if self.failing:
            _log.warn("stopping: waiting for {awaited}; {remedy}", awaited=awaited, remedy=REMEDY)
        elif awaited:
            _log.info("stopping: waiting for {awaited}", awaited=awaited)

    def _handed_over(self, held: Mapping[str, Mapping[str, Phase]]) -> bool:
        """Return whether peers hold every released data point that they can take over."""
        systems = self._reconciler.systems
        view = self._reconciler.cluster_view
        return all(
            Phase.HELD in view.claims(name, datum).values()
            for name, data in held.items()
            if name in systems and systems[name].single_owner and not view.alone(name)
            for datum in data.keys() - systems[name].claims().keys()
        )
