"""The running daemon, as the check of its successor sees it.

Before ``flip restart``, the daemon runs `flip.startup_check` of the installed version as a child
process. That check must not mistake the daemon's own sockets and files for obstacles. The daemon
describes itself in the environment variable `DESCRIPTION`. Its open files and sockets are read from
/proc; see proc(5).
"""

from __future__ import annotations

import ipaddress
import os
import stat
import struct
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

DESCRIPTION = "FLIP_PREDECESSOR"
LISTENING = "0A"  # the state of a TCP socket in /proc/net
_TABLES = ("udp", "udp6", "tcp", "tcp6")  # the files in /proc/net
# The columns of those tables.
_LOCAL_ADDRESS = 1
_STATE = 3
_INODE = 9

_Ip = ipaddress.IPv4Address | ipaddress.IPv6Address


class Predecessor(msgspec.Struct, frozen=True):
    """A daemon that is about to execute the installed version.

    A different version of flip reads this, so a new field needs a default.

    :ivar argv: its command line.
    :ivar serves: the systems in which it serves something.
    :ivar version: its version of flip; None before 0.5.0.
    """

    pid: int
    state_dir: str
    argv: tuple[str, ...]
    serves: tuple[str, ...] = ()
    version: str | None = None

    @classmethod
    def of(cls, environ: Mapping[str, str]) -> Predecessor | None:
        """Return the daemon that has described itself to this process, if any."""
        if DESCRIPTION not in environ:
            return None
        return msgspec.json.decode(environ[DESCRIPTION], type=cls)

    def option(self, *names: str) -> str | None:
        """Return the value of an option on the daemon's command line."""
        import argparse  # only the startup check needs it, not the daemon

        parser = argparse.ArgumentParser(add_help=False)
        parser.add_argument(*names, dest="value", nargs="?")
        value: str | None = parser.parse_known_args(self.argv)[0].value
        return value

    def written_files(self) -> list[Path]:
        """Return links to the regular files that it is known to have open for writing."""
        links = []
        for link in Path(f"/proc/{self.pid}/fd").glob("*"):
            with suppress(OSError):  # closed meanwhile
                # The permissions of the link show the mode in which the file was opened.
                if link.lstat().st_mode & stat.S_IWUSR and link.is_file():
                    links.append(link)
        return links

    def listens_on(self, address: str, port: int) -> bool:
        """Return whether it is known to have a socket on exactly this address and port."""
        with suppress(OSError):
            open_files = set(_open_files(self.pid))
            wanted = ipaddress.ip_address(address)
            return any(ip == wanted and socket in open_files for ip, socket in _sockets_on(port))
        return False

    def frees(self, address: str, port: int) -> bool:
        """Return whether an address and port will be free for UDP and TCP once the daemon exits.

        They are not if a different process has a conflicting socket. True if /proc does not tell.
        """
        try:
            open_files = set(_open_files(self.pid))
            sockets = list(_sockets_on(port))
        except OSError:
            return True
        wanted = ipaddress.ip_address(address)
        return not any(socket not in open_files and _overlap(ip, wanted) for ip, socket in sockets)


def _overlap(first: _Ip, second: _Ip) -> bool:
    """Return whether sockets on these addresses conflict if they have the same port."""
    return first.packed == second.packed or _covers(first, second) or _covers(second, first)


def _covers(wildcard: _Ip, address: _Ip) -> bool:
    """Return whether `wildcard` is one that includes an address; ``::`` also includes IPv4."""
    return wildcard.is_unspecified and wildcard.version >= address.version


def _open_files(pid: int) -> Iterator[str]:
    """Yield the target of each descriptor of a process: a path, or ``socket:[INODE]``."""
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            yield os.readlink(link)


def _sockets_on(port: int) -> Iterator[tuple[_Ip, str]]:
    """Yield the address and the link target of each UDP socket and TCP listener on a port."""
    for protocol in _TABLES:
        table = Path("/proc/net", protocol)
        if not table.exists():
            continue
        for row in table.read_text().splitlines()[1:]:  # the first line is a heading
            fields = row.split()
            hex_address, _, hex_port = fields[_LOCAL_ADDRESS].partition(":")
            if int(hex_port, 16) != port:
                continue
            if "udp" in protocol or fields[_STATE] == LISTENING:
                yield _parse_address(hex_address), f"socket:[{fields[_INODE]}]"


def _parse_address(text: str) -> _Ip:
    """Parse an address of /proc/net: 32-bit words in the host's byte order, in hexadecimal."""
    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    return ipaddress.ip_address(struct.pack(f"={len(words)}I", *words))
