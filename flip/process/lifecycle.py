"""Services that start and reconfigure in a fixed order, and stop in the reverse order."""

from __future__ import annotations

from collections.abc import Callable

from twisted.application.service import MultiService, Service
from twisted.internet.defer import Deferred, maybeDeferred

from flip.log import Logger

_log = Logger()


def _nothing() -> None:
    pass


class Component(Service):
    """Adapts a part of a node to Twisted's service interface.

    :param stop: may return a Deferred or a coroutine.
    :param switch: activates the node's current configuration.
    """

    def __init__(
        self,
        name: str,
        *,
        start: Callable[[], object] = _nothing,
        stop: Callable[[], object] = _nothing,
        switch: Callable[[], object] = _nothing,
    ) -> None:
        self.setName(name)
        self._start = start
        self._stop = stop
        self.switch = switch

    def startService(self) -> None:
        self._start()
        super().startService()

    def stopService(self) -> Deferred[object]:
        super().stopService()
        return maybeDeferred(self._stop)


class OrderedService(MultiService):
    """A MultiService whose children depend on the ones before them.

    MultiService stops its children concurrently. This class waits for each child to stop before
    it stops the preceding one.
    """

    def startService(self) -> None:
        """Start the children in order. If one raises, stop those that have started."""
        try:
            super().startService()
        except Exception:
            OrderedService.stopService(self)
            raise

    def stopService(self) -> Deferred[None]:
        """Stop the running children in reverse order. An error in one does not skip the rest."""
        Service.stopService(self)
        return Deferred.fromCoroutine(self._stop_children())

    async def _stop_children(self) -> None:
        for child in reversed(list(self)):
            if child.running:
                try:
                    await maybeDeferred(child.stopService)
                except Exception:  # noqa: BLE001
                    _log.failure("error while stopping {name}", name=child.name)
