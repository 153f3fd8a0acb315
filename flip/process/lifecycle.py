"""Services that start and reconfigure in a fixed order, and stop in the reverse order."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from msgspec import Raw
from twisted.application.service import MultiService, Service
from twisted.internet.defer import Deferred, maybeDeferred

from flip.base.log import Logger
from flip.process.memories import Memories, Parts, resume, save

_log = Logger()


def _nothing() -> None:
    pass


class Component(Service):
    """Adapts a part of a node to Twisted's service interface.

    :param stop: may return a Deferred or a coroutine.
    :param switch: activates the node's current configuration.
    :param remembers: returns the parts whose state survives a restart, by a name that is unique in
        the node and never changes. Each resumes just before this component starts.
    :ivar resume: gives those parts their memories; `OrderedService.add` sets it.
    """

    def __init__(
        self,
        name: str,
        *,
        start: Callable[[], object] = _nothing,
        stop: Callable[[], object] = _nothing,
        switch: Callable[[], object] = _nothing,
        remembers: Callable[[], Parts] = dict,
    ) -> None:
        self.setName(name)
        self._start = start
        self._stop = stop
        self.switch = switch
        self.remembers = remembers
        self.resume: Callable[[Parts], None] = lambda parts: None

    def startService(self) -> None:
        self.resume(self.remembers())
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

    def add(self, components: Iterable[Component], memories: Memories, *, graceful: bool) -> None:
        """Append components, which resume from the previous run's memories when they start.

        :param graceful: whether the peers have waited for this run; see `Memory.lasting`.
        """
        for component in components:
            component.resume = partial(resume, memories=memories, graceful=graceful)
            component.setServiceParent(self)

    def memories(self) -> dict[str, Raw]:
        """Return what the components remember, for the next run."""
        return save({name: part for child in self for name, part in child.remembers().items()})

    def startService(self) -> None:
        """Start the children in order. If one raises, stop those that have started."""
        try:
            super().startService()
        except Exception:
            # Not `self.stopService`: a subclass's version may assume a complete start.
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
