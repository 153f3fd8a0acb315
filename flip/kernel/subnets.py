"""The subnets to which this host is attached, from which the interface of a VIP is detected.

A VIP without a configured interface goes to the one whose subnet contains it. If several do,
their state decides:

- A *dead interface* is enabled but has no carrier. Linux keeps routing through it, so replies from
  a VIP on a different interface in the same subnet would be lost.
- A *stuck interface* is dead, but was detected while it was up. It takes precedence.
- Any other interface is unusable if it is not up or is a port, as of a bridge. It counts only if no
  other matches.
- A *contested subnet* is part of an overlap between a dead interface and a different one. It is
  *diverted* if Linux does route it through a dead interface, which is then detected.
- If several usable interfaces share a subnet, the one that already has VIPs wins.

A VIP that is routed to the host, as in a cloud, may be in no subnet. It then goes where its replies
leave.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from flip.errors import InterfaceUndetected
from flip.kernel.interface import Address, Assigned, Link, parent_of

VRRP_MACS = (bytes.fromhex("00005e0001"), bytes.fromhex("00005e0002"))  # prefixes; RFC 9568

SEARCHED = 256  # addresses at each end of a subnet, for one that is not this host's

Network = IPv4Network | IPv6Network
Attachment = tuple[str, Network]  # an interface and one of its subnets


def attaches(address: Address, assigned: Assigned, vips: Container[str]) -> bool:
    """Return whether an address shows that its interface is attached to a subnet.

    A VIP never does: it is present on one host only, and may be on the wrong interface.
    """
    single = address.prefix == (32 if address.version == 4 else 128)
    return not (single or assigned.marked or address.ip in vips)


def attached_subnets(
    interface: str, addresses: Mapping[Address, Assigned], vips: Container[str]
) -> frozenset[Network]:
    """Return the subnets of an interface's addresses for which `attaches` is true."""
    return frozenset(
        _network(address)
        for address, assigned in addresses.items()
        if address.interface == interface and attaches(address, assigned, vips)
    )


def attachments(
    addresses: Mapping[Address, Assigned], links: Mapping[str, Link], vips: Container[str]
) -> frozenset[Address]:
    """Return the addresses for which `attaches` is true, except on a virtual router's macvlan."""
    real = {name for name, link in links.items() if not link.mac.startswith(VRRP_MACS)}
    return frozenset(
        address
        for address, assigned in addresses.items()
        if address.interface in real and attaches(address, assigned, vips)
    )


def subnets_of(
    addresses: Mapping[Address, Assigned],
    links: Mapping[str, Link],
    vips: Container[str],
    outgoing: Callable[[str], int | None],
    relied_on: Container[str] = (),
    routed: Iterable[str] = (),
) -> Subnets:
    """Return a snapshot of a host's subnets.

    :param outgoing: returns the index of the interface through which Linux routes a destination.
    :param relied_on: interfaces that were detected while they were up. Without carrier, they still
        count: Linux keeps routing through them, so replies from a different one would be lost.
    :param routed: the routed ones among `vips`.
    """
    own = attachments(addresses, links, vips)
    attached = [links[name] for name in {address.interface for address in own}]
    dead = {link.number: link.name for link in attached if link.enabled and not link.up}
    stuck = {name for name in dead.values() if name in relied_on}
    unusable = {link.name for link in attached if link.port or not link.up} - stuck
    present_vips = (
        address._replace(interface=parent_of(address.interface, links))
        for address in addresses
        if address.ip in vips
    )
    diverted = _diverted(own, dead, addresses, outgoing) if dead else {}
    exits = {
        ip: _exit(ip, addresses, links, outgoing)
        for ip in routed
        if not any(ip_address(ip) in _network(address) for address in own)
    }
    return Subnets(own, unusable, stuck, vips=present_vips, diverted=diverted, exits=exits)


def _exit(
    ip: str,
    addresses: Collection[Address],
    links: Mapping[str, Link],
    outgoing: Callable[[str], int | None],
) -> str | None:
    """Return the interface that has a routed VIP, or else that of the route to its neighbours.

    It works on any interface, so a change of the routes is no reason to interrupt it.
    """
    for address in addresses:
        link = links.get(address.interface)
        if address.ip == ip and link is not None and link.announces:
            return link.name
    vip = ip_address(ip)
    local_ips = {address.ip for address in addresses}
    nearby = (str(type(vip)(int(vip) ^ low_bits)) for low_bits in range(1, SEARCHED))
    number = outgoing(next((other for other in nearby if other not in local_ips), ip))
    return next((link.name for link in links.values() if link.number == number), None)


def _diverted(
    own: Collection[Address],
    dead: Mapping[int, str],
    addresses: Iterable[Address],
    outgoing: Callable[[str], int | None],
) -> dict[Network, str | None]:
    """Return `Subnets.diverted`, by asking Linux for the route to a neighbour in each subnet.

    :param dead: the names of the dead interfaces, by index.
    """
    local_ips = {address.ip for address in addresses}
    contested = _contested(own, dead.values())
    diverted = {}
    for network in contested:
        if network.is_link_local:
            continue
        narrower = [other for other in contested if other.prefixlen > network.prefixlen]
        neighbour = _neighbour_ip(network, local_ips, narrower)
        if neighbour is not None:
            diverted[network] = dead.get(outgoing(neighbour) or 0)  # no interface has index 0
    return diverted


