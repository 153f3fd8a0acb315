"""The per-interface sysctls that determine how flip adds an address."""

from __future__ import annotations

import os

CONF, CONF6 = "/proc/sys/net/ipv4/conf", "/proc/sys/net/ipv6/conf"
NOT_OF_THE_HOST = 3  # arp_ignore value: do not answer for addresses of scope "host"


def answers_for_host(interface: str) -> bool:
    """Return whether an interface answers ARP for addresses of scope "host"."""
    # The kernel uses the greater of the two values.
    return max(map(_arp_ignore, ("all", interface))) != NOT_OF_THE_HOST


def promotes(interface: str) -> bool:
    """Return whether secondary addresses survive their primary; True if that is unknown."""
    return any(_setting(name, "promote_secondaries", 1) for name in ("all", interface))


def is_promoting(name: str) -> bool:
    """Return whether promote_secondaries is known to be on for an interface, or for "all".

    The sysctls of an interface that is being deleted or renamed disappear before Linux reports it.
    """
    return bool(_setting(name, "promote_secondaries", 0))


def lacking_for_macvlan(parent: str) -> dict[str, int]:
    """Return the sysctls to set so that an interface leaves a macvlan's addresses out of ARP.

    It would otherwise answer for them, and name them in its requests, with its own MAC address.
    """
    lacking = {}
    if _arp_ignore(parent) in (0, NOT_OF_THE_HOST):
        lacking["arp_ignore"] = 1
    if _setting(parent, "arp_announce", 0) != 2:
        lacking["arp_announce"] = 2
    return lacking


def lost_ipv6(interface: str) -> bool:
    """Return whether IPv6 is disabled on an interface, although a new one would have it."""
    return disables_ipv6(interface) and not disables_ipv6("default")


def disables_ipv6(interface: str) -> bool:
    """Return whether an interface's sysctl disables IPv6."""
    return bool(_setting(interface, "disable_ipv6", 0, ipv6=True))


def supports_ipv6(interface: str) -> bool:
    """Return whether the kernel has IPv6 for an interface at all; True if that is unknown."""
    return os.path.isdir(f"{CONF6}/{interface}") or not os.path.isdir(f"{CONF}/{interface}")


def _arp_ignore(name: str) -> int:
    return _setting(name, "arp_ignore", 0)


def _setting(name: str, setting: str, unknown: int, *, ipv6: bool = False) -> int:
    try:
        with open(f"{CONF6 if ipv6 else CONF}/{name}/{setting}", "rb", buffering=0) as file:
            return int(file.read(32))
    except (OSError, ValueError):
        return unknown


def answers_elsewhere(interface: str) -> bool:
    """Return whether an interface answers ARP for addresses on other interfaces.

    LVS real servers disable this (arp_ignore 1), because they have the service address on `lo`.
    """
    return max(map(_arp_ignore, ("all", interface))) in (0, NOT_OF_THE_HOST)
