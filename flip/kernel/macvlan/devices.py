"""Creates the macvlan of a virtual MAC for its first address, and deletes it after the last.

In between, it keeps the settings that `flip.kernel.host_settings` prescribes, and deletes one
that is damaged, so that it is created again with its addresses.

A `Macvlan` describes what is wanted, and a `Link` what exists. A link is a macvlan if it has a
`lower` interface; `is_macvlan` only tests whether a name has the form of flip's macvlans. A rival
macvlan has a different name but the same parent and MAC address, such as one of keepalived. Linux
lets only one of them be up.
"""

from __future__ import annotations

import errno
import math
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.advice import sysctl_name
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.errors import AddressError
from flip.kernel.addressing.scope import lost_ipv6, sysctl
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import KernelWatch
from flip.kernel.host_settings import Sysctls, for_macvlan, for_parent
from flip.kernel.interface import AddAddress, Address, Link, Macvlan, RemoveAddress, is_macvlan
from flip.kernel.macvlan import requests
from flip.kernel.macvlan.damage import DamageCheck
from flip.kernel.macvlan.deletion import MacvlanDeleter
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import Request, RequestResult, delete_address, set_up

REMEMBERED = 600.0  # seconds for which it counts that a macvlan has lost IPv6
REPLACING = 1.0  # seconds within which the addresses of a replaced macvlan are reported missing
HINTS = {
    errno.EOPNOTSUPP: "load the kernel module macvlan",
    errno.EINVAL: "the parent must be an Ethernet interface",
    errno.EBUSY: "the parent must not be a bridge or bond port, or have an ipvlan",
    errno.EADDRINUSE: "a different interface has this MAC address",
}
SHORTEST = 0.005  # the fewest seconds between two checks, for each macvlan
LONGEST = 2.0  # the most seconds between two checks of the macvlans
SHARE = 0.05  # the wait for the next check, as a fraction of the time since the last event

_log = Logger()


