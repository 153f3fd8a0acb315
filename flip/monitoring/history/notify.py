"""Delivery of events to notify programs, in order and without blocking the node.

Each program runs at most once at a time. A slow or failing program delays only its own events,
unless `MOST_RUNNING` programs are already running, or a resource has moved from its system to that
of a different program.

`ProgramQueue` runs the calls. It orders the jobs of one lane, and keeps a backlog per topic; here
both are the program's command. An event can be marked as routine or repeated. Failures are kept per
kind of event and its marks, because programs skip events by these, and then succeed. "Member" means
a resource of a data point here, never a node.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.plurals import quantity
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Event, EventDetails, ProgramFailure
from flip.errors import NotifyTestFailed
from flip.monitoring.history.events import EventLog, EventSubscriber, plain
from flip.monitoring.movement.move_messages import RELEASED, TAKEN
from flip.process.programs.call import EventCall, Hook, HookResult
from flip.process.programs.listing import NO_SYSTEMS, ResourceListing, identity
from flip.process.programs.queue import TIMEOUT, Job, ProgramQueue, QueueRules
from flip.process.programs.resources import as_variables, describe

MOST_WAITING = 100  # queued events per program
MOST_RUNNING = 4  # concurrent programs
STOP_TIMEOUT = 3.0  # seconds for `stopService` to deliver the remaining events
TEST_TIMEOUT = 2 * TIMEOUT  # seconds for a test event, which may have to wait for a different call
TEST_CODE = "notify-test"
_NODE_WIDE = ""  # in place of a system's name, for the top-level program
_KINDS_NAMED = 5  # kinds of events that a message lists
RULES = QueueRules(
    AlarmCode.NOTIFY_FAILED,
    backlog=MOST_WAITING,
    subject_is_system=False,
    most_running=MOST_RUNNING,
)

_log = Logger()


class EventRunner(Protocol):
    """The interface that runs notify programs."""

    def tell(self, call: EventCall) -> Deferred[HookResult]: ...

    def end_all(self) -> Deferred[None]: ...


class _Delivery(NamedTuple):
    """An event for one program.

    :ivar system: the system whose program it is; empty if it is only the top-level one.
    :ivar outcome: for a test event, fires with the program's error, or with None.
    """

    program: Hook
    event: Event
    system: str
    outcome: Deferred[str | None] | None = None


_Job = Job[_Delivery]  # its lane and topic are the command, and its subject is the program's name


class Notifier(Service):
    """A service that delivers each event to the notify programs configured for it.

    This is the `ProgramKind` of its queue.
    """

    def __init__(
        self,
        clock: IReactorTime,
        runner: EventRunner,
        node: str,
        programs: Mapping[str, Hook],
        events: Callable[[], EventLog],
        alarm: ReportAlarm | None,
    ) -> None:
        """Create the service.

        :param node: this node's ID.
        :param programs: the program for each system; the one under "" receives all events.
        :param events: returns the event log of the running node.
        """
        self._clock = clock
        self._runner = runner
        self._node = node
        self._programs = programs
        # The programs of the systems that a change has taken from this node, by system. They are
        # still told when it releases their resources.
        self._former: dict[str, Hook] = {}
        self._listing: ResourceListing | None = None  # until the first reconfiguration
        self._events = events
        self._subscriber: EventSubscriber | None = None
        self._queue = ProgramQueue[_Delivery](clock, runner, alarm, self, RULES)

    @property
    def pending(self) -> list[str]:
        """Descriptions of the running and queued calls."""
        return self._queue.pending

    def pending_in(self, systems: Collection[str]) -> list[str]:
        """Return no calls, because these programs only report events."""
        return []

    def startService(self) -> None:
        """Start delivering events, beginning with the first one of this run."""
        super().startService()
        if self._programs:
            events = self._events()
            self._subscriber = events.follow(self._enqueue, events.inherited)

    def resume(self, journal: Journal, listing: ResourceListing) -> None:
        """Raise the previous run's alarms again, unless their program has been replaced since.

        :param listing: this node's systems.
        """
        failed = [_failed_job(failure) for failure in journal.failures(RULES.alarm)]
        for program, _, system, _ in (job.item for job in failed):
            if system != _NODE_WIDE and system not in listing.members:
                self._former[system] = program
        used = {_command(hook) for hook in (*self._programs.values(), *self._former.values())}
        self._queue.resume([job for job in failed if job.topic in used], partial(_save, journal))

    def switch(self, programs: Mapping[str, Hook], listing: ResourceListing = NO_SYSTEMS) -> None:
        """Replace the programs; events recorded so far still go to the previous ones.

        :param listing: this node's systems. The program of any other system is still told when this
            node releases that system's resources.
        """
        if self._subscriber is not None:
            self._subscriber.catch_up()
        self._former = {
            system: program
            for system, program in {**self._former, **self._programs}.items()
            if system != _NODE_WIDE and system not in programs and system not in listing.members
        }
        self._programs = programs
        self._listing = listing
        used = {_command(hook) for hook in (*programs.values(), *self._former.values())}
        for job in self._queue.running + self._queue.waiting:
            if job.topic not in used:
                job.silent = True  # nothing would end its alarm
        self._queue.clear(key for key, job in self._queue.failed.items() if job.topic not in used)
        if used and self._subscriber is None:
            self._subscriber = self._events().follow(self._enqueue)
        elif not used and self._subscriber is not None:
            self._subscriber.stop()
            self._subscriber = None

    def retry(self, system: str | None = None) -> bool:
        """End the alarms about failed events without repeating them; return whether any ended."""
        program = {**self._former, **self._programs}.get(system or _NODE_WIDE)
        command = None if program is None else _command(program)
        failed = []
        for key, job in self._queue.failed.items():
            is_about_system = job.item.event.about.system == system
            is_its_program = job.topic == command
            if system is None or is_about_system or is_its_program:
                failed.append(key)
        self._queue.clear(failed)
        return bool(failed)

    @property
    def has_programs(self) -> bool:
        return bool(self._programs)

    async def send_test(self, now: float) -> list[str]:
        """Deliver a test event to every program, and return their names. No alarm changes.

        The event is the end of an alarm, because that opens no incident, and a program would skip
        a kind that it does not know.

        :param now: Unix time.
        :raises NotifyTestFailed: there is no program, or one has failed.
        """
        programs = {_command(program): program for program in self._programs.values()}.values()
        if not programs:
            raise NotifyTestFailed(
                "This node has no notify program or alerts. Set \"alert\" with 'flip edit'."
            )
        text = f"test notification from {self._node}; no action is needed"
        about = EventDetails(code=TEST_CODE, severity="warning")
        event = Event(time=now, kind="alarm-ended", text=text, about=about)
        outcomes = [self._enqueue_test(program, event) for program in programs]
        errors = [await outcome for outcome in outcomes]
        if any(errors):
            raise NotifyTestFailed("; ".join(filter(None, errors)))
        return [program.name for program in programs]

    def _enqueue_test(self, program: Hook, event: Event) -> Deferred[str | None]:
        outcome: Deferred[str | None] = Deferred()
        self._queue.add([_job(_Delivery(program, event, _NODE_WIDE, outcome), silent=True)])
        late = (
            f"{program.name}: no result within {TEST_TIMEOUT:g} s, because earlier calls are slow"
        )
        return outcome.addTimeout(TEST_TIMEOUT, self._clock, onTimeoutCancel=lambda *_: late)

    def abandon(self, system: str, datum: str) -> bool:
        """Return False, because a failed event is never retried."""
        return False

    def stopService(self) -> Deferred[None]:
        """Deliver the queued events within `STOP_TIMEOUT`; call this after the node stops."""
        super().stopService()
        return Deferred.fromCoroutine(self.finish(STOP_TIMEOUT))

    async def finish(self, limit: float | None = None) -> None:
        """Deliver the queued events; see `ProgramQueue.drain`.

        The last event about each of this node's own resources is delivered even if the backlog
        before it has to be skipped.
        """
        if self._subscriber is not None:
            self._subscriber.catch_up()
            self._subscriber.stop()
        jobs = self._queue.running + self._queue.waiting
        self._mark_final(jobs)
        await self._queue.drain(limit)
        topics = dict.fromkeys(job.topic for job in jobs)
        count = len(self._queue.waiting) + sum(map(self._queue.take_dropped, topics))
        if count:
            _log.warn(
                "notify: shutting down with {events} undelivered",
                count=count,
                events=quantity(count, "event"),
            )
        await self._runner.end_all()

    def _mark_final(self, jobs: Sequence[_Job]) -> None:
        """Mark the last job of each program about each of this node's own resources."""
        last: dict[tuple[Hashable, str], _Job] = {}
        for job in jobs:
            for member in self._own_members(job.item.event):
                last[job.topic, identity(member)] = job  # replaces any earlier one
        for job in last.values():
            job.final = True

    def shared_lanes(self, job: _Job) -> Iterable[Hashable]:
        """Return the lanes of the programs of the systems to which a job's resources have moved."""
        _, event, system, _ = job.item
        if self._listing is None or system == _NODE_WIDE:
            return ()
        lanes = self._listing.lanes(system, self._own_members(event))
        commands: dict[Hashable, Hashable] = {
            name: _command(program) for name, program in self._programs.items()
        }
        # A lane that is a system's name stands for the lane of that system's program.
        return [commands.get(lane, lane) for lane in lanes]

    def begin(self, ready: Sequence[_Job]) -> tuple[Sequence[_Job], Sequence[EventCall]]:
        """Return a program's next event, and its call."""
        program, event, *_ = ready[0].item
        missed = self._queue.take_dropped(ready[0].topic)
        stdin = json.dumps({**plain(event), "node": self._node, "missed": missed}).encode()
        environment = variables(event, self._node, missed)
        return ready[:1], [EventCall(program, event.kind, environment, stdin, TIMEOUT)]

    def ended(self, jobs: Sequence[_Job]) -> None:
        """Report a test's outcome; let an unmarked event end the failures of marked ones too."""
        (job,) = jobs
        _, event, _, outcome = job.item
        if outcome is not None and not outcome.called:
            outcome.callback(job.error)
        if job.error is None and not job.silent and not _marks(event):
            self._queue.clear(
                key
                for key, failed in self._queue.failed.items()
                if failed.topic == job.topic and failed.item.event.kind == event.kind
            )

    def describe(self, jobs: Sequence[_Job]) -> str:
        """Name calls by their program and the kinds of their events."""
        kinds = few([job.item.event.kind for job in jobs], _KINDS_NAMED)
        return f"notify: {jobs[0].subject} for {kinds}"

    def explain(self, failed: Sequence[_Job]) -> str:
        """Return the alarm message for one program."""
        job = failed[0]
        kind = job.item.event.kind
        return (
            f"the notify program {job.subject} failed for the event '{kind}', and may have"
            f" missed others ({job.error})"
        )

    def _own_members(self, event: Event) -> tuple[str, ...]:
        """Return the members that this node acquired or released, according to an event."""
        about = event.about
        mine = event.kind in (TAKEN, RELEASED) and self._node in (about.source, about.target)
        return (about.members or about.data) if mine else ()

    def _enqueue(self, event: Event) -> None:
        system = event.about.system or _NODE_WIDE
        # The program of a former system gets only the events about this node's own resources.
        programs = (
            {**self._former, **self._programs} if self._own_members(event) else self._programs
        )
        # A program that is configured both globally and for the system runs only once.
        deliveries = {
            _command(programs[name]): _Delivery(programs[name], event, name)
            for name in (_NODE_WIDE, system)
            if name in programs
        }
        # If the result of such a call could raise or clear an alarm, that would cause another call.
        about_failure = event.about.code == AlarmCode.NOTIFY_FAILED
        for command in deliveries:
            self._supersede_moves(command, event)
        self._queue.add(
            _job(delivery, silent=about_failure)
            for delivery in deliveries.values()
            if not (about_failure and event.about.subject == delivery.program.name)
        )

    def _supersede_moves(self, command: Hashable, event: Event) -> None:
        """Make a program's waiting, marked events expendable if a new one reports the same move."""
        if event.kind not in (TAKEN, RELEASED):
            return
        move = _move(event)
        for job in self._queue.backlog(command):
            if _move(job.item.event) == move and _marks(job.item.event):
                job.expendable = True


