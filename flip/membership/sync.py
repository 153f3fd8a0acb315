"""Anti-entropy: two nodes tell each other everything they know, over TCP.

Each sends one message, cut into frames. A frame carries at most `CHUNK` bytes and is sealed on
its own, so that a stranger is found out at the first one and never makes a node hold more than
that. The first byte of a frame's payload says whether more frames follow.
"""

from __future__ import annotations

import random
import socket
from collections.abc import Callable, Mapping

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, TCP6ClientEndpoint
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IAddress, IReactorTCP, IReactorTime, ITCPTransport
from twisted.internet.protocol import Factory, connectionDone
from twisted.internet.task import deferLater
from twisted.protocols.basic import Int32StringReceiver
from twisted.python.failure import Failure

from flip.errors import (
    MalformedPacket,
    OwnKeyRevoked,
    RevokedKeyPacket,
    SyncFailed,
    TooManyConnections,
    UnknownSender,
    WireError,
)
from flip.log import Logger
from flip.membership.port import mark
from flip.membership.roster import Roster
from flip.wire.messages import (
    ConsensusRequest,
    ConsensusResponse,
    KeyRevoked,
    SyncMessage,
    SyncRequest,
    SyncResponse,
    Update,
    decode_sync,
    encode,
)
from flip.wire.seal import Seal, Transport

CONNECTIONS = 32  # accepted at a time; each holds at most one frame of a stranger

Address = tuple[str, int]
CHUNK = 60_000  # bytes
SHARE = 30  # members of whom much may be new: so many take about 5 ms of CPU
LARGEST = 16 * 1024 * 1024  # bytes of one message, from an authentic peer
TIME_LIMIT = 10.0  # seconds for one exchange, however much of it has come
LAST, MORE = b"\x00", b"\x01"

_log = Logger()


class _OneShot(Factory):
    """Makes one connection's protocol, and no line in the log."""

    noisy = False

    def __init__(self, protocol: SyncProtocol) -> None:
        self._protocol = protocol

    def buildProtocol(self, addr: IAddress | None) -> SyncProtocol:
        return self._protocol


