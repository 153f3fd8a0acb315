"""Tells the operator when this host answers for a data point whoever has it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import NamedTuple

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.addresses.managed import ManagedAddresses, default_label, placed
from flip.allocation.topology import TOPOLOGIES
from flip.config import System
from flip.errors import HookFailed
from flip.kernel.blocking import listed
from flip.kernel.capabilities import marks
from flip.kernel.interface import Address, Assigned, Kernel, Link
from flip.kernel.unmanaged import complaint, is_strange

SETTLED = 1.0  # seconds that one has to stay: what flip itself puts is known to be its own by then


Named = tuple[System, str, str]  # an address of the data: its system, data point and text


class AddressLocation(NamedTuple):
    """Where flip would put an address, and how."""

    address: Address
    label: str | None


class UnmanagedAddressCheck:
    """An observer of the kernel (`flip.kernel.interface.AddressObserver`).

    :param systems: by name, those with this provider.
    :param trouble: called with what is wrong, None when it is well again.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        keeping: ManagedAddresses,
        trouble: Callable[[str | None], None],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._keeping = keeping
        self._trouble = trouble
        self._suspected: set[Address] = set()
        self._call: IDelayedCall | None = None
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Go by another configuration; `look` has to follow."""
        self._data = {ip: named for system in systems.values() for ip, named in data_of(system)}
        self._suspected = {one for one in self._suspected if one.ip in self._data}

    def look(self) -> None:
        """Judge all that is here now."""
        for address, assigned in self._kernel.addresses().items():
            self.appeared(address, assigned)

    def stop(self) -> None:
        """Judge nothing any more."""
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Somebody put an address: one of ours?"""
        if address.ip in self._data and not assigned.marked:
            self._suspected.add(address)
            self._judge_soon()

    def vanished(self, address: Address) -> None:
        """It is gone."""
        if address in self._suspected:
            self._judge_soon()

    def link_changed(self, name: str, link: Link | None) -> None:
        """It says nothing about addresses."""

    def _judge_soon(self) -> None:
        if self._call is None:
            self._call = self._clock.callLater(SETTLED, self._judge)

    def _judge(self) -> None:
        self._call = None
        there = self._kernel.addresses()
        self._suspected &= there.keys()
        strangers = [
            address
            for address in sorted(self._suspected)
            if self._keeping.owner(address) is None
            and _is_strange(address, there[address], place_of(self._data[address.ip]))
        ]
        self._trouble(complaint(strangers) if strangers else None)


def data_of(system: System) -> Iterator[tuple[str, Named]]:
    """The addresses of which one server has each; there may be a million, so little is done."""
    if not TOPOLOGIES[system.type].single_owner:
        return
    for datum in system.data:
        special = system.special.get(datum)
        for member in (datum,) if special is None else special.members:
            ip = member.partition("/")[0]
            with suppress(ValueError):  # what a hook is given may be no address
                yield str(ip_address(ip)) if ":" in ip else ip, (system, datum, member)


def place_of(named: Named) -> AddressLocation | None:
    """Where flip would put an address; None where nothing says so."""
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


def _is_strange(address: Address, assigned: Assigned, place: AddressLocation | None) -> bool:
    return place is not None and is_strange(address, assigned, place.address.interface, place.label)


def strangers_here(system: System) -> list[Address]:
    """The addresses of a system that are on this host and not flip's.

    What flip itself would put is told from somebody else's by its mark, which IPv6 has since
    Linux 5.18, and the hook `ip_up` not at all: then it gets the benefit of the doubt.

    :raises AddressError: the kernel does not list them.
    """
    table = listed()
    found = []
    for ip, named in data_of(system):
        here = table.places(ip)
        place = place_of(named) if here else None
        for address in here:
            assigned = table.addresses[address]
            unmarked = system.provider is None or (address.version == 6 and not marks())
            own = unmarked and place is not None and address == place.address
            if not own and _is_strange(address, assigned, place):
                found.append(address)
    return found
