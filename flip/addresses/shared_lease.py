"""Raises an alarm while `shared_lease` is not in effect, and suspends it if it silences VIPs."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.internet.interfaces import IReactorTime

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.links import interfaces, vips_by_interface
from flip.alarms import AlarmCode, ReportAlarm
from flip.config import System
from flip.kernel.interface import InterfaceVips, Kernel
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
        self._vips: dict[str, list[InterfaceVips]] = {}
        self._loop = repeating(clock, self._check, "checking shared leases")

    def watch(self, systems: Mapping[str, System]) -> None:
        """Check these systems from now on."""
        self.stop()
        sharing = self._lifetimes.anchors
        for name in self._interfaces.keys() - sharing.keys():
            self._alarm(AlarmCode.LEASE_NOT_SHARED, None, name)
        self._interfaces = {name: interfaces(systems[name], version=4) for name in sharing}
        self._vips = {name: vips_by_interface(systems[name]) for name in sharing}
        self._lifetimes.unshared &= sharing.keys()
        if sharing:
            self._loop.start(INTERVAL)

    def stop(self) -> None:
        """Stop polling."""
        if self._loop.running:
            self._loop.stop()

    def _check(self) -> None:
        for name, anchor in self._lifetimes.anchors.items():
            present = sorted(self._kernel.links().keys() & self._interfaces.get(name, ()))
            obstacles = (self._kernel.anchor_obstacle(one, anchor) for one in present)
            reason = self._suspend(name) or next(filter(None, obstacles), None)
            message = reason and (
                f"{name}: shared_lease is not in effect because {reason}; each address is renewed"
                " separately"
            )
            self._alarm(AlarmCode.LEASE_NOT_SHARED, message, name)

    def _suspend(self, name: str) -> str | None:
        """Keep a system from using its anchor if a VIP would not answer then, and return why."""
        found = map(self._kernel.sharing_obstacle, self._vips.get(name, ()))
        reason = next(filter(None, found), None)
        if reason is None:
            self._lifetimes.unshared.discard(name)
        else:
            self._lifetimes.unshared.add(name)
        return reason
