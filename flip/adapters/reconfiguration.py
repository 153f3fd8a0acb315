"""The released names and signatures of `flip.reconfiguration`.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from typing import Any

from flip.config import Config
from flip.consensus.applier import Configurable
from flip.consensus.host import HostAccess
from flip.consensus.revision import Revision
from flip.reconfiguration.config_commands import ConfigCommands
from flip.reconfiguration.file_watch import FileWatch
from flip.reconfiguration.inspection import interface_faults, untried_checks
from flip.reconfiguration.reload import Reload
from flip.wire.messages import Unservable


class _NodeClock:
    """The clock of a node that may not have started yet."""

    def __init__(self, running: Any) -> None:
        self._running = running

    def __getattr__(self, name: str) -> Any:
        parts = self._running() if callable(self._running) else self._running.parts
        return getattr(parts.clock, name)


def file_watch(
    self: FileWatch, running: Any, node: Reload, config_commands: ConfigCommands
) -> None:
    """Build a `FileWatch` that uses the clock of the running node."""
    clock: Any = _NodeClock(running)
    FileWatch.__init__(self, running, node, config_commands, clock)


async def unservable(self: Configurable, revision: Revision) -> tuple[Unservable, ...]:
    """Return the systems that would lack an interface or fail a new health check here."""
    return (await self.foresee(revision))[0]


def unusable_interfaces(host: HostAccess, before: Config, after: Config) -> list[Unservable]:
    """Return the data points that depend on an interface which is missing or unusable."""
    return [Unservable(*fault[:3]) for fault in interface_faults(host, before, after)]


def decisive_checks(before: Config, after: Config) -> list[str]:
    """Return the systems whose data points depend on a health check that has not passed yet."""
    return [name for name in after.me.systems if untried_checks(before, after.systems[name])]
