"""The Linux `Kernel`: netlink for addresses and links, packet sockets for ARP and NDP."""

from __future__ import annotations

import errno
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred, succeed

from flip.base.advice import sysctl_name
from flip.base.time_slicer import TimeSlicer
from flip.base.timers import Timers
from flip.errors import AddressError
from flip.kernel import capabilities
from flip.kernel.addressing.changes import Changes
from flip.kernel.addressing.device_routes import has_own_ipv4
from flip.kernel.addressing.plans import misplaced
from flip.kernel.addressing.scope import answers_for_host, is_promoting, sysctl
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import ChangeNotifier, KernelWatch
from flip.kernel.arp_ndp import tokens
from flip.kernel.arp_ndp.announcement import Gateways, announcement
from flip.kernel.arp_ndp.budget import ProbeBudget
from flip.kernel.arp_ndp.muting import Muting, close_prolonged
from flip.kernel.arp_ndp.neighbours import cached_ips, cached_on
from flip.kernel.arp_ndp.packets import Packets
from flip.kernel.arp_ndp.probe import (
    AdvertisementFrameReader,
    AdvertisementReader,
    ArpReader,
    PendingProbes,
    question,
    unicast_question,
)
from flip.kernel.arp_ndp.replies import NeighbourReplies
from flip.kernel.blocking import outgoing
from flip.kernel.connection_reset import ConnectionResetter
from flip.kernel.connections import TcpConnections
from flip.kernel.fib.interface_routes import InterfaceRoutes
from flip.kernel.fib.routes import LinuxRouting
from flip.kernel.fib.routing import Routing
from flip.kernel.host_settings import Sysctls, setting_obstacle, setting_warning, sharing_obstacle
from flip.kernel.interface import (
    AddAddress,
    Address,
    AddressObserver,
    AnnouncementKind,
    Assigned,
    InterfaceVips,
    Link,
    Macvlan,
    Neighbour,
    RemoveAddress,
    Renewal,
    can_probe,
    parent_of,
)
from flip.kernel.macvlan.deletion import MacvlanDeleter
from flip.kernel.macvlan.devices import Macvlans, SettingsWatch
from flip.kernel.macvlan.refreshes import ForeignRefreshes, refresh_frame
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import pack
from flip.kernel.readers import Reader
from flip.kernel.sockets import HostSockets, Sockets, socket_error
from flip.kernel.subnets import Network, attached_subnets

if TYPE_CHECKING:
    from flip.kernel.draining.arp import ArpChanges
    from flip.kernel.draining.interface import DrainingKernel

PROBE_LIMIT = 0.2  # seconds; a neighbour on the same Ethernet answers within a few milliseconds


