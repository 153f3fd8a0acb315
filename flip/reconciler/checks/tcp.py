"""The TCP health check, and the connection handling that the HTTP check shares with it.

The service must accept a connection and, optionally, respond.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.endpoints import HostnameEndpoint, TCP4ClientEndpoint, TCP6ClientEndpoint
from twisted.internet.error import (
    ConnectError,
    ConnectionDone,
    DNSLookupError,
    TCPTimedOutError,
    TimeoutError,
)
from twisted.internet.interfaces import (
    IProtocol,
    IProtocolFactory,
    IReactorTime,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.timers import Timers
from flip.config import Check
from flip.config.changes.disclosure import public_address, public_response
from flip.config.hosts import INVALID_HOST
from flip.config.locations import shown
from flip.config.sections.check_settings import LONGEST_TEXT
from flip.config.sections.checks import host_and_port
from flip.errors import CheckFailed, CheckTimedOut, NoReaction, StandbyAnswer

ATTEMPT_DELAY = 0.05  # seconds between connection attempts to the addresses of one name
# A proxy hangs up on a client that half-closes while it is connecting to its backend. That would
# look like a reaction in some probes, so the half-close waits until the proxy has connected.
HALF_CLOSE_DELAY = 0.1  # seconds, and at most `HALF_CLOSE_SHARE` of the check's timeout
HALF_CLOSE_SHARE = 0.1
LONGEST_ANSWER = 65536  # bytes within which the expected string must appear


class TcpProbe:
    """Connects and disconnects, with a send/expect exchange in between if one is configured.

    :param reactor: provides IReactorTCP, IReactorTime and name resolution.
    """

    def __init__(self, reactor: Any, check: Check) -> None:
        self._reactor = reactor
        self._check = check
        host, port = host_and_port(check.target)
        self._endpoint = endpoint(reactor, host, port)

    def look(self) -> Deferred[None]:
        """Probe once; fail with `CheckFailed` on a connection error, timeout or bad response.

        A plain check that is connected by then fails with `NoReaction`, also if it is cancelled.
        """
        expect = self._check.answer
        exchanges: list[SendExpectProtocol] = []  # one, once the probe has connected
        if self._check.awaits_reaction:
            half_closing = partial(SendExpectProtocol, b"", b"", accepts_reset=True)
            connected = self._connect(half_closing).addCallback(self._answered, exchanges)
        elif expect is None:  # connecting is sufficient
            connected = self._connect(Protocol).addCallback(_hang_up)
        else:
            standby = self._check.standby if isinstance(self._check.standby, bytes) else None
            protocol = partial(SendExpectProtocol, self._check.send, expect, standby)
            connected = self._connect(protocol).addCallback(self._answered, exchanges)
        probed = within(self._reactor, self._check.timeout, connected)
        return probed.addErrback(self._failed, exchanges)

    def _connect(self, protocol: Callable[[], Protocol]) -> Deferred[Any]:
        return self._endpoint.connect(quiet(Factory.forProtocol(protocol)))

    def _answered(
        self, protocol: SendExpectProtocol, exchanges: list[SendExpectProtocol]
    ) -> Deferred[None]:
        exchanges.append(protocol)
        if protocol.half_closes:
            timers = Timers(self._reactor)
            delay = min(HALF_CLOSE_DELAY, HALF_CLOSE_SHARE * self._check.timeout)
            timers.start(delay, protocol.transport.loseWriteConnection)
            protocol.answered.addBoth(_stop_timers, timers)
        return protocol.answered

    def _failed(self, failure: Failure, exchanges: list[SendExpectProtocol]) -> None:
        address = public_address(self._check.target)
        is_interrupted = failure.check(CheckTimedOut, CancelledError)
        if is_interrupted and exchanges and self._check.awaits_reaction:
            raise NoReaction(f"{address}: connected, but no reaction in {self._check.timeout:g} s")
        reason = described(failure)
        if failure.check(CheckTimedOut) and exchanges and exchanges[0].has_response:
            # For example, the service has rejected a password, and awaits the next command.
            reason = f"received only {exchanges[0].response()} within {self._check.timeout:g} s"
        raise check_error(failure, f"{address}: {reason}")


class SendExpectProtocol(Protocol):
    """Sends a request and waits for the expected response.

    The kernel accepts connections and data on behalf of a hung service, but never closes a
    connection for it. With nothing to send and nothing specific to expect, the connection is
    therefore half-closed: a live service then responds or disconnects, whatever its protocol,
    including TLS.

    :param expect: the bytes that the response must contain; if empty, any response passes.
    :param standby: ends the wait with `StandbyAnswer`, unless `expect` is found at an earlier byte.
    :param accepts_reset: whether a reset is a response to the half-close too.
    :ivar answered: fires on the expected response, or fails with `CheckFailed`. Cancelling it
        aborts the connection.
    """

    transport: Any

    def __init__(
        self,
        send: bytes,
        expect: bytes,
        standby: bytes | None = None,
        *,
        accepts_reset: bool = False,
    ) -> None:
        self._accepts_reset = accepts_reset
        self.answered: Deferred[None] = Deferred(lambda _: self.transport.abortConnection())
        self._send = send
        self._expect = expect
        self._standby = standby
        self._received = bytearray()

    @property
    def half_closes(self) -> bool:
        """Whether there is nothing to send or expect, so that the caller must half-close."""
        return not self._send and not self._expect

    def connectionMade(self) -> None:
        """Send the request, if there is one."""
        if self._send:
            self.transport.write(self._send)

    def dataReceived(self, data: bytes) -> None:
        """Search the response for the expected string, up to `LONGEST_ANSWER` bytes."""
        if self.answered.called:
            return
        # Do not rescan earlier data, however slowly the rest arrives.
        longest = max(len(self._expect), len(self._standby or b""))
        begin = max(0, len(self._received) - longest)
        self._received += data
        expected_at = self._received.find(self._expect, begin)
        standby_at = self._received.find(self._standby, begin) if self._standby else -1
        expected_first = 0 <= expected_at < standby_at
        if standby_at >= 0 and not expected_first:
            self.answered.errback(StandbyAnswer('received the string in "standby"'))
            self.transport.loseConnection()
        elif expected_at >= 0:
            self._end(None)
        elif len(self._received) > LONGEST_ANSWER:
            self._end(f"received {self.response()} and more")

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Fail the check, unless a clean close is the expected response to a half-close."""
        if not self.answered.called:
            alive = self.half_closes and (self._accepts_reset or reason.check(ConnectionDone))
            after = f"after {self.response()}" if self._received else "without a response"
            self._end(None if alive else f"connection closed {after}")

    @property
    def has_response(self) -> bool:
        """Whether the service has sent anything."""
        return bool(self._received)

    def response(self) -> str:
        """Quote the start of the response."""
        start = self._received[:LONGEST_TEXT].decode(errors="replace")
        return shown(public_response(start, self._send.decode(errors="replace")))

    def _end(self, error: str | None) -> None:
        # Fire first: on a half-closed connection, `loseConnection` calls `connectionLost` at once.
        if error is None:
            self.answered.callback(None)
        else:
            wanted = ', expected the string in "expect"' if self._expect else ""
            self.answered.errback(CheckFailed(error + wanted))
        self.transport.loseConnection()


