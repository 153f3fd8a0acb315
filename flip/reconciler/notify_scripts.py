"""Derives this node's role in each system, and runs keepalived's notify scripts when it changes.

Unlike state hooks, these scripts get every transition once, and their exit status is ignored. The
reconciler never waits for them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.config import Config
from flip.config.keepalived_notify import DEFAULT_PRIORITY, hook_key
from flip.errors import HookFailed
from flip.log import Logger
from flip.membership.roster import Change
from flip.membership.service import Membership
from flip.programs.call import EventCall, Hook
from flip.programs.runner import HookProcesses
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.state_hooks import DELAY, TIMEOUT
from flip.reconciler.transition import Hooks
from flip.wire.eligibility import EligibilityState

MOST_WAITING = 10  # transitions per system; a longer backlog would replay the distant past

_log = Logger()


class Role(StrEnum):
    """A node's role in a system, named after keepalived's states."""

    MASTER = "MASTER"
    BACKUP = "BACKUP"
    FAULT = "FAULT"
    STOP = "STOP"


Scripts = Mapping[Role, list[Hook]]


class _Transition(NamedTuple):
    role: Role
    scripts: list[Hook]


@dataclass(slots=True)
class _System:
    """The scripts of one system, and the transitions that they have yet to complete.

    :ivar role: the role after the last queued transition.
    :ivar reported: the role after the last completed one.
    :ivar removed: whether the configuration no longer lists the system for this node.
    """

    scripts: Scripts
    role: Role
    reported: Role
    waiting: deque[_Transition] = field(default_factory=lambda: deque(maxlen=MOST_WAITING))
    running: Deferred[Any] | None = None
    removed: bool = False


def transitions(before: Role, held: bool, standing: EligibilityState) -> tuple[Role, ...]:
    """Return the roles that a node passes through to reach its present one.

    As in VRRP, only a backup can become master.
    """
    steps: tuple[Role, ...]
    if held:
        steps = (Role.MASTER,) if before is Role.MASTER else (Role.BACKUP, Role.MASTER)
    elif standing is EligibilityState.UNFIT:
        steps = (Role.FAULT,)
    elif standing is EligibilityState.UNKNOWN and before is not Role.MASTER:
        steps = ()
    else:
        steps = (Role.BACKUP,)
    return tuple(role for role in steps if role is not before)


def scripts_of(config: Config, system: str, hooks: Mapping[str, Hook]) -> Scripts:
    """Return the scripts that this node runs for each role, with their complete arguments."""
    found: dict[Role, list[Hook]] = {}
    for at, entry in enumerate(config.systems[system].keepalived_notify):
        kind, default = ("GROUP", 0) if entry.group else ("INSTANCE", DEFAULT_PRIORITY)
        priority = entry.priority.get(config.id, default)
        for role in Role:
            for setting, appended in (
                (f"notify_{role.lower()}", ()),
                ("notify", (kind, entry.name, role.value, str(priority))),
            ):
                if (hook := hooks.get(hook_key(at, setting))) is not None:
                    arguments = (*(hook.arguments or ()), *appended)
                    found.setdefault(role, []).append(hook._replace(arguments=arguments))
    return found


class NotifyScriptRunner:
    """Runs the scripts of one transition together, and the transitions of one system in order."""

    def __init__(
        self,
        clock: IReactorTime,
        runner: HookProcesses,
        reconciler: Reconciler,
        membership: Membership,
    ) -> None:
        self._clock = clock
        self._runner = runner
        self._reconciler = reconciler
        self._node = membership.roster.me
        self._systems: dict[str, _System] = {}
        self._timer: IDelayedCall | None = None
        self._stopped = False
        reconciler.ownership.subscribe(lambda system, members: self._wake())
        membership.roster.subscribe(self._member_changed)

    @property
    def running(self) -> bool:
        """True while a script runs."""
        return any(one.running is not None for one in self._systems.values())

    @property
    def reported(self) -> dict[str, str]:
        """The role in each system, as far as the scripts have been told."""
        return {name: one.reported.value for name, one in self._systems.items()}

    def start(self, config: Config, hooks: Hooks, reported: Mapping[str, str]) -> None:
        """Report the initial roles.

        :param reported: the roles before a graceful restart, which are not reported again.
        """
        self.switch(config, hooks)
        for name, system in self._systems.items():
            if reported.get(name) in Role.__members__:
                system.role = system.reported = Role(reported[name])

    def switch(self, config: Config, hooks: Hooks) -> None:
        """Apply a new configuration; only a system's first scripts are told the present role."""
        for name, system in self._systems.items():
            system.removed = name not in hooks
        for name in hooks:
            scripts = scripts_of(config, name, hooks[name])
            if not scripts:
                if name in self._systems:
                    self._systems.pop(name).waiting.clear()
            elif name in self._systems:
                self._systems[name].scripts = scripts
            else:
                # `notify_backup` would stop the service of a node that already serves.
                role = Role.BACKUP if name in self._held() else Role.STOP
                self._systems[name] = _System(scripts, role, role)
        self._wake()

    async def stop(self, limit: float) -> None:
        """Report STOP within `limit` seconds, half of which earlier transitions may use."""
        deadline = self._clock.seconds() + limit
        self._stopped = True
        await self._drain(deadline - limit / 2)
        for name, system in self._systems.items():
            if not system.removed:
                self._enqueue(name, system, Role.STOP)
        await self._drain(deadline)
        self.abort()

    def abort(self) -> None:
        """Stop without reporting anything, and kill the running scripts."""
        self._stopped = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._cancel()

    async def _drain(self, deadline: float) -> None:
        while self.running and self._clock.seconds() < deadline:
            await deferLater(self._clock, DELAY)
        self._cancel()

    def _cancel(self) -> None:
        for system in self._systems.values():
            system.waiting.clear()
            if system.running is not None:
                system.running.cancel()

    def _held(self) -> set[str]:
        return {name for name, _ in self._reconciler.ownership.held}

    def _member_changed(self, change: Change) -> None:
        if change.member == self._node:  # its record has its eligibility
            self._wake()

    def _wake(self) -> None:
        if self._systems and not self._stopped and not (self._timer and self._timer.active()):
            self._timer = self._clock.callLater(DELAY, self._update)

    def _update(self) -> None:
        if self._reconciler.readiness.leaving:
            return  # a master that stops does not become a backup first
        held = self._held()
        for name, system in self._systems.items():
            standing = self._reconciler.eligibility.standing(name)
            if system.removed:  # keepalived reports a deleted instance as FAULT
                standing = EligibilityState.UNFIT
            for role in transitions(system.role, name in held, standing):
                self._enqueue(name, system, role)

    def _enqueue(self, name: str, system: _System, role: Role) -> None:
        if len(system.waiting) == MOST_WAITING:
            _log.warn(
                "{system}: the notify scripts are too slow; skipping the transition to {role}",
                system=name,
                role=system.waiting[0].role.value,
            )
        system.role = role
        system.waiting.append(_Transition(role, system.scripts.get(role, [])))
        self._run_next(name, system)

    def _run_next(self, name: str, system: _System) -> None:
        if system.running is not None or not system.waiting:
            return
        role, scripts = system.waiting.popleft()
        _log.info("{system}: notifying {role}", system=name, role=role.value)
        event = role.lower()
        variables = {"FLIP_EVENT": event, "FLIP_NODE": self._node, "FLIP_SYSTEM": name}
        calls = (EventCall(script, event, variables, b"", TIMEOUT) for script in scripts)
        results = [self._runner.tell(call).addErrback(_log_failure, name, role) for call in calls]

        def ended(_: object) -> None:
            system.running, system.reported = None, role
            self._run_next(name, system)

        system.running = running = DeferredList(results)
        running.addBoth(ended)


def _log_failure(failure: Failure, system: str, role: Role) -> None:
    error = failure.value
    _log.warn(
        "{system}: a notify script for {role} failed, and is not retried: {reason}",
        system=system,
        role=role.value,
        reason=error.details if isinstance(error, HookFailed) else error,
    )
