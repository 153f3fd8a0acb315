"""One run of the demo, including setup, signal handling and cleanup."""

from __future__ import annotations

import os
import signal
import time
from dataclasses import asdict, dataclass, field
from typing import Any, Protocol

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import CannotListenError
from twisted.python.failure import Failure

from flip.cli.demo.cluster import Cluster
from flip.cli.demo.scenario import IDS
from flip.cli.demo.steps import DemoReporter, Result, ScenarioRunner
from flip.cli.demo.workspace import Workspace
from flip.errors import DemoFailed

STOPPED_BY = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class DemoDisplay(DemoReporter, Protocol):
    """A reporter that also displays the introduction."""

    def opening(self, root: str) -> None:
        """Announce the start of the demo in the directory `root`."""


@dataclass
class DemoOutcome:
    """The outcome of a demo run.

    :ivar status: the exit status: 0, 1, or 128 plus the number of the interrupting signal.
    :ivar error: the failure message; empty unless the demo failed.
    :ivar logs: the last log lines of each node, if the demo failed.
    :ivar kept: the working directory, if it was kept.
    :ivar seconds: the total duration.
    """

    status: int = 0
    error: str = ""
    logs: dict[str, list[str]] = field(default_factory=dict)
    kept: str = ""
    seconds: float = 0.0
    result: Result = field(default_factory=Result)

    def as_json(self) -> dict[str, Any]:
        """Return the outcome as JSON values, with times in seconds."""
        return {
            "ok": self.status == 0,
            "seconds": round(self.seconds, 3),
            **asdict(self.result),
            "error": self.error or None,
            "directory": self.kept or None,
        }


def perform(display: DemoDisplay, *, keep: bool) -> DemoOutcome:
    """Run the demo, then stop its processes and remove its files unless they are kept.

    This runs the reactor, which a process can do only once.
    """
    from twisted.internet import reactor  # noqa: TID251 (this module owns the process)

    return _Session(reactor, display, keep).run()


class _Session:
    """The runner of the reactor, which stops it only after the scenario has cleaned up.

    A run ends in one of three ways:

    - The scenario ends by itself, and `_ended` stops the reactor.
    - A signal arrives. `_stop` sets the exit status and cancels the scenario, which ends as above.
    - A signal arrives before `_begin` has replaced Twisted's own handlers, which stop the reactor.
      `_shut_down` then cancels the scenario, and makes the reactor wait for it. The signal is not
      known, and counts as SIGINT.

    Until `_conclude`, the outcome's status is not 0 only if the run was interrupted.
    """

    def __init__(self, reactor: Any, display: DemoDisplay, keep: bool) -> None:
        self._reactor = reactor
        self._display = display
        self._keep = keep
        self._outcome = DemoOutcome()
        self._failure: Failure | None = None
        self._scenario: Deferred[None] | None = None
        self._is_over = False
        self._is_shutting_down = False

    def run(self) -> DemoOutcome:
        began = time.monotonic()
        os.umask(0o077)  # the inherited umask might make the demo's own files unusable
        workspace = Workspace.make()
        try:
            # Wall-clock jumps must not affect the timers.
            self._reactor.seconds = time.monotonic
            self._reactor.callWhenRunning(self._begin, workspace)
            self._reactor.run()
            self._conclude(workspace)
        finally:
            if self._keep:
                self._outcome.kept = str(workspace.root)
            else:
                workspace.remove()
        self._outcome.seconds = time.monotonic() - began
        return self._outcome

    def _begin(self, workspace: Workspace) -> None:
        for number in STOPPED_BY:
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, self._interrupted)
        self._reactor.addSystemEventTrigger("before", "shutdown", self._shut_down)
        self._scenario = Deferred.fromCoroutine(self._run_scenario(workspace))
        self._scenario.addErrback(self._failed).addBoth(self._ended)

    def _ended(self, _: object) -> None:
        self._is_over = True
        if not self._is_shutting_down:
            self._reactor.stop()

    def _shut_down(self) -> Deferred[None] | None:
        """Delay shutdown until cleanup ends, even if a signal preceded the demo's handlers."""
        self._is_shutting_down = True
        if self._is_over:
            return None
        self._stop(signal.SIGINT)
        return self._scenario

    def _interrupted(self, number: int, frame: object) -> None:
        self._reactor.callFromThread(self._stop, number)

    def _stop(self, number: int) -> None:
        # Ignore further signals, so that they cannot interrupt the cleanup.
        if self._scenario is not None and not self._outcome.status:
            self._outcome.status = 128 + number
            self._scenario.cancel()

    def _failed(self, failure: Failure) -> None:
        self._failure = failure

    async def _run_scenario(self, workspace: Workspace) -> None:
        cluster = Cluster(self._reactor, workspace)
        runner = ScenarioRunner(self._reactor, cluster, self._display)
        self._outcome.result = runner.result
        try:
            try:
                cluster.open()
            except CannotListenError as error:
                raise DemoFailed(f"Cannot open a local port: {error}") from error
            self._display.opening(str(workspace.root))
            await runner.all()
        finally:
            await cluster.close()
        for id in IDS:
            if workspace.has_traceback(id):
                raise DemoFailed(f"{id} had an internal error; see its log.")

    def _conclude(self, workspace: Workspace) -> None:
        """Record a failed step in the outcome and keep its files; re-raise any other error."""
        failure = self._failure
        outcome = self._outcome
        if failure is None:
            return
        if outcome.status and isinstance(failure.value, CancelledError):
            return  # a signal has interrupted the demo
        if not isinstance(failure.value, DemoFailed):
            failure.raiseException()
        outcome.status = 1
        outcome.error = str(failure.value)
        outcome.logs = {id: workspace.last_lines(id) for id in IDS}
        self._keep = True
