"""Keeps the nftables tables that forward segments; `flip.kernel.draining.ruleset` has their rules.

The VIPs of a table share its set of remembered connections, which can only be emptied as a whole.
A table therefore takes further VIPs only until one has left it, and is deleted with the last. A VIP
that starts afresh thus never meets its earlier connections.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count

from flip.errors import AddressError
from flip.kernel.addressing.table import Table
from flip.kernel.draining.dumps import DumpReader
from flip.kernel.draining.flows import OpenFlows
from flip.kernel.draining.interface import Forward
from flip.kernel.draining.ruleset import FULL, ForwardingChanges
from flip.kernel.interface import Link, Macvlan, can_probe
from flip.kernel.netlink import nftables
from flip.kernel.netlink.rtnetlink import Request
from flip.kernel.sockets import Sock

CAPACITY = 262_144  # connections that one table remembers


@dataclass(eq=False)
class _Group:
    """The VIPs of one table.

    :ivar link: the interface as it was when the table was created.
    :ivar admits: whether further VIPs may join.
    :ivar virtual_macs: those in the table, and whether the macvlan of each has existed since.
    """

    name: str
    link: Link
    version: int
    admits: bool = True
    forwards: dict[str, Forward] = field(default_factory=dict)
    virtual_macs: dict[bytes, bool] = field(default_factory=dict)


class ForwardingTables:
    """Implements the forwarding methods of `flip.kernel.draining.interface.DrainingKernel`.

    :param opened: opens a NETLINK_NETFILTER socket.
    :param host: this host's addresses and interfaces.
    """

    def __init__(self, opened: Callable[[], Sock], host: Table, flows: OpenFlows) -> None:
        self._opened = opened
        self._host = host
        self._flows = flows
        self._dumps = DumpReader(opened)
        self._sock: Sock | None = None  # owns the tables
        self._serials = count(1)
        self._groups: list[_Group] = []
        self._interrupted: dict[str, str] = {}

    def start(self, forwards: Collection[Forward]) -> None:
        """Start forwarding, or start afresh.

        The kernel remembers new connections before the existing ones are listed, so none is missed.
        A VIP's earlier table goes on forwarding until the new one does.
        """
        by_ip = {forward.ip: forward for forward in forwards}
        places = defaultdict(list)
        for ip, forward in by_ip.items():
            self._interrupted.pop(ip, None)
            places[forward.interface, 6 if ":" in ip else 4].append(forward)
        earlier = self._members(by_ip)
        for group in earlier:
            group.admits = False
        with self._stopping_on_error(by_ip):
            joined = {self._join(*place, new): new for place, new in places.items()}
            self._remember_existing(joined, [ip for ip in by_ip if self._host.places(ip)])
            for group, new in joined.items():
                with self._changing(group) as changes:
                    changes.add_targets(new, self._host.now())
            self._leave(earlier)

    def redirect(self, forwards: Collection[Forward]) -> None:
        """Change targets; a VIP whose forwarding has ended is ignored."""
        by_ip = {forward.ip: forward for forward in forwards}
        with self._stopping_on_error(by_ip):
            for group, ips in self._members(by_ip).items():
                with self._changing(group) as changes:
                    changes.delete_targets([group.forwards[ip] for ip in ips])
                    changes.add_targets([by_ip[ip] for ip in ips], self._host.now())
                group.forwards.update((ip, by_ip[ip]) for ip in ips)

    def stop(self, ips: Collection[str]) -> None:
        """Stop forwarding for these VIPs, or for all if the kernel refuses that."""
        try:
            self._leave(self._members(ips))
        except AddressError as error:
            for group in self._groups:
                self._interrupted |= dict.fromkeys(group.forwards, error.details)
            self._delete_all()
        for ip in ips:
            self._interrupted.pop(ip, None)

    def interrupted(self) -> Mapping[str, str]:
        """Return the VIPs that have ended early, and remove them and the expired ones."""
        now = self._host.now()
        expired = []
        failed = {}
        for group in self._groups:
            reason = self._review(group)
            for ip, forward in group.forwards.items():
                if forward.until <= now:
                    expired.append(ip)
                elif reason:
                    failed[ip] = reason
        self.stop([*expired, *failed])
        self._interrupted |= failed
        return dict(self._interrupted)

    def close(self) -> None:
        """Stop all forwarding, and close the sockets."""
        self._delete_all()
        self._dumps.close()
        self._interrupted.clear()

    def _join(self, interface: str, version: int, forwards: Collection[Forward]) -> _Group:
        """Add VIPs without their targets to a table, which is created if none admits them."""
        link = self._host.links.get(interface)
        if link is None or not can_probe(link):
            raise AddressError(f"{interface} is missing, or is not an Ethernet interface with ARP.")
        for group in self._groups:
            matches = (group.link.name, group.version) == (interface, version)
            if matches and group.admits and not self._review(group):
                break
        else:
            name = f"{nftables.table_name(self._socket())}-draining-{next(self._serials)}"
            group = _Group(name, link, version)
        is_new = not group.forwards
        with self._changing(group) as changes:
            if is_new:
                changes.create(link, version, CAPACITY)
            changes.watch(forwards)
        if is_new:
            self._groups.append(group)
        for forward in forwards:
            group.forwards[forward.ip] = forward
            if forward.virtual_mac:
                group.virtual_macs[forward.virtual_mac] = False
        return group

    def _remember_existing(self, groups: Iterable[_Group], ips: Collection[str]) -> None:
        flows = self._flows.snapshot(ips)
        for group in groups:
            changes = ForwardingChanges(group.name)
            changes.remember(flow for flow in flows if flow.ip in group.forwards)
            for request in changes.requests:  # together, they could exceed the send buffer
                self._commit([request])

    def _leave(self, members: Mapping[_Group, Collection[str]]) -> None:
        for group, ips in members.items():
            group.admits = False
            with self._changing(group) as changes:
                if len(ips) == len(group.forwards):
                    changes.delete_table()
                else:
                    changes.ignore_vips(ips)
            for ip in ips:
                del group.forwards[ip]
            if not group.forwards:
                self._groups.remove(group)

    def _review(self, group: _Group) -> str | None:
        """Follow the host's macvlans, and return why a table no longer works, or None."""
        link = self._host.links.get(group.link.name)
        if link is None or (link.number, link.mac) != (group.link.number, group.link.mac):
            return f"{group.link.name} was removed, or its MAC address has changed"
        try:
            self._forget_deleted_macvlans(group)
            request = nftables.all_elements(nftables.NETDEV, group.name, FULL)
            is_full = any(map(any, list(self._dumps.read(request, nftables.has_elements))))
        except AddressError as error:
            return error.details
        if is_full:
            return f"the kernel cannot remember more than {CAPACITY:,} new connections"
        return None

    def _forget_deleted_macvlans(self, group: _Group) -> None:
        """Ignore a virtual MAC that has moved on, because a switch may flood frames for it."""
        for mac, existed in list(group.virtual_macs.items()):
            if Macvlan(group.link.name, mac).name in self._host.links:
                group.virtual_macs[mac] = True
            elif existed:
                with self._changing(group) as changes:
                    changes.ignore_virtual_macs([mac])
                del group.virtual_macs[mac]

    def _members(self, ips: Collection[str]) -> dict[_Group, set[str]]:
        """Return those of the VIPs that are in a table, by table."""
        return {group: found for group in self._groups if (found := group.forwards.keys() & ips)}

    @contextmanager
    def _stopping_on_error(self, ips: Collection[str]) -> Iterator[None]:
        try:
            yield
        except AddressError:
            self.stop(ips)
            raise

    @contextmanager
    def _changing(self, group: _Group) -> Iterator[ForwardingChanges]:
        """Collect changes to a table, and commit them as one transaction."""
        changes = ForwardingChanges(group.name)
        yield changes
        self._commit(changes.requests)

    def _commit(self, requests: Iterable[Request]) -> None:
        nftables.commit(self._socket(), requests)

    def _socket(self) -> Sock:
        if self._sock is None:
            try:
                self._sock = self._opened()
            except OSError as error:
                raise nftables.unusable(error) from error
        return self._sock

    def _delete_all(self) -> None:
        self._groups.clear()
        if self._sock is not None:
            self._sock.close()
            self._sock = None
