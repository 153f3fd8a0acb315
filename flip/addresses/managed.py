"""From data points to the kernel's addresses, and back: which ones this node keeps, and why."""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from itertools import chain
from typing import NamedTuple

from flip.config.address_settings import DEFAULT_LABEL
from flip.errors import HookFailed
from flip.guard.interface import Point
from flip.kernel.interface import AddAddress, Address, Assigned, Renewal, label_fits, room_for_label

REMEMBERED = 10_000  # assignments; to read one takes longer than to have it carried out
_BYTE = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_PLAIN = re.compile(r"\.".join([_BYTE] * 4))  # an IPv4 address as `ipaddress` spells it


@dataclass(slots=True, eq=False)
class LifetimeTerm:
    """The lifetime that the kernel was told of addresses, together.

    :ivar ends: when it may have removed them, unless they are renewed; None: never.
    :ivar asked: when that will be, when the kernel has done what it was asked to; -inf: it has.
    """

    ends: float | None = None
    asked: float = -math.inf


@dataclass(slots=True)
class ManagedPoint:
    """One data point whose addresses are here, or have to be put back.

    :ivar missing: those that are not there although they should be.
    """

    point: Point
    assignment: Assignment
    term: LifetimeTerm = field(default_factory=LifetimeTerm)
    missing: frozenset[Address] = frozenset()


@dataclass(slots=True)
class LifetimeGroup:
    """What is kept of one system and has one lifetime.

    :ivar whole: whether all of them are kept still, and none is `ManagedAddresses.apart`.
    :ivar renewal: the last one.
    """

    each: tuple[ManagedPoint, ...]
    term: LifetimeTerm
    whole: bool = True
    renewal: Renewal | None = None


class ManagedAddresses:
    """All that is kept. Two data points never keep the same address: the later one has it.

    :ivar together: by system, the lifetimes that several data points have in common.
    :ivar apart: by system, the data points that are renewed one by one.
    :ivar incomplete: of which something is missing.
    """

    def __init__(self) -> None:
        self.together: defaultdict[str, list[LifetimeGroup]] = defaultdict(list)
        self.apart: defaultdict[str, dict[Point, None]] = defaultdict(dict)
        self.incomplete: set[Point] = set()
        self._points: dict[Point, ManagedPoint] = {}
        self._owners: dict[Address, Point] = {}

    def __getitem__(self, point: Point) -> ManagedPoint:
        return self._points[point]

    def __contains__(self, point: Point) -> bool:
        return point in self._points

    def __iter__(self) -> Iterator[ManagedPoint]:
        return iter(self._points.values())

    def __len__(self) -> int:
        return len(self._points)

    @property
    def by_point(self) -> Mapping[Point, ManagedPoint]:
        """All of it."""
        return self._points

    def keep(self, kept: ManagedPoint) -> None:
        """From now on this is kept; an earlier life of the same data point is forgotten."""
        if kept.point in self._points:
            self.forget(kept.point)
        self.apart[kept.point[0]][kept.point] = None
        self._points[kept.point] = kept
        for address in kept.assignment.addresses:
            self._owners[address] = kept.point

    def forget(self, point: Point) -> None:
        """It is not kept any more."""
        kept = self._points.pop(point, None)
        if kept is not None:
            self._leave(kept)
            self.apart[point[0]].pop(point, None)
            self.incomplete.discard(point)
        for address in kept.assignment.addresses if kept is not None else ():
            if self._owners.get(address) == point:
                del self._owners[address]

    def miss(self, kept: ManagedPoint, addresses: Iterable[Address]) -> None:
        """These of its addresses are not there although they should be."""
        kept.missing = frozenset(addresses)
        if kept.missing:
            self.part(kept)
            self.incomplete.add(kept.point)
        else:
            self.incomplete.discard(kept.point)

    def join(self, system: str, each: tuple[ManagedPoint, ...]) -> LifetimeGroup:
        """Give these one lifetime from now on: the one that ends first."""
        ends = [one.term.ends for one in each if one.term.ends is not None]
        joined = LifetimeGroup(each, LifetimeTerm(min(ends, default=None)))
        for one in each:
            self._leave(one)
            one.term = joined.term
            self.apart[system].pop(one.point, None)
        self.together[system].append(joined)
        return joined

    def merge(self, system: str) -> None:
        """Give all that have lifetimes in common a single one: the one that ends first."""
        parts = self.together[system]
        ends = [part.term.ends for part in parts if part.term.ends is not None]
        merged = LifetimeGroup(
            tuple(chain(*(part.each for part in parts))), LifetimeTerm(min(ends, default=None))
        )
        for one in merged.each:
            one.term = merged.term
        puts = [part.renewal.puts for part in parts if part.renewal is not None]
        if len(puts) == len(parts):
            merged.renewal = Renewal(chain(*puts))
        self.together[system] = [merged]

    def rest(self, joined: LifetimeGroup) -> LifetimeGroup | None:
        """What is left of it, with the same lifetime."""
        apart = self.apart[joined.each[0].point[0]]
        each = (one for one in joined.each if self._points.get(one.point) is one)
        left = tuple(one for one in each if one.point not in apart)
        return LifetimeGroup(left, joined.term) if left else None

    def part(self, kept: ManagedPoint) -> None:
        """Have a data point renewed by itself."""
        self._leave(kept)
        self.apart[kept.point[0]][kept.point] = None

    def _leave(self, kept: ManagedPoint) -> None:
        for joined in self.together[kept.point[0]]:
            if joined.term is kept.term:
                joined.whole = False

    def owner(self, address: Address) -> ManagedPoint | None:
        """The data point that keeps an address."""
        point = self._owners.get(address)
        return None if point is None else self._points.get(point)

    def amiss(self, there: Mapping[Address, Assigned]) -> set[Point]:
        """The data points of which an address is not there, or does not answer."""
        found = zip(self._owners.values(), map(there.get, self._owners), strict=True)
        return {point for point, assigned in found if assigned is None or not assigned.serving}

    def lasts(self, address: Address, now: float) -> bool:
        """Whether an address is kept, and the kernel cannot have ended its lifetime by `now`.

        After this process stood still, what it kept may serve elsewhere for long.
        """
        kept = self.owner(address)
        return kept is not None and (kept.term.ends is None or now < kept.term.ends)


