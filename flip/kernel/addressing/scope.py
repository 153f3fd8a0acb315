"""The per-interface sysctls that determine how flip adds an address."""

from __future__ import annotations

import os

CONF = "/proc/sys/net/ipv4/conf"
CONF6 = "/proc/sys/net/ipv6/conf"
NOT_OF_THE_HOST = 3  # arp_ignore value: do not answer for addresses of scope "host"


def answers_for_host(interface: str) -> bool:
    """Return whether an interface answers ARP for addresses of scope "host"."""
    # The kernel uses the greater of the two values.
    return max(map(_arp_ignore, ("all", interface))) != NOT_OF_THE_HOST


def promotes(interface: str) -> bool:
    """Return whether secondary addresses survive their primary; True if that is unknown."""
    return any(_setting(name, "promote_secondaries", unknown=1) for name in ("all", interface))


def is_promoting(name: str) -> bool:
    """Return whether promote_secondaries is known to be on for an interface, or for "all".

    The sysctls of an interface that is being deleted or renamed disappear before Linux reports it.
    """
    return bool(_setting(name, "promote_secondaries", unknown=0))


def lost_ipv6(interface: str) -> bool:
    """Return whether IPv6 is disabled on an interface, although a new one would have it."""
    return bool(sysctl(6, interface, "disable_ipv6")) and not sysctl(6, "default", "disable_ipv6")


def _arp_ignore(name: str) -> int:
    return _setting(name, "arp_ignore", unknown=0)


def _setting(name: str, setting: str, unknown: int) -> int:
    value = sysctl(4, name, setting)
    return unknown if value is None else value


def sysctl(version: int, interface: str, name: str) -> int | None:
    """Return a setting of an interface, of "all" or of "default"; None if it cannot be read.

    :param version: the IP version, 4 or 6.
    """
    return read_sysctl(f"{CONF6 if version == 6 else CONF}/{interface}/{name}")


def read_sysctl(path: str) -> int | None:
    """Return the number in a file of /proc/sys; None if it cannot be read."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            return int(os.read(descriptor, 32))
        finally:
            os.close(descriptor)
    except OSError, ValueError:
        return None


def answers_for_other_interfaces(interface: str) -> bool:
    """Return whether an interface answers ARP for addresses on other interfaces.

    LVS real servers disable this (arp_ignore 1), because they have the service address on `lo`.
    """
    # 0 answers for every address of this host, and NOT_OF_THE_HOST for all of a wider scope.
    return max(map(_arp_ignore, ("all", interface))) in (0, NOT_OF_THE_HOST)
