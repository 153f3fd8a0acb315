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
- The node is stopped and started, unless the previous runs ended in quarantine too. The journal
  records this, because a node in a restart loop would otherwise cause an outage on every start.
  `flip restart` changes nothing.
- The hook program or its configuration changes, `hook_timeout` rises, or a failed group loses a
  member.
- An operator runs `flip retry`, or disables the system.
- `alive` succeeds after all, because all nodes are candidates when all have failed.

While the dry run fails, neither of the first two applies, because a retry would fail as well.

`flip.reconciler.candidacy.quarantine_states` has the transitions. This module feeds them and
applies them.
"""

from __future__ import annotations

import dataclasses
import math
import os
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple
from zlib import crc32

from msgspec import field
from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails, Held, QuarantineRecord
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.config import Config, System
from flip.config.declarations import ONE_OWNER
from flip.config.resources import system_origins
from flip.errors import HookFailed
from flip.process.memories import Memory
from flip.process.programs.call import VERIFY_SERVICE, Hook
from flip.reconciler.candidacy.eligibility import Eligibility, Exclusion
from flip.reconciler.candidacy.quarantine_states import (
    CALM,
    Claims,
    ColdStart,
    DryRun,
    Free,
    GaveUp,
    Input,
    Quarantined,
    QuarantineEvent,
    QuarantineState,
    QuarantineTick,
    Resolved,
    deadline,
    step,
)
from flip.reconciler.candidacy.recovery import AwaitedRecovery
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.resource_table import ResourceTable

LOSSES = 3  # disappearances before quarantine; working for `CALM` begins a new count
BRIEF = 1.5  # seconds within which disappearances count as one, as in a network restart
VERIFYING = "verify", VERIFY_SERVICE
HOLDING_HOOKS = "alive", "down", *VERIFYING  # the causes of a quarantine

DryRunner = Callable[[str], Deferred[None]]  # a dry run of acquiring a data point

_log = Logger()


class QuarantineMemory(Memory, frozen=True, kw_only=True):
    """The attributes of `Quarantine` that have these names.

    :ivar vanished: the data points that were given up for their losses.
    """

    lasting = True
    state: QuarantineState = QuarantineState()
    version: int = 0
    given_up: dict[str, str] = field(default_factory=dict)
    losses: dict[str, tuple[int, float]] = field(default_factory=dict)
    tolerated: float = 0.0
    vanished: tuple[str, ...]
    recovery: AwaitedRecovery | None = None


class QuarantineHistory(NamedTuple):
    """A system's failures, and the configuration under which they occurred."""

    memory: QuarantineMemory
    system: System
    hooks: Mapping[str, Hook]


