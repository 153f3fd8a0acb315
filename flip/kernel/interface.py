"""The interface through which flip manages and observes the kernel's IP addresses.

`flip.kernel.linux.LinuxKernel` implements it for Linux, and the simulation on virtual time.
"""

from __future__ import annotations

import math
import os
import re
import zlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple, Protocol, overload

from flip.errors import AddressError
from flip.kernel.arp_ndp.frames import BROADCAST

if TYPE_CHECKING:
    from ipaddress import IPv4Network, IPv6Network

    from twisted.internet.defer import Deferred  # the hooks must not import Twisted

    from flip.kernel.draining.interface import DrainingKernel
    from flip.kernel.fib.routing import Routing

# The mark on flip's IPv4 and IPv6 addresses (IFA_PROTO, since Linux 5.18). Values up to 3 are
# reserved for the kernel; see iproute2's rt_addrprotos.
PROTOCOL = 0xF1
COPY_LABEL = "drain"  # of the copy on `lo` of an IPv4 VIP whose connections drain
LONGEST_LABEL = 15  # bytes of "INTERFACE:LABEL" (IFNAMSIZ without the terminating NUL)

_LINK_LOCAL = re.compile(r"fe[89ab][0-9a-f]:|169\.254\.")
_MACVLAN_NAME = re.compile("flip[0-9a-f]{6}")


class Address(NamedTuple):
    """An IP address on an interface; the three fields identify it to the kernel and to flip.

    :ivar interface: the interface's primary name, not an alternative name.
    :ivar ip: in the canonical form of `ipaddress`.
    :ivar prefix: the prefix length in bits.
    """

    interface: str
    ip: str
    prefix: int

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return 6 if ":" in self.ip else 4

    def __str__(self) -> str:
        return f"{self.ip}/{self.prefix} on {self.interface}"


class Assigned(NamedTuple):
    """The attributes of an address that is present on an interface.

    :ivar until: when its valid lifetime ends, in reactor seconds; None: never. The kernel checks at
        most once a second, so it may remove the address up to a second later. It also reports
        lifetimes rounded up to whole seconds, so this value can itself be up to a second late.
        Extensions by a `Renewal` are not reflected.
    :ivar label: the part of an IPv4 label after ``INTERFACE:``; IPv6 addresses have no label.
    :ivar marked: whether it carries flip's `PROTOCOL`; always false before Linux 5.18.
    :ivar serving: whether the kernel answers for it, which it does not while duplicate address
        detection is running or after it has failed.
    """

    until: float | None = None
    label: str | None = None
    marked: bool = False
    serving: bool = True


class Macvlan(NamedTuple):
    """The interface that gives addresses a virtual MAC; it exists only on their owner.

    :ivar parent: the name of the interface through which it sends and receives.
    """

    parent: str
    mac: bytes

    @property
    def name(self) -> str:
        """The interface name, which every run computes alike, and which leaves room for a label."""
        return f"flip{zlib.crc32(os.fsencode(self.parent) + self.mac) & 0xFFFFFF:06x}"

    def __str__(self) -> str:
        return f"macvlan {self.name} ({self.mac.hex(':')} on {self.parent})"


class InterfaceVips:
    """The VIPs that would share an interface, or a macvlan on it.

    :ivar versions: the IP versions among them.
    """

    def __init__(
        self, interface: str, macvlan: Macvlan | None, addresses: Iterable[Address]
    ) -> None:
        self.interface = interface
        self.macvlan = macvlan
        self._by_version: dict[int, list[Address]] = {}
        for address in addresses:
            self._by_version.setdefault(address.version, []).append(address)
        self.versions = frozenset(self._by_version)

    def of(self, version: int) -> list[Address]:
        """Return the addresses of one IP version; the caller must not change the list."""
        return self._by_version.get(version, [])


