"""The queue, failure alarm and shutdown of the programs that are told what a node does.

State hooks, keepalived's notify scripts and notify programs each have a `ProgramQueue` of their
own, so a slow program never delays one of a different kind. Each supplies a `ProgramKind`, which
turns jobs into calls.

A *job* is one piece of news, such as the acquisition of a data point. Its `topic` is what the news
is about, its *lane* orders it among other jobs, and its `subject` selects the alarm that reports
its failure. Several jobs of one lane can be delivered together, by the same calls.

All queues follow the same rules:

- Jobs that share a lane run one at a time, in the order in which they were added. A job may occupy
  further lanes besides its own.
- A failed job is an alarm, until a job of the same topic and variant succeeds, or one reports a
  different state. A restart does not end it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Protocol

from twisted.internet.defer import Deferred, DeferredList, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.errors import HookFailed
from flip.process.programs.call import EventCall, HookResult, pause

DELAY = 0.05  # seconds to batch changes, and to let the failover's own hooks start first
TIMEOUT = 30.0  # seconds for one call
BACKLOG_TIMEOUT = 3.0  # seconds in which a stop without a limit still starts non-final jobs


_log = Logger()


@dataclass(eq=False, slots=True)
class Job[T]:
    """Something that programs have to be told.

    :ivar lane: the job's own lane.
    :ivar topic: what it reports on; jobs on one topic have the same lane and subject.
    :ivar subject: the subject of its alarm.
    :ivar state: the state that it reports; None for an event, which supersedes nothing.
    :ivar item: what its `ProgramKind` needs to build the calls.
    :ivar due: its earliest start. A job that is not due holds up no other.
    :ivar failures: the number of failed attempts before this one.
    :ivar final: whether a stopping node runs it even if it has to skip the backlog.
    :ivar silent: whether its result neither raises nor clears an alarm.
    :ivar succeeded: the calls that have succeeded.
    :ivar error: why it failed.
    :ivar variant: tells apart the events of a topic, which a program may handle differently.
    :ivar expendable: whether a full backlog drops it before any job that is not.
    """

    lane: Hashable
    topic: Hashable
    subject: str
    state: str | None
    item: T
    due: float = 0.0
    failures: int = 0
    final: bool = False
    silent: bool = False
    succeeded: tuple[EventCall, ...] = ()
    error: str | None = None
    variant: str | None = None
    expendable: bool = False

    @property
    def failure_key(self) -> Hashable:
        """What a job must share with this one for its success to end this one's alarm."""
        return self.topic if self.variant is None else (self.topic, self.variant)


class ProgramKind[T](Protocol):
    """What distinguishes one kind of program from the others."""

    def shared_lanes(self, job: Job[T]) -> Iterable[Hashable]:
        """Return the lanes that a job occupies besides its own, under the active configuration."""

    def begin(self, ready: Sequence[Job[T]]) -> tuple[Sequence[Job[T]], Sequence[EventCall]]:
        """Choose some of a lane's jobs; return them and their calls, which run concurrently."""

    def ended(self, jobs: Sequence[Job[T]]) -> None:
        """Handle the end of the jobs that `begin` chose; they have an `error` if they failed."""

    def describe(self, jobs: Sequence[Job[T]]) -> str:
        """Name jobs that have the same lane and state, for an operator."""

    def explain(self, failed: Sequence[Job[T]]) -> str:
        """Return the alarm message for the failed jobs of one subject."""


class ProgramRunner(Protocol):
    """Runs a program; cancelling the Deferred kills it."""

    def tell(self, call: EventCall) -> Deferred[HookResult]: ...