def _job(delivery: _Delivery, *, silent: bool = False, error: str | None = None) -> _Job:
    event = delivery.event
    command = _command(delivery.program)
    return Job(
        lane=command,
        topic=command,
        subject=delivery.program.name,
        state=None,
        item=delivery,
        silent=silent,
        error=error,
        variant=_variant(event),
        # Programs act on moves, whatever their marks.
        expendable=bool(_marks(event)) and event.kind not in (TAKEN, RELEASED),
    )


def _marks(event: Event) -> list[str]:
    marks = {"routine": event.about.routine, "repeated": event.about.repeated}
    return [name for name, is_set in marks.items() if is_set]


def _variant(event: Event) -> str:
    """Return an event's kind and marks, such as "taken routine"."""
    return " ".join((event.kind, *_marks(event)))


def _move(event: Event) -> Hashable:
    """Return the fields of a move on which programs act."""
    about = event.about
    return event.kind, about.system, about.data, about.members, about.source, about.target


def _command(program: Hook) -> tuple[str, ...]:
    """Return what identifies a notify program: its executable and arguments."""
    return (*program.argv, *(program.arguments or ()))


def _save(journal: Journal, failed: Iterable[_Job]) -> None:
    journal.remember_failures(RULES.alarm, map(_record, failed))


