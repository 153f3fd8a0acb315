"""Watches a node's systemd units for faults and strays, whether or not the node owns them.

Every `PERIOD` seconds, a survey asks systemd which of the configured units are running, and which
have a fault, such as a missing unit file or permission.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import Alarm
from flip.base.timers import Timers
from flip.base.unit_names import instance
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Config, ConfigSource, System
from flip.monitoring.unit_restarts import RestartHistory, UnitRestarts
from flip.monitoring.unit_strays import DependentsQuery, UnitStrays
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
from flip.reconciler.reconciler import Reconciler
from flip.units.findings import CrashSourceFactory, Survey, UnitFault

PERIOD = 10.0  # seconds between two surveys
PERMISSION_PERIOD = 60.0  # the same for permissions, which cost a process per unit
TOLERATED = 2  # consecutive surveys that a busy systemd may leave unanswered
# Until the first survey, the node is excluded for the same cause as before a first health check.
# The subject tells such exclusions apart; with its space, no health check has this name.
SUBJECT = " units"

# Takes the systems, and whether to check permissions too; see `HostAccess.units`.
Surveyor = Callable[[Sequence[System], bool], Deferred[Survey]]

_log = Logger()


class UnitsMemory(Memory, frozen=True):
    """The findings of the last survey, and the systems from which they exclude the node."""

    faults: dict[str, UnitFault] = {}  # noqa: RUF012
    strays: dict[str, list[str]] = {}  # noqa: RUF012
    excluded: tuple[str, ...] = ()
    restarts: dict[str, RestartHistory] = {}  # noqa: RUF012
    stopped: dict[str, list[str]] = {}  # noqa: RUF012
    stopped_since: dict[str, float] = {}  # noqa: RUF012
    unguarded: frozenset[str] = frozenset()


def excludes(survey: Survey, system: System, reconciler: Reconciler) -> bool:
    """Return whether the faults in a survey make a node ineligible for a system.

    An owner stays while its units run, or are paused. It may be unable to stop them, and a release
    that fails takes the VIPs away without letting any other node serve.
    """
    current = reconciler.systems.get(system.name)
    claims = {} if current is None else current.claims()
    kept = (datum for datum, phase in claims.items() if phase is not Phase.RELEASING)
    paused = system.name in reconciler.pauses
    if not survey.faults_of(system):
        return False
    stays_owner = any(paused or survey.runs(system, datum) for datum in kept)
    return not stays_owner


class UnitWatch(Part):
    """Keeps a node out of the systems whose units it cannot run, and has strays stopped.

    :param is_local: returns whether this host has an IP address.
    """

    def __init__(
        self,
        config: ConfigSource,
        clock: IReactorTime,
        reconciler: Reconciler,
        surveyor: Surveyor | None,
        dependents: DependentsQuery,
        is_local: Callable[[str], bool],
        crash_source: CrashSourceFactory | None,
    ) -> None:
        self._config = config
        self._clock = clock
        self._reconciler = reconciler
        self._surveyor = surveyor
        self._strays = UnitStrays(config, reconciler, dependents, is_local)
        self._restarts = UnitRestarts(clock, reconciler, crash_source)
        self._timers = Timers(clock)
        self._systems: list[System] = []  # this node's systems that have units
        self._survey: Survey | None = None  # the latest that counts; None before the first
        self._excluded: frozenset[str] = frozenset()  # the systems that faults keep it out of
        self._stopped: dict[str, list[str]] = {}  # by system: units of held data points
        self._stopped_since: dict[str, float] = {}  # by unit, for those found so during a pause
        self._unguarded: frozenset[str] = frozenset()  # mounts, by two surveys in a row
        self._permissions_due = 0.0  # when to check them again; 0.0 means in the next survey
        self._unanswered = 0  # consecutive surveys that systemd has not answered
        self._busy = False  # a survey is in progress

    def start(self) -> None:
        """Begin to survey. Until the first result, peers hand nothing over to this node."""
        self._systems = self._configured()
        # Apply the exclusions that `resume` has restored.
        self._exclude(self._excluded.intersection(system.name for system in self._systems))
        if self._systems and self._survey is None:
            names = (system.name for system in self._systems)
            message = "the units are being checked"
            eligibility = self._reconciler.eligibility
            eligibility.add(ExclusionCause.UNCHECKED, names, SUBJECT, message=message)
        if self._systems:
            self._run()

    def switch(self, config: Config) -> None:
        """Survey the units of a new configuration."""
        if (systems := self._configured()) != self._systems:
            self._systems = systems
            self._permissions_due = 0.0
            self._run()

    def stop(self) -> None:
        """Stop surveying, and ignore a pending result."""
        self._timers.stop()
        self._restarts.stop()
        self._strays.stop()

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"units": self}

    def memory(self) -> UnitsMemory:
        """Return the state for the next run."""
        survey = self._survey or Survey()
        return UnitsMemory(
            dict(survey.faults),
            self._strays.confirmed,
            tuple(sorted(self._excluded)),
            restarts=self._restarts.histories,
            stopped=self._stopped,
            stopped_since=self._stopped_since,
            unguarded=self._unguarded,
        )

    def resume(self, memory: UnitsMemory) -> None:
        """Keep the previous run's findings until the first survey has ended."""
        self._survey = Survey(memory.faults, unguarded=memory.unguarded)
        self._unguarded = memory.unguarded
        self._excluded = frozenset(memory.excluded)
        self._strays.resume(memory.strays)
        self._stopped = memory.stopped
        self._stopped_since = memory.stopped_since
        self._restarts.histories = memory.restarts

    def alarms(self) -> Iterator[Alarm]:
        """Yield the alarms of each system."""
        for system in self._systems:
            name = system.name
            faults = self._survey.faults_of(system) if self._survey else []
            if faults:
                effect = "is not eligible" if name in self._excluded else "could not restart it"
                message = f"{name}: this node {effect}: {few([fault.message for fault in faults])}"
                yield Alarm(AlarmCode.UNIT_UNUSABLE, message, name, faults[0].remedy)
            if stray_alarm := self._strays.alarm(system):
                yield stray_alarm
            if mounts := [unit for unit in system.units if unit in self._unguarded]:
                message = f"{name}: this host is to guard {few(mounts)}, but does not"
                yield Alarm(AlarmCode.MOUNT_UNGUARDED, message, name)
        yield from self._restarts.alarms()

    def stray_points(self) -> Iterator[tuple[str, str]]:
        """Yield the system and the data point of each stray."""
        for system in self._systems:
            for datum in self._strays.data(system):
                yield system.name, datum

    def stopped(self, system: str) -> list[str]:
        """Return the units that the last survey found stopped, although held under a pause."""
        return self._stopped.get(system, []) if system in self._reconciler.pauses else []

    def stopped_since(self, system: str) -> dict[str, float]:
        """Return when each held unit that still does not run was found stopped during a pause."""
        since = self._stopped_since
        return {unit: since[unit] for unit in self._stopped.get(system, ()) if unit in since}

    def _configured(self) -> list[System]:
        config = self._config.current
        systems = (config.systems[name] for name in config.me.systems)
        return [system for system in systems if system.units and self._surveyor is not None]

    def _run(self) -> None:
        if self._busy or self._timers.stopped or self._surveyor is None:
            return
        self._timers.cancel(self._run)
        systems = self._systems
        now = self._clock.seconds()
        permissions = now >= self._permissions_due
        self._busy = True
        surveyed = self._surveyor(systems, permissions).addErrback(self._survey_failed)
        surveyed.addCallback(self._surveyed, systems, permissions)

    def _survey_failed(self, failure: Failure) -> Survey:
        _log.failure("unexpected error while checking the units", failure)
        return Survey(running=None)

    def _surveyed(self, survey: Survey, systems: list[System], permissions: bool) -> None:
        """Handle the result of a survey.

        :param systems: the list that was surveyed; `switch` replaces it if the systems change.
        :param permissions: whether the survey has checked them.
        """
        self._busy = False
        if self._timers.stopped:
            return
        if systems is not self._systems:
            self._run()  # the configuration has changed meanwhile
            return
        self._plan_next(survey, permissions)
        is_answered = survey.running is not None
        self._unanswered = 0 if is_answered else self._unanswered + 1
        is_first = self._survey is None
        # For a few unanswered surveys, the previous findings stay.
        if is_answered or is_first or self._unanswered > TOLERATED:
            self._apply(survey)
        if is_answered:
            self._restarts.surveyed(survey.restarting)

    def _plan_next(self, survey: Survey, permissions: bool) -> None:
        """Schedule the next survey, and the next check of the permissions."""
        if self._systems:
            self._timers.start(PERIOD, self._run)
        if survey.faults:
            self._permissions_due = 0.0  # they are unknown for a faulty unit
        elif permissions:
            self._permissions_due = self._clock.seconds() + PERMISSION_PERIOD

    def _apply(self, survey: Survey) -> None:
        """Update the exclusions and the strays."""
        systems = self._systems
        if self._survey is None:
            self._reconciler.eligibility.remove(ExclusionCause.UNCHECKED, subject=SUBJECT)
        else:  # one survey is not enough, because an upgrade adds the guards after the restart
            self._unguarded = survey.unguarded & self._survey.unguarded
        self._survey = survey
        self._exclude(
            frozenset(
                system.name for system in systems if excludes(survey, system, self._reconciler)
            )
        )
        if survey.running is not None:  # silence shows no change of any unit
            self._strays.surveyed(systems, survey)
            self._find_stopped(survey.running)

    def _find_stopped(self, running: frozenset[str]) -> None:
        before = self._stopped_since
        self._stopped = {}
        self._stopped_since = {}
        for system in self._systems:
            reconciler = self._reconciler.systems.get(system.name)
            claims = {} if reconciler is None else reconciler.claims()
            held = (datum for datum in system.data if claims.get(datum) is Phase.HELD)
            units = (instance(unit, datum) for datum in held for unit in system.units)
            stopped = [unit for unit in units if unit not in running]
            if stopped:
                self._stopped[system.name] = stopped
            for unit in stopped:
                if unit in before or system.name in self._reconciler.pauses:
                    self._stopped_since[unit] = before.get(unit, self._clock.seconds())

    def _exclude(self, names: frozenset[str]) -> None:
        eligibility = self._reconciler.eligibility
        before = self._excluded
        self._excluded = names
        for name in sorted(before - names):
            eligibility.remove(ExclusionCause.UNITS, name)
        if added := [
            name for name in sorted(names) if not eligibility.has(ExclusionCause.UNITS, name)
        ]:
            eligibility.add(ExclusionCause.UNITS, added)
