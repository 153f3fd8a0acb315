"""Finds the new VIPs for which a host outside the cluster answers. The functions block.

Such a VIP is usually a typing mistake, and its owner would cut that host off. A node does not ask
this at a start or a failover, when the cluster already has the VIP.

Two kinds of responder do not count. One is the host of a server, which answers for the server's
address too. The other is a proxy, such as a router or a hypervisor, which leaves no address around
the VIP unanswered. A server's host may have a VIP that was added by hand, so each node only looks
for its own host's address among the new VIPs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from flip.addresses.vips.view import data_of
from flip.base.abbreviation import NAMED, few
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.host import HostAccess
from flip.config import Config
from flip.config.locations import ValidationIssue
from flip.config.resources import sets_addresses
from flip.errors import AddressError
from flip.kernel.interface import Address
from flip.kernel.subnets import Subnets
from flip.node.reconfiguration.inspection import additions_of, detected_systems
from flip.process.programs.hooks import OWN

MOST = 10_000  # VIPs to probe, which takes about 3 s; a review must end within 10
SAMPLES = 5  # addresses around a VIP, to recognize a proxy
BLOCK_BITS = 8  # they come from the VIP's /24 or /120, or from a smaller subnet


class _NewVip(NamedTuple):
    """A VIP of a system, on the interface whose neighbours could have it.

    :ivar virtual_mac: answers for it on a peer that has the change already.
    """

    system: str
    address: Address
    virtual_mac: str | None


class UsedVips(NamedTuple):
    """The result of `used_vips`.

    :ivar issues: for each system with VIPs that other hosts use, what they are.
    :ivar warnings: by system, why some of its new VIPs were not probed.
    """

    issues: tuple[ValidationIssue, ...] = ()
    warnings: Mapping[str, str] = frozendict()


def used_vips(host: HostAccess, before: Config | None, after: Config) -> UsedVips:
    """Probe the VIPs that this node could get under `after`, and that `before` lacks.

    :param before: None for a new cluster.
    """
    own = tuple(_own_addresses(host, before, after))
    vips = _new_vips(host, before, after)
    warnings = {vip.system: _unprobed(f"they are more than {MOST:,}") for vip in vips[MOST:]}
    try:
        users = _foreign_users(host, after, vips[:MOST])
    except AddressError as error:
        reason = str(error).removesuffix(".")
        return UsedVips(own, {vip.system: _unprobed(reason) for vip in vips})
    return UsedVips((*own, *_issues(users)), warnings)


def with_plain_hook_names(loaded: ActiveConfig) -> Config:
    """Return a configuration that calls the bundled `ip_up` by its name, not by a path to it."""
    systems = dict(loaded.config.systems)
    for name, hooks in loaded.hooks.items():
        if hooks["alive"].argv[-1:] == (str(OWN / "ip_up"),):  # after its interpreter
            systems[name] = replace(systems[name], alive="ip_up")
    return replace(loaded.config, systems=systems)


def _unprobed(reason: str) -> str:
    return (
        f"not all new VIPs could be probed ({reason}); make sure that no other host uses them,"
        " because flip would take them away"
    )


def _own_addresses(
    host: HostAccess, before: Config | None, after: Config
) -> Iterator[ValidationIssue]:
    """Yield an issue for each new VIP that is this host's only address in a subnet."""
    former = {} if before is None else before.systems
    known = {ip for system in former.values() for ip, _ in data_of(system)}
    systems = (system for system in after.systems.values() if sets_addresses(system))
    new = {ip: system.name for system in systems for ip, _ in data_of(system) if ip not in known}
    here = [ip for ip in new if ip != after.me.ip and host.has_address(ip)]  # that one is unsafe
    if not here:
        return
    with_them = host.subnets(known)
    without_them = host.subnets({*known, *here})
    if with_them is None or without_them is None:
        return
    for ip in here:
        if with_them.around(ip) and not without_them.around(ip):
            message = f"{ip} is the own address of {after.id}'s host, which would lose its clients"
            yield ValidationIssue(("cluster", "system", new[ip], "data"), message)


