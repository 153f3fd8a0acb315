"""A connection to the D-Bus system bus, on which systemd answers calls and sends signals."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping
from urllib.parse import unquote

from jeepney import DBusAddress, Header, Message, message_bus
from jeepney.low_level import calc_msg_size
from twisted.internet.protocol import connectionDone
from twisted.protocols.basic import LineReceiver
from twisted.python.failure import Failure

from flip.units.systemd import MANAGER

SYSTEM_SOCKET = "/run/dbus/system_bus_socket"
# The bus takes the user from the socket, so the login needs no reply before the first call.
LOGIN = b"\0AUTH EXTERNAL\r\nDATA\r\nBEGIN\r\n"
FIXED_HEADER = 16  # the bytes of a message that give its length
_BUS_NAME, _OBJECT_PATH = MANAGER
SYSTEMD = DBusAddress(_OBJECT_PATH, bus_name=_BUS_NAME, interface=f"{_BUS_NAME}.Manager")


def system_socket(environ: Mapping[str, str]) -> str:
    """Return the path of the system bus."""
    address = environ.get("DBUS_SYSTEM_BUS_ADDRESS", "").partition(";")[0]
    for option in address.removeprefix("unix:").split(","):
        if option.startswith("path="):
            return unquote(option.removeprefix("path="))
    return SYSTEM_SOCKET


class BusConnection(LineReceiver):
    """Logs in, and exchanges messages. `send` and `close` also work before it is connected.

    :param received: gets the header and the bytes of each message, because decoding is slow.
    :param lost: called when the connection has ended.
    """

    def __init__(
        self, received: Callable[[Header, bytes], None], lost: Callable[[Failure], None]
    ) -> None:
        self._received = received
        self._lost = lost
        self._serials = itertools.count(1)
        self._unsent = bytearray(LOGIN)  # until the connection is made
        self._incoming = bytearray()
        self._closed = False
        self.send(message_bus.Hello())

    def send(self, message: Message) -> int:
        """Send a message, and return the serial number to which a reply refers."""
        serial = next(self._serials)
        data = message.serialise(serial)
        if self.transport is None:
            self._unsent += data
        else:
            self.transport.write(data)
        return serial

    def close(self) -> None:
        """Disconnect, now or as soon as the connection is made."""
        self._closed = True
        if self.transport is not None:
            self.transport.loseConnection()

    def connectionMade(self) -> None:
        if self._closed:
            self.close()
        elif self.transport is not None:
            self.transport.write(bytes(self._unsent))
            self._unsent.clear()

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
            self._received(header, message)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._lost(reason)
