"""Maps data points to kernel addresses, and tracks which of them this node holds.

A data point is an entry of a system's `data`. A `Point` identifies it as (system, name), and its
members are its VIPs. `assignment` parses them into the addresses that the kernel gets.

`ManagedAddresses` is the table of held data points, which all parts of the address provider share.
An address can have a lifetime (`valid_lft` in Linux), after which the kernel removes it unless flip
renews it. To renew thousands of addresses cheaply, data points are gathered into a `LifetimeGroup`,
and then share one `LifetimeTerm` object. A data point that leaves its group is not removed from it
at once: the group is only marked as no longer `whole`, and `prune_groups` replaces it with its
`remainder` before the next renewal.

A group can span the systems of one *cohort*, whose addresses all get the same lifetime. A cohort is
named after one of its systems; see `flip.addresses.vips.lifetimes.Lifetimes.cohorts`.
"""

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

from flip.base.points import Point
from flip.config import Config, System
from flip.config.sections.address_settings import DEFAULT_LABEL, VIRTUAL_MAC
from flip.config.validator import conforms
from flip.errors import HookFailed
from flip.kernel.capabilities import marks
from flip.kernel.interface import (
    AddAddress,
    Address,
    Assigned,
    Macvlan,
    Renewal,
    label_fits,
    room_for_label,
)

CACHE_SIZE = 10_000  # cached assignments; parsing one takes longer than applying it
_BYTE = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_CANONICAL_IPV4 = re.compile(r"\.".join([_BYTE] * 4))  # an IPv4 address in canonical form


@dataclass(slots=True, eq=False)
class LifetimeTerm:
    """The valid lifetime last set for one or more addresses.

    :ivar ends: the earliest time at which the kernel may expire them; None: never.
    :ivar asked: the value of `ends` after the renewal in flight; -inf: none is in flight.
    :ivar lapsed: whether the previous lifetime had run out when the last renewal completed.
    """

    ends: float | None = None
    asked: float = -math.inf
    lapsed: bool = False


@dataclass(slots=True)
class ManagedPoint:
    """A held data point, whose addresses are present or must be restored.

    :ivar missing: the addresses that should be present but are not.
    :ivar was_missing: whether any has been missing since the last `alive`.
    """

    point: Point
    assignment: Assignment
    term: LifetimeTerm = field(default_factory=LifetimeTerm)
    missing: frozenset[Address] = frozenset()
    was_missing: bool = False


@dataclass(slots=True)
class LifetimeGroup:
    """Held data points of one cohort that share a lifetime and are renewed together.

    :ivar each: the data points that joined the group, including any that have left since.
    :ivar term: the shared lifetime; each of them has this same object as its `term`.
    :ivar whole: whether all of them are still held, and none is in `ManagedAddresses.ungrouped`.
    :ivar renewal: the last renewal request, which is reused because it is costly to build.
    """

    each: tuple[ManagedPoint, ...]
    term: LifetimeTerm
    whole: bool = True
    renewal: Renewal | None = None


