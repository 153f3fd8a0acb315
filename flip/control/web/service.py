"""The HTTP listener, which can be opened, moved and closed while the node runs.

The site and `twisted.web` are imported only if the configuration enables HTTP.

The layers, from the socket inwards, are the listener (`RateLimitedFactory`), the TLS factory if TLS
is configured, and the site (`flip.control.web.site.Site`), which answers the requests. The last two
are typed `Any` because of that late import. A site counts metrics from `begin` until `close`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from socket import SHUT_RD
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IAddress, IReactorTime
from twisted.internet.protocol import ServerFactory
from twisted.internet.tcp import Port

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.base.unexpected import UnexpectedErrors
from flip.config.values import Http
from flip.errors import CannotListen, TlsFileUnusable
from flip.monitoring.parts import RunningNode
lazy from flip.control.web.site import Site

RETRY = 10.0  # seconds between attempts to listen, and between checks of the TLS files

# A request costs about 0.5 ms of CPU time, more with TLS. Rejecting a connection is cheap, but a
# client can reconnect indefinitely, so accepting is paused as well.
MOST_NEW = 100  # new connections per client within `WINDOW`
WINDOW = 1.0  # seconds
ACCEPT_PAUSE = 0.02  # seconds to pause accepting after a client exceeds `MOST_NEW`
MOST_OPEN = 16  # open connections at which such a client is rejected rather than delayed

_log = Logger()


class WebService(Service):
    """A service that serves the HTTP API at the configured address."""

    def __init__(self, reactor: Any, http: Http | None, running: RunningNode) -> None:
        """Create the service.

        :param reactor: an `IReactorTCP` and `IReactorTime`.
        """
        self._reactor = reactor
        self._http = http  # the settings in effect; None if HTTP is disabled
        self._node = running
        self._listener: RateLimitedFactory | None = None  # also None while listening fails
        self._timers = Timers(reactor)
        # Turns any unexpected exception into `CannotListen`, so that it cannot stop the node.
        self._errors = UnexpectedErrors("loading the HTTP server", CannotListen)

    def startService(self) -> None:
        """Start listening; on failure, raise an alarm and let the node continue without HTTP."""
        super().startService()
        if self._http is not None:
            self._maintain()

    def _maintain(self) -> None:
        """Listen unless already listening, update the alarms, and repeat while that is needed."""
        self._timers.clear()
        http = self._http
        listen_problem = None
        tls_problem = None
        if http is not None and self._listener is None:
            try:
                self._listener = self._listen(http)
            except TlsFileUnusable as error:
                tls_problem = f"the HTTPS API is unavailable: {error.details}"
            except CannotListen as error:
                listen_problem = f"the HTTP API is unavailable: {error.details}"
            else:
                self._listener.site.begin()
        if http is not None and http.tls is not None and self._listener is not None:
            tls_problem = self._listener.wrapped.credentials.problem()
        alarms = self._node.parts.alarms
        alarms.set(AlarmCode.HTTP_UNAVAILABLE, listen_problem)  # None clears an alarm
        alarms.set(AlarmCode.TLS_UNUSABLE, tls_problem)
        must_retry = http is not None and self._listener is None
        must_watch_tls_files = http is not None and http.tls is not None
        if must_retry or must_watch_tls_files:
            self._timers.start(RETRY, self._maintain)

    def _listen(self, http: Http) -> RateLimitedFactory:
        """Open a listener with a new site, whose `begin` the caller must call.

        :raises CannotListen: the address cannot be used, or the server cannot be loaded.
        :raises TlsFileUnusable: a TLS file cannot be read, or its content is invalid.
        """
        site, factory = self._site(http)
        listener = RateLimitedFactory(self._reactor, site, factory)
        try:
            listener.port = self._reactor.listenTCP(http.port, listener, interface=http.host)
        except (OSError, CannotListenError) as error:
            reason = getattr(error, "socketError", error)  # Twisted wraps the OSError
            raise CannotListen(
                f'{http.host}, port {http.port}: {reason}. Set "listen" of "http" in the'
                " configuration to an address of this host and a free port."
            ) from error
        _log.info("HTTP API listening on {host}, port {port}", host=http.host, port=http.port)
        return listener

    def _site(self, http: Http) -> tuple[Any, Any]:
        """Return the site and the factory for its connections; they differ only with TLS."""
        with self._errors.converted():
            return self._load_site(http)

    def _load_site(self, http: Http) -> tuple[Any, Any]:
        site = Site(self._reactor, http, self._node)
        if http.tls is None:
            return site, site
        try:
            from flip.control.web.tls import secured
        except ModuleNotFoundError as error:
            message = "TLS requires pyOpenSSL, which is not installed: pip install pyOpenSSL"
            raise CannotListen(message) from error
        return site, secured(site, http.tls)

    @contextmanager
    def moving(self, http: Http | None) -> Iterator[None]:
        """Apply new settings together with the rest of a reload, which runs in the block.

        If the block raises, the previous settings stay in effect.

        :raises CannotListen: the new settings cannot be used; nothing has changed.
        """
        self._timers.clear()  # `_maintain` must not run during the change; `finally` resumes it
        try:
            if http == self._http:
                yield
            else:
                with self._replacing(http):
                    yield
                self._http = http
                if self._listener is not None:
                    self._listener.site.begin()
        finally:
            if self.running:
                self._maintain()

    @contextmanager
    def _replacing(self, http: Http | None) -> Iterator[None]:
        """Prepare a listener for `http` before the block, and switch to it unless that raises."""
        before = self._http
        listener = self._listener
        if http and before and listener and http.place == before.place:
            # The address is the same, so keep the socket and replace only the site.
            site, factory = self._site(http)
            yield
            listener.site.close()
            listener.site = site
            listener.wrapped = factory
            return
        with ExitStack() as rollback:
            # Free the port first: a wildcard address conflicts with every other address on it.
            if http and before and listener and http.port == before.port:
                listener.suspend()
                rollback.callback(self._resume, listener)
            opened = None if http is None else self._listen(http)
            if opened is not None:
                rollback.callback(opened.close)
            yield
            rollback.pop_all()  # the reload has succeeded, so nothing is undone
        self._close()
        self._listener = opened

    def _resume(self, listener: RateLimitedFactory) -> None:
        """Let a suspended listener accept connections again, after a failed reload."""
        if listener is not self._listener:  # the service stopped during the reload
            return
        try:
            listener.resume()
        except OSError:  # the port was taken meanwhile: `_maintain` raises the alarm and retries
            self._close()

    def _close(self) -> Deferred[None]:
        listener = self._listener
        self._listener = None
        return succeed(None) if listener is None else listener.close()

    def stopService(self) -> Deferred[None]:
        super().stopService()
        self._timers.clear()
        return self._close()


class RateLimitedFactory(ServerFactory):
    """A factory that limits each client's connection rate, and whose site can be replaced.

    :ivar port: the listening port; the service sets it.
    :ivar wrapped: builds the protocols: the site itself, or the TLS factory around it.
    """

    noisy = False
    port: Port

    def __init__(self, clock: IReactorTime, site: Any, wrapped: Any) -> None:
        self.site = site
        self.wrapped = wrapped
        self._recent_connections: Counter[str] = Counter()  # by client, in the current `WINDOW`
        self._timers = Timers(clock)

    def buildProtocol(self, addr: IAddress | None) -> Any:
        """Return a protocol of the current site, or None to reject a client over its limits."""
        self._timers.ensure(WINDOW, self._recent_connections.clear)
        host = getattr(addr, "host", "")
        self._recent_connections[host] += 1
        if self._recent_connections[host] > MOST_NEW:
            if not self._timers.pending(self.port.startReading):
                self.port.stopReading()
                self._timers.start(ACCEPT_PAUSE, self.port.startReading)
            if self.site.connections.count(host) >= MOST_OPEN:
                return None  # Twisted closes the connection without reading from it
        return self.wrapped.buildProtocol(addr)

    def suspend(self) -> None:
        """Free the address immediately, and keep established connections.

        `stopListening` would free it only in a later event-loop iteration, and cannot be undone.
        """
        self._timers.clear()
        self.port.stopReading()
        with suppress(OSError):  # already suspended; or BSD, where the addresses do not conflict
            self.port.socket.shutdown(SHUT_RD)  # on Linux, this ends the listening

    def resume(self) -> None:
        """Undo `suspend`.

        :raises OSError: a different socket listens at the address now.
        """
        self.port.socket.listen(self.port.backlog)
        self.port.startReading()

    def close(self) -> Deferred[None]:
        """Stop listening, and abort all connections."""
        self.site.close()
        self.suspend()
        return maybeDeferred(self.port.stopListening)
