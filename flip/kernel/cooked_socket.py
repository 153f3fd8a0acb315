"""Sends packets whose link header the kernel makes: InfiniBand's is not for programs to write.

Python's own `sendto` takes hardware addresses of 8 bytes at most.
"""

from __future__ import annotations

import ctypes
import os
import socket
import struct

ADDRESS = struct.Struct("=HHiHBB")  # sockaddr_ll up to its address


def send(sock: int, interface: str, destination: bytes, ethertype: int, payload: bytes) -> None:
    """Send one packet.

    :param sock: the descriptor of a packet socket of the type SOCK_DGRAM.
    :param destination: a hardware address, as long as those of the interface.
    :raises OSError: the interface is gone or down, or the queue is full.
    """
    number = socket.if_nametoindex(interface)
    kind = socket.htons(ethertype)
    address = ADDRESS.pack(socket.AF_PACKET, kind, number, 0, 0, len(destination)) + destination
    address = address.ljust(ADDRESS.size + 8, b"\0")
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.sendto(sock, payload, len(payload), 0, address, len(address)) < 0:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))
