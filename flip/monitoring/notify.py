"""Delivery of events to notify programs, in order and without blocking the node.

Each program runs at most once at a time. A slow or failing program delays only its own queue,
unless `MOST_RUNNING` programs are already running.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from twisted.application.service import Service
from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.errors import HookFailed
from flip.journal.journal import Event
from flip.log import Logger
from flip.monitoring.events import EventLog, EventSubscriber, plain
from flip.programs.call import EventCall, Hook, HookResult
from flip.programs.resources import as_variables, describe

PAUSE = 0.05  # seconds to delay a notification, so that the hooks that follow an event start first
TIMEOUT = 30.0  # seconds per run; a program may contact a remote service
MOST_WAITING = 100  # queued events per program
MOST_RUNNING = 4  # concurrent programs
LAST_WORDS = 3.0  # seconds to deliver the remaining events at shutdown

_log = Logger()


class EventRunner(Protocol):
    """The interface that runs notify programs."""

    def tell(self, call: EventCall) -> Deferred[HookResult]: ...

    def end_all(self) -> Deferred[None]: ...


@dataclass(slots=True)
class _Listener:
    """A notify program and its queue of undelivered events.

    :ivar missed: the number of events dropped before the first queued one.
    :ivar failing: whether the last run failed; only the first of consecutive failures is logged.
    """

    program: Hook
    waiting: deque[Event] = field(default_factory=deque)
    missed: int = 0
    running: bool = False
    failing: bool = False

    def add(self, event: Event) -> None:
        """Queue an event, dropping the oldest one if the queue is full."""
        self.waiting.append(event)
        if len(self.waiting) > MOST_WAITING:
            self.waiting.popleft()
            self.missed += 1


class Notifier(Service):
    """A service that delivers each event to the notify programs configured for it."""

    def __init__(
        self,
        clock: IReactorTime,
        teller: EventRunner,
        node: str,
        programs: Mapping[str, Hook],
        events: Callable[[], EventLog],
    ) -> None:
        """Create the service.

        :param node: this node's ID.
        :param programs: the program for each system; the one under "" receives all events.
        :param events: returns the event log of the running node.
        """
        self._clock = clock
        self._runner = teller
        self._node = node
        self._programs = programs
        self._events = events
        self._follower: EventSubscriber | None = None
        self._listeners: dict[tuple[str, ...], _Listener] = {}
        self._call: IDelayedCall | None = None
        self._drained: Deferred[None] | None = None

    def startService(self) -> None:
        """Start delivering events, beginning with the first one of this run."""
        super().startService()
        if self._programs:
            events = self._events()
            self._follower = events.follow(self._enqueue, events.inherited)

    def switch(self, programs: Mapping[str, Hook]) -> None:
        """Replace the programs; events recorded so far still go to the previous ones."""
        if self._follower is not None:
            self._follower.catch_up()
        self._programs = programs
        if programs and self._follower is None:
            self._follower = self._events().follow(self._enqueue)
        elif not programs and self._follower is not None:
            self._follower.stop()
            self._follower = None

    def stopService(self) -> Deferred[None]:
        """Deliver the queued events within `LAST_WORDS` seconds; call this after the node stops."""
        super().stopService()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        if not self._is_idle():
            self._drained = Deferred()
            try:
                await self._drained.addTimeout(LAST_WORDS, self._clock)
            except TimeoutError:
                _log.warn(
                    "notify: shutting down with {count} events undelivered",
                    count=sum(len(one.waiting) for one in self._listeners.values()),
                )
            self._drained = None
        for listener in self._listeners.values():
            listener.waiting.clear()
        if self._call is not None:
            self._call.cancel()
            self._call = None
        await self._runner.end_all()

    def _enqueue(self, event: Event) -> None:
        concerned = [self._programs.get(name) for name in ("", event.about.system or "")]
        # A program that is configured both globally and for the system runs only once.
        for command, program in {_command(one): one for one in concerned if one}.items():
            self._listeners.setdefault(command, _Listener(program)).add(event)
        self._plan()

    def _plan(self) -> None:
        if self._call is None and any(self._ready()):
            self._call = self._clock.callLater(PAUSE, self._begin)

    def _ready(self) -> list[_Listener]:
        """Return the listeners that can run now, least recently run first."""
        running = sum(one.running for one in self._listeners.values())
        ready = [one for one in self._listeners.values() if one.waiting and not one.running]
        return ready[: MOST_RUNNING - running]

    def _begin(self) -> None:
        self._call = None
        for listener in self._ready():
            command = _command(listener.program)
            self._listeners[command] = self._listeners.pop(command)
            event, missed = listener.waiting.popleft(), listener.missed
            listener.running, listener.missed = True, 0
            call = EventCall(
                listener.program,
                event.kind,
                variables(event, self._node, missed),
                json.dumps({**plain(event), "node": self._node, "missed": missed}).encode(),
                TIMEOUT,
            )
            Deferred.fromCoroutine(self._deliver(listener, call)).addErrback(
                lambda failure: _log.failure("notify: failed to deliver an event", failure)
            )

    async def _deliver(self, listener: _Listener, call: EventCall) -> None:
        try:
            await self._runner.tell(call)
            listener.failing = False
        except HookFailed as error:
            if not listener.failing:
                _log.warn(
                    "notify program failed: {reason}; further failures are not logged until it"
                    " succeeds",
                    reason=error.details,
                )
            listener.failing = True
        finally:
            listener.running = False
            if self._drained is not None and self._is_idle():
                self._drained.callback(None)
            self._plan()

    def _is_idle(self) -> bool:
        return not any(one.waiting or one.running for one in self._listeners.values())


def _command(program: Hook) -> tuple[str, ...]:
    """Return what identifies a notify program: its executable and arguments."""
    return (*program.argv, *(program.arguments or ()))


def variables(event: Event, node: str, missed: int) -> dict[str, str]:
    """Return a notify program's environment variables; those that do not apply are empty.

    :param missed: the number of events dropped from the program's queue before this one.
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
        "FLIP_TEXT": event.text,
        "FLIP_TIME": f"{event.time:.3f}",
        "FLIP_MISSED": str(missed),
    }