class ProgramControl(Protocol):
    """One kind of program, as the control commands and the shutdown see it."""

    @property
    def pending(self) -> list[str]:
        """Descriptions of the running and queued calls."""

    def pending_in(self, systems: Collection[str]) -> list[str]:
        """Return those of `pending` that act on the resources of these systems."""

    def retry(self, system: str | None = None) -> bool:
        """Handle ``flip retry`` for one system or for all; return whether anything had failed."""

    def abandon(self, system: str, datum: str) -> bool:
        """Give up on a failed call about a release; return whether there was one."""

    async def finish(self, limit: float | None = None) -> None:
        """Run the final calls; see `ProgramQueue.drain`."""


@dataclass(frozen=True)
class QueueRules:
    """The parameters of a queue.

    :ivar backlog: the most waiting jobs per topic; the oldest is dropped, expendable ones first.
    :ivar subject_is_system: whether the subject of a job is a system, rather than a program.
    :ivar retries: whether failed jobs are retried with backoff.
    :ivar delay: seconds before a job starts.
    :ivar most_running: the most lanes that run at once; None for no limit.
    """

    alarm: AlarmCode
    backlog: int
    subject_is_system: bool = True
    retries: bool = False
    delay: float = DELAY
    most_running: int | None = None


@dataclass(slots=True)
class _Run[T]:
    """Jobs that have started together.

    :ivar results: the result of each of `calls`.
    :ivar killed: whether the queue has killed the calls, which then do not count as failed.
    """

    jobs: Sequence[Job[T]]
    calls: Sequence[EventCall]
    results: list[Deferred[HookResult]] = field(default_factory=list)
    killed: bool = False

    def kill(self) -> None:
        self.killed = True
        for result in self.results:
            result.cancel()


