"""Decides from a peer's probes whether a VIP answers; pure.

In one round, a peer asks for the VIP and then for a *control address*: one of the owner's own
addresses on that link, whose reply shows that the link works. docs/internals/design.md derives the
probability of a false alarm.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable
from functools import lru_cache
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from flip.kernel.interface import Address

MISSES = 20  # rounds with the outcome `SILENT`, and no answer in between, that raise the alarm
PATIENCE = 4  # consecutive rounds without an outcome, after which a VIP waits for its next turn
_PATIENCE_PER_MISS = 2  # further such rounds for each miss so far
# In place of a MAC address: no reply, but the peer may have dropped one, or has not asked.
UNHEARD = b"\0"


class RoundOutcome(enum.Enum):
    """What one round shows about one VIP; the strongest sign of life is first."""

    ANSWERED = "the owner's interface has answered"
    FOREIGN = "a different interface or host has answered, such as a router that proxies ARP"
    SILENT = "the owner's host has received the peer's request and answered, but the VIP has not"
    UNKNOWN = "a packet was lost, or the peer does not share the owner's link"


def outcome(mac: bytes, own: Collection[bytes], *, controlled: bool) -> RoundOutcome:
    """Return what a round shows.

    :param mac: the responder for the VIP; empty or `UNHEARD` if there was none.
    :param own: the MAC addresses of the VIP's interface and its parent.
    :param controlled: whether the owner's host has received and answered the control request.
    """
    if mac in own:
        return RoundOutcome.ANSWERED
    if not controlled or mac == UNHEARD:
        return RoundOutcome.UNKNOWN
    return RoundOutcome.FOREIGN if mac else RoundOutcome.SILENT


class Evidence(NamedTuple):
    """The rounds since the last answer for a VIP.

    While this is `open`, the rounds follow each other at once, and count as one turn.

    :ivar misses: those with the outcome `SILENT`.
    :ivar unknown: those with the outcome `UNKNOWN` since the last miss, in the present turn.
    """

    misses: int = 0
    unknown: int = 0

    @property
    def dead(self) -> bool:
        """Whether the VIP does not answer."""
        return self.misses >= MISSES

    @property
    def open(self) -> bool:
        """Whether the next round should follow at once; misses justify more patience."""
        is_undecided = self != Evidence() and not self.dead
        return is_undecided and self.unknown < PATIENCE + _PATIENCE_PER_MISS * self.misses

    def after(self, found: RoundOutcome) -> Evidence:
        """Return the evidence after one more round."""
        if found is RoundOutcome.SILENT:
            return Evidence(misses=min(self.misses + 1, MISSES))
        if found is RoundOutcome.UNKNOWN:
            unknown = self.unknown + 1 if self.open else 1  # or else this round began a new turn
            return Evidence(self.misses, unknown)
        return Evidence()  # any reply clears the evidence


def source_for(vips: Collection[str], own: Iterable[Address]) -> str | None:
    """Return the address from which a client would ask for VIPs of one IP version, or None.

    A host may ignore ARP from a foreign subnet (`arp_ignore` 2, `rp_filter`) and still serve its
    clients. Neighbour discovery has no such rule.

    :param own: the peer's own addresses on the link.
    """
    if any(":" in ip for ip in vips):
        return _link_local(own)
    return next((address.ip for address in own if all(_contains(address, ip) for ip in vips)), None)


def control_for(vip: str, own: Collection[Address]) -> str | None:
    """Return the address to use as a VIP's control, preferably in its subnet, or None.

    :param own: the owner's own addresses on the link.
    """
    if ":" in vip:
        return _link_local(own)
    ipv4 = [address for address in own if address.version == 4]
    ipv4.sort(key=lambda address: not _contains(address, vip))
    return ipv4[0].ip if ipv4 else _link_local(own)


def _link_local(own: Iterable[Address]) -> str | None:
    """Return a link-local IPv6 address, or else any; routers share short ones such as fe80::1."""
    ipv6 = (address.ip for address in own if address.version == 6)
    return max(ipv6, key=lambda ip: (ip.startswith("fe80:"), len(ip)), default=None)


def is_on_link(ip: str, own: Iterable[Address]) -> bool:
    """Return whether an IP is link-local, or in the subnet of one of a link's addresses."""
    return ip_address(ip).is_link_local or any(_contains(address, ip) for address in own)


@lru_cache(maxsize=1024)  # parsing would be much of the cost of an idle pass
def _contains(address: Address, ip: str) -> bool:
    return ip_address(ip) in ip_network((address.ip, address.prefix), strict=False)
