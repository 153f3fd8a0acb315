"""What the log says of hooks: a line for each of few, and one for all of many."""

from __future__ import annotations

from collections import Counter

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.log import LISTED, Logger, debugging

GAP = 1.0  # seconds without a hook after which the rest of a move is not waited for

_log = Logger()


class HookLog:
    """Reports the results of one system's hooks.

    When more than `LISTED` hooks are due at once, one line follows when all of
    them have ended. A failure is worth a line of its own up to the same number.
    """

    def __init__(self, system: str, clock: IReactorTime) -> None:
        self._system = system
        self._clock = clock
        self._began: float | None = None  # set while results are gathered
        self._done: Counter[str] = Counter()
        self._failed: Counter[str] = Counter()
        self._longest = self._ended = 0.0
        self._gap: IDelayedCall | None = None

    def done(self, event: str, datum: str, duration: float, due: int) -> None:
        """A hook ended well.

        :param duration: seconds.
        :param due: how many hooks run or wait, this one included.
        """
        self._gather(due, duration)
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
        """A hook failed, for the `times`-th time in a row.

        :returns: whether it is one of few.
        """
        self._gather(due, 0.0)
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
        """No hook runs or waits any more.

        :param more: others may follow in a moment, as data points are handed over in steps.
        """
        if more and self._began is not None and not self._failed:
            self._gap = self._gap or self._clock.callLater(GAP, self.idle)
            return
        self._stop_waiting()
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
        self._began, self._longest = None, 0.0
        self._done.clear()
        self._failed.clear()

    def _stop_waiting(self) -> None:
        if self._gap is not None and self._gap.active():
            self._gap.cancel()
        self._gap = None

    def _gather(self, due: int, duration: float) -> None:
        self._stop_waiting()
        self._ended = self._clock.seconds()
        if self._began is None and due > LISTED:
            self._began = self._clock.seconds() - duration
            self._done.clear()
            self._failed.clear()
            self._longest = 0.0
        self._longest = max(self._longest, duration)

    def _sum(self, event: str) -> str:
        done, failed = self._done[event], self._failed[event]
        text = f"{event} done for {done} data points"
        return f"{text} and failed {failed} times" if failed else text
