"""Creates the macvlan of a virtual MAC for its first address, and deletes it after the last."""

from __future__ import annotations

import errno
from collections.abc import Iterable, Sequence

from flip.errors import AddressError
from flip.kernel import macvlan_requests
from flip.kernel.exchange import KernelRequests
from flip.kernel.interface import (
    AddAddress,
    Address,
    Link,
    Macvlan,
    RemoveAddress,
    is_macvlan,
)
from flip.kernel.macvlan_deletion import MacvlanDeleter
from flip.kernel.rtnetlink import Request, RequestResult
from flip.kernel.scope import lacking_for_macvlan, lost_ipv6
from flip.kernel.table import Table
from flip.kernel.watch import KernelWatch
from flip.log import Logger

# Answer ARP only for the macvlan's own addresses, and accept packets although the route back to
# their sender leads through the parent.
SETTINGS = {"arp_ignore": 1, "rp_filter": 2}
HINTS = {
    errno.EOPNOTSUPP: "load the kernel module macvlan",
    errno.EINVAL: "the parent must be an Ethernet interface",
    errno.EBUSY: "the parent must not be a bridge or bond port, or have an ipvlan",
    errno.EADDRINUSE: "a different interface has this MAC address",
}

_log = Logger()


class Macvlans:
    """The macvlans that carry this process's addresses; `flip.kernel.changes` drives it."""

    def __init__(
        self, table: Table, watch: KernelWatch, exchange: KernelRequests, deleter: MacvlanDeleter
    ) -> None:
        self._deleter = deleter
        self._table = table
        self._watch = watch
        self._exchange = exchange
        self._configured: dict[str, int] = {}  # the interface index that has the settings, by name
        self._added: set[Address] = set()  # before Linux 5.18, addresses have no mark

    async def prepare(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> dict[str, AddressError]:
        """Create or repair the macvlans that changes need; return the errors by interface name."""
        puts = {
            one.address: one.macvlan
            for one in changes
            if isinstance(one, AddAddress) and one.macvlan is not None
        }
        if not puts:
            return {}
        self._added.update(puts)
        errors, with_ipv6 = {}, {puts[address] for address in puts if address.version == 6}
        macvlans = dict.fromkeys(puts.values())
        for macvlan in macvlans:
            await self._deleter.keep(macvlan.name)
        self._watch.drain()
        for macvlan in macvlans:
            try:
                if macvlan in with_ipv6:  # keepalived disables it, and netlink cannot enable it
                    names = [macvlan.name, *(link.name for link in self._rivals(macvlan))]
                    await self._delete(filter(lost_ipv6, names))
                await self._ensure(macvlan)
            except AddressError as error:
                errors[macvlan.name] = error
        return errors

    async def retire(self, interfaces: Iterable[str]) -> None:
        """Delete those of the interfaces that are flip's macvlans and have none of its addresses.

        An empty one is silent, and is deleted later. One with other addresses is deleted at once,
        because it would compete with the next owner for its MAC address.
        """
        if names := set(filter(is_macvlan, interfaces)):
            there = self._table.addresses
            self._added &= there.keys()
            used = {one.interface for one in there if there[one].marked or one in self._added}
            occupied = {one.interface for one in there}
            for name in sorted(names - occupied):
                self._deleter.schedule(name)
            await self._delete((names & occupied) - used)

    async def remove_leftovers(self) -> None:
        """Delete flip's macvlans that have no address at all, such as those of a killed process."""
        if names := set(filter(is_macvlan, self._table.links)):
            await self._delete(names - {address.interface for address in self._table.addresses})

    async def configure_parent(self, name: str) -> None:
        """Keep an interface from using the addresses of its macvlans in ARP.

        :raises AddressError: the kernel rejects the settings.
        """
        link = self._table.links.get(name)
        if link is not None and (settings := lacking_for_macvlan(name)):
            await self._require(
                f"configure {name}", macvlan_requests.set_ipv4(link.number, settings)
            )

    async def _ensure(self, macvlan: Macvlan) -> None:
        links, name = self._table.links, macvlan.name
        parent, link = links.get(macvlan.parent), links.get(name)
        if parent is None:
            raise AddressError(f"{macvlan}: there is no interface {macvlan.parent}.", errno.ENODEV)
        if link is not None and link.lower is None:
            raise AddressError(f"{macvlan}: {name} is not a macvlan; rename it.", errno.EEXIST)
        configured = link is not None and self._configured.get(name) == link.number
        if link is not None and configured and link.mac == macvlan.mac and link.up >= parent.up:
            return
        await self.configure_parent(parent.name)
        rivals = self._rivals(macvlan)
        if link is None and rivals:
            await self._adopt(max(rivals, key=lambda one: one.up), macvlan)
        elif link is None:
            await self._require(
                f"create {macvlan}", macvlan_requests.create(macvlan, parent.number)
            )
        elif not link.up:
            await self._delete(one.name for one in rivals if one.up)
        if name in links:  # otherwise a notification was lost, and the addresses are retried
            await self._configure(links[name], macvlan)

    def _rivals(self, macvlan: Macvlan) -> list[Link]:
        """Return the other macvlans with the same parent and MAC address; only one can be up."""
        parent = self._table.links.get(macvlan.parent)
        return [
            link
            for link in self._table.links.values()
            if parent is not None
            and (link.lower, link.mac) == (parent.number, macvlan.mac)
            and link.name != macvlan.name
        ]

    async def _adopt(self, link: Link, macvlan: Macvlan) -> None:
        """Rename a macvlan that already has the MAC address, so that its traffic keeps flowing."""
        _log.info("taking over {name} as {macvlan}", name=link.name, macvlan=str(macvlan))
        rename = macvlan_requests.rename(link.number, macvlan.name)
        (result,) = await self._send(rename)
        if result.errno:
            down = macvlan_requests.set_up(link.number, up=False)
            await self._require(f"rename {link.name} to {macvlan.name}", down, rename)

    async def _configure(self, link: Link, macvlan: Macvlan) -> None:
        """Apply the settings of a macvlan, and only then set it up."""
        results = await self._send(*macvlan_requests.silence_ipv6(link.number))
        failed = next((result for result in results if result.errno), None)
        if failed is not None and failed.errno != errno.EAFNOSUPPORT:  # a host without IPv6
            _log.warn(
                "cannot filter IPv6 on {name} ({error}), so it may attract traffic after flip is"
                " killed; load the kernel modules sch_ingress and cls_bpf",
                name=link.name,
                error=str(failed),
            )
        changes = [
            macvlan_requests.set_ipv4(link.number, SETTINGS),
            macvlan_requests.set_up(link.number, up=True),
        ]
        if link.mac != macvlan.mac:
            changes.insert(0, macvlan_requests.set_mac(link.number, macvlan.mac))
        await self._require(f"set up {macvlan}", *changes)
        self._configured[link.name] = link.number

    async def _delete(self, names: Iterable[str]) -> None:
        for name in sorted(names):
            link = self._table.links.get(name)
            if link is not None and link.lower is not None:
                self._configured.pop(name, None)
                (result,) = await self._send(macvlan_requests.delete(link.number))
                if result.errno not in (0, errno.ENODEV):
                    _log.error("cannot delete {name}: {error}", name=name, error=str(result))

    async def _require(self, action: str, *batch: Request) -> None:
        """Execute requests, and raise `AddressError` for the first that fails."""
        for result in await self._send(*batch):
            if result.errno:
                hint = f"; {HINTS[result.errno]}" if result.errno in HINTS else ""
                raise AddressError(f"cannot {action}: {result}{hint}.", result.errno)

    async def _send(self, *batch: Request) -> list[RequestResult]:
        results = await self._exchange.carry_out(lambda: batch)
        self._watch.drain()
        return results
