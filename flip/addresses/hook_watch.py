"""Notices when a VIP that the hook `ip_up` has added is gone from this host.

The address provider watches its own VIPs. A system that keeps its hooks would otherwise count as
served for ever. Here it is reported like a failed verification, so `alive` runs again, and health
shows the VIP as missing until that has succeeded.

A user's own program of that name may add the VIP elsewhere, or not at all. Its VIPs therefore
count as gone only if they have been seen here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from ipaddress import ip_address
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.config import Config
from flip.config.address_hooks import names_address_hook
from flip.config.hosts import host
from flip.process.part import Part
from flip.process.programs.hooks import is_own
from flip.reconciler.local.local_ownership import Resource
from flip.reconciler.per_system.system import SystemReconciler
from flip.reconciler.reconciler import Reconciler

PAUSE = 0.1  # seconds from a change to the examination, which also paces repeated repairs

_log = Logger()


class AddressPresence(Protocol):
    """Knows which addresses this host has, without any capability."""

    def start(self, changed: Callable[[], None]) -> Deferred[None]:
        """Call `changed` whenever an address may have come or gone; fail with `AddressError`."""

    def stop(self) -> None:
        """Stop following the addresses."""

    def catch_up(self) -> bool:
        """Process what the kernel has reported; return whether `has` can be trusted now."""

    def has(self, ip: str, interface: object) -> bool:
        """Return whether an interface has an IP; any interface counts if that one is unknown."""


class HookedVipWatch(Part):
    """Watches the held VIPs of the systems whose `alive` is named `ip_up`.

    :param presence: makes the view of this host's addresses, when a system first needs it.
    """

    def __init__(
        self, clock: IReactorTime, reconciler: Reconciler, presence: Callable[[], AddressPresence]
    ) -> None:
        self._reconciler = reconciler
        self._make_presence = presence
        self._presence: AddressPresence | None = None
        self._seen: set[Resource] = set()  # present at some time since they were acquired
        self._timers = Timers(clock)

    def start(self) -> None:
        """Begin to watch, if any system needs that."""
        self._reconciler.ownership.subscribe(self._ownership_changed)
        self._follow_systems()

    def switch(self, config: Config) -> None:
        """Follow the systems that the reconciler has now."""
        self._follow_systems()

    def stop(self) -> None:
        """Stop watching."""
        self._timers.stop()
        if self._presence is not None:
            self._presence.stop()

    def _watched(self) -> dict[str, SystemReconciler]:
        systems = self._reconciler.systems
        return {
            name: system for name, system in systems.items() if names_address_hook(system.system)
        }

    def _follow_systems(self) -> None:
        if self._presence is None and self._watched():
            self._presence = self._make_presence()
            started = self._presence.start(self._examine_soon)
            started.addCallbacks(lambda _: self._examine_soon(), self._refused)

    def _refused(self, failure: Failure) -> None:
        if not self._timers.stopped:
            _log.error(
                "cannot list this host's addresses, so this node will not notice if a VIP of ip_up"
                " disappears: {error}",
                error=failure.getErrorMessage(),
            )
        self._timers.stop()

    def _ownership_changed(self, system: str, members: Sequence[str]) -> None:
        if self._presence is not None:
            held = self._reconciler.ownership.held
            changed = ((system, member) for member in members)
            self._seen.difference_update(resource for resource in changed if resource not in held)
            self._examine_soon()

    def _examine_soon(self) -> None:
        self._timers.ensure(PAUSE, self._examine)

    def _examine(self) -> None:
        assert self._presence is not None
        if not self._presence.catch_up():
            self._examine_soon()
            return
        for system in self._watched().values():
            if gone := dict(self._gone(system, self._presence)):
                system.vanished(gone)

    def _gone(
        self, system: SystemReconciler, presence: AddressPresence
    ) -> Iterator[tuple[str, str]]:
        """Yield each held data point that lacks a VIP, with the reason."""
        alive = system.hooks["alive"]
        must_be_here = is_own(alive) and alive.arguments is None
        held = self._reconciler.ownership.held
        for datum in system.holdings.keys() & system.points:
            point = system.system.points[datum]
            for member in point.members:
                resource = (system.system.name, member)
                address = host(member)
                if address is None or resource not in held:
                    continue
                ip = str(ip_address(address.packed))
                if presence.has(ip, point.config.get("interface")):
                    self._seen.add(resource)
                elif must_be_here or resource in self._seen:
                    yield datum, f"{ip} was removed"