class Assignment(NamedTuple):
    """The addresses of one data point, in order.

    :ivar label: of those of IPv4; None: they have none.
    :ivar resets: whether connections to them are reset when they move.
    """

    addresses: tuple[Address, ...]
    label: str | None
    resets: bool = True

    @property
    def interface(self) -> str:
        """Where all of them belong."""
        return self.addresses[0].interface

    def puts(self, valid: int | None, by: float | None, anchor: str | None) -> list[AddAddress]:
        """What puts all of them, or renews them; `by` when they have to end at last."""
        return [
            AddAddress(
                address, valid, self.label if address.version == 4 else None, by, True, anchor
            )
            for address in self.addresses
        ]


class _Place(NamedTuple):
    interface: str
    prefix: int | None
    label: str | None
    resets: bool


@lru_cache(maxsize=REMEMBERED)
def assignment(members: tuple[str, ...], config: str) -> Assignment:
    """Read what `flip.config.address_provider` has checked, or an earlier configuration's.

    :param config: JSON text.
    :raises HookFailed: these are no addresses, or there is no interface for them: what the
        journal names may be of another flip.
    """
    place = _place(config)
    addresses = tuple(placed(one, place.interface, place.prefix) for one in members)
    return Assignment(addresses, place.label, place.resets)


def placed(member: str, interface: str, prefix: int | None) -> Address:
    """Where an address belongs.

    :param prefix: the length of the network's part where `member` has none.
    :raises HookFailed: it is no address.
    """
    if _PLAIN.fullmatch(member):  # most are; `ipaddress` takes ten times as long
        return Address(interface, member, min(prefix or 32, 32))
    try:
        ip, own = _read(member)
    except ValueError as error:
        raise HookFailed(f"address: {error}") from None
    longest = ip.max_prefixlen
    return Address(interface, str(ip), min(own or prefix or longest, longest))


def _read(member: str) -> tuple[IPv4Address | IPv6Address, int | None]:
    if "/" not in member:  # to look for a network takes four times as long
        return ip_address(member), None
    read = ip_interface(member)
    return read.ip, read.network.prefixlen


@lru_cache(maxsize=256)
def _place(config: str) -> _Place:
    try:
        read = json.loads(config)
        interface, prefix, label = (read.get(key) for key in ("interface", "prefix", "label"))
    except (ValueError, AttributeError):
        raise HookFailed(f"address: the config is no JSON object: {config!r:.200}") from None
    if not isinstance(interface, str) or not interface:
        raise HookFailed("address: the config names no interface")
    name = label if isinstance(label, str) else default_label(interface) or ""
    return _Place(
        interface,
        int(prefix) if isinstance(prefix, int | float) else None,
        name if label_fits(interface, name) else None,
        read.get("reset_connections") is not False,
    )


def default_label(interface: str) -> str | None:
    """The label of an IPv4 address that is given none; None: there is no room for any."""
    return DEFAULT_LABEL[: room_for_label(interface)] or None
