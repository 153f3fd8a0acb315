"""A service whose parts start and reconfigure in a fixed order, and stop in the reverse order."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Raw
from twisted.application.service import Service
from twisted.internet.defer import Deferred, maybeDeferred

from flip.base.log import Logger
from flip.config import Config
from flip.process.memories import Memories, resume, save
from flip.process.part import Part

_log = Logger()


class OrderedService(Service):
    """A service made of parts, each of which depends on the ones before it.

    Twisted's MultiService stops its children concurrently. This class waits for each part to stop
    before it stops the preceding one.
    """

    def __init__(self) -> None:
        self._ordered: Sequence[Part] = ()
        self._started: list[Part] = []

    def start_parts(self, parts: Sequence[Part], memories: Memories, *, graceful: bool) -> None:
        """Resume and start the parts in order. If one raises, stop those that have started.

        :param graceful: whether the peers have waited for this run; see `Memory.lasting`.
        """
        Service.startService(self)
        self._ordered = parts
        try:
            for part in parts:
                resume(part.remembering(), memories, graceful=graceful)
                part.start()
                self._started.append(part)
        except Exception:
            # Not `self.stopService`: a subclass's version may assume a complete start.
            OrderedService.stopService(self)
            raise

    def switch_parts(self, config: Config) -> None:
        """Apply a different configuration to the parts, in order."""
        for part in self._ordered:
            part.switch(config)

    def memories(self) -> dict[str, Raw]:
        """Return what the parts remember, for the next run."""
        memories: dict[str, Raw] = {}
        for part in self._ordered:
            memories |= save(part.remembering())
        return memories

    def stopService(self) -> Deferred[None]:
        """Stop the started parts in reverse order. An error in one does not skip the rest."""
        Service.stopService(self)
        return Deferred.fromCoroutine(self._stop_parts())

    async def _stop_parts(self) -> None:
        while self._started:
            part = self._started.pop()
            try:
                await maybeDeferred(part.stop)
            except Exception:  # noqa: BLE001
                _log.failure("error while stopping {name}", name=type(part).__name__)
