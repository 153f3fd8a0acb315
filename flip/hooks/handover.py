"""Lets a hook leave the announcement of an address to the daemon.

A node without quorum must not draw clients away from another owner. Its daemon then listens on an
abstract socket (FLIP_GATE), and decides itself when to announce; see
`flip.addresses.neighbours.hooked`. If the hook cannot connect, it announces as usual.
"""

from __future__ import annotations

import os
import socket
import struct

from flip.kernel.interface import Address

CREDENTIALS = struct.Struct("=iII")  # struct ucred: pid, uid, gid
WITHIN = 1.0  # seconds to wait for the daemon


def gate() -> str:
    """Return the name of the daemon's socket, which is empty if the hook was run manually."""
    return os.environ.get("FLIP_GATE", "")


def handed_over(address: Address) -> bool:
    """Pass an address to the daemon's gate; return False if the hook must announce it itself."""
    if not gate():
        return False
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as daemon:
        daemon.settimeout(WITHIN)
        try:
            daemon.connect(f"\0{gate()}")
        except OSError:
            return False
        peer = daemon.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
        _pid, uid, _gid = CREDENTIALS.unpack(peer)
        if uid not in (0, os.getuid()):
            return False  # any user can bind an abstract socket
        try:
            daemon.send(os.fsencode(f"{address.interface} {address.ip}/{address.prefix}\n"))
        except OSError:
            return False  # it has just regained quorum
        return True
