"""The guard's main loop: orders, hooks, signals and time, one thread, no framework."""

from __future__ import annotations

import os
import selectors
import signal
import socket
from collections.abc import Callable, Mapping

from flip.guard.channel import Channel
from flip.guard.core import GuardCore
from flip.guard.forked import ForkedHooks
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.lock import GuardLock
from flip.guard.messages import Ended, GuardPong, Note, Report, Said, Started, decode_order
from flip.guard.takeover import LockWaiter

# Timers of the kernel stand still while the host is suspended, deadlines do not.
LONGEST_SLEEP = 0.25  # seconds
ENDING = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT)
STOPPING = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
MEANT_FOR_THE_DAEMON = (signal.SIGUSR1, signal.SIGUSR2)  # by `systemctl kill`, or a wide pkill


class Loop:
    """One guard.

    :param clock: seconds of the node's clock.
    :param connection: to the daemon.
    :param lock: the path of the file that says which guard's turn it is.
    :param say: takes a line for the operator when there is no daemon to log it.
    :param prepare: called in each child, before it becomes the hook.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        connection: socket.socket,
        lock: str,
        environ: Mapping[bytes, bytes],
        say: Callable[[str], None],
        prepare: Callable[[], None],
    ) -> None:
        self._clock = clock
        self._say = say
        self._selector = selectors.DefaultSelector()
        self._hooks = ForkedHooks(clock, self._selector, environ, self._tell, prepare)
        turn = GuardLock(lock, lambda text: self._tell(Note(text)), os.getppid())
        self._core = GuardCore(clock, self._hooks, LockWaiter(turn), self._tell)
        self._channel = Channel(connection, self._selector, self._received, self._core.lost)
        self._asked_to_end = False
        self._listen_to_signals()

    def run(self) -> None:
        """Keep watch until there is nothing left to guard, and nobody to guard it for."""
        while not self._core.finished and not (self._asked_to_end and not self._core.armed):
            self._selector.select(self._sleep())
            # On a busy host seconds may pass between any two of these lines. A deadline counts as
            # passed only by a time before which all renewals were read.
            now = self._clock()
            # Nothing is opened in here: what epoll tells of a number is never another's.
            for key, _ in self._selector.select(0):
                key.data()
            self._hooks.reap(self._core.ended)
            self._core.act(now)

    def _sleep(self) -> float | None:
        times = [at for at in (self._core.due(), self._hooks.breathe()) if at is not None]
        return min(max(0.0, min(times) - self._clock()), LONGEST_SLEEP) if times else None

    def _received(self, line: bytes) -> None:
        if not self._channel.open:
            return  # behind a line that was not understood
        try:
            self._core.receive(decode_order(line))
        except Exception:  # noqa: BLE001
            # A bug. Whoever is armed must not suffer from it: as if the daemon were gone.
            import traceback

            self._say(traceback.format_exc())
            self._channel.close()

    def _tell(self, report: Report) -> None:
        if self._channel.open:
            self._channel.send(report)
        else:
            text = _text(report)
            if text:
                self._say(text)

    def _listen_to_signals(self) -> None:
        bell, clapper = socket.socketpair()
        for end in (bell, clapper):
            end.setblocking(False)
        self._bell, self._clapper = bell, clapper
        signal.set_wakeup_fd(clapper.fileno(), warn_on_full_buffer=False)
        for number in (signal.SIGCHLD, *ENDING):
            signal.signal(number, lambda *_: None)
        for number in (*STOPPING, *MEANT_FOR_THE_DAEMON):
            signal.signal(number, signal.SIG_IGN)
        self._selector.register(bell, selectors.EVENT_READ, self._rung)

    def _rung(self) -> None:
        for number in self._bell.recv(4096):
            if number in ENDING:
                self._asked_to_end = True  # as soon as nothing is armed


def _text(report: Report) -> str:
    """A report as a line of a log; the daemon that would write it is gone."""
    match report:
        case ForcedRelease((system, datum), stage, details, duration):
            match stage:
                case ReleaseStage.BEGAN:
                    return f"{system}: lets go of {datum}, for {details}"
                case ReleaseStage.FAILED:
                    return f"{system}: down {datum} failed: {details}"
                case ReleaseStage.ENDED:
                    return f"{system}: down {datum} done in {duration * 1000:.0f} ms"
        case Said(system, event, datum, _, line):
            return f"{system}: {event} {datum} says: {line}"
        case Note(text):
            return text
        case Started() | Ended() | GuardPong():
            return ""
