"""Pure rules for the sysctls that decide whether VIPs answer ARP and neighbour discovery.

`for_macvlan` and `for_parent` give the settings that flip makes for a virtual MAC. The other
functions explain a setting that flip cannot correct: `setting_obstacle` one that keeps VIPs from
working, and `setting_warning` one under which they work, but not as configured.

Linux combines an interface's IPv4 setting with that of "all": it uses the greater of two numbers,
and either of two switches. flip changes neither "all" nor "default", which concern the whole host,
and netlink cannot change IPv6 settings.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from ipaddress import ip_address, ip_network

from flip.base.advice import sysctl_name
from flip.kernel.interface import Address, InterfaceVips, Link, Macvlan

# Returns a sysctl, given the IP version, the interface and the name; None if it does not exist.
Sysctls = Callable[[int, str, str], int | None]

# Values of arp_ignore. With any other, an interface also answers for the addresses of others.
OWN = 1  # answer only for the interface's own addresses
OWN_SUBNET = 2  # and only if the sender is in the address's subnet
NEVER = 8
LOOSE = 2  # rp_filter
BEST_SOURCE = 2  # arp_announce
NO_PROXY = -1  # medium_id
MEDIA = 0xF10000  # plus an interface index: a medium_id that no other interface has

# A macvlan receives the ARP requests of the whole LAN, which is routed through its parent.
MACVLAN = {
    "arp_ignore": OWN,
    "arp_filter": 0,
    "arp_notify": 0,
    "medium_id": NO_PROXY,  # unlike proxy_arp 0, this overrides "all"
}
# These decide what becomes of a packet that would otherwise have arrived on the parent.
INHERITED = (
    "accept_local",
    "accept_source_route",
    "bc_forwarding",
    "disable_policy",
    "disable_xfrm",
    "drop_unicast_in_l2_multicast",
    "forwarding",
    "promote_secondaries",
    "route_localnet",
    "src_valid_mark",
)


def for_macvlan(read: Sysctls, parent: str, addresses: Collection[Address]) -> dict[str, int]:
    """Return the IPv4 settings that a macvlan with these addresses must have."""
    inherited = {name: value for name in INHERITED if (value := read(4, parent, name)) is not None}
    # The route back to a client leads through the parent, so strict filtering would drop it all.
    filters_paths = any(read(4, interface, "rp_filter") != 0 for interface in ("all", parent))
    settings = {
        **inherited,
        **MACVLAN,
        "rp_filter": LOOSE if filters_paths else 0,
        "arp_announce": 0,
    }
    if any(address.version == 4 and address.prefix < 32 for address in addresses):
        # Only now does it have an address that Linux prefers to the host's own in ARP requests.
        settings |= {"arp_announce": BEST_SOURCE, "promote_secondaries": 1}
    return settings


def for_parent(read: Sysctls, parent: str, number: int) -> dict[str, int]:
    """Return the IPv4 settings to change, so that ARP never pairs a VIP with the parent's MAC.

    :param number: the parent's interface index.
    """
    changes = {}
    if read(4, parent, "arp_ignore") not in (OWN, OWN_SUBNET, NEVER):
        changes["arp_ignore"] = OWN
    if read(4, parent, "arp_announce") != BEST_SOURCE:
        changes["arp_announce"] = BEST_SOURCE
    if _effective(read, parent, "proxy_arp") and not read(4, parent, "medium_id"):
        changes["medium_id"] = MEDIA + number  # or it proxies a subnet that only the macvlan has
    return changes


def setting_obstacle(
    read: Sysctls, vips: InterfaceVips, link: Link, present: Iterable[Address]
) -> str | None:
    """Return the setting that keeps VIPs from working although flip makes its own, or None.

    :param link: the interface that the configuration names.
    :param present: the addresses of this host.
    """
    own = (address for address in present if address.interface == link.name)
    reason = None
    if not link.announces:  # it does not use ARP
        if vips.macvlan is not None:
            reason = _silent_parent_obstacle(vips, own)
    elif 4 in vips.versions:
        if vips.macvlan is None:
            reason = _arp_obstacle(read, vips, own)
        else:
            reason = _virtual_arp_obstacle(read, vips, own)
    if reason is None and 6 in vips.versions:
        return _ipv6_obstacle(read, vips)
    return reason


def setting_warning(read: Sysctls, vips: InterfaceVips) -> str | None:
    """Return the setting under which VIPs answer, but not only from their virtual MAC, or None."""
    if vips.macvlan is None or 4 not in vips.versions:
        return None
    ignore = read(4, "all", "arp_ignore") or 0
    if _answers_for_all(ignore):
        return _blame_all("and the host's own answer ARP for each other", "arp_ignore", ignore)
    return None


def sharing_obstacle(read: Sysctls, vips: InterfaceVips, present: Iterable[Address]) -> str | None:
    """Return why VIPs would not answer ARP as secondaries of an anchor, or None.

    With arp_ignore 1, Linux answers only for an address in a subnet of the interface. A plain /32
    is its own subnet, but that of an anchored one is the anchor.
    """
    singles = [address for address in vips.of(4) if address.prefix == 32]
    if vips.macvlan is not None:
        return "its VIPs would not answer ARP from a virtual MAC" if singles else None
    if _effective(read, vips.interface, "arp_ignore") != OWN:
        return None
    own = (address for address in present if address.interface == vips.interface)
    if len(_within(singles, own)) == len(singles):  # all are in the interface's subnets
        return None
    where = "all" if read(4, "all", "arp_ignore") == OWN else vips.interface
    name = _sysctl(4, where, "arp_ignore")
    return f"{name} is {OWN}, and a VIP is outside the subnets of {vips.interface}"


def _arp_obstacle(read: Sysctls, vips: InterfaceVips, own: Iterable[Address]) -> str | None:
    """Judge VIPs without a macvlan. One outside the link's subnets may be routed to this host.

    With arp_ignore 2, even a /32 answers if the interface has a subnet that contains it.
    """
    if _effective(read, vips.interface, "arp_ignore") == NEVER:
        addresses = vips.of(4)
        if _within(addresses, [*addresses, *own]):
            where = "all" if read(4, "all", "arp_ignore") == NEVER else vips.interface
            name = _sysctl(4, where, "arp_ignore")
            return f"{vips.interface} does not answer ARP, because {name} is {NEVER}"
    return None


def _virtual_arp_obstacle(read: Sysctls, vips: InterfaceVips, own: Iterable[Address]) -> str | None:
    """Judge VIPs on a macvlan. As without one, a /32 outside the link's subnets may be routed.

    Only the settings of "all" can be obstacles, because flip makes those of the macvlan:

    | setting of "all" | the VIPs that need ARP and do not answer |
    |---|---|
    | arp_ignore 8 | those in a subnet of the parent or of the macvlan |
    | arp_ignore 2 | those in a subnet of the parent, but in none of the macvlan |
    | arp_filter | those in a subnet of the parent |
    """
    ignore = read(4, "all", "arp_ignore") or 0
    filters = read(4, "all", "arp_filter")
    parent_ignore = _effective(read, vips.interface, "arp_ignore")
    if _answers_for_all(parent_ignore) and _answers_for_all(ignore):
        return None  # the parent answers if the macvlan does not; see `setting_warning`
    if ignore not in (OWN_SUBNET, NEVER) and not filters:
        return None
    addresses = vips.of(4)
    in_parent_subnets = set(_within(addresses, own))
    in_macvlan_subnets = set(_in_vip_subnets(addresses))
    if ignore == NEVER and (in_parent_subnets or in_macvlan_subnets):
        return _blame_all("does not answer ARP", "arp_ignore", ignore)
    if ignore == OWN_SUBNET and in_parent_subnets - in_macvlan_subnets:
        return _blame_all("does not answer ARP for a /32", "arp_ignore", ignore)
    if filters and in_parent_subnets:
        # Linux answers only on the interface that routes to the client.
        return _blame_all("does not answer ARP", "arp_filter", filters)
    return None


def _silent_parent_obstacle(vips: InterfaceVips, own: Iterable[Address]) -> str | None:
    """Judge VIPs on the macvlan of an interface without ARP, through which their replies leave."""
    routed = (vip for vip in (*vips.of(4), *vips.of(6)) if not vip.ip.startswith("fe80:"))
    if _within(routed, own):
        return f"a virtual MAC cannot reply, because {vips.interface} has the flag NOARP"
    return None


def _answers_for_all(ignore: int) -> bool:
    """Return whether an arp_ignore that flip cannot override answers for other interfaces.

    0 does so too, but flip overrides it: `OWN` on the interface is the greater value.
    """
    return ignore > OWN_SUBNET and ignore != NEVER


def _blame_all(effect: str, name: str, value: int) -> str:
    """Return a message that attributes an effect to an IPv4 setting of "all"."""
    return f"a virtual MAC {effect}, because {_sysctl(4, 'all', name)} is {value}"


def _ipv6_obstacle(read: Sysctls, vips: InterfaceVips) -> str | None:
    """Return why IPv6 VIPs would not work on their interface or macvlan, or None."""
    name = vips.interface
    disabled = read(6, name, "disable_ipv6")
    if disabled is None and read(4, name, "forwarding") is not None:  # /proc/sys is not hidden
        return f"{name} has no IPv6; the kernel lacks it, or the MTU is below 1280"
    if vips.macvlan is not None:
        return _virtual_ipv6_obstacle(read, vips, vips.macvlan)
    return f"IPv6 is disabled by {_sysctl(6, name, 'disable_ipv6')}" if disabled else None


def _virtual_ipv6_obstacle(read: Sysctls, vips: InterfaceVips, macvlan: Macvlan) -> str | None:
    """Judge IPv6 VIPs on a macvlan, which is created with the settings of "default"."""
    parent = macvlan.parent
    # The macvlan's own setting is None while it does not exist.
    if read(6, "default", "disable_ipv6") and read(6, macvlan.name, "disable_ipv6") != 0:
        return f"IPv6 is disabled by {_sysctl(6, 'default', 'disable_ipv6')}"
    if read(6, parent, "disable_ipv6"):  # replies need a route through the macvlan then
        routed = [vip for vip in vips.of(6) if not ip_address(vip.ip).is_link_local]
        if len(_in_vip_subnets(routed)) < len(routed):
            return f"IPv6 is disabled by {_sysctl(6, parent, 'disable_ipv6')}"
    return _virtual_router_obstacle(read, vips, macvlan)


def _virtual_router_obstacle(read: Sysctls, vips: InterfaceVips, macvlan: Macvlan) -> str | None:
    """Judge link-local VIPs on a router, whose macvlan must forward like its parent.

    Linux sets the router flag of a neighbour advertisement from the interface's own setting.
    """
    parent = macvlan.parent
    forwards = read(6, "all", "forwarding") or read(6, parent, "force_forwarding")
    conf = "default" if read(6, macvlan.name, "forwarding") is None else macvlan.name
    loses_router_flag = (
        forwards and read(6, parent, "forwarding") and read(6, conf, "forwarding") == 0
    )
    if loses_router_flag and any(ip_address(vip.ip).is_link_local for vip in vips.of(6)):
        name = _sysctl(6, conf, "forwarding")
        return f"clients would not use a virtual MAC as their router, because {name} is 0"
    return None


def _sysctl(version: int, interface: str, name: str) -> str:
    return f"the sysctl {sysctl_name(interface, name, version=version)}"


def _effective(read: Sysctls, interface: str, name: str) -> int:
    """Return the IPv4 setting that Linux uses: the greater of an interface's and that of "all"."""
    return max(read(4, conf, name) or 0 for conf in ("all", interface))


def _in_vip_subnets(vips: Collection[Address]) -> list[Address]:
    """Return the VIPs that have a subnet themselves, or are in that of one of the others."""
    return _within(vips, vips)


def _within(addresses: Iterable[Address], others: Iterable[Address]) -> list[Address]:
    """Return the addresses that are in a subnet of one of the others; a /32 or /128 has none."""
    subnets = {
        ip_network((other.ip, other.prefix), strict=False)
        for other in others
        if other.prefix < (32 if other.version == 4 else 128)
    }
    return [
        address
        for address in addresses
        if any(ip_address(address.ip) in subnet for subnet in subnets)
    ]
