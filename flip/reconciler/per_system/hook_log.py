"""The log lines about one system's hooks, which are summarized when many run at once."""

from __future__ import annotations

from collections import Counter

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import LISTED
from flip.base.log import Logger, debugging
from flip.base.plurals import quantity
from flip.base.timers import Timers

GAP = 1.0  # seconds without a hook after which a handover is considered complete

_log = Logger()


class HookLog:
    """Logs the results of one system's hooks.

    When more than `LISTED` hooks are outstanding at once, a single summary is logged after the last
    one finishes. Up to `LISTED` failures are still logged individually.
    """

    def __init__(self, system: str, clock: IReactorTime) -> None:
        self._system = system
        self._clock = clock
        self._began: float | None = None  # set while results are being summarized
        self._done: Counter[str] = Counter()
        self._failed: Counter[str] = Counter()
        self._longest = 0.0  # the duration of the slowest hook
        self._ended = 0.0  # when the last hook ended
        self._timers = Timers(clock)

    def done(self, event: str, datum: str, duration: float, due: int) -> None:
        """Log a successful hook.

        :param duration: in seconds.
        :param due: the number of running and queued hooks, including this one.
        """
        self._note_end(due, duration)
        self._done[event] += 1
        if self._began is not None and not debugging():
            return
        log = _log.info if self._began is None else _log.debug
        log(
            "{system}: {event} {datum} done in {milliseconds:.0f} ms",
            system=self._system,
            event=event,
            datum=datum,
            milliseconds=duration * 1000,
        )

    def failed(self, event: str, datum: str, times: int, reason: str, due: int) -> bool:
        """Log a hook's `times`-th consecutive failure.

        :returns: whether the failure was logged individually at error level.
        """
        self._note_end(due, duration=0.0)
        self._failed[event] += 1
        listed = self._began is None or self._failed.total() <= LISTED
        log = _log.error if listed else _log.debug
        log(
            "{system}: {event} {datum} failed (attempt {times}): {reason}",
            system=self._system,
            event=event,
            datum=datum,
            times=times,
            reason=reason,
        )
        return listed

    def idle(self, *, more: bool = False) -> None:
        """Log the summary, if any, because no hook is running or queued.

        :param more: further hooks may follow shortly, because handovers proceed in batches.
        """
        if more and self._began is not None and not self._failed:
            self._timers.ensure(GAP, self.idle)
            return
        self._timers.cancel(self.idle)
        if self._began is not None:
            events = sorted(self._done.keys() | self._failed.keys())
            log = _log.error if self._failed else _log.info
            log(
                "{system}: {results} in {seconds:.1f} s; the longest took {milliseconds:.0f} ms",
                system=self._system,
                results=", ".join(self._sum(event) for event in events),
                seconds=self._ended - self._began,
                milliseconds=self._longest * 1000,
            )
        self._began = None
        self._longest = 0.0
        self._done.clear()
        self._failed.clear()

    def _note_end(self, due: int, duration: float) -> None:
        """Note the end of a hook, and begin a summary if more than `LISTED` are outstanding."""
        self._timers.cancel(self.idle)
        self._ended = self._clock.seconds()
        if self._began is None and due > LISTED:
            self._began = self._clock.seconds() - duration
            self._done.clear()
            self._failed.clear()
            self._longest = 0.0
        self._longest = max(self._longest, duration)

    def _sum(self, event: str) -> str:
        done = self._done[event]
        failed = self._failed[event]
        text = f"{event} done for {quantity(done, 'data point')}"
        return f"{text} and failed {quantity(failed, 'time')}" if failed else text