class Quarantine:
    """This node's quarantine state for one system.

    A data point is in `given_up` because `alive` failed, or because it was lost: it disappeared
    while it was held. The failures, and a negative trust level (see `QuarantineState`), count only
    for the version of the hooks (a checksum) under which they occurred.

    The reconciler calls `update` in each pass, and these at the turning points:

        cold start           `start`
        graceful restart     `resume`, after which `start` does nothing
        changed system       `switch`
        replaced reconciler  `history` and `retire` on the old one, `inherit` on the new one

    `_system` and `_hooks` are the configuration that the state is about. The resource table's is
    the active one. They differ until `switch`, and while a system is being emptied.

    Four records describe the failures:

        `state.stage.failed`  the data points that caused this quarantine, until it ends
        `given_up`            their errors; `SystemReconciler` removes one when it is held again
        `_given_up_for_loss`  tells a loss from a failed `alive`, for those in `given_up`
        `_losses`             counts the losses that lead to a quarantine, and outlasts it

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
        self.state = QuarantineState()
        self.given_up: dict[str, str] = {}
        self._given_up_for_loss: set[str] = set()
        self._resource_table = resource_table
        self._clock = clock
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._name = resource_table.system.name
        self._system = resource_table.system
        self._hooks = resource_table.hooks
        self._version = _read_version(
            self._system, self._hooks
        )  # of the hooks that the state is about
        self._unfit: dict[Exclusion, str] = {}  # health checks and links, as of the last pass
        self._losses: dict[str, tuple[int, float]] = {}  # by data point: count and latest time
        self._tolerated = 0.0  # the longest earlier `hook_timeout` during this quarantine
        self._recovery: AwaitedRecovery | None = None  # after a quarantine
        self._dry_runner: DryRunner | None = None
        self._resumed = False  # whether `resume` has replaced the cold start
        self._timers = Timers(clock)

    @property
    def alarm(self) -> str:
        """The alarm message; empty unless a quarantine lasts, or its failure does."""
        stage = self.state.stage
        if isinstance(stage, Quarantined):
            return self._describe(stage.cause)
        if self._recovery is None or self._recovery.is_proven(self._clock.seconds()):
            return ""
        description = self._recovery.cause.describe(self._system.started_parts)
        return f"{self._name}: {description}; this node may try again"

    @property
    def indefinite(self) -> bool:
        """True if this node is quarantined and no automatic retry is pending."""
        return isinstance(self.state.stage, Quarantined) and not self.state.stage.earned

    @property
    def attempts(self) -> int:
        """The number of consecutive `alive` failures after which peers take over."""
        retrying = isinstance(self.state.stage, Free) and self.state.stage.retrying
        return 1 if retrying else self._system.alive_attempts

    def set_dry_run(self, dry_run: DryRunner) -> None:
        """Set the dry run, which fails with `HookFailed` if a data point could not be held."""
        self._dry_runner = dry_run

    def start(self, recorded: Iterable[Held]) -> None:
        """Restore the quarantine if the previous runs ended in it.

        :param recorded: the journal's records for this system from the previous run.
        """
        if not self._resumed:
            level, version = self._journal.trust(self._name)
            trust = level if version == self._version else max(0, level)
            self.state = replace(self.state, trust=trust)
            held = any(record.phase is Phase.HELD for record in recorded)
            description = ExclusionCause.ALIVE_FAILED.describe(self._system.started_parts)
            self._feed(ColdStart(held), f"{description} in previous runs")

    def memory(self) -> QuarantineMemory:
        """Return the state for the next run."""
        points = self._system.points
        losses = {datum: loss for datum, loss in self._losses.items() if datum in points}
        given_up = dict(self.given_up)
        vanished = tuple(sorted(self._given_up_for_loss & given_up.keys()))
        return QuarantineMemory(
            state=self.state,
            version=self._version,
            given_up=given_up,
            losses=losses,
            tolerated=self._tolerated,
            vanished=vanished,
            recovery=self._recovery,
        )

    def resume(self, memory: QuarantineMemory) -> None:
        """Continue the previous run's state, under the present configuration."""
        self.state = step(memory.state, QuarantineEvent.RESTARTED, self._clock.seconds())
        self._version = memory.version
        self._tolerated = memory.tolerated
        self._recovery = memory.recovery
        self._resumed = True
        self.given_up = dict(memory.given_up)
        self._losses = dict(memory.losses)
        self._given_up_for_loss = set(memory.vanished)
        if isinstance(self.state.stage, Quarantined):
            self._eligibility.add(self.state.stage.cause, (self._name,))
        self.switch()

    def history(self) -> QuarantineHistory:
        """Return the state for the systems that a change makes of this one."""
        return QuarantineHistory(self.memory(), self._system, self._hooks)

    def inherit(self, history: QuarantineHistory | None) -> None:
        """Start in a new reconciler, with its entry of `inheritances`."""
        if history is None:
            self.start(())
        else:
            # `resume` ends with `switch`, which compares these with the active configuration.
            self._system = history.system
            self._hooks = history.hooks
            self.resume(history.memory)

    def switch(self) -> None:
        """Apply the resource table's new configuration."""
        system = self._resource_table.system
        hooks = self._resource_table.hooks
        if not system.data:
            return  # it is being emptied, and its successor inherits the state
        # These two steps compare with the previous configuration, so they precede its replacement.
        outlasts = self.outlasts(system, hooks)
        if isinstance(self.state.stage, Quarantined) and system.hook_timeout < self._timeout:
            self._tolerated = self._timeout
        self._version = _read_version(system, hooks)
        self._system = system
        self._hooks = hooks
        self.given_up = {
            datum: error for datum, error in self.given_up.items() if datum in system.points
        }
        self._become(self.state if outlasts else self._step(QuarantineEvent.HOOKS_CHANGED))

    def outlasts(self, system: System, hooks: Mapping[str, Hook]) -> bool:
        """Return whether the failures so far would also have occurred with this configuration."""
        if system.type not in ONE_OWNER:
            return False  # a replicated system has no quarantine
        if system.hook_timeout > self._timeout:
            return False  # more time may be enough to succeed
        failed = [datum for datum in self._failed(self._system) if datum in system.points]
        if not self._keeps_members(failed, system):
            return False  # the removed member may have been the cause
        if _read_version(self._system, self._hooks) != self._version:
            return False  # the hooks have changed since the failures, for example on disk
        return self._runs_the_same(failed, system, hooks)

    def _keeps_members(self, failed: list[str], system: System) -> bool:
        """Return whether a new configuration still lists all members of the failed data points."""
        members = {member for datum in failed for member in self._system.points[datum].members}
        listed = (member for point in system.points.values() for member in point.members)
        return not members or members.issubset(listed)

    def _runs_the_same(self, failed: list[str], system: System, hooks: Mapping[str, Hook]) -> bool:
        """Return whether the failed data points keep their hooks and config, timeout aside."""
        with_old_timeout = dataclasses.replace(system, hook_timeout=self._system.hook_timeout)
        old_version = _read_version(self._system, self._suspect_hooks(self._hooks), failed)
        new_version = _read_version(with_old_timeout, self._suspect_hooks(hooks), failed)
        return old_version == new_version

    def _suspect_hooks(self, hooks: Mapping[str, Hook]) -> dict[str, Hook]:
        """Return the hooks, without those for verification if it was `alive` that failed."""
        stage = self.state.stage
        acquiring = isinstance(stage, Quarantined) and stage.cause is ExclusionCause.ALIVE_FAILED
        ignored = VERIFYING if acquiring else ()
        return {event: hook for event, hook in hooks.items() if event not in ignored}

    @property
    def _timeout(self) -> float:
        """The longest `hook_timeout` that has not prevented the failures."""
        return max(self._system.hook_timeout, self._tolerated)

    def retire(self) -> None:
        """Withdraw the exclusion, because a new reconciler is replacing this system's."""
        if isinstance(self.state.stage, Quarantined):
            self._eligibility.remove(self.state.stage.cause, self._name)
        self.state = replace(self.state, stage=Free())

    def stop(self) -> None:
        """Cancel the timer."""
        self._timers.stop()

    def gave_up(self, datum: str, error: str) -> None:
        """Enter quarantine after too many `alive` failures, if a peer can take over."""
        if self._can_yield():
            if isinstance(self.state.stage, Free):
                self._follow_edited_hooks()  # an earlier edit must not end this quarantine
            self.given_up[datum] = error
            self._given_up_for_loss.discard(datum)
            self._feed(GaveUp(ExclusionCause.ALIVE_FAILED, datum, self._holds_any()))

    def start_failed(self, datum: str) -> bool:
        """Return whether this node gave up on a data point because `alive` failed."""
        return datum in self.given_up and datum not in self._given_up_for_loss

    def lost(self, datum: str, failing_for: float = 0.0) -> None:
        """Record that a held resource disappeared and is being restored.

        After repeated losses this node yields, if a peer can take over. When all nodes are equally
        affected, the last one keeps the resource.

        :param failing_for: the seconds for which it is known not to have worked.
        """
        now = self._clock.seconds()
        times, last_loss = self._losses.get(datum, (0, -math.inf))
        if now - last_loss < BRIEF:
            return  # it is the same incident
        worked_for = now - last_loss - failing_for
        times = times + 1 if worked_for < CALM else 1
        self._losses[datum] = times, now
        self._follow_recovery(lost=datum)
        self._feed(QuarantineEvent.VANISHED)
        if times >= LOSSES and isinstance(self.state.stage, Free) and self._can_yield():
            self._follow_edited_hooks()  # an earlier edit must not end this quarantine
            verb = "stopped working" if self._system.units else "disappeared"
            self.given_up[datum] = f"{verb} {times} times"
            self._given_up_for_loss.add(datum)
            vanishing = GaveUp(ExclusionCause.VANISHING, datum, self._holds_any())
            self._feed(vanishing, f"{datum} {self.given_up[datum]}")

    def repaired(self, datum: str) -> None:
        """Keep the time that a slow repair has taken from counting as time without failure."""
        if datum in self._losses:
            times, last_loss = self._losses[datum]
            # Date the loss as late as possible, such that a crash from now on is a new incident.
            latest = self._clock.seconds() - BRIEF
            self._losses[datum] = times, max(last_loss, latest)

    def reset(self) -> None:
        """End the quarantine and clear the failure history, at an operator's request."""
        self._forget_failures(QuarantineEvent.FAILURES_CLEARED)

    def _forget_failures(self, event: QuarantineEvent) -> None:
        self._losses.clear()
        self._feed(event)
        self._recovery = None

    def update(self) -> None:
        """Check for stability and for evidence of recovery; call once per pass."""
        if self._system.disabled:
            self._forget_failures(QuarantineEvent.DISABLED)
        before = self._unfit
        self._unfit = self._eligibility.unhealthy(self._name)
        for ended in sorted(before.keys() - self._unfit.keys()):
            self._feed(Resolved(f"{ended.cause.name} {ended.subject}", before[ended]))
        failed = self._failed(self._resource_table.system)
        regained = any(self._holds(datum) for datum in failed if datum not in self.given_up)
        claimed = any(map(self._has_recorded_claim, failed))
        testable = self._dry_runner is not None
        self._feed(Claims(self._holds_any(), regained, claimed, testable))
        self._follow_recovery()

    def _follow_recovery(self, lost: str | None = None) -> None:
        """Note whether the data points of the last quarantine work.

        :param lost: a data point that has just disappeared, although it is still held.
        """
        recovery = self._recovery
        if recovery is None:
            return
        now = self._clock.seconds()
        points = self._system.points
        awaited = [datum for datum in recovery.failed or points if datum in points]
        elsewhere = [datum for datum in awaited if not self._holds(datum)]
        if not awaited or recovery.is_proven(now) or self._system.type not in ONE_OWNER:
            self._recovery = None
        elif lost in awaited or not all(map(self._served, elsewhere)):
            self._recovery = recovery.interrupted()
        else:
            self._recovery = recovery.served(now, here=not elsewhere)

    def _schedule(self) -> None:
        due = deadline(self.state, self._system.retry_after)
        if not self._timers.pending(self._tick, due):
            self._timers.clear()
            self._timers.by(due, self._tick, due)

    def _tick(self, due: float) -> None:
        """Let the state machine see that time has passed, or that a hook's file has changed."""
        now = max(due, self._clock.seconds())  # rounding may make a timer fire early
        stage = self.state.stage
        system = self._resource_table.system
        if isinstance(stage, Free):
            tick = QuarantineTick(system.retry_after, steady=False, served=False, disturbs=False)
            self._become(step(self.state, tick, now))
        elif not self._follow_edited_hooks():
            self._become(step(self.state, self._review_tick(system, now), now))

    def _review_tick(self, system: System, now: float) -> QuarantineTick:
        """Collect the facts for the periodic review of a quarantine."""
        failed = self._failed(system)
        losses = (self._losses[datum] for datum in failed if datum in self._losses)
        last_loss = max((time for _, time in losses), default=None)
        is_calm = last_loss is None or now - last_loss >= CALM
        suspects = failed or system.data  # a quarantine from a previous run may name none
        return QuarantineTick(
            self._system.retry_after,
            steady=all(map(self._holds, failed)) and is_calm,
            served=any(map(self._served, suspects)),
            disturbs=any(map(self._served, system.data)),
        )

    def _follow_edited_hooks(self) -> bool:
        """Forget the failures of hooks whose files have changed since; return whether they have."""
        version = _read_version(self._system, self._hooks)
        if version == self._version:
            return False
        self._version = version
        self._feed(QuarantineEvent.HOOKS_CHANGED)
        return True

    def _step(self, input: Input) -> QuarantineState:
        return step(self.state, input, self._clock.seconds())

    def _feed(self, input: Input, description: str = "") -> None:
        if (state := self._step(input)) != self.state:
            self._become(state, description)

    def _become(self, state: QuarantineState, description: str = "") -> None:
        """Apply a state.

        :param description: describes the failure in place of its cause, if a quarantine begins.
        """
        before = self.state.stage
        stage = state.stage
        self.state = state
        # Only distrust is tied to a version; see `start`.
        record = QuarantineRecord(state.trust, self._version if state.trust < 0 else 0)
        if record != self._journal.trust(self._name):
            self._journal.remember_trust(self._name, record)
        self._schedule()
        if isinstance(before, Free) and isinstance(stage, Quarantined):
            text = self._describe(stage.cause, description)
            text += " (run 'flip retry' to make it eligible now)"
            _log.info("{text}", text=text)  # the alarm follows
            self._journal.note_event("gave-up", text, EventDetails(self._name))
            self._eligibility.add(stage.cause, (self._name,))
        elif isinstance(before, Quarantined) and isinstance(stage, Free):
            self._recovery = AwaitedRecovery(before.cause, before.failed)
            self.given_up.clear()
            self._tolerated = 0.0
            text = f"{self._name}: quarantine ended ({stage.why})"
            _log.info("{text}", text=text)
            self._journal.note_event("let-in", text, EventDetails(self._name))
            self._eligibility.remove(before.cause, self._name)
        elif isinstance(before, Quarantined) and isinstance(stage, Quarantined):
            is_requested = stage.dry_run in (DryRun.FIRST, DryRun.REPEATED)
            if is_requested and stage.dry_run is not before.dry_run:
                self._dry_run()  # last, because its result may call this method again at once

    def _describe(self, cause: ExclusionCause, description: str = "") -> str:
        description = description or cause.describe(self._system.started_parts)
        outlook = f"this node retries once after {self._system.retry_after:g} s"
        if self.indefinite:
            outlook = "this node is quarantined until there is evidence of recovery"
        return f"{self._name}: {description}, so other nodes take over if they can; {outlook}"

    def _dry_run(self) -> None:
        """Start a dry run for one failed data point, and feed its result to the state machine."""

        def failed(failure: Failure) -> QuarantineEvent:
            if not failure.check(HookFailed):
                _log.failure("unexpected error in a dry run", failure)
            return QuarantineEvent.DRY_RUN_FAILED

        system = self._resource_table.system
        if self._dry_runner is None or not system.data:
            self._feed(QuarantineEvent.DRY_RUN_FAILED)
            return
        result = self._dry_runner(min(self._failed(system) or system.data))
        event = result.addCallbacks(lambda _: QuarantineEvent.DRY_RUN_PASSED, failed)
        event.addCallback(self._feed)

    def _failed(self, system: System) -> list[str]:
        """Return the data points of a system that caused the present quarantine."""
        stage = self.state.stage
        failed = stage.failed if isinstance(stage, Quarantined) else ()
        return [datum for datum in failed if datum in system.points]

    def _can_yield(self) -> bool:
        """Return whether a peer could take over this node's data points."""
        return self._system.type in ONE_OWNER and not self._cluster_view.alone(self._name)

    def _served(self, datum: str) -> bool:
        """Return whether a peer that is not known to be unhealthy holds a data point."""
        states = self._cluster_view.eligibility_states(self._name)
        claims = self._cluster_view.claims(self._name, datum)
        holders = (id for id, phase in claims.items() if phase is Phase.HELD)
        return any(states.get(id) is not EligibilityState.UNFIT for id in holders)

    def _has_recorded_claim(self, datum: str) -> bool:
        """Return whether a data point is claimed, and was once more than an unsure claim.

        That leaves out the claims that a node merely assumes in order to clean up a new system.
        """
        holding = self._resource_table.holdings.get(datum)
        return holding is not None and holding.phase is not None and holding.evidence.recorded

    def _holds_any(self) -> bool:
        return self._resource_table.claims().has(Phase.HELD)

    def _holds(self, datum: str) -> bool:
        holding = self._resource_table.holdings.get(datum)
        return holding is not None and holding.phase is Phase.HELD


