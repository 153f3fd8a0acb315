"""Reads where an instance sends its advertisements: its interface, source address and peers.

`reading` calls these methods with the `Block` of each `vrrp_instance`. Each one takes its
directives out of the block, and accounts for them in the ledger.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_address

from flip.config.sections.route_syntax import normal
from flip.migration.importer.keepalived import corrections, resources
from flip.migration.importer.keepalived.global_defs import GlobalDefs
from flip.migration.importer.keepalived.ledger import Block, Ledger, quoted
from flip.migration.importer.keepalived.resources import InstanceLink
from flip.migration.importer.syntax import Directive

_MULTICAST_GROUPS = {4: "224.0.0.18", 6: "ff02::12"}  # VRRP's defaults, by IP version


class NetworkReader:
    """Reads the network settings of the instances of one node."""

    def __init__(self, ledger: Ledger, defaults: GlobalDefs) -> None:
        self._ledger = ledger
        self._defaults = defaults
        self._routers: dict[tuple[str, int, str], Directive] = {}  # by interface, ID and group

    def link(
        self, block: Block, instance: Directive, interface: Directive | None, strict: bool
    ) -> InstanceLink:
        """Take the router ID and the virtual MAC, and return where an instance puts its addresses.

        :param interface: the instance's `interface` line, if it has one.
        :param strict: whether the instance is in strict mode.
        """
        ledger = self._ledger
        router, line = block.number("virtual_router_id", least=1, most=255)
        if line is None:
            ledger.refuse(instance.location, "this instance has no virtual_router_id; add it")
        else:
            ledger.not_needed(line, "used only to match the instances of the nodes")
        named = interface or self._defaults.line("default_interface")
        if named:
            ledger.converted(named, '"interface"')
        link = InstanceLink(
            interface=ledger.interface(named, named.words[1]) if named else "eth0",
            router=int(router or 0),  # 0 only after a refusal
            ip_version=corrections.ip_version(instance.block or ()),
        )
        if interface is None:
            ledger.action(
                "confirm the interface",
                "Without interface, keepalived 2 refuses a multicast instance, and drops the"
                f" addresses without dev of a unicast one. flip puts them on {link.interface}.",
                instance,
            )
        everywhere = block.last("use_vmac_addr", values=0)
        vmac = block.last("use_vmac", values=0)
        for line in filter(None, (everywhere, vmac)):
            resources.report_virtual_mac(ledger, line)
        link = replace(link, everywhere=everywhere is not None)
        if vmac is None:
            return link
        return self._with_macvlan(link, vmac, strict)

    def _with_macvlan(self, link: InstanceLink, vmac: Directive, strict: bool) -> InstanceLink:
        """Apply `use_vmac [NAME] [MAC]` to a link."""
        name = f"{self._defaults.value('vmac_prefix') or 'vrrp'}.{link.router}"
        mac = None
        for word in vmac.words[1:3]:
            if ":" not in word:
                name = word
                continue
            mac = None if strict else corrections.virtual_mac(word, link.router)
            if mac is None:
                self._ledger.unsupported(
                    vmac,
                    "keepalived ignores a MAC address that is malformed, multicast or reserved for"
                    " VRRP, and any in strict mode. flip also uses the standard one; see"
                    ' "virtual_mac".',
                )
        return replace(link, macvlan=name, mac=mac)

    def advertised(self, block: Block, link: InstanceLink) -> Iterator[Directive]:
        """Take `virtual_ipaddress`, and yield the entries that keepalived accepts."""
        for entry in block.items("virtual_ipaddress"):
            if (":" in entry.keyword) == (link.ip_version == 6):
                yield entry
            else:
                self._ledger.unsupported(
                    entry,
                    f"The instance uses IPv{link.ip_version}, so keepalived ignores this address,"
                    " as flip does. To use it, move it to virtual_ipaddress_excluded.",
                )

    def source(self, block: Block, link: InstanceLink) -> tuple[str, Directive] | None:
        """Take the node's own address, and return it with its line."""
        line = block.last("unicast_src_ip", "mcast_src_ip")
        if line is None:
            return None
        ip = self._ip(line, line.words[1], link)
        return (ip, line) if ip else None

    def peers(self, block: Block, link: InstanceLink) -> dict[str, Directive]:
        """Take `unicast_peer`, and return the line of each peer, by address."""
        peers = {}
        for entry in block.items("unicast_peer"):
            options = entry.words[1::2]  # each is followed by its value
            if not {*options} <= {"min_ttl", "max_ttl"}:
                self._ledger.refuse(entry.location, "write one peer per line")
            elif ip := self._ip(entry, entry.keyword, link):
                peers[ip] = entry
        if needs_peers := block.last("unicast_fault_no_peer", values=0):
            self._ledger.not_needed(needs_peers, "the instance has peers")
            if not peers:
                problem = "without a unicast_peer, this keeps the instance in FAULT; add the peers"
                self._ledger.refuse(needs_peers.location, problem)
        return peers

    def _ip(self, directive: Directive, word: str, link: InstanceLink) -> str | None:
        """Return the address of a node, unless it is refused or keepalived ignores it."""
        self._ledger.not_needed(directive, "flip uses one address for each node")
        try:
            ip = ip_address(word.partition("/")[0])  # keepalived ignores a prefix length
        except ValueError:
            self._ledger.refuse(directive.location, f"expected an IP address, not {quoted(word)}")
            return None
        if ip.version != link.ip_version:
            advice = f"The instance uses IPv{link.ip_version}, so keepalived ignores this address."
            self._ledger.unsupported(directive, f"{advice} If it is a node's, name it with --node.")
            return None
        return str(ip)

    def multicast_group(self, block: Block, link: InstanceLink) -> str:
        """Take `mcast_dst_ip`, and return where an instance without peers advertises."""
        if line := block.last("mcast_dst_ip"):
            self._ledger.not_needed(line, "flip does not use multicast")
        default = self._defaults.value(f"vrrp_mcast_group{link.ip_version}")
        group = line.words[1] if line else default or _MULTICAST_GROUPS[link.ip_version]
        return normal(group) or group

    def claim_router(self, instance: Directive, link: InstanceLink, group: str) -> None:
        """Report a multicast instance whose advertisements look like those of an earlier one."""
        first = self._routers.setdefault((link.interface, link.router, group), instance)
        if first is not instance:
            self._ledger.action(
                "confirm the file",
                "keepalived does not start with two instances that have the same virtual_router_id"
                " on one interface, so it may be running a different file. flip serves both.",
                first,
                instance,
            )
