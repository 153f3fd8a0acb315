"""The search for programs that a configuration names, and that its host lacks."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Problem
from flip.errors import FlipError
from flip.node.reconfiguration.reload import Reload
from flip.process.part import Part
from flip.reconciler.candidacy.eligibility import Eligibility

SEARCH_PAUSE = 1.0  # seconds between searches


class ProgramSearch(Part):
    """Looks for the programs again and again. It outlasts the shutdown, which may need one."""

    def __init__(self, clock: IReactorTime, reloader: Reload) -> None:
        self._reloader = reloader
        self._timers = Timers(clock)
        self._searching = False

    def begin(self) -> None:
        """Search after every `SEARCH_PAUSE`, until `end`."""
        self._timers.ensure(SEARCH_PAUSE, self._search)

    def end(self) -> None:
        """Begin no further search."""
        self._timers.cancel(self._search)

    def stop(self) -> None:
        """End the searches permanently, and ignore a pending result."""
        self._timers.stop()

    @property
    def is_stopped(self) -> bool:
        """Whether the node has stopped."""
        return self._timers.stopped

    def _search(self) -> None:
        def ended(result: object) -> object:
            self._searching = False
            return result

        self._timers.start(SEARCH_PAUSE, self._search)
        if not self._searching:
            self._searching = True
            search = self._reloader.search_programs(lambda: self.is_stopped)
            # The alarm stays if the search fails, and the next one may succeed.
            search.addBoth(ended).addErrback(lambda failure: failure.trap(FlipError))


class MissingPrograms(Part):
    """Keeps a node out of the systems whose programs its host lacks, until they appear."""

    def __init__(
        self, reloader: Reload, search: ProgramSearch, eligibility: Eligibility, alarm: ReportAlarm
    ) -> None:
        self._reloader = reloader
        self._search = search
        self._eligibility = eligibility
        self._alarm = alarm
        self._missing: Mapping[str, tuple[Problem, ...]] = {}

    def start(self) -> None:
        """Report the programs that the host lacks, and look for them from now on."""
        self._reloader.on_programs(self._update)
        self._update()

    def _update(self) -> None:
        if self._search.is_stopped:
            return
        before = self._missing
        missing = self._missing = self._reloader.loaded.missing
        for name in sorted(before.keys() - missing.keys()):
            self._eligibility.remove(ExclusionCause.PROGRAM, name)
            self._alarm(AlarmCode.PROGRAM_MISSING, None, name)
        for name, problems in missing.items():
            self._eligibility.add(ExclusionCause.PROGRAM, [name])
            message = f"{name}: this node is not eligible: {few(problems, 1)}"
            self._alarm(AlarmCode.PROGRAM_MISSING, message, name)
        if missing:
            self._search.begin()
        else:
            self._search.end()
