"""Keeps the IPv4 copies on the loopback interface out of ARP, with settings that outlast a crash.

`arp_announce` 2 keeps a copy out of requests. For replies, each value of `arp_ignore` also silences
other addresses:

| value | silences |
|---|---|
| 3 | those of scope "host", such as the VIPs of hooks |
| 1 | those of all other interfaces |
| either | anchored VIPs outside the subnets of their interface |

An interface gets the first value that silences no address for which its neighbours would ask.
"""

from __future__ import annotations

import errno
import socket
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from itertools import product
from typing import NamedTuple

from flip.base.advice import sysctl_name
from flip.errors import AddressError
from flip.kernel.addressing.order import DRAINING_COPY
from flip.kernel.addressing.scope import NOT_OF_THE_HOST, sysctl
from flip.kernel.blocking import BlockingRequests
from flip.kernel.host_settings import BEST_SOURCE, NEVER, OWN, OWN_SUBNET
from flip.kernel.interface import Link, can_probe, is_macvlan
from flip.kernel.macvlan.requests import set_ipv4
from flip.kernel.netlink.rtnetlink import HOST, AddressMessage, all_addresses, read_new_address
from flip.kernel.sockets import Sockets


class ArpChange(NamedTuple):
    """The values of a sysctl before and during draining."""

    before: int
    during: int


ArpChanges = dict[int, dict[str, ArpChange]]  # by interface index and name of the sysctl


class ArpSettings:
    """Implements `hide_copies` and `restore_arp` of `DrainingKernel`.

    :param changes: where to record the changes until they are undone.
    """

    def __init__(self, sockets: Sockets, links: Mapping[str, Link], changes: ArpChanges) -> None:
        self._sockets = sockets
        self._links = links
        self._changes = changes
        self._prepared: set[int] = set()  # the interfaces for which `hide` has succeeded

    def hide(self, interface: str) -> None:
        """Hide the copies on an interface, and on the others that may be on its LAN."""
        link = self._links.get(interface)
        if link is None:
            raise AddressError(f"{interface} does not exist.", errno.ENODEV)
        if link.number in self._prepared and _ignores_copies(link) and not _for_requests(link):
            return
        with BlockingRequests(self._sockets) as kernel:
            addresses = kernel.listing(all_addresses(socket.AF_INET), read_new_address)
            plan = ArpPlanner(self._links.values(), addresses).settings(link)
            for changed, settings in plan.items():
                made = {
                    name: ArpChange(_read(changed.name, name), value)
                    for name, value in settings.items()
                }
                _set(kernel, changed, settings)
                self._changes.setdefault(changed.number, {}).update(made)
        self._prepared.add(link.number)

    def restore(self) -> None:
        """Undo the changes, except those that were overwritten or that a macvlan now needs."""
        self._prepared.clear()
        if not self._changes:
            return
        parents = {link.lower for link in self._links.values() if is_macvlan(link.name)}
        with BlockingRequests(self._sockets) as kernel:
            for link in self._links.values():
                settings = {
                    name: change.before
                    for name, change in self._changes.get(link.number, {}).items()
                    if sysctl(4, link.name, name) == change.during
                }
                if settings and link.number not in parents:
                    _set(kernel, link, settings)
        self._changes.clear()


