"""Ports for the nodes of tests that run in parallel."""

from __future__ import annotations

import fcntl
import os
import socket
import tempfile
from pathlib import Path

# Below the ephemeral range (from 32768 on Linux), so that no other socket takes a node's port
# before it starts, or while it is down.
FIRST, LAST = 20000, 32000


def free_ports(host: str, count: int) -> list[int]:
    """Return ports that are free for UDP and TCP, and that no other test gets soon."""
    ports: list[int] = []
    with counter_file().open("a+") as counter:
        fcntl.flock(counter, fcntl.LOCK_EX)
        counter.seek(0)
        port = int(counter.read() or LAST)
        while len(ports) < count:
            port = port + 1 if port < LAST else FIRST
            if is_free(host, port):
                ports.append(port)
        counter.truncate(0)
        counter.write(str(port))
    return ports


def counter_file() -> Path:
    """Return the file that holds the last port given to one of this user's tests."""
    return Path(tempfile.gettempdir()) / f"flip-test-ports-{os.getuid()}"


def is_free(host: str, port: int) -> bool:
    """Return whether a node could listen on this port."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with (
        socket.socket(family, socket.SOCK_DGRAM) as udp,
        socket.socket(family, socket.SOCK_STREAM) as tcp,
    ):
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            udp.bind((host, port))
            tcp.bind((host, port))
        except OSError:
            return False
    return True