def within[T](clock: IReactorTime, seconds: float, deferred: Deferred[T]) -> Deferred[T]:
    """Cancel `deferred` after `seconds`, but only after polling the sockets once more.

    After an event loop stall, timers run before I/O, so a response that arrived in time would
    otherwise count as a timeout.

    :returns: its result, or `CheckTimedOut`. If the caller cancels it, that is `CancelledError`,
        whereas Twisted has a different error for each stage of a connection.
    """
    timers = Timers(clock)
    interruption: Exception | None = None

    def interrupt(error: Exception) -> None:
        nonlocal interruption
        interruption = error
        deferred.cancel()

    def expire() -> None:
        interrupt(CheckTimedOut(f"no response within {seconds:g} s"))

    def ended(result: T | Failure) -> T | Failure:
        timers.stop()
        if interruption is not None and isinstance(result, Failure):
            raise interruption
        return result

    limited: Deferred[T] = Deferred(lambda _: interrupt(CancelledError()))
    timers.start(seconds, timers.start, 0, expire)  # the second timer runs after the next poll
    deferred.addBoth(ended).chainDeferred(limited)
    return limited


def endpoint(reactor: Any, host: str, port: int) -> IStreamClientEndpoint:
    """Return a client endpoint for a host name or IP address.

    IP addresses bypass `HostnameEndpoint`, which reports a refused connection only after the delay
    for trying the next address.
    """
    if isIPAddress(host):
        return TCP4ClientEndpoint(reactor, host, port)
    if isIPv6Address(host):
        return TCP6ClientEndpoint(reactor, host, port)
    return _NamedEndpoint(reactor, host, port)


@implementer(IStreamClientEndpoint)
class _NamedEndpoint:
    """A `HostnameEndpoint` that fails with `CheckFailed` for an invalid or unknown name.

    Twisted's errors quote the name, which may have a password in it.
    """

    def __init__(self, reactor: Any, host: str, port: int) -> None:
        self._reactor = reactor
        self._host = host
        self._port = port

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        return maybeDeferred(self._connect, protocolFactory).addErrback(self._failed)

    def _connect(self, factory: IProtocolFactory) -> Deferred[IProtocol]:
        name = self._host.encode("idna")
        target = HostnameEndpoint(self._reactor, name, self._port, attemptDelay=ATTEMPT_DELAY)
        return target.connect(factory)

    def _failed(self, failure: Failure) -> NoReturn:
        failure.trap(ValueError, DNSLookupError)
        raise CheckFailed(INVALID_HOST if failure.check(ValueError) else "DNS lookup failed")


def quiet(factory: Any) -> Any:
    """Suppress the two lines that Twisted logs for each connection of a factory."""
    inner = factory
    while inner is not None:
        inner.noisy = False
        inner = getattr(inner, "wrappedFactory", None)
    return factory


def check_error(failure: Failure, details: str) -> CheckFailed:
    """Return the kind of `CheckFailed` that stands for a probe's failure."""
    if failure.check(CheckTimedOut, TimeoutError, TCPTimedOutError):
        return CheckTimedOut(details)
    if failure.check(StandbyAnswer):
        return StandbyAnswer(details)
    return CheckFailed(details)


def described(failure: Failure) -> str:
    """Return the reason for a connection failure, in the operating system's wording.

    Any other exception is a bug, and is re-raised.
    """
    error = failure.value
    if isinstance(error, CheckFailed):
        return error.details
    failure.trap(ConnectError, OSError)
    number = getattr(error, "osError", None)
    return os.strerror(number) if isinstance(number, int) else str(error).rstrip(".")


def _stop_timers[T](result: T, timers: Timers) -> T:
    timers.stop()
    return result


def _hang_up(protocol: Protocol) -> None:
    if protocol.transport is not None:
        protocol.transport.loseConnection()
