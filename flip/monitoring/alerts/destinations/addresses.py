"""Keeps the IP addresses of the servers that receive reports.

The name server may be a service of this cluster, and so fail together with it. A node therefore
looks the names up in advance, and uses the last result while a name does not resolve. The results
are in the state database, because the node may have to restart during that outage.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IHostResolution, IResolutionReceiver
from zope.interface import implementer

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.config.hosts import is_address

REFRESH = 300.0  # seconds between the lookups of a name
RETRY = 15.0  # the same while it does not resolve
PATIENCE = 0.5  # seconds for which a delivery awaits a lookup although it has earlier addresses

Addresses = tuple[str, ...]

_log = Logger()


class AddressBook:
    """The last known addresses of some host names. An IP address stands for itself.

    A destination calls `watch` when it is created, and `addresses` in each attempt.

    :param reactor: provides IReactorTime and IReactorPluggableNameResolver.
    :param stored: what an earlier run has last passed to `store`.
    """

    def __init__(
        self, reactor: Any, stored: str = "", store: Callable[[str], None] = lambda _: None
    ) -> None:
        self._reactor = reactor
        self._store = store
        self._timers = Timers(reactor)
        self._watched: set[str] = set()
        self._failing: set[str] = set()
        self._waiting: dict[str, list[Deferred[None]]] = {}  # for each running lookup
        self._known: dict[str, Addresses] = {}
        with suppress(msgspec.DecodeError):
            self._known = msgspec.json.decode(stored, type=dict[str, Addresses])

    def watch(self, host: str) -> None:
        """Look a name up now, and then regularly until `clear` or `stop`."""
        if not is_address(host):
            self._watched.add(host)
            self._look_up(host)

    def addresses(self, host: str) -> Deferred[Addresses]:
        """Watch a name, and return the addresses to try, in order; none if it has never resolved.

        This takes `PATIENCE` at most if the name has ever resolved, and fails only if cancelled.
        """
        if is_address(host):
            return succeed((host,))
        self._watched.add(host)
        ended: Deferred[None] = Deferred()
        if host in self._known:
            ended.addTimeout(PATIENCE, self._reactor, lambda *_: None)
        self._look_up(host, ended)
        return ended.addCallback(lambda _: self._known.get(host, ()))

    def clear(self) -> None:
        """Watch no name. One that is watched again keeps its addresses."""
        self._watched.clear()
        self._timers.clear()

    def stop(self) -> None:
        """End the regular lookups. `addresses` still works, for the last report."""
        self._timers.stop()

    def _look_up(self, host: str, *waiting: Deferred[None]) -> None:
        if host in self._waiting:
            self._waiting[host] = [wait for wait in self._waiting[host] if not wait.called]
            self._waiting[host].extend(waiting)
            return
        self._waiting[host] = list(waiting)
        receiver = _Receiver(lambda found: self._looked_up(host, found))
        self._reactor.nameResolver.resolveHostName(receiver, host)

    def _looked_up(self, host: str, found: Addresses) -> None:
        if host in self._watched:
            self._timers.start(REFRESH if found else RETRY, self._look_up, host)
            self._record(host, found)
        for wait in self._waiting.pop(host):
            if not wait.called:
                wait.callback(None)

    def _record(self, host: str, found: Addresses) -> None:
        if found:
            self._failing.discard(host)
            self._known[host] = found
            # Sorted, so that a name server that rotates its answers causes no write.
            kept = {name: sorted(self._known[name]) for name in self._watched & self._known.keys()}
            self._store(msgspec.json.encode(kept, order="sorted").decode())
        elif host in self._known and host not in self._failing:
            self._failing.add(host)
            _log.info("{host} does not resolve; alerts go to its last known addresses", host=host)


@implementer(IResolutionReceiver)
class _Receiver:
    """Collects the addresses of one lookup."""

    def __init__(self, ended: Callable[[Addresses], None]) -> None:
        self._ended = ended
        self._found: list[str] = []

    def resolutionBegan(self, resolutionInProgress: IHostResolution) -> None:
        pass

    def addressResolved(self, address: Any) -> None:
        scope = getattr(address, "scopeID", 0)
        self._found.append(f"{address.host}%{scope}" if scope else address.host)

    def resolutionComplete(self) -> None:
        self._ended(tuple(dict.fromkeys(self._found)))
