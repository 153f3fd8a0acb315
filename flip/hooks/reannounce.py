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
_DESCRIPTOR_LIMIT = 256  # inherited descriptors below this number are closed
_SHORTEST_WAIT = 0.001  # seconds; a timeout of 0 would make the socket non-blocking

Announce = Callable[[Address], bool]  # announces an address if present; returns whether it did
# A heap of repeats: the monotonic time at which each is due, and its "INTERFACE IP/PREFIX".
_Agenda = list[tuple[float, str]]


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
        except OSError:  # no background process is listening
            _spawn(name, message, announce)


def _spawn(name: str, message: bytes, announce: Announce) -> None:
    """Start the background process in a new session: that of the hook dies at its timeout."""
    child = os.fork()  # it only forks again and exits, so nobody waits for the background process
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
    null_device = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):  # stdin, stdout and stderr
        os.dup2(null_device, descriptor)
    os.closerange(3, _DESCRIPTOR_LIMIT)
    os.chdir("/")


def _serve(name: str, message: bytes, announce: Announce) -> None:
    """Repeat the announcements of `message`, and of those that arrive on the socket `name`."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as messages:
        messages.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        try:
            messages.bind(name)
        except OSError:  # another hook started the process first
            messages.sendto(message, name)
            return
        agenda: _Agenda = []
        _plan(agenda, message)
        while agenda:
            due, _ = agenda[0]
            messages.settimeout(max(_SHORTEST_WAIT, due - time.monotonic()))
            try:
                received, ancillary, _, _ = messages.recvmsg(
                    LONGEST, socket.CMSG_SPACE(CREDENTIALS.size)
                )
            except TimeoutError:
                _repeat_next(agenda, announce)
                time.sleep(PAUSE)
            else:
                if _is_trusted(ancillary):
                    _plan(agenda, received)


def _repeat_next(agenda: _Agenda, announce: Announce) -> None:
    """Make the earliest repeat, and cancel the later ones of an address that is gone."""
    _, address = heapq.heappop(agenda)
    if not _reannounce(address, announce):
        agenda[:] = [(due, planned) for due, planned in agenda if planned != address]
        heapq.heapify(agenda)


def _plan(agenda: _Agenda, message: bytes) -> None:
    now = time.monotonic()
    for delay in AGAIN:
        heapq.heappush(agenda, (now + delay, message.decode()))


def _is_trusted(ancillary: list[tuple[int, int, bytes]]) -> bool:
    """Return whether the kernel's credentials show that this user or root sent a message."""
    senders = (CREDENTIALS.unpack(data) for _level, _kind, data in ancillary)
    return any(uid in (0, os.getuid()) for _pid, uid, _gid in senders)


def _reannounce(message: str, announce: Announce) -> bool:
    """Announce the address in a message again; return whether it is still present."""
    interface, _, text = message.partition(" ")
    ip, _, prefix = text.partition("/")
    try:
        return announce(Address(interface, ip, int(prefix)))
    except OSError, HookError:  # the interface is missing or down
        return False