class ProgramQueue[T]:
    """Runs the jobs of one kind of program.

    A waiting job is in both `_waiting` and `_topics`, from `add` until `_remove` or `discard`. A
    running job is in both `_runs` and `_running`, from `_start` until `_ended`. If it fails, it
    stays in `_failed`, and a retry is a new job.

    :param alarm: raises and clears alarms; without it, failures are only logged.
    """

    def __init__(
        self,
        clock: IReactorTime,
        runner: ProgramRunner,
        alarm: ReportAlarm | None,
        kind: ProgramKind[T],
        rules: QueueRules,
    ) -> None:
        self._clock = clock
        self._runner = runner
        self._alarm = alarm
        self._kind = kind
        self._rules = rules
        self._retries = rules.retries  # `drain` may turn them off
        self._waiting: dict[Job[T], None] = {}  # in order
        self._topics: dict[Hashable, list[Job[T]]] = {}  # the waiting jobs, by topic
        self._runs: dict[Hashable, _Run[T]] = {}  # by lane
        self._running: dict[Hashable, Job[T]] = {}  # the jobs of those runs, by topic
        self._failed: dict[Hashable, Job[T]] = {}  # by `Job.failure_key`
        self._unreported: dict[str, None] = {}  # the subjects whose failures have changed
        self._dropped: dict[Hashable, int] = {}  # how many jobs were dropped, by topic
        self._started: dict[Hashable, float] = {}  # when each lane last started a run
        self._timers = Timers(clock)  # stopped when the queue is closed
        self._drained: Deferred[None] | None = None  # set while `drain` waits
        # Stores the failed jobs; `resume` sets it.
        self._save: Callable[[Iterable[Job[T]]], None] = lambda failed: None

    @property
    def idle(self) -> bool:
        """True if no job runs or waits."""
        return not (self._runs or self._waiting)

    @property
    def running(self) -> list[Job[T]]:
        """The jobs whose programs are running."""
        return list(self._running.values())

    @property
    def waiting(self) -> list[Job[T]]:
        """The jobs that have yet to start, in order."""
        return list(self._waiting)

    @property
    def failed(self) -> Mapping[Hashable, Job[T]]:
        """The jobs that have an alarm, by `Job.failure_key`."""
        return self._failed

    @property
    def pending(self) -> list[str]:
        """Descriptions of the running jobs, and then of the waiting ones."""
        return [self._kind.describe(jobs) for jobs in self._pending_batches()]

    def pending_about(self, subjects: Collection[str]) -> list[str]:
        """Return those of `pending` whose jobs have one of these subjects."""
        batches = self._pending_batches()
        return [self._kind.describe(jobs) for jobs in batches if jobs[0].subject in subjects]

    def _pending_batches(self) -> list[Sequence[Job[T]]]:
        alike: dict[tuple[Hashable, str | None], list[Job[T]]] = {}
        for job in self._waiting:
            alike.setdefault((job.lane, job.state), []).append(job)
        running = (run.jobs for run in self._runs.values())
        return [*running, *alike.values()]

    def awaits(self, topic: Hashable) -> bool:
        """Return whether a job on a topic has yet to start."""
        return topic in self._topics

    def backlog(self, topic: Hashable) -> Sequence[Job[T]]:
        """Return the waiting jobs on a topic, in order."""
        return self._topics.get(topic, ())

    def runs(self, topic: Hashable) -> Job[T] | None:
        """Return the running job on a topic, or None."""
        return self._running.get(topic)

    def take_dropped(self, topic: Hashable) -> int:
        """Return the number of a topic's jobs that were dropped since the last call."""
        return self._dropped.pop(topic, 0)

    def resume(self, failed: Sequence[Job[T]], save: Callable[[Iterable[Job[T]]], None]) -> None:
        """Raise the alarms of the previous run's failed jobs.

        :param save: stores the failed jobs for the next run; called now and whenever they change.
        """
        self._failed |= {job.failure_key: job for job in failed}
        self._report(failed)
        self._save = save
        save(self._failed.values())

    def add(self, jobs: Iterable[Job[T]]) -> None:
        """Queue jobs. Each ends the alarm about its topic, if a different state had failed."""
        for job in jobs:
            self._waiting[job] = None
            backlog = self._topics.setdefault(job.topic, [])
            backlog.append(job)
            if len(backlog) > self._rules.backlog:
                expendable = (waiting for waiting in backlog if waiting.expendable)
                self._drop(next(expendable, backlog[0]))
            if job.topic in self._failed and self._failed[job.topic].state != job.state:
                # Reported later, because a failover may add thousands of jobs one by one.
                self._unreported[self._failed.pop(job.topic).subject] = None
        if self._waiting:
            self._wake(self._rules.delay)

    def clear(self, topics: Iterable[Hashable]) -> None:
        """End the alarm about these keys of `failed`."""
        cleared = []
        for topic in list(topics):  # a copy, because it may be a view of `failed`
            if topic in self._failed:
                cleared.append(self._failed.pop(topic))
        self._report(cleared)

    def discard(self, topics: Sequence[Hashable]) -> None:
        """Remove the waiting jobs on these topics and end their alarm; running ones raise none."""
        for topic in topics:
            for job in self._topics.pop(topic, ()):
                del self._waiting[job]
            if topic in self._running:
                self._running[topic].silent = True
        self.clear(topics)
        self._wake(self._rules.delay)

    def kill(self, lane: Hashable) -> None:
        """Kill the running calls of a lane; that is no failure of the program."""
        self._runs[lane].kill()

    async def drain(self, limit: float | None) -> None:
        """Run the remaining jobs, and then close the queue.

        :param limit: the most seconds to wait. After half of them, the jobs that hold up a final
            one are dropped or killed. With None, every call runs until it ends or times out, none
            is retried, and only final jobs start after `BACKLOG_TIMEOUT`.
        """
        self._retries = self._retries and limit is not None
        for job in self._waiting:
            job.due = 0.0  # at once, without the rest of its backoff
        if not (self.idle or self._timers.stopped):
            self._wake(self._rules.delay)
            drained = Deferred[None]()
            self._drained = drained
            if limit is None:
                self._timers.start(BACKLOG_TIMEOUT, self._skip_backlog)
            else:
                self._timers.start(limit / 2, self._make_way_for_final_jobs)
                self._timers.start(limit, self._close)
            try:
                await drained
            finally:
                for step in (self._skip_backlog, self._make_way_for_final_jobs, self._close):
                    self._timers.cancel(step)
        self._close()

    def abort(self) -> None:
        """Close the queue, and kill the running calls."""
        self._close()
        for run in list(self._runs.values()):
            run.kill()

    def _close(self) -> None:
        """Start no more jobs, and let `drain` return."""
        self._timers.stop()
        drained = self._drained
        self._drained = None
        if drained is not None:
            drained.callback(None)

    def _skip_backlog(self) -> None:
        """Drop all waiting jobs except the final ones."""
        for job in self.waiting:
            if not job.final:
                self._drop(job)
        self._wake_or_close()

    def _make_way_for_final_jobs(self) -> None:
        """Drop or kill the other jobs in the lanes that a waiting final job needs."""
        needed = {lane for job in self._waiting if job.final for lane in self._lanes(job)}
        for job in (*self._waiting, *self.running):
            if job.final or needed.isdisjoint(self._lanes(job)):
                continue
            if job in self._waiting:
                self._drop(job)
            elif job.lane in self._runs:
                self.kill(job.lane)

    def _drop(self, job: Job[T]) -> None:
        self._remove(job)
        self._dropped[job.topic] = self._dropped.get(job.topic, 0) + 1

    def _remove(self, job: Job[T]) -> None:
        del self._waiting[job]
        self._topics[job.topic].remove(job)
        if not self._topics[job.topic]:
            del self._topics[job.topic]

    def _lanes(self, job: Job[T]) -> tuple[Hashable, ...]:
        return (job.lane, *self._kind.shared_lanes(job))

    def _wake_or_close(self, delay: float | None = None) -> None:
        """Schedule a dispatch if jobs wait; otherwise close a draining queue that is idle.

        :param delay: in seconds; None for that of the rules.
        """
        if self._waiting:
            self._wake(self._rules.delay if delay is None else delay)
        elif self._drained is not None and not self._runs:
            self._close()

    def _wake(self, delay: float) -> None:
        """Make sure that `_dispatch` runs within `delay` seconds."""
        due = self._timers.deadline(self._dispatch)
        if due is None or due > self._clock.seconds() + delay:
            self._timers.start(delay, self._dispatch)

    def _dispatch(self) -> None:
        """Start a run in each lane that is ready, and schedule the jobs that are not due yet."""
        self._report(changed=())  # only the alarms that `add` has ended
        now = self._clock.seconds()
        ready = self._ready()
        # The lane that has waited longest comes first, in case not all of them can run.
        never = -1.0  # before any time on the clock
        for lane in sorted(ready, key=lambda lane: self._started.get(lane, never)):
            # A call that cannot start ends at once, and its end may replace other jobs.
            jobs = [job for job in ready[lane] if job in self._waiting]
            if jobs and self._has_capacity() and not self._timers.stopped:
                self._started[lane] = now
                chosen, calls = self._kind.begin(jobs)
                self._start(lane, _Run(chosen, calls))
        due_times = [job.due for job in self._waiting if job.due > now]
        if due_times:
            self._wake(max(DELAY, min(due_times) - now))
        elif self.idle:
            self._wake_or_close()  # ends a `drain`
        # Otherwise the end of a run schedules the next dispatch.

    def _has_capacity(self) -> bool:
        limit = self._rules.most_running
        return limit is None or len(self._runs) < limit

    def _ready(self) -> dict[Hashable, list[Job[T]]]:
        """Return the due jobs that wait neither for a call nor for a job of a different lane."""
        now = self._clock.seconds()
        blocked = {lane for job in self.running for lane in self._lanes(job)}
        # For each lane that ready jobs occupy, their own lane. Jobs with the same own lane do not
        # hold up each other here, because they may run together.
        reserved_by: dict[Hashable, Hashable] = {}
        ready: dict[Hashable, list[Job[T]]] = {}
        for job in self._waiting:
            if job.due > now:
                continue
            lanes = self._lanes(job)
            rivals = (reserved_by[lane] != job.lane for lane in lanes if lane in reserved_by)
            if blocked.isdisjoint(lanes) and not any(rivals):
                reserved_by |= dict.fromkeys(lanes, job.lane)
                ready.setdefault(job.lane, []).append(job)
            else:  # later jobs must not overtake this one
                blocked.update(lanes)
        return ready

    def _start(self, lane: Hashable, run: _Run[T]) -> None:
        for job in run.jobs:
            self._remove(job)
            self._running[job.topic] = job
        self._runs[lane] = run
        run.results += (maybeDeferred(self._runner.tell, call) for call in run.calls)
        ended = DeferredList(run.results, consumeErrors=True).addCallback(self._ended, lane)
        ended.addErrback(lambda failure: _log.failure("unexpected error after a program", failure))

    def _ended(self, results: Sequence[tuple[bool, object]], lane: Hashable) -> None:
        """Handle the end of a lane's run, given the success and the value of each call."""
        run = self._runs.pop(lane)
        for job in run.jobs:
            del self._running[job.topic]
        if self._timers.stopped:
            return
        error = _record_results(run, results)
        try:
            if error is not None:
                self._fail(run.jobs, error)
            elif not run.killed:
                self.clear(job.failure_key for job in run.jobs if not job.silent)
            self._kind.ended(run.jobs)
        finally:
            self._wake_or_close(delay=None if run.calls else 0.0)  # no pause after an empty run

    def _fail(self, jobs: Sequence[Job[T]], error: str) -> None:
        """Raise the alarm for failed jobs, or else log them, and queue their retries."""
        current = [job for job in jobs if not job.silent and not self._is_superseded(job)]
        logged_by_alarm = bool(current) and self._alarm is not None
        failed_topics = {job.topic for job in self._failed.values()}
        is_new_failure = any(job.topic not in failed_topics for job in jobs)
        if is_new_failure and not logged_by_alarm:
            _log.warn("{call} failed: {reason}", call=self._kind.describe(jobs), reason=error)
        self._failed |= {job.failure_key: job for job in current}
        self._report(current)
        if self._retries:
            now = self._clock.seconds()
            self.add(
                replace(job, due=now + pause(job.failures + 1), failures=job.failures + 1)
                for job in current
                if not self.awaits(job.topic)
            )

    def _is_superseded(self, job: Job[T]) -> bool:
        """Return whether a waiting job reports a different state of the same topic."""
        return any(later.state != job.state for later in self._topics.get(job.topic, ()))

    def _report(self, changed: Sequence[Job[T]]) -> None:
        """Save the failed jobs, and update the alarm of each subject whose failures changed."""
        subjects = self._unreported | dict.fromkeys(job.subject for job in changed)
        self._unreported = {}
        if subjects:
            self._save(self._failed.values())
        if self._alarm is None:
            return
        for subject in subjects:
            failed = [job for job in self._failed.values() if job.subject == subject]
            message = self._kind.explain(failed) if failed else None
            if self._rules.subject_is_system:
                self._alarm(self._rules.alarm, message, subject)
            else:
                self._alarm(self._rules.alarm, message, detail=subject)


def _record_results[T](run: _Run[T], results: Sequence[tuple[bool, object]]) -> str | None:
    """Store a run's results in its jobs; return its error, unless it succeeded or was killed."""
    failures = [result for _, result in results if isinstance(result, Failure)]
    error = "; ".join(map(_reason, failures)) if failures and not run.killed else None
    succeeded = tuple(
        call for call, (success, _) in zip(run.calls, results, strict=True) if success
    )
    for job in run.jobs:
        job.succeeded += succeeded
        job.error = "it was killed" if run.killed else error
    return error


def _reason(failure: Failure) -> str:
    if isinstance(failure.value, HookFailed):
        return str(failure.value.details)
    _log.failure("unexpected error while running a program", failure)
    return f"internal error: {failure.value!r}"
