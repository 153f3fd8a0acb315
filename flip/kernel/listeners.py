"""Finds the control group of the socket that listens on a TCP port of this host.

The formats are those of <linux/sock_diag.h> and <linux/inet_diag.h>.
"""

from __future__ import annotations

import os
import socket
import struct
from contextlib import closing, suppress
from ipaddress import ip_address
from pathlib import Path

from flip.errors import MalformedMessage
from flip.kernel.netlink.rtnetlink import Request, attributes, frame, split, unpack
from flip.kernel.sockets import HostSockets

BY_FAMILY = 20  # SOCK_DIAG_BY_FAMILY: the type of the request, and of a reply that is no error
# struct inet_diag_req_v2: the family, the protocol and an identity, of which only the local port
# and address are set. Without NLM_F_DUMP, the kernel finds the socket as it does for a packet.
WANTED = struct.Struct("!BB6xH2x16s20x8s")
NO_COOKIE = b"\xff" * 8  # INET_DIAG_NOCOOKIE
DESCRIPTION_SIZE = 72  # of struct inet_diag_msg, which the attributes follow
LONGEST_REPLY = 4096  # bytes
CGROUP_ID = 21  # INET_DIAG_CGROUP_ID, since Linux 5.8: the inode of the group's directory
INODE = struct.Struct("=Q")
# Where systemd mounts cgroup2: alone, or beside the first version.
HIERARCHIES = (Path("/sys/fs/cgroup"), Path("/sys/fs/cgroup/unified"))


def listener_group(host: str, port: int) -> int | None:
    """Return the ID of the control group in which the listener for an address was created.

    :returns: None unless `host` is an IP address of this host, and the kernel names a group.
    """
    try:
        address = ip_address(host)
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        if not _is_local(family, host, port):  # a wildcard listener would match any address
            return None
        wanted = WANTED.pack(family, socket.IPPROTO_TCP, port, address.packed, NO_COOKIE)
        with closing(HostSockets().diagnosis()) as sock:
            sock.send(frame(Request(BY_FAMILY, 0, wanted), sequence=1))
            reply = next(split(memoryview(sock.recv(LONGEST_REPLY))))
        if reply.kind != BY_FAMILY:
            return None
        group = attributes(reply.payload[DESCRIPTION_SIZE:]).get(CGROUP_ID)
        return None if group is None else unpack(INODE, group)[0]
    except ValueError, OSError, MalformedMessage:
        return None


def _is_local(family: int, host: str, port: int) -> bool:
    """Return whether the route to an address ends on this host. Nothing is sent."""
    with socket.socket(family, socket.SOCK_DGRAM) as sock:
        sock.connect((host, port))
        source, destination = sock.getsockname()[0], sock.getpeername()[0]
    return source == destination or ip_address(destination).is_loopback


def group_path(group: int) -> str | None:
    """Return the path of a control group within its hierarchy; None if it is not visible.

    A host can have thousands of groups, so call this in a thread.
    """
    for root in HIERARCHIES:
        if not os.path.exists(root / "cgroup.controllers"):
            continue
        directories = [root]
        for directory in directories:  # breadth first, because services are near the top
            with suppress(OSError), os.scandir(directory) as entries:  # it may have been removed
                for entry in filter(os.DirEntry.is_dir, entries):
                    if entry.inode() == group:
                        return f"/{Path(entry).relative_to(root)}"
                    directories.append(Path(entry))
    return None