def _contested(own: Collection[Address], dead: Collection[str]) -> set[Network]:
    """Return both subnets of each overlap between a dead interface and a different one."""
    attached = {(address.interface, _network(address)) for address in own}
    contested: set[Network] = set()
    for name, network in attached:
        if name in dead:
            for other_name, other_network in attached:
                if other_name != name and network.overlaps(other_network):
                    contested.update((network, other_network))
    return contested


def _neighbour_ip(
    network: Network, local_ips: Container[str], narrower: Collection[Network]
) -> str | None:
    """Return an IP near either end of a subnet that is neither local nor in a narrower subnet."""
    for distance in range(1, min(network.num_addresses, SEARCHED)):
        for ip in (network[distance], network[-1 - distance]):
            if str(ip) not in local_ips and not any(ip in subnet for subnet in narrower):
                return str(ip)
    return None


def _network(address: Address) -> Network:
    return ip_network((address.ip, address.prefix), strict=False)


class Subnets:
    """A snapshot of the host's subnets; equal snapshots detect the same interfaces.

    :ivar addresses: the result of `attachments`.
    :param unusable: the interfaces that count only if no other matches.
    :param stuck: the dead interfaces that are still relied on, and so take precedence.
    :param vips: the VIPs that are present, each on its configured or detected interface.
    :ivar diverted: by contested subnet, the dead interface through which Linux routes it, or None
        if Linux routes it differently.
    :ivar exits: the interface of each routed VIP that is in no subnet; None without a route.
    :ivar shared: the subnets that several usable interfaces have, except link-local ones.
    """

    def __init__(
        self,
        addresses: Iterable[Address] = (),
        unusable: Iterable[str] = (),
        stuck: Iterable[str] = (),
        vips: Iterable[Address] = (),
        diverted: Mapping[Network, str | None] | None = None,
        exits: Mapping[str, str | None] | None = None,
    ) -> None:
        self.exits = exits or {}
        self.diverted = diverted or {}
        self.addresses = frozenset(addresses)
        self._unusable = frozenset(unusable)
        self._stuck = frozenset(stuck)
        self._networks = {(address.interface, _network(address)) for address in self.addresses}
        counts = Counter(network for name, network in self._networks if name not in self._unusable)
        self.shared = {
            network for network, count in counts.items() if count > 1 and not network.is_link_local
        }
        self._in_use: set[Attachment] = set()  # the interfaces with VIPs in each shared subnet
        if self.shared:
            self._in_use = {
                (vip.interface, network)
                for vip in vips
                for network in self.shared
                if ip_address(vip.ip) in network
            }

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Subnets) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash(self.addresses)

    def around(self, ip: str) -> list[str]:
        """Return the subnets that contain an address."""
        return sorted({str(network) for _, network in self._networks if ip_address(ip) in network})

    def interface(self, members: Iterable[str]) -> str:
        """Return the one interface whose subnets contain all members of a data point.

        A more specific subnet has no precedence, because it may be the last to come up. Of the
        interfaces in one and the same subnet, the one that already has VIPs does.

        :param members: IP addresses, optionally with a prefix length.
        :raises InterfaceUndetected: there is none, or several.
        """
        by_interface = {self._interface(member): member for member in members}
        if len(by_interface) > 1:
            places = " and ".join(f"{member} on {name}" for name, member in by_interface.items())
            raise InterfaceUndetected(f"a group needs one interface, but has {places}")
        return next(iter(by_interface))

    def _interface(self, member: str) -> str:
        ip = ip_address(member.partition("/")[0])
        if self.exits and str(ip) in self.exits:
            if (name := self.exits[str(ip)]) is None:
                raise InterfaceUndetected(f"this host has no route for replies from {ip}")
            return name
        matches = {(name, network) for name, network in self._networks if ip in network}
        if not matches:
            raise InterfaceUndetected(f"no interface has a subnet that contains {ip}")
        if len(matches) == 1 and not self.diverted:  # the usual case, for each of many VIPs
            name, _ = matches.pop()
            return name
        usable = {(name, network) for name, network in matches if name not in self._unusable}
        narrowest = max((network for _, network in matches), key=lambda network: network.prefixlen)
        # Linux routes by the narrowest subnet, so only that one shows where replies go.
        dead_route = self.diverted.get(narrowest)
        if usable and dead_route:
            return dead_route  # a VIP on a usable interface would lose its replies
        best = self._preferred(matches, usable)
        names = sorted({name for name, _ in best})
        if len(names) > 1:
            problem = f"{' and '.join(names)} each have a subnet that contains {ip}"
            raise InterfaceUndetected(problem if usable else f"{problem}, but none is usable")
        return names[0]

    def _preferred(self, matches: set[Attachment], usable: set[Attachment]) -> set[Attachment]:
        """Prefer stuck interfaces, then usable ones, and within one subnet those with VIPs."""
        stuck = {(name, network) for name, network in usable if name in self._stuck}
        best = stuck or usable or matches
        in_one_subnet = len({network for _, network in best}) == 1
        with_vips = best & self._in_use
        return with_vips if in_one_subnet and with_vips else best
