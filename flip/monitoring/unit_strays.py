"""Reports stray units, and has the reconciler stop them.

A stray unit runs on this host although no node on this host claims its data point. It is stopped by
a cleanup, like the leftovers of a previous run (R4); `Situations.may_stop_stray` says when. Each
stop follows a survey that has raised the alarm, so a unit that keeps coming back keeps raising it.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence

from twisted.internet.defer import Deferred

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import Alarm
from flip.base.unit_names import instance
from flip.config import ConfigSource, System
from flip.errors import SystemdUnavailable
from flip.reconciler.reconciler import Reconciler
from flip.units.findings import Survey, name_strays, stray_remedy

# Takes names of units; see `HostAccess.stopped_with`.
DependentsQuery = Callable[[Sequence[str]], Deferred[Mapping[str, frozenset[str]]]]

_log = Logger()


class UnitStrays:
    """The strays of one node's systems.

    :param is_local: returns whether this host has an IP address.
    :ivar confirmed: by system, the strays that two surveys in a row have found, in start order.
    """

    def __init__(
        self,
        config: ConfigSource,
        reconciler: Reconciler,
        dependents: DependentsQuery,
        is_local: Callable[[str], bool],
    ) -> None:
        self.confirmed: dict[str, list[str]] = {}
        self._config = config
        self._reconciler = reconciler
        self._dependents = dependents
        self._is_local = is_local
        self._suspects: set[str] = set()  # the strays of the last survey, before confirmation
        self._stopping: set[str] = set()  # the systems in which the last survey began a stop
        self._needed_by: dict[str, list[str]] = {}  # by system: served units that need its strays
        self._asking = False  # a query of the dependents is in progress
        self._stopped = False

    def resume(self, confirmed: dict[str, list[str]]) -> None:
        """Keep the previous run's strays until the first survey has ended."""
        self.confirmed = confirmed
        self._suspects = {unit for units in confirmed.values() for unit in units}

    def stop(self) -> None:
        """Ignore the answer to a pending query."""
        self._stopped = True

    def alarm(self, system: System) -> Alarm | None:
        """Return the alarm about a system's strays, if it has any."""
        name = system.name
        strays = self.confirmed.get(name)
        if not strays:
            return None
        fault = f"although {name} is disabled" if system.disabled else "which is not its owner"
        message = f"{name}: {name_strays(strays)} runs on this host, {fault}"
        if name in self._needed_by:
            message += f"; flip does not stop it, because {few(self._needed_by[name])} needs it"
            action = "Remove that dependency, or list these units in the same system"
        elif name in self._stopping:
            message += "; flip is stopping it"
            action = f"Find and disable what starts it: journalctl -u {shlex.quote(strays[-1])}"
        else:
            action = f"Run as root: {stray_remedy(strays)}"
        return Alarm(AlarmCode.UNIT_STRAY, message, name, action)

    def data(self, system: System) -> Iterator[str]:
        """Yield the data points of a system that have a stray."""
        if strays := frozenset(self.confirmed.get(system.name, ())):
            running = Survey(running=strays)
            yield from (datum for datum in system.data if running.running_units(system, datum))

    def surveyed(self, systems: Sequence[System], survey: Survey) -> None:
        """Update the strays, and stop those that are confirmed.

        One survey is not enough, because a release may have ended since systemd answered.
        """
        unclaimed: dict[str, list[str]] = {}
        # A unit that a change has given to a different data point still has its former claim.
        if survey.running and not self._reconciler.holds_outdated:
            for system in systems:
                for datum in system.data:
                    running = survey.running_units(system, datum)
                    if running and not self._is_claimed_here(system.name, datum):
                        unclaimed.setdefault(system.name, []).extend(running)
        self.confirmed = {
            name: [unit for unit in units if unit in self._suspects]
            for name, units in unclaimed.items()
        }
        self._suspects = {unit for units in unclaimed.values() for unit in units}
        if not self._asking:
            stopping = Deferred.fromCoroutine(self._stop_confirmed(systems))
            stopping.addErrback(lambda failure: _log.failure("cannot stop stray units", failure))

    async def _stop_confirmed(self, systems: Sequence[System]) -> None:
        """Stop each stray, unless that would also stop a unit that this host serves."""
        points = [(system, datum) for system in systems for datum in self.data(system)]
        config = self._config.current
        stopped_with = await self._ask([unit for point in points for unit in _units(*point)])
        self._stopping = set()
        self._needed_by = {}
        if not stopped_with or self._stopped or self._config.current is not config:
            return  # the next survey tries again
        served = set(self._served_units(systems))
        for system, datum in points:
            units = _units(system, datum)
            affected = {dependent for unit in units for dependent in stopped_with[unit]}
            if needing := served.intersection(affected).difference(units):
                self._needed_by[system.name] = sorted(needing)
            elif self._reconciler.systems[system.name].stop_stray(datum):
                self._stopping.add(system.name)
                _log.warn(
                    "{system}: stopping the units of {datum} on this host, because a peer holds it",
                    system=system.name,
                    datum=datum,
                )

    async def _ask(self, units: Sequence[str]) -> Mapping[str, frozenset[str]]:
        """Return what would stop with each unit; nothing if systemd does not answer."""
        if not units:
            return {}
        self._asking = True
        try:
            return await self._dependents(units)
        except SystemdUnavailable as error:
            _log.warn("cannot stop stray units yet: {reason}", reason=error.details)
            return {}
        finally:
            self._asking = False

    def _served_units(self, systems: Sequence[System]) -> Iterator[str]:
        for system in systems:
            for datum in system.data:
                if self._is_claimed_here(system.name, datum):
                    yield from _units(system, datum)

    def _is_claimed_here(self, name: str, datum: str) -> bool:
        """Return whether this node, or a different one on this host, accounts for a data point."""
        reconciler = self._reconciler.systems.get(name)
        holding = None if reconciler is None else reconciler.holdings.get(datum)
        is_busy = holding is not None and holding.hook.is_running and not holding.stray
        if is_busy or (holding is not None and holding.phase is not None):
            return True
        servers = self._config.current.servers
        peers = self._reconciler.cluster_view.claimants(name, datum)
        return any(id in servers and self._is_local(servers[id].ip) for id in peers)


def _units(system: System, datum: str) -> list[str]:
    return [instance(unit, datum) for unit in system.units]
