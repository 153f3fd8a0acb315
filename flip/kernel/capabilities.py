"""Checks the capabilities needed to manage addresses, and explains kernel errors to operators."""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Iterable

from flip.base.advice import sysctl_command
from flip.base.container import Remedy
from flip.errors import AddressError
from flip.kernel.interface import Address, is_macvlan
from flip.kernel.netlink.rtnetlink import RequestResult

CAPABILITIES = str(Remedy.CAPABILITIES)
STATUS = "/proc/self/status"
NEEDED = {"CAP_NET_ADMIN": 12, "CAP_NET_RAW": 13}  # bit numbers, from <linux/capability.h>


def effective(status: str) -> int:
    """Return the bit mask of effective capabilities from the content of a `STATUS` file.

    :raises ValueError: the content has no valid CapEff line.
    """
    for line in status.splitlines():
        name, _, value = line.partition(":")
        if name == "CapEff":
            return int(value, 16)
    raise ValueError("no CapEff")


def missing() -> tuple[str, ...]:
    """Return the names of the required capabilities that this process lacks.

    Both count as missing if they cannot be determined: on other platforms, or without /proc.
    """
    try:
        with open(STATUS, encoding="ascii", errors="replace") as file:
            bits = effective(file.read())
    except OSError, ValueError:
        bits = 0
    return tuple(name for name, bit in NEEDED.items() if not bits & (1 << bit))


def marks(release: str = os.uname().release) -> bool:
    """Return whether this kernel records who added an address (IFA_PROTO, since Linux 5.18)."""
    version = re.match(r"(\d+)\.(\d+)", release)
    return version is not None and (int(version[1]), int(version[2])) >= (5, 18)


def problem(lacking: Iterable[str]) -> str | None:
    """Return an error message for an unsupported platform or missing capabilities, or None."""
    if sys.platform != "linux":
        return "the address provider requires Linux; use the ip_up and ip_down hooks instead"
    names = " and ".join(lacking)
    return f"{names} missing: {Remedy.CAPABILITIES}" if names else None


def refusal(address: Address, result: RequestResult) -> AddressError:
    """Return the error for an address change that the kernel rejected."""
    return AddressError(f"{address}: {_reason(address, result)}.", result.errno)


def no_interface(address: Address, here: Iterable[str]) -> AddressError:
    """Return the error for adding an address to an interface that does not exist."""
    names = ", ".join(sorted(here)) or "none"
    return AddressError(f"{address}: no such interface (available: {names}).", errno.ENODEV)


def other_prefix(address: Address, existing: Address) -> AddressError:
    """Return the error for an IPv6 address that its interface has with a different prefix."""
    return AddressError(
        f"{address}: conflicts with {existing}; remove that address, or use its prefix length in"
        " 'data'.",
        errno.EEXIST,
    )


def too_late(address: Address) -> AddressError:
    """Return the error for an address that is too close to its deadline to be added."""
    return AddressError(f"{address}: less than 1 s is left until its deadline.", errno.ETIME)


def expired(address: Address) -> AddressError:
    """Return the error for an address that has expired while its renewal was waiting."""
    return AddressError(f"{address}: it expired before it could be renewed.", errno.ETIME)


def _reason(address: Address, result: RequestResult) -> str:
    name = address.interface
    match result.errno:
        case errno.EPERM:
            return f"CAP_NET_ADMIN is missing: {Remedy.CAPABILITIES}"
        case errno.EACCES if address.version == 6:
            # flip creates a macvlan with the settings of "default".
            conf = "default" if is_macvlan(name) else name
            remedy = sysctl_command(conf, "disable_ipv6", 0, version=6)
            return f"IPv6 is disabled on {name} ({remedy})"
        case errno.ENODEV:
            return f"{name} no longer exists"
        case errno.ENOBUFS | errno.ENOMEM:
            return f"the kernel is temporarily out of memory ({result})"
        case errno.EAFNOSUPPORT | errno.EOPNOTSUPP if address.version == 6:
            return f"this kernel does not support IPv6 ({result})"
    return str(result)
