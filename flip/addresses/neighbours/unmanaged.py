"""Warns when this host answers for a VIP regardless of which node owns it.

flip adds `192.0.2.10/32`, but the host's network configuration may have added `192.0.2.10/24`. The
kernel treats these as two addresses, so the host keeps answering for the VIP.

Both checks below first find the configured VIP that a present address answers for, and then apply
`is_unmanaged`. They differ in how they rule out flip's own addresses: `UnmanagedAddressCheck` runs
in the daemon, which knows what it holds, while `unmanaged_here` sees only the kernel's table.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.managed import ManagedAddresses, default_label, placed
from flip.addresses.vips.view import ConfiguredVip, ViewHolder, data_of, has_virtual_mac
from flip.base.abbreviation import few
from flip.base.advice import command
from flip.base.timers import Timers
from flip.config import System
from flip.errors import HookFailed
from flip.kernel.addressing.scope import answers_for_other_interfaces
from flip.kernel.addressing.sources import CUTOVER_LABEL
from flip.kernel.addressing.table import Table
from flip.kernel.blocking import listed
from flip.kernel.capabilities import marks
from flip.kernel.cutover_device import CUTOVER_INTERFACE
from flip.kernel.interface import Address, Assigned, Kernel, Link, is_copy, is_macvlan

CHECK_DELAY = 1.0  # seconds before a new address is checked; by then flip has recorded its own
LISTED = 3  # addresses named in a message; the rest are counted


def is_unmanaged(address: Address, assigned: Assigned, interface: str, label: str | None) -> bool:
    """Return whether a present address is not flip's, and this host answers neighbours for it.

    :param interface: the interface on which flip would add the address, with this `label`.
    """
    has_flips_label = assigned.label is not None and assigned.label == label
    if assigned.marked or has_flips_label:
        return False
    if address.interface == CUTOVER_INTERFACE or is_macvlan(address.interface):
        return False  # flip deletes these interfaces with all their addresses
    if (address.interface, assigned.label) == ("lo", CUTOVER_LABEL):
        return False  # a temporary copy from `flip cutover`
    if address.interface == interface:
        return True
    if address.version == 6:
        # IPv6 answers only on the address's own interface. Any but the loopback may have
        # neighbours, possibly on the same network.
        return address.interface != "lo"
    return answers_for_other_interfaces(interface)


def unmanaged_warning(
    addresses: Sequence[Address],
    *,
    identical: Container[Address],
    daemon: str | None = None,
) -> str:
    """Return the warning about unmanaged addresses: what flip does with them, and the remedy.

    :param identical: those of them that are exactly as flip would add them.
    :param daemon: a program on this host that probably serves them, such as keepalived.
    """
    adopted = [address for address in addresses if address in identical]
    others = [address for address in addresses if address not in identical]
    parts = []
    if adopted:
        parts.append(
            f"{few(adopted, LISTED)}: not added by flip. If this node acquires it, flip adopts it"
            " and removes it at the next handover; until then, this host answers for it even when"
            " another node owns it."
        )
    if others:
        parts.append(
            f"{few(others, LISTED)}: not added by flip and left in place, so this host answers for"
            " it even when another node owns it."
        )
    if daemon is not None:
        parts.append(
            f"{daemon} runs here and probably serves it: do not delete it, and do not start flip"
            f" yourself. Switch with: flip cutover --from {daemon}"
        )
    else:
        interface, ip, prefix = addresses[0]
        parts.append(
            "Unless another daemon serves it, delete it from the host's network configuration, then"
            f" run: {command('ip', 'addr', 'del', f'{ip}/{prefix}', 'dev', interface)}"
        )
    return " ".join(parts)


class AddressLocation(NamedTuple):
    """The address with which flip would add a VIP, and the label that identifies it as flip's.

    :ivar label: the configured one, or else the default, even if labels are turned off.
    """

    address: Address
    label: str | None


class UnmanagedAddressCheck:
    """A `flip.kernel.interface.AddressObserver` that reports VIPs which flip did not add.

    :param alarm: called with a warning about unmanaged addresses, or None when there are none.
    :ivar points: the systems and data points to which those addresses belong.
    :ivar served_by_cohost: returns whether another node on this host serves a data point. Old
        kernels do not mark its addresses.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        managed: ManagedAddresses,
        alarm: Callable[[str | None], None],
        *,
        view: ViewHolder,
    ) -> None:
        self.points: frozenset[tuple[str, str]] = frozenset()
        self.served_by_cohost: Callable[[str, str], bool] = lambda system, datum: False
        self._kernel = kernel
        self._managed = managed
        self._alarm = alarm
        self._suspected: set[Address] = set()  # VIPs that have appeared without flip's mark
        self._timers = Timers(clock)
        self._view = view

    def evaluate(self) -> None:
        """Schedule a check of all addresses that are present; call whenever the view changes."""
        self._suspected = {
            address for address in self._suspected if address.ip in self._view.detected.vips
        }
        if self.points:  # a reported address may no longer be a VIP
            self._timers.ensure(CHECK_DELAY, self._check)
        for address, assigned in self._kernel.addresses().items():
            self.appeared(address, assigned)

    def stop(self) -> None:
        """Cancel the pending check."""
        self._timers.stop()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Schedule a check if a configured VIP appears without flip's mark."""
        if address.ip in self._view.detected.vips and not assigned.marked:
            self._suspected.add(address)
            self._timers.ensure(CHECK_DELAY, self._check)

    def vanished(self, address: Address) -> None:
        """Schedule a check if a suspected address disappears."""
        if address in self._suspected:
            self._timers.ensure(CHECK_DELAY, self._check)

    def link_changed(self, name: str, link: Link | None) -> None:
        """Ignore the link change; only addresses matter here."""

    def _check(self) -> None:
        """Raise or clear the alarm for the suspected addresses that turn out to be unmanaged."""
        present = self._kernel.addresses()
        listings = self._view.detected.listings
        self._suspected = {
            address for address in self._suspected if address in present and address.ip in listings
        }
        unmanaged: dict[Address, ConfiguredVip] = {}
        for address in sorted(self._suspected):
            if self._managed.owner(address) is not None:
                continue
            vip = _vip_answered_by(address, listings[address.ip], self._kernel.links())
            if vip is None or not _is_unmanaged_at(address, present[address], place_of(vip)):
                continue
            system, datum, _member = vip
            is_cohosts = is_identical(address, vip) and self.served_by_cohost(system.name, datum)
            if not is_cohosts:
                unmanaged[address] = vip
        self.points = frozenset((system.name, datum) for system, datum, _ in unmanaged.values())
        identical = {address for address, vip in unmanaged.items() if is_identical(address, vip)}
        self._alarm(unmanaged_warning([*unmanaged], identical=identical) if unmanaged else None)


