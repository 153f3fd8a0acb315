"""The position of flip's IPv4 /32 addresses in an interface's address list.

Linux sorts the list by scope ("host" first), then by age. Firewall redirects and many programs use
its first entry. Source selection falls back to its first entry of scope "global". A VIP must be
neither, so it has scope "global" behind the host's own address, and scope "host" while the host has
none on that interface, unless `flip.kernel.addressing.sources` finds that the interface needs it as
a source. Scope and position only change when an address is deleted and added again.

An anchor (see `table.AnchorIndex`) is placed like a VIP. The addresses that share its lifetime are
secondaries, and have no position of their own. Nor has the copy of a VIP whose connections drain:
it always has scope "host", which hides it from ARP and from source selection.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from itertools import count
from typing import NamedTuple

from flip.kernel.addressing.sources import SourceRule
from flip.kernel.interface import COPY_LABEL, AddAddress
from flip.kernel.netlink.rtnetlink import HOST, SECONDARY, UNIVERSE, AddressMessage

DRAINING_COPY = f"lo:{COPY_LABEL}"  # the whole label of such a copy


class _Position(NamedTuple):
    scope: int
    serial: int  # higher for an address that was added later


class AddressOrder:
    """Tracks the primary IPv4 addresses of each interface, by interface index.

    :param changed: called when an address may need a different scope or position than before.
    :ivar supervised: whether a daemon corrects the order after the host changes its addresses.
        If not, only scope "host" keeps a VIP from becoming a source address.
    :ivar sources: learns of every address and claim that this object is given.
    """

    def __init__(self, changed: Callable[[], None]) -> None:
        self.supervised = False
        self.sources = SourceRule(changed)
        self._changed = changed
        self._serials = count()
        # The serial of each of the host's own global addresses, by (IP, prefix), oldest first.
        self._own: defaultdict[int, dict[tuple[str, int], int]] = defaultdict(dict)
        # The VIPs and anchors, by IP.
        self._virtual: defaultdict[int, dict[str, _Position]] = defaultdict(dict)
        self._claimed: set[str] = set()  # the IPs that this process has added or claimed

    def claim(self, number: int, ip: str) -> None:
        """Treat a /32 as flip's, even if it has neither mark nor label."""
        self.sources.claim(number, ip)
        self._claimed.add(ip)
        self._reclassify(number, ip)

    def expect(self, ips: Collection[str]) -> None:
        """Never take these IPs for the host's own /32 addresses, even before they are claimed."""
        self.sources.expect(ips)
        for number, own in list(self._own.items()):
            for ip in [ip for ip, _ in own if ip in ips]:
                self._reclassify(number, ip)

    def _reclassify(self, number: int, ip: str) -> None:
        """Move a /32 from the host's own addresses to the VIPs, at the same position."""
        serial = self._own[number].pop((ip, 32), None)
        if serial is not None:
            self._virtual[number][ip] = _Position(UNIVERSE, serial)
            self._changed()

    def add_all(self, number: int, ips: Collection[str], scope: int) -> None:
        """Record /32 addresses that flip added without a notification from the kernel."""
        position = _Position(scope, next(self._serials))
        virtual = self._virtual[number]
        self.sources.claim_all(number, ips)
        self._claimed.update(ips)
        for ip in ips:
            virtual.setdefault(ip, position)

    def add(self, message: AddressMessage) -> bool:
        """Record an address that the kernel reports; a known one keeps its position.

        Return whether it is a VIP that has appeared with an unexpected scope, so that a cached plan
        for it is outdated.
        """
        self.sources.add(message)
        if not _is_primary_ipv4(message) or self._has_position(message):
            return False
        if self._is_virtual(message):
            position = _Position(message.scope, next(self._serials))
            self._virtual[message.number][message.ip] = position
            return message.scope != self.scope(message.number, hideable=True)
        if message.scope == UNIVERSE:
            self._own[message.number][message.ip, message.prefix] = next(self._serials)
            self._changed()
        return False

    def _has_position(self, message: AddressMessage) -> bool:
        """Return whether an address is already recorded, as the host's own or as a VIP."""
        own = self._own[message.number]
        virtual = self._virtual[message.number]
        return (message.ip, message.prefix) in own or (
            message.prefix == 32 and message.ip in virtual
        )

    def _is_virtual(self, message: AddressMessage) -> bool:
        """Return whether an address is a /32 that must not be taken for the host's own."""
        if message.prefix != 32:
            return False
        # One with a label of its own ("eth0:x") or a narrow scope may be another cluster's VIP.
        may_be_foreign_vip = ":" in message.label or message.scope != UNIVERSE
        return may_be_foreign_vip or self.sources.is_vip(message)

    def remove(self, number: int, ip: str, prefix: int) -> None:
        """Forget an address."""
        self.sources.remove(number, ip, prefix)
        if prefix == 32:
            self._virtual[number].pop(ip, None)
        if self._own[number].pop((ip, prefix), None) is not None:
            self._changed()

    def forget(self, number: int) -> None:
        """Forget an interface."""
        self.sources.forget(number)
        self._own.pop(number, None)
        self._virtual.pop(number, None)
        self._changed()

    def scope(self, number: int, hideable: bool) -> int:
        """Return the scope that a VIP needs on an interface.

        :param hideable: whether the interface answers ARP for addresses of scope "host".
        """
        if self.supervised and self._own[number]:
            return UNIVERSE  # it is listed behind an address of the host
        if not hideable:
            return UNIVERSE  # it would not answer ARP otherwise
        return UNIVERSE if self.sources.needs_vip(number, 4) else HOST

    def is_misplaced(self, number: int, ip: str, scope: int) -> bool:
        """Return whether a /32 is present with a different scope, or ahead of the host's own."""
        position = self._virtual[number].get(ip)
        if position is None:
            return (ip, 32) in self._own[number]  # present, but so far taken for the host's
        oldest_own = next(iter(self._own[number].values()), 0)  # with none, nothing is ahead
        return position.scope != scope or (scope == UNIVERSE and position.serial < oldest_own)

    def claimed(self, number: int) -> set[str]:
        """Return the primary addresses on an interface that this process has added or claimed."""
        return self._virtual[number].keys() & self._claimed


def is_draining_copy(change: AddAddress) -> bool:
    """Return whether an addition is that of the IPv4 copy of a VIP whose connections drain."""
    address = change.address
    return address.prefix == 32 and f"{address.interface}:{change.label}" == DRAINING_COPY


def _is_primary_ipv4(message: AddressMessage) -> bool:
    """Return whether an address has a position of its own in the IPv4 list."""
    if message.label == DRAINING_COPY:
        return False
    return not (":" in message.ip or message.anchor or message.flags & SECONDARY)
