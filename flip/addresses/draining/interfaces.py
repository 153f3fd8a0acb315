"""Checks that the old owner can serve a VIP from a copy, and hides that from its neighbours."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import cache, lru_cache
from ipaddress import ip_address, ip_network
from typing import Protocol

from flip.addresses.vips.jobs import AddressJob
from flip.addresses.vips.managed import placed
from flip.addresses.vips.view import AddressView, ViewHolder
from flip.base.log import Logger
from flip.config import System
from flip.errors import AddressError
from flip.kernel.draining.interface import DrainingKernel
from flip.kernel.interface import Address, Assigned, Kernel, Link, link_problem
from flip.kernel.subnets import Attachment, attachments

_log = Logger()


def copy_of(ip: str) -> Address:
    """Return the copy of a VIP."""
    return Address("lo", ip, 128 if ":" in ip else 32)


class DrainingInterfaces:
    """Prepares the interfaces of released VIPs, and restores them afterwards."""

    def __init__(self, kernel: Kernel, draining: DrainingKernel, view: ViewHolder) -> None:
        self._kernel = kernel
        self._draining = draining
        self._view = view
        self._hidden: set[Address] = set()  # the copies for which ARP settings may be changed

    @property
    def changed(self) -> bool:
        """True until `restore` has undone everything."""
        return bool(self._hidden)

    def prepare(self, jobs: Iterable[AddressJob]) -> Iterator[tuple[AddressJob, str, str | None]]:
        """Yield each IP after its job, with the reason why it cannot drain, or None."""
        check = ReleaseCheck(self._kernel, self._draining, self._view.detected)
        for job in jobs:
            for vip in job.assignment.probed:
                if vip.version == 4:
                    self._hidden.add(copy_of(vip.ip))
                yield job, vip.ip, check.problem(vip)

    def restore(self) -> None:
        """Restore the ARP settings, unless a copy remains that could not be removed."""
        present = self._kernel.addresses()
        if not self._hidden or any(copy in present for copy in self._hidden):
            return
        self._hidden.clear()
        try:
            self._draining.restore_arp()
        except AddressError as error:
            _log.warn("the ARP settings of connection draining stay: {error}", error=error.details)


class _Host(Protocol):
    """The part of `Kernel` that a `ReleaseCheck` reads."""

    def addresses(self) -> Mapping[Address, Assigned]: ...
    def links(self) -> Mapping[str, Link]: ...


class _Preparation(Protocol):
    """The part of `DrainingKernel` that a `ReleaseCheck` calls."""

    def obstacle(self, interface: str, version: int) -> str | None: ...
    def hide_copies(self, interface: str) -> None: ...


class ReleaseCheck:
    """Decides which VIPs can drain, for one release or for a prediction of it.

    :param view: has the detected interfaces.
    """

    def __init__(self, host: _Host, draining: _Preparation, view: AddressView) -> None:
        self._host = host
        self._draining = draining
        self._borrowed = _borrowed_subnets(host, view)
        self._prepare_once = cache(self._prepare)

    def problem(self, vip: Address) -> str | None:
        """Prepare the interface of a VIP; return why the VIP cannot drain, or None."""
        problem = _subnet_problem(vip, self._borrowed)
        return problem or self._prepare_once(vip.interface, vip.version)

    def _prepare(self, interface: str, version: int) -> str | None:
        problem = link_problem(interface, self._host.links().get(interface))
        problem = problem or self._draining.obstacle(interface, version)
        if problem is None and version == 4:  # IPv6 answers only on an address's own interface
            try:
                self._draining.hide_copies(interface)
            except AddressError as error:
                return error.details
        return problem


def configured_vips(system: System) -> Iterator[Address]:
    """Yield the VIPs of a system, each on its configured interface and never on a macvlan."""
    for point in system.points.values():
        for member in point.members:
            yield placed(member, point.config.get("interface", ""), point.config.get("prefix"))


def _borrowed_subnets(host: _Host, view: AddressView) -> set[Attachment]:
    """Return the subnets to which only VIPs attach a host."""
    of_vips = _subnets_of_vips(view)
    if not of_vips:
        return set()
    own = attachments(host.addresses(), host.links(), view.vips)
    return of_vips - set(map(_attachment, own))


@lru_cache(maxsize=1)
def _subnets_of_vips(view: AddressView) -> set[Attachment]:
    vips = (vip for system in view.systems.values() for vip in configured_vips(system))
    return {_attachment(vip) for vip in vips if vip.prefix < copy_of(vip.ip).prefix}


def _subnet_problem(vip: Address, borrowed: Iterable[Attachment]) -> str | None:
    """Return why a VIP cannot drain if it, or another VIP, provides the route to its subnet.

    Replies need that route. It also makes a VIP the source of the new owner's connections, which
    the old owner would answer to its own copy.
    """
    for interface, subnet in borrowed:
        if interface == vip.interface and ip_address(vip.ip) in subnet:
            return (
                f"the route to {subnet} leaves with the VIPs; give {interface} an address of its"
                " own in that subnet, with the same prefix length"
            )
    return None


def _attachment(address: Address) -> Attachment:
    return address.interface, ip_network((address.ip, address.prefix), strict=False)
