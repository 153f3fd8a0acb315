"""The guard's event loop for orders, hooks, signals and timers.

The guard (lease watchdog) is a process of its own. This module does its I/O, and `GuardCore` makes
its decisions.
"""

from __future__ import annotations

import os
import selectors
import signal
import socket
from collections.abc import Callable, Mapping

from flip.guard.core import GuardCore
from flip.guard.device import LinuxWatchdog
from flip.guard.fence import DeviceState
from flip.guard.forked import ForkedHooks, signal_at_parent_death
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.lock import GuardLock
from flip.guard.messages import (
    Ended,
    GuardPong,
    Note,
    OutputLine,
    Report,
    Started,
    decode_order,
    encode,
)
from flip.guard.notes import CRITICAL, without_severity
from flip.guard.takeover import LockWaiter
from flip.kernel.expiry_scan import BackgroundScan

# Kernel timers stop while the host is suspended, but deadlines keep running.
LONGEST_SLEEP = 0.25  # seconds
ENDING = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT)
STOPPING = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
MEANT_FOR_THE_DAEMON = (signal.SIGUSR1, signal.SIGUSR2)  # from `systemctl kill` or a broad pkill
# The guard asks Linux for this signal at the daemon's death. End-of-file is not enough: a killed
# daemon's connection stays open for as long as one of its threads hangs on a disk.
DAEMON_DIED = signal.SIGVTALRM  # has no other use
CHUNK = 1 << 18  # bytes per read
KEPT = 1 << 20  # bytes buffered for a stalled daemon before hook output is dropped


class Channel:
    """The guard's non-blocking end of the connection: receives orders, and sends reports.

    :param received: called with each order, as one line.
    :param lost: called once, when the connection closes or the daemon dies.
    """

    def __init__(
        self,
        connection: socket.socket,
        selector: selectors.BaseSelector,
        received: Callable[[bytes], None],
        lost: Callable[[], None],
    ) -> None:
        connection.setblocking(False)
        self._connection = connection
        self._selector = selector
        self._received = received
        self._lost = lost
        self._unread = bytearray()
        self._unsent = bytearray()
        self.open = True
        selector.register(connection, selectors.EVENT_READ, self._ready)

    def send(self, report: Report) -> None:
        """Send a report, or buffer it until the daemon reads again."""
        if not self.open:
            return
        if isinstance(report, OutputLine) and len(self._unsent) > KEPT:
            return
        idle = not self._unsent
        self._unsent += encode(report) + b"\n"
        if idle:
            self._write()

    def close(self) -> None:
        """Close the connection and call `lost`, unless it is already closed."""
        if self.open:
            self.open = False
            self._unsent.clear()  # an event for the connection may still be dispatched
            self._selector.unregister(self._connection)
            self._connection.close()
            self._lost()

    def finish(self) -> None:
        """Read the orders that have arrived, and then close the connection."""
        self._read()
        self.close()

    def _ready(self) -> None:
        self._write()
        if self.open:
            self._read()

    def _read(self) -> None:
        # Drain the socket. Orders only queue hooks, so an end-of-file behind them cancels those
        # before any has started.
        while self.open and self._read_some():
            pass

    def _read_some(self) -> bool:
        try:
            data = self._connection.recv(CHUNK)
        except BlockingIOError, InterruptedError:
            return False
        except ConnectionError:
            data = b""
        if not data:
            self.close()
            return False
        self._split_lines(data)
        return True

    def _split_lines(self, data: bytes) -> None:
        if b"\n" not in data:
            self._unread += data
            return
        *lines, rest = (self._unread + data).split(b"\n")
        self._unread = bytearray(rest)
        for line in lines:
            self._received(bytes(line))

    def _write(self) -> None:
        try:
            while self._unsent:
                sent = self._connection.send(self._unsent)
                del self._unsent[:sent]
        except BlockingIOError, InterruptedError:
            pass
        except ConnectionError:
            self._unsent.clear()  # keep reading the remaining input until end-of-file
        if self.open:
            events = selectors.EVENT_READ | (selectors.EVENT_WRITE if self._unsent else 0)
            self._selector.modify(self._connection, events, self._ready)


