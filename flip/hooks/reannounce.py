"""Repeats announcements, to cover packet loss and switch ports that start forwarding late.

The first hook starts a background process, and later hooks pass their addresses to it. The process
checks before each announcement that the address is still present, and exits when none are left.
"""

from __future__ import annotations

import heapq
import os
import socket
import time
from collections.abc import Callable

from flip.hooks.failure import HookError
from flip.hooks.handover import CREDENTIALS, gate
from flip.kernel.interface import Address

AGAIN = (1.0, 5.0, 15.0, 35.0)  # seconds after the first one; spanning tree takes 15 to 30 s
PAUSE = 0.04  # seconds between two addresses: strict switches pass 100 packets a second
LONGEST = 256  # maximum message size in bytes

Announce = Callable[[Address], bool]  # announces an address if present; returns whether it did


def announce_again(address: Address, announce: Announce) -> None:
    """Schedule repeats at the times in `AGAIN` while the address is present; do not block."""
    # An abstract socket is local to the network namespace, and needs no directory. Each daemon has
    # its own background process, which asks that daemon before each repeat.
    name = f"\0flip-announces-{os.getuid()}{gate()}"
    message = f"{address.interface} {address.ip}/{address.prefix}".encode()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as messages:
        messages.setblocking(False)
        try:
            messages.sendto(message, name)
        except BlockingIOError:
            pass  # the background process is overloaded, so skip the repeats
        except OSError:
            _spawn(name, message, announce)


def _spawn(name: str, message: bytes, announce: Announce) -> None:
    """Start the background process in a new session: the hook's process group is killed on exit."""
    child = os.fork()
    if child:
        os.waitpid(child, 0)
        return
    try:
        os.setsid()
        if os.fork() == 0:
            _detach()
            _serve(name, message, announce)
    finally:
        os._exit(0)


def _detach() -> None:
    """Close inherited descriptors, because the daemon reads the hook's output until end of file."""
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(nothing, descriptor)
    os.closerange(3, 256)
    os.chdir("/")


def _serve(name: str, message: bytes, announce: Announce) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as messages:
        messages.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        try:
            messages.bind(name)
        except OSError:  # another hook started the process first
            messages.sendto(message, name)
            return
        agenda: list[tuple[float, str]] = []
        _plan(agenda, message)
        while agenda:
            messages.settimeout(max(0.001, agenda[0][0] - time.monotonic()))
            try:
                received, ancillary, _, _ = messages.recvmsg(
                    LONGEST, socket.CMSG_SPACE(CREDENTIALS.size)
                )
            except TimeoutError:
                due = heapq.heappop(agenda)[1]
                if not _reannounce(due, announce):
                    agenda = [one for one in agenda if one[1] != due]
                    heapq.heapify(agenda)
                time.sleep(PAUSE)
            else:
                if _is_trusted(ancillary):
                    _plan(agenda, received)


def _plan(agenda: list[tuple[float, str]], message: bytes) -> None:
    now = time.monotonic()
    for after in AGAIN:
        heapq.heappush(agenda, (now + after, message.decode()))


def _is_trusted(ancillary: list[tuple[int, int, bytes]]) -> bool:
    """Return whether the kernel's credentials show that this user or root sent a message."""
    return any(CREDENTIALS.unpack(data)[1] in (0, os.getuid()) for _, _, data in ancillary)


def _reannounce(message: str, announce: Announce) -> bool:
    """Announce the address in a message again; return whether it is still present."""
    interface, _, text = message.partition(" ")
    ip, _, prefix = text.partition("/")
    try:
        return announce(Address(interface, ip, int(prefix)))
    except (OSError, HookError):  # the interface is missing or down
        return False