class Sync(Factory):
    """Both ends of the exchange; as a Factory, the end that listens.

    When too many connections are open, the oldest that has not proved to be a
    member's makes room: a stranger would have to open `CONNECTIONS` of them
    within the moment that a member needs to send its first frame.

    :param reachable: whether a member answers over UDP.
    :param learnt: called with a peer once both know what either knew.
    :param dropped: called with what was wrong with a frame and where it came from.
    :ivar answers: what this node says to questions about revisions.
    :ivar guests: the addresses of servers that are not members but can be asked about revisions.
    """

    noisy = False

    def __init__(
        self,
        clock: IReactorTime,
        reactor: IReactorTCP,
        rng: random.Random,
        seal: Seal,
        roster: Roster,
        addresses: Mapping[str, Address],
        *,
        reachable: Callable[[str], bool | None],
        learnt: Callable[[str], None],
        dropped: Callable[[WireError, Address], None],
    ) -> None:
        self.answers: Callable[[str, ConsensusRequest], Deferred[ConsensusResponse]] | None = None
        self.guests: Mapping[str, Address] = {}
        self.errors: dict[str, str] = {}
        self.last: dict[str, float] = {}
        self._clock = clock
        self._reactor = reactor
        self._rng = rng
        self._seal = seal
        self._roster = roster
        self._addresses = dict(addresses)
        self._reachable = reachable
        self._learnt = learnt
        self._dropped = dropped
        self._running: dict[str, Deferred[None]] = {}
        self._accepted: dict[SyncProtocol, Address] = {}  # the oldest first
        self._stopped = False

    def begin(self, peer: str) -> None:
        """Exchange everything with `peer`, unless that is under way already."""
        if peer not in self._running and not self._stopped:
            done = self._running[peer] = Deferred.fromCoroutine(self._exchange(peer))
            done.addCallbacks(
                lambda _: self._succeeded(peer), lambda failure: self._failed(peer, failure)
            ).addErrback(lambda failure: _log.failure("after an exchange of states", failure))

    def stop(self) -> None:
        """Give up everything that is under way, and begin and answer nothing any more."""
        self._stopped = True
        for done in list(self._running.values()):
            done.cancel()
        for protocol in list(self._accepted):
            protocol.abort()

    def switch(self, addresses: Mapping[str, Address]) -> None:
        """Go by these members and where they listen now; with others nothing goes on."""
        self._addresses = dict(addresses)
        for known in (self.errors, self.last):
            for peer in known.keys() - addresses.keys():
                del known[peer]
        for peer in self._running.keys() - addresses.keys():
            self._running[peer].cancel()

    def give_up(self) -> None:
        """End what is under way, which is no failure; what comes later is as always."""
        self.stop()
        self._stopped = False

    def buildProtocol(self, addr: IAddress | None) -> SyncProtocol | None:
        """Accept a connection, unless there is no room for it."""
        address = getattr(addr, "host", "?"), getattr(addr, "port", 0)
        if self._stopped or not self._has_room(address):
            return None
        protocol = SyncProtocol(self._clock, self._seal)
        self._accepted[protocol] = address
        protocol.ended.addCallback(lambda _: self._accepted.pop(protocol, None))
        protocol.message.addCallback(self._answer, protocol)
        protocol.message.addErrback(self._turned_away, protocol, address)
        return protocol

    def _has_room(self, address: Address) -> bool:
        """Whether another connection may come; makes room for it at a stranger's cost."""
        if len(self._accepted) < CONNECTIONS:
            return True
        stranger = next((one for one in self._accepted if one.peer is None), None)
        if stranger is not None:
            address = self._accepted.pop(stranger)
            stranger.abort()
        self._dropped(TooManyConnections(f"({CONNECTIONS})"), address)
        return stranger is not None

    def ask(self, peer: str, question: ConsensusRequest) -> Deferred[ConsensusResponse]:
        """Put a question to a member; fails with `SyncFailed`, or when it cannot be reached."""
        return Deferred.fromCoroutine(self._ask(peer, question))

    async def _ask(self, peer: str, question: ConsensusRequest) -> ConsensusResponse:
        nonce = self._rng.getrandbits(63)
        asked = replace(question, incarnation=self._incarnation, nonce=nonce)
        answer = await self._converse(peer, asked)
        if not isinstance(answer, ConsensusResponse) or answer.nonce != nonce:
            raise SyncFailed(f"({peer} gave the answer to another question)")
        return answer

    def _answer(
        self, said: tuple[str, SyncMessage], protocol: SyncProtocol
    ) -> Deferred[None] | None:
        sender, message = said
        if isinstance(message, ConsensusRequest) and self.answers is not None:
            return self.answers(sender, message).addCallback(self._tell, sender, protocol)
        if sender not in self._roster:
            raise UnknownSender(f"({sender} is no member yet)")
        if not isinstance(message, SyncRequest):
            raise MalformedPacket(f"(from {sender}: an answer where nothing was asked)")
        return Deferred.fromCoroutine(self._exchanged(sender, message, protocol))

    async def _exchanged(self, sender: str, message: SyncRequest, protocol: SyncProtocol) -> None:
        await self._learn(sender, message)
        lists = self._roster.lists
        wanted = {digest: lists[digest] for digest in message.wanted if digest in lists}
        answer = SyncResponse(self._incarnation, message.nonce, self._everything(), wanted)
        protocol.send(sender, answer)
        protocol.close()
        # Another process with this node's id is no peer that could know more.
        if sender != self._roster.me:
            self._learnt(sender)

    def _tell(self, answer: ConsensusResponse, sender: str, protocol: SyncProtocol) -> None:
        protocol.send(sender, replace(answer, incarnation=self._incarnation))
        protocol.close()

    def _turned_away(self, failure: Failure, protocol: SyncProtocol, address: Address) -> None:
        error = failure.value
        if isinstance(error, RevokedKeyPacket):
            # The peer closes the connection: closing it here could discard the reply.
            protocol.send(error.sender, KeyRevoked(), error.key)
        else:
            protocol.abort()
        # A peer that hangs up early notices it itself; what matters here is
        # whether something unauthentic came in.
        if isinstance(error, WireError):
            self._dropped(error, address)
        elif not isinstance(error, SyncFailed):
            _log.failure("cannot answer a state exchange", failure)

    async def _exchange(self, peer: str) -> None:
        nonce = self._rng.getrandbits(63)
        wanted = tuple(sorted(self._roster.missing_lists))
        request = SyncRequest(self._incarnation, nonce, self._everything(), wanted)
        message = await self._converse(peer, request)
        if not isinstance(message, SyncResponse) or message.nonce != nonce:
            raise SyncFailed(f"({peer} gave the answer to another question)")
        waiting = self._roster.take_lists(message.lists)
        for at in range(0, len(waiting), SHARE):
            self._roster.read_claims(waiting[at : at + SHARE])
            await self._give_way(peer)
        await self._learn(peer, message)

    async def _converse(self, peer: str, message: SyncMessage) -> SyncMessage:
        """Say one thing to a member; returns what it says to that."""
        address = self._addresses.get(peer) or self.guests.get(peer)
        if address is None:  # it has joined, and this node has not applied that revision yet
            raise SyncFailed(f"({peer} is not known here)")
        host, port = address
        endpoint_type = TCP6ClientEndpoint if ":" in host else TCP4ClientEndpoint
        endpoint = endpoint_type(self._reactor, host, port, timeout=TIME_LIMIT)
        protocol = SyncProtocol(self._clock, self._seal)
        await endpoint.connect(_OneShot(protocol))
        protocol.send(peer, message)
        sender, answer = await protocol.message
        protocol.close()
        if sender != peer:
            raise SyncFailed(f"({sender} gave the answer to another question)")
        if isinstance(answer, KeyRevoked):
            raise OwnKeyRevoked(f"({peer} reports that this node's key was revoked)")
        return answer

    @property
    def _incarnation(self) -> int:
        return self._roster[self._roster.me].incarnation

    def _everything(self) -> tuple[Update, ...]:
        return tuple(member.update for member in self._roster)

    async def _give_way(self, peer: str) -> None:
        """Let what else has come have its turn.

        :raises SyncFailed: there is no need to go on.
        """
        await deferLater(self._clock, 0)
        if self._stopped or peer not in self._roster:
            raise SyncFailed(f"({peer} is no member any more, or this node stops)")

    async def _learn(self, sender: str, message: SyncRequest | SyncResponse) -> None:
        # What a peer sent is merged even where the exchange fails afterwards:
        # a join cannot be hurt by knowing more.
        updates = message.updates
        self._roster.merge(updates[:SHARE], sender)
        for at in range(SHARE, len(updates), SHARE):
            await self._give_way(sender)
            self._roster.merge(updates[at : at + SHARE], sender)
        self._roster.witness(sender, message.incarnation)

    def _succeeded(self, peer: str) -> None:
        del self._running[peer]
        if peer not in self._addresses:
            return
        self.last[peer] = self._clock.seconds()
        if self.errors.pop(peer, None) is not None:
            _log.info("exchanged states with {peer} over TCP again", peer=peer)
        self._learnt(peer)

    def _failed(self, peer: str, failure: Failure) -> None:
        del self._running[peer]
        if self._stopped or peer not in self._addresses:
            return
        error = failure.value
        hint = " (is TCP let through as well as UDP?)"
        if isinstance(error, WireError):
            self._dropped(error, self._addresses[peer])
            hint = ""
        elif not isinstance(error, SyncFailed | ConnectError):
            _log.failure("an exchange of states ended in an error", failure)
        if not self._reachable(peer):
            # A member that does not answer at all is reported as such.
            return
        reason = error.details if isinstance(error, SyncFailed) else failure.getErrorMessage()
        if self.errors.get(peer) != reason:
            _log.warn(
                "cannot exchange states with {peer} over TCP: {reason}{hint}",
                peer=peer,
                reason=reason,
                hint=hint,
            )
        self.errors[peer] = reason


