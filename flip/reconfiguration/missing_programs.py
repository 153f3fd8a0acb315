"""Keeps a node out of the systems whose programs its host lacks, until they appear."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.defer import Deferred

from flip.alarms import AlarmCode
from flip.config import Problem
from flip.errors import FlipError
from flip.log import few
from flip.membership.repeat import repeating
from flip.monitoring.parts import NodeParts
from flip.wire.eligibility import ExclusionCause

PAUSE = 1.0  # seconds between searches


class MissingPrograms:
    """Reports `ActiveConfig.missing` as ineligibility and alarms.

    :param search: looks for the programs again, and calls `update` if the result differs.
    """

    def __init__(self, parts: NodeParts, search: Callable[[], Deferred[object]]) -> None:
        self._parts = parts
        self._search = search
        self._missing: Mapping[str, tuple[Problem, ...]] = {}
        self._loop = repeating(parts.clock, self._search_again, "the search for missing programs")
        self._searching = self._stopped = False

    def update(self, missing: Mapping[str, tuple[Problem, ...]]) -> None:
        """Apply the problems of the active configuration, by system."""
        if self._stopped:
            return
        eligibility, alarms = self._parts.reconciler.eligibility, self._parts.alarms
        before, self._missing = self._missing, missing
        for name in sorted(before.keys() - missing.keys()):
            eligibility.remove(ExclusionCause.PROGRAM, name)
            alarms.set(AlarmCode.PROGRAM_MISSING, None, name)
        for name, problems in missing.items():
            eligibility.add(ExclusionCause.PROGRAM, [name])
            message = f"{name}: this node is not eligible: {few(problems, 1)}"
            alarms.set(AlarmCode.PROGRAM_MISSING, message, name)
        if missing and not self._loop.running:
            self._loop.start(PAUSE, now=False)
        elif not missing and self._loop.running:
            self._loop.stop()

    def stop(self) -> None:
        """Stop searching."""
        self._stopped = True
        if self._loop.running:
            self._loop.stop()

    def _search_again(self) -> None:
        def ended(result: object) -> object:
            self._searching = False
            return result

        if not self._searching:
            self._searching = True
            # The alarm stays if the search fails, and the next one may succeed.
            self._search().addBoth(ended).addErrback(lambda failure: failure.trap(FlipError))
