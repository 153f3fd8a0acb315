"""Warns while a running node's file would keep it from starting again.

A node reads its file only when it is asked to, so a mistake would otherwise show at the next
reboot, perhaps on all hosts at once.
"""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.active_config import ActiveConfig, starting
from flip.cluster.consensus.service import ConsensusService
from flip.config import Problem
from flip.errors import ConfigError
from flip.node.reconfiguration.reload import Reload
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part

PERIOD = 60.0  # seconds between two looks at the file's stamp
FAILING_PERIOD = 3.0  # seconds between two trials while the alarm lasts
LISTED = 3  # problems in the alarm
ANY_PORT = 0

_log = Logger()


class StartWatchMemory(Memory, frozen=True):
    """When the next check is due."""

    due: float | None = None


class StartWatch(Part):
    """Repeats the steps of a start that depend on the file, whenever that has changed."""

    def __init__(
        self, clock: IReactorTime, reloader: Reload, consensus: ConsensusService, alarm: ReportAlarm
    ) -> None:
        self._reloader = reloader
        self._consensus = consensus
        self._set_alarm = alarm
        self._clock = clock
        self._timers = Timers(clock)
        self._due: float | None = None  # the time of the next check
        self._usable: object = None  # the stamp of the files, if their last trial has passed

    def start(self) -> None:
        """Begin to watch the file."""
        self._schedule(PERIOD if self._due is None else max(0, self._due - self._clock.seconds()))

    def stop(self) -> None:
        """Stop watching, and ignore a pending result."""
        self._timers.stop()

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"start watch": self}

    def memory(self) -> StartWatchMemory:
        """Return the state for the next run."""
        return StartWatchMemory(self._due)

    def resume(self, memory: StartWatchMemory) -> None:
        """Keep the previous run's schedule."""
        self._due = memory.due

    def _schedule(self, delay: float) -> None:
        self._due = self._clock.seconds() + delay
        self._timers.start(delay, self._start_check)

    def _start_check(self) -> None:
        checking = Deferred.fromCoroutine(self._check())
        checking.addErrback(lambda failure: _log.failure("cannot try the next start", failure))
        checking.addCallback(lambda failed: self._schedule(FAILING_PERIOD if failed else PERIOD))

    async def _check(self) -> bool:
        """Update the alarm, and return whether it is raised."""
        reloader = self._reloader
        # Taken before the trial, so that an edit in between is noticed the next time.
        stamp = await reloader.in_thread(reloader.host.stamp, reloader.loaded.config.key_file)
        if stamp == self._usable:
            return False
        try:
            if not self._consensus.is_removed:  # such a node is not meant to start again
                await reloader.in_thread(self._try_start, reloader.loaded, self._consensus.state)
        except ConfigError as error:
            self._usable = None
            self._report(error)
            return True
        self._usable = stamp
        self._report(None)
        return False

    def _try_start(self, loaded: ActiveConfig, state: AcceptorState) -> None:
        """Build the configuration with which the node would start; may block.

        :raises ConfigError: the start would fail.
        """
        host = self._reloader.host
        document = host.read()
        if document.value == loaded.file and not document.faults:
            return
        config = starting(host, document, host.starting_id(document), state).config
        address = config.bind or config.me.ip
        is_new = address != (loaded.config.bind or loaded.config.me.ip)
        if is_new and (reason := host.bind_error(address, ANY_PORT)):
            problem = Problem("", f"cannot listen on {address} ({reason})")
            raise ConfigError(host.path, (problem,))

    def _report(self, error: ConfigError | None) -> None:
        if self._timers.stopped:
            return
        message = None
        if error is not None:
            # An alarm has no room for the excerpt that follows a syntax error.
            headlines = [str(problem).partition("\n")[0] for problem in error.problems]
            message = (
                f"this node could not start again with {self._reloader.host.path}:"
                f" {few(headlines, LISTED, error.omitted)}"
            )
        self._set_alarm(AlarmCode.CONFIG_UNSTARTABLE, message)
