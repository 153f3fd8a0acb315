"""Ends a stay early if the connections to its VIPs show that the service is frozen, not full.

One look covers all systems that stay. Without evidence, as for UDP or a port that is only
forwarded, a stay lasts its time. A wrong verdict costs the moves that the stay would have spared.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from ipaddress import ip_address

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.config.hosts import host
from flip.config.source import ConfigSource
from flip.process.part import Part
from flip.reconciler.candidacy.stays import Stays

PERIOD = 2.0  # seconds between the end of one look and the next

# Tells whether the services at some IP addresses are frozen; see `flip.kernel.frozen_service`.
type FreezeTest = Callable[[Sequence[str]], Deferred[bool]]

_log = Logger()


class FreezeWatch(Part):
    """Tests the service periodically, but only during a stay.

    :param paused: returns whether this node does not react to failures in a system.
    """

    def __init__(
        self,
        source: ConfigSource,
        clock: IReactorTime,
        stays: Stays,
        paused: Callable[[str], bool],
        is_frozen: FreezeTest,
    ) -> None:
        self._source = source
        self._stays = stays
        self._paused = paused
        self._is_frozen = is_frozen
        self._timers = Timers(clock)
        self._is_looking = False

    def start(self) -> None:
        """Watch the stays that this run has resumed, and those that begin."""
        self._stays.observers.append(lambda system: self._schedule())
        if self._stays.staying():
            self._schedule()

    def stop(self) -> None:
        """Stop watching."""
        self._timers.stop()

    def _schedule(self) -> None:
        if not self._is_looking:
            self._timers.ensure(PERIOD, self._look)

    def _look(self) -> None:
        vips = {name: self._addresses(name) for name in self._stays.staying()}
        names = [name for name in vips if vips[name]]
        if not names:
            return
        self._is_looking = True
        looking = self._is_frozen([ip for name in names for ip in vips[name]])
        looking.addCallback(self._looked, names)
        looking.addErrback(lambda failure: _log.failure("cannot test for a freeze", failure))

    def _looked(self, is_frozen: bool, names: list[str]) -> None:
        self._is_looking = False
        self._schedule()
        if not is_frozen or self._timers.stopped:
            return
        for name in names:
            if not self._paused(name):
                _log.warn(
                    "{system}: the service ignores its clients and serves none, so it is"
                    " frozen rather than full; timeouts move the resources again",
                    system=name,
                )
                self._stays.found_frozen(name)

    def _addresses(self, name: str) -> list[str]:
        points = self._source.current.systems[name].points.values()
        hosts = (host(member) for point in points for member in point.members)
        return [str(ip_address(address.packed)) for address in hosts if address is not None]
