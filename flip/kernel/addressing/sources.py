"""Decides when a VIP without a prefix length must be the source of this host's packets.

That is so on an interface that has no address of its own, such as the uplink of a NAT gateway:
Linux would otherwise send from the address of a different interface, and get no answer. An address
on `lo` or a dummy is there to be the source on unnumbered links, and so is shared by all interfaces
of its VRF. An interface that has lost its address, as in a network restart, gets `PATIENCE` to
regain one first, because a connection from a VIP breaks at the next failover. Each IP version is
judged separately.

`needs_vip` is the decision. `flip.kernel.addressing.order` passes all addresses on to this module,
and `plans` acts on it, through the scope of an IPv4 VIP or the deprecation of an IPv6 one.

`single` refers to a /32 or /128. An interface's `number` is its index. The wait for a lost address
lasts `PATIENCE`, but ends early if the address turns out to have been a VIP.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

from flip.kernel.arp_ndp.frames import BROADCAST
from flip.kernel.interface import Link, is_macvlan, room_for_label
from flip.kernel.netlink.rtnetlink import DEPRECATED, TEMPORARY_LIFETIME, UNIVERSE, AddressMessage

if TYPE_CHECKING:  # the hooks must not import Twisted
    from flip.base.timers import Timers

PATIENCE = 60.0  # seconds while the link is up; DHCP clients try for about as long
CUTOVER_LABEL = "cutover"  # of the copy of a VIP that `flip cutover` puts on `lo`
UNKNOWN = ""  # stands for an address that was lost before this process started
EVERY_INTERFACE = ""  # in place of a name, in the wait for a shared address
_LINK_LOCAL_IPV6 = ("fe8", "fe9", "fea", "feb")  # how the addresses in fe80::/10 begin


class _Interface:
    """What is known about one interface. Its addresses may be reported before its link.

    :ivar own: the host's own usable addresses as (IP, prefix length), by IP version.
    :ivar shared: the IPs among those that are shared, by IP version.
    :ivar usable_singles: by IP, whether each single address is usable as a source.
    """

    __slots__ = ("link", "own", "shared", "usable_singles")

    def __init__(self) -> None:
        self.link: Link | None = None
        self.own: defaultdict[int, set[tuple[str, int]]] = defaultdict(set)
        self.shared: defaultdict[int, set[str]] = defaultdict(set)
        self.usable_singles: dict[str, bool] = {}

    def shares_with(self, link: Link, version: int) -> bool:
        """Return whether it has a shared address in the VRF of `link`."""
        in_same_vrf = self.link is not None and self.link.table == link.table
        return in_same_vrf and bool(self.shared.get(version))

    def unshare(self, ip: str) -> bool:
        """Forget a shared address; return whether it was one."""
        if ip not in self.shared.get(_version(ip), ()):
            return False
        self.shared[_version(ip)].remove(ip)
        return True


class SourceRule:
    """Tracks the host's own global addresses, and how long each interface has lacked one.

    | event | effect on the wait of an interface and IP version |
    |---|---|
    | it loses an own address | begins, or begins again; for a shared one, on all interfaces |
    | a VIP is claimed that a previous run left unusable | begins, unless it has had an address |
    | the interface comes up or is deleted | begins again, if there is one |
    | all lost addresses turn out to be VIPs | ends |
    | `PATIENCE` has passed | ends, unless the interface is down |

    :param changed: called when a VIP may have to start or stop being a source.
    """

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._timers: Timers | None = None  # only in a daemon; see `supervise`
        self._interfaces: defaultdict[int, _Interface] = defaultdict(_Interface)  # by index
        # Those that have ever had a shared address, so that `has_shared` need not search all.
        self._sharing: set[_Interface] = set()
        # The interface index and IP version of each own address so far, even of a deleted link.
        self._ever_had_address: set[tuple[int, int]] = set()
        # The lost IPs of each wait, by interface name and IP version. The index would not do,
        # because a network restart may create the interface again.
        self._waits: dict[tuple[str, int], set[str]] = {}
        self._claimed: set[str] = set()  # see `claim`
        self._configured: Collection[str] = ()  # see `expect`

    def supervise(self, timers: Timers) -> None:
        """Let VIPs become sources; only a daemon can undo that when the host gets an address."""
        self._timers = timers

    def stop(self) -> None:
        """Cancel the timers."""
        for key in list(self._waits):
            self._end_wait(key)

    def needs_vip(self, number: int, version: int) -> bool:
        """Return whether the VIPs on an interface are the only source that it has."""
        link = self._link_or_parent(number)
        if self._timers is None or link is None or leads_nowhere(link):
            return False
        if self._own(number, version) or self._own(link.number, version):
            return False
        awaited = (link.name, version) in self._waits or (EVERY_INTERFACE, version) in self._waits
        return not awaited and not self.has_shared(link, version)

    def has_own(self, link: Link, version: int) -> bool:
        """Return whether the host has an address of its own to use on an interface."""
        return bool(self._own(link.number, version)) or self.has_shared(link, version)

    def has_shared(self, link: Link, version: int) -> bool:
        """Return whether an interface can use an address of the host on `lo` or a dummy."""
        return any(interface.shares_with(link, version) for interface in self._sharing)

    def is_vip(self, message: AddressMessage) -> bool:
        """Return whether an address is known to be a VIP, an anchor or the cutover's copy."""
        interface, _, label = message.label.partition(":")
        hook_label = "flip"[: room_for_label(interface)]  # `hooks.linux.up` shortens it to fit
        is_expected = message.ip in self._claimed or message.ip in self._configured
        return (
            is_expected
            or message.marked
            or (label != "" and label in (CUTOVER_LABEL, hook_label))
            or message.ip.startswith("127.")  # an anchor
        )

    def expect(self, ips: Collection[str]) -> None:
        """Never take these IPs for the host's own single or shared addresses."""
        self._configured = ips
        for number, interface in list(self._interfaces.items()):
            for ip in {ip for own in interface.own.values() for ip, _ in own if ip in ips}:
                self._reclassify(number, ip)

    def prefers(self, number: int, ip: str) -> bool:
        """Return whether an IPv6 /128 must not be deprecated; a link-local one always is."""
        return not ip.startswith(_LINK_LOCAL_IPV6) and self.needs_vip(number, 6)

    def misjudged(self, number: int) -> list[str]:
        """Return flip's IPv6 addresses on an interface whose deprecation has to change."""
        wanted = self.needs_vip(number, 6)
        singles = self._interfaces[number].usable_singles.items()
        return [
            ip for ip, usable in singles if usable != wanted and ":" in ip and ip in self._claimed
        ]

    def claim(self, number: int, ip: str) -> None:
        """Treat a single address as flip's, even if it has neither mark nor label."""
        # A previous run has left this VIP unusable as a source. If no address of the host explains
        # that, it may have been in a wait, so this run begins one.
        if self._was_left_unusable(number, ip) and not self._has_had_address(number, _version(ip)):
            self._wait(number, UNKNOWN, _version(ip))
        self._claimed.add(ip)
        self._reclassify(number, ip)

    def _was_left_unusable(self, number: int, ip: str) -> bool:
        """Return whether an address is present before its first claim, and cannot be a source."""
        if ip in self._claimed:
            return False
        usable = self._interfaces[number].usable_singles
        return ip in usable and not usable[ip]

    def claim_all(self, number: int, ips: Collection[str]) -> None:
        """Like `claim`, for many IPv4 addresses, of which this host has usually seen none."""
        seen = {ip for ip, _ in self._own(number, 4)}.union(*self._waits.values())
        usable = self._interfaces[number].usable_singles
        for ip in ips:
            if ip in seen or ip in usable:  # for any other, `claim` would only add to `_claimed`
                self.claim(number, ip)
        self._claimed.update(ips)

    def disown(self, number: int, ip: str) -> None:
        """Do not wait for a lost address, because it was a VIP."""
        link = self._link_or_parent(number) if self._waits else None
        if link is None:
            return
        for name in (link.name, EVERY_INTERFACE):
            key = (name, _version(ip))
            if lost := self._waits.get(key):
                lost.discard(ip)
                if not lost:
                    self._end_wait(key)
                    self._changed()

    def add(self, message: AddressMessage) -> None:
        """Record an address that the kernel reports."""
        version = _version(message.ip)
        if message.anchor or (version == 6 and message.scope != UNIVERSE):
            return
        if _is_temporary(message):
            return
        usable = _is_usable(message)
        is_single = message.prefix == (32 if version == 4 else 128)
        if is_single:
            self._interfaces[message.number].usable_singles[message.ip] = usable
        if is_single and self.is_vip(message):
            # Linux reports a new IPv6 address late, so the decision may have changed since then.
            if version == 6 and usable != self.needs_vip(message.number, 6):
                self._changed()
        elif usable and (message.ip, message.prefix) not in self._own(message.number, version):
            self._add_own(message, version)

    def _add_own(self, message: AddressMessage, version: int) -> None:
        """Record a new address of the host, which is shared if it is on `lo` or a dummy."""
        interface = self._interfaces[message.number]
        interface.own[version].add((message.ip, message.prefix))
        self._ever_had_address.add((message.number, version))
        link = interface.link
        is_link_local = message.ip.startswith("169.254.")
        if link and leads_nowhere(link) and not (is_link_local or self.is_vip(message)):
            interface.shared[version].add(message.ip)
            self._sharing.add(interface)
        self._changed()

    def remove(self, number: int, ip: str, prefix: int) -> None:
        """Forget an address."""
        interface = self._interfaces.get(number)
        if interface is None:
            return
        if prefix == (128 if ":" in ip else 32):
            interface.usable_singles.pop(ip, None)
        own = interface.own[_version(ip)]
        if (ip, prefix) in own:
            own.remove((ip, prefix))
            self._lost(number, ip)
            self._changed()

    def update_link(self, link: Link) -> None:
        """Record an interface; a wait begins again when it comes up."""
        interface = self._interfaces[link.number]
        before = interface.link
        interface.link = link
        if link.up and not (before and before.up):
            self._restart_waits(link.name)

    def forget(self, number: int) -> None:
        """Forget an interface."""
        interface = self._interfaces[number]
        for version in (4, 6):
            for ip, _ in interface.own[version]:
                self._lost(number, ip)
        del self._interfaces[number]
        self._sharing.discard(interface)
        if interface.link is not None:
            self._restart_waits(interface.link.name)

    def _link(self, number: int) -> Link | None:
        interface = self._interfaces.get(number)
        return None if interface is None else interface.link

    def _own(self, number: int, version: int) -> Collection[tuple[str, int]]:
        interface = self._interfaces.get(number)
        return () if interface is None else interface.own.get(version, ())

    def _has_had_address(self, number: int, version: int) -> bool:
        """Return whether the host has had an own address that explains why a VIP is no source.

        An unknown interface counts as having had one, because no wait can begin for it.
        """
        link = self._link_or_parent(number)
        if link is None or self.has_shared(link, version):
            return True
        return not self._ever_had_address.isdisjoint({(number, version), (link.number, version)})

    def _reclassify(self, number: int, ip: str) -> None:
        """Stop taking a VIP for an address of the host."""
        self.disown(number, ip)
        interface = self._interfaces[number]
        own = interface.own[_version(ip)]
        single = (ip, 128 if ":" in ip else 32)
        was_shared = interface.unshare(ip)
        if was_shared or single in own:
            own.discard(single)
            self._changed()

    def _lost(self, number: int, ip: str) -> None:
        """Wait for a replacement of an address that the host has lost."""
        self._wait(number, ip, _version(ip))
        if self._interfaces[number].unshare(ip):
            self._start_wait((EVERY_INTERFACE, _version(ip)), {ip})

    def _link_or_parent(self, number: int) -> Link | None:
        """Return an interface, or the parent of a virtual MAC's, which has the host's address."""
        link = self._link(number)
        if link is not None and is_macvlan(link.name):
            return self._link(link.lower or 0)
        return link

    def _wait(self, number: int, ip: str, version: int) -> None:
        if link := self._link_or_parent(number):
            self._start_wait((link.name, version), {ip})

    def _restart_waits(self, name: str) -> None:
        for key in {(name, 4), (name, 6)} & self._waits.keys():
            self._start_wait(key, lost=set())

    def _start_wait(self, key: tuple[str, int], lost: set[str]) -> None:
        """Start a wait, or restart it with more lost IPs; without a daemon, nothing waits."""
        if self._timers is not None:
            self._waits.setdefault(key, set()).update(lost)
            self._timers.start(PATIENCE, self._expired, key)

    def _end_wait(self, key: tuple[str, int]) -> None:
        if self._timers is not None:
            del self._waits[key]
            self._timers.cancel(self._expired, key)

    def _expired(self, key: tuple[str, int]) -> None:
        """End a wait, unless the interface is down; `update_link` then restarts it."""
        name, _ = key
        links = (interface.link for interface in self._interfaces.values())
        if not any(link and link.name == name and not link.up for link in links):
            del self._waits[key]
            self._changed()


def leads_nowhere(link: Link) -> bool:
    """Return whether an interface only holds addresses, like `lo` or a dummy: Ethernet, no ARP.

    A usable address there would become the source on other interfaces.
    """
    return len(link.mac) == len(BROADCAST) and not link.announces


def _is_deprecated_ipv6(message: AddressMessage) -> bool:
    return ":" in message.ip and bool(message.flags & DEPRECATED)


def _is_temporary(message: AddressMessage) -> bool:
    """Return whether an address looks like one that flip adds for a moment, to keep a route.

    See `rtnetlink.temporary_address`.
    """
    short_lived = message.valid is not None and message.valid <= TEMPORARY_LIFETIME
    return short_lived and message.prefix < 128 and _is_deprecated_ipv6(message)


def _is_usable(message: AddressMessage) -> bool:
    """Return whether an address counts as a source: it is global, and not a deprecated /128."""
    if message.prefix == 128 and _is_deprecated_ipv6(message):
        return False
    return message.scope == UNIVERSE


def _version(ip: str) -> int:
    return 6 if ":" in ip else 4
