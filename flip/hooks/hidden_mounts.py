"""Finds the file systems that only a sandbox or a container still has mounted. It needs no rights.

An unmount does not reach a private copy of the mount, nor one that has a mount below it, as
`ReadWritePaths=` makes. It succeeds all the same, while the kernel goes on writing to the disk.
"""

from __future__ import annotations

import os

PROCESSES = "/proc"


def writable_disks(process: str) -> dict[bytes, bytes]:
    """Return the path of each disk that a process sees mounted for writing, by device number.

    :param process: its directory in /proc.
    :raises OSError: it has exited.
    """
    disks = {}
    with open(f"{process}/mountinfo", "rb") as lines:
        for line in lines:
            _id, _parent, device, *_, source, options = line.split(b" ")
            if source.startswith(b"/") and options.startswith(b"rw"):
                disks[device] = source
    return disks


def disks_of_host() -> dict[bytes, bytes]:
    """Return the `writable_disks` outside any sandbox, including that of this process."""
    return writable_disks(f"{PROCESSES}/1")


def may_exist() -> bool:
    """Return whether a process has a disk mounted that the host has not, or nobody can tell."""
    try:
        known = disks_of_host().keys()
    except OSError:  # /proc hides the processes of other users
        return True
    seen = set()
    for pid in filter(str.isdigit, os.listdir(PROCESSES)):
        process = f"{PROCESSES}/{pid}"
        try:
            with open(f"{process}/mountinfo", "rb") as lines:
                namespace = lines.readline()  # no two namespaces share the ID of a mount
            if namespace not in seen and writable_disks(process).keys() - known:
                return True
        except OSError:
            continue
        seen.add(namespace)
    return False