class Loop:
    """The event loop of one guard process.

    :param clock: returns the node's time in seconds.
    :param connection: the socket connected to the daemon.
    :param lock: the path of the takeover lock.
    :param log_line: logs a line when the daemon is no longer there to do so.
    :param prepare: called in each child before exec.
    :param log_critical: tries to log a critical line without blocking, and returns whether it did.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        connection: socket.socket,
        lock: str,
        environ: Mapping[bytes, bytes],
        log_line: Callable[[str], None],
        prepare: Callable[[], None],
        log_critical: Callable[[str], bool] = lambda text: False,
    ) -> None:
        self._clock = clock
        self._log_line = log_line
        self._log_critical = log_critical
        self._selector = selectors.DefaultSelector()
        # `_report` and `note` need `_channel`, but nothing calls them during construction.
        self._hooks = ForkedHooks(clock, self._selector, environ, self._report, prepare)
        guard_lock = GuardLock(lock, self.note, os.getppid())
        device = LinuxWatchdog(os.path.dirname(lock))
        scan = BackgroundScan(clock).start
        self._core = GuardCore(
            clock, self._hooks, LockWaiter(guard_lock), self._report, device, scan
        )
        self._channel = Channel(connection, self._selector, self._received, self._core.lost)
        self._stop_requested = False
        self._listen_to_signals()

    def run(self) -> None:
        """Run until the guard has finished, or may obey a signal that asked it to stop."""
        while not self._may_exit():
            core_due = self._core.due()
            next_read = self._hooks.read_throttled()
            self._selector.select(self._sleep_time(core_due, next_read))
            # On a busy host, seconds may pass between any two of these lines. Take the time before
            # reading, so that a deadline expires only if every earlier renewal has been read.
            now = self._clock()
            # These handlers open no descriptors, so an event never refers to a reused number.
            for key, _ in self._selector.select(0):
                key.data()
            self._hooks.reap(self._core.ended)
            self._core.act(now)

    def _may_exit(self) -> bool:
        return self._core.finished or (self._stop_requested and self._core.dispensable)

    def note(self, text: str) -> None:
        """Log a warning, through the daemon if that is running."""
        self._report(Note(text))

    def _sleep_time(self, *due: float | None) -> float | None:
        """Return the seconds until the first of these times, or None to wait for an event."""
        times = [at for at in due if at is not None]
        if not times:
            return None
        remaining = max(0.0, min(times) - self._clock())
        return min(remaining, LONGEST_SLEEP)

    def _received(self, line: bytes) -> None:
        if not self._channel.open:
            return  # an earlier line was invalid and closed the channel
        try:
            self._core.receive(decode_order(line))
        except Exception:  # noqa: BLE001
            # A bug must not endanger armed data points: proceed as if the daemon had exited.
            import traceback

            self._log_line(traceback.format_exc())
            self._channel.close()

    def _report(self, report: Report) -> None:
        # A stalled daemon would not log the announcement of a reset in time.
        is_critical = isinstance(report, Note) and report.text.startswith(CRITICAL)
        if is_critical and self._log_critical(_log_text(report)):
            return
        if self._channel.open:
            self._channel.send(report)
        else:
            text = _log_text(report)
            if text:
                self._log_line(text)

    def _listen_to_signals(self) -> None:
        reader, writer = socket.socketpair()
        for end in (reader, writer):
            end.setblocking(False)
        self._wakeup_reader = reader
        self._wakeup_writer = writer
        signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)
        for number in (signal.SIGCHLD, DAEMON_DIED, *ENDING):
            signal.signal(number, lambda *_: None)  # `_on_signal` reads it from the socket
        for number in (*STOPPING, *MEANT_FOR_THE_DAEMON):
            signal.signal(number, signal.SIG_IGN)
        self._selector.register(reader, selectors.EVENT_READ, self._on_signal)
        signal_at_parent_death(DAEMON_DIED)

    def _on_signal(self) -> None:
        for number in self._wakeup_reader.recv(4096):
            if number in ENDING:
                self._stop_requested = True  # takes effect once the guard is dispensable
            elif number == DAEMON_DIED:
                self._channel.finish()


def _log_text(report: Report) -> str:
    """Format a report as a log line, for use after the daemon has exited."""
    match report:
        case ForcedRelease((system, datum), stage, details, duration):
            match stage:
                case ReleaseStage.BEGAN:
                    return f"{system}: releasing {datum} because {details}"
                case ReleaseStage.FAILED:
                    return f"{system}: down {datum} failed: {details}"
                case ReleaseStage.ENDED:
                    return f"{system}: down {datum} done in {duration * 1000:.0f} ms"
        case OutputLine(system, event, datum, _, line):
            return f"{system}: {event} {datum} output: {line}"
        case Note(text):
            return without_severity(text)
        case DeviceState(armed=armed):
            return f"the watchdog device is {'armed' if armed else 'not armed'}"
        case Started() | Ended() | GuardPong():
            return ""