def listed_as(
    address: Address, among: Iterable[ConfiguredVip], links: Mapping[str, Link]
) -> ConfiguredVip | None:
    """Return the VIP in `among` to which a present address with the same IP belongs, or None.

    Only for a link-local IP does the link matter. A VIP whose interface is unknown matches on any.
    """
    for vip in among:
        place = place_of(vip)
        if place is None or is_copy(address, place.address.interface, links):
            return vip
    return None


def _vip_answered_by(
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
    place = place_of(named)
    on_macvlan = has_virtual_mac(named)
    return place is not None and place.address == address and not on_macvlan


def _has_label(address: Address, named: ConfiguredVip) -> bool:
    """Return whether flip would give an address a label."""
    system, datum, _member = named
    label = system.points[datum].config.get("label", default_label(address.interface))
    return address.version == 4 and bool(label)


def _is_unmanaged_at(address: Address, assigned: Assigned, place: AddressLocation | None) -> bool:
    """Apply `is_unmanaged`; if it is unknown where flip would add the VIP, report nothing."""
    return place is not None and is_unmanaged(
        address, assigned, place.address.interface, place.label
    )


def unmanaged_here(system: System, table: Table | None = None) -> list[Address]:
    """Return a system's addresses that are on this host but were not added by flip.

    flip recognizes its own addresses by their label, or by their mark, which exists since Linux
    5.18 and which the `ip_up` hook never sets. Where they have neither, an address that matches the
    configuration exactly is assumed to be flip's.

    :param table: this host's addresses, if the caller has already listed them.
    :raises AddressError: the addresses cannot be listed.
    """
    if table is None:
        table = listed()
    unmanaged = []
    for ip, vip in data_of(system):
        here = table.places(ip)
        place = place_of(vip) if here else None
        for address in here:
            if _vip_answered_by(address, [vip], table.links) is None:
                continue
            assigned = table.addresses[address]
            recognizable = system.provider is not None and (marks() or _has_label(address, vip))
            presumed_ours = not recognizable and place is not None and address == place.address
            if not presumed_ours and _is_unmanaged_at(address, assigned, place):
                unmanaged.append(address)
    return unmanaged