def inheritances(
    quarantines: Mapping[str, Quarantine], config: Config
) -> dict[str, QuarantineHistory]:
    """Return, for each system after a change, the worst history of those that it continues."""
    histories = {name: quarantine.history() for name, quarantine in quarantines.items()}
    before = {name: history.system for name, history in histories.items()}
    after = {name: config.systems[name] for name in config.me.systems}

    def rank(name: str) -> tuple[bool, int]:
        state = histories[name].memory.state
        return isinstance(state.stage, Free), state.trust

    origins = system_origins(before, after).items()
    return {name: histories[min(former, key=rank)] for name, former in origins if former}


def _read_version(
    system: System, hooks: Mapping[str, Hook], data: Collection[str] | None = None
) -> int:
    """Return a checksum of the hooks' configuration, and of their files' times and sizes on disk.

    :param data: the data points whose own configuration counts; by default, all.
    """
    configs = [point.config for point in system.special.values()]
    if data is not None:
        special = system.special
        configs = [
            special[datum].config if datum in special else system.config for datum in sorted(data)
        ]
    used = [hook.program for event, hook in hooks.items() if event in HOLDING_HOOKS]
    programs = ((path, _stamp(path)) for hook in used for path in hook.argv)
    arguments = (hook.arguments for hook in used if hook.arguments is not None)
    checks = [system.verify_check] if system.verify_check and VERIFY_SERVICE in hooks else []
    version = 0
    for part in (system.hook_timeout, system.config, *configs, *programs, *arguments, *checks):
        version = crc32(repr(part).encode(errors="backslashreplace"), version)
    return version


def _stamp(path: str) -> tuple[int, int] | None:
    """Return a file's modification time and size, or None if it is inaccessible."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_mtime_ns, status.st_size
