"""The settings of an interface that decide how an IPv4 address is put there."""

from __future__ import annotations

CONF = "/proc/sys/net/ipv4/conf"
NOT_OF_THE_HOST = 3  # of arp_ignore: answer for no address of the scope "host"


def answers_for_host(interface: str) -> bool:
    """Whether neighbours get an answer for an address of the scope "host"."""
    # The kernel goes by the greater of the two.
    return max(map(_arp_ignore, ("all", interface))) != NOT_OF_THE_HOST


def promotes(interface: str) -> bool:
    """Whether secondary addresses stay when their primary one goes, or that is not known."""
    return any(_setting(name, "promote_secondaries", 1) for name in ("all", interface))


def _arp_ignore(name: str) -> int:
    return _setting(name, "arp_ignore", 0)


def _setting(name: str, setting: str, unknown: int) -> int:
    try:
        with open(f"{CONF}/{name}/{setting}", "rb", buffering=0) as file:
            return int(file.read(32))
    except (OSError, ValueError):
        return unknown


def answers_elsewhere(interface: str) -> bool:
    """Whether neighbours on an interface get an answer for what is on another one.

    Servers behind LVS are told not to (arp_ignore 1): they have the service's address on `lo`.
    """
    return max(map(_arp_ignore, ("all", interface))) in (0, NOT_OF_THE_HOST)