class AddAddress(NamedTuple):
    """A request to add an address, or to set the valid lifetime of an existing one.

    IPv6 addresses skip duplicate address detection. A /128 is added as deprecated (preferred
    lifetime 0), so that it is not the source of this host's packets; see
    `flip.kernel.addressing.sources`.

    :ivar valid: the valid lifetime in seconds (1 to 2**32 - 2); None: infinite.
    :ivar label: IPv4 only, see `label_fits`. An existing address keeps its label.
    :ivar by: the deadline by which the lifetime must end, in reactor seconds. The lifetime is
        capped when the request is sent, however long it was queued. The change fails with ``ETIME``
        if less than a second is left, or if this process stalled while sending it. In the latter
        case the address may be present, and the caller must remove it.
    :ivar marked: whether to set flip's `PROTOCOL`. Hooks do not, because they remove their own
        addresses.
    :ivar anchor: an address in 127.0.0.0/8. Where the kernel's settings allow it, the lifetime is
        set on the anchor, and all addresses anchored to it on this interface expire with it.
    :ivar macvlan: the address's interface, if it is to be created or repaired first. A different
        macvlan with the same parent and MAC address is taken over. The macvlan is deleted soon
        after the last of flip's addresses is removed from it.
    :ivar restore_by: the time after which the change fails with ``ETIME`` if the address is absent.
        A renewal that has waited must not bring back an address that has expired meanwhile.
    """

    address: Address
    valid: int | None = None
    label: str | None = None
    by: float | None = None
    marked: bool = True
    anchor: str | None = None
    macvlan: Macvlan | None = None
    restore_by: float = math.inf


class RemoveAddress(NamedTuple):
    """A request to remove exactly one address; it succeeds if the address is already absent.

    :ivar resets: whether to reset TCP connections to the address first, so that clients reconnect
        to the next owner. Ignored if the IP stays on a different interface or with a different
        prefix length, unless it is IPv6 link-local.
    """

    address: Address
    resets: bool = False


class Renewal(Sequence[AddAddress]):
    """A set of addresses whose valid lifetimes are repeatedly renewed together.

    `Kernel.apply` accepts it like any sequence of changes. When it gets the same object again and
    nothing else has changed, it reuses the packed messages.

    :ivar valid: the lifetime of all addresses. Like `by` and `restore_by`, it overrides the value
        in `additions`, and may change between renewals. `Kernel.apply` may lower it to meet `by`.
    :ivar packed: the kernel implementation's cache of packed messages, by lifetime.
    """

    def __init__(self, additions: Iterable[AddAddress]) -> None:
        self.additions = tuple(additions)
        self.valid = self.additions[0].valid
        self.by = self.additions[0].by
        self.restore_by = self.additions[0].restore_by
        self.packed: dict[int | None, object] = {}

    def __len__(self) -> int:
        return len(self.additions)

    @overload
    def __getitem__(self, at: int) -> AddAddress: ...
    @overload
    def __getitem__(self, at: slice) -> list[AddAddress]: ...
    def __getitem__(self, at: int | slice) -> AddAddress | list[AddAddress]:
        if isinstance(at, slice):
            return list(map(self._renewed, self.additions[at]))
        return self._renewed(self.additions[at])

    def _renewed(self, addition: AddAddress) -> AddAddress:
        return addition._replace(valid=self.valid, by=self.by, restore_by=self.restore_by)


class Link(NamedTuple):
    """A network interface.

    :ivar number: the interface index; a re-created interface gets a new one.
    :ivar mac: the hardware address, 6 bytes for Ethernet; empty if there is none.
    :ivar up: whether it is administratively up and has a carrier.
    :ivar announces: whether it has neighbours to announce to: Ethernet or InfiniBand, and neither
        loopback nor NOARP.
    :ivar broadcast: the link-layer broadcast address.
    :ivar port: the kind of its master device, such as "bridge" or "bond"; None if no master takes
        over its frames.
    :ivar lower: the index of its parent if it is a macvlan, and otherwise None.
    :ivar mtu: in bytes; 0 if unknown.
    :ivar vrf: the index of the VRF that it is a member of, or 0.
    :ivar table: the routing table of that VRF, or its own if it is a VRF; otherwise 0.
    :ivar enabled: whether it is administratively up, with or without a carrier.
    :ivar selective: whether it is a macvlan in source mode, which hears only listed senders.
    :ivar parent: the index of the interface that carries it, as a VLAN or the like; otherwise 0.
    :ivar master: the index of the device that `port` describes, or 0.
    """

    number: int
    name: str
    mac: bytes
    up: bool
    announces: bool
    broadcast: bytes = BROADCAST
    port: str | None = None
    lower: int | None = None
    mtu: int = 0
    vrf: int = 0
    table: int = 0
    enabled: bool = True
    selective: bool = False
    parent: int = 0
    master: int = 0