class ManagedAddresses:
    """All held data points. Each address belongs to only one: the one acquired last.

    A held data point is either in `ungrouped`, or a member of exactly one group. Only the methods
    of this class change that. It leaves a group through `forget`, `ungroup` or `detach`. An
    argument `system` is the name of a cohort.

    :ivar groups: the groups of data points that share a lifetime, by cohort.
    :ivar ungrouped: the data points that are renewed individually, by cohort.
    :ivar incomplete: the data points that have a missing address.
    """

    def __init__(self) -> None:
        self.groups: defaultdict[str, list[LifetimeGroup]] = defaultdict(list)
        self.ungrouped: defaultdict[str, dict[Point, None]] = defaultdict(dict)
        self.incomplete: set[Point] = set()
        self._points: dict[Point, ManagedPoint] = {}
        self._owners: dict[Address, Point] = {}  # the data point that each address belongs to
        self._cohorts: Mapping[str, str] = {}  # by system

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
        """The held data points, keyed by system and name."""
        return self._points

    def set_cohorts(self, cohorts: Mapping[str, str], changed: Iterable[str]) -> None:
        """Set the cohort of each system, and dissolve the groups of the cohorts that lose one.

        :param changed: further systems to ungroup, whose renewal requests are out of date.
        """
        former = self._cohorts
        moving = {name for name, _ in former.items() ^ cohorts.items()}.union(changed)
        points = [held for held in self if held.point[0] in moving]
        for cohort in sorted({former.get(name, name) for name in moving}):
            for group in list(self.groups[cohort]):
                self.dissolve(group)
            del self.groups[cohort]
        for held in points:
            del self.ungrouped[self._cohort(held)][held.point]
        self._cohorts = cohorts
        for held in points:
            self.ungroup(held)

    def _cohort(self, held: ManagedPoint) -> str:
        system, _ = held.point
        return self._cohorts.get(system, system)

    def add(self, held: ManagedPoint) -> None:
        """Track a data point as held, replacing any earlier record of it."""
        if held.point in self._points:
            self.forget(held.point)
        self.ungrouped[self._cohort(held)][held.point] = None
        self._points[held.point] = held
        for address in held.assignment.addresses:
            self._owners[address] = held.point

    def forget(self, point: Point) -> None:
        """Stop tracking a data point."""
        held = self._points.pop(point, None)
        if held is None:
            return
        self._mark_group_broken(held)
        self.ungrouped[self._cohort(held)].pop(point, None)
        self.incomplete.discard(point)
        for address in held.assignment.addresses:
            if self._owners.get(address) == point:
                del self._owners[address]

    def set_missing(self, held: ManagedPoint, addresses: Iterable[Address]) -> None:
        """Set which of a data point's addresses are missing."""
        held.missing = frozenset(addresses)
        if held.missing:
            held.was_missing = True
            self.ungroup(held)
            self.incomplete.add(held.point)
        else:
            self.incomplete.discard(held.point)

    def join(self, system: str, each: tuple[ManagedPoint, ...]) -> LifetimeGroup:
        """Group ungrouped data points under one lifetime, the earliest of theirs.

        Call `prune_groups` first, or an earlier group would count them as its members again.
        """
        group = LifetimeGroup(each, _earliest_term(each))
        for held in each:
            self._mark_group_broken(held)
            held.term = group.term
            self.ungrouped[system].pop(held.point, None)
        self.groups[system].append(group)
        return group

    def merge(self, system: str) -> None:
        """Merge all groups of a cohort into one, with the earliest of their lifetimes.

        All must be whole and have no renewal in flight, whose result would go to a discarded term.
        """
        groups = self.groups[system]
        points = tuple(chain(*(group.each for group in groups)))
        merged = LifetimeGroup(points, _earliest_term(groups))
        for held in points:
            held.term = merged.term
        # The earlier renewal requests can be reused only if every group has one.
        additions = [group.renewal.additions for group in groups if group.renewal is not None]
        if len(additions) == len(groups):
            merged.renewal = Renewal(chain(*additions))
        self.groups[system] = [merged]

    def remainder(self, group: LifetimeGroup) -> LifetimeGroup | None:
        """Return a group without its released and separated data points, or None if empty."""
        ungrouped = self.ungrouped[self._cohort(group.each[0])]
        still_held = (held for held in group.each if self._points.get(held.point) is held)
        points = tuple(held for held in still_held if held.point not in ungrouped)
        return LifetimeGroup(points, group.term) if points else None

    def prune_groups(self, system: str) -> None:
        """Replace each of a cohort's groups that is not whole with its remainder, if any."""
        groups = (group if group.whole else self.remainder(group) for group in self.groups[system])
        self.groups[system] = [group for group in groups if group is not None]

    def dissolve(self, group: LifetimeGroup) -> None:
        """Remove a group, so that its remaining members are renewed individually."""
        remainder = self.remainder(group)
        if remainder is not None:
            for held in remainder.each:
                self.ungroup(held)
        self.groups[self._cohort(group.each[0])].remove(group)

    def detach(self, held: ManagedPoint) -> None:
        """Ungroup a held data point, and give it its own term, with no renewal in flight."""
        self.ungroup(held)  # first, because the shared term identifies the group
        held.term = LifetimeTerm(held.term.ends, lapsed=held.term.lapsed)

    def ungroup(self, held: ManagedPoint) -> None:
        """Take a held data point out of its group; it shares the group's term until `detach`."""
        self._mark_group_broken(held)
        self.ungrouped[self._cohort(held)][held.point] = None

    def _mark_group_broken(self, held: ManagedPoint) -> None:
        """Note that a data point is leaving its group, which is the one that shares its term."""
        for group in self.groups[self._cohort(held)]:
            if group.term is held.term:
                group.whole = False

    def owner(self, address: Address) -> ManagedPoint | None:
        """Return the held data point that an address belongs to, or None."""
        point = self._owners.get(address)
        return None if point is None else self._points.get(point)

    def unusable(
        self, there: Mapping[Address, Assigned], among: Iterable[Point] | None = None
    ) -> set[Point]:
        """Return the data points that have an address which is absent or does not answer.

        :param there: the addresses that the kernel has.
        :param among: the held data points to examine; by default, all.
        """
        examined = self._points if among is None else among
        points = set()
        for point in examined:
            for address in self._points[point].assignment.addresses:
                assigned = there.get(address)
                answers = assigned is not None and assigned.serving
                if not answers and self._owners.get(address) == point:
                    points.add(point)
        return points

    def is_valid(self, address: Address, now: float) -> bool:
        """Return whether an address is held and cannot have expired by `now`.

        After a stall of this process, a peer may long since have taken the address over.
        """
        held = self.owner(address)
        return held is not None and (held.term.ends is None or now < held.term.ends)


