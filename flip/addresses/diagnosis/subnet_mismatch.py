"""Finds the VIPs that are in a subnet of a peer, but in none of this host.

Routers deliver such a VIP to the peer's LAN, so it is dead here although this host has routes. A
routed VIP is in no server's subnet, or on a link without neighbours. Two subnets can share a LAN,
so such a mismatch only draws a warning, and never affects the placement.

A host judges only itself, because a peer that reports no subnet may be starting, or be too old.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from ipaddress import ip_address, ip_network
from itertools import islice
from typing import ClassVar, NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.diagnosis.host_needs import HostNeeds
from flip.addresses.diagnosis.links import is_unwatched
from flip.addresses.vips.view import ViewHolder
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.subnets import decode_subnets
from flip.config import Config, System
from flip.kernel.interface import Address, Assigned, InterfaceVips, Kernel, Link, is_link_local
from flip.kernel.subnets import Network
from flip.process.memories import Memory

SETTLING = 30.0  # seconds for a booting host, this one or a peer, to get its addresses
REMEMBERED = 20  # alarms that survive a restart; the others are found again


class HostNetwork(NamedTuple):
    """A snapshot of where a host is attached.

    :ivar subnets: those of its own addresses, including any /32 and /128.
    :ivar lans: its interfaces that have neighbours.
    """

    subnets: frozenset[Network]
    lans: frozenset[str]

    @classmethod
    def of(
        cls, addresses: Mapping[Address, Assigned], links: Mapping[str, Link], vips: Container[str]
    ) -> HostNetwork:
        """Return the snapshot for the kernel's tables."""
        subnets = frozenset(
            ip_network((address.ip, address.prefix), strict=False)
            for address, assigned in addresses.items()
            if not assigned.marked and address.ip not in vips
        )
        return cls(subnets, frozenset(name for name, link in links.items() if link.announces))

    def around(self, ip: str) -> list[Network]:
        """Return the subnets that contain an address."""
        parsed = ip_address(ip)
        return [subnet for subnet in self.subnets if parsed in subnet]

    def covers(self, subnet: Network) -> bool:
        """Return whether the host has a whole subnet or, as from DHCPv6, one address in it."""
        return any(
            own.overlaps(subnet) and (own.prefixlen <= subnet.prefixlen or own.num_addresses == 1)
            for own in self.subnets
        )

    def lan_vips(self, system: System, groups: Iterable[InterfaceVips]) -> Iterator[Address]:
        """Yield a system's VIPs that clients have to find on a LAN by their subnet."""
        if system.cloud:
            return
        for group in groups:
            if group.interface in self.lans and not is_unwatched(system, group.interface):
                yield from (vip for vip in group.of(4) + group.of(6) if not is_link_local(vip.ip))


def mismatch(
    config: Config,
    name: str,
    vips: Collection[Address],
    host: HostNetwork,
    reported: Mapping[str, Iterable[Network]],
) -> str | None:
    """Describe the first mismatch among the `lan_vips` of a system, or return None.

    :param reported: the subnets that servers are known to have, by ID.
    """
    for peer in config.servers_of(name):
        if peer == config.id:
            continue
        for subnet in sorted(reported.get(peer, ()), key=str):
            if ip := _first_outside(host, subnet, vips):
                return (
                    f"{ip} is in the subnet {subnet} of {peer}, but in no subnet of {config.id},"
                    f" so clients may not reach it on {config.id}"
                )
    return None


def _first_outside(host: HostNetwork, subnet: Network, vips: Iterable[Address]) -> str | None:
    """Return the first VIP that is in a peer's subnet, but in none of the host."""
    if host.covers(subnet):
        return None
    inside = (vip.ip for vip in vips if ip_address(vip.ip) in subnet)
    return next((ip for ip in inside if not host.around(ip)), None)


class SubnetMismatchMemory(Memory, frozen=True):
    """The system and the message of each alarm."""

    lasting: ClassVar[bool] = True

    messages: tuple[tuple[str, str], ...] = ()


class SubnetMismatchAlarm:
    """Raises an alarm for each system with a mismatch.

    An alarm begins and ends only when the new state has lasted for `SETTLING`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        roster: Roster,
        view: ViewHolder,
        alarm: ReportAlarm,
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._roster = roster
        self._view = view
        self._alarm = alarm
        self._inputs: object = None  # those that `_found` was computed from
        # By system.
        self._found: dict[str, str] = {}
        self._raised: dict[str, str] = {}
        self._differs_since: dict[str, float] = {}

    def check(self, needs: HostNeeds, faulty: Container[str]) -> None:
        """Update the alarms; call this at each poll of the host's settings.

        :param faulty: the systems with a link that is down or lacks a route. That is reported
            already, and explains a missing address.
        """
        self._find(needs)
        now = self._clock.seconds()
        self._differs_since = {
            name: self._differs_since.get(name, now)
            for name in sorted(self._found.keys() | self._raised.keys())
            if self._found.get(name) != self._raised.get(name) and name not in faulty
        }
        for name, since in list(self._differs_since.items()):
            if now - since >= SETTLING or name not in needs.vips:
                self._set(name, self._found.get(name))

    def memory(self) -> SubnetMismatchMemory:
        """Return the alarms."""
        return SubnetMismatchMemory(tuple(islice(self._raised.items(), REMEMBERED)))

    def resume(self, memory: SubnetMismatchMemory) -> None:
        """Keep the previous run's alarms."""
        for name, message in memory.messages:
            self._set(name, message)

    def _find(self, needs: HostNeeds) -> None:
        view = self._view.current
        host = HostNetwork.of(self._kernel.addresses(), self._kernel.links(), view.cluster_vips)
        encoded = {
            member.id: (member.record.subnets, member.record.other_subnets)
            for member in self._roster
            if member.record
        }
        inputs = needs, host, encoded
        if inputs == self._inputs:
            return
        self._inputs = inputs
        reported = {
            id: [
                subnet
                for subnet in decode_subnets(subnets) | decode_subnets(others)
                if not host.covers(subnet)
            ]
            for id, (subnets, others) in encoded.items()
        }
        self._found = {}
        for name in needs.vips.keys() & view.config.me.systems:
            vips = list(host.lan_vips(view.config.systems[name], needs.vips[name]))
            if problem := mismatch(view.config, name, vips, host, reported):
                self._found[name] = f"{name}: {problem}"

    def _set(self, name: str, message: str | None) -> None:
        self._differs_since.pop(name, None)
        if message is None:
            del self._raised[name]
        else:
            self._raised[name] = message
        self._alarm(AlarmCode.SUBNET_MISMATCH, message, name)