class Macvlans:
    """The macvlans that carry this process's addresses; `addressing.changes` drives it.

    That calls `prepare` before each set of changes, and `retire` after it. `SettingsWatch` calls
    `reconcile` in between.
    """

    def __init__(
        self, table: Table, watch: KernelWatch, exchange: KernelRequests, deleter: MacvlanDeleter
    ) -> None:
        self._deleter = deleter
        self._table = table
        self._watch = watch
        self._exchange = exchange
        # The interface index with which each was set up. A different one means a new interface.
        self._configured: dict[Macvlan, int] = {}
        self._added: set[Address] = set()  # flip's addresses, which have no mark before Linux 5.18
        self._generating: set[int] = set()  # interfaces that may have got a link-local address
        self._checks: dict[Macvlan, DamageCheck] = {}  # only for those with an address in `_added`
        # The rest only explains failures, through `obstacle` and `replacement`.
        self._refused: dict[Macvlan, str] = {}  # why the last reconciliation failed
        self._lost_ipv6: dict[Macvlan, list[float]] = {}  # the last two times that each lost IPv6
        self._replaced: dict[str, tuple[float, str]] = {}  # when and why, by name

    def __len__(self) -> int:
        return len(self._configured)

    def concerns(self, number: int) -> bool:
        """Return whether the interface with this index is a macvlan of flip's, or its parent."""
        name = self._table.name(number) or ""
        return is_macvlan(name) or any(macvlan.parent == name for macvlan in self._configured)

    def obstacle(self, macvlan: Macvlan) -> str | None:
        """Return the setting that this process has failed to keep on a macvlan, or None."""
        times = self._lost_ipv6.get(macvlan, ())
        lost_twice_lately = len(times) > 1 and self._table.now() - times[0] < REMEMBERED
        if lost_twice_lately:
            name = sysctl_name(macvlan.name, "disable_ipv6", version=6)
            return f"another program, such as udev, keeps disabling IPv6 with the sysctl {name}"
        return self._refused.get(macvlan)

    def replacement(self, name: str) -> str | None:
        """Return why this process has just deleted a macvlan that was in use, or None."""
        deleted_at, reason = self._replaced.get(name, (0.0, None))
        return reason if self._table.now() - deleted_at < REPLACING else None

    async def prepare(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> dict[str, AddressError]:
        """Create or repair the macvlans that changes need; return the errors by interface name."""
        additions = {
            change.address: change.macvlan
            for change in changes
            if isinstance(change, AddAddress) and change.macvlan is not None
        }
        if not additions:
            return {}
        gaining_address = {additions[address] for address in additions.keys() - self._added}
        self._added.update(additions)
        with_ipv6 = {additions[address] for address in additions if address.version == 6}
        macvlans = dict.fromkeys(additions.values())
        await self._cancel_deletions(macvlans)
        errors = {}
        for macvlan in macvlans:
            try:
                if macvlan in with_ipv6:
                    await self._delete_without_ipv6(macvlan)
                await self._ensure(macvlan, gains_address=macvlan in gaining_address)
            except AddressError as error:
                errors[macvlan.name] = error
        return errors

    async def _cancel_deletions(self, macvlans: Iterable[Macvlan]) -> None:
        """Cancel the deletions that `retire` has scheduled, or wait for those that have begun."""
        for macvlan in macvlans:
            await self._deleter.keep(macvlan.name)
        self._watch.drain()  # read the kernel's notifications, so that the table shows the result

    async def retire(self, interfaces: Iterable[str]) -> None:
        """Delete those of the interfaces that are flip's macvlans and have none of its addresses.

        An empty one is silent, and is deleted later. One with other addresses is deleted at once,
        because it would compete with the next owner for its MAC address.
        """
        if names := set(filter(is_macvlan, interfaces)):
            present = self._table.addresses
            self._added &= present.keys()
            with_vips = {
                address.interface
                for address in present
                if present[address].marked or address in self._added
            }
            occupied = {address.interface for address in present}
            empty = names - occupied
            with_only_other_addresses = names - empty - with_vips
            for name in sorted(empty):
                self._deleter.schedule(name)
            await self._delete(with_only_other_addresses)

    def is_taken(self, name: str) -> bool:
        """Return whether a macvlan has a VIP of another node on this host."""
        present = self._table.addresses
        others = (
            address
            for address in present
            if address.interface == name and address not in self._added
        )
        return any(present[address].marked for address in others)

    async def remove_leftovers(self) -> None:
        """Delete flip's macvlans that have no address at all, such as those of a killed process."""
        if names := set(filter(is_macvlan, self._table.links)):
            await self._delete(names - {address.interface for address in self._table.addresses})

    async def reconcile(self) -> None:
        """Restore the settings of all macvlans and parents; a failure becomes an `obstacle`."""
        read = cache(sysctl)
        refused = {}
        used = {address.interface for address in self._added}
        self._checks = {
            macvlan: check for macvlan, check in self._checks.items() if macvlan.name in used
        }
        for macvlan, number in list(self._configured.items()):
            link = self._table.links.get(macvlan.name)
            if link is None or link.number != number:
                # `prepare` may have set up a new one while this loop was waiting.
                if self._configured.get(macvlan) == number:
                    del self._configured[macvlan]
                continue
            if link.name not in used:
                continue  # it is about to be deleted, or a peer on this host has taken it over
            try:
                if not await self._delete_damaged(macvlan, link):
                    await self._adjust(macvlan, link, read)
            except AddressError as error:
                if error.errno not in (errno.ENODEV, errno.ENETDOWN):  # `prepare` repairs these
                    refused[macvlan] = error.details.rstrip(".")
        self._refused = refused

    async def configure_parent(self, name: str) -> None:
        """Keep an interface from using the addresses of its macvlans in ARP.

        :raises AddressError: the kernel rejects the settings.
        """
        link = self._table.links.get(name)
        if link is not None and (settings := for_parent(sysctl, name, link.number)):
            await self._require(f"configure {name}", requests.set_ipv4(link.number, settings))

    async def _delete_damaged(self, macvlan: Macvlan, link: Link) -> bool:
        """Delete a macvlan if it is damaged, and return whether it is."""
        parent = self._table.links.get(macvlan.parent)
        if macvlan not in self._checks:
            self._checks[macvlan] = DamageCheck(self._table, self._exchange)
        if parent is None:
            return False
        vips = [address for address in self._added if address.interface == link.name]
        try:
            damage = await self._checks[macvlan].damage(link, parent, vips)
        except AddressError:  # it has just been deleted, or netlink is busy
            return False
        if damage:
            _log.warn("replacing {name}, because {damage}", name=str(macvlan), damage=damage)
            self._replaced[link.name] = self._table.now(), damage
            await self._send(requests.delete(link.number))
        return bool(damage)

    async def _adjust(self, macvlan: Macvlan, link: Link, read: Sysctls) -> None:
        """Apply the difference between the settings that a macvlan has and those that it needs.

        :param read: returns a sysctl, or None if it is unreadable. Such a setting is made only the
            first time, because each change causes another check.
        """
        parent = self._table.links.get(macvlan.parent)
        if parent is None:
            return
        first_time = self._configured.get(macvlan) != link.number
        if first_time or read(4, parent.name, "arp_ignore") is not None:
            await self.configure_parent(parent.name)
        addresses = [address for address in self._added if address.interface == link.name]
        changes = {
            name: value
            for name, value in for_macvlan(read, parent.name, addresses).items()
            if first_time or read(4, link.name, name) not in (value, None)
        }
        if changes:
            request = requests.set_ipv4(link.number, changes)
            await self._require(f"set {', '.join(changes)} on {macvlan}", request)
        await self._follow_parent(macvlan, link, parent)
        if not first_time and addresses:  # the first time, it may not be up yet
            await self._adjust_ipv6(link, parent, addresses, read)

    async def _follow_parent(self, macvlan: Macvlan, link: Link, parent: Link) -> None:
        """Give a macvlan the MTU and the VRF of its parent."""
        if link.mtu != parent.mtu:  # Linux only lowers it with the parent's
            request = requests.set_mtu(link.number, parent.mtu)
            await self._require(f"set the MTU of {macvlan}", request)
        if link.vrf != parent.vrf:
            request = requests.set_vrf(link.number, parent.vrf)
            await self._require(f"move {macvlan} to the VRF of its parent", request)

    async def _adjust_ipv6(
        self, link: Link, parent: Link, addresses: Collection[Address], read: Sysctls
    ) -> None:
        """Keep a macvlan without a generated link-local address, but with a route to fe80::/64."""
        if read(6, link.name, "disable_ipv6"):
            return
        if read(6, link.name, "addr_gen_mode") not in (requests.NO_GENERATION, None):
            self._generating.add(link.number)
            await self._send(requests.stop_generating(link.number))
        # Linux reports the address only after duplicate address detection.
        generated = list(self._generated(link)) if link.number in self._generating else []
        if generated:
            self._generating.discard(link.number)
            await self._send(*(delete_address(address, link.number) for address in generated))
        if link.up and any(address.version == 6 for address in addresses):
            (result,) = await self._send(requests.route_link_local(link.number, parent.table))
            # The last two mean that IPv6 has just been lost, which its addresses report.
            if result.errno not in (0, errno.EEXIST, errno.ENETDOWN, errno.EACCES, errno.ENODEV):
                raise AddressError(
                    f"cannot route fe80::/64 to {link.name}: {result}.", result.errno
                )

    def _generated(self, link: Link) -> Iterator[Address]:
        """Yield the link-local addresses of a macvlan that are not VIPs."""
        for address, assigned in self._table.addresses.items():
            ours = assigned.marked or address in self._added
            if address.interface == link.name and address.ip.startswith("fe80:") and not ours:
                yield address

    async def _delete_without_ipv6(self, macvlan: Macvlan) -> None:
        """Delete a macvlan, and any rival that could be adopted, if its IPv6 is disabled.

        keepalived disables it, for example, and netlink cannot enable it again.
        """
        if macvlan in self._configured and lost_ipv6(macvlan.name):
            self._note_ipv6_loss(macvlan)
        names = [macvlan.name, *(link.name for link in self._rivals(macvlan))]
        await self._delete(filter(lost_ipv6, names))

    def _note_ipv6_loss(self, macvlan: Macvlan) -> None:
        """Record the loss for `obstacle` and `replacement`."""
        previous_loss = self._lost_ipv6.get(macvlan, [])[-1:]
        self._lost_ipv6[macvlan] = [*previous_loss, self._table.now()]
        self._replaced[macvlan.name] = self._table.now(), "its IPv6 was disabled"

    async def _ensure(self, macvlan: Macvlan, *, gains_address: bool) -> None:
        """Create or repair a macvlan, or adopt a rival in its place."""
        links = self._table.links
        name = macvlan.name
        parent = links.get(macvlan.parent)
        link = links.get(name)
        if parent is None:
            raise AddressError(f"{macvlan}: there is no interface {macvlan.parent}.", errno.ENODEV)
        if link is not None and link.lower is None:
            raise AddressError(f"{macvlan}: {name} is not a macvlan; rename it.", errno.EEXIST)
        if link is not None and self._is_ready(macvlan, link, parent):
            if gains_address:  # its settings depend on its addresses
                await self._adjust(macvlan, link, sysctl)
            return
        rivals = self._rivals(macvlan)
        if link is None and rivals:
            await self._adopt(max(rivals, key=lambda rival: rival.up), macvlan)
        elif link is None:
            await self._require(f"create {macvlan}", requests.create(macvlan, parent.number))
        elif not link.up:  # it cannot come up while a rival has its MAC address
            await self._delete(rival.name for rival in rivals if rival.up)
        if name in links:  # otherwise a notification was lost, and the addresses are retried
            await self._configure(links[name], macvlan)

    def _is_ready(self, macvlan: Macvlan, link: Link, parent: Link) -> bool:
        """Return whether a macvlan is configured, has its MAC, and is up if its parent is."""
        configured = self._configured.get(macvlan) == link.number
        return configured and link.mac == macvlan.mac and (link.up or not parent.up)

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
        rename = requests.rename(link.number, macvlan.name)
        (result,) = await self._send(rename)
        if result.errno:  # before Linux 6.2, only an interface that is down can be renamed
            down = set_up(link.number, up=False)
            await self._require(f"rename {link.name} to {macvlan.name}", down, rename)

    async def _configure(self, link: Link, macvlan: Macvlan) -> None:
        """Apply the settings of a macvlan, and only then set it up."""
        results = await self._send(*requests.silence_ipv6(link.number))
        failed = next((result for result in results if result.errno), None)
        if failed is not None and failed.errno != errno.EAFNOSUPPORT:  # a host without IPv6
            _log.warn(
                "cannot filter IPv6 on {name} ({error}), so it may attract traffic after flip is"
                " killed; load the kernel modules sch_ingress and cls_bpf",
                name=link.name,
                error=str(failed),
            )
        await self._adjust(macvlan, link, sysctl)
        changes = [set_up(link.number, up=True)]
        if link.mac != macvlan.mac:
            changes.insert(0, requests.set_mac(link.number, macvlan.mac))
        await self._require(f"set up {macvlan}", *changes)
        self._configured[macvlan] = link.number
        self._watch.reconfigured(link.number)  # Linux may not report an adopted one
        # Linux accepts a route only on an interface that is up.
        await self._adjust(macvlan, self._table.links.get(link.name, link), sysctl)

    async def _delete(self, names: Iterable[str]) -> None:
        for name in sorted(names):
            link = self._table.links.get(name)
            if link is not None and link.lower is not None:
                (result,) = await self._send(requests.delete(link.number))
                if result.errno not in (0, errno.ENODEV):
                    _log.error("cannot delete {name}: {error}", name=name, error=str(result))

    async def _require(self, action: str, *batch: Request) -> None:
        """Execute requests, and raise `AddressError` for the first that fails."""
        for result in await self._send(*batch):
            if result.errno:
                hint = f"; {HINTS[result.errno]}" if result.errno in HINTS else ""
                raise AddressError(f"cannot {action}: {result}{hint}.", result.errno)

    async def _send(self, *batch: Request) -> list[RequestResult]:
        results = await self._exchange.execute(lambda: batch)
        self._watch.drain()
        return results


class SettingsWatch:
    """Reconciles the macvlans' settings at each event, and then at growing intervals.

    Linux reports changes of only a few settings. udev applies sysctl.d to a new interface some
    milliseconds after its creation, or seconds on a busy host, and a program that changes one
    setting tends to change others.
    """

    def __init__(self, clock: IReactorTime, macvlans: Macvlans) -> None:
        self._clock = clock
        self._macvlans = macvlans
        self._changed: Callable[[], None] | None = None
        self._timers = Timers(clock)
        self._event = -math.inf  # the time of the last event
        self._began = -math.inf  # the time of the last check
        self._checking = False

    def notify(self, changed: Callable[[], None]) -> None:
        """Call a function after each check from now on, even while there is no macvlan."""
        self._changed = changed
        self._timers.stopped = False
        self._plan()

    def reconfigured(self, number: int) -> None:
        """Handle a change of the interface with this index; "all" and "default" are negative."""
        if number < 0 or self._macvlans.concerns(number):
            self._event = self._clock.seconds()
            self._timers.stopped = False
            self._plan(at_once=True)

    def stop(self) -> None:
        """Stop checking, until the next `notify` or a change that concerns a macvlan."""
        self._timers.stop()

    def _plan(self, *, at_once: bool = False) -> None:
        """Schedule the next check: the longer ago the last event, the later."""
        if self._checking:
            return  # `_check` plans the next one
        now = self._clock.seconds()
        count = len(self._macvlans)
        if at_once:
            wait = 0.0
        elif count:
            wait = SHARE * (now - self._event)
        else:
            wait = LONGEST
        earliest = self._began + SHORTEST * count
        wait = min(LONGEST, max(wait, earliest - now))
        is_needed = count > 0 or at_once or self._changed is not None
        # `by` never postpones a pending check, but may bring it forward.
        if is_needed or self._timers.pending(self._begin):
            self._timers.by(now + wait, self._begin)

    def _begin(self) -> None:
        self._checking = True
        self._began = self._clock.seconds()
        Deferred.fromCoroutine(self._check()).addErrback(
            lambda failure: _log.failure("unexpected error while checking host settings", failure)
        )

    async def _check(self) -> None:
        try:
            await self._macvlans.reconcile()
            if self._changed is not None and not self._timers.stopped:
                self._changed()
        finally:
            self._checking = False
            self._plan()