def _earliest_term(holders: Iterable[ManagedPoint | LifetimeGroup]) -> LifetimeTerm:
    """Return a new term that ends with the first of these data points or groups."""
    ends = (holder.term.ends for holder in holders if holder.term.ends is not None)
    return LifetimeTerm(min(ends, default=None))


class Assignment(NamedTuple):
    """The addresses of one data point, in order.

    :ivar label: the label of the IPv4 addresses, or None.
    :ivar resets: whether to reset TCP connections to the addresses when they are released.
    :ivar macvlan: the interface of the addresses, if they have a virtual MAC.
    :ivar forbids_label: whether `label` is false, so that not even an adopted address may have one.
    """

    addresses: tuple[Address, ...]
    label: str | None
    resets: bool = True
    macvlan: Macvlan | None = None
    forbids_label: bool = False

    @property
    def interface(self) -> str:
        """The configured interface: that of all the addresses, or the parent of their macvlan."""
        return self.addresses[0].interface if self.macvlan is None else self.macvlan.parent

    @property
    def probed(self) -> list[Address]:
        """The addresses to probe: on the parent, because a frame from a macvlan moves its MAC."""
        return [address._replace(interface=self.interface) for address in self.addresses]

    def additions(
        self, valid: int | None, by: float | None, anchor: str | None, restore_by: float = math.inf
    ) -> list[AddAddress]:
        """Return the changes that add or renew all addresses, to expire no later than `by`.

        :param valid: the valid lifetime in seconds; None: infinite.
        :param by: the deadline, in an exclusive system; otherwise None.
        :param anchor: the address whose lifetime they share; see `flip.addresses.vips.lifetimes`.
        :param restore_by: see `AddAddress`.
        """
        label = self.label
        macvlan = self.macvlan
        marked = True  # named here, because keyword arguments would slow down each address
        return [
            AddAddress(
                address,
                valid,
                label if address.version == 4 else None,
                by,
                marked,
                anchor,
                macvlan,
                restore_by,
            )
            for address in self.addresses
        ]


class _AddressSettings(NamedTuple):
    """The part of an `Assignment` that comes from the config, and is the same for all members."""

    interface: str
    prefix: int | None
    label: str | None
    resets: bool
    macvlan: Macvlan | None
    forbids_label: bool


