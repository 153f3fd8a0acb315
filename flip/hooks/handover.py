"""Leaves an announcement to the daemon while that has no quorum; see `flip.addresses.hooked`."""

from __future__ import annotations

import os
import socket
import struct

from flip.kernel.interface import Address

CREDENTIALS = struct.Struct("=iII")  # pid, uid, gid
WITHIN = 1.0  # seconds to wait for the daemon


def gate() -> str:
    """Return the name of the daemon's socket, which is empty if the hook was run manually."""
    return os.environ.get("FLIP_GATE", "")


def handed_over(address: Address) -> bool:
    """Return whether the daemon has no quorum, in which case it decides on the announcement."""
    if not gate():
        return False
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as daemon:
        daemon.settimeout(WITHIN)
        try:
            daemon.connect(f"\0{gate()}")
        except OSError:
            return False
        peer = daemon.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
        if CREDENTIALS.unpack(peer)[1] not in (0, os.getuid()):
            return False  # any user can bind an abstract socket
        try:
            daemon.send(os.fsencode(f"{address.interface} {address.ip}/{address.prefix}\n"))
        except OSError:
            return False  # it has just regained quorum
        return True
