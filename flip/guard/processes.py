"""Starts the daemon's guard processes, and replaces those that die or stop responding.

There is at most one *active guard*, which receives all orders. A *standby guard* is started while
the active guard is silent. It receives the deadlines and settings, but no hook orders, and only the
first of the two to respond stays:

    event                      consequence
    the active guard dies      the standby is promoted; without one, a new guard is started
    the active guard responds  the standby is killed, and the problem ends
    the standby responds       the active guard is killed if it is still silent, or else the standby
    the standby dies           none

A guard counts as dead only when its connection has closed, and it has no time limit for starting:
on a busy host, a timeout would kill each replacement in turn (E11 in docs/internals/leases.md).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.guard.fence import DeviceState
from flip.guard.handle import GuardHandle, GuardLink
from flip.guard.interface import PATIENCE, ForcedRelease
from flip.guard.messages import Begin, Ended, GuardPong, Note, OutputLine, Report, Started

WorkReport = Started | OutputLine | Ended | ForcedRelease | Note | DeviceState  # all but a pong


class ProcessCallbacks(NamedTuple):
    """What `GuardProcesses` calls in its owner.

    :ivar spawned: a guard or a standby has started, and must be told the settings and deadlines.
    :ivar died: the active guard has died. `replaced` follows.
    :ivar replaced: there is a new active guard, or none until a later attempt to start one.
    :ivar responded: the active guard has answered a ping.
    :ivar reported: the active guard has sent any other report.
    :ivar problem_changed: `GuardProcesses.problem` has been set.
    """

    spawned: Callable[[GuardHandle], None]
    died: Callable[[GuardHandle], None]
    replaced: Callable[[], None]
    responded: Callable[[GuardHandle], None]
    reported: Callable[[WorkReport], None]
    problem_changed: Callable[[str | None], None]


class GuardProcesses:
    """The active guard and its standby.

    :param connect: starts a guard; see `RemoteGuard`.
    :param pause: returns the seconds to wait after this many consecutive failed starts.
    :ivar longest: the longest hook timeout of all exclusive systems, in seconds.
    :ivar restarts: how often the active guard has died.
    :ivar problem: what has gone wrong since the active guard last responded, if anything.
    """

    def __init__(
        self,
        clock: IReactorTime,
        connect: Callable[[Callable[[Report], None], Callable[[], None]], GuardLink],
        longest: float,
        pause: Callable[[int], float],
        callbacks: ProcessCallbacks,
    ) -> None:
        self.longest = longest
        self.active: GuardHandle | None = None
        self.standby: GuardHandle | None = None
        self.restarts = 0
        self.problem: str | None = None
        self._clock = clock
        self._connect = connect
        self._pause = pause
        self._callbacks = callbacks
        self._timers = Timers(clock)
        self._failed_starts = 0  # since a guard last responded

    def handles(self) -> list[GuardHandle]:
        """Return the active guard and the standby, as far as they exist."""
        return [handle for handle in (self.active, self.standby) if handle is not None]

    def switch(self, longest: float) -> None:
        """Raise the longest hook timeout. It never drops, because older hooks may still run."""
        self.longest = max(longest, self.longest)
        for handle in self.handles():
            handle.link.send(Begin(self.longest))

    def start(self) -> None:
        """Start the active guard, and keep replacing it. This may follow `stop`."""
        self._timers.stopped = False
        self._start_active()

    def stop(self) -> None:
        """Start no further guard. The present ones keep running until `disconnect`."""
        self._timers.stop()

    def disconnect(self) -> Deferred[None]:
        """Kill the standby, and close the connection to the active guard; fires when closed."""
        active = self.active
        self.active = None
        self._dismiss_standby()
        return succeed(None) if active is None else active.link.close()

    def start_standby(self, problem: str) -> None:
        """Report a problem of the active guard, and start a standby. A failure is not retried."""
        self._set_problem(problem)
        self.standby = self._spawn()

    def report_absence(self) -> None:
        """Report a long absence that has no known cause: that of a guard that is still starting."""
        if self.problem is None:
            self._set_problem("has not responded since its start")

    def dismiss(self, active: GuardHandle, problem: str) -> None:
        """Report a problem of the active guard, and kill it. It is replaced once it has died."""
        self._set_problem(problem)
        active.dismiss()

    def _start_active(self) -> None:
        self.active = self._spawn()
        self._callbacks.replaced()

    def _spawn(self) -> GuardHandle | None:
        """Start a guard process; return None if that fails."""
        try:
            # The callbacks run in later iterations of the event loop, when `handle` is assigned.
            link = self._connect(
                lambda report: self._received(handle, report), lambda: self._lost(handle)
            )
        except OSError as error:
            self._set_problem(f"cannot be started: {error.strerror or error}")
            self._start_failed()
            return None
        handle: GuardHandle = GuardHandle(self._clock, link, self.longest)
        self._callbacks.spawned(handle)
        handle.ping()
        return handle

    def _start_failed(self) -> None:
        """Count a failed start, and retry after a pause unless it was that of a standby."""
        self._failed_starts += 1
        if self.active is None:
            self._timers.start(self._pause(self._failed_starts), self._start_active)

    def _lost(self, handle: GuardHandle) -> None:
        """Handle a closed connection, and replace the guard if it was the active one."""
        if handle is self.standby:
            self.standby = None
        if handle is not self.active or self._timers.stopped:
            return
        self.active = None
        self.restarts += 1
        self._callbacks.died(handle)
        if self.standby is not None:
            self._promote(self.standby)
        else:
            self._restart(handle)

    def _promote(self, standby: GuardHandle) -> None:
        self.active = standby
        self.standby = None
        self._callbacks.replaced()
        if not standby.awaiting_pong:
            standby.ping()  # only a response that it gives as the active guard ends the problem

    def _restart(self, dead: GuardHandle) -> None:
        if not dead.dismissed:
            self._set_problem("exited unexpectedly; restarting it")
        if dead.ready:  # it has worked, so there is no reason to back off
            self._failed_starts = 0
            self._start_active()
        else:
            self._start_failed()
            self._callbacks.replaced()

    def _received(self, handle: GuardHandle, report: Report) -> None:
        if isinstance(report, GuardPong):
            if handle in self.handles():
                handle.answered(report.number)
                self._answered(handle)
        elif handle is self.active:
            self._callbacks.reported(report)

    def _answered(self, handle: GuardHandle) -> None:
        if handle is self.standby:
            self._standby_answered()
        elif not handle.dismissed:  # otherwise, it responded before it was killed
            self._active_answered(handle)

    def _standby_answered(self) -> None:
        if self.active is not None and self.active.ping_age >= PATIENCE:
            self.active.dismiss()  # `_lost` promotes the standby when the connection closes
        else:
            self._dismiss_standby()

    def _active_answered(self, active: GuardHandle) -> None:
        self._failed_starts = 0
        self._callbacks.responded(active)
        self._dismiss_standby()
        if self.problem is not None:
            self._set_problem(None)

    def _dismiss_standby(self) -> None:
        """Kill the standby, which has received no order to run a hook."""
        if self.standby is not None:
            self.standby.dismiss()
            self.standby = None

    def _set_problem(self, problem: str | None) -> None:
        self.problem = problem
        self._callbacks.problem_changed(problem)
