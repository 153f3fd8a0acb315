"""Runs in a node's namespace: watches for tables that can forward, until standard input closes.

It prints the time, and + or -, when the host gets its first table of the netdev family or loses its
last. It polls, because the kernel does not announce the end of a table whose owner has died.
"""

from __future__ import annotations

import select
import socket
import struct
import sys
import time

PERIOD = 0.1  # seconds
NETLINK_NETFILTER = 12
NEW_TABLE = 0xA00
GET_TABLE = 0xA01
DONE = 3
DUMP = 0x301  # NLM_F_REQUEST, NLM_F_DUMP
NETDEV = 5
MESSAGE = struct.Struct("=IHH8xB3x")  # nlmsghdr and nfgenmsg: length, type, flags and family


def has_table(kernel: socket.socket) -> bool:
    kernel.send(MESSAGE.pack(MESSAGE.size, GET_TABLE, DUMP, NETDEV))
    found = False
    data = b""
    while True:
        data = data or kernel.recv(1 << 16)
        length, kind, _, _ = MESSAGE.unpack_from(data)
        if kind == DONE:
            return found
        if kind != NEW_TABLE:
            raise OSError(f"cannot list the tables: {data.hex()}")
        found = True
        data = data[length:]


def main() -> None:
    kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    before = False
    while not select.select([sys.stdin], [], [], PERIOD)[0]:
        present = has_table(kernel)
        if present != before:
            print(f"{time.monotonic():.6f} {'+' if present else '-'}", flush=True)
        before = present


if __name__ == "__main__":
    main()