def _record(failed: _Job) -> ProgramFailure:
    """Convert a failed job to the form in which the state database keeps it."""
    program, event, system, _ = failed.item
    return ProgramFailure(
        subject=failed.subject,
        state=_variant(event),
        error=str(failed.error),
        about=(event.about.system,) if event.about.system else (),
        programs=((system, program.recorded),),
    )


def _failed_job(failure: ProgramFailure) -> _Job:
    """Rebuild as much of a job from `_record` as its alarm needs."""
    ((system, recorded),) = failure.programs  # `_record` stores exactly one
    program = Hook.of_record(recorded)._replace(name=failure.subject)
    event_system = failure.about[0] if failure.about else None
    kind, *marks = failure.state.split(" ")
    about = EventDetails(event_system, routine="routine" in marks, repeated="repeated" in marks)
    event = Event(time=0.0, kind=kind, text="", about=about)
    return _job(_Delivery(program, event, system), error=failure.error)


def variables(event: Event, node: str, missed: int) -> dict[str, str]:
    """Return a notify program's environment variables; those that do not apply are empty.

    :param missed: the number of events dropped from the program's queue since its previous call.
    """
    about = event.about
    return {
        "FLIP_EVENT": event.kind,
        "FLIP_NODE": node,
        "FLIP_SYSTEM": about.system or "",
        **as_variables(describe(about.data, about.members or about.data)),
        "FLIP_FROM": about.source or "",
        "FLIP_TO": about.target or "",
        "FLIP_REASON": about.reason or "",
        "FLIP_CODE": about.code or "",
        "FLIP_SEVERITY": about.severity or "",
        "FLIP_SUBJECT": about.subject or "",
        "FLIP_ROUTINE": "1" if about.routine else "",
        "FLIP_REPEATED": "1" if about.repeated else "",
        "FLIP_TEXT": event.text,
        "FLIP_TIME": f"{event.time:.3f}",
        "FLIP_MISSED": str(missed),
    }
