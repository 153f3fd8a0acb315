"""Makes Linux remove expired addresses now, instead of in its next scheduled scan.

Adding any address starts the scan of its family, so this adds a temporary one and deletes it again.
The kernel alone decides what has expired, which is safe while a different process renews. Rewriting
an existing address would also start a scan, but could restore one that has just been removed.

The guard imports this module, so it uses only a small part of the standard library.
"""

from __future__ import annotations

import errno
import math
import os
import socket
import threading
from collections.abc import Callable

from flip.errors import MalformedMessage
from flip.kernel.interface import Address
from flip.kernel.netlink import rtnetlink
from flip.kernel.netlink.queries import Listing
from flip.kernel.netlink.rtnetlink import AddressMessage, Request

_LOOPBACK = 1  # its index in every network namespace
_LARGEST = 1 << 16  # bytes in a reply
_TIMEOUT = 1.0  # seconds
_SHORTEST = 1  # second; no lifetime is shorter


class BackgroundScan:
    """Runs `remove_expired` in a thread, because the kernel's lock can block it for seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._thread: threading.Thread | None = None
        self._needless_until = -math.inf
        self._problem: str | None = None

    def start(self) -> str | None:
        """Start a run unless one is active or needless; return why the last one failed, or None."""
        is_running = self._thread is not None and self._thread.is_alive()
        if not is_running and self._clock() >= self._needless_until:
            self._thread = threading.Thread(target=self._run)  # the process waits for it at exit
            try:
                self._thread.start()
            except RuntimeError as error:
                self._problem = str(error)
        return self._problem

    def _run(self) -> None:
        began = self._clock()
        try:
            self._needless_until = began + remove_expired()
        except (OSError, MalformedMessage) as error:
            self._problem = str(error)
        else:
            self._problem = None


def remove_expired() -> float:
    """Force the scan of each family with an expired address; return the seconds until one may be.

    :raises OSError: the kernel has refused a request.
    :raises MalformedMessage: its reply cannot be parsed.
    """
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.settimeout(_TIMEOUT)
        dump = _ask(kernel, rtnetlink.all_addresses())
        for temporary in _temporary_addresses():
            is_ipv6 = temporary.version == 6
            family = [entry for entry in dump.entries if (":" in entry.ip) == is_ipv6]
            _scan_if_expired(kernel, family, temporary)
    # The kernel rounds the remaining lifetimes up.
    ends_soon = any(entry.valid in (0, _SHORTEST) for entry in dump.entries)
    return 0 if ends_soon or dump.interrupted else _SHORTEST


def _temporary_addresses() -> tuple[Address, Address]:
    """Return a loopback address that is no anchor, and one from IPv6's discard-only prefix."""
    high, low = divmod(os.getpid() & 0xFFFF, 256)  # several guards may share a host
    return Address("", f"127.126.{high}.{low}", 32), Address("", f"100::f1:{high}:{low}", 128)


def _scan_if_expired(
    kernel: socket.socket, family: list[AddressMessage], temporary: Address
) -> None:
    expired = next((entry for entry in family if entry.valid == 0), None)
    if expired is None:
        return
    # An interface without addresses may have IPv6 disabled, and would lose its IPv4 routes.
    has_loopback = any(entry.number == _LOOPBACK for entry in family)
    number = _LOOPBACK if has_loopback else expired.number
    for request in rtnetlink.temporary_address(temporary, number, marked=False):
        _ask(kernel, request)


def _ask(kernel: socket.socket, request: Request) -> Listing[AddressMessage]:
    """Execute a request; an acknowledgement counts as an empty dump."""
    reply = Listing(0, rtnetlink.read_new_address)
    kernel.send(rtnetlink.frame(request, reply.sequence))
    while not reply.over:
        for message in rtnetlink.split(memoryview(kernel.recv(_LARGEST))):
            reply.take(message)
    # The temporary address may itself have expired during a long scan.
    if reply.refused.errno not in (0, errno.EADDRNOTAVAIL):
        raise OSError(reply.refused.errno, str(reply.refused))
    return reply
