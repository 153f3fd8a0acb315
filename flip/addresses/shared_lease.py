"""Raises an alarm while `shared_lease` is configured but not in effect."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.internet.interfaces import IReactorTime

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.links import interfaces
from flip.alarms import AlarmCode, ReportAlarm
from flip.config import System
from flip.kernel.interface import Kernel, parent_of
from flip.membership.repeat import repeating

INTERVAL = 2.0  # seconds; Linux sends no notification when these settings change


class SharedLeaseCheck:
    """Polls the interfaces of the systems that have `shared_lease`."""

    def __init__(
        self, clock: IReactorTime, kernel: Kernel, lifetimes: Lifetimes, alarm: ReportAlarm
    ) -> None:
        self._kernel = kernel
        self._lifetimes = lifetimes
        self._alarm = alarm
        self._interfaces: dict[str, frozenset[str]] = {}
        self._loop = repeating(clock, self._check, "checking shared leases")

    def watch(self, systems: Mapping[str, System]) -> None:
        """Check these systems from now on."""
        self.stop()
        sharing = self._lifetimes.anchors
        for name in self._interfaces.keys() - sharing.keys():
            self._alarm(AlarmCode.LEASE_NOT_SHARED, None, name)
        self._interfaces = {name: interfaces(systems[name], version=4) for name in sharing}
        if sharing:
            self._loop.start(INTERVAL)

    def stop(self) -> None:
        """Stop polling."""
        if self._loop.running:
            self._loop.stop()

    def _check(self) -> None:
        for name, anchor in self._lifetimes.anchors.items():
            links, used = self._kernel.links(), self._interfaces.get(name, ())
            present = sorted(one for one in links if one in used or parent_of(one, links) in used)
            obstacles = (self._kernel.anchor_obstacle(one, anchor) for one in present)
            reason = next(filter(None, obstacles), None)
            message = reason and (
                f"{name}: shared_lease is not in effect because {reason}; each address is renewed"
                " separately"
            )
            self._alarm(AlarmCode.LEASE_NOT_SHARED, message, name)
