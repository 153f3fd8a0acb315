"""Keeps the virtual MACs of held data points reachable, and the gateways behind them.

A virtual MAC address moves between nodes with its VIPs. On the owner, it belongs to a macvlan
interface whose parent is the configured interface.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network

from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.neighbours.gate import Transmitter
from flip.addresses.vips.managed import ManagedAddresses
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.throttle import Throttle
from flip.base.timers import Timers
from flip.kernel.interface import Address, Kernel, Macvlan, is_macvlan, parent_of

INTERVAL = 1.0  # seconds between two frames from a virtual MAC, as in VRRP
LOG_INTERVAL = 60.0  # minimum seconds between two logged failures

_log = Logger()


def macvlan_to(gateway: str, parent: str, kernel: Kernel) -> str | None:
    """Return the macvlan that a route must use, if only a VIP there can be its source.

    That is so if only a VIP is in the gateway's subnet, or if the parent has no address of the
    gateway's IP version, apart from a link-local IPv6 one.

    :param gateway: the unspecified address for a route without one.
    """
    links = kernel.links()
    macvlans = {name for name in filter(is_macvlan, links) if parent_of(name, links) == parent}
    hop = ip_address(gateway)
    if not macvlans:
        return None
    present = [address for address in kernel.addresses() if address.version == hop.version]
    # The interfaces with an address in the gateway's subnet; failing that, with any address.
    source_interfaces = {
        address.interface
        for address in present
        if address.prefix < hop.max_prefixlen
        and hop in ip_network((address.ip, address.prefix), strict=False)
    }
    if source_interfaces.isdisjoint({parent, *macvlans}):
        source_interfaces = {
            address.interface for address in present if not address.ip.startswith("fe80:")
        }
    if parent in source_interfaces:
        return None
    return min(source_interfaces & macvlans, default=None)  # any will do, but always the same


class VirtualMacRefresh:
    """Calls `flip.kernel.interface.Kernel.refresh` for each virtual MAC that this node holds.

    Replies usually leave through the parent interface, with its MAC address. Switches would thus
    forget the virtual one, or keep a wrong port that they learned from a previous owner.

    :param disputed: returns whether a peer also claims an address; see
        `flip.addresses.neighbours.announcer.Announcer`.
    :param refreshed: called after each round, with the first VIP of each data point by macvlan.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Transmitter,
        managed: ManagedAddresses,
        disputed: Callable[[Address], bool],
        refreshed: Callable[[Mapping[Macvlan, Sequence[Address]]], None] = lambda held: None,
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._managed = managed
        self._disputed = disputed
        self._refreshed = refreshed
        self._points: dict[Point, None] = {}
        self._timers = Timers(clock)
        self._log_throttle = Throttle(clock.seconds, LOG_INTERVAL)

    def acquired(self, points: Iterable[Point]) -> None:
        """Refresh the virtual MACs of these data points for as long as they are held."""
        self._points.update(dict.fromkeys(filter(self._has_macvlan, points)))
        self._schedule()

    def stop(self) -> None:
        """Stop refreshing."""
        self._points.clear()
        self._timers.stop()

    def _has_macvlan(self, point: Point) -> bool:
        return point in self._managed and self._managed[point].assignment.macvlan is not None

    def _schedule(self) -> None:
        if self._points:
            self._timers.ensure(INTERVAL, self._refresh)

    def _refresh(self) -> None:
        now = self._clock.seconds()
        self._points = dict.fromkeys(filter(self._has_macvlan, self._points))
        self._schedule()
        assignments = (self._managed[point].assignment for point in self._points)
        held: dict[Macvlan, list[Address]] = {}
        for assignment in assignments:
            if assignment.macvlan is not None:
                held.setdefault(assignment.macvlan, []).append(assignment.addresses[0])
        for macvlan, addresses in held.items():
            address = addresses[-1]  # one frame for each macvlan, however many data points share it
            if self._managed.is_valid(address, now) and not self._disputed(address):
                self._kernel.refresh(macvlan).addErrback(self._failed)
        self._refreshed(held)

    def _failed(self, failure: Failure) -> None:
        if self._log_throttle.allows():
            _log.error(
                "cannot refresh a virtual MAC, so switches may forget it: {error}",
                error=failure.getErrorMessage(),
            )
