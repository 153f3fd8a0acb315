"""Sends packets whose link-layer header the kernel builds, as InfiniBand requires.

This calls libc, because Python's `sendto` accepts hardware addresses of at most 8 bytes.
"""

from __future__ import annotations

import ctypes
import os
import socket
import struct

# sockaddr_ll without the trailing hardware address: family, protocol, interface index, hardware
# type, packet type, address length.
ADDRESS = struct.Struct("=HHiHBB")


def send(sock: int, interface: str, destination: bytes, ethertype: int, payload: bytes) -> None:
    """Send one packet.

    :param sock: the descriptor of a packet socket of type SOCK_DGRAM.
    :param destination: a hardware address of the length that the interface uses.
    :raises OSError: the interface is missing or down, or the transmit queue is full.
    """
    number = socket.if_nametoindex(interface)
    protocol = socket.htons(ethertype)
    address = ADDRESS.pack(socket.AF_PACKET, protocol, number, 0, 0, len(destination)) + destination
    address = address.ljust(ADDRESS.size + 8, b"\0")  # sll_addr has at least 8 bytes
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.sendto(sock, payload, len(payload), 0, address, len(address)) < 0:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))
