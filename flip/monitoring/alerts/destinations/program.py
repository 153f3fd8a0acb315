"""Delivers reports to a program."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.python.failure import Failure

from flip.base.escaping import escape_text
from flip.config.changes.disclosure import public_program
from flip.config.declarations import executable
from flip.config.values import Program
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.attempt import attempt, short_line
from flip.monitoring.alerts.report import Report
from flip.process.programs.call import EventCall, Hook
from flip.process.programs.runner import HookProcesses
from flip.process.reexec import start_daemon_thread

EVENT = "report"
TIMEOUT = 60.0  # seconds; the caller cancels an attempt earlier
LONGEST_SUBJECT = 4000  # characters; the kernel limits the size of a variable


class ProgramDestination:
    """A `Destination` that runs a program, for which exit status 0 means delivered.

    Each attempt searches for the program, so that it can be installed later. The search has its
    own thread, which concurrent attempts share, because the disk may hang.

    :param reactor: provides IReactorFromThreads.
    :param find: resolves the program, or raises `HookNotFound`. It may block.
    """

    def __init__(
        self, reactor: Any, runner: HookProcesses, program: Program, find: Callable[[Program], Hook]
    ) -> None:
        self.name = f"program {public_program(executable(program))}"
        self.identity = json.dumps(program)
        self._reactor = reactor
        self._runner = runner
        self._program = program
        self._find = find
        self._is_searching = False
        self._waiting: list[Deferred[Hook]] = []

    def prepare(self) -> Deferred[None]:
        """Do nothing, because the program may be installed later."""
        return succeed(None)

    def send(self, report: Report) -> Deferred[None]:
        """Run the program with a report; see `Destination.send`."""
        return attempt(self._run(report))

    async def _run(self, report: Report) -> None:
        hook = await self._search()
        variables = {
            "FLIP_EVENT": EVENT,
            "FLIP_INCIDENT": report.incident,
            "FLIP_NODE": report.node,
            "FLIP_SEVERITY": report.severity,
            "FLIP_TEXT": short_line(report.subject, LONGEST_SUBJECT),
        }
        text = escape_text(report.text).rstrip("\n") + "\n"
        await self._runner.tell(EventCall(hook, EVENT, variables, text.encode(), TIMEOUT))

    def _search(self) -> Deferred[Hook]:
        if not self._is_searching:
            try:
                start_daemon_thread(self._search_in_thread, "alert program")
            except RuntimeError as error:  # the thread limit was reached
                raise DeliveryFailed(f"cannot search for the program: {error}") from error
            self._is_searching = True
        waiter: Deferred[Hook] = Deferred(self._waiting.remove)
        self._waiting.append(waiter)
        return waiter

    def _search_in_thread(self) -> None:
        result: Hook | Failure
        try:
            result = self._find(self._program)
        except Exception:  # noqa: BLE001 - the waiting attempts receive it
            result = Failure()
        self._reactor.callFromThread(self._searched, result)

    def _searched(self, result: Hook | Failure) -> None:
        self._is_searching = False
        for waiter in self._waiting.copy():
            if not waiter.called:
                self._waiting.remove(waiter)
                waiter.callback(result)
