"""Derives this node's role in each system, and runs keepalived's notify scripts when it changes.

Unlike state hooks, these scripts get every transition once, and only an operator retries them. The
reconciler never waits for them.

`NotifyScriptRunner` follows the resources that this node holds and its eligibility. A system's
transitions run in order, in one lane of a `ProgramQueue`. Like a member (see
`flip.process.programs.listing`), a service departs from a system if a configuration change removes
it, or gives it to a successor.

Several systems may share the service that their `MASTER` scripts start, so the scripts of one
system can undo those of another.

For example, a change renames the system "old" to "new" on its master. "old" is then removed, and
"new" is its successor. "old" reports FAULT once it has released its members. That transition also
occupies the lane of "new", so their scripts never overlap. If "new" has already reported MASTER,
FAULT may have stopped their service, and MASTER is repeated.

A shutdown has two steps. While the node releases its resources (`_leaving`), only STOP is reported,
for each system that is done. `finish` then reports the rest, and waits for the queue (`_stopped`).
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.plurals import quantity
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import ProgramFailure
from flip.cluster.membership.member import Change
from flip.cluster.wire.eligibility import EligibilityState
from flip.config import Config
from flip.config.sections.keepalived_notify import DEFAULT_PRIORITY, hook_key
from flip.process.part import Part
from flip.process.programs.call import EventCall, Hook
from flip.process.programs.listing import NO_SYSTEMS, ResourceListing, members_of
from flip.process.programs.queue import DELAY, TIMEOUT, Job, ProgramQueue, QueueRules
from flip.process.programs.runner import HookProcesses
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.node_equipment import NodeEquipment
from flip.reconciler.reconciler import Reconciler

MOST_WAITING = 10  # transitions per system; a longer backlog would replay the distant past
RULES = QueueRules(AlarmCode.NOTIFY_SCRIPT_FAILED, backlog=MOST_WAITING, delay=0.0)
# `ResourceListing` follows members and services alike by name. This prefix of a service's name
# keeps it apart from that of any member.
SERVICE = "\0"

_log = Logger()


class Role(StrEnum):
    """A node's role in a system, named after keepalived's states."""

    MASTER = "MASTER"
    BACKUP = "BACKUP"
    FAULT = "FAULT"
    STOP = "STOP"


Scripts = Mapping[Role, list[Hook]]


class _Transition(NamedTuple):
    """The scripts that report a role, and the members and services that they affect."""

    role: Role
    scripts: list[Hook]
    affects: frozenset[str]


_Job = Job[_Transition]  # its lane, topic and subject are the system


@dataclass(slots=True)
class _System:
    """The scripts of one system, and what they have been told.

    :ivar role: the role after the last queued transition.
    :ivar reported: the role after the last completed one.
    :ivar affects: the members and services that its next transition affects: those that it lists,
        and those that have departed. `switch` only adds to them, and `_update` drops the departed
        ones after it has queued the transition for their release.
    :ivar removed: whether the configuration no longer lists the system for this node.
    :ivar finished: whether the STOP of this node's shutdown has been queued.
    """

    scripts: Scripts
    role: Role
    reported: Role
    affects: frozenset[str] = frozenset()
    removed: bool = False
    finished: bool = False


def transitions(before: Role, held: bool, state: EligibilityState) -> tuple[Role, ...]:
    """Return the roles that a node passes through to reach its present one.

    As in VRRP, only a backup can become master.
    """
    steps: tuple[Role, ...]
    if held:
        steps = (Role.MASTER,) if before is Role.MASTER else (Role.BACKUP, Role.MASTER)
    elif state is EligibilityState.UNFIT:
        steps = (Role.FAULT,)
    elif state is EligibilityState.UNKNOWN and before is not Role.MASTER:
        steps = ()
    else:
        steps = (Role.BACKUP,)
    return tuple(role for role in steps if role is not before)


def scripts_of(config: Config, system: str, hooks: Mapping[str, Hook]) -> Scripts:
    """Return the scripts that this node runs for each role, with their complete arguments."""
    scripts: dict[Role, list[Hook]] = {}
    for index, entry in enumerate(config.systems[system].keepalived_notify):
        kind = "GROUP" if entry.group else "INSTANCE"
        default = 0 if entry.group else DEFAULT_PRIORITY  # a sync group has no priority
        priority = entry.priority.get(config.id, default)
        for role in Role:
            # As in keepalived, only the generic `notify` script is told what has happened.
            for setting, appended in (
                (f"notify_{role.lower()}", ()),
                ("notify", (kind, entry.name, role.value, str(priority))),
            ):
                if (hook := hooks.get(hook_key(index, setting))) is not None:
                    arguments = (*(hook.arguments or ()), *appended)
                    scripts.setdefault(role, []).append(hook._replace(arguments=arguments))
    return scripts


def _are_runnable(scripts: Scripts) -> bool:
    return all(script.runnable for role_scripts in scripts.values() for script in role_scripts)


def _services(scripts: Scripts) -> frozenset[str]:
    """Name the services of a system: two systems share one if the same command starts it."""
    starts = scripts.get(Role.MASTER, ())
    return frozenset(f"{SERVICE}{(hook.argv, hook.arguments)}" for hook in starts)


def _removed_system(failure: ProgramFailure) -> _System:
    """Rebuild a system that only the record of its failed transition still describes."""
    scripts: dict[Role, list[Hook]] = {}
    for name, words in failure.programs:
        scripts.setdefault(Role(name), []).append(Hook.of_record(words))
    role = Role(failure.state)
    return _System(scripts, role, reported=role, affects=frozenset(failure.about), removed=True)


def _job(
    system: str,
    transition: _Transition,
    *,
    succeeded: tuple[EventCall, ...] = (),
    error: str | None = None,
) -> _Job:
    """Return the job that reports a transition of a system."""
    return Job(
        lane=system,
        topic=system,
        subject=system,
        state=transition.role.value,
        item=transition,
        succeeded=succeeded,
        error=error,
    )


def _failed_job(failure: ProgramFailure) -> _Job:
    """Rebuild the job of a transition that failed in a previous run.

    It lists no successes, so in a configured system a retry runs all scripts of that role.
    """
    transition = _Transition(Role(failure.state), scripts=[], affects=frozenset(failure.about))
    return _job(failure.subject, transition, error=failure.error)


class NotifyScriptRunner(Part):
    """Runs the scripts of one transition together, and the transitions of one system in order.

    This is the `ProgramKind` of its queue. The queue keeps a failed job, with an alarm, until it is
    cleared, or a later job of that system succeeds or reports a different role.

    :param journal: keeps the failed transitions from one run to the next.
    :param reported: the roles before a graceful restart, which are not reported again.
    """

    def __init__(
        self,
        equipment: NodeEquipment,
        clock: IReactorTime,
        runner: HookProcesses,
        journal: Journal,
        reconciler: Reconciler,
        membership: ClusterMembership,
        alarm: ReportAlarm | None,
        *,
        reported: Mapping[str, str],
    ) -> None:
        self._equipment = equipment
        self._journal = journal
        self._reported_before = reported
        self._reconciler = reconciler
        self._node = membership.roster.me
        self._systems: dict[str, _System] = {}
        self._listing = NO_SYSTEMS
        self._queue = ProgramQueue[_Transition](clock, runner, alarm, self, RULES)
        self._timers = Timers(clock)
        reconciler.ownership.subscribe(lambda system, members: self._wake())
        membership.roster.subscribe(self._member_changed)

    @property
    def running(self) -> bool:
        """True while a script runs, or is about to."""
        return not self._queue.idle

    @property
    def pending(self) -> list[str]:
        """Descriptions of the running and queued transitions."""
        return self._queue.pending

    def pending_in(self, systems: Collection[str]) -> list[str]:
        """Return those of `pending` that belong to these systems."""
        return self._queue.pending_about(systems)

    @property
    def reported(self) -> dict[str, str]:
        """The role in each system, as far as the scripts have been told it successfully."""
        roles = {name: system.reported.value for name, system in self._systems.items()}
        return {name: role for name, role in roles.items() if name not in self._queue.failed}

    def start(self) -> None:
        """Report the initial roles."""
        failures = self._journal.failures(RULES.alarm)
        for failure in failures:
            if failure.subject not in self._equipment.hooks:
                self._systems[failure.subject] = _removed_system(failure)
        self.switch(self._equipment.config)  # creates the systems, which the next steps need
        self._restore_roles(self._reported_before)
        unreported = self._systems.keys() - self._reported_before.keys()
        failed = (_failed_job(failure) for failure in failures if failure.subject in unreported)
        self._queue.resume([*filter(self._owed, failed)], partial(self._save, self._journal))

    def _restore_roles(self, roles: Mapping[str, str]) -> None:
        """Take the roles that the previous run has reported as already reported."""
        for name, system in self._systems.items():
            if roles.get(name) in Role.__members__:
                system.role = system.reported = Role(roles[name])

    def switch(self, config: Config) -> None:
        """Apply a new configuration; only a system's first scripts are told the present role."""
        hooks = self._equipment.hooks
        for name, system in self._systems.items():
            system.removed = name not in hooks
        listed = {}
        now_runnable = []
        for name in hooks:
            scripts = scripts_of(config, name, hooks[name])
            if not scripts:
                if self._systems.pop(name, None):
                    self._queue.discard([name])
                continue
            if name not in self._systems:
                role = self._initial_role(name)
                self._systems[name] = _System(scripts, role, reported=role)
            system = self._systems[name]
            listed[name] = members_of(config.systems[name]) | _services(scripts)
            if _are_runnable(scripts) and not _are_runnable(system.scripts):
                now_runnable.append(name)
            system.scripts = scripts
            system.affects |= listed[name]
        self._listing = ResourceListing(listed)
        self._queue.clear(job.topic for job in self._queue.failed.values() if not self._owed(job))
        for name in now_runnable:  # a script that was missing has never been told the role
            self.retry(name)
        self._wake()

    def _initial_role(self, name: str) -> Role:
        """Return the role from which a system's first transitions start."""
        if name in self._held():
            return Role.BACKUP  # so that `notify_backup` does not run and stop its service
        return Role.STOP

    def retry(self, system: str | None = None) -> bool:
        """Repeat the scripts that failed to report the present role; return whether any had."""
        failed = [job for job in self._queue.failed.values() if system in (None, job.subject)]
        self._update()  # the role may have changed a moment ago
        for job in failed:
            if self._needs_repeating(job):
                again = job.item._replace(scripts=self._owed(job))
                self._queue.add([_job(job.subject, again, succeeded=job.succeeded)])
        return bool(failed)

    def _needs_repeating(self, failed: _Job) -> bool:
        """Return whether a failed transition is still current, and no other will replace it."""
        name = failed.subject
        busy = self._queue.awaits(name) or self._queue.runs(name)
        same_role = self._systems[name].role is failed.item.role  # a restart may have changed it
        return name in self._queue.failed and same_role and not busy and not self._leaving

    def abandon(self, system: str, datum: str) -> bool:
        """End the alarm of a removed system, which no transition can end; return whether it did.

        :param datum: the data point that the operator has named; the alarm stays if it is claimed.
        """
        failed = system in self._queue.failed and self._systems[system].removed
        if failed and datum not in self._reconciler.claims().get(system, ()):
            self._queue.clear([system])
            return True
        return False

    async def finish(self, limit: float | None = None) -> None:
        """Report STOP, or FAULT for a removed system; see `ProgramQueue.drain`."""
        self._timers.stopped = True  # no new timer starts; `stop` cancels the pending one
        for name, system in self._in_order():
            removal_reported = system.removed and system.role is Role.FAULT
            if not (system.finished or removal_reported):
                self._enqueue(name, Role.FAULT if system.removed else Role.STOP)
        # The queue may skip its backlog, but not the last transition of each system.
        last_jobs = {job.topic: job for job in self._queue.running + self._queue.waiting}
        for job in last_jobs.values():
            job.final = True
        await self._queue.drain(limit)
        self.stop()

    def stop(self) -> None:
        """Stop without reporting anything, and kill the running scripts."""
        self._timers.stop()
        self._queue.abort()

    # The callbacks of the queue

    def shared_lanes(self, job: _Job) -> Iterable[Hashable]:
        """Return the lanes of the systems that have taken over what a transition affects."""
        return self._listing.lanes(job.subject, job.item.affects)

    def begin(self, ready: Sequence[_Job]) -> tuple[Sequence[_Job], Sequence[EventCall]]:
        """Return a system's next transition, and a call for each of its scripts."""
        name = ready[0].subject
        role, scripts, _ = ready[0].item
        if skipped := self._queue.take_dropped(name):
            _log.warn(
                "{system}: the notify scripts are too slow; skipped {transitions}",
                system=name,
                count=skipped,
                transitions=quantity(skipped, "transition"),
            )
        failed = self._queue.failed.values()
        self._queue.clear(job.topic for job in failed if self._supersedes(name, job))
        _log.info("{system}: notifying {role}", system=name, role=role.value)
        event = role.lower()
        variables = {"FLIP_EVENT": event, "FLIP_NODE": self._node, "FLIP_SYSTEM": name}
        return ready[:1], [EventCall(script, event, variables, b"", TIMEOUT) for script in scripts]

    def ended(self, jobs: Sequence[_Job]) -> None:
        """Record the reported role, and repeat a successor's if the scripts contradicted it."""
        (job,) = jobs
        name = job.subject
        role, scripts, affects = job.item
        if name in self._systems:
            self._systems[name].reported = role
        may_have_stopped_service = bool(scripts) and role is not Role.MASTER
        if may_have_stopped_service and not self._stopped:
            self._repeat_successors(name, role, affects)

    def _repeat_successors(self, name: str, role: Role, affects: frozenset[str]) -> None:
        """Report again the role of each system that now lists a part of `affects`, if it differs.

        :param role: the role that the scripts of the system `name` have just reported.
        """
        for successor in self._listing.successors(name, affects):
            present = self._systems[successor].role
            contradicted = successor != name and present not in (role, Role.STOP)
            if contradicted and not self._queue.awaits(successor):
                self._enqueue(successor, present)

    def describe(self, jobs: Sequence[_Job]) -> str:
        """Name a transition by its system and role."""
        return f"{jobs[0].subject}: keepalived_notify {jobs[0].state}"

    def explain(self, failed: Sequence[_Job]) -> str:
        """Return the alarm message for one system."""
        (job,) = failed
        return (
            f"{job.subject}: a notify script for {job.state} failed, so its service may be in the"
            f" wrong state ({job.error})"
        )

    # Failed transitions

    def _supersedes(self, name: str, failed: _Job) -> bool:
        """Return whether a system continues a removed one, with its services and some resources.

        Only then do its scripts make up for the failure; any other service would be left running.
        """
        former = failed.subject
        affects = failed.item.affects
        services = {affected for affected in affects if affected.startswith(SERVICE)}
        return (
            self._systems[former].removed
            and name in self._listing.successors(former, affects - services)
            and services <= self._listing.members[name]
        )

    def _owed(self, failed: _Job) -> list[Hook]:
        """Return the configured scripts for a failed transition that have not succeeded."""
        succeeded = [call.hook for call in failed.succeeded]
        scripts = self._systems[failed.subject].scripts.get(failed.item.role, [])
        return [script for script in scripts if script not in succeeded]

    def _save(self, journal: Journal, failed: Iterable[_Job]) -> None:
        journal.remember_failures(RULES.alarm, map(self._record, failed))

    def _record(self, failed: _Job) -> ProgramFailure:
        """Return the stored form of a failed transition, with the scripts that it still owes."""
        name = failed.subject
        role, _, affects = failed.item
        scripts = {**self._systems[name].scripts, role: self._owed(failed)}
        programs = tuple(
            (script_role.value, hook.recorded)
            for script_role in scripts
            for hook in scripts[script_role]
        )
        return ProgramFailure(name, role.value, str(failed.error), tuple(sorted(affects)), programs)

    @property
    def _stopped(self) -> bool:
        """True once `finish` or `stop` has been called."""
        return self._timers.stopped

    @property
    def _leaving(self) -> bool:
        """True once this node releases everything, in order to exit or after its removal."""
        return self._stopped or self._reconciler.readiness.leaving

    # Roles

    def _held(self) -> dict[str, list[str]]:
        """Return the members that this node holds, by system."""
        held: dict[str, list[str]] = {}
        for name, member in self._reconciler.ownership.held:
            held.setdefault(name, []).append(member)
        return held

    def _in_order(self) -> list[tuple[str, _System]]:
        """Return the systems, beginning with those from which something has departed."""
        departed = self._listing.departed
        systems = self._systems
        # A former system must stop a service before its successor starts it.
        names = sorted(systems, key=lambda name: not departed(name, systems[name].affects))
        return [(name, systems[name]) for name in names]

    def _member_changed(self, change: Change) -> None:
        if change.member == self._node:  # its record has its eligibility
            self._wake()

    def _wake(self) -> None:
        if self._systems:
            self._timers.ensure(DELAY, self._update)

    def _update(self) -> None:
        """Queue the transitions that bring each system to its present role."""
        if self._leaving:
            self._stop_released()
            return  # a master that stops does not become a backup first
        held = self._held()
        listing = self._listing
        # `notify_backup` would stop the service of a resource that is held under its former name.
        successors = {
            successor for name in held for successor in listing.successors(name, held[name])
        }
        yet_to_acquire = successors - held.keys()
        for name, system in self._in_order():
            if name in yet_to_acquire and system.role is not Role.MASTER:
                continue
            state = self._reconciler.eligibility.state(name)
            if self._is_at_fault(name, system):
                state = EligibilityState.UNFIT
            for role in transitions(system.role, name in held, state):
                self._enqueue(name, role)
            if not system.removed and not listing.departed(name, held.get(name, ())):
                system.affects = listing.members[name]

    def _is_at_fault(self, name: str, system: _System) -> bool:
        """Return whether a system in which this node holds nothing reports FAULT."""
        if system.removed:
            return True  # as keepalived does for a deleted instance
        # It does whenever operators see the node as "unfit". That includes a node that is excluded
        # for a fault, but not one that a role check makes a standby.
        return self._reconciler.eligibility.state_name(name) == "unfit"

    def _stop_released(self) -> None:
        """Report STOP for the released systems, while the shutdown waits for the others."""
        claims = self._reconciler.claims()
        if self._stopped or not self._reconciler.readiness.exiting:
            return
        claimed = [self._systems[name].affects for name in claims if name in self._systems]
        for name, system in self._in_order():
            # Its STOP could end a service that a system with claims still needs.
            shared = any(system.affects & affects for affects in claimed)
            if not (name in claims or shared or system.removed or system.finished):
                system.finished = True
                self._enqueue(name, Role.STOP)

    def _enqueue(self, name: str, role: Role) -> None:
        system = self._systems[name]
        system.role = role
        transition = _Transition(role, system.scripts.get(role, []), system.affects)
        self._queue.add([_job(name, transition)])
