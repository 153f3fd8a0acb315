"""Checks that the old owner can serve a VIP from a copy, and hides that from its neighbours."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cache, lru_cache
from ipaddress import ip_address, ip_network

from flip.addresses.vips.jobs import AddressJob
from flip.addresses.vips.managed import placed
from flip.addresses.vips.view import AddressView, ViewHolder
from flip.errors import AddressError
from flip.kernel.draining.interface import DrainingKernel
from flip.kernel.interface import Address, Kernel, link_problem
from flip.kernel.subnets import Attachment, attachments
from flip.log import Logger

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
        prepare_once = cache(self._prepare)
        borrowed = self._borrowed_subnets()
        for job in jobs:
            for vip in job.assignment.probed:
                if vip.version == 4:
                    self._hidden.add(copy_of(vip.ip))
                problem = _subnet_problem(vip, borrowed)
                yield job, vip.ip, problem or prepare_once(vip.interface, vip.version)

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

    def _prepare(self, interface: str, version: int) -> str | None:
        problem = link_problem(interface, self._kernel.links().get(interface))
        problem = problem or self._draining.obstacle(interface, version)
        if problem is None and version == 4:  # IPv6 answers only on an address's own interface
            try:
                self._draining.hide_copies(interface)
            except AddressError as error:
                return error.details
        return problem

    def _borrowed_subnets(self) -> set[Attachment]:
        """Return the subnets to which only VIPs attach this host."""
        of_vips = _subnets_of_vips(self._view.detected)
        if not of_vips:
            return set()
        own = attachments(self._kernel.addresses(), self._kernel.links(), self._view.current.vips)
        return of_vips - set(map(_attachment, own))


@lru_cache(maxsize=1)
def _subnets_of_vips(view: AddressView) -> set[Attachment]:
    vips = (
        placed(member, point.config.get("interface", ""), point.config.get("prefix"))
        for system in view.systems.values()
        for point in system.points.values()
        for member in point.members
    )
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
