"""One node's complete membership stack in memory, and a peer that sends it arbitrary packets."""

from __future__ import annotations

import enum
import random
import sys
from collections.abc import Iterator, Mapping
from typing import Any

from twisted.internet.testing import FakeDatagramTransport, MemoryReactorClock

from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import Datagram, decode_datagram, encode
from flip.cluster.wire.seal import Seal, Transport
from flip.config import Config

KEY = bytes(32)
BIRTH = 1_000_000
ME, PEER = "a", "b"


class Node:
    """A running node on virtual time; `sent` holds the packets that it wrote to its socket."""

    def __init__(self, config: Config) -> None:
        self.reactor = MemoryReactorClock()
        self.reactor.advance(1000)
        rng = random.Random(1)
        self.seal = Seal((KEY,), config.id, 1, config.servers)
        self.membership = Membership(
            config, self.reactor, rng, self.seal, birth=BIRTH, boot=1, raised=lambda _: None
        )
        self.transport = FakeDatagramTransport()
        self.protocol = self.membership.protocol
        self.roster = self.membership.roster
        self.protocol.makeConnection(self.transport)
        self.membership.startService()

    @property
    def sent(self) -> list[tuple[bytes, tuple[str, int]]]:
        written: list[tuple[bytes, tuple[str, int]]] = self.transport.written
        return written

    def stop(self) -> None:
        """Cancel all timers."""
        self.membership.stopService()

    def footprint(self) -> int:
        """Estimate the node's memory use in bytes, including its pending timers."""
        timers = sum(call.active() for call in self.reactor.getDelayedCalls())
        return timers * 1000 + sum(sys.getsizeof(one) for one in reachable(self.membership))


class Member:
    """One run of a peer, reduced to its encryption; it has the cluster key by default."""

    def __init__(self, node: Node, id: str = PEER, boot: int = 2, key: bytes = KEY) -> None:
        self.id = id
        self.boot = boot
        self.seal = Seal((key,), id, boot, {*(member.id for member in node.roster), id})
        self._node = node

    def send(self, payload: bytes) -> None:
        """Send an authentic datagram with an arbitrary payload."""
        packet = self.seal.seal(payload, Transport.UDP)
        self._node.protocol.datagramReceived(packet, ("10.0.0.9", 999))

    def send_message(self, message: Datagram) -> None:
        """Send an authentic datagram that contains a message."""
        self.send(encode(message))

    def receive(self) -> list[Datagram]:
        """Decrypt and return the messages that the node has sent since the last call."""
        opened = [
            decode_datagram(self.seal.unseal(packet, Transport.UDP).payload)
            for packet, _ in self._node.sent
        ]
        self._node.sent.clear()
        return opened


def reachable(root: Any) -> Iterator[Any]:
    """Yield every flip object, container and string that is reachable from `root`."""
    seen: set[int] = set()
    waiting = [root]
    while waiting:
        one = waiting.pop()
        if id(one) in seen:
            continue
        seen.add(id(one))
        if isinstance(one, Mapping):
            waiting += [*one.keys(), *one.values()]
        elif isinstance(one, list | tuple | set | frozenset):
            waiting += one
        elif hasattr(one, "popleft"):
            waiting += list(one)
        elif isinstance(one, enum.Enum):
            continue
        elif type(one).__module__.startswith("flip."):
            names = [*getattr(one, "__dict__", ()), *getattr(one, "__struct_fields__", ())]
            names += getattr(one, "__slots__", ())
            waiting += [getattr(one, name) for name in names if hasattr(one, name)]
        elif not isinstance(one, str | bytes | int):
            continue
        yield one