class Neighbour(NamedTuple):
    """An IP address of a different host on a link.

    :ivar mac: empty if it is unknown.
    """

    interface: str
    ip: str
    mac: bytes = b""


class SelectedRoute(NamedTuple):
    """The way that a packet of this host would take, as ``ip route get`` shows it.

    :ivar gateway: None if the destination is on the link.
    """

    interface: str
    gateway: str | None = None
    source: str | None = None


RouteLookup = Callable[[str], SelectedRoute | None]  # by destination; None if it has no route


def link_problem(name: str, link: Link | None) -> str | None:
    """Return why an interface cannot carry traffic, or None if it can."""
    if link is None:
        return f"there is no interface {name}"
    return None if link.up else f"link down: {name}"


def can_probe(link: Link | None) -> bool:
    """Return whether a link has neighbours that can be probed when it is up: Ethernet only."""
    return link is not None and link.announces and len(link.mac) == len(BROADCAST)


class AnnouncementKind(Enum):
    """A kind of announcement packet; neighbours differ in which kinds they learn from."""

    REQUEST = "a gratuitous ARP request, or an unsolicited neighbour advertisement"
    REPLY = "a gratuitous ARP reply; nothing for IPv6"
    QUESTION = "an ARP request or neighbour solicitation from the address to each gateway"


