"""The released way to remove an IPv4 address with `ip`, keeping the others of its subnet.

Linux deletes the secondary addresses with their primary, unless promote_secondaries is set. Where
that is impossible, each secondary gets a /32 twin that keeps it reachable until it is added again.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Interface, IPv6Interface

from flip.adapters.hooks import Tool
from flip.config.loading import INTERFACES

Address = IPv4Interface | IPv6Interface
Place = tuple[Address, str]  # an address with its prefix length, and its interface

KEPT_WORDS = ("brd", "scope", "metric", "valid_lft", "preferred_lft")  # with a value
KEPT_FLAGS = ("noprefixroute",)


@contextmanager
def safe_neighbours(address: Address, interface: str) -> Iterator[bool]:
    """Surround an address change; yield whether the kernel promotes secondary addresses."""
    if address.version == 6 or address.network.prefixlen == 32 or _promote(interface):
        yield True
        return
    # This file is a lock that every hook on the host can open.
    fd = os.open(__file__, os.O_RDONLY)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield False
    finally:
        os.close(fd)


def removal(ip: Tool, address: Address, interface: str, promoted: bool) -> list[str]:
    """Return the commands for ``ip -batch`` that remove an address and nothing else."""
    delete = f"addr del {address} dev {interface}"
    if promoted:
        return [delete]
    subnet = ip.run("-o", "-4", "addr", "show", "dev", interface, "to", str(address.network))
    # In each line, word 1 is the interface and word 3 the address with its prefix length.
    lines = [line.split() for line in subnet.splitlines()]
    if any(words[3] == str(address) and "secondary" in words for words in lines):
        return [delete]
    # Only those with the same prefix length are deleted with it.
    length = f"/{address.network.prefixlen}"
    secondaries = [words for words in lines if "secondary" in words and words[3].endswith(length)]
    present = {words[3] for words in lines}
    twinless = [words for words in secondaries if _twin(words) not in present]
    return [*_twins("add", twinless), delete, *_added(secondaries), *_twins("del", twinless)]


def _promote(interface: str) -> bool:
    """Set promote_secondaries if it is not; return whether it is set now."""
    if any(_is_set(f"{INTERFACES}/{name}/promote_secondaries") for name in ("all", interface)):
        return True
    try:
        with open(f"{INTERFACES}/{interface}/promote_secondaries", "w", encoding="ascii") as file:
            file.write("1")
    except OSError:
        return False
    return True


def _is_set(path: str) -> bool:
    try:
        with open(path, encoding="ascii") as file:
            return file.read().strip() != "0"
    except OSError:
        return False


def _twin(words: list[str]) -> str:
    return words[3].split("/")[0] + "/32"


def _twins(verb: str, secondaries: list[list[str]]) -> Iterator[str]:
    for words in secondaries:
        yield f"addr {verb} {_twin(words)} dev {words[1]}"


def _added(secondaries: list[list[str]]) -> Iterator[str]:
    """Yield the commands that restore secondary addresses with their attributes."""
    for words in secondaries:
        command = ["addr", "add", words[3], "dev", words[1]]
        for name in KEPT_WORDS:
            if name in words:
                value = words[words.index(name) + 1]
                command += [name, value.removesuffix("sec")]
        command += [flag for flag in KEPT_FLAGS if flag in words]
        label = words[words.index("valid_lft") - 1].rstrip("\\")
        if label.startswith(f"{words[1]}:"):
            command += ["label", label]
        yield " ".join(command)
