"""The gate for everything that can draw a VIP's traffic to this node (R10).

With quorum, frames pass at once. Without it, `flip.addresses.neighbours.passive_link` decides, and
the kernel is kept from answering for a VIP that another host has.

That is called *muting*. A contested VIP, which another host has too, is muted entirely. On a *deaf*
link, where no neighbour answers, only the kernel's own requests from the VIPs are muted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from random import Random
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.addresses.neighbours.passive_link import NeighbourCheck, OwnerObserver, PassiveLink
from flip.addresses.neighbours.unmanaged import listed_as
from flip.addresses.vips.view import ViewHolder
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.wire.messages import RESTART_GRACE
from flip.errors import AddressError
from flip.kernel.interface import (
    Address,
    AnnouncementKind,
    Assigned,
    Kernel,
    Link,
    Macvlan,
    can_probe,
    is_link_local,
    parent_of,
)
from flip.reconciler.restart_ticket import MutedVips

RETRY = 2.0  # seconds between attempts to mute
LISTED = 1000  # IPs in a restart ticket, which must fit into an environment variable

_log = Logger()


class Transmitter(Protocol):
    """The methods of `flip.kernel.interface.Kernel` that send frames."""

    def announce(
        self, addresses: Iterable[Address], kind: AnnouncementKind | None = None
    ) -> Deferred[None]:
        """Announce addresses to all neighbours."""

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        """Send one frame from a macvlan."""

    def probe(self, address: Address) -> Deferred[str | None]:
        """Probe for another host that has an address."""


class _Muting(NamedTuple):
    """The addresses that are muted entirely, and those of which only the requests are muted."""

    entirely: list[Address]
    requests: list[Address]


class AnnouncementGate:
    """A `Transmitter` that applies R10, and a `flip.kernel.interface.AddressObserver`.

    Without quorum, it has a `PassiveLink` for each link with VIPs. Those decide what is contested
    or deaf, and `_mute` makes the kernel follow them.

    :param has_quorum: returns whether this node has quorum at this moment.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        rng: Random,
        has_quorum: Callable[[], bool],
        view: ViewHolder,
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._rng = rng
        self._has_quorum = has_quorum
        self._passive_links: dict[str, PassiveLink] = {}  # empty while this node has quorum
        self._view = view
        self._observers: list[OwnerObserver] = []
        self._timers = Timers(clock)
        self._muted = _Muting([], [])  # what the kernel currently mutes
        self._refusal: str | None = None  # why the last attempt to mute has failed

    def observe(self, observer: OwnerObserver) -> None:
        """Pass the findings of all later checks to an observer."""
        self._observers.append(observer)

    def look_for(self, expired: Iterable[Address]) -> None:
        """Check these VIPs too, present or not, instead of those of the previous call (R13)."""
        by_link: dict[PassiveLink, list[Address]] = {
            link: [] for link in self._passive_links.values()
        }
        if not self._has_quorum():
            for address in expired:
                if link := self._link_of(address):
                    by_link.setdefault(link, []).append(address)
        for link, addresses in by_link.items():
            link.look_for(addresses)

    def evaluate(self) -> None:
        """Start or stop checking links, after a change of quorum or configuration."""
        if self._has_quorum():
            self._discard_links()  # R6 announces what this node keeps
        else:
            for address in self._present():
                self._link_of(address)
        self._mute_soon()

    def stop(self) -> None:
        """Stop checking; stopping the kernel ends the muting."""
        self._timers.stop()
        self._discard_links()

    @property
    def muted(self) -> set[str]:
        """The IPs for which the kernel does not answer."""
        return {address.ip for address in self._muted.entirely}

    @property
    def problem(self) -> str | None:
        """Why the kernel answers for a VIP that another host has, or None if it does not."""
        if self._refusal is None:
            return None
        contested = self._wanted_muting().entirely
        if not contested:
            return None
        return (
            f"this node has no quorum, and draws traffic from another owner of {contested[0].ip}"
            f"{' and others' if len(contested) > 1 else ''}: {self._refusal}"
        )

    def leave_muted(self) -> MutedVips | None:
        """Keep the VIPs muted through a graceful restart; return what the next run must resume.

        The kernel keeps a copy of the muting for `RESTART_GRACE`, tied to a file descriptor. The
        next run inherits that, and ends the copy in `resume` once its own muting is in place.
        """
        entirely, requests = self._wanted_muting()
        if not (entirely or requests):
            return None
        try:
            descriptor = self._kernel.prolong_muting(entirely, requests, RESTART_GRACE)
        except AddressError as error:
            self._report_refusal(str(error))
            return None
        ips = frozenset(map(_zoned, entirely))
        deaf = frozenset(name for name, link in self._passive_links.items() if link.deaf)
        contested = ips if len(ips) <= LISTED else None  # None: treat every VIP as contested
        return MutedVips(descriptor, contested, deaf)

    def resume(self, left: MutedVips) -> None:
        """Take over the previous run's muting without a gap, once the kernel has started."""
        self.evaluate()
        for name, link in self._passive_links.items():
            if name in left.deaf:
                link.deafen()
            for address in self._present(name):
                # None stands for all. A link-local IP may be listed with or without its interface.
                if left.contested is None or left.contested & {address.ip, _zoned(address)}:
                    link.contest(address)
        self._mute()
        self._kernel.end_muting(left.descriptor)

    def announce(
        self, addresses: Iterable[Address], kind: AnnouncementKind | None = None
    ) -> Deferred[None]:
        """Announce addresses now if this node has quorum, and otherwise when a check allows it."""
        if self._has_quorum():
            return self._kernel.announce(addresses, kind)
        kinds = tuple(AnnouncementKind) if kind is None else (kind,)
        for address in addresses:
            if link := self._link_of(address):
                link.announce(address, kinds)
        return succeed(None)

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        """Refresh a virtual MAC now if this node has quorum, and otherwise if a check allows it."""
        if self._has_quorum():
            return self._kernel.refresh(macvlan)
        address = self._first_on(macvlan)
        if address is not None and (link := self._link_of(address)):
            link.refresh(address, macvlan)
        return succeed(None)

    def probe(self, address: Address) -> Deferred[str | None]:
        """Probe for another host that has an address, and act on its answer."""
        return Deferred.fromCoroutine(self._probe(address))

    async def _probe(self, address: Address) -> str | None:
        mac = await self._kernel.probe(address)
        if mac is not None:
            self.heard(address.interface, address.ip, claimed=True)
            if (shared := self._own_macvlan(address.interface, mac)) is not None:
                await self.refresh(shared)  # the reply has led switches to the other host
        return mac

    def _own_macvlan(self, parent: str, mac: str) -> Macvlan | None:
        """Return the macvlan on which this host has VIPs with this virtual MAC, or None."""
        macvlan = Macvlan(parent, bytes.fromhex(mac.replace(":", "")))  # these determine its name
        return None if self._first_on(macvlan) is None else macvlan

    def heard(self, interface: str, ip: str, claimed: bool) -> None:
        """Handle a neighbour's claim or request; see `flip.kernel.interface.Kernel.overhear`."""
        link = self._passive_links.get(interface)
        if link is None:
            return
        if ip not in self._view.current.vips:
            if claimed:
                link.neighbours.overheard(ip)
            return
        for address in self._kernel.places(ip):
            if parent_of(address.interface, self._kernel.links()) != interface:
                continue
            if not self._is_vip(address):
                continue
            if claimed:
                link.contest(address)
            else:
                link.hasten((address,))

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Check a VIP that was added while this node has no quorum."""
        if self._is_vip(address) and not self._has_quorum() and (link := self._link_of(address)):
            link.hasten((address,))
            self._mute_soon()

    def vanished(self, address: Address) -> None:
        """Ignore the removed address; the next check drops it."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """Ignore the change; each check reads the state of its link."""

    def _first_on(self, macvlan: Macvlan) -> Address | None:
        """Return any address of a macvlan, or None if this host has none there."""
        name = macvlan.name
        addresses = self._kernel.addresses() if name in self._kernel.links() else ()
        return next((address for address in addresses if address.interface == name), None)

    def _present(self, interface: str | None = None) -> list[Address]:
        """Return the VIPs on this host or on one link, including those left by a previous run."""
        links = self._kernel.links()
        if interface is None:
            names = set(links)
        else:  # the link itself, and its macvlans
            names = {name for name in links if parent_of(name, links) == interface}
        present = self._kernel.addresses()
        return [
            address for address in present if address.interface in names and self._is_vip(address)
        ]

    def _is_vip(self, address: Address) -> bool:
        """Return whether an address is a VIP on a LAN; a link-local IP is one only on its link."""
        view = self._view.current
        ip = address.ip
        if ip not in view.link_local:
            return ip in view.vips and ip not in view.routed
        vip_on_same_link = listed_as(address, view.link_local[ip], self._kernel.links())
        return vip_on_same_link is not None

    def _link_of(self, address: Address) -> PassiveLink | None:
        """Return an address's `PassiveLink`, started if need be; None if it cannot be probed."""
        links = self._kernel.links()
        name = parent_of(address.interface, links)
        if (
            name not in self._passive_links
            and not self._timers.stopped
            and can_probe(links.get(name))
        ):
            kernel = self._kernel
            vips = partial(self._present, name)
            neighbours = NeighbourCheck(kernel, name, self._view)
            self._passive_links[name] = PassiveLink(
                self._clock,
                kernel,
                self._rng,
                name,
                neighbours,
                vips=vips,
                changed=self._mute_soon,
                observers=self._observers,
            )
        return self._passive_links.get(name)

    def _discard_links(self) -> None:
        for link in self._passive_links.values():
            link.stop()
        self._passive_links.clear()

    def _is_muting(self) -> bool:
        return bool(self._muted.entirely or self._muted.requests)

    def _mute_soon(self) -> None:
        if self._passive_links or self._is_muting():
            self._timers.start(0, self._mute)

    def _wanted_muting(self) -> _Muting:
        """Return the addresses to mute entirely, and those whose requests to mute."""
        entirely = []
        requests = []
        for name, link in self._passive_links.items():
            entirely += [address for address in link.contested if self._is_vip(address)]
            if link.deaf:
                requests += self._present(name)
        return _Muting(entirely, requests)

    def _mute(self) -> None:
        self._timers.cancel(self._mute)
        entirely, requests = self._wanted_muting()
        if not (entirely or requests or self._is_muting()):
            return
        try:
            self._kernel.mute(entirely, requests)
        except AddressError as error:
            self._muted = _Muting([], [])  # a refused `mute` also ends all earlier muting
            self._report_refusal(str(error))
            self._timers.start(RETRY, self._mute)
            return
        if entirely and not self._muted.entirely:
            _log.warn(
                "another host has {ip} and this node has no quorum, so it stops answering ARP and"
                " neighbour discovery for the VIPs that both have",
                ip=entirely[0].ip,
            )
        elif self._muted.entirely and not entirely:
            _log.info("this node answers for all of its VIPs again")
        self._muted = _Muting(entirely, requests)
        self._refusal = None

    def _report_refusal(self, refusal: str) -> None:
        if refusal != self._refusal:
            self._refusal = refusal
            _log.error(
                "cannot control the kernel's ARP and neighbour discovery, so clients may reach this"
                " node instead of a VIP's other owner (needs nf_tables and Linux 5.12): {error}",
                error=refusal,
            )


def _zoned(address: Address) -> str:
    """Return the IP of an address, with its interface if it is link-local."""
    return f"{address.ip}%{address.interface}" if is_link_local(address.ip) else address.ip
