"""Quarantine (R3): a node that failed to hold a resource is ineligible until it shows recovery.

Each retry disrupts clients that a healthy peer is serving: it is a handover to a failing node and
another one back. While peers serve, time alone therefore never ends a quarantine. These do:

- The node had held the system's resources for `CALM` without failure. That earns one retry, with a
  single `alive` attempt, after `retry_after`.
- After `retry_after`, no peer serves the data points that failed. If peers serve other data points,
  which a new placement would move, this time doubles with each failure.
- The provider's dry run, which is invisible to clients, stops failing.
- A health check or link recovers. Each counts only once, because a flapping check says nothing
  about a failing hook.
- The node restarts, unless the previous runs ended in quarantine too. The journal records this,
  because a node in a restart loop would otherwise cause an outage on every start.
- The hook program or its configuration changes.
- An operator runs `flip retry`.
- `alive` succeeds after all, because all nodes are candidates when all have failed.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Iterable
from functools import cached_property
from zlib import crc32

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.config import System
from flip.config.declarations import ONE_OWNER
from flip.errors import HookFailed
from flip.journal.journal import EventDetails, Held, Journal, QuarantineRecord
from flip.log import Logger
from flip.reconciler.cluster_view import ClusterView
from flip.reconciler.eligibility import Eligibility, Exclusion
from flip.reconciler.resource_table import ResourceTable
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState, ExclusionCause

CALM = 60.0  # seconds of holding resources without failure that count as stable
LOSSES = 3  # disappearances of a data point, each within `CALM` of the last, before quarantine
BRIEF = 1.5  # seconds within which disappearances count as one, as in a network restart
SOONEST = 1.0  # minimum seconds between reviews of a quarantine
LONGEST = 64  # maximum backoff, in multiples of `retry_after`
PROVEN, DISTRUSTED = 1, -2  # trust levels; at or below DISTRUSTED, quarantine survives a restart

Trial = Callable[[str], Deferred[None]]  # a dry run of acquiring a data point

_log = Logger()


class Quarantine:
    """This node's quarantine state for one system.

    :ivar given_up: the data points that this node gave up on, each with its error.
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        eligibility: Eligibility,
        cluster_view: ClusterView,
        journal: Journal,
    ) -> None:
        self.given_up: dict[str, str] = {}
        self._resource_table = resource_table
        self._clock = clock
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._cause: ExclusionCause | None = None
        self._earned = False  # entitled to one retry
        self._trying = False  # that retry is in progress
        self._failed: set[str] = set()
        self._nothing_held = False  # at the start of the quarantine, so any hold is a recovery
        self._reviews = 0  # reviews since the quarantine began or the failed claims were dropped
        self._still_claimed = False  # a failed data point is still claimed
        self._unfit: dict[Exclusion, str] = {}  # health checks and links, as of the last pass
        self._recovered_causes: set[Exclusion] = set()  # that ended a quarantine since last stable
        self._losses: dict[str, tuple[int, float]] = {}  # consecutive count, latest time
        self._trial: Trial | None = None
        self._dry_run_failed: bool | None = (
            None  # whether the dry run failed; None before the first
        )
        self._stopped = False
        self._review_timer: IDelayedCall | None = None
        self._stability_timer: IDelayedCall | None = None

    def try_with(self, trial: Trial) -> None:
        """Set the dry run, which fails with `HookFailed` if a data point could not be held."""
        self._trial = trial

    def start(self, recorded: Iterable[Held]) -> None:
        """Restore the quarantine if the previous runs ended in it.

        :param recorded: the journal's records for this system from the previous run.
        """
        if self._trust == 0 and any(held.phase is Phase.HELD for held in recorded):
            self._trust = PROVEN
        elif self._trust <= DISTRUSTED:
            self._begin_quarantine(
                ExclusionCause.ALIVE_FAILED, "the alive hook failed repeatedly in previous runs"
            )

    def switch(self) -> None:
        """Apply the resource table's new configuration; changed hooks end the quarantine."""
        configured = self._system.points
        self.given_up = {one: why for one, why in self.given_up.items() if one in configured}
        self._failed = {one for one in self._failed if one in configured}
        before = self.__dict__.pop("_version", None)
        if self._cause is not None and before is not None and self._version != before:
            self._end_quarantine("the hook or its configuration changed")

    def retire(self) -> None:
        """End the quarantine because a new reconciler is replacing this system's.

        The new reconciler would never remove an exclusion that this one added.
        """
        self._end_quarantine("the system was reconfigured")

    def stop(self) -> None:
        """Cancel all timers."""
        self._stopped = True
        for call in (self._review_timer, self._stability_timer):
            if call is not None:
                call.cancel()
        self._review_timer = self._stability_timer = None

    @property
    def _system(self) -> System:
        return self._resource_table.system

    @property
    def alarm(self) -> str:
        """The alarm message; empty unless this node is quarantined."""
        if self._cause is None:
            return ""
        what = self._cause.message
        return f"{self._system.name}: {what}, so other nodes take over; {self._outlook()}"

    @property
    def lasts(self) -> bool:
        """True if this node is quarantined and no automatic retry is pending."""
        return self._cause is not None and not self._earned

    @property
    def attempts(self) -> int:
        """The number of consecutive `alive` failures after which peers take over."""
        return 1 if self._trying else self._system.alive_attempts

    def gave_up(self, datum: str, error: str) -> None:
        """Enter quarantine after too many `alive` failures, if a peer can take over."""
        if not self._can_yield():
            return
        if self._cause is None:
            self._distrust()
            self._begin_quarantine(ExclusionCause.ALIVE_FAILED, "the alive hook failed repeatedly")
        self.given_up[datum] = error

    def lost(self, datum: str) -> None:
        """Record that a held resource disappeared and is being restored.

        After repeated losses this node yields, if a peer can take over. When all nodes are equally
        affected, the last one keeps the resource.
        """
        now = self._clock.seconds()
        times, last = self._losses.get(datum, (0, -math.inf))
        if now - last < BRIEF:
            return
        times = times + 1 if now - last < CALM else 1
        self._losses[datum] = times, now
        self._reset_stability()
        if times >= LOSSES and self._cause is None and self._can_yield():
            self._distrust()
            self.given_up[datum] = f"disappeared {times} times"
            self._begin_quarantine(ExclusionCause.VANISHING, f"{datum} disappeared {times} times")

    def _can_yield(self) -> bool:
        """Return whether a peer could take over this node's data points."""
        return self._system.type in ONE_OWNER and not self._cluster_view.alone(self._system.name)

    def forgive(self) -> None:
        """End the quarantine and clear the failure history, at an operator's request."""
        self._trust = 0
        self._recovered_causes.clear()
        self._losses.clear()
        self._end_quarantine("'flip retry'")

    def update(self) -> None:
        """Check for stability and for evidence of recovery; call once per pass."""
        before, self._unfit = self._unfit, self._eligibility.unhealthy(self._system.name)
        for what in sorted(before.keys() - self._unfit.keys() - self._recovered_causes):
            # The same fault may also have caused the hook failures.
            if self._cause is not None:
                self._recovered_causes.add(what)
                self._end_quarantine(f"resolved: {before[what]}")
        holds = Phase.HELD in self._resource_table.claims().values()
        if self._cause is None:
            if not holds:
                self._reset_stability()
            elif self._stability_timer is None and (self._trust < PROVEN or self._trying):
                self._stability_timer = self._clock.callLater(CALM, self._mark_stable)
        elif self._cause is ExclusionCause.ALIVE_FAILED:
            up = (self._holds(datum) for datum in self._failed if datum not in self.given_up)
            if any(up) or (self._nothing_held and holds):
                self._end_quarantine("the alive hook succeeded")
            else:
                self._failed.update(self.given_up)
                if self._trial is not None and self._dry_run_failed is None:
                    self._try(self._trial)
                self._restart_review_once_released()

    def _restart_review_once_released(self) -> None:
        """Restart the review timer once the failed data points are free for peers to acquire."""
        before, self._still_claimed = self._still_claimed, any(map(self._claims, self._failed))
        if before and not self._still_claimed and self._review_timer is not None:
            self._review_timer.cancel()
            self._review_timer, self._reviews = None, 0
            self._schedule_review()

    @property
    def _trust(self) -> int:
        """The trust level: `PROVEN` after a stable period, minus one per quarantine since."""
        known = self._journal.trust(self._system.name)
        # Failures of other hooks, or under a different configuration, do not count.
        return known.level if known.level >= 0 or known.version == self._version else 0

    @_trust.setter
    def _trust(self, level: int) -> None:
        if level != self._trust:
            trust = QuarantineRecord(level, self._version if level < 0 else 0)
            self._journal.remember_trust(self._system.name, trust)

    @cached_property
    def _version(self) -> int:
        """A checksum that changes with the hook programs and their configuration."""
        system, version = self._system, 0
        configs = (system.config, *(point.config for point in system.special.values()))
        hooks = self._resource_table.hooks.values()
        programs = ((path, _stamp(path)) for hook in hooks for path in hook.argv)
        arguments = (hook.arguments for hook in hooks if hook.arguments is not None)
        for one in (system.hook_timeout, *configs, *programs, *arguments):
            version = crc32(repr(one).encode(errors="backslashreplace"), version)
        return version

    def _distrust(self) -> None:
        self._earned = self._trust >= PROVEN
        self._trust -= 1

    def _mark_stable(self) -> None:
        self._stability_timer = None
        self._trust = PROVEN
        self._trying = False
        self._recovered_causes.clear()

    def _reset_stability(self) -> None:
        """Cancel the stability timer, because a resource was lost or none is held."""
        if self._stability_timer is not None:
            self._stability_timer.cancel()
            self._stability_timer = None

    def _begin_quarantine(self, cause: ExclusionCause, what: str) -> None:
        self._reset_stability()
        self._cause, self._trying, self._still_claimed = cause, False, False
        self._reviews, self._dry_run_failed = 0, None
        self._failed = set(self.given_up)
        self._nothing_held = not any(map(self._holds, self._resource_table.holdings))
        text = (
            f"{self._system.name}: {what}, so other nodes take over; {self._outlook()}"
            " (run 'flip retry' to make it eligible now)"
        )
        _log.error("{text}", text=text)
        self._journal.note_event("gave-up", text, EventDetails(self._system.name))
        self._eligibility.add(cause, (self._system.name,))
        self._schedule_review()

    def _outlook(self) -> str:
        if self._earned:
            return f"this node retries once after {self._system.retry_after:g} s"
        return "this node is quarantined until there is evidence of recovery"

    def _end_quarantine(self, why: str) -> None:
        if self._cause is None:
            return
        cause, self._cause, self._earned = self._cause, None, False
        if self._review_timer is not None:
            self._review_timer.cancel()
            self._review_timer = None
        self.given_up.clear()
        text = f"{self._system.name}: quarantine ended ({why})"
        _log.info("{text}", text=text)
        self._journal.note_event("let-in", text, EventDetails(self._system.name))
        self._eligibility.remove(cause, self._system.name)

    def _schedule_review(self) -> None:
        if self._stopped or self._review_timer is not None:
            return
        pause = max(SOONEST, self._system.retry_after)
        self._review_timer = self._clock.callLater(pause, self._review)

    def _review(self) -> None:
        self._review_timer = None
        self._reviews += 1
        before = self._version
        del self._version  # invalidate the cached value
        if self._version != before:
            self._end_quarantine("the hook or its configuration changed")
        elif self._trial is not None and self._dry_run_failed:
            self._try(self._trial)
        elif self._earned:
            self._trying = True
            self._end_quarantine("retrying once because this node was stable before")
        elif self._is_steady():
            self._end_quarantine("resources no longer disappear")
        elif self._is_needed():
            self._end_quarantine("no other node serves the failed resources")
        else:
            self._schedule_review()

    def _try(self, trial: Trial) -> None:
        """Start a dry run; a success ends the quarantine only if the previous dry run failed."""
        before, self._dry_run_failed = self._dry_run_failed, False

        def passed(_: None) -> None:
            if before:
                self._end_quarantine("a dry run succeeded")

        def failed(failure: Failure) -> None:
            failure.trap(HookFailed)
            self._dry_run_failed = True
            if before and self._cause is not None:
                self._schedule_review()

        trial(min(self._failed or self._system.data)).addCallbacks(passed, failed).addErrback(
            lambda failure: _log.failure("unexpected error in a dry run", failure)
        )

    def _is_steady(self) -> bool:
        """Return whether the resources that disappeared are still held and stable for `CALM`."""
        now = self._clock.seconds()
        return self._cause is ExclusionCause.VANISHING and all(
            self._holds(datum) and now - self._losses[datum][1] >= CALM for datum in self._failed
        )

    def _is_needed(self) -> bool:
        """Return whether peers have had time to acquire the failed data points, and have not."""
        if self._still_claimed or any(map(self._served, self._failed or self._system.data)):
            return False
        disturbs = any(map(self._served, self._system.data))
        doublings = max(0, -self._trust - 1) if disturbs else 0
        return self._reviews >= min(1 << doublings, LONGEST)

    def _served(self, datum: str) -> bool:
        """Return whether a peer that is not known to be unhealthy holds a data point."""
        name = self._system.name
        standings = self._cluster_view.standings(name)
        holders = (
            id
            for id, phase in self._cluster_view.claims(name, datum).items()
            if phase is Phase.HELD
        )
        return any(standings.get(id) is not EligibilityState.UNFIT for id in holders)

    def _claims(self, datum: str) -> bool:
        holding = self._resource_table.holdings.get(datum)
        return holding is not None and holding.phase is not None

    def _holds(self, datum: str) -> bool:
        holding = self._resource_table.holdings.get(datum)
        return holding is not None and holding.phase is Phase.HELD


def _stamp(path: str) -> tuple[int, int] | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size
