"""The critical problems of ``flip health`` over time, as a monitor on each host would see them."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from flip.base.alarms import AlarmCode
from flip.simulation.beliefs import Beliefs
from flip.simulation.health_sample import HealthSample
from flip.simulation.machine import Machine

QUORUM_WAIT = 300.0  # seconds for which a cleanly started node may await quorum
STARTUP = 15.0  # seconds within which a new run shows the problems of the previous one again
# The codes for an outage, besides `unserved`.
OUTAGES = (AlarmCode.SERVICE_DOWN, AlarmCode.SERVICE_DOUBTFUL, AlarmCode.SERVICE_OVERLOADED)
WITHOUT_QUORUM = (AlarmCode.NO_QUORUM, AlarmCode.UNSERVED)


class CriticalProblem(NamedTuple):
    """The identity of a problem; `unserved` and the `OUTAGES` of one system are the same."""

    code: str
    subject: str

    @classmethod
    def of(cls, code: str, subject: str) -> CriticalProblem:
        return cls(AlarmCode.UNSERVED.value if code in OUTAGES else code, subject)

    def __str__(self) -> str:
        return f"{self.code} of {self.subject}" if self.subject else self.code


@dataclass
class Occurrence:
    """An unbroken series of samples in which one run of a node has had a problem.

    :ivar origin: since when some node has had it, without a break except for a restart.
    :ivar began: the time of the first sample.
    :ivar seen: the time of the last one.
    """

    problem: CriticalProblem
    origin: float
    began: float
    seen: float


class HealthHistory:
    """The critical problems of one machine.

    :ivar present: those of the last sample.
    """

    def __init__(self, machine: Machine) -> None:
        self.present: dict[CriticalProblem, Occurrence] = {}
        self._machine = machine
        self._health: HealthSample | None = None
        self._run: Beliefs | None = None
        self._interrupted: list[Occurrence] = []  # by the end of the previous run
        self._has_stopped_cleanly = machine.started_at in (-math.inf, machine.world.now)
        self._disks_lost = machine.disks_lost
        self._awaits_quorum_until = -math.inf
        self.process_changed()

    def process_changed(self) -> None:
        """Note the start or the end of a run."""
        machine = self._machine
        if machine.node is None and self._run is not None:
            self._interrupted = list(self.present.values())
            self.present = {}
            self._has_stopped_cleanly = machine.shutdown_time is not None
            if not self._run.has_stopped_for_restart:
                self._awaits_quorum_until = -math.inf
            self._run = None
        elif machine.node is not None and self._run is None:
            self._run = machine.beliefs
            if self._has_stopped_cleanly or machine.disks_lost > self._disks_lost:
                self._awaits_quorum_until = machine.started_at + QUORUM_WAIT
            self._disks_lost = machine.disks_lost

    def sample(self, ongoing: Iterable[Occurrence]) -> list[Occurrence]:
        """Update `present`, and return the occurrences that begin.

        :param ongoing: those of the previous sample, on all machines.
        """
        now = self._machine.world.now
        is_starting = now < self._machine.started_at + STARTUP
        earlier = [*ongoing, *(self._interrupted if is_starting else ())]
        before = self.present
        self.present = {}
        for problem in self._problems():
            origin = min(
                (known.origin for known in earlier if known.problem == problem), default=now
            )
            self.present[problem] = before.get(problem) or Occurrence(problem, origin, now, now)
            self.present[problem].seen = now
        return [self.present[problem] for problem in self.present if problem not in before]

    def outages(self) -> list[str]:
        """Return the data points that the `present` problems count as not served."""
        systems = [subject for code, subject in self.present if code == AlarmCode.UNSERVED]
        return self._health.outages(systems) if self._health else []

    def _problems(self) -> list[CriticalProblem]:
        machine = self._machine
        if not machine.running or machine.is_exiting or machine.config.alert is None:
            return []
        if machine.beliefs.has_quorum:
            self._awaits_quorum_until = -math.inf
        awaited = WITHOUT_QUORUM if machine.world.now < self._awaits_quorum_until else ()
        self._health = machine.beliefs.health()
        found = self._health.critical_problems(AlarmCode.SERVICE_DOUBTFUL)  # as alerts judge it
        return [CriticalProblem.of(code, subject) for code, subject in found if code not in awaited]
