"""Announces addresses again, for what is lost, and for switch ports that forward after a while.

The first hook leaves a process behind, the later ones hand their addresses to it. It ends when
nothing is left to say; before each word it looks whether the address is still here.
"""

from __future__ import annotations

import heapq
import os
import socket
import struct
import time
from collections.abc import Callable

from flip.hooks.failure import HookError
from flip.kernel.interface import Address

AGAIN = (1.0, 5.0, 15.0, 35.0)  # seconds after the first time; spanning tree takes 15 to 30 s
PAUSE = 0.04  # seconds between two addresses: strict switches pass 100 packets a second
CREDENTIALS = struct.Struct("=iII")  # pid, uid, gid
LONGEST = 256  # bytes of a message

Announce = Callable[[Address], bool]  # if it is here; returns whether it is


def announce_again(address: Address, announce: Announce) -> None:
    """Have an address announced `AGAIN` for as long as it is here; waits for nothing."""
    # Of this network namespace, and of no directory that would have to be there.
    name = f"\0flip-announces-{os.getuid()}"
    words = f"{address.interface} {address.ip}/{address.prefix}".encode()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as messages:
        messages.setblocking(False)
        try:
            messages.sendto(words, name)
        except BlockingIOError:
            pass  # it has more to say than it can hear of
        except OSError:
            _leave_behind(name, words, announce)


def _leave_behind(name: str, words: bytes, announce: Announce) -> None:
    """Start the process. A hook's group is killed at its end: this one has left it by then."""
    child = os.fork()
    if child:
        os.waitpid(child, 0)
        return
    try:
        os.setsid()
        if os.fork() == 0:
            _detach()
            _serve(name, words, announce)
    finally:
        os._exit(0)


def _detach() -> None:
    """Keep nothing of the hook's: whoever reads its output waits for the end of it."""
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(nothing, descriptor)
    os.closerange(3, 256)
    os.chdir("/")


def _serve(name: str, words: bytes, announce: Announce) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as messages:
        messages.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        try:
            messages.bind(name)
        except OSError:  # another hook was faster
            messages.sendto(words, name)
            return
        agenda: list[tuple[float, str]] = []
        _plan(agenda, words)
        while agenda:
            messages.settimeout(max(0.001, agenda[0][0] - time.monotonic()))
            try:
                said, about, _, _ = messages.recvmsg(LONGEST, socket.CMSG_SPACE(CREDENTIALS.size))
            except TimeoutError:
                due = heapq.heappop(agenda)[1]
                if not _speak(due, announce):
                    agenda = [one for one in agenda if one[1] != due]
                    heapq.heapify(agenda)
                time.sleep(PAUSE)
            else:
                if _is_trusted(about):
                    _plan(agenda, said)


def _plan(agenda: list[tuple[float, str]], words: bytes) -> None:
    now = time.monotonic()
    for after in AGAIN:
        heapq.heappush(agenda, (now + after, words.decode()))


def _is_trusted(about: list[tuple[int, int, bytes]]) -> bool:
    """Whether a message is of this very user, or of root: the kernel says whose it is."""
    return any(CREDENTIALS.unpack(data)[1] in (0, os.getuid()) for _, _, data in about)


def _speak(words: str, announce: Announce) -> bool:
    """Announce an address once more; returns whether it is here."""
    interface, _, text = words.partition(" ")
    ip, _, prefix = text.partition("/")
    try:
        return announce(Address(interface, ip, int(prefix)))
    except (OSError, HookError):  # the interface is gone or down: so are its addresses
        return False