class LinuxKernel:
    """The Linux implementation of `flip.kernel.interface.Kernel`, which documents the methods.

    :param missing: returns the capabilities that this process lacks.
    """

    def __init__(
        self,
        reactor: Any,
        sockets: Sockets | None = None,
        missing: Callable[[], Sequence[str]] = capabilities.missing,
    ) -> None:
        self._reactor = reactor
        self._sockets = sockets or HostSockets()
        self._missing = missing
        pace = TimeSlicer(reactor)
        # The parts call each other, so lambdas refer to those that are created later.
        self._table = Table(reactor.seconds, lambda subject: self._notifier.touched(subject))
        self._notifier = ChangeNotifier(reactor, pace, self._table.addresses, self._table.links)
        self._exchange = KernelRequests(
            reactor, pace, lambda: self._sockets.netlink(0), lambda: self._watch.mark_stale()
        )
        self._watch = KernelWatch(reactor, pace, self._table, self._exchange, self._sockets.netlink)
        connections = TcpConnections(self._sockets.diagnosis)
        resetter = ConnectionResetter(self._table, self._exchange, connections, pace)
        self._deleter = MacvlanDeleter(
            reactor,
            self._table.links,
            lambda: self._sockets.netlink(0),
            lambda name: self._macvlans.is_taken(name),
        )
        self._macvlans: Macvlans = Macvlans(self._table, self._watch, self._exchange, self._deleter)
        self._settings = SettingsWatch(reactor, self._macvlans)
        self._watch.reconfigured = self._settings.reconfigured
        self._changes = Changes(
            reactor.seconds,
            pace,
            self._table,
            self._watch,
            self._exchange,
            resetter,
            macvlans=self._macvlans,
        )
        self.budget = ProbeBudget(reactor.seconds, self._table.links)
        # With a shared time slice, the announcements of one batch would wait behind the next batch.
        self._packets = Packets(reactor, TimeSlicer(reactor), self.budget.count)
        self._replies = NeighbourReplies(self._sockets)
        self._gateways = Gateways(reactor.seconds)
        self._route_exists: Callable[[int, int], bool] = InterfaceRoutes(self._sockets).exist
        self._sysctl: Sysctls = sysctl
        self._probes = PendingProbes(reactor, self._table.links, PROBE_LIMIT)
        self._muting = Muting(lambda: self._sockets.netfilter(), self._table.links)
        self._refreshes = ForeignRefreshes(lambda: self._sockets.rarp(), self._table.links)
        self._timers = Timers(reactor)  # of the table, which must not import Twisted
        self._readers: list[Reader] = []
        self._vips: Collection[str] = ()  # see `expect_vips`
        self._arp_changes: ArpChanges = {}  # those of connection draining, which are temporary

    def start(self) -> Deferred[None]:
        """Open the sockets, and dump the current addresses and interfaces."""
        return Deferred.fromCoroutine(self._start())

    async def _start(self) -> None:
        """Start; a missing capability takes precedence over the errors that it may cause."""
        problem = capabilities.problem(self._missing())
        try:
            # Dump even without capabilities, so that releasing an absent address can succeed.
            self._exchange.open()
            await self._watch.open()
            if not problem:
                self._open_packets()
                await self._macvlans.remove_leftovers()
        except AddressError:
            self.stop()
            if not problem:
                raise
        if problem:
            self.stop()
            raise AddressError(f"{problem}.", errno.EPERM)
        self._notifier.open()

    def stop(self) -> None:
        """Close the sockets, and delete the macvlans that are no longer needed."""
        self._notifier.close()
        self._table.order.sources.stop()
        self._watch.close()
        self._settings.stop()
        self._exchange.close()
        self._probes.close()
        for reader in self._readers:
            reader.close()
        self._readers.clear()
        self._packets.close()
        self._replies.close()
        self._refreshes.close()
        self._muting.close()
        self._deleter.flush()

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        """Apply changes in batches."""
        # A `Renewal` holds its cached messages. Anything else is copied, because it may be queued.
        return self._changes.make(changes if isinstance(changes, Renewal) else tuple(changes))

    def addresses(self) -> Mapping[Address, Assigned]:
        """Return the addresses that are present."""
        return self._table.addresses

    def places(self, ip: str) -> Collection[Address]:
        """Return every assignment of an IP address."""
        return self._table.places(ip)

    def links(self) -> Mapping[str, Link]:
        """Return the interfaces by name."""
        return self._table.links

    def announce(
        self, addresses: Iterable[Address], kind: AnnouncementKind | None = None
    ) -> Deferred[None]:
        """Announce addresses to all neighbours once."""
        kinds = AnnouncementKind if kind is None else (kind,)
        frames = announcement(addresses, self._table.links, kinds, self._gateways)
        return Deferred.fromCoroutine(self._packets.send(frames))

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        """Send one frame from a macvlan."""
        frame = macvlan.name, refresh_frame(macvlan, self._table.links)
        return Deferred.fromCoroutine(self._packets.send([frame]))

    def foreign_refreshes(self, macvlans: Collection[Macvlan]) -> Mapping[Macvlan, str | None]:
        """Return the macvlans whose address a second host has refreshed since the last call."""
        return self._refreshes.read(macvlans)

    def probe(self, address: Address, source: str | None = None) -> Deferred[str | None]:
        """Probe once for another host that has an address."""
        return Deferred.fromCoroutine(self._probe(address, source))

    def resolve(self, address: Address, source: str | None) -> Deferred[str | None]:
        """Ask once for an address, and wait for a reply to this host."""
        return Deferred.fromCoroutine(self._probe(address, source, replies=True))

    def ask_neighbour(self, neighbour: Neighbour, source: str | None) -> None:
        """Send one request, whose reply `neighbour_replies` will return."""
        link = self._table.links[neighbour.interface]
        address = Address(link.name, neighbour.ip, 0)
        self._replies.expect(address.version)
        if source is None and address.version == 6:
            source = str(ip_address(tokens.derived_link_local(link.mac)))
        if neighbour.mac:
            self._packets.send_now(unicast_question(neighbour, link.mac, source))
        else:
            self._packets.send_now(question(address, link.mac, source))

    def neighbour_replies(self) -> list[Neighbour]:
        """Return the neighbours that have replied since the last call."""
        return self._replies.read()

    def hear_requests(self, heard: Callable[[str, bytes, bytes], None] | None) -> None:
        """Report the neighbours' requests, or stop doing so."""
        self._probes.hear_requests(heard)

    async def _probe(
        self, address: Address, source: str | None, *, replies: bool = False
    ) -> str | None:
        link = self._table.links.get(address.interface)
        if link is None or not (link.up and can_probe(link)):
            return None
        if source is None and address.version == 6:
            source = self._ipv6_probe_source(link)
        frame = question(address, link.mac, source)
        # Listen before sending, so that no reply is missed. The timeout begins with `sent`.
        sent: Deferred[None] = Deferred()
        answered = self._probes.wait(address, replies=replies, sent=sent)
        try:
            await self._packets.send([frame])
        except AddressError:
            answered.addErrback(lambda failure: failure.trap(CancelledError))
            answered.cancel()
            raise
        sent.callback(None)
        return await answered

    def _ipv6_probe_source(self, link: Link) -> str:
        """Return the link-local IP to probe from, and make sure that replies to it are read."""
        source = str(ip_address(tokens.link_local_source(link, self._table.addresses, self._vips)))
        if not self._receives(link.name, source):
            self._read_advertisement_frames()
        return source

    def _receives(self, interface: str, ip: str) -> bool:
        """Return whether an interface accepts packets for an IP."""
        places = (place for place in self._table.places(ip) if place.interface == interface)
        return any(self._table.addresses[place].serving for place in places)

    def _read_advertisement_frames(self) -> None:
        """Open that socket at its first use, because its filter runs for every IPv6 packet."""
        is_open = any(isinstance(reader, AdvertisementFrameReader) for reader in self._readers)
        is_running = bool(self._readers)
        if is_open or not is_running:
            return
        try:
            sock = self._sockets.advertisement_frames()
        except OSError as error:
            raise socket_error("Cannot open a packet socket", error) from error
        self._readers.append(
            AdvertisementFrameReader(self._reactor, sock, self._probes, self._receives)
        )

    def send_token(self, address: Address, token: bytes, *, claim: bool) -> Deferred[None]:
        """Send a token in a request for an address, or in its announcement."""
        link = self._table.links.get(address.interface)
        if link is None or not (link.up and can_probe(link)):
            return succeed(None)
        ip = pack(address.ip)
        if address.version == 4:
            frame = tokens.arp_frame(link.mac, ip, token, claim=claim)
        else:
            source = tokens.link_local_source(link, self._table.addresses, self._vips)
            if claim:
                _, router = self._gateways.of(link.name, 6, link)
                frame = tokens.advertisement(link.mac, source, ip, token, router=router)
            else:
                frame = tokens.solicitation(link.mac, source, ip, token)
        return Deferred.fromCoroutine(self._packets.send([(link.name, frame)]))

    def hear_tokens(self, heard: Callable[[str, str, bytes], None] | None) -> None:
        """Report the neighbours' tokens, or stop doing so."""
        self._probes.hear_tokens(heard)

    def mute(self, entirely: Collection[Address], requests: Collection[Address]) -> None:
        """Keep the kernel from using addresses in ARP and neighbour discovery."""
        self._muting.replace(entirely, requests)

    def prolong_muting(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float
    ) -> int:
        """Mute addresses for a limited time that outlasts `stop`."""
        return self._muting.prolong(entirely, requests, seconds)

    def end_muting(self, descriptor: int) -> None:
        """End a prolonged muting."""
        close_prolonged(descriptor)

    def neighbours_on(self, interface: str) -> Deferred[list[str]]:
        """List the gateways and cached neighbours of an interface and its macvlans."""
        return Deferred.fromCoroutine(self._neighbours_on(interface))

    async def _neighbours_on(self, interface: str) -> list[str]:
        numbers = [link.number for link in self._with_macvlans(interface)]
        return self.gateways_on(interface) + await cached_on(self._exchange, numbers)

    def gateways_on(self, interface: str) -> list[str]:
        """List the gateways of an interface and its macvlans."""
        gateways: list[str] = []
        for link in self._with_macvlans(interface):
            for version in (4, 6):
                packed_ips, _is_router = self._gateways.of(link.name, version, link)
                gateways += (str(ip_address(packed)) for packed in packed_ips)
        return gateways

    def _with_macvlans(self, interface: str) -> list[Link]:
        links = self._table.links
        return [link for name, link in links.items() if parent_of(name, links) == interface]

    def overhear(self, ips: Collection[str], heard: Callable[[str, str, bool], None]) -> None:
        """Report when a neighbour claims or asks for one of these IPs."""
        self._probes.watch(ips, heard)

    def neighbour_ips(self, mac: str) -> Deferred[list[str]]:
        """Look up a MAC address in the neighbour caches."""
        return Deferred.fromCoroutine(cached_ips(self._exchange, mac))

    def observe(self, observer: AddressObserver) -> None:
        """Register an observer for all later changes."""
        self._notifier.observe(observer)

    def supervise_order(self, changed: Callable[[], None]) -> None:
        """Add IPv4 /32 addresses behind the host's own from now on."""
        self._table.order.supervised = True
        self._table.order.sources.supervise(self._timers)
        self._table.order_changed = changed

    def expect_vips(self, ips: Collection[str]) -> None:
        """Name the configured VIPs, so that they are not taken for the host's own addresses."""
        self._vips = ips
        self._table.order.expect(ips)

    def misplaced(self) -> Collection[Address]:
        """Return flip's addresses that an `AddAddress` would correct."""
        return list(misplaced(self._table))

    def outgoing(self, ip: str) -> int | None:
        """Return the index of the interface through which a destination is routed, or None."""
        return outgoing(self._sockets, ip)

    @contextmanager
    def cached_settings(self) -> Iterator[None]:
        """Read each sysctl and each `has_route` only once, until the context ends."""
        before = self._sysctl, self._route_exists
        self._sysctl = cache(self._sysctl)
        self._route_exists = cache(self._route_exists)
        try:
            yield
        finally:
            self._sysctl, self._route_exists = before

    def subnets_on(self, interface: str) -> frozenset[Network]:
        """Return the subnets to which the host's own addresses attach an interface."""
        return attached_subnets(interface, self._table.addresses, self._vips)

    def has_own_ipv4(self, interface: str) -> bool:
        """Return whether an interface has an IPv4 address that is neither a VIP nor flip's."""
        return has_own_ipv4(interface, self._table, self._vips)

    def has_route(self, interface: str, version: int) -> bool:
        """Return False if no route, except link-local ones, leads through an existing interface."""
        return self._route_exists(self._table.links[interface].number, version)

    def anchor_obstacle(self, interface: str, anchor: str) -> str | None:
        """Return why addresses on an interface cannot share this anchor's lifetime, or None."""
        for name in ("all", interface):
            if is_promoting(name):
                return f"the sysctl {sysctl_name(name, 'promote_secondaries')} is on"
        link = self._table.links.get(interface)
        is_temporary = link is not None and "arp_ignore" in self._arp_changes.get(link.number, ())
        if not answers_for_host(interface) and not is_temporary:
            name = interface if answers_for_host("all") else "all"
            return f"the sysctl {sysctl_name(name, 'arp_ignore')} is 3"
        if link is not None and link.up and self._table.order.sources.needs_vip(link.number, 4):
            return f"{interface} has no address of its own, so its VIPs must be source addresses"
        if anchor in self._table.anchor_index.broken:
            return "addresses have outlived their anchor since this node started"
        return None

    def setting_obstacle(self, vips: InterfaceVips) -> str | None:
        """Return the host setting that would keep VIPs from working, or None."""
        link = self._table.links.get(vips.interface)
        present = self._table.addresses
        if link is not None and (reason := setting_obstacle(self._sysctl, vips, link, present)):
            return reason
        if vips.macvlan is None:
            return None
        return self._macvlans.obstacle(vips.macvlan) or None

    def sharing_obstacle(self, vips: InterfaceVips) -> str | None:
        """Return why VIPs would not answer ARP if they had an anchor, or None."""
        link = self._table.links.get(vips.interface)
        if link is None or not link.announces:
            return None
        return sharing_obstacle(self._sysctl, vips, self._table.addresses)

    def setting_warning(self, vips: InterfaceVips) -> str | None:
        """Return the host setting under which VIPs work, but not as configured, or None."""
        return setting_warning(self._sysctl, vips)

    def replacement(self, interface: str) -> str | None:
        """Return why this process has just deleted a macvlan with its addresses, or None."""
        return self._macvlans.replacement(interface)

    def watch_settings(self, changed: Callable[[], None]) -> None:
        """Call a function after each check of the host's settings."""
        self._settings.notify(changed)

    def routing(self, removed: Callable[[], None]) -> Routing:
        """Return an object that manages routes and rules."""
        return LinuxRouting(
            self._reactor, self._sockets, self._exchange, self._table.links, removed
        )

    def draining(self) -> DrainingKernel:
        """Return a new object for connection draining, which the caller closes."""
        from flip.kernel.draining.linux import LinuxDraining

        return LinuxDraining(self._reactor, self._sockets, self._table, self._arp_changes)

    def _open_packets(self) -> None:
        try:
            self._packets.open(self._sockets.packets(), self._sockets.cooked)
            arp = ArpReader(self._reactor, self._sockets.arp(), self._probes)
            self._readers.append(arp)
        except OSError as error:
            raise socket_error("Cannot open a packet socket", error) from error
        try:
            sock = self._sockets.advertisements()
        except OSError as error:
            if error.errno != errno.EAFNOSUPPORT:
                raise socket_error("Cannot open an ICMPv6 socket", error) from error
            return  # this kernel has no IPv6, so there are no IPv6 addresses to probe
        self._readers.append(
            AdvertisementReader(self._reactor, sock, self._probes, self._table.name)
        )