class ArpPlanner:
    """Chooses the settings for a snapshot of the host's interfaces and IPv4 addresses."""

    def __init__(self, links: Iterable[Link], addresses: Sequence[AddressMessage]) -> None:
        self._links = {
            link.number: link for link in links if not (link.table or is_macvlan(link.name))
        }
        self._addresses: defaultdict[int, list[AddressMessage]] = defaultdict(list)
        self._subnets: defaultdict[int, set[IPv4Network]] = defaultdict(set)
        for address in addresses:
            if address.label == DRAINING_COPY or address.ip.startswith("127."):
                continue
            if address.number in self._links:
                self._addresses[address.number].append(address)
                if address.prefix < 32:
                    subnet = IPv4Network((address.ip, address.prefix), strict=False)
                    self._subnets[address.number].add(subnet)

    def settings(self, link: Link) -> dict[Link, dict[str, int]]:
        """Return the changes for copies of the VIPs on an interface.

        :raises AddressError: they cannot be hidden without harm.
        """
        plan = {}
        for other in self._links.values():
            if self._shares_lan(link, other):
                for_replies = self._for_replies(other, (NOT_OF_THE_HOST, OWN))
                plan[other] = for_replies | _for_requests(other)
            elif _uses_arp(other):  # it can be on the same LAN even without a common subnet
                with suppress(AddressError):
                    plan[other] = self._for_replies(other, (NOT_OF_THE_HOST,))
        return {other: settings for other, settings in plan.items() if settings}

    def _for_replies(self, link: Link, candidates: Iterable[int]) -> dict[str, int]:
        if _ignores_copies(link):
            return {}
        least = _read("all", "arp_ignore")
        reason = f"the sysctl {sysctl_name('all', 'arp_ignore')} is {least}"
        # With 3, flip would take its VIPs off their anchors, and renew each separately.
        has_anchors = any(address.anchor for address in self._addresses.get(link.number, ()))
        for value in candidates:
            if value < least or not _hides(value) or (has_anchors and value != OWN):
                continue
            silenced = self._silenced(link, value)
            if silenced is None:
                return {"arp_ignore": value}
            reason = f"it would also stop answering for {silenced}"
        raise _cannot_hide(link, reason)

    def _silenced(self, link: Link, ignore: int) -> str | None:
        """Return an IP that neighbours would no longer find with this arp_ignore, or None."""
        for address in self._addresses.get(link.number, ()):
            if address.anchor and not self._is_on_lan(address, link):
                return address.ip
            if ignore == NOT_OF_THE_HOST and address.scope == HOST:
                return address.ip
        if not self._subnets[link.number]:
            return None
        for number, addresses in self._addresses.items():
            if self._shares_lan(link, self._links[number]):
                continue  # that interface answers for them
            for address in addresses:
                is_silent = ignore == OWN or address.scope == HOST or address.anchor
                if is_silent and self._is_on_lan(address, link):
                    return address.ip
        return None

    def _shares_lan(self, link: Link, other: Link) -> bool:
        pairs = product(self._subnets[link.number], self._subnets[other.number])
        return other == link or (_uses_arp(other) and any(own.overlaps(its) for own, its in pairs))

    def _is_on_lan(self, address: AddressMessage, link: Link) -> bool:
        return any(IPv4Address(address.ip) in subnet for subnet in self._subnets[link.number])


def _uses_arp(link: Link) -> bool:
    return can_probe(link) and link.enabled and not link.port


def _for_requests(link: Link) -> dict[str, int]:
    least = _read("all", "arp_announce")
    if least > BEST_SOURCE:
        raise _cannot_hide(link, f"the sysctl {sysctl_name('all', 'arp_announce')} is {least}")
    if _effective(link.name, "arp_announce") == BEST_SOURCE:
        return {}
    return {"arp_announce": BEST_SOURCE}


def _ignores_copies(link: Link) -> bool:
    return _hides(_effective(link.name, "arp_ignore"))


def _hides(ignore: int) -> bool:
    if ignore == NOT_OF_THE_HOST:
        return not _effective("lo", "route_localnet")  # which widens the scope "host"
    return ignore in (OWN, OWN_SUBNET, NEVER)


def _effective(interface: str, name: str) -> int:
    return max(_read("all", name), _read(interface, name))


def _read(interface: str, name: str) -> int:
    value = sysctl(4, interface, name)
    if value is None:
        raise AddressError(f"Cannot read the sysctl {sysctl_name(interface, name)}.")
    return value


def _set(kernel: BlockingRequests, link: Link, settings: Mapping[str, int]) -> None:
    (result,) = kernel.execute([set_ipv4(link.number, settings)])
    if result.errno not in (0, errno.ENODEV):
        raise AddressError(
            f"Cannot set {' and '.join(settings)} on {link.name}: {result}.", result.errno
        )


def _cannot_hide(link: Link, reason: str) -> AddressError:
    return AddressError(f"Cannot keep the VIP out of ARP on {link.name}, because {reason}.")
