"""The running daemon, as the check of its successor sees it.

The daemon describes itself in the environment. For one of an older version, /proc has the facts.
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


class Predecessor(msgspec.Struct, frozen=True):
    """A daemon that is about to execute the installed version. Fields are only ever added.

    :ivar moves_state: whether it moves its state if `state_dir` was edited.
    :ivar serves: the systems in which it serves something; None if it does not tell.
    """

    pid: int
    state_dir: str
    argv: tuple[str, ...]
    moves_state: bool = True
    serves: tuple[str, ...] | None = None

    @classmethod
    def of(cls, parent: int, environ: Mapping[str, str]) -> Predecessor | None:
        """Return the daemon that has started this process, or None if it was no daemon."""
        if DESCRIPTION in environ:
            return msgspec.json.decode(environ[DESCRIPTION], type=cls)
        with suppress(OSError):
            for opened in map(Path, _open_files(parent)):
                if opened.name == "journal.sqlite":
                    argv = os.fsdecode(Path(f"/proc/{parent}/cmdline").read_bytes()).split("\0")
                    return cls(parent, str(opened.parent), tuple(argv[:-1]), moves_state=False)
        return None

    def option(self, *names: str) -> str | None:
        """Return the value of an option on the daemon's command line."""
        import argparse  # only the startup check needs it, not the daemon

        parser = argparse.ArgumentParser(add_help=False)
        parser.add_argument(*names, dest="value", nargs="?")
        value: str | None = parser.parse_known_args(self.argv)[0].value
        return value

    def written_files(self) -> list[Path]:
        """Return links to the regular files that it is known to have open for writing."""
        found = []
        for link in Path(f"/proc/{self.pid}/fd").glob("*"):
            with suppress(OSError):  # closed meanwhile
                if link.lstat().st_mode & stat.S_IWUSR and link.is_file():
                    found.append(link)
        return found

    def listens_on(self, address: str, port: int) -> bool:
        """Return whether it is known to have a socket on exactly this address and port."""
        with suppress(OSError):
            own, wanted = set(_open_files(self.pid)), ipaddress.ip_address(address)
            return any(ip == wanted and f"socket:[{inode}]" in own for ip, inode in _bound(port))
        return False

    def frees(self, address: str, port: int) -> bool:
        """Return whether no other process keeps UDP or TCP from being bound, as far as is known."""
        try:
            own, bound = set(_open_files(self.pid)), list(_bound(port))
        except OSError:
            return True
        wanted = ipaddress.ip_address(address)
        return not any(
            f"socket:[{inode}]" not in own and _overlap(ip, wanted) for ip, inode in bound
        )


_Ip = ipaddress.IPv4Address | ipaddress.IPv6Address


def _overlap(one: _Ip, other: _Ip) -> bool:
    return one.packed == other.packed or any(
        wide.is_unspecified and wide.version >= narrow.version
        for wide, narrow in ((one, other), (other, one))
    )


def _open_files(pid: int) -> Iterator[str]:
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            yield os.readlink(link)


def _bound(port: int) -> Iterator[tuple[_Ip, str]]:
    """Yield the address and the inode of each UDP socket and TCP listener on a port."""
    for table in filter(Path.exists, map(Path("/proc/net").joinpath, _TABLES)):
        for fields in map(str.split, table.read_text().splitlines()[1:]):
            address, _, number = fields[1].partition(":")
            if int(number, 16) == port and ("udp" in table.name or fields[3] == LISTENING):
                words = [int(address[at : at + 8], 16) for at in range(0, len(address), 8)]
                yield ipaddress.ip_address(struct.pack(f"={len(words)}I", *words)), fields[9]


_TABLES = ("udp", "udp6", "tcp", "tcp6")
