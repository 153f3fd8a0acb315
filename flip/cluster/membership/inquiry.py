"""An inquiry over TCP, which finds out whether a daemon runs at a silent peer's address.

A daemon ignores the datagrams of a node that it does not accept, so over UDP it looks dead. Over
TCP, every version reads the first frame and then answers or closes the connection. A kernel or a
proxy can close a connection too, but does not wait for the end of a frame. The inquiry therefore
holds back its last byte for a moment, and only a reaction to that byte counts.

The evidence comes only from connections that this node opens to a configured address. Nothing that
a stranger sends can create it, or cause an inquiry.
"""

from __future__ import annotations

import enum
import struct
from collections.abc import Collection
from typing import Any

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.protocol import ClientCreator

from flip.cluster.membership.datagram import Address
from flip.cluster.membership.port import MarkingConnector
from flip.cluster.membership.sync import LAST, SyncProtocol
from flip.cluster.wire.messages import (
    Ballot,
    ConsensusRequest,
    ConsensusResponse,
    KeyRevoked,
    RequestType,
    SyncMessage,
    decode_sync,
)
from flip.cluster.wire.seal import Seal
from flip.errors import RevokedKeyPacket, SyncFailed, UnknownSender, WireError

# This request changes nothing on the peer, so its numbers are placeholders.
# The peer answers it for members, and for guests: the other nodes that it admits to consensus.
QUESTION = ConsensusRequest(0, 0, RequestType.TELL, 0, Ballot(0, 0, ""))


class Reaction(enum.Enum):
    """What a running daemon did with an inquiry."""

    REJECTS = enum.auto()  # it does not accept this node's ID, key or protocol version
    ANSWERS = enum.auto()  # it accepts this node, but its datagrams do not arrive here
    YIELDS = enum.auto()  # it answers, and lets this node break their tie with the witness
    REPLACED = enum.auto()  # it accepts this node, but is not the configured peer


async def inquire(
    reactor: Any, seal: Seal, peer: str, address: Address, pause: float, removed: Collection[str]
) -> Reaction | None:
    """Return the reaction of the daemon at `address`; the caller must limit the time.

    :param pause: seconds for which the last byte is held back.
    :param removed: the IDs of the nodes that were removed from the cluster.
    :returns: None if no daemon reacts, or only one that was removed or uses a revoked key.
    """
    try:
        protocol = await _connect(reactor, seal, address, pause)
    except ConnectError:
        return None
    protocol.send(QUESTION)
    try:
        sender, answer = await protocol.message
    except SyncFailed:  # the connection ended without an answer
        if not protocol.rejected:
            return None
        # A daemon that still uses a revoked key rejects this node too, but does not count.
        has_revoked_key = await _has_any_revoked_key(reactor, seal, address)
        return None if has_revoked_key else Reaction.REJECTS
    except UnknownSender:  # the answer names a sender that this node does not know
        return Reaction.REPLACED
    except WireError:
        return None  # a different program has the port
    finally:
        protocol.abort()
    return None if sender in removed else _reaction(peer, sender, answer)


def _reaction(peer: str, sender: str, answer: SyncMessage) -> Reaction:
    """Interpret an authenticated answer that `sender` gave at the address of `peer`."""
    if isinstance(answer, KeyRevoked):  # it has revoked this node's key
        return Reaction.REJECTS
    if sender != peer:
        return Reaction.REPLACED
    yields = isinstance(answer, ConsensusResponse) and answer.yields
    return Reaction.YIELDS if yields else Reaction.ANSWERS


async def _has_any_revoked_key(reactor: Any, seal: Seal, address: Address) -> bool:
    """Try all revoked keys at once; return whether the daemon at `address` accepts one."""
    checks = [_has_key(reactor, seal, address, key) for key in seal.revoked]
    started = [Deferred.fromCoroutine(check) for check in checks]
    accepted = await gatherResults(started, consumeErrors=True)
    return any(accepted)


async def _has_key(reactor: Any, seal: Seal, address: Address, key: bytes) -> bool:
    """Return whether the daemon at `address` still accepts a revoked key."""
    try:
        protocol = await _connect(reactor, seal, address, pause=0.0)
    except ConnectError:
        return False
    protocol.send(QUESTION, key)
    try:
        await protocol.message
    except RevokedKeyPacket as reply:
        # A daemon that has revoked the key too also replies with it, but only to say so.
        return not _reports_revocation(reply.payload)
    except SyncFailed, WireError:
        pass
    finally:
        protocol.abort()
    return False


def _reports_revocation(frame: bytes) -> bool:
    try:
        return frame[:1] == LAST and isinstance(decode_sync(frame[1:]), KeyRevoked)
    except WireError:
        return False


def _connect(reactor: Any, seal: Seal, address: Address, pause: float) -> Deferred[_Inquiry]:
    creator = ClientCreator(MarkingConnector(reactor), _Inquiry, reactor, seal, pause)
    connected: Deferred[_Inquiry] = creator.connectTCP(*address)
    return connected


class _Inquiry(SyncProtocol):
    """A connection that sends one frame, and its last byte only after `pause` seconds."""

    def __init__(self, clock: IReactorTime, seal: Seal, pause: float) -> None:
        super().__init__(clock, seal)
        self._pause = pause
        self._complete = False  # the last byte was sent
        self._replied = False

    @property
    def rejected(self) -> bool:
        """Once the connection is closed, whether the peer took the whole frame and sent nothing."""
        return self._complete and not self._replied

    def sendString(self, string: bytes) -> None:
        """Send all of a frame but its last byte."""
        self._write(struct.pack(self.structFormat, len(string)) + string[:-1])
        self._timers.start(self._pause, self._finish, string[-1:])

    def dataReceived(self, data: bytes) -> None:
        """Note that the peer has replied, and parse the reply."""
        self._replied = True
        super().dataReceived(data)

    def _finish(self, last: bytes) -> None:
        self._complete = True
        self._write(last)

    def _write(self, data: bytes) -> None:
        assert self.transport is not None
        self.transport.write(data)
