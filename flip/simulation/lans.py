"""Hosts with one LAN for the cluster and others for the clients, which fail separately.

Interfaces of the same name are on the same LAN. A host is named by its main address. A *dead port*
keeps its carrier, but passes no frame. A partition (`Network.cut`) applies to all LANs.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

CLUSTER = "hb0"  # the interface of gossip, TCP and the witnesses that are on no other LAN

Port = tuple[str, str]  # a host and one of its interfaces


class Lans:
    """The ports of all hosts; an outside host that has none is on the cluster's LAN.

    :param clients: whether each of the clients' LANs has a gateway, by interface. In that order,
        they get the subnets 192.168.0.0/24, 192.168.1.0/24 and so on.
    :ivar ips: the own IPv4 address of each port.
    :ivar gateways: the IPs of each LAN's gateway, by interface; the first names that host.
    :ivar watched: by host, the LANs that its configuration has it test, and use as a second path.
    :ivar dead: the dead ports.
    :ivar without_carrier: the ports whose link is down.
    :ivar firewalled: the hosts that accept no UDP from the clients' LANs.
    """

    def __init__(self, clients: Mapping[str, bool]) -> None:
        self.subnets = {name: f"192.168.{number}" for number, name in enumerate(clients)}
        self.gateways: dict[str, tuple[str, ...]] = {
            name: (f"{subnet}.254", "fe80::254")
            for name, subnet in self.subnets.items()
            if clients[name]
        }
        self.ips = {(ips[0], name): ips[0] for name, ips in self.gateways.items()}
        self.watched: dict[str, list[str]] = {}
        self.dead: set[Port] = set()
        self.without_carrier: set[Port] = set()
        self.firewalled: set[str] = set()

    def works(self, host: str, interface: str) -> bool:
        """Return whether a host sends and receives on a LAN."""
        port = host, interface
        exists = port in self.ips or (interface == CLUSTER and self.lan_of(host) == CLUSTER)
        return exists and port not in self.dead and port not in self.without_carrier

    def joins(self, interface: str, source: str, target: str) -> bool:
        """Return whether frames pass between two hosts on a LAN."""
        return self.works(source, interface) and self.works(target, interface)

    def lan_of(self, host: str) -> str:
        """Return the interface on which the other hosts route to a host's main address."""
        return next((name for name, ips in self.gateways.items() if host == ips[0]), CLUSTER)

    def routes(self, source: str, target: str) -> bool:
        """Return whether ordinary packets pass, which follow the routes."""
        interface = self.lan_of(target) if self.lan_of(source) == CLUSTER else self.lan_of(source)
        return self.joins(interface, source, target)

    def detours(self, source: str, target: str) -> Iterator[str]:
        """Yield the clients' LANs on which UDP passes between two hosts."""
        is_server = self.lan_of(source) == self.lan_of(target) == CLUSTER
        if is_server and target not in self.firewalled:
            names = (name for host, name in self.ips if host == source and name != CLUSTER)
            yield from (name for name in names if self.joins(name, source, target))

    def connects(self, source: str, target: str) -> bool:
        """Return whether gossip can pass on any path that the source's node may choose."""
        watched = self.watched.get(source, ())
        usable = (name for name in self.detours(source, target) if name in watched)
        return self.routes(source, target) or any(usable)
