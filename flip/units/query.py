"""Asks systemd over D-Bus about units, without a process and without blocking."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from jeepney import DBusAddress, Header, HeaderFields, Message, MessageType, new_method_call
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ClientCreator
from twisted.python.failure import Failure

from flip.base.timers import Timers
from flip.hooks.units import ACTIVE_STATES
from flip.units.bus import SYSTEMD, BusConnection
from flip.units.endings import has_stayed_stopped, lasting_crash
from flip.units.object_paths import unit_name, unit_path

TIMEOUT = 25.0  # seconds; as long as systemctl waits
_ACTIVE_STATE = 3  # its index in a row of ListUnitsByNames; see org.freedesktop.systemd1(5)
_JOB_TYPE = 8  # empty without a job
_ALL_INTERFACES = ""


class BusUnitQuery:
    """Makes the queries of all systems over one connection, which it restores when necessary.

    :param socket: the path of the system bus.
    """

    def __init__(self, reactor: Any, socket: str) -> None:
        self._reactor = reactor
        self._socket = socket
        self._timers = Timers(reactor)
        self._connection: BusConnection | None = None
        # By serial number. Each fires with the reply's only value, or with None if there is none.
        self._pending: dict[int, Deferred[Any]] = {}

    def active(self, names: Sequence[str]) -> Deferred[frozenset[str]]:
        """Return those of the units that are active; none if systemd cannot be asked."""
        call = new_method_call(SYSTEMD, "ListUnitsByNames", "as", (list(names),))
        return self._ask(call).addCallback(_select_active, names)

    def unit_of(self, group: str) -> Deferred[str | None]:
        """Return the unit that has the control group at this path; None if systemd does not say."""
        call = new_method_call(SYSTEMD, "GetUnitByControlGroup", "s", (group,))
        return self._ask(call).addCallback(lambda path: path and unit_name(path))

    def crash_of(self, name: str) -> Deferred[str | None]:
        """Return the `lasting_crash` of a service."""
        return self._properties_of(name).addCallback(lasting_crash)

    async def is_stopped(self, name: str) -> bool:
        """Return whether the job that has deactivated a service is a stop, which may still run.

        A restart keeps its job until the start has ended. Without an answer, the result is False.
        """
        rows = await self._ask(new_method_call(SYSTEMD, "ListUnitsByNames", "as", ([name],)))
        if not rows:
            return False
        job_type: str = rows[0][_JOB_TYPE]
        if job_type:
            return job_type == "stop"
        return has_stayed_stopped(await self._properties_of(name))

    def _properties_of(self, name: str) -> Deferred[dict[str, Any]]:
        unit = DBusAddress(unit_path(name), SYSTEMD.bus_name, "org.freedesktop.DBus.Properties")
        call = new_method_call(unit, "GetAll", "s", (_ALL_INTERFACES,))
        return self._ask(call).addCallback(_without_types)

    def _ask(self, call: Message) -> Deferred[Any]:
        connection = self._connection or self._connect()
        serial = connection.send(call)
        reply = self._pending[serial] = Deferred[Any]()
        self._timers.start(TIMEOUT, self._finish, serial)
        return reply

    def _connect(self) -> BusConnection:
        connection = BusConnection(self._received, self._lost)
        self._connection = connection
        # An endpoint would import the libraries for TLS. A failure arrives in a later iteration.
        creator = ClientCreator(self._reactor, lambda: connection)
        creator.connectUNIX(self._socket).addErrback(self._lost)
        return connection

    def _received(self, header: Header, message: bytes) -> None:
        """Handle a message. The bus delivers a reply only from the recipient of the call."""
        serial = header.fields.get(HeaderFields.reply_serial)
        if serial not in self._pending:
            return
        if header.message_type is MessageType.method_return:
            (value,) = Message.from_buffer(message).body
            self._finish(serial, value)
        elif header.message_type is MessageType.error:
            self._finish(serial)

    def _lost(self, reason: Failure) -> None:
        unanswered = self._pending
        self._pending = {}
        self._connection = None
        self._timers.clear()
        for reply in unanswered.values():
            reply.callback(None)

    def _finish(self, serial: int, value: Any = None) -> None:
        self._timers.cancel(self._finish, serial)
        self._pending.pop(serial).callback(value)


def _select_active(rows: Sequence[Sequence[Any]] | None, names: Sequence[str]) -> frozenset[str]:
    """Match rows to names by position, because systemd replaces an alias with the real name."""
    if rows is None or len(rows) != len(names):  # systemd may have skipped a name
        return frozenset()
    pairs = zip(names, rows, strict=True)
    return frozenset(name for name, row in pairs if row[_ACTIVE_STATE] in ACTIVE_STATES)


def _without_types(variants: Mapping[str, tuple[str, Any]] | None) -> dict[str, Any]:
    return {name: value for name, (_signature, value) in (variants or {}).items()}