class AddressObserver(Protocol):
    """Receives address and link changes after they happen, whether or not flip made them.

    An observer is never called from inside a `Kernel` method. Its exceptions are logged.
    """

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Handle a new address; lifetime renewals are not reported."""

    def vanished(self, address: Address) -> None:
        """Handle an address that was removed, has expired, or lost its interface."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """Handle an interface that was added, changed or (`link` is None) removed."""


class Budget(Protocol):
    """The frames that a physical port may send; see `flip.kernel.arp_ndp.budget`."""

    def count(self, interface: str, frames: int = 1) -> None:
        """Count frames that this host sends now, or is about to be asked for."""

    def room(self, interface: str) -> int:
        """Return how many more frames the port of an interface may send now."""


class Kernel(Protocol):
    """Adds, removes, announces and monitors the addresses of this host."""

    @property
    def budget(self) -> Budget:
        """Counts every ARP and neighbour discovery frame that is sent."""

    def start(self) -> Deferred[None]:
        """Start, and fire once the initial state is known; observers are not notified of it.

        Delete flip's macvlans that have no address.

        Fail with `AddressError` if netlink is unavailable or a capability is missing. `addresses`
        and `links` then hold the last snapshot, or are empty if the dump failed too.
        """

    def stop(self) -> None:
        """Stop notifying observers and fail pending operations; addresses stay in place."""

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        """Apply changes in batches, in order and after those of earlier calls.

        Only a `Renewal` may overtake earlier calls, if they concern other addresses.

        Fire with an error or None (success) for each change. The Deferred itself never fails: if
        netlink is unavailable, every change gets that error.
        """

    def addresses(self) -> Mapping[Address, Assigned]:
        """Return the addresses last reported by the kernel, as a view that must not be stored."""

    def places(self, ip: str) -> Collection[Address]:
        """Return every assignment of an IP address, on any interface and with any prefix."""

    def links(self) -> Mapping[str, Link]:
        """Return the interfaces by name, as a view that must not be stored."""

    def announce(
        self, addresses: Iterable[Address], kind: AnnouncementKind | None = None
    ) -> Deferred[None]:
        """Announce addresses to all neighbours, once and immediately.

        Send one kind of packet, or by default all kinds in sequence, so that every address gets its
        first packet before any gets its second. Skip interfaces that are missing, are down or have
        no neighbours; the caller must announce again when the link comes up. Fail with
        `AddressError` if sending fails.
        """

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        """Send one frame from a macvlan, for the switches, or fail with `AddressError`."""

    def foreign_refreshes(self, macvlans: Collection[Macvlan]) -> Mapping[Macvlan, str | None]:
        """Return the macvlans whose address a second host has refreshed since the last call.

        Each has that host's own MAC address, if it is known. Until the next call, listen only for
        the given macvlans.

        :raises AddressError: this host cannot listen.
        """

    def probe(self, address: Address, source: str | None = None) -> Deferred[str | None]:
        """Send one probe to find out whether another host has an address.

        Fire with the MAC of the first responder, or with None on timeout. Fire with None at once if
        the link cannot be probed. Fail with `AddressError` if sending fails. For an address with a
        virtual MAC, probe on the parent interface.

        :param source: the IP to ask from, which the responder then caches. IPv6 always needs one,
            and by default uses a link-local address.
        """

    def resolve(self, address: Address, source: str | None) -> Deferred[str | None]:
        """Like `probe`, but accept only a reply to this host, and not an announcement."""

    def ask_neighbour(self, neighbour: Neighbour, source: str | None) -> None:
        """Send one request, by unicast if the MAC is known; `neighbour_replies` has the reply.

        :param source: as for `probe`.
        :raises AddressError: the request was not sent, or no reply could be received.
        """

    def neighbour_replies(self) -> list[Neighbour]:
        """Return the neighbours that have replied to this host, or its kernel, since last time."""

    def hear_requests(self, heard: Callable[[str, bytes, bytes], None] | None) -> None:
        """Report each broadcast ARP request and multicast neighbour solicitation; None ends that.

        :param heard: called with the interface, the sender's MAC and the packed target IP.
        """

    def send_token(self, address: Address, token: bytes, *, claim: bool) -> Deferred[None]:
        """Send 18 bytes in a request for an address or, if `claim` is true, in its announcement.

        Do nothing if the link cannot be probed. Fail with `AddressError` if sending fails.
        """

    def hear_tokens(self, heard: Callable[[str, str, bytes], None] | None) -> None:
        """Report what neighbours send with `send_token`; None ends that.

        :param heard: called with the interface, the IP and the token.
        """

    def mute(self, entirely: Collection[Address], requests: Collection[Address]) -> None:
        """Keep the kernel from using addresses in ARP and neighbour discovery, until `stop`.

        Each call replaces the previous one. The addresses still receive traffic.

        :param entirely: neither answered for nor asked from. A macvlan with one sends nothing.
        :param requests: still answered for, but not asked from.
        :raises AddressError: the kernel refuses; nothing is muted then.
        """

    def prolong_muting(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float
    ) -> int:
        """Like `mute`, but for `seconds`, whatever `stop` and later calls do.

        :returns: a file descriptor. The muting ends early with `end_muting`, or with the process.
        """

    def end_muting(self, descriptor: int) -> None:
        """End what `prolong_muting` began, possibly in the previous run; needs no `start`."""

    def gateways_on(self, interface: str) -> list[str]:
        """Return an interface's gateways, or raise `AddressError`."""

    def neighbours_on(self, interface: str) -> Deferred[list[str]]:
        """Fire with an interface's gateways and cached neighbours, or fail with `AddressError`."""

    def overhear(self, ips: Collection[str], heard: Callable[[str, str, bool], None]) -> None:
        """Report when a neighbour claims one of these IPs, or broadcasts a request for it.

        :param heard: called with the interface, the IP, and whether it was claimed. It replaces the
            previous one, and may also be called for other IPs.
        """

    def neighbour_ips(self, mac: str) -> Deferred[list[str]]:
        """Fire with the IPs that this host has resolved to a MAC, or fail with `AddressError`."""

    def observe(self, observer: AddressObserver) -> None:
        """Register an observer for all later changes."""

    def supervise_order(self, changed: Callable[[], None]) -> None:
        """Add IPv4 /32 addresses behind the host's own from now on; see `addressing.order`.

        :param changed: must schedule an `AddAddress` for each `misplaced` address.
        """

    def expect_vips(self, ips: Collection[str]) -> None:
        """Name the configured VIPs, so that they are not taken for the host's own addresses."""

    def misplaced(self) -> Collection[Address]:
        """Return flip's addresses whose scope, position, deprecation or subnet route is wrong."""

    def outgoing(self, ip: str) -> int | None:
        """Return the index of the interface through which a destination is routed, or None."""

    def cached_settings(self) -> AbstractContextManager[None]:
        """Return a context in which each sysctl and each `has_route` is read only once.

        Do not wait inside it.
        """

    def subnets_on(self, interface: str) -> frozenset[IPv4Network | IPv6Network]:
        """Return the subnets to which the host's own addresses attach an interface."""

    def has_own_ipv4(self, interface: str) -> bool:
        """Return whether an interface has an IPv4 address that is neither a VIP nor flip's."""

    def has_route(self, interface: str, version: int) -> bool:
        """Return False if no route, except link-local ones, leads through an existing interface."""

    def anchor_obstacle(self, interface: str, anchor: str) -> str | None:
        """Return why addresses on an interface cannot share this anchor's lifetime, or None."""

    def setting_obstacle(self, vips: InterfaceVips) -> str | None:
        """Return the host setting that would keep VIPs from working, or None."""

    def sharing_obstacle(self, vips: InterfaceVips) -> str | None:
        """Return why VIPs would not answer ARP if they had an anchor, or None."""

    def setting_warning(self, vips: InterfaceVips) -> str | None:
        """Return the host setting under which VIPs work, but not as configured, or None."""

    def replacement(self, interface: str) -> str | None:
        """Return why this process has just deleted a macvlan with its addresses, or None."""

    def watch_settings(self, changed: Callable[[], None]) -> None:
        """Call a function whenever `setting_obstacle` may have changed, until `stop`."""

    def routing(self, removed: Callable[[], None]) -> Routing:
        """Return a `flip.kernel.fib.routing.Routing` for routes and rules; call after `start`.

        :param removed: called for every change of a route or rule, not only for a removal.
        :raises AddressError: the notification socket cannot be opened.
        """

    def draining(self) -> DrainingKernel:
        """Return what connection draining needs; the caller closes it before `stop`."""


