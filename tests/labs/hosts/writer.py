"""A program that writes numbered rows to PostgreSQL: ``writer.py ADDRESS``.

It prints the number and the time of each row that the server has acknowledged, and reconnects after
any failure. It speaks the protocol itself, so that one process can write every few milliseconds.
"""

import itertools
import socket
import struct
import sys
import time
from contextlib import suppress

PORT = 5432
INTERVAL = 0.05  # seconds between two rows, or two attempts to connect
CONNECT_TIMEOUT, REPLY_TIMEOUT = 0.2, 2.0  # seconds
STARTUP = struct.pack("!HH", 3, 0) + b"user\0postgres\0\0"


def exchange(stream, tag, body):
    """Send a message, and read the replies until the server is ready for the next."""
    stream.write(tag + struct.pack("!I", len(body) + 4) + body)
    stream.flush()
    kind = None
    while kind != b"Z":
        kind, length = struct.unpack("!cI", stream.read(5))
        reply = stream.read(length - 4)
        if kind == b"E":
            raise ConnectionError(reply)


def write(address, numbers):
    """Write rows over one connection, until it fails."""
    with socket.create_connection((address, PORT), CONNECT_TIMEOUT) as connection:
        connection.settimeout(REPLY_TIMEOUT)
        with connection.makefile("rwb") as stream:
            exchange(stream, b"", STARTUP)
            for number in numbers:
                exchange(stream, b"Q", b"INSERT INTO numbers VALUES (%d)\0" % number)
                print(number, time.time(), flush=True)
                time.sleep(INTERVAL)


if __name__ == "__main__":
    numbers = itertools.count()
    while True:
        with suppress(OSError, struct.error):
            write(sys.argv[1], numbers)
        time.sleep(INTERVAL)
