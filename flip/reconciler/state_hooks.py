"""Runs `on_acquire` and `on_release` until the last call for each resource matches its state.

There is no queue of events. A change marks a resource as pending, and its state at the time of the
call selects the program. The reconciler never waits for these programs.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.alarms import AlarmCode, ReportAlarm
from flip.config import Config
from flip.errors import HookFailed
from flip.journal.journal import Journal
from flip.journal.store import ReleaseDuty
from flip.log import Logger, few
from flip.programs.call import EventCall, Hook, HookResult, pause
from flip.programs.resources import LONGEST, as_variables, describe
from flip.programs.runner import HookProcesses
from flip.reconciler.local_ownership import LocalOwnership, Resource
from flip.reconciler.transition import Hooks

ACQUIRE, RELEASE = "on_acquire", "on_release"
DELAY = 0.05  # seconds to batch changes, and to let the failover's own hooks start first
STARTUP_GRACE = 3.0  # seconds for a starting node to regain a resource without `on_release`
TIMEOUT = 30.0  # seconds for one call

_log = Logger()


@dataclass(slots=True)
class _Pending:
    """A resource that needs a call.

    :ivar failures: consecutive failures since it last changed.
    :ivar error: the last failure; it is kept until a call succeeds.
    """

    due: float
    failures: int = 0
    error: str | None = None


class _Call(NamedTuple):
    setting: str
    batch: Mapping[str, _Pending]
    result: Deferred[HookResult]


class StateHooks:
    """Keeps the state hooks of all systems in step with `ownership`, one process per system."""

    def __init__(
        self,
        node: str,
        clock: IReactorTime,
        runner: HookProcesses,
        journal: Journal,
        ownership: LocalOwnership,
        alarm: ReportAlarm,
    ) -> None:
        self._node = node
        self._clock = clock
        self._runner = runner
        self._journal = journal
        self._held: Mapping[Resource, str] = ownership.held
        self._alarm = alarm
        self._programs: dict[tuple[str, str], Hook] = {}  # by system and setting
        self._duties = {(one.system, one.member): one for one in journal.release_duties}
        self._pending = defaultdict[str, dict[str, _Pending]](dict)  # by system and member
        self._calls: dict[str, _Call] = {}
        self._timer: IDelayedCall | None = None
        self._stopped = False
        ownership.subscribe(self._changed)

    @property
    def idle(self) -> bool:
        """True if the last call for every resource has succeeded and matches its state."""
        return not self._calls and not any(self._pending.values())

    @property
    def running(self) -> bool:
        """True while a state hook runs."""
        return bool(self._calls)

    def start(self, config: Config, hooks: Hooks, *, complete: bool = False) -> None:
        """Schedule a call for every resource, because the previous run may have missed one.

        :param complete: the previous run ended in a graceful restart, and missed none.
        """
        self._configure(config, hooks)
        if complete:
            self._duties = {key: duty for key, duty in self._duties.items() if key in self._held}
            self._journal.remember_release_duties(self._duties.values())
        else:
            self._mark(self._duties, STARTUP_GRACE)
            self._mark(self._held)

    def switch(self, config: Config, hooks: Hooks) -> None:
        """Apply a new configuration; a new or replaced program receives the current state."""
        changed = self._configure(config, hooks)
        resources = self._duties.keys() | self._held.keys()
        self._mark(sorted(one for one in resources if (one[0], self._setting(one)) in changed))

    def retry(self, system: str | None = None) -> None:
        """Retry failed calls without further backoff."""
        for name, pending in self._pending.items():
            if system in (None, name):
                self._mark([(name, member) for member, one in pending.items() if one.error])

    def abandon(self, system: str, datum: str) -> bool:
        """Stop retrying `on_release` for a data point; return whether it was failing."""
        failing = [
            member
            for member, one in self._pending.get(system, {}).items()
            if one.error and (system, member) not in self._held
            if (duty := self._duties.get((system, member))) and datum in (duty.datum, member)
        ]
        self._complete(system, failing)
        return bool(failing)

    async def stop(self, limit: float) -> None:
        """Release everything within `limit` seconds; the next start completes the rest."""
        held, self._held = self._held, {}
        for system, member in (*held, *self._duties):
            self._changed(system, (member,))
        deadline = self._clock.seconds() + limit
        while not self.idle and self._clock.seconds() < deadline:
            await deferLater(self._clock, DELAY)
        if not self.idle:
            _log.error(
                "stopping although on_release has not succeeded for {left}; the next start retries",
                left=few([f"{system}: {member}" for system, member in self._duties]),
            )
        self.abort()

    def abort(self) -> None:
        """Stop without releasing anything, and cancel the running calls."""
        self._stopped = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        for call in list(self._calls.values()):
            call.result.cancel()

    def _configure(self, config: Config, hooks: Hooks) -> set[tuple[str, str]]:
        """Adopt the configured programs; return the system and setting of each that changed."""
        before = self._programs
        self._programs = {
            (system, setting): hook
            for system, found in hooks.items()
            for setting, hook in found.items()
            if setting in (ACQUIRE, RELEASE)
        }
        changed = {key for key, _ in before.items() ^ self._programs.items()}
        for system in hooks:
            if (system, RELEASE) in changed:
                points = config.systems[system].points.values()
                data = {
                    one.member: one.datum for one in self._duties.values() if one.system == system
                }
                self._owe(
                    system, data | {member: one.id for one in points for member in one.members}
                )
        return changed

    def _setting(self, resource: Resource) -> str:
        return ACQUIRE if resource in self._held else RELEASE

    def _program(self, resource: Resource) -> Hook | None:
        if resource in self._held:
            return self._programs.get((resource[0], ACQUIRE))
        duty = self._duties.get(resource)
        return Hook.of_record(duty.program) if duty else None

    def _changed(self, system: str, members: Sequence[str]) -> None:
        if not (self._programs or self._duties or self._calls):
            return
        resources = [(system, member) for member in members]
        self._mark(resources)
        call = self._calls.get(system)
        lost = (member for _, member in resources if (system, member) not in self._held)
        if call is not None and call.setting == ACQUIRE and not call.batch.keys().isdisjoint(lost):
            # If it finished after the next owner's call, it would draw the traffic back here.
            self._mark((system, member) for member in call.batch)
            call.result.cancel()

    def _mark(self, resources: Iterable[Resource], delay: float = 0.0) -> None:
        due = self._clock.seconds() + delay
        for system, member in resources:
            before = self._pending[system].get(member)
            self._pending[system][member] = _Pending(due, error=before.error if before else None)
        if not self.idle:
            self._wake(DELAY)

    def _wake(self, delay: float) -> None:
        if self._stopped:
            return
        if self._timer is None or not self._timer.active():
            self._timer = self._clock.callLater(delay, self._dispatch)
        elif self._timer.getTime() > self._clock.seconds() + delay:
            self._timer.reset(delay)

    def _dispatch(self) -> None:
        for system, pending in list(self._pending.items()):
            if system in self._calls or not pending:
                continue
            held = {one: self._held[system, one] for one in pending if (system, one) in self._held}
            self._owe(system, held)
            self._complete(system, [one for one in pending if not self._program((system, one))])
            if batch := self._next_batch(system):
                self._call(system, batch)
            elif pending:
                due = min(one.due for one in pending.values())
                self._wake(max(DELAY, due - self._clock.seconds()))

    def _next_batch(self, system: str) -> dict[str, _Pending]:
        """Select the members for one call: new changes first, and of those the releases."""
        now, pending = self._clock.seconds(), self._pending[system]
        due = [member for member, one in pending.items() if one.due <= now]
        fresh = [(system, member) for member in due if not pending[member].failures]
        if not fresh:
            # Retried one by one, so that a member that keeps failing cannot block the others.
            oldest = min(due, key=lambda member: pending[member].due, default=None)
            return {} if oldest is None else {oldest: pending[oldest]}
        first = min(fresh, key=self._held.__contains__)
        kind, size = (self._setting(first), self._program(first)), 0
        batch: dict[str, _Pending] = {}
        for resource in fresh:
            if (self._setting(resource), self._program(resource)) == kind:
                member = resource[1]
                size += len(f"{member}\n{self._datum(resource)}".encode(errors="replace"))
                if batch and size > LONGEST:
                    break
                batch[member] = pending[member]
        return batch

    def _datum(self, resource: Resource) -> str:
        return self._held[resource] if resource in self._held else self._duties[resource].datum

    def _call(self, system: str, batch: Mapping[str, _Pending]) -> None:
        first = system, next(iter(batch))
        setting, program = self._setting(first), self._program(first)
        assert program is not None
        event = setting.removeprefix("on_")
        held = len({datum for (name, _), datum in self._held.items() if name == system})
        facts = {"event": event, "node": self._node, "system": system, "held": held}
        lists = describe((self._datum((system, member)) for member in batch), batch)
        variables = {f"FLIP_{name.upper()}": str(value) for name, value in facts.items()}
        stdin = json.dumps({**facts, **lists}).encode()
        call = EventCall(program, event, variables | as_variables(lists), stdin, TIMEOUT)
        result = self._runner.tell(call)
        self._calls[system] = _Call(setting, batch, result)
        result.addBoth(self._ended, system)

    def _ended(self, result: HookResult | Failure, system: str) -> None:
        setting, batch, _ = self._calls.pop(system)
        if self._stopped:
            return
        # A member that changed during the call has a new entry, and needs another call.
        current = [
            member for member, one in batch.items() if self._pending[system].get(member) is one
        ]
        if isinstance(result, HookResult):
            _log.info(
                "{system}: {setting} succeeded for {members}",
                system=system,
                setting=setting,
                members=few(list(batch)),
            )
            self._complete(system, current)
        else:
            error = result.value.details if isinstance(result.value, HookFailed) else result.value
            for one in (batch[member] for member in current):
                one.failures += 1
                one.due, one.error = (
                    self._clock.seconds() + pause(one.failures),
                    f"{setting}: {error}",
                )
            self._report(system)
        if setting == RELEASE:
            self._mark(self._aliases(batch))
        self._wake(DELAY)

    def _aliases(self, released: Iterable[str]) -> list[Resource]:
        """Return held resources that a release may have undone, as after renaming a system."""
        names = {member.partition("/")[0] for member in released}
        return [one for one in self._held if one[1].partition("/")[0] in names]

    def _owe(self, system: str, data: Mapping[str, str]) -> None:
        """Persist that these members need `on_release`, even if the configuration drops them."""
        program = self._programs.get((system, RELEASE))
        if program is not None:
            for member, datum in data.items():
                self._duties[system, member] = ReleaseDuty(system, member, datum, program.recorded)
            self._journal.remember_release_duties(self._duties.values())

    def _complete(self, system: str, members: Sequence[str]) -> None:
        for member in members:
            del self._pending[system][member]
            if (system, member) not in self._held:
                self._duties.pop((system, member), None)
        if members:
            self._journal.remember_release_duties(self._duties.values())
            self._report(system)

    def _report(self, system: str) -> None:
        errors = {member: one.error for member, one in self._pending[system].items() if one.error}
        message = None
        if errors:
            first = next(iter(errors.values()))
            message = f"{system}: a state hook fails for {few(list(errors), 5)} ({first})"
        self._alarm(AlarmCode.STATE_HOOK_FAILED, message, system)
