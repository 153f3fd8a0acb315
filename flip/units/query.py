"""Asks systemd over D-Bus which units are active, without a process and without blocking."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from jeepney import Header, HeaderFields, Message, MessageType, new_method_call
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ClientCreator
from twisted.python.failure import Failure

from flip.base.timers import Timers
from flip.hooks.units import ACTIVE_STATES
from flip.units.bus import SYSTEMD, BusConnection

TIMEOUT = 25.0  # seconds; as long as systemctl waits
_ACTIVE_STATE = 3  # its index in a row of ListUnitsByNames; see org.freedesktop.systemd1(5)


class BusUnitQuery:
    """Makes the queries of all systems over one connection, which it restores when necessary.

    :param socket: the path of the system bus.
    """

    def __init__(self, reactor: Any, socket: str) -> None:
        self._reactor = reactor
        self._socket = socket
        self._timers = Timers(reactor)
        self._connection: BusConnection | None = None
        # By serial number. Each fires with the `ActiveState` of every unit, or with none.
        self._pending: dict[int, Deferred[list[str]]] = {}

    def active(self, names: Sequence[str]) -> Deferred[frozenset[str]]:
        """Return those of the units that are active; none if systemd cannot be asked."""
        connection = self._connection or self._connect()
        call = new_method_call(SYSTEMD, "ListUnitsByNames", "as", (list(names),))
        serial = connection.send(call)
        states = Deferred[list[str]]()
        self._pending[serial] = states
        self._timers.start(TIMEOUT, self._finish, serial)
        return states.addCallback(_select_active, names)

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
            (rows,) = Message.from_buffer(message).body
            self._finish(serial, [row[_ACTIVE_STATE] for row in rows])
        elif header.message_type is MessageType.error:
            self._finish(serial)

    def _lost(self, reason: Failure) -> None:
        unanswered = self._pending
        self._pending = {}
        self._connection = None
        self._timers.clear()
        for states in unanswered.values():
            states.callback([])

    def _finish(self, serial: int, states: Sequence[str] = ()) -> None:
        self._timers.cancel(self._finish, serial)
        self._pending.pop(serial).callback(list(states))


def _select_active(states: list[str], names: Sequence[str]) -> frozenset[str]:
    """Match states to names by position, because systemd replaces an alias with the real name."""
    if len(states) != len(names):  # there is no answer, or systemd has skipped a name
        return frozenset()
    pairs = zip(names, states, strict=True)
    return frozenset(name for name, state in pairs if state in ACTIVE_STATES)
