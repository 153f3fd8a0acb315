"""Adds and removes addresses with `ifconfig`, on macOS and the BSDs.

These operating systems announce an address themselves when it is added, even if it was already
present. This module is based on their manual pages, and tested only against a fake `ifconfig`.
"""

from __future__ import annotations

import ipaddress
import os
import socket

from flip.base.advice import command
from flip.base.subprocesses import run_command
from flip.errors import NoExitStatus
from flip.hooks.failure import REFUSED, HookError
from flip.hooks.request import Address

# Fallback directories, which the PATH of an unprivileged user or a service may lack.
FALLBACK_DIRECTORIES = ("/sbin", "/usr/sbin", "/usr/local/sbin", "/bin", "/usr/bin")
DENIED = ("not permitted", "permission denied")
TIMEOUT = 60.0  # seconds for `ifconfig`; the daemon also applies the hook's own timeout


def up(address: Address, interface: str) -> list[str]:
    """Add an address; the operating system announces it.

    :returns: warnings, as in `flip.hooks.linux.up`; always empty.
    :raises HookError: the address could not be added.
    """
    output = _describe(interface)
    if output is None:
        raise HookError(f"no such interface: {interface}", REFUSED)
    if "UP" not in _flags(output):
        remedy = command("ifconfig", interface, "up")
        raise HookError(f"the interface {interface} is down ({remedy})")
    if "status: no carrier" in output:
        raise HookError(f"the interface {interface} has no carrier (cable, switch port)")
    _run(interface, *_words(address), "alias", accepted="File exists")
    return []


def down(address: Address, interface: str) -> list[str]:
    """Remove an address if it is present.

    :returns: warnings, one line each.
    :raises HookError: the address may still be present.
    """
    output = _describe(interface)
    if output is None:
        # The address disappeared with its interface.
        return [f"no such interface: {interface}, so {address.ip} is not on it"]
    if address.ip in _addresses(output):
        family = "inet" if address.version == 4 else "inet6"
        try:
            _run(interface, family, str(address.ip), "-alias")
        except HookError:  # an error matters only if the address is still there
            output = _describe(interface)
            if output is not None and address.ip in _addresses(output):
                raise
    return []


def _describe(interface: str) -> str | None:
    """Return `ifconfig`'s description of an interface, or None if the interface does not exist.

    :raises HookError: `ifconfig` failed, and the interface may exist.
    """
    status, output, error = _ask(interface)
    if status == 0:
        return output
    if _is_missing(interface):
        return None
    raise HookError(f"'ifconfig {interface}' failed with status {status}: {error}")


def _is_missing(interface: str) -> bool:
    """Return whether the kernel confirms that an interface does not exist.

    The exit status of `ifconfig` does not show that, and its messages are not standardized.
    """
    try:
        names = [name for _index, name in socket.if_nameindex()]
    except OSError:
        return False
    return interface not in names


def _ask(*words: str) -> tuple[int, str, str]:
    """Run `ifconfig`; return its exit status, standard output and first line of standard error.

    :raises HookError: `ifconfig` is not installed, or does not finish.
    """
    try:
        process = run_command(
            [_ifconfig(), *words], timeout=TIMEOUT, env={**os.environ, "LC_ALL": "C"}
        )
    except NoExitStatus as failure:
        raise HookError(failure.details) from None
    error = (process.stderr.strip() or "no reason given").splitlines()[0]
    return process.returncode, process.stdout, error


def _run(*words: str, accepted: str | None = None) -> None:
    """Run `ifconfig`, and check that it succeeded.

    :param accepted: an error text that counts as success.
    :raises HookError: the command failed.
    """
    status, _, error = _ask(*words)
    if status == 0 or (accepted is not None and accepted in error):
        return
    command = " ".join(("ifconfig", *words))
    if any(text in error.lower() for text in DENIED):
        raise HookError(f"'{command}' is not permitted ({error}): run flip as root")
    raise HookError(f"'{command}' failed with status {status}: {error}")


def _ifconfig() -> str:
    searched = os.environ.get("PATH", "").split(os.pathsep)
    for directory in (*filter(os.path.isabs, searched), *FALLBACK_DIRECTORIES):
        path = os.path.join(directory, "ifconfig")
        if os.path.isfile(path) and os.access(path, os.X_OK):
            return path
    raise HookError(f"ifconfig is neither on PATH nor in {', '.join(FALLBACK_DIRECTORIES)}")


def _flags(output: str) -> list[str]:
    """Return the flags in a description such as ``em0: flags=8843<UP,BROADCAST> mtu 1500``."""
    from_first_flag = output.split("<", 1)[-1]
    return from_first_flag.partition(">")[0].split(",")


def _words(address: Address) -> list[str]:
    """Return the arguments that describe an address to `ifconfig`."""
    if address.version == 4:
        return ["inet", str(address.ip), "netmask", str(address.netmask)]
    length = address.network.prefixlen
    # Deprecated, so never selected as a source address; see flip.kernel.interface.AddAddress.
    deprecated = ["pltime", "0"] if length == 128 else []
    return ["inet6", str(address.ip), "prefixlen", str(length), *deprecated]


def _addresses(output: str) -> set[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    """Return all addresses in `ifconfig`'s description of an interface.

    Lines are like ``inet 192.0.2.1 netmask 0xffffff00``, on NetBSD like
    ``inet 192.0.2.1/24``, or ``inet6 fe80::1%lo0 prefixlen 64``.
    """
    addresses = set()
    for line in output.splitlines():
        match line.split():
            case ["inet" | "inet6", address, *_]:
                without_prefix = address.partition("/")[0]
                without_zone = without_prefix.partition("%")[0]
                addresses.add(ipaddress.ip_address(without_zone))
    return addresses
