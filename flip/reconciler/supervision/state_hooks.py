"""Runs `on_acquire` and `on_release` until the last call for each resource matches its state.

A resource has at most one waiting job, which a change replaces, so no history is replayed. The
reconciler never waits for these programs.

A `ReleaseDuty` is the stored obligation to run `on_release` for a resource. It records the program,
so that it outlasts a crash and the removal of the system. A duty is stored before each
`on_acquire`. A new or replaced `on_release` gets one for every configured member, even if this node
has never held it, so that the program learns the state of all. A successful `on_release` of a
resource that is not held discharges its duty.

A `Resource` is a system and a member of one of its data points, such as one VIP of a group.
`setting` is the name of a hook: `ACQUIRE` or `RELEASE`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import ProgramFailure, ReleaseDuty
from flip.config import Config
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
from flip.process.programs.call import EventCall, Hook
from flip.process.programs.listing import NO_SYSTEMS, ResourceListing, identity
from flip.process.programs.queue import TIMEOUT, Job, ProgramQueue, QueueRules
from flip.process.programs.resources import LONGEST, as_variables, describe
from flip.process.programs.runner import HookProcesses
from flip.reconciler.local.local_ownership import LocalOwnership, Resource
from flip.reconciler.local.replacements import Hooks
from flip.reconciler.node_equipment import NodeEquipment

ACQUIRE = "on_acquire"
RELEASE = "on_release"
STARTUP_GRACE = 3.0  # seconds for a starting node to regain a resource without `on_release`
_MEMBERS_SHOWN = 5  # members that a message names
RULES = QueueRules(AlarmCode.STATE_HOOK_FAILED, backlog=1, retries=True)

# A job's lane and subject are the system, its topic is the resource, its item is the member, and
# its state is the setting.
_Job = Job[str]

_log = Logger()


class StateHooksMemory(Memory, frozen=True):
    """The system, member, due time and failure count of each call that has yet to succeed."""

    calls: tuple[tuple[str, str, float, int], ...] = ()


class StateHooks(Part):
    """Keeps the state hooks of all systems in step with `ownership`, one process per system.

    This is the `ProgramKind` of its queue, which calls `shared_lanes`, `begin`, `ended`, `describe`
    and `explain`.

    :param adopted: the previous run ended in a graceful restart, and this one holds its resources.
    :param complete: besides that, the previous run has missed no call.
    :ivar observers: are called with a system when one of its jobs has ended.
    """

    def __init__(
        self,
        equipment: NodeEquipment,
        clock: IReactorTime,
        runner: HookProcesses,
        journal: Journal,
        ownership: LocalOwnership,
        alarm: ReportAlarm,
        *,
        adopted: bool,
        complete: bool,
    ) -> None:
        self.observers: list[Callable[[str], None]] = []
        self._equipment = equipment
        self._node = equipment.config.id
        self._adopted = adopted
        self._complete = complete
        self._clock = clock
        self._journal = journal
        self._held: Mapping[Resource, str] = ownership.held  # a live view; values are data points
        self._programs: dict[tuple[str, str], Hook] = {}  # by system and setting
        self._duties = {(duty.system, duty.member): duty for duty in journal.release_duties}
        self._listing = NO_SYSTEMS
        self._resumed: StateHooksMemory | None = None
        self._queue = ProgramQueue[str](clock, runner, alarm, self, RULES)
        ownership.subscribe(self._changed)

    @property
    def idle(self) -> bool:
        """True if the last call for every resource has succeeded and matches its state."""
        return self._queue.idle and not self._queue.failed

    @property
    def running(self) -> bool:
        """True while a state hook runs."""
        return bool(self._queue.running)

    @property
    def pending(self) -> list[str]:
        """Descriptions of the running and queued calls."""
        return self._queue.pending

    def pending_in(self, systems: Collection[str]) -> list[str]:
        """Return those of `pending` that belong to these systems."""
        return self._queue.pending_about(systems)

    def unfinished(self) -> frozenset[Point]:
        """Return the held data points whose `on_acquire` has yet to succeed."""
        jobs = (*self._queue.running, *self._queue.waiting)
        return frozenset(
            (job.subject, self._held[resource])
            for job in jobs
            if (resource := _resource(job)) in self._held and self._program(resource)
        )

    def failing_acquisitions(self, system: str) -> set[str]:
        """Return the held data points of a system whose last `on_acquire` has failed."""
        return {
            self._held[resource]
            for job in self._queue.failed.values()
            if job.subject == system and job.state == ACQUIRE
            if (resource := _resource(job)) in self._held
        }

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"state hooks": self}

    def memory(self) -> StateHooksMemory:
        """Return the current state."""
        jobs = (*self._queue.running, *self._queue.waiting)
        return StateHooksMemory(tuple((*_resource(job), job.due, job.failures) for job in jobs))

    def resume(self, memory: StateHooksMemory) -> None:
        """Let `start` continue with the previous run's calls."""
        self._resumed = memory

    def start(self) -> None:
        """Schedule a call for every resource, because the previous run may have missed one.

        After a graceful restart that has left its pending calls, or had none, only those are due.
        """
        self._configure(self._equipment.config, self._equipment.hooks)
        missed_calls_known = self._complete or (self._adopted and self._resumed is not None)
        if missed_calls_known:
            self._resume_calls()
        else:
            self._mark(self._duties, delay=STARTUP_GRACE)
            self._mark(self._held)  # this replaces the delayed jobs of what is already held
        failed = [job for job in self._recorded_failures() if self._queue.awaits(job.topic)]
        self._queue.resume(failed, self._save)

    def _recorded_failures(self) -> Iterator[_Job]:
        """Yield the previous run's failed calls that would still report the present state."""
        for failure in self._journal.failures(RULES.alarm):
            system = failure.subject
            (member,) = failure.about
            resource = system, member
            if failure.state == self._setting(resource) and self._program(resource):
                yield Job(
                    lane=system,
                    topic=resource,
                    subject=system,
                    state=failure.state,
                    item=member,
                    error=failure.error,
                )

    def _resume_calls(self) -> None:
        """Queue the previous run's pending calls, and drop the duties that it has fulfilled."""
        if self._resumed is not None:
            for system, member, due, failures in self._resumed.calls:
                self._mark([(system, member)], delay=due - self._clock.seconds(), failures=failures)
        self._duties = {
            resource: duty
            for resource, duty in self._duties.items()
            if resource in self._held or self._queue.awaits(resource)
        }
        self._journal.remember_release_duties(self._duties.values())

    def switch(self, config: Config) -> None:
        """Apply a new configuration; a new or replaced program receives the current state."""
        changed = self._configure(config, self._equipment.hooks)
        if not changed:
            return
        resources = self._duties.keys() | self._held.keys()
        affected = (
            (system, member)
            for system, member in resources
            if (system, self._setting((system, member))) in changed
        )
        self._mark(sorted(affected))

    def retry(self, system: str | None = None) -> bool:
        """Retry failed calls without further backoff; return whether there were any."""
        failed = [job for job in self._queue.failed.values() if system in (None, job.subject)]
        self._mark(map(_resource, failed))
        return bool(failed)

    def abandon(self, system: str, datum: str) -> bool:
        """Stop retrying `on_release` for a data point; return whether it was failing."""
        failing = []
        for job in self._queue.failed.values():
            resource = _resource(job)
            if job.subject != system or resource in self._held:
                continue
            duty = self._duties.get(resource)
            if duty is not None and datum in (duty.datum, duty.member):
                failing.append(resource)
        self._queue.discard(failing)
        self._discharge(failing)
        return bool(failing)

    async def finish(self, limit: float | None = None) -> None:
        """Release everything; the next start completes the rest. See `ProgramQueue.drain`."""
        held = self._held
        self._held = {}  # from now on, nothing counts as held, whatever `ownership` says
        for system, member in held:
            self._changed(system, (member,))
        await self._queue.drain(limit)
        if self._duties and not self.idle:
            _log.error(
                "stopping although on_release has not succeeded for {left}; the next start retries",
                left=few([f"{system}: {member}" for system, member in self._duties]),
            )
        self.stop()

    def stop(self) -> None:
        """Stop without releasing anything, and cancel the running calls."""
        self._queue.abort()

    def shared_lanes(self, job: _Job) -> Iterable[Hashable]:
        """Return the lanes of the systems to which a job's resource has moved."""
        return self._listing.lanes(job.subject, (job.item,))

    def begin(self, ready: Sequence[_Job]) -> tuple[Sequence[_Job], Sequence[EventCall]]:
        """Select the jobs for one call: new changes first, and of those the releases.

        :param ready: the due jobs of one system.
        :returns: the selected jobs and their call; jobs that have no program end without one.
        """
        system = ready[0].subject
        # The duty is stored before `on_acquire` runs, so that a crash cannot lose the release.
        held = (job for job in ready if _resource(job) in self._held)
        self._owe(system, {job.item: self._held[_resource(job)] for job in held})
        if without_program := [job for job in ready if not self._program(_resource(job))]:
            return without_program, ()
        fresh = [job for job in ready if not job.failures]
        # Retried one by one, so that a member that keeps failing cannot block the others.
        batch = self._batch(fresh) if fresh else [min(ready, key=lambda job: job.due)]
        return batch, [self._call(system, batch)]

    def ended(self, jobs: Sequence[_Job]) -> None:
        """Record the releases that succeeded, and repeat what a release may have undone."""
        called = [job for job in jobs if job.succeeded or job.error]  # the others had no program
        if called and not called[0].error:  # they have shared one call, and so its result
            _log.info(
                "{system}: {setting} succeeded for {members}",
                system=called[0].subject,
                setting=called[0].state,
                members=few([job.item for job in called]),
            )
        # A member that changed during the call has a new job, and needs another call.
        done = (_resource(job) for job in jobs if not job.error)
        self._discharge([resource for resource in done if not self._queue.awaits(resource)])
        self._repeat_undone(called)
        for observer in self.observers:
            observer(jobs[0].subject)

    def _repeat_undone(self, called: Sequence[_Job]) -> None:
        """Call `on_acquire` again for each held resource that was released under any name."""
        released = {identity(job.item) for job in called if job.state == RELEASE}
        if released:
            self._mark(
                [(system, member) for system, member in self._held if identity(member) in released]
            )

    def describe(self, jobs: Sequence[_Job]) -> str:
        """Name a call by its system, setting and members."""
        return (
            f"{jobs[0].subject}: {jobs[0].state} {few([job.item for job in jobs], _MEMBERS_SHOWN)}"
        )

    def explain(self, failed: Sequence[_Job]) -> str:
        """Return the alarm message for one system."""
        first = failed[0]
        members = few([job.item for job in failed], _MEMBERS_SHOWN)
        return f"{first.subject}: a state hook fails for {members} ({first.state}: {first.error})"

    def _configure(self, config: Config, hooks: Hooks) -> set[tuple[str, str]]:
        """Adopt the configured programs; return the system and setting of each that changed."""
        before = self._programs
        self._programs = {
            (system, setting): hook
            for system, system_hooks in hooks.items()
            for setting, hook in system_hooks.items()
            if setting in (ACQUIRE, RELEASE)
        }
        self._listing = ResourceListing.of(config) if self._in_use else NO_SYSTEMS
        differing = before.items() ^ self._programs.items()  # added, removed or replaced
        changed = {key for key, _ in differing}
        for system in hooks:
            if (system, RELEASE) in changed:
                self._owe(system, self._members_to_release(config, system))
        return changed

    def _members_to_release(self, config: Config, system: str) -> dict[str, str]:
        """Return the members for which a system's new `on_release` must run, with data points."""
        # A resource that is still held under its former name is not reported as released.
        moving = {
            identity(member)
            for former_system, member in self._held
            if self._listing.departed(former_system, (member,))
        }
        owed = {duty.member: duty.datum for duty in self._duties.values() if duty.system == system}
        configured = {
            member: point.id
            for point in config.systems[system].points.values()
            for member in point.members
            if (system, member) in self._held or identity(member) not in moving
        }
        return owed | configured

    @property
    def _in_use(self) -> bool:
        """True if any state hook is configured, owed or unfinished."""
        return bool(self._programs or self._duties or not self.idle)

    def _setting(self, resource: Resource) -> str:
        """Return the name of the hook that reports a resource's present state."""
        return ACQUIRE if resource in self._held else RELEASE

    def _program(self, resource: Resource) -> Hook | None:
        """Return the configured `on_acquire` if a resource is held, or else the owed release."""
        if resource in self._held:
            system, _ = resource
            return self._programs.get((system, ACQUIRE))
        duty = self._duties.get(resource)
        return Hook.of_record(duty.program) if duty else None

    def _changed(self, system: str, members: Sequence[str]) -> None:
        """Queue calls for members that were acquired or lost; kill an obsolete `on_acquire`."""
        if not self._in_use:
            return
        resources = [(system, member) for member in members]
        self._mark(resources)
        if any(map(self._has_obsolete_acquire, resources)):
            # If it finished after the next owner's call, it would draw the traffic back here.
            # The process serves several members, so all of them need a new call.
            self._mark(_resource(job) for job in self._queue.running if job.subject == system)
            self._queue.kill(system)

    def _has_obsolete_acquire(self, resource: Resource) -> bool:
        """Return whether `on_acquire` is running for a resource that is no longer held."""
        if resource in self._held:
            return False
        job = self._queue.runs(resource)
        return job is not None and job.state == ACQUIRE

    def _mark(self, resources: Iterable[Resource], delay: float = 0.0, failures: int = 0) -> None:
        """Queue a call that reports the present state of each resource."""
        due = self._clock.seconds() + delay
        self._queue.add(
            Job(
                lane=system,
                topic=(system, member),
                subject=system,
                state=self._setting((system, member)),
                item=member,
                due=due,
                failures=failures,
                final=True,
            )
            for system, member in resources
        )

    def _batch(self, fresh: Sequence[_Job]) -> list[_Job]:
        """Select the jobs for one call: releases first, with one program, and up to a size."""
        first = next((job for job in fresh if job.state != ACQUIRE), fresh[0])
        kind = (first.state, self._program(_resource(first)))
        size = 0  # bytes; the members and data points must fit into environment variables
        batch: list[_Job] = []
        for job in fresh:
            resource = _resource(job)
            if (job.state, self._program(resource)) == kind:
                size += len(f"{job.item}\n{self._datum(resource)}".encode(errors="replace"))
                if batch and size > LONGEST:
                    break
                batch.append(job)
        return batch

    def _datum(self, resource: Resource) -> str:
        return self._held[resource] if resource in self._held else self._duties[resource].datum

    def _call(self, system: str, batch: Sequence[_Job]) -> EventCall:
        first = _resource(batch[0])
        program = self._program(first)
        assert program is not None
        event = self._setting(first).removeprefix("on_")
        held = len({datum for (name, _), datum in self._held.items() if name == system})
        facts = {"event": event, "node": self._node, "system": system, "held": held}
        lists = describe(map(self._datum, map(_resource, batch)), (job.item for job in batch))
        variables = {f"FLIP_{name.upper()}": str(value) for name, value in facts.items()}
        stdin = json.dumps({**facts, **lists}).encode()
        return EventCall(program, event, variables | as_variables(lists), stdin, TIMEOUT)

    def _save(self, failed: Iterable[_Job]) -> None:
        records = (
            ProgramFailure(job.subject, str(job.state), str(job.error), (job.item,))
            for job in failed
        )
        self._journal.remember_failures(RULES.alarm, records)

    def _owe(self, system: str, data: Mapping[str, str]) -> None:
        """Persist that these members need `on_release`, even if the configuration drops them.

        :param data: the data point of each member.
        """
        program = self._programs.get((system, RELEASE))
        if program is not None:
            for member, datum in data.items():
                self._duties[system, member] = ReleaseDuty(system, member, datum, program.recorded)
            self._journal.remember_release_duties(self._duties.values())

    def _discharge(self, resources: Sequence[Resource]) -> None:
        """Persist that these resources no longer need `on_release`, unless they are held."""
        for resource in resources:
            if resource not in self._held:
                self._duties.pop(resource, None)
        if resources:
            self._journal.remember_release_duties(self._duties.values())


def _resource(job: _Job) -> Resource:
    return job.subject, job.item