@lru_cache(maxsize=CACHE_SIZE)
def assignment(members: tuple[str, ...], config: str) -> Assignment:
    """Parse a data point's members and config into an `Assignment`.

    The input was validated by `flip.config.sections.address_provider`, or comes from an earlier
    configuration.

    :param config: JSON text.
    :raises HookFailed: a member is not an IP address, or the config has no interface. A journal
        entry may have been written by a different flip.
    """
    settings = _parse_settings(config)
    addresses = tuple(placed(member, settings.interface, settings.prefix) for member in members)
    return Assignment(
        addresses, settings.label, settings.resets, settings.macvlan, settings.forbids_label
    )


def placed(member: str, interface: str, prefix: int | None) -> Address:
    """Return the kernel address for a member of a data point.

    :param prefix: the prefix length to use if `member` has none.
    :raises HookFailed: the member is not an IP address.
    """
    if _CANONICAL_IPV4.fullmatch(member):  # the common case; `ipaddress` takes ten times as long
        return Address(interface, member, min(prefix or 32, 32))
    try:
        ip, member_prefix = _parse_member(member)
    except ValueError as error:
        raise HookFailed(f"address: {error}") from None
    longest = ip.max_prefixlen
    return Address(interface, str(ip), min(member_prefix or prefix or longest, longest))


def _parse_member(member: str) -> tuple[IPv4Address | IPv6Address, int | None]:
    """Return a member's IP address, and its prefix length if it has one."""
    if "/" not in member:  # `ip_interface` takes four times as long
        return ip_address(member), None
    parsed = ip_interface(member)
    return parsed.ip, parsed.network.prefixlen


@lru_cache(maxsize=256)
def _parse_settings(config: str) -> _AddressSettings:
    try:
        settings = json.loads(config)
        interface = settings.get("interface")
        prefix = settings.get("prefix")
        label = settings.get("label")
    except ValueError, AttributeError:
        raise HookFailed(f"address: the config is not a JSON object: {config!r:.200}") from None
    if not isinstance(interface, str) or not interface:
        raise HookFailed("address: the config does not specify an interface")
    macvlan = macvlan_of(interface, settings.get("virtual_mac"))
    if macvlan is not None:
        interface = macvlan.name
    return _AddressSettings(
        interface=interface,
        prefix=int(prefix) if isinstance(prefix, int | float) else None,
        label=_choose_label(interface, label),
        resets=settings.get("reset_connections") is not False,
        macvlan=macvlan,
        forbids_label=label is False,
    )


def _choose_label(interface: str, configured: object) -> str | None:
    """Return the IPv4 label for a `label` setting, or None if it is off or does not fit.

    By default, only a kernel that cannot mark flip's addresses needs a label to recognize them.
    """
    if configured is False or (configured is None and marks()):
        return None
    label = configured if isinstance(configured, str) else (default_label(interface) or "")
    return label if label_fits(interface, label) else None


def macvlan_of(parent: str, virtual_mac: object) -> Macvlan | None:
    """Return the macvlan for a value of the `virtual_mac` setting, or None if it is off.

    :raises HookFailed: the value is not a MAC address.
    """
    if not virtual_mac:
        return None
    if not conforms(virtual_mac, VIRTUAL_MAC):
        raise HookFailed(f"address: virtual_mac is not a MAC address: {virtual_mac!r:.200}")
    return Macvlan(parent, bytes.fromhex(str(virtual_mac).replace(":", "")))


def default_label(interface: str) -> str | None:
    """Return flip's own IPv4 label, or None if the interface name leaves no room for one."""
    return DEFAULT_LABEL[: room_for_label(interface)] or None


def with_addresses(config: Config, names: Iterable[str]) -> dict[str, System]:
    """Return those of the named systems that use the address provider."""
    systems = (config.systems[name] for name in names)
    return {system.name: system for system in systems if system.provider == "address"}
