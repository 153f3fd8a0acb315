"""The check by TCP: somebody has to accept a connection, and to answer."""

from __future__ import annotations

import os
from functools import partial
from typing import Any

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import HostnameEndpoint, TCP4ClientEndpoint, TCP6ClientEndpoint
from twisted.internet.error import ConnectError, ConnectionDone
from twisted.internet.interfaces import IStreamClientEndpoint
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.python.failure import Failure

from flip.checks.deadline import within
from flip.config import Check
from flip.config.checks import host_and_port
from flip.config.locations import LONGEST, shown
from flip.errors import CheckFailed

ATTEMPT_DELAY = 0.05  # seconds between attempts at two addresses of one name
LONGEST_ANSWER = 65536  # bytes in which the text has to be


class TcpProbe:
    """Connects and hangs up; says something and waits for an answer, if the check wants one.

    :param reactor: for IReactorTCP, IReactorTime and name resolution.
    """

    def __init__(self, reactor: Any, check: Check) -> None:
        self._reactor = reactor
        self._check = check
        host, port = host_and_port(check.target)
        self._endpoint = endpoint(reactor, host, port)

    def look(self) -> Deferred[None]:
        """Fails with `CheckFailed`: refused, unreachable, silent, an unknown name, or no answer."""
        wanted = self._check.answer
        protocol = (
            Protocol if wanted is None else partial(SendExpectProtocol, self._check.send, wanted)
        )
        connected: Deferred[Any] = self._endpoint.connect(quiet(Factory.forProtocol(protocol)))
        connected.addCallback(_hang_up if wanted is None else _answered)
        return within(self._reactor, self._check.timeout, connected).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        raise CheckFailed(f"{self._check.target}: {described(failure)}")


class SendExpectProtocol(Protocol):
    """Says something, and listens until it was answered.

    For a service that hangs the kernel accepts connections and takes what is sent, but it never
    ends one. So where there is nothing to say, and any sign of life will do, the service is told
    that nothing will come: whatever its protocol, TLS included, it says something or hangs up.

    :ivar answered: fires when it was; fails with `CheckFailed`. To cancel it ends the connection.
    """

    transport: Any

    def __init__(self, send: bytes, expect: bytes) -> None:
        self.answered: Deferred[None] = Deferred(lambda _: self.transport.abortConnection())
        self._send = send
        self._expect = expect
        self._heard = bytearray()

    def connectionMade(self) -> None:
        """Speak."""
        if self._send:
            self.transport.write(self._send)
        elif not self._expect:
            self.transport.loseWriteConnection()

    def dataReceived(self, data: bytes) -> None:
        """Listen, but not for ever."""
        if self.answered.called:
            return
        # What was looked at is not looked at again, however slowly the rest trickles in.
        begin = max(0, len(self._heard) - len(self._expect))
        self._heard += data
        if self._heard.find(self._expect, begin) >= 0:
            self._end(None)
        elif len(self._heard) > LONGEST_ANSWER:
            self._end(f"said {_quoted(self._heard)} and more")

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """It has hung up."""
        if not self.answered.called:
            alive = not self._expect and not self._send and reason.check(ConnectionDone)
            after = f"after {_quoted(self._heard)}" if self._heard else "without a word"
            self._end(None if alive else f"hung up {after}")

    def _end(self, complaint: str | None) -> None:
        # First of all: a connection that was half closed is lost in `loseConnection`.
        if complaint is None:
            self.answered.callback(None)
        else:
            wanted = f", not {_quoted(self._expect)}" if self._expect else ""
            self.answered.errback(CheckFailed(complaint + wanted))
        self.transport.loseConnection()


def endpoint(reactor: Any, host: str, port: int) -> IStreamClientEndpoint:
    """Where to connect to.

    Twisted's endpoint for names tells a refusal only after the delay in which it might have
    tried another address: for an address there is none to wait for.
    """
    if isIPAddress(host):
        return TCP4ClientEndpoint(reactor, host, port)
    if isIPv6Address(host):
        return TCP6ClientEndpoint(reactor, host, port)
    return HostnameEndpoint(reactor, host.encode("idna"), port, attemptDelay=ATTEMPT_DELAY)


def quiet(factory: Any) -> Any:
    """Keep Twisted from two lines in the log for each connection that this factory makes."""
    inner = factory
    while inner is not None:
        inner.noisy = False
        inner = getattr(inner, "wrappedFactory", None)
    return factory


def described(failure: Failure) -> str:
    """Why there is no connection, in the system's words.

    Whatever else failed is raised again: a bug.
    """
    error = failure.value
    if isinstance(error, CheckFailed):
        return error.details
    failure.trap(ConnectError, OSError)  # of the latter kind are unknown names
    number = getattr(error, "osError", None)
    return os.strerror(number) if isinstance(number, int) else str(error).rstrip(".")


def _quoted(said: bytes | bytearray) -> str:
    return shown(said[: LONGEST + 1].decode(errors="replace"))


def _answered(conversation: SendExpectProtocol) -> Deferred[None]:
    return conversation.answered


def _hang_up(protocol: Protocol) -> None:
    if protocol.transport is not None:
        protocol.transport.loseConnection()