def _new_vips(host: HostAccess, before: Config | None, after: Config) -> list[_NewVip]:
    """Return the new VIPs, except those that have several owners or that a cloud routes."""
    on_lan = [name for name in after.me.systems if not after.systems[name].cloud]
    former = {} if before is None else before.systems
    changed = [name for name in on_lan if after.systems[name] != former.get(name)]
    new = {name: {ip for ip, _ in data_of(after.systems[name])} for name in changed}
    known = {ip for system in former.values() for ip, _ in data_of(system)} if changed else set()
    new = {name: added for name, ips in new.items() if (added := ips - known)}
    detected = detected_systems(host, after) if new else {}
    vips = []
    for name, ips in new.items():
        system, _ = detected[name]
        for _, addition in additions_of(system):
            address = addition.address
            virtual_mac = None
            if addition.macvlan is not None:
                address = address._replace(interface=addition.macvlan.parent)
                virtual_mac = addition.macvlan.mac.hex(":")
            if address.ip in ips:
                vips.append(_NewVip(name, address, virtual_mac))
    return vips


def _foreign_users(
    host: HostAccess, config: Config, vips: Collection[_NewVip]
) -> dict[_NewVip, str]:
    """Return the MAC address of each VIP's responder, unless that is a server's or a proxy's.

    :raises AddressError: this host cannot probe.
    """
    macs = host.responders([vip.address for vip in vips]) if vips else {}
    users = {vip: macs[vip.address] for vip in vips if vip.address in macs}
    users = {vip: mac for vip, mac in users.items() if mac != vip.virtual_mac}
    if not users:
        return {}
    interfaces = {vip.address.interface for vip in users}
    servers = {_on(name, server.ip) for name in interfaces for server in config.servers.values()}
    subnets = host.subnets(())
    samples = {vip: _samples(vip.address, subnets) for vip in users}
    sampled = {sample for around in samples.values() for sample in around}
    foreign = {sample for sample in sampled if not host.has_address(sample.ip)}
    answers = host.responders(sorted(servers | foreign))
    of_servers = {answers[server] for server in servers if server in answers}

    def is_proxy(vip: _NewVip) -> bool:
        responders = [answers.get(sample) for sample in samples[vip] if sample in foreign]
        return users[vip] in responders and None not in responders

    return {vip: mac for vip, mac in users.items() if mac not in of_servers and not is_proxy(vip)}


def _samples(vip: Address, subnets: Subnets | None) -> list[Address]:
    """Return some other addresses, evenly spread over the block that contains a VIP."""
    ip = ip_address(vip.ip)
    blocks = [ip_network((ip, ip.max_prefixlen - BLOCK_BITS), strict=False)]
    if subnets is not None:
        blocks += map(ip_network, subnets.around(vip.ip))
    block = min(blocks, key=lambda network: network.num_addresses)
    inner = block.num_addresses - 2  # without the addresses of the network and of its broadcast
    offsets = {1 + inner * (2 * step + 1) // (2 * SAMPLES) for step in range(SAMPLES)}
    ips = (block[offset] for offset in sorted(offsets) if offset <= inner)
    return [_on(vip.interface, str(other)) for other in ips if other != ip]


def _on(interface: str, ip: str) -> Address:
    parsed = ip_address(ip)
    return Address(interface, str(parsed), parsed.max_prefixlen)


def _issues(users: Mapping[_NewVip, str]) -> Iterator[ValidationIssue]:
    by_system: dict[str, list[str]] = {}
    for vip, mac in users.items():
        use = f"{vip.address.ip} ({mac} on {vip.address.interface})"
        by_system.setdefault(vip.system, []).append(use)
    for system, uses in by_system.items():
        message = (
            f"a host outside the cluster answers for {few(uses, NAMED)}, and its clients would"
            " reach the VIP's owner instead"
        )
        yield ValidationIssue(("cluster", "system", system, "data"), message)
