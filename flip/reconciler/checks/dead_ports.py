"""Notices at once that the service behind a local port has crashed permanently, or was stopped.

The kernel names the control group of the port's listener, and systemd names that group's unit. A
signal that the unit has failed only prompts a query, and the query only prompts a connection. If
that is refused, the port counts as dead. If any step lacks its answer, the periodic probes decide
alone.

A stop takes the same steps. Its query waits for `STOP_GRACE`, so that a script can start the
service again, and is repeated while a slow stop keeps the port open.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Coroutine
from typing import Any

from twisted.internet import error
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.config.sections.checks import Port
from flip.errors import CheckFailed
from flip.kernel.listeners import group_path, listener_group
from flip.reconciler.checks.prober import DeadPortObserver, PortDeath
from flip.reconciler.checks.tcp import endpoint, quiet
from flip.units.findings import CrashObserver, CrashSource, StopObserver
lazy from flip.units.query import BusUnitQuery

LOOK_INTERVAL = 2.0  # seconds between lookups of the listeners, which another unit may take over
RENEW_INTERVAL = 30.0  # seconds between attempts to restore what has failed on the bus
ABSENCE = 10.0  # seconds without a listener after which a port no longer belongs to its unit
STOP_GRACE = 0.1  # seconds before each query about a stop
STOP_QUERIES = 100  # for one stop; the periodic probes notice a port that closes even later
LOCALHOST = ("127.0.0.1", "::1")

_log = Logger()


class DeadPorts:
    """The `DeadPortSource` of a real host.

    :param query: returns the connection for queries. Like `failures`, it is called only once a
        listener seems to belong to a service, so a host without systemd loads no D-Bus library.
    :param failures: makes the listener for units that become failed, or that a job deactivates.
    """

    def __init__(
        self,
        reactor: Any,
        in_thread: Callable[..., Deferred[Any]],
        query: Callable[[], BusUnitQuery],
        failures: Callable[[CrashObserver, StopObserver], CrashSource],
        died: DeadPortObserver,
    ) -> None:
        self._reactor = reactor
        self._in_thread = in_thread
        self._query = query
        self._make_signals = failures
        self._died = died
        self._timers = Timers(reactor)
        self._signals: CrashSource | None = None
        self._ports: Collection[Port] = ()
        self._stops: Collection[Port] = ()
        self._groups: dict[Port, int] = {}  # of the latest listener that was looked up
        self._units: dict[Port, str] = {}

    def watch(self, ports: Collection[Port], stops: Collection[Port] = ()) -> None:
        """Set the ports to report, and those of them to report after a stop too; none to stop."""
        self._ports = ports
        self._stops = stops
        self._groups = {port: group for port, group in self._groups.items() if port in ports}
        self._units = {port: unit for port, unit in self._units.items() if port in ports}
        self._subscribe()
        if ports:
            self._timers.start(0, self._look)
        else:
            self._timers.clear()

    def _look(self) -> None:
        self._timers.start(LOOK_INTERVAL, self._look)
        for port in self._ports:
            hosts = LOCALHOST if port.host.lower() == "localhost" else (port.host,)
            group = next(filter(None, (listener_group(host, port.number) for host in hosts)), None)
            if group is None:
                self._timers.ensure(ABSENCE, self._forget, port)
                continue
            self._timers.cancel(self._forget, port)
            if group != self._groups.get(port):
                self._groups[port] = group
                _run(self._find_unit(port, group))

    async def _find_unit(self, port: Port, group: int) -> None:
        path = await self._in_thread(group_path, group)
        may_be_service = path is not None and ".service" in path
        unit = await self._query().unit_of(path) if may_be_service else None
        if self._groups.get(port) != group:  # the listener or the configuration has changed
            return
        if unit is not None and unit.endswith(".service"):
            self._remember(port, unit)
        elif self._units.pop(port, None):
            self._subscribe()
        if may_be_service and unit is None:  # systemd has not answered
            self._timers.start(RENEW_INTERVAL, self._ask_again, port)

    def _ask_again(self, port: Port) -> None:
        self._groups.pop(port, None)

    def _forget(self, port: Port) -> None:
        self._groups.pop(port, None)
        if self._units.pop(port, None):
            self._subscribe()

    def _remember(self, port: Port, unit: str) -> None:
        if self._units.get(port) != unit:
            _log.info("port {port} belongs to {unit}", port=port.number, unit=unit)
            self._units[port] = unit
            self._subscribe()

    def _subscribe(self) -> None:
        if self._units:
            self._signals = self._signals or self._make_signals(self._failed, self._stopping)
            self._timers.start(RENEW_INTERVAL, self._subscribe)
        if self._signals is not None:
            self._signals.watch({*self._units.values()})

    def _failed(self, unit: str, signalled_result: str) -> None:
        self._query().crash_of(unit).addCallback(self._answered, unit).addErrback(_unexpected)

    def _answered(self, result: str | None, unit: str) -> None:
        if result is None:
            return
        for port in self._ports_of(unit):
            _run(self._confirm_crash(port, f"{unit} has crashed ({result})"))

    async def _confirm_crash(self, port: Port, cause: str) -> None:
        if await self._refuses(port) and port in self._ports:
            self._died(PortDeath(port, _describe(port, cause)))

    def _stopping(self, unit: str) -> None:
        for port in self._ports_of(unit):
            self._await_stop(port, unit, STOP_QUERIES)

    def _await_stop(self, port: Port, unit: str, queries_left: int) -> None:
        if queries_left and port in self._stops:
            self._timers.start(STOP_GRACE, self._ask_about_stop, port, unit, queries_left - 1)

    def _ask_about_stop(self, port: Port, unit: str, queries_left: int) -> None:
        _run(self._confirm_stop(port, unit, queries_left))

    async def _confirm_stop(self, port: Port, unit: str, queries_left: int) -> None:
        if not await self._query().is_stopped(unit):
            return
        if not await self._refuses(port):
            self._await_stop(port, unit, queries_left)
        elif port in self._stops:
            self._died(PortDeath(port, _describe(port, f"{unit} was stopped"), is_stop=True))

    def _ports_of(self, unit: str) -> list[Port]:
        return [port for port, owner in self._units.items() if owner == unit]

    async def _refuses(self, port: Port) -> bool:
        try:
            await endpoint(self._reactor, *port).connect(quiet(Factory.forProtocol(_HangUp)))
        except (error.ConnectError, CheckFailed) as failure:
            return isinstance(failure, error.ConnectionRefusedError)
        return False


class _HangUp(Protocol):
    """Closes a connection that a surviving process has accepted."""

    transport: Any

    def connectionMade(self) -> None:
        self.transport.loseConnection()


def _describe(port: Port, cause: str) -> str:
    return f"{cause}, and port {port.number} refuses connections"


def _run(steps: Coroutine[Deferred[Any], Any, None]) -> None:
    Deferred.fromCoroutine(steps).addErrback(_unexpected)


def _unexpected(failure: Failure) -> None:
    _log.failure("unexpected error watching the service behind a port", failure)
