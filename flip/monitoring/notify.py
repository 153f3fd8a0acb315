"""Programs that are told what happens: one event after the other, and never in the way.

Each has a process of its own at a time. What it does, and how long that takes, is nobody's concern
but that of the events which it has still to be told.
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

PAUSE = 0.05  # seconds after an event in which nothing is told: the hooks that follow begin first
TIMEOUT = 30.0  # seconds that a program may take; what it asks may be far away
MOST_WAITING = 100  # events for one program
MOST_RUNNING = 4
LAST_WORDS = 3.0  # seconds for what is left to be told when the node has ended

_log = Logger()


class EventRunner(Protocol):
    """What runs the programs."""

    def tell(self, call: EventCall) -> Deferred[HookResult]: ...

    def end_all(self) -> Deferred[None]: ...


@dataclass(slots=True)
class _Listener:
    """A program, and what it has still to be told.

    :ivar missed: how many events were left out before the first of those that wait.
    :ivar failing: it failed the last time, which was reported.
    """

    program: Hook
    waiting: deque[Event] = field(default_factory=deque)
    missed: int = 0
    running: bool = False
    failing: bool = False

    def add(self, event: Event) -> None:
        """It has to hear of this, too."""
        self.waiting.append(event)
        if len(self.waiting) > MOST_WAITING:
            self.waiting.popleft()
            self.missed += 1


class Notifier(Service):
    """Tells each program what it is there for, from the node's start to its end."""

    def __init__(
        self,
        clock: IReactorTime,
        teller: EventRunner,
        node: str,
        programs: Mapping[str, Hook],
        events: Callable[[], EventLog],
    ) -> None:
        """
        :param node: this node's id.
        :param programs: by the system whose events they are told; under "" the one for all.
        :param events: of the running node.
        """
        self._clock = clock
        self._teller = teller
        self._node = node
        self._programs = programs
        self._events = events
        self._follower: EventSubscriber | None = None
        self._listeners: dict[tuple[str, ...], _Listener] = {}
        self._call: IDelayedCall | None = None
        self._all_told: Deferred[None] | None = None

    def startService(self) -> None:
        """Tell what has happened since the node started, and whatever happens."""
        super().startService()
        if self._programs:
            events = self._events()
            self._follower = events.follow(self._heed, events.inherited)

    def switch(self, programs: Mapping[str, Hook]) -> None:
        """Tell others from now on; what has happened by now is for those that there were."""
        if self._follower is not None:
            self._follower.catch_up()
        self._programs = programs
        if programs and self._follower is None:
            self._follower = self._events().follow(self._heed)
        elif not programs and self._follower is not None:
            self._follower.stop()
            self._follower = None

    def stopService(self) -> Deferred[None]:
        """Tell what is left, but not for long; call it when the node has ended."""
        super().stopService()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        if not self._is_idle():
            self._all_told = Deferred()
            try:
                await self._all_told.addTimeout(LAST_WORDS, self._clock)
            except TimeoutError:
                _log.warn(
                    "notify: {count} events are not told any more: flip ends",
                    count=sum(len(one.waiting) for one in self._listeners.values()),
                )
            self._all_told = None
        for listener in self._listeners.values():
            listener.waiting.clear()
        if self._call is not None:
            self._call.cancel()
            self._call = None
        await self._teller.end_all()

    def _heed(self, event: Event) -> None:
        concerned = [self._programs.get(name) for name in ("", event.about.system or "")]
        # One that is there for everything and for a system, too, is told once.
        for argv, program in {one.argv: one for one in concerned if one is not None}.items():
            self._listeners.setdefault(argv, _Listener(program)).add(event)
        self._plan()

    def _plan(self) -> None:
        if self._call is None and any(self._ready()):
            self._call = self._clock.callLater(PAUSE, self._begin)

    def _ready(self) -> list[_Listener]:
        """Who can be told something now; who was told last comes last."""
        running = sum(one.running for one in self._listeners.values())
        ready = [one for one in self._listeners.values() if one.waiting and not one.running]
        return ready[: MOST_RUNNING - running]

    def _begin(self) -> None:
        self._call = None
        for listener in self._ready():
            self._listeners[listener.program.argv] = self._listeners.pop(listener.program.argv)
            event, missed = listener.waiting.popleft(), listener.missed
            listener.running, listener.missed = True, 0
            call = EventCall(
                listener.program,
                event.kind,
                variables(event, self._node, missed),
                json.dumps({**plain(event), "node": self._node, "missed": missed}).encode(),
                TIMEOUT,
            )
            Deferred.fromCoroutine(self._tell(listener, call)).addErrback(
                lambda failure: _log.failure("notify: an event was not told", failure)
            )

    async def _tell(self, listener: _Listener, call: EventCall) -> None:
        try:
            await self._teller.tell(call)
            listener.failing = False
        except HookFailed as error:
            if not listener.failing:
                _log.warn(
                    "notify: {reason}; what fails next is not logged until it has ended well",
                    reason=error.details,
                )
            listener.failing = True
        finally:
            listener.running = False
            if self._all_told is not None and self._is_idle():
                self._all_told.callback(None)
            self._plan()

    def _is_idle(self) -> bool:
        return not any(one.waiting or one.running for one in self._listeners.values())


def variables(event: Event, node: str, missed: int) -> dict[str, str]:
    """What a program finds in its environment; what there is nothing to say about is empty.

    :param missed: how many events before this one it was not told of.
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