class SyncProtocol(Int32StringReceiver):
    """One connection: `message` fires with the authentic sender and what it said.

    `message` fails with a `WireError` when something else came in, with
    `SyncFailed` when the connection ended before the message did, and can be
    cancelled, which ends the connection. `ended` fires when it has ended. `peer`
    is the sender and its boot id once its first frame has proved authentic.
    """

    MAX_LENGTH = CHUNK + 1024
    transport: ITCPTransport | None

    def __init__(self, clock: IReactorTime, seal: Seal) -> None:
        self.message: Deferred[tuple[str, SyncMessage]] = Deferred(lambda _: self.abort())
        self.ended: Deferred[None] = Deferred()
        self._clock = clock
        self._seal = seal
        self.peer: tuple[str, int] | None = None
        self._key = b""  # that opened what came first
        self._payload = bytearray()

    def connectionMade(self) -> None:
        """Nobody may hold a connection open for longer than an exchange takes."""
        self._limit = self._clock.callLater(TIME_LIMIT, self._time_out)
        handle = getattr(self.transport, "getHandle", lambda: None)()
        if isinstance(handle, socket.socket):  # and not one of a simulated network
            mark(handle)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Tell whoever waits."""
        if self._limit.active():
            self._limit.cancel()
        self._fail(SyncFailed(f"({reason.getErrorMessage()})"))
        self.ended.callback(None)

    def lengthLimitExceeded(self, length: int) -> None:
        """Refuse a frame that is longer than any node sends."""
        self._refuse(MalformedPacket(f"(a TCP frame of {length} bytes)"))

    def stringReceived(self, string: bytes) -> None:
        """Authenticate one frame; the last one completes the message."""
        if self.message.called:
            return  # refused or complete: what else comes costs nothing
        try:
            message = self._take(string)
        except RevokedKeyPacket as error:
            self._fail(error)
        except WireError as error:
            self._refuse(error)
        else:
            if message is not None and self.peer is not None:
                self.message.callback((self.peer[0], message))

    def _take(self, frame: bytes) -> SyncMessage | None:
        """Add a frame to the message, which is returned when it is complete."""
        opened = self._seal.unseal(frame, Transport.TCP)
        peer = opened.sender, opened.boot
        if self.peer not in (None, peer):
            raise MalformedPacket("(two senders on one connection)")
        self.peer, self._key = peer, opened.key
        more, chunk = opened.payload[:1], opened.payload[1:]
        if more not in (LAST, MORE):
            raise MalformedPacket("(a TCP frame that is neither the last nor one of more)")
        self._payload += chunk
        if len(self._payload) > LARGEST:
            raise MalformedPacket(f"(a message over {LARGEST} bytes)")
        return decode_sync(self._payload) if more == LAST else None

    def send(self, peer: str, message: SyncMessage, key: bytes = b"") -> None:
        """Send one message, in `key` or in that of the request, as one or more frames."""
        payload = encode(message)
        for at in range(0, len(payload), CHUNK):
            last = at + CHUNK >= len(payload)
            chunk = (LAST if last else MORE) + payload[at : at + CHUNK]
            frame = self._seal.seal(chunk, Transport.TCP, peer, key or self._key)
            self.sendString(frame)

    def close(self) -> None:
        """End the connection when all that was sent has left."""
        if self.transport is not None:
            self.transport.loseConnection()

    def abort(self) -> None:
        """End the connection now."""
        if self.transport is not None:
            self.transport.abortConnection()

    def _time_out(self) -> None:
        self._fail(SyncFailed(f"(no whole message within {TIME_LIMIT:.0f} s)"))
        self.abort()

    def _refuse(self, error: WireError) -> None:
        self._fail(error)
        self.abort()

    def _fail(self, error: Exception) -> None:
        if not self.message.called:
            self.message.errback(error)
