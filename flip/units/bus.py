"""The part of D-Bus that a listener needs: method calls with strings, and incoming signals.

systemd's own programs offer no signals to an unprivileged user: `busctl monitor` requires root.
"""

from __future__ import annotations

import enum
import struct
from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import unquote

SYSTEM_SOCKET = "/run/dbus/system_bus_socket"
# The bus takes the user from the socket, so the login needs no reply before the first call.
LOGIN = b"\0AUTH EXTERNAL\r\nDATA\r\nBEGIN\r\n"
METHOD_CALL, SIGNAL = 1, 4  # message types
NO_REPLY = 1  # a message flag
VERSION = 1
FIXED_HEADER = 16  # bytes, up to and including the length of the header's fields
NUMBERS = dict(zip("ybnqiuxtdh", "BIhHiIqQdI", strict=True))  # the `struct` format of each type


class Field(enum.IntEnum):
    """The fields of a message's header."""

    PATH = 1
    INTERFACE = 2
    MEMBER = 3
    DESTINATION = 6
    SIGNATURE = 8


class BusObject(NamedTuple):
    """The recipient of a method call."""

    destination: str
    path: str
    interface: str


BUS = BusObject("org.freedesktop.DBus", "/org/freedesktop/DBus", "org.freedesktop.DBus")


def system_socket(environ: Mapping[str, str]) -> str:
    """Return the path of the system bus."""
    address = environ.get("DBUS_SYSTEM_BUS_ADDRESS", "").partition(";")[0]
    for option in address.removeprefix("unix:").split(","):
        if option.startswith("path="):
            return unquote(option.removeprefix("path="))
    return SYSTEM_SOCKET


def method_call(serial: int, recipient: BusObject, method: str, *arguments: str) -> bytes:
    """Encode a call that expects no reply."""
    body = b""
    for argument in arguments:
        body = _padded(body, 4) + _text("s", argument)
    fields = b""
    for field, kind, value in (
        (Field.PATH, "o", recipient.path),
        (Field.INTERFACE, "s", recipient.interface),
        (Field.MEMBER, "s", method),
        (Field.DESTINATION, "s", recipient.destination),
        (Field.SIGNATURE, "g", "s" * len(arguments)),
    ):
        fields = _padded(fields, 8) + bytes([field]) + _text("g", kind) + _text(kind, value)
    start = struct.pack(
        "<cBBBIII", b"l", METHOD_CALL, NO_REPLY, VERSION, len(body), serial, len(fields)
    )
    return _padded(start + fields, 8) + body


def _text(kind: str, value: str) -> bytes:
    encoded = value.encode()
    return struct.pack("<B" if kind == "g" else "<I", len(encoded)) + encoded + b"\0"


def _padded(data: bytes, boundary: int) -> bytes:
    return data + bytes(-len(data) % boundary)


def message_length(data: bytes | bytearray) -> int:
    """Return how many bytes the first message has, or at least has if its header is incomplete."""
    if len(data) < FIXED_HEADER:
        return FIXED_HEADER
    body, _serial, fields = struct.unpack_from(f"{_byte_order(data)}III", data, 4)
    return int(FIXED_HEADER + fields + -fields % 8 + body)


def _byte_order(data: bytes | bytearray) -> str:
    return "<" if data.startswith(b"l") else ">"


class BusMessage:
    """A complete message, which the bus has validated. Its arguments are decoded on demand."""

    def __init__(self, data: bytes) -> None:
        decoder = _Decoder(data, FIXED_HEADER - 4)
        self.fields: dict[int, Any] = dict(decoder.read("a(yv)"))
        decoder.align(8)
        self._data = data
        self._body_offset = decoder.offset

    @property
    def is_broadcast(self) -> bool:
        """True for a signal that has passed a match rule. Any local user can send other ones."""
        return self._data[1] == SIGNAL and Field.DESTINATION not in self.fields

    def arguments(self) -> list[Any]:
        """Decode the body. Arrays and structures become lists, and a dictionary a list of pairs."""
        decoder = _Decoder(self._data, self._body_offset)
        return [decoder.read(kind) for kind in _types(self.fields.get(Field.SIGNATURE, ""))]


class _Decoder:
    def __init__(self, data: bytes, offset: int) -> None:
        self.offset = offset
        self._data = data
        self._order = _byte_order(data)

    def align(self, boundary: int) -> None:
        self.offset += -self.offset % boundary

    def read(self, kind: str) -> Any:
        """Decode a value of one complete type."""
        if kind in NUMBERS:
            layout = struct.Struct(self._order + NUMBERS[kind])
            self.align(layout.size)
            return layout.unpack(self._take(layout.size))[0]
        if kind in ("s", "o", "g"):
            length = self.read("y" if kind == "g" else "u")
            return self._take(length + 1)[:-1].decode()
        if kind == "v":
            return self.read(self.read("g"))
        if kind.startswith("a"):
            return self._read_array(kind[1:])
        self.align(8)
        return [self.read(member) for member in _types(kind[1:-1])]

    def _read_array(self, element: str) -> list[Any]:
        length = self.read("u")
        if element[0] in "xtd({":  # the length excludes this padding
            self.align(8)
        end = self.offset + length
        elements = []
        while self.offset < end:
            elements.append(self.read(element))
        return elements

    def _take(self, length: int) -> bytes:
        self.offset += length
        return self._data[self.offset - length : self.offset]


def _types(signature: str) -> list[str]:
    """Split a signature into complete types."""
    types = []
    current = ""
    depth = 0
    for code in signature:
        current += code
        if code in "({":
            depth += 1
        elif code in ")}":
            depth -= 1
        if depth == 0 and code != "a":
            types.append(current)
            current = ""
    return types