def is_macvlan(interface: str) -> bool:
    """Return whether a name has the form of `Macvlan.name`."""
    return _MACVLAN_NAME.fullmatch(interface) is not None


def is_link_local(ip: str) -> bool:
    """Return whether an IP is in fe80::/10 or 169.254.0.0/16, and so unique only on its link."""
    return _LINK_LOCAL.match(ip) is not None


def is_copy(address: Address, interface: str, links: Mapping[str, Link]) -> bool:
    """Return whether an address stands for the same thing as its IP does on `interface`.

    Only a link-local one on a different link does not. A macvlan is on the link of its parent.
    """
    if address.interface == interface or not is_link_local(address.ip):
        return True
    own_link = links.get(address.interface)
    given_link = links.get(interface)
    if own_link is None or given_link is None:
        return False
    return (own_link.lower or own_link.number) == (given_link.lower or given_link.number)


def parent_of(interface: str, links: Mapping[str, Link]) -> str:
    """Return the parent of one of flip's macvlans; for any other interface, return its own name."""
    link = links.get(interface)
    if link is None or link.lower is None:
        return interface
    # The name of a macvlan is a hash of its parent's name and its MAC address.
    return next((name for name in links if Macvlan(name, link.mac).name == interface), interface)


def room_for_label(interface: str) -> int:
    """Return the maximum length of a label on this interface, in bytes."""
    return max(0, LONGEST_LABEL - len(os.fsencode(f"{interface}:")))


def label_fits(interface: str, label: str) -> bool:
    """Return whether an IPv4 address on this interface can have this label."""
    return "\0" not in label and 1 <= len(os.fsencode(label)) <= room_for_label(interface)
