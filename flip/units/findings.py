"""What a node learns about its host's units: the result of a survey, and crashes."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple, Protocol

from flip.base.abbreviation import few
from flip.base.raised_alarm import with_remedy
from flip.base.unit_names import instance
from flip.config import System
from flip.hooks.guarded_mounts import EVICTOR, evictor_of, gate_of

_NAMED = 32  # units that the command in a remedy lists


class UnitFault(NamedTuple):
    """A reason why a host cannot run a unit.

    :ivar absent: whether the unit is missing, masked or invalid, for any user.
    """

    message: str
    remedy: str
    absent: bool = False

    def __str__(self) -> str:
        return with_remedy(self.message, self.remedy)


class RestartingUnit(NamedTuple):
    """A service that systemd restarts by itself.

    :ivar id: its real name; the configuration may list an alias.
    :ivar restarts: the automatic ones since its last start by a command.
    """

    id: str
    restarts: int
    active: bool


class CrashSource(Protocol):
    """Tells a `CrashObserver` when a service has failed."""

    def watch(self, services: Collection[str]) -> None:
        """Set the services to report. Call this periodically, and with none to stop."""


CrashObserver = Callable[[str, str], None]  # receives a service's real name and its `Result`
StopObserver = Callable[[str], None]  # receives the real name of a service that a job deactivates
CrashSourceFactory = Callable[[CrashObserver], CrashSource]


class Survey(NamedTuple):
    """The units of some systems on one host.

    :ivar faults: by unit, as the configuration names it.
    :ivar running: the units, instances and gates that have not stopped, and the evictors that have
        yet to run; None if systemd did not answer.
    :ivar restarting: the units and instances that have `Restart=`.
    :ivar unguarded: the mounts that the host is to guard, but does not.
    """

    faults: Mapping[str, UnitFault] = {}
    running: frozenset[str] | None = frozenset()
    restarting: Mapping[str, RestartingUnit] = {}
    unguarded: frozenset[str] = frozenset()

    def faults_of(self, system: System) -> list[UnitFault]:
        """Return the distinct faults of a system's units."""
        faults = (self.faults[unit] for unit in system.units if unit in self.faults)
        return list(dict.fromkeys(faults))

    def running_units(self, system: System, datum: str) -> list[str]:
        """Return what is known to run for a data point, in start order.

        An open gate stands in for its stopped mount, because any unit could then start that.
        Once the gate is closed too, the evictor does, because something may still hold the disk.
        """
        running = self.running or ()
        found = []
        for name in (instance(unit, datum) for unit in system.units):
            signs = (name, gate_of(name), evictor_of(name))
            found += [sign for sign in signs if sign in running][:1]
        return found

    def runs(self, system: System, datum: str) -> bool:
        """Return False if a unit of a data point is known to have stopped."""
        running = self.running
        return running is None or all(instance(unit, datum) in running for unit in system.units)


def name_strays(units: Sequence[str]) -> str:
    """Name a result of `Survey.running_units` in a message."""
    holder = "whatever still holds a disk"
    return few([*dict.fromkeys(holder if name.startswith(EVICTOR) else name for name in units)])


def stray_remedy(units: Sequence[str]) -> str:
    """Return the command that ends a result of `Survey.running_units`, or begins to."""
    evictors = [name for name in units if name.startswith(EVICTOR)]
    others = [name for name in units if name not in evictors]
    # An evictor refuses to end a listed service, so the units come first.
    verb, names = ("stop", others) if others else ("start", evictors)
    return f"systemctl {verb} {shlex.join(reversed(names[:_NAMED]))}"
