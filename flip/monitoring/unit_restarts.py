"""Follows the restarts that systemd makes by itself, for units with `Restart=`.

A restart that is known to follow a failure counts as a failed verification. Any other one may be a
worker that recycles itself, so it can only raise a warning.

`UnitWatch` supplies the periodic surveys of the units.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping

import msgspec
from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.base.unit_names import instance
from flip.cluster.wire.claims import Phase
from flip.reconciler.reconciler import Reconciler
from flip.units.findings import CrashSource, CrashSourceFactory, RestartingUnit

REPEATED = 3  # restarts within `WINDOW` that raise the alarm
WINDOW = 300.0  # seconds
ABSENCES = 2  # consecutive surveys that raise it by finding a unit between two runs


class RestartHistory(msgspec.Struct, frozen=True):
    """The restarts of a unit since this node acquired it.

    :ivar count: systemd's counter at the last survey.
    :ivar times: when the latest restarts within `WINDOW` were noticed.
    :ivar absences: the consecutive surveys in which it was not active.
    :ivar is_ahead: whether `times` has a crash whose restart systemd has yet to count.
    """

    count: int
    times: tuple[float, ...] = ()
    absences: int = 0
    is_ahead: bool = False

    def updated(self, unit: RestartingUnit, now: float, crashes: int) -> RestartHistory:
        """Return the history after a survey.

        :param crashes: those since the last survey. systemd's counter omits each one after which
            flip was the first to restart the unit.
        """
        was_reset = unit.restarts < self.count  # by a stop and a start
        added = unit.restarts if was_reset else unit.restarts - self.count
        added -= self.is_ahead
        times = [time for time in self.times if now - time < WINDOW]
        new_restarts = max(added, crashes)
        times += [now] * min(new_restarts, REPEATED)  # the alarm needs no more
        absences = 0 if unit.active else self.absences + 1
        is_ahead = not unit.active and crashes > added
        return RestartHistory(unit.restarts, tuple(times[-REPEATED:]), absences, is_ahead)


class UnitRestarts:
    """Passes the crashes of held units to the reconciler, and warns of repeated restarts.

    :param crash_source: is called when the first unit with `Restart=` is found.
    :ivar histories: by unit.
    """

    def __init__(
        self, clock: IReactorTime, reconciler: Reconciler, crash_source: CrashSourceFactory | None
    ) -> None:
        self.histories: dict[str, RestartHistory] = {}
        self._clock = clock
        self._reconciler = reconciler
        self._make_source = crash_source
        self._source: CrashSource | None = None
        self._units: Mapping[str, RestartingUnit] = {}
        self._crashes: Counter[str] = Counter()  # by unit, since the last survey

    def surveyed(self, units: Mapping[str, RestartingUnit]) -> None:
        """Take note of the units with `Restart=` in a survey that systemd has answered."""
        self._units = units
        now = self._clock.seconds()
        before = self.histories
        self.histories = {}
        for _system, _datum, name in self._held():
            if unit := units.get(name):
                history = before.get(name, RestartHistory(unit.restarts))
                self.histories[name] = history.updated(unit, now, self._crashes[name])
        self._crashes.clear()
        if units and self._source is None and self._make_source is not None:
            self._source = self._make_source(self._crashed)
        if self._source is not None:
            self._source.watch({unit.id for unit in units.values()})

    def stop(self) -> None:
        """Stop listening for crashes."""
        if self._source is not None:
            self._source.watch(())

    def alarms(self) -> Iterator[Alarm]:
        """Yield an alarm for each system with a unit that keeps restarting, or takes long to."""
        findings: dict[str, dict[str, str]] = {}
        for system, _datum, name in self._held():
            if finding := self._finding(system, name):
                findings.setdefault(system, {})[name] = finding
        for system, by_unit in findings.items():
            message = f"{system}: {few(list(by_unit.values()))}, so clients may be interrupted"
            action = f"See: journalctl -u {shlex.quote(next(iter(by_unit)))}"
            yield Alarm(AlarmCode.UNIT_RESTARTING, message, system, action)

    def _finding(self, system: str, name: str) -> str | None:
        history = self.histories.get(name)
        if history is None:
            return None
        if len(history.times) >= REPEATED:
            return f"{name} has restarted at least {REPEATED} times in {WINDOW / 60:g} min"
        if history.absences >= ABSENCES and system not in self._reconciler.pauses:
            return f"{name} has exited, and is not active again yet"
        return None

    def _crashed(self, service: str, result: str) -> None:
        """Report the failure of the unit that systemd knows as `service`, if this node holds it."""
        for system, datum, name in list(self._held()):
            if name in self._units and self._units[name].id == service:
                self._crashes[name] += 1
                self._reconciler.systems[system].crashed(datum, f"{name} has failed ({result})")

    def _held(self) -> Iterator[tuple[str, str, str]]:
        """Yield the system, the data point and the name of each unit that this node holds."""
        for system, reconciler in self._reconciler.systems.items():
            for unit in reconciler.system.units:
                for datum, phase in reconciler.claims().items():
                    if phase is Phase.HELD:
                        yield system, datum, instance(unit, datum)
