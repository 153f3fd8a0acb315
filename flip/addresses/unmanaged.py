"""Warns when this host answers for a VIP regardless of which node owns it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.managed import ManagedAddresses, default_label, placed
from flip.allocation.topology import TOPOLOGIES
from flip.config import System
from flip.errors import HookFailed
from flip.kernel.blocking import listed
from flip.kernel.capabilities import marks
from flip.kernel.interface import Address, Assigned, Kernel, Link, is_copy
from flip.kernel.unmanaged import complaint, is_strange
from flip.timers import Timers

CHECK_DELAY = 1.0  # seconds before a new address is checked; by then flip has recorded its own


ConfiguredVip = tuple[
    System, str, str
]  # a configured address: its system, data point and member string


class AddressLocation(NamedTuple):
    """The address and label with which flip would add a VIP."""

    address: Address
    label: str | None


class UnmanagedAddressCheck:
    """A `flip.kernel.interface.AddressObserver` that reports VIPs which flip did not add.

    :param systems: the systems that use this provider, by name.
    :param alarm: called with a warning about unmanaged addresses, or None when there are none.
    :ivar points: the systems and data points to which those addresses belong.
    :ivar served_by_cohost: returns whether another node on this host serves a data point. Old
        kernels do not mark its addresses.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        managed: ManagedAddresses,
        alarm: Callable[[str | None], None],
    ) -> None:
        self.points: frozenset[tuple[str, str]] = frozenset()
        self.served_by_cohost: Callable[[str, str], bool] = lambda system, datum: False
        self._kernel = kernel
        self._managed = managed
        self._alarm = alarm
        self._suspected: set[Address] = set()
        self._timers = Timers(clock)
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; the caller must call `evaluate` afterwards."""
        self._data = listings(systems.values())
        self._kernel.expect_vips(self._data.keys())
        self._suspected = {one for one in self._suspected if one.ip in self._data}

    def evaluate(self) -> None:
        """Schedule a check of all addresses that are present."""
        for address, assigned in self._kernel.addresses().items():
            self.appeared(address, assigned)

    def stop(self) -> None:
        """Cancel the pending check."""
        self._timers.stop()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Schedule a check if a configured VIP appears without flip's mark."""
        if address.ip in self._data and not assigned.marked:
            self._suspected.add(address)
            self._timers.ensure(CHECK_DELAY, self._check)

    def vanished(self, address: Address) -> None:
        """Schedule a check if a suspected address disappears."""
        if address in self._suspected:
            self._timers.ensure(CHECK_DELAY, self._check)

    def link_changed(self, name: str, link: Link | None) -> None:
        """Ignore the link change; only addresses matter here."""

    def _check(self) -> None:
        there = self._kernel.addresses()
        self._suspected &= there.keys()
        unmanaged = {
            address: named
            for address in sorted(self._suspected)
            if self._managed.owner(address) is None
            and (named := _answers_for(address, self._data[address.ip], self._kernel.links()))
            and _is_unmanaged(address, there[address], place_of(named))
            and not (
                is_identical(address, named) and self.served_by_cohost(named[0].name, named[1])
            )
        }
        self.points = frozenset((system.name, datum) for system, datum, _ in unmanaged.values())
        identical = {one for one, named in unmanaged.items() if is_identical(one, named)}
        self._alarm(complaint([*unmanaged], identical=identical) if unmanaged else None)


def data_of(system: System) -> Iterator[tuple[str, ConfiguredVip]]:
    """Yield the IPs of a single-owner system, with minimal parsing: there may be a million."""
    if not TOPOLOGIES[system.type].single_owner:
        return
    for datum in system.data:
        special = system.special.get(datum)
        for member in (datum,) if special is None else special.members:
            ip = member.partition("/")[0]
            with suppress(ValueError):  # a hook's data point need not be an address
                yield str(ip_address(ip)) if ":" in ip else ip, (system, datum, member)


def listings(
    systems: Iterable[System], wanted: Callable[[str], object] = bool
) -> dict[str, list[ConfiguredVip]]:
    """Return where each `wanted` IP is configured; a link-local one may be on several links."""
    found: dict[str, list[ConfiguredVip]] = {}
    for system in systems:
        for ip, named in data_of(system):
            if wanted(ip):
                found.setdefault(ip, []).append(named)
    return found


def listed_as(
    address: Address, among: Iterable[ConfiguredVip], links: Mapping[str, Link]
) -> ConfiguredVip | None:
    """Return the configured address, among those with the same IP, that a present one is."""
    for named in among:
        place = place_of(named)
        if place is None or is_copy(address, place.address.interface, links):
            return named
    return None


def _answers_for(
    address: Address, among: Sequence[ConfiguredVip], links: Mapping[str, Link]
) -> ConfiguredVip | None:
    """Like `listed_as`, but Linux may answer for an IPv4 address on any link."""
    return listed_as(address, among, links) or (among[0] if address.version == 4 else None)


def place_of(named: ConfiguredVip) -> AddressLocation | None:
    """Return how flip would add a configured address, or None if that cannot be determined."""
    system, datum, member = named
    special = system.special.get(datum)
    config = system.config if special is None else special.config
    interface = config.get("interface")
    if not isinstance(interface, str):
        return None
    try:
        address = placed(member, interface, config.get("prefix"))
    except HookFailed:
        return None
    return AddressLocation(address, config.get("label") or default_label(interface))


def is_identical(address: Address, named: ConfiguredVip) -> bool:
    """Return whether flip would add a configured address exactly like this, and so adopt it."""
    system, datum, _ = named
    place = place_of(named)
    on_macvlan = system.points[datum].config.get("virtual_mac")
    return place is not None and place.address == address and not on_macvlan


def _has_label(address: Address, named: ConfiguredVip) -> bool:
    """Return whether flip would give an address a label."""
    system, datum, _ = named
    label = system.points[datum].config.get("label", default_label(address.interface))
    return address.version == 4 and bool(label)


def _is_unmanaged(address: Address, assigned: Assigned, place: AddressLocation | None) -> bool:
    return place is not None and is_strange(address, assigned, place.address.interface, place.label)


def unmanaged_here(system: System) -> list[Address]:
    """Return a system's addresses that are on this host but were not added by flip.

    flip recognizes its own addresses by their label, or by their mark, which exists since Linux
    5.18 and which the `ip_up` hook never sets. Where they have neither, an address that matches the
    configuration exactly is assumed to be flip's.

    :raises AddressError: the addresses cannot be listed.
    """
    table = listed()
    found = []
    for ip, named in data_of(system):
        here = table.places(ip)
        place = place_of(named) if here else None
        for address in here:
            if _answers_for(address, [named], table.links) is None:
                continue
            assigned = table.addresses[address]
            unmarked = system.provider is None or not (marks() or _has_label(address, named))
            own = unmarked and place is not None and address == place.address
            if not own and _is_unmanaged(address, assigned, place):
                found.append(address)
    return found
