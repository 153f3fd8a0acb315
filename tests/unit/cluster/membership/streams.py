"""Sealed frames, and an in-memory transport for them."""

import struct

from twisted.internet.error import ConnectionDone
from twisted.internet.protocol import Protocol
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure

from flip.cluster.wire.seal import Seal

MEMBERS = ("a", "b", "c")
KEY = bytes(32)


def seal(sender: str, boot: int = 1, key: bytes = KEY) -> Seal:
    """Return a member's `Seal`."""
    return Seal((key,), sender, boot, MEMBERS)


def framed(packet: bytes) -> bytes:
    """Prefix a packet with its length, as on TCP."""
    return struct.pack(">I", len(packet)) + packet


class Wire(StringTransport):
    """An in-memory transport that notifies its protocol when the connection is lost."""

    aborting = False
    protocol: Protocol | None = None

    def abortConnection(self) -> None:
        self.aborting = True
        self.lose()

    def lose(self, reason: Exception | None = None) -> None:
        """End the connection."""
        protocol, self.protocol = self.protocol, None
        if protocol is not None:
            protocol.connectionLost(Failure(reason or ConnectionDone()))
