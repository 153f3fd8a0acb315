"""Listens to systemd for services that it restarts after a failure.

A query cannot find these: systemd clears `Result` and the exit status with the next start, by
default after 100 ms, and `NRestarts` also counts clean exits. flip's user may not read the journal.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Collection, Mapping
from typing import Any
from urllib.parse import unquote

from jeepney import (
    DBusAddress,
    Header,
    HeaderFields,
    Message,
    MessageFlag,
    MessageType,
    message_bus,
    new_method_call,
)
from jeepney.low_level import calc_msg_size
from twisted.internet.endpoints import UNIXClientEndpoint, connectProtocol
from twisted.internet.protocol import connectionDone
from twisted.protocols.basic import LineReceiver
from twisted.python.failure import Failure

from flip.log import Logger
from flip.units.findings import CrashObserver
from flip.units.systemd import MANAGER

SYSTEM_SOCKET = "/run/dbus/system_bus_socket"
# The bus takes the user from the socket, so the login needs no reply before the first call.
LOGIN = b"\0AUTH EXTERNAL\r\nDATA\r\nBEGIN\r\n"
FIXED_HEADER = 16  # the bytes of a message that give its length
_BUS_NAME, _OBJECT_PATH = MANAGER
SYSTEMD = DBusAddress(_OBJECT_PATH, bus_name=_BUS_NAME, interface=f"{_BUS_NAME}.Manager")
UNITS = f"{SYSTEMD.object_path}/unit"
MATCH = (
    f"type='signal',sender='{SYSTEMD.bus_name}',path_namespace='{UNITS}',"
    "interface='org.freedesktop.DBus.Properties',member='PropertiesChanged'"
)

_log = Logger()


def system_socket(environ: Mapping[str, str]) -> str:
    """Return the path of the system bus."""
    address = environ.get("DBUS_SYSTEM_BUS_ADDRESS", "").partition(";")[0]
    for option in address.removeprefix("unix:").split(","):
        if option.startswith("path="):
            return unquote(option.removeprefix("path="))
    return SYSTEM_SOCKET


class CrashListener:
    """The `CrashSource` of a real host.

    :param socket: the path of the system bus.
    """

    def __init__(self, reactor: Any, socket: str, crashed: CrashObserver) -> None:
        self._endpoint = UNIXClientEndpoint(reactor, socket)
        self._crashed = crashed
        self._connection: _Subscription | None = None
        # The watched services, each with its properties as last signalled.
        self._properties: dict[str, dict[str, Any]] = {}
        self._warned = False

    def watch(self, services: Collection[str]) -> None:
        """Report the crashes of these services, and restore a lost connection or subscription."""
        self._properties = {name: self._properties.get(name, {}) for name in services}
        if not services:
            if self._connection is not None:
                self._connection.close()  # `_lost` follows, and does not warn
        elif self._connection is None:
            self._connection = _Subscription(self._received, self._lost)
            connectProtocol(self._endpoint, self._connection).addErrback(self._lost)
        else:
            self._connection.subscribe()  # in case systemd has forgotten the subscriber

    def _lost(self, reason: Failure) -> None:
        """Warn once, and forget the connection; the next call of `watch` connects again."""
        self._connection = None
        was_needed = bool(self._properties)
        if was_needed and not self._warned:
            self._warned = True
            _log.warn(
                "no connection to D-Bus ({reason}); until it is restored, the crash of a unit with"
                " Restart= may not count towards a quarantine; check dbus.service",
                reason=reason.getErrorMessage(),
            )
        self._properties = {}  # signals will be missed, so these values go stale

    def _received(self, path: str, signal: bytes) -> None:
        """Handle a change. systemd signals a service's `Result` just before its `SubState`."""
        self._warned = False
        name = _unit_name(path)
        properties = self._properties.get(name)
        if properties is None:
            return
        _interface, changed, _invalidated = Message.from_buffer(signal).body
        previous_state = properties.get("SubState")
        properties.update({key: value for key, (_signature, value) in changed.items()})
        state = properties.get("SubState")
        result = properties.get("Result", "success")
        restart_began = state == "auto-restart" and state != previous_state
        if restart_began and result != "success":
            self._crashed(name, result)


def _unit_name(path: str) -> str:
    """Return the name of the unit at a D-Bus object path, in which ``_2e`` stands for a dot."""
    escaped = path.removeprefix(f"{UNITS}/")
    return re.sub(r"_([0-9a-f]{2})", lambda match: chr(int(match[1], 16)), escaped)


class _Subscription(LineReceiver):
    """A connection to the bus that receives the changes of all units.

    :param received: gets each signal with its object path. It is still encoded, because a reload of
        systemd signals every unit, and decoding all of those would delay gossip.
    """

    def __init__(
        self, received: Callable[[str, bytes], None], lost: Callable[[Failure], None]
    ) -> None:
        self._received = received
        self._lost = lost
        self._serials = itertools.count(1)
        self._incoming = bytearray()
        self._closed = False

    def subscribe(self) -> None:
        """Ask systemd for signals, which it sends only while it knows of a subscriber."""
        self._call(new_method_call(SYSTEMD, "Subscribe"))

    def close(self) -> None:
        """Disconnect, now or as soon as the connection is made."""
        self._closed = True
        if self.transport is not None:
            self.transport.loseConnection()

    def connectionMade(self) -> None:
        if self._closed:
            self.close()
            return
        self._write(LOGIN)
        self._call(message_bus.Hello())
        self._call(message_bus.AddMatch(MATCH))
        self.subscribe()

    def lineReceived(self, line: bytes) -> None:
        """Handle a reply to `LOGIN`: binary messages follow "OK", and "DATA" precedes it."""
        if line.startswith(b"OK "):
            self.setRawMode()
        elif not line.startswith(b"DATA"):  # the login was refused
            self.close()

    def rawDataReceived(self, data: bytes) -> None:
        self._incoming += data
        while len(self._incoming) >= FIXED_HEADER:
            length = calc_msg_size(bytes(self._incoming[:FIXED_HEADER]))
            if len(self._incoming) < length:
                return
            message = bytes(self._incoming[:length])
            del self._incoming[:length]
            header, _ = Header.from_buffer(message)
            # Only a broadcast has passed the match rule. Any local user can send other signals.
            is_broadcast = HeaderFields.destination not in header.fields
            if header.message_type is MessageType.signal and is_broadcast:
                self._received(header.fields[HeaderFields.path], message)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._lost(reason)

    def _call(self, call: Message) -> None:
        call.header.flags |= MessageFlag.no_reply_expected
        self._write(call.serialise(next(self._serials)))

    def _write(self, data: bytes) -> None:
        if self.transport is not None:
            self.transport.write(data)
