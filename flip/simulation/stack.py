"""A machine's network stack: links and addresses, which outlive processes.

Each `Machine` has one `Stack`. A simulated process changes it through `kernel.SimulatedKernel`, and
faults change it directly. An address with a lifetime expires as it does in Linux (`lifetimes`). A
macvlan is an extra interface on top of a parent, which gives its addresses a virtual MAC address.

An anchor (see `flip.kernel.addressing.table.AnchorIndex`) has a lifetime here, but no entry of its
own.
"""

from __future__ import annotations

import errno
import math
import random
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple, Protocol

from flip.config.kernel_expiry import TICK_RATES
from flip.errors import AddressError
from flip.kernel.interface import (
    AddAddress,
    Address,
    Assigned,
    Link,
    Macvlan,
    RemoveAddress,
    parent_of,
)
from flip.simulation.clock import Agenda, Clock
from flip.simulation.draining import SimulatedDraining
from flip.simulation.lifetimes import SimulatedLifetimes


class Watcher(Protocol):
    """A listener that is notified synchronously of every change to the stack."""

    def assigned(self, address: Address, assigned: Assigned) -> None:
        """Handle an address being added or receiving a new lifetime."""

    def vanished(self, address: Address) -> None:
        """Handle the removal of an address."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """Handle a link being added or changed, or removed if `link` is None."""


class _Entry(NamedTuple):
    """The state of an assigned address.

    :ivar end: the end of its lifetime, on the machine's clock.
    :ivar marked: whether it carries the mark of an address that flip has added.
    :ivar anchor: the anchor address whose lifetime it shares, if any.
    :ivar serving: false during or after a failed duplicate address detection; only
        `Stack.assign` can make it so.
    """

    end: float
    label: str | None
    marked: bool
    anchor: Address | None = None
    serving: bool = True


class Stack:
    """The links and addresses in one machine's kernel.

    :param interfaces: the names of the network interfaces, all initially up.
    :param number: distinguishes this machine's MAC addresses from those of other machines,
        and selects its kernel's tick rate.
    :ivar refuses: returns whether a change should fail.
    :ivar muted: the addresses for which the kernel does not answer probes.
    :ivar prolonged: addresses that stay muted for a while across a graceful restart. Each key
        stands for the file descriptor with which a real process keeps them muted.
    :ivar filtered: the IPs for which a firewall drops ARP and neighbour discovery.
    :ivar requested: called with the interface, the sender's MAC and the packed target IP of each
        ARP request or neighbour solicitation that the host hears.
    :ivar token_heard: called with the interface, the IP and the token of each challenge or proof of
        ownership (R12) that the host hears.
    :ivar lapsing: called with an expired address just before it is removed.
    :ivar draining: the connections, and the state of connection draining.
    """

    def __init__(
        self,
        agenda: Agenda,
        clock: Clock,
        rng: random.Random,
        interfaces: Collection[str],
        number: int = 0,
    ) -> None:
        self.refuses: Callable[[AddAddress | RemoveAddress], bool] = lambda change: False
        self.lapsing: Callable[[Address], None] = lambda address: None
        self.muted: Collection[Address] = ()
        self.prolonged: dict[int, frozenset[Address]] = {}
        self.filtered: set[str] = set()
        self.requested: Callable[[str, bytes, bytes], None] | None = None
        self.token_heard: Callable[[str, str, bytes], None] | None = None
        self.draining = SimulatedDraining()
        self._descriptors = 0  # the last key given out for `prolonged`
        self._agenda = agenda
        self._clock = clock
        self._number = number
        self._created = 0  # interfaces created so far
        self._links: dict[str, Link] = {}
        self._entries: dict[Address, _Entry] = {}
        self._watchers: list[Watcher] = []
        self._own: set[Address] = set()  # the host's own addresses; see `configure`
        hz = TICK_RATES[number % len(TICK_RATES)]
        self._lifetimes = {
            version: SimulatedLifetimes(agenda, clock, rng, self._lapse, hz) for version in (4, 6)
        }
        for name in interfaces:
            self.plug_in(name)

    @property
    def links(self) -> Mapping[str, Link]:
        """The interfaces, by name."""
        return self._links

    def __contains__(self, address: Address) -> bool:
        return address in self._entries

    def reachable(self, address: Address) -> bool:
        """Return whether an address is assigned and its link is up."""
        return address in self._entries and self._links[address.interface].up

    def mac_of(self, ip: str, link: str | None = None) -> str | None:
        """Return the MAC address that answers for an IP address, on one link or any; or None."""
        if ip in self.filtered:
            return None
        for address in self._entries:
            if address.ip != ip:
                continue
            if address.interface == "lo" and (address.version == 6 or self.draining.hidden):
                continue
            if link not in (None, parent_of(address.interface, self._links)):
                continue  # it is on a different link, counting a macvlan as its parent
            if self.reachable(address) and not self._is_muted(address):
                return self._links[address.interface].mac.hex(":")
        return None

    def _is_muted(self, address: Address) -> bool:
        return any(address in muted for muted in (self.muted, *self.prolonged.values()))

    def prolong_muting(self, addresses: Collection[Address], seconds: float) -> int:
        """Mute addresses for a limited time; return their key in `prolonged`."""
        self._descriptors += 1
        descriptor = self._descriptors
        self.prolonged[descriptor] = frozenset(addresses)
        self._agenda.after(seconds, lambda: self.prolonged.pop(descriptor, None))
        return descriptor

    def watch(self, watcher: Watcher) -> None:
        """Notify `watcher` of all future changes."""
        self._watchers.append(watcher)

    def unwatch(self, watcher: Watcher) -> None:
        """Stop notifying `watcher`; do nothing if it is not registered."""
        if watcher in self._watchers:
            self._watchers.remove(watcher)

    def dump(self) -> dict[Address, Assigned]:
        """Return all addresses, with remaining lifetimes rounded down to seconds as in Linux."""
        return {address: self._as_assigned(entry) for address, entry in self._entries.items()}

    def change(self, change: AddAddress | RemoveAddress) -> AddressError | None:
        """Add or remove an address; return the error, or None on success."""
        address = change.address
        if self.refuses(change):
            return AddressError(f"({address}: no buffer space available)", errno.ENOBUFS)
        if isinstance(change, RemoveAddress):
            self.remove(address)
            if change.resets:
                self._reset_connections(address.ip)
            self.remove_empty_macvlans()
            return None
        device = change.macvlan.parent if change.macvlan else address.interface
        if device not in self._links:
            return AddressError(f"({address}: no such device)", errno.ENODEV)
        valid = self._lifetime(change)
        if valid is not None and valid < 1:  # lifetimes are whole seconds
            return AddressError(f"({address}: its deadline has passed)", errno.ETIME)
        if self._clock.seconds() > change.restore_by and address not in self._entries:
            return AddressError(f"({address}: it has expired)", errno.ETIME)
        if change.macvlan is not None and address.interface not in self._links:
            self._create(change.macvlan)
        self._add(change, valid)
        return None

    def _reset_connections(self, ip: str) -> None:
        connections = self.draining.connections
        if ip in connections and not any(address.ip == ip for address in self._entries):
            self.draining.reset += connections.pop(ip)

    def _create(self, macvlan: Macvlan) -> None:
        index = self._new_index()
        parent = self._links[macvlan.parent]
        self.put_link(
            parent._replace(number=index, name=macvlan.name, mac=macvlan.mac, lower=parent.number)
        )

    def _new_index(self) -> int:
        """Count a new interface and return its index; Linux reserves 1 for the loopback."""
        self._created += 1
        return self._created + 1

    def remove_empty_macvlans(self) -> None:
        """Remove the macvlans that have no address."""
        macvlans = [name for name, link in self._links.items() if link.lower is not None]
        for name in macvlans:
            if not any(address.interface == name for address in self._entries):
                self.pull_out(name)

    def _macvlans_on(self, parent: Link) -> list[str]:
        return [name for name, link in self._links.items() if link.lower == parent.number]

    def _lifetime(self, request: AddAddress) -> int | None:
        """Return the requested lifetime, shortened to end by the deadline; None if permanent."""
        if request.by is None:
            return request.valid
        remaining = math.floor(request.by - self._clock.seconds())
        return remaining if request.valid is None else min(request.valid, remaining)

    def _add(self, request: AddAddress, valid: int | None) -> None:
        """Add or renew an address, for `valid` seconds or, with None, permanently."""
        address = request.address
        existing = self._entries.get(address)
        end = math.inf if valid is None else self._clock.seconds() + valid
        label = request.label if existing is None else existing.label  # a renewal keeps it
        anchor = None
        can_share_lifetime = valid is not None and (address.version, address.prefix) == (4, 32)
        if request.anchor and can_share_lifetime:
            anchor = address._replace(ip=request.anchor)
        entry = self._entries[address] = _Entry(end, label, marked=True, anchor=anchor)
        for watcher in list(self._watchers):
            watcher.assigned(address, self._as_assigned(entry))
        # The lifetime is tracked for the anchor instead, if there is one; see `_lapse`.
        self._lifetimes[address.version].forget(address)
        self._lifetimes[address.version].begin(anchor or address, valid)

    def configure(self, *addresses: Address) -> None:
        """Give the host addresses of its own, which return with their interface."""
        self._own.update(addresses)
        for address in sorted(self._own - self._entries.keys()):
            if address.interface in self._links:
                self.assign(address, Assigned())

    def assign(self, address: Address, assigned: Assigned) -> None:
        """Add an address as a different program would; it stays until it is removed."""
        until, label, marked, serving = assigned
        end = math.inf if until is None else until
        self._entries[address] = _Entry(end, label, marked, serving=serving)
        for watcher in list(self._watchers):
            watcher.assigned(address, assigned)

    def remove(self, address: Address) -> None:
        """Remove an address, if it is assigned, and notify the watchers."""
        if self._entries.pop(address, None) is not None:
            self._lifetimes[address.version].forget(address)
            for watcher in list(self._watchers):
                watcher.vanished(address)

    def _lapse(self, address: Address) -> None:
        """Remove an expired address or, if it is an anchor, those that share its lifetime."""
        ending = [address]
        if address not in self._entries:
            ending = [
                anchored for anchored, entry in self._entries.items() if entry.anchor == address
            ]
        for expired in ending:
            self.lapsing(expired)
            self.remove(expired)

    def put_link(self, link: Link) -> None:
        """Add an interface, or replace the attributes of the one with its name."""
        self._links[link.name] = link
        self._notify_link(link.name)

    def set_link(self, name: str, *, up: bool) -> None:
        """Set a link's carrier state, keeping its addresses."""
        link = self._links.get(name)
        if link is not None and link.up != up:
            self.put_link(link._replace(up=up))
            for macvlan in self._macvlans_on(link):
                self.set_link(macvlan, up=up)

    def pull_out(self, name: str) -> None:
        """Remove an interface, its addresses and its macvlans."""
        if name in self._links:
            for macvlan in self._macvlans_on(self._links[name]):
                self.pull_out(macvlan)
            for address in [address for address in self._entries if address.interface == name]:
                self.remove(address)
            del self._links[name]
            self._notify_link(name)

    def plug_in(self, name: str) -> None:
        """Create an interface; a re-created interface gets a new index."""
        if name not in self._links:
            index = self._new_index()
            # A locally administered MAC: 02:00:00, the machine's number, and the interface's.
            mac = bytes((2, 0, 0, *self._number.to_bytes(2, "big"), self._created % 256))
            self.put_link(Link(index, name, mac, up=True, announces=name != "lo"))
            self.configure()  # restores the host's own addresses on it

    def lose_power(self) -> None:
        """Remove all addresses and macvlans except the host's own, as a power loss does."""
        self.prolonged.clear()
        self.draining = SimulatedDraining()
        for address in [address for address in self._entries if address not in self._own]:
            self.remove(address)
        self.remove_empty_macvlans()

    def remove_expired(self) -> None:
        """Force the checks that would remove an address, like `flip.kernel.expiry_scan`."""
        for lifetimes in self._lifetimes.values():
            lifetimes.check_if_expired()

    def replan(self) -> None:
        """Reschedule lifetime checks after the machine's clock rate has changed."""
        for lifetimes in self._lifetimes.values():
            lifetimes.replan()

    def _as_assigned(self, entry: _Entry) -> Assigned:
        now = self._clock.seconds()
        until = None if entry.end == math.inf else now + math.floor(max(0.0, entry.end - now))
        return Assigned(until, entry.label, entry.marked, entry.serving)

    def _notify_link(self, name: str) -> None:
        for watcher in list(self._watchers):
            watcher.link_changed(name, self._links.get(name))
