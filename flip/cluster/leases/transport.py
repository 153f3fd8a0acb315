"""The transport for lease messages: UDP to peers, and a direct call to this node itself.

The first two fields of every message are the sender's incarnation and configuration digest. They
are 0 here, and the gossip protocol fills them in.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Any, Protocol

from flip.cluster.wire.messages import (
    INCARNATIONS,
    ClaimNumber,
    Datagram,
    GrantMessage,
    GrantQuery,
    GrantRelease,
    Numbered,
    encode,
)

LARGEST_NUMBER = ClaimNumber(INCARNATIONS - 1, INCARNATIONS - 1)
HEADERS = 40  # bytes that a message's real numbers and lengths need beyond zero placeholders


class LeaseChannel(Protocol):
    """The part of `GossipProtocol` that carries lease messages."""

    answers: dict[type[Datagram], Callable[[str, Any], None]]

    def grant(self, peer: str, message: GrantMessage, /) -> None:
        """Send a lease message of any type to a peer; this grants nothing by itself."""


class LeaseTransport:
    """Sends lease messages, and dispatches incoming ones to the handler for their type.

    :param room: the maximum size of a message, in bytes.
    """

    def __init__(self, me: str, protocol: LeaseChannel, room: int) -> None:
        self.me = me
        self._protocol = protocol
        self._room = room

    def switch(self, room: int) -> None:
        """Apply a new maximum message size, in bytes."""
        self._room = room

    def answer(self, kind: type[GrantMessage], answer: Callable[[str, Any], None]) -> None:
        """Register `answer` to be called with the sender and each message of this type."""
        self._protocol.answers[kind] = answer

    def send(self, to: str, message: GrantMessage) -> None:
        """Send a message; the protocol fills in the sender's incarnation and digest."""
        if to == self.me:
            self._protocol.answers[type(message)](to, message)
        else:
            self._protocol.grant(to, message)

    def release(self, to: str, system: str, points: Collection[Numbered]) -> None:
        """Notify a voter that these claims of this node have ended."""
        for chunk in self.split(points, GrantRelease(0, 0, system, ())):
            self.send(to, GrantRelease(0, 0, system, chunk))

    def query(self, to: str, system: str, points: Collection[Numbered]) -> None:
        """Ask a lease holder whether these claims have ended."""
        for chunk in self.split(points, GrantQuery(0, 0, system, ())):
            self.send(to, GrantQuery(0, 0, system, chunk))

    def split(
        self, points: Collection[Numbered], bare: GrantMessage
    ) -> Iterator[tuple[Numbered, ...]]:
        """Yield `points` in chunks that each fit a message; `bare` is that message when empty."""
        if not points:
            return
        room = self._room - len(encode(bare)) - HEADERS
        chunk: list[Numbered] = []
        room_left = room
        for datum, number in points:
            size = len(encode((datum, LARGEST_NUMBER)))
            if chunk and size > room_left:
                yield tuple(chunk)
                chunk = []
                room_left = room
            chunk.append((datum, number))
            room_left -= size
        if chunk:
            yield tuple(chunk)
